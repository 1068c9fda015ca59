//! Keeps the journal's account of the roles in private registers.

use serde_json::Value;

use super::terminal::{Terminal, read_peers};
use crate::cast::{Peer, Register};
use crate::history::step::Role;
use crate::journal::{self, Event, Impairment, RoleChange};

/// The roles that the model knows.
pub(super) const ALL: [journal::Role; 2] = [journal::Role::Member, journal::Role::Writer];

/// The roles that a peer has after a grant.
pub(super) fn granted_with(role: Role) -> &'static [journal::Role] {
    if role == Role::Writer { &ALL } else { &[journal::Role::Member] }
}

/// The roles that a peer lacks after a revocation.
pub(super) fn revoked_with(role: Role) -> &'static [journal::Role] {
    match role {
        Role::Member => &ALL,
        Role::Writer => &[journal::Role::Writer],
        Role::Owner => &[],
    }
}

/// The field that lists the peers with a role, in the API and in a manifest.
pub(super) fn field_of(role: journal::Role) -> &'static str {
    match role {
        journal::Role::Member => "members",
        journal::Role::Writer => "writers",
    }
}

/// What a peer knows of a register, or null.
pub(super) fn show_register(terminal: Terminal<'_>, at: Peer, register: Register) -> Value {
    terminal.get(at, &format!("/v1/registers/{}", register.full_name()))
}

/// Records a change of each role that it affects. To request a role that the peer has changes nothing, and
/// the peer cannot get or lose a role that was never requested.
pub(super) fn record(
    terminal: Terminal<'_>,
    register: Register,
    peer: Peer,
    roles: &[journal::Role],
    change: RoleChange,
) {
    for &role in roles {
        let last = find_last_change(terminal, register, peer, role);
        let applies =
            if change == RoleChange::Requested { last != Some(RoleChange::Granted) } else { last.is_some() };
        if applies && last != Some(change) {
            terminal.journal.record(Event::Role {
                register: register.full_name(),
                peer: peer.to_string(),
                role,
                change,
            });
        }
    }
}

/// The last change of a role in the journal.
pub(super) fn find_last_change(
    terminal: Terminal<'_>,
    register: Register,
    peer: Peer,
    role: journal::Role,
) -> Option<RoleChange> {
    let wanted = (&register.full_name(), peer.name(), role);
    terminal.journal.inspect(|entries| {
        entries.iter().fold(None, |last, entry| match &entry.event {
            Event::Role { register, peer, role, change } if (register, peer.as_str(), *role) == wanted => {
                Some(*change)
            }
            Event::Impaired { peer: removed, impairment: Impairment::Removed } if removed == peer.name() => {
                last.and(Some(RoleChange::Withdrawn))
            }
            _ => last,
        })
    })
}

/// Whether the peer has been a member since the start of the run.
pub(super) fn was_always_member(terminal: Terminal<'_>, register: Register, peer: Peer) -> bool {
    let ends_membership = |event: &Event| match event {
        Event::Role {
            register: name,
            peer: member,
            role: journal::Role::Member,
            change: RoleChange::Withdrawn,
        } => *name == register.full_name() && member == peer.name(),
        Event::Impaired { peer: removed, impairment: Impairment::Removed } => removed == peer.name(),
        _ => false,
    };
    register.initial_members().contains(&peer)
        && !terminal.journal.inspect(|entries| entries.iter().any(|entry| ends_membership(&entry.event)))
}

/// Records the roles of these peers as their newest member list has them. This settles the changes that got
/// no answer, that crossed the change of another owner, or that were lost with a disk.
pub(super) fn record_outcome(terminal: Terminal<'_>, register: Register, peers: &[Peer]) {
    let views = peers.iter().map(|&peer| show_register(terminal, peer, register));
    let newest = views.filter(|view| view["isMember"] == true).max_by_key(|view| view["number"].as_u64());
    let Some(newest) = newest else { return };
    for role in ALL {
        let listed = read_peers(&newest[field_of(role)]);
        for &peer in peers {
            let change = if listed.contains(&peer) { RoleChange::Granted } else { RoleChange::Withdrawn };
            record(terminal, register, peer, &[role], change);
        }
    }
}
