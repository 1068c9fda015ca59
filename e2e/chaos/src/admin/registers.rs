//! Creates the registers, and changes the roles in those that commands manage.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use sorcha_e2e::client::{SOON, items, text};
use sorcha_e2e::programs::ProgramOutput;
use sorcha_e2e::wait;

use super::roles;
use super::terminal::{Terminal, is_refusal, read_peers};
use crate::cast::{Firm, Peer, Register};
use crate::history::step::Role;
use crate::journal::{Event, RoleChange};

/// Creates Acme's private registers, and waits until the members of all registers are linked. The bank's
/// manifest declares its register.
pub(super) fn set_up(terminal: Terminal<'_>) -> Result<()> {
    for register in Register::ALL {
        let age_ms = register.retention().map(|age| age.as_millis() as u64);
        terminal.journal.record(Event::Retention { register: register.full_name(), age_ms });
        if register.firm() == Some(Firm::Acme) {
            create(terminal, register).with_context(|| format!("cannot create the register {register}"))?;
        }
    }
    for register in Register::PRIVATE {
        for &peer in register.initial_members() {
            roles::record(terminal, register, peer, &roles::ALL, RoleChange::Requested);
            let show = || Ok(roles::show_register(terminal, peer, register));
            wait::for_answer(&format!("{register} at {peer}"), SOON, show, |view| {
                !items(&view["linked"]).is_empty()
            })?;
            roles::record(terminal, register, peer, &roles::ALL, RoleChange::Granted);
        }
    }
    Ok(())
}

fn create(terminal: Terminal<'_>, register: Register) -> Result<()> {
    let join = |peers: &[Peer]| peers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let members = join(register.initial_members());
    let owners = join(register.initial_owners());
    let age = register.retention().map_or_else(|| "none".to_owned(), |age| format!("{}s", age.as_secs()));
    let line = format!(
        "sorcha-peer register create {register} --members {members} --owners {owners} --retention-age {age} --yes"
    );
    terminal.run(register.initial_owners()[0], &line)?.ok().map(drop)
}

pub(super) fn grant(
    terminal: Terminal<'_>,
    at: Peer,
    register: Register,
    peer: Peer,
    role: Role,
) -> Result<()> {
    run_grant(terminal, at, &format_change("add", register, peer, role)).map(drop)
}

/// Runs a line with `register add`, and records the roles that it grants.
pub(super) fn run_grant(terminal: Terminal<'_>, at: Peer, line: &str) -> Result<ProgramOutput> {
    let register =
        line.split(' ').find_map(Register::named).with_context(|| format!("`{line}` names no register"))?;
    let peer = line.split(' ').find_map(Peer::named).with_context(|| format!("`{line}` names no peer"))?;
    let granted = roles::granted_with(if line.contains("--writer") { Role::Writer } else { Role::Member });
    roles::record(terminal, register, peer, granted, RoleChange::Requested);
    let output = terminal.run(at, &format!("{line} --yes"))?;
    if output.code == Some(0) {
        roles::record(terminal, register, peer, granted, RoleChange::Granted);
    }
    Ok(output)
}

/// The members that have told an owner what they hold of a removed writer.
fn list_reported(terminal: Terminal<'_>, at: Peer, register: Register, writer: Peer) -> BTreeSet<String> {
    let view = roles::show_register(terminal, at, register);
    let removals = items(&view["pendingRemovals"]).iter();
    removals
        .filter(|removal| Peer::named(text(&removal["writer"])) == Some(writer))
        .flat_map(|removal| &read_peers(&view["members"]) - &read_peers(&removal["awaitedMembers"]))
        .map(|member| member.to_string())
        .collect()
}

/// Takes a role from a peer. With `force`, the administrator insists if the product refuses, or waits for
/// absent members.
pub(super) fn revoke(
    terminal: Terminal<'_>,
    at: Peer,
    register: Register,
    peer: Peer,
    role: Role,
    force: bool,
) -> Result<()> {
    let mut held = roles::revoked_with(role).to_vec();
    held.retain(|&role| roles::find_last_change(terminal, register, peer, role) == Some(RoleChange::Granted));
    roles::record(terminal, register, peer, roles::revoked_with(role), RoleChange::Withdrawn);

    let output = terminal.run(at, &(format_change("remove", register, peer, role) + " --yes"))?;
    let mut is_refused = is_refusal(&output);
    if force && (output.text() + &output.err).contains("--force") {
        terminal.journal.record(Event::RemovalForced {
            register: register.full_name(),
            writer: peer.to_string(),
            reported: list_reported(terminal, at, register, peer),
        });
        let forced = if role == Role::Member && !is_refused { Role::Writer } else { role };
        is_refused &= is_refusal(
            &terminal.run(at, &(format_change("remove", register, peer, forced) + " --force --yes"))?,
        );
    }
    if is_refused {
        roles::record(terminal, register, peer, &held, RoleChange::Granted);
    }
    Ok(())
}

fn format_change(verb: &str, register: Register, peer: Peer, role: Role) -> String {
    let line = format!("sorcha-peer register {verb} {} {peer}", register.full_name());
    if role == Role::Member { line } else { format!("{line} --{role}") }
}
