//! The checks of private registers and partial peers that must pass after all faults have ended. A private register is a series of
//! transactions that only its members get; its declaration is the signed history of its members, writers and owners. A partial peer holds
//! only some of the open registers.
//!
//! No peer has an authoritative member list, so each member is compared with the peers that its own declaration lists as members.

use std::collections::BTreeSet;
use std::sync::Arc;

use sorcha_peer_core::envelope::{Envelope, Header};
use sorcha_peer_core::register::{Declaration, RegisterId, Role, SignedDeclaration};
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use sorcha_peer_core::view::OutboxView;

use crate::peers::Machine;
use crate::property::Property;
use crate::queue::Micros;

/// A property that does not hold yet, the peers concerned, and a sentence.
pub(super) type Finding = (Property, Vec<usize>, String);

/// Whether a declaration makes a transaction valid.
pub(super) fn allows(declaration: &Declaration, header: &Header) -> bool {
    let origin = declaration.peers().find(|peer| PeerId::of_uri(peer) == header.origin);
    origin.and_then(|origin| declaration.last_valid(origin)).is_some_and(|last| header.number() <= last)
}

/// Whether peer `at` has saved a declaration that would tell peer `of` that `of` is not a member.
fn has_notice(at: &Machine, of: &Machine, id: RegisterId) -> bool {
    let (Some(ours), Some(theirs)) = (at.disk.store.registers.get(&id), of.disk.store.registers.get(&id))
    else {
        return false;
    };
    let (ours, uri) = (&ours.declarations, &of.identity.uri);
    let is_void = |signed: &Arc<SignedDeclaration>| !ours.correction(&signed.declaration, uri).is_empty();
    ours.removal_of(uri).is_some() || theirs.declarations.current().iter().any(is_void)
}

/// The honest machines that have not left, at the virtual time `at`.
#[derive(Debug)]
pub(super) struct Settlement<'a> {
    pub(super) at: Micros,
    pub(super) machines: Vec<&'a Machine>,
}

impl Settlement<'_> {
    /// The other members that a peer can exchange a register with.
    fn co_members(&self, of: &Machine, id: RegisterId) -> Vec<&Machine> {
        let is_member = |other: &&Machine| {
            other.number != of.number
                && !other.is_old
                && of.counts_as_member(of, &id)
                && of.counts_as_member(other, &id)
        };
        let members: Vec<&Machine> = self.machines.iter().copied().filter(is_member).collect();
        // A removed peer cannot learn of its removal if the declaration was lost with the disks of all members that it knows.
        let is_removed =
            members.iter().any(|other| other.registers.contains_key(&id) && !other.counts_as_member(of, &id));
        if is_removed && !members.iter().any(|other| has_notice(other, of, id)) {
            Vec::new()
        } else {
            members
        }
    }

    /// The publication time before which retention may have removed transactions of the register at some peer.
    fn floor(&self, declaration: &Declaration) -> WallTime {
        let now = self.machines.iter().map(|machine| machine.now(self.at).wall).max().unwrap_or_default();
        WallTime::from_unix_ms(
            now.as_unix_ms().saturating_sub(declaration.retention.age_ms.unwrap_or(u64::MAX)),
        )
    }

    fn outbox(&self, machine: &Machine) -> Vec<OutboxView> {
        machine.core.iter().flat_map(|core| core.outbox(machine.now(self.at), usize::MAX)).collect()
    }

    /// Finds two members that differ in a declaration or a transaction.
    pub(super) fn find_difference(&self) -> Option<Finding> {
        for machine in &self.machines {
            for (id, known) in &machine.registers {
                let (peer, name, floor) = (machine.number, &known.name, self.floor(known));
                for other in self.co_members(machine, *id) {
                    let (peers, theirs) = (vec![peer, other.number], other.registers.get(id));
                    if theirs.is_none_or(|theirs| theirs.digest() != known.digest()) {
                        let detail = format!(
                            "peers {peers:?} differ in {name}: {}; and {}",
                            describe(machine, id),
                            describe(other, id)
                        );
                        return Some((Property::MembersAgree, peers, detail));
                    }
                    let mut due =
                        machine.disk.store.of_register(*id).filter(|held| held.key().published >= floor);
                    if let Some(held) = due.find(|held| !other.disk.store.holds(&held.id())) {
                        let detail = format!(
                            "{} of {name} is at peer {peer} and not at peer {}",
                            held.id(),
                            other.number
                        );
                        return Some((Property::StoresEqual, peers, detail));
                    }
                }
            }
        }
        None
    }

    /// Finds a membership change that a current owner signed and a peer has on its disk, but that the peer does not apply.
    pub(super) fn find_lost_change(&self) -> Option<Finding> {
        for machine in &self.machines {
            for (id, saved) in &machine.disk.store.registers {
                let Some(known) = machine.registers.get(id) else { continue };
                let kept = saved.declarations.kept().iter().map(|signed| &signed.declaration);
                for signed in kept.filter(|signed| known.has(&signed.signer, Role::Owner)) {
                    let is_lost = |peer: &&str| {
                        signed.changes(peer, Role::Member).len() > known.changes(peer, Role::Member).len()
                    };
                    if let Some(peer) = signed.peers().find(is_lost) {
                        let detail = format!(
                            "peer {} ignores a change of {peer}: {}",
                            machine.number,
                            describe(machine, id)
                        );
                        return Some((Property::MembersAgree, vec![machine.number], detail));
                    }
                }
            }
        }
        None
    }

    /// Finds a private transaction that stays in an outbox although a member could take it.
    pub(super) fn find_stuck(&self) -> Option<Finding> {
        self.machines.iter().filter(|machine| !machine.registers.is_empty()).find_map(|machine| {
            let (peer, store) = (machine.number, &machine.disk.store);
            let is_stuck = |entry: &OutboxView| {
                let register = store.transactions.get(&entry.id).and_then(|(held, _)| held.header().private);
                register.is_some_and(|id| !self.co_members(machine, id).is_empty())
            };
            let stuck = self.outbox(machine).into_iter().find(is_stuck)?;
            Some((
                Property::OutboxEmpties,
                vec![peer],
                format!("peer {peer} still has {stuck:?} in its outbox"),
            ))
        })
    }

    /// Checks an acknowledged private transaction at its origin, whose disk has not been replaced since. While the origin is a member
    /// and holds it, [`Self::find_difference`] covers the other members. `holders`: the peers that have ever stored it.
    pub(super) fn find_loss(
        &self,
        origin: &Machine,
        envelope: &Envelope,
        holders: &BTreeSet<usize>,
    ) -> Option<Finding> {
        let (id, header, peer) = (envelope.id(), envelope.header(), origin.number);
        let register = header.private?;
        let known = origin.registers.get(&register)?;
        let is_shared = holders.iter().any(|holder| *holder != peer);
        let has_expired = is_shared && header.published < self.floor(known);
        let store = &origin.disk.store;
        if store.find(&id).is_none() {
            let detail = format!("{id} of {}, acknowledged by peer {peer}, is not on its disk", known.name);
            return (!has_expired).then(|| (Property::NothingLost, vec![peer], detail));
        }
        if allows(known, header) && (is_shared || origin.counts_as_member(origin, &register)) {
            return None;
        }
        let has_reason = |entry: &OutboxView| {
            entry.id == id && entry.undeliverable.contains("removed this peer as a writer")
        };
        let is_returned =
            store.outbox.iter().any(|key| key.id == id) && self.outbox(origin).iter().any(has_reason);
        let detail = format!("{id} of the removed writer {peer} is not in its outbox with the reason");
        (!is_returned).then(|| (Property::ReturnedToOutbox, vec![peer], detail))
    }

    /// Finds a partial peer that differs from a full peer in the registers that the partial one holds, from time `floor` on.
    pub(super) fn find_unequal_part(&self, floor: WallTime) -> Option<Finding> {
        let full = self.machines.iter().find(|machine| !machine.holds.is_partial())?;
        self.machines.iter().filter(|machine| machine.holds.is_partial()).find_map(|partial| {
            let part = |machine: &Machine| -> BTreeSet<TxId> {
                let store = &machine.disk.store;
                let open = store.index.since(floor).iter().map(|key| &store.transactions[&key.id].0);
                open.filter(|held| partial.holds.contains(&held.header().register))
                    .map(|held| held.id())
                    .collect()
            };
            let (ours, theirs, peers) = (part(partial), part(full), vec![partial.number, full.number]);
            let detail = format!(
                "peers {peers:?} hold {} and {} transactions of the registers of the first",
                ours.len(),
                theirs.len()
            );
            (ours != theirs).then_some((Property::HoldsChosen, peers, detail))
        })
    }
}

/// Describes a register at a peer: each saved declaration with its roles, then the declaration that the peer acts on.
fn describe(machine: &Machine, id: &RegisterId) -> String {
    let short = |uri: &str| uri.rsplit(['-', '/']).next().unwrap_or(uri).parse().unwrap_or(-1);
    let roles = |one: &Declaration| {
        let [members, writers, owners] =
            Role::ALL.map(|role| one.with_role(role).map(short).collect::<Vec<i32>>());
        format!(
            "#{} by {} (members {members:?}, writers {writers:?}, owners {owners:?})",
            one.number,
            short(&one.signer)
        )
    };
    let kept = machine.disk.store.registers.get(id).into_iter().flat_map(|saved| saved.declarations.kept());
    let kept: Vec<String> = kept.map(|signed| roles(&signed.declaration)).collect();
    format!(
        "[{}] as {}",
        kept.join(", "),
        machine.registers.get(id).map_or("nothing".to_owned(), |known| roles(known))
    )
}
