//! The checks of private registers and partial peers that must pass after all faults have ended. A private
//! register is a series of transactions that only its members get; its declaration is the signed history of
//! its members, writers and owners. A partial peer holds only some of the open registers.
//!
//! No peer has an authoritative member list, so each member is compared with the peers that its own
//! declaration lists as members.

use std::collections::BTreeSet;
use std::sync::Arc;

use sorcha_peer_core::envelope::{Envelope, Header};
use sorcha_peer_core::register::{Declaration, RegisterId, Role};
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use sorcha_peer_core::view::OutboxView;
use sorcha_registers::{Basis, Change, KeptDeclaration};

use crate::peers::Machine;
use crate::property::Property;
use crate::queue::Micros;

/// A property that does not hold yet, the peers concerned, and a message.
pub(crate) type Finding = (Property, Vec<usize>, String);

/// Whether a declaration makes a transaction valid.
pub(super) fn allows(declaration: &Declaration, header: &Header) -> bool {
    let origin = declaration.peers().find(|peer| PeerId::of_uri(peer) == header.origin);
    origin.and_then(|origin| declaration.last_valid(origin)).is_some_and(|last| header.number() <= last)
}

/// Whether `to` can store a transaction from `from`. It cannot if `from` has erased the body and `to` has no
/// such erasure.
fn can_pass(from: &Machine, to: &Machine, envelope: &Envelope) -> bool {
    let has_erasure = |machine: &Machine| {
        envelope
            .header()
            .private
            .is_some_and(|register| machine.disk.store.erasures.names(register, &envelope.id()))
    };
    // An erasure that was never stored, or was lost with the disks, may have left a header.
    let has_body = from.disk.store.transactions.get(&envelope.id()).is_some_and(|(_, body)| body.is_some());
    has_body && !has_erasure(from) || has_erasure(to)
}

/// Whether a transaction is the holder's own, and only a report on the holder's pending removal allows it.
/// The member that reported it may have been removed since, and a writer's own word does not count. If a
/// remaining member holds it, that member passes it on.
fn rests_on_writers_word(holder: &Machine, envelope: &Envelope) -> bool {
    let Some(known) = envelope.header().private.and_then(|id| holder.registers.get(&id)) else {
        return false;
    };
    envelope.header().origin == holder.id
        && known.pending_removal(&holder.identity.uri).is_some()
        && !allows(known, envelope.header())
}

/// Whether a declaration is the one by which an owner made this removal.
pub(super) fn has_made(declaration: &Declaration, removal: &Change) -> bool {
    let is_same = |change: &Change| !change.is_grant && change.at_unix_ms == removal.at_unix_ms;
    (declaration.number, &declaration.signer) == (removal.number, &removal.by)
        && declaration.changes(&removal.peer, removal.role).iter().any(is_same)
}

/// Whether a declaration has this removal, and a grant after it.
pub(super) fn answers(declaration: &Declaration, removal: &Change) -> bool {
    let made = |change: &Change| (change.by.clone(), change.number, change.at_unix_ms);
    let changes = declaration.changes(&removal.peer, removal.role);
    changes.windows(2).any(|pair| made(&pair[0]) == made(removal) && pair[1].is_grant)
}

/// Whether the owner that made a removal has added the peer again in this declaration, and no other owner has
/// removed that owner.
fn is_regrant_by_remover(signed: &Declaration, removal: &Change, known: &Declaration) -> bool {
    let is_regrant = |last: &Change| last.is_grant && last.by == removal.by && last.number > removal.number;
    signed.signer == removal.by
        && signed.changes(&removal.peer, removal.role).last().is_some_and(is_regrant)
        && removal_of_signer(signed, known).is_none_or(|end| end.by == signed.signer)
}

/// The first removal in `known` of the owner that signed a declaration, after it had signed.
pub(crate) fn removal_of_signer<'a>(signed: &Declaration, known: &'a Declaration) -> Option<&'a Change> {
    let grants = signed.changes(&signed.signer, Role::Owner).iter().filter(|change| change.is_grant).count();
    known
        .changes(&signed.signer, Role::Owner)
        .iter()
        .filter(|change| !change.is_grant)
        .nth(grants.checked_sub(1)?)
}

/// Whether peer `at` has saved what the docs say tells peer `of` that it is not a member: the declaration
/// that removed it, or the one that removed the owner that added it. The word of `at` alone does not count if
/// `of` knows that `at` is no owner.
fn has_notice(at: &Machine, of: &Machine, id: RegisterId) -> bool {
    let saved = |machine: &Machine| -> Vec<Arc<Declaration>> {
        let kept =
            machine.disk.store.registers.get(&id).into_iter().flat_map(|saved| saved.declarations.kept());
        kept.map(|one| one.signed.declaration.clone()).collect()
    };
    let (Some(ours), Some(theirs), uri) = (at.registers.get(&id), of.registers.get(&id), &of.identity.uri)
    else {
        return false;
    };
    let changes = ours.changes(uri, Role::Member);
    let believed = saved(of);
    let void_grants = believed
        .iter()
        .filter(|one| one.has(uri, Role::Member) && one.changes(uri, Role::Member).len() > changes.len())
        // A removal that the peer knows already cannot tell it anything.
        .filter(|one| removal_of_signer(one, theirs).is_none());
    let removal = changes
        .last()
        .filter(|last| !last.is_grant && changes.len() > theirs.changes(uri, Role::Member).len());
    let mut removals = removal.into_iter().chain(void_grants.filter_map(|one| removal_of_signer(one, ours)));
    !ours.has(uri, Role::Member)
        && removals.any(|removal| {
            (*removal.by != *at.identity.uri || theirs.has(&removal.by, Role::Owner))
                && saved(at).iter().any(|one| has_made(one, removal))
        })
}

/// The honest machines that have not left, at the virtual time `at`.
#[derive(Debug)]
pub(super) struct Settlement<'a> {
    pub(super) at: Micros,
    pub(super) machines: Vec<&'a Machine>,
}

impl Settlement<'_> {
    /// The other members that a peer can exchange a register with.
    pub(super) fn co_members(&self, of: &Machine, id: RegisterId) -> Vec<&Machine> {
        let is_member = |other: &&Machine| {
            other.number != of.number && of.counts_as_member(of, &id) && of.counts_as_member(other, &id)
        };
        let members: Vec<&Machine> = self.machines.iter().copied().filter(is_member).collect();
        // A removed peer cannot learn of its removal if the declaration was lost with the disks of all
        // members that it knows.
        let is_removed =
            members.iter().any(|other| other.registers.contains_key(&id) && !other.counts_as_member(of, &id));
        if is_removed && !members.iter().any(|other| has_notice(other, of, id)) {
            Vec::new()
        } else {
            members
        }
    }

    /// The publication time before which retention may have removed transactions of the register at some
    /// peer.
    fn floor(&self, declaration: &Declaration) -> WallTime {
        let now = self.machines.iter().map(|machine| machine.now(self.at).wall).max().unwrap_or_default();
        WallTime::from_unix_ms(
            now.as_unix_ms().saturating_sub(declaration.retention.age_ms.unwrap_or(u64::MAX)),
        )
    }

    fn outbox(&self, machine: &Machine) -> Vec<OutboxView> {
        machine.core.iter().flat_map(|core| core.view().outbox(machine.now(self.at), usize::MAX)).collect()
    }

    /// Finds two members that differ in a declaration or a transaction.
    pub(super) fn find_difference(&self) -> Option<Finding> {
        for machine in &self.machines {
            for (id, known) in &machine.registers {
                let peer = machine.number;
                let name = &known.name;
                let floor = self.floor(known);
                for other in self.co_members(machine, *id) {
                    let peers = vec![peer, other.number];
                    let theirs = other.registers.get(id);
                    if theirs.is_none_or(|theirs| theirs.digest() != known.digest()) {
                        let detail = format!(
                            "peers {peers:?} differ in {name}: {}; and {}",
                            describe(machine, id),
                            describe(other, id)
                        );
                        return Some((Property::MembersAgree, peers, detail));
                    }
                    let mut due = machine.disk.store.of_register(*id).filter(|held| {
                        held.key().published >= floor && !rests_on_writers_word(machine, held)
                    });
                    if let Some(held) =
                        due.find(|held| !other.disk.store.holds(&held.id()) && can_pass(machine, other, held))
                    {
                        let detail = format!(
                            "{} ({:?}) of {name} is at peer {peer} and not at peer {}: {}; and {}",
                            held.id(),
                            held.header().number(),
                            other.number,
                            describe(machine, id),
                            describe(other, id)
                        );
                        return Some((Property::StoresEqual, peers, detail));
                    }
                }
            }
        }
        None
    }

    /// Finds a membership change that a peer does not apply, although a current owner signed it and the peer
    /// has it on its disk, or although it is a removal that the peer has applied before.
    pub(super) fn find_lost_change(&self) -> Option<Finding> {
        for machine in &self.machines {
            for (id, saved) in &machine.disk.store.registers {
                let Some(known) = machine.registers.get(id) else { continue };
                // A removed peer is sent nothing more, so what it kept as a mere link in the chain of owners
                // stays one.
                let is_member = machine.counts_as_member(machine, id);
                let kept =
                    saved.declarations.kept().iter().filter(|one| is_member || one.basis != Basis::Link);
                let kept = kept.map(KeptDeclaration::declaration);
                let of_owners = kept.clone().filter(|signed| {
                    signed.recoveries == known.recoveries
                        && known.has(&signed.signer, Role::Owner)
                        && removal_of_signer(signed, known).is_none()
                });
                // A removal that was repeated after a concurrent grant makes the history longer, until a
                // grant answers it.
                let is_undone = |(peer, changes): &(&String, &Vec<Change>)| {
                    known.changes(peer, Role::Member).len() < changes.len()
                        && changes.last().is_none_or(|last| {
                            !of_owners.clone().any(|signed| answers(signed, last))
                                && !kept.clone().any(|signed| is_regrant_by_remover(signed, last, known))
                        })
                };
                if let Some((peer, _)) = saved.removals.iter().find(is_undone) {
                    let detail = format!(
                        "peer {} has forgotten a removal of {peer}: {}",
                        machine.number,
                        describe(machine, id)
                    );
                    return Some((Property::MembersAgree, vec![machine.number], detail));
                }
                for signed in of_owners {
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
            let peer = machine.number;
            let store = &machine.disk.store;
            let is_stuck = |entry: &OutboxView| {
                let Some((held, _)) = store.transactions.get(&entry.id) else { return false };
                let members = held.header().private.map(|id| self.co_members(machine, id));
                members.into_iter().flatten().any(|other| can_pass(machine, other, held))
                    && !rests_on_writers_word(machine, held)
            };
            let stuck = self.outbox(machine).into_iter().find(is_stuck)?;
            Some((
                Property::OutboxEmpties,
                vec![peer],
                format!("peer {peer} still has {stuck:?} in its outbox"),
            ))
        })
    }

    /// Checks an acknowledged private transaction at its origin, whose disk has not been replaced since.
    /// While the origin is a member and holds it, [`Self::find_difference`] covers the other members.
    /// `holders`: the peers that have ever stored it.
    pub(super) fn find_loss(
        &self,
        origin: &Machine,
        envelope: &Envelope,
        holders: &BTreeSet<usize>,
    ) -> Option<Finding> {
        let id = envelope.id();
        let header = envelope.header();
        let peer = origin.number;
        let register = header.private?;
        let known = origin.registers.get(&register)?;
        let store = &origin.disk.store;
        // An erased transaction needs no second holder: it leaves the outbox after a round with an old
        // version.
        let is_shared = holders.iter().any(|holder| *holder != peer) || store.erasures.names(register, &id);
        let has_expired = is_shared && header.published < self.floor(known);
        // A transaction that is set aside is deleted once it leaves the outbox, for which a member must hold
        // it.
        if store.has_discarded(&id) && is_shared {
            return None;
        }
        if store.find(&id).is_none() {
            let detail = format!("{id} of {}, acknowledged by peer {peer}, is not on its disk", known.name);
            return (!has_expired).then(|| (Property::NothingLost, vec![peer], detail));
        }
        // While its removal is pending, the origin holds what the members have reported.
        let is_valid = allows(known, header)
            || store.holds(&id) && known.pending_removal(&origin.identity.uri).is_some();
        if is_valid && (is_shared || origin.counts_as_member(origin, &register)) {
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

    /// Finds a partial peer that differs from a full peer in the registers that the partial one holds, from
    /// time `floor` on.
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
            let ours = part(partial);
            let theirs = part(full);
            let peers = vec![partial.number, full.number];
            let detail = format!(
                "peers {peers:?} hold {} and {} transactions of the registers of the first",
                ours.len(),
                theirs.len()
            );
            (ours != theirs).then_some((Property::HoldsChosen, peers, detail))
        })
    }
}

/// Describes a register at a peer: each saved declaration with its roles, then the declaration that the peer
/// acts on.
pub(crate) fn describe(machine: &Machine, id: &RegisterId) -> String {
    let short = |uri: &str| uri.rsplit(['-', '/']).next().unwrap_or(uri).parse().unwrap_or(-1);
    let roles = |one: &Declaration| {
        let [members, writers, owners] =
            Role::ALL.map(|role| one.with_role(role).map(short).collect::<Vec<i32>>());
        let history = |peer: &str| {
            let changes = one.changes(peer, Role::Member);
            let made: Vec<_> =
                changes.iter().map(|it| format!("#{} by {}", it.number, short(&it.by))).collect();
            (made.len() > 1).then(|| format!(", membership of {} changed in {}", short(peer), made.join("/")))
        };
        let cutoff = |change: &Change| {
            let writer = short(&change.peer);
            let last = change.last_valid.as_ref().map(|it| (it.incarnation, it.sequence));
            format!(
                ", writer {writer} ends at {last:?} in #{} by {} ({:?})",
                change.number,
                short(&change.by),
                change.finality
            )
        };
        let cutoffs = one.history.iter().filter(|it| !it.is_grant && it.role == Role::Writer).map(cutoff);
        let histories: String = one.peers().filter_map(history).chain(cutoffs).collect();
        format!(
            "#{} by {} (members {members:?}, writers {writers:?}, owners {owners:?}{histories})",
            one.number,
            short(&one.signer)
        )
    };
    let kept = machine.disk.store.registers.get(id).into_iter().flat_map(|saved| saved.declarations.kept());
    let kept: Vec<String> = kept.map(|one| format!("{:?} {}", one.basis, roles(one.declaration()))).collect();
    format!(
        "[{}] as {}",
        kept.join(", "),
        machine.registers.get(id).map_or("nothing".to_owned(), |known| roles(known))
    )
}
