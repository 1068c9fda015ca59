//! Edits the bank's manifest: the number of peers, the CA, and the roles in its private register.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use serde_json::json;
use sorcha_e2e::wait;

use super::roles;
use super::terminal::{Terminal, read_peers};
use crate::cast::{Firm, Peer, Register};
use crate::history::step::Role;
use crate::journal::{self, Impairment, RoleChange};

/// The only entry of `spec.registers`.
pub(super) const REGISTER: Register = Register::Quotes;
/// How long the administrator watches the operator apply a grant (guess). A slower grant is recorded at the
/// next calm check.
const GRANT_WAIT: Duration = Duration::from_secs(5);

/// The peers that the manifest asks for.
pub(super) fn list_peers(terminal: Terminal<'_>) -> Vec<Peer> {
    let replicas = terminal.world.manifest()["spec"]["replicas"].as_u64().unwrap_or(0);
    Firm::Bank.peers().take(replicas as usize).collect()
}

/// Sets the number of peers. Those that leave are also taken out of the register, where later removals would
/// wait for them.
pub(super) fn scale(terminal: Terminal<'_>, replicas: usize) -> Result<()> {
    let before = list_peers(terminal);
    for &peer in before.iter().skip(replicas) {
        terminal.record_impaired(peer, Impairment::Removed);
        revoke(terminal, peer, Role::Member)?;
    }
    terminal.world.edit_manifest(|manifest| manifest["spec"]["replicas"] = json!(replicas))?;
    for peer in Firm::Bank.peers().take(replicas).skip(before.len()) {
        terminal.record_recovered(peer, Impairment::Removed);
    }
    Ok(())
}

/// Starts a replacement of the CA. It excuses nothing, because the peers keep running.
pub(super) fn rotate_authority(terminal: Terminal<'_>) -> Result<()> {
    let request = format!("at-{}", terminal.journal.now_ms());
    terminal.world.edit_manifest(|manifest| {
        manifest["metadata"]["annotations"]["sorcha.org/rotate-authority"] = json!(request);
    })
}

pub(super) fn grant(terminal: Terminal<'_>, peer: Peer, role: Role) -> Result<()> {
    let granted = roles::granted_with(role);
    roles::record(terminal, REGISTER, peer, granted, RoleChange::Requested);
    edit_lists(terminal, granted, |listed| listed.insert(peer))?;
    let has_roles = || {
        let view = roles::show_register(terminal, peer, REGISTER);
        granted.iter().all(|&role| read_peers(&view[roles::field_of(role)]).contains(&peer)).then_some(())
    };
    if terminal.is_running(peer) && wait::until("the grant applies", GRANT_WAIT, has_roles).is_ok() {
        roles::record(terminal, REGISTER, peer, granted, RoleChange::Granted);
    }
    Ok(())
}

pub(super) fn revoke(terminal: Terminal<'_>, peer: Peer, role: Role) -> Result<()> {
    let revoked = roles::revoked_with(role);
    roles::record(terminal, REGISTER, peer, revoked, RoleChange::Withdrawn);
    edit_lists(terminal, revoked, |listed| listed.remove(&peer))
}

/// Whether one of the register's first members is a writer besides this peer. The manual warns against
/// replacing all members at once.
pub(super) fn can_spare(terminal: Terminal<'_>, peer: Peer) -> bool {
    let writers = read_peers(&terminal.world.manifest()["spec"]["registers"][0]["writers"]);
    REGISTER.initial_members().iter().any(|other| *other != peer && writers.contains(other))
}

fn edit_lists(
    terminal: Terminal<'_>,
    changed: &[journal::Role],
    edit: impl Fn(&mut BTreeSet<Peer>) -> bool,
) -> Result<()> {
    terminal.world.edit_manifest(|manifest| {
        for &role in changed {
            let list = &mut manifest["spec"]["registers"][0][roles::field_of(role)];
            let mut peers = read_peers(list);
            if edit(&mut peers) {
                *list = peers.into_iter().map(Peer::name).collect();
            }
        }
    })
}
