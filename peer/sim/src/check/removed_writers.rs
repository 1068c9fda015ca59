//! Works out which of a writer's transactions must survive when the writer is removed from a private
//! register.
//!
//! The model records which member stored which transaction, and what the administrators did. It ignores the
//! reports that the peers exchange about the removal, so it is independent of the code under test.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_peer_core::envelope::{Envelope, Header};
use sorcha_peer_core::register::{Declaration, RegisterId, Role, TransactionNumber};
use sorcha_peer_core::types::{PeerId, TxId};

use super::registers::{Finding, allows, describe};
use crate::peers::Machine;
use crate::property::Property;

/// What members have stored of each writer, and the acts that release the network from keeping it.
#[derive(Debug, Default)]
pub struct RemovedWriters {
    /// By register and writer: the last transaction that another peer stored while its declaration allowed
    /// that.
    stored_in_time: BTreeMap<(RegisterId, PeerId), TransactionNumber>,
    /// These transactions, by the peer that stored them, each with the owner that had made that peer a
    /// member.
    confirmed: BTreeMap<(usize, TxId), PeerId>,
    /// Each removal of an owner, with the members that its signer knew. A peer that only the removed owner
    /// had added is no remaining member: no removal can wait for it.
    owner_removals: Vec<(RegisterId, PeerId, BTreeSet<PeerId>)>,
    /// The writers whose removal an administrator has forced.
    forced: BTreeSet<(RegisterId, PeerId)>,
    /// Each forced removal of an owner, with the writers that its signer knew.
    forced_owners: Vec<(RegisterId, PeerId, BTreeSet<PeerId>)>,
    /// The owner that had made the origin of a stored transaction a writer.
    writer_granters: BTreeMap<TxId, PeerId>,
    /// The peers that were removed as members or owners at some time. A removed owner may be alone in having
    /// taken a peer for a writer.
    removed: BTreeSet<(RegisterId, PeerId)>,
    /// The peers whose disks were replaced. Such a peer may have forgotten a removal that it had reported on.
    replaced_disks: BTreeSet<usize>,
}

impl RemovedWriters {
    /// A peer hands a transaction to its disk.
    pub(super) fn on_written(&mut self, machine: &Machine, envelope: &Envelope) {
        let header = envelope.header();
        let Some(id) = header.private.filter(|_| header.origin != machine.id) else { return };
        if let Some(known) = machine.registers.get(&id).filter(|known| allows(known, header)) {
            let last = self.stored_in_time.entry((id, header.origin)).or_default();
            *last = header.number().max(*last);
            let origin = known.peers().find(|peer| PeerId::of_uri(peer) == header.origin);
            let grant =
                origin.and_then(|origin| known.changes(origin, Role::Writer).iter().rfind(|it| it.is_grant));
            self.writer_granters.extend(grant.map(|grant| (envelope.id(), PeerId::of_uri(&grant.by))));
            let grant = known.changes(&machine.identity.uri, Role::Member).last();
            self.confirmed
                .extend(grant.map(|grant| ((machine.number, envelope.id()), PeerId::of_uri(&grant.by))));
        }
    }

    /// An owner has signed a declaration.
    pub fn on_declared(&mut self, declaration: &Declaration) {
        let removed =
            declaration.history.iter().filter(|change| !change.is_grant && change.role != Role::Writer);
        self.removed.extend(removed.map(|change| (declaration.id(), PeerId::of_uri(&change.peer))));
        for change in declaration
            .history
            .iter()
            .filter(|it| it.number == declaration.number && it.by == declaration.signer)
        {
            if !change.is_grant && change.role == Role::Owner {
                let members = declaration.with_role(Role::Member).map(PeerId::of_uri).collect();
                self.owner_removals.push((declaration.id(), PeerId::of_uri(&change.peer), members));
            }
        }
    }

    /// An administrator has forced the removal of a writer, at a peer with the declaration `known`.
    pub fn on_forced(&mut self, known: &Declaration, writer: &str) {
        let register = known.id();
        if known.changes(writer, Role::Owner).iter().any(|change| !change.is_grant) {
            let writers = known.with_role(Role::Writer).map(PeerId::of_uri).collect();
            self.forced_owners.push((register, PeerId::of_uri(writer), writers));
        }
        self.forced.insert((register, PeerId::of_uri(writer)));
    }

    pub(super) fn on_other_disk(&mut self, peer: usize) {
        self.replaced_disks.insert(peer);
    }

    /// Whether a peer with this declaration may hold a transaction: the declaration allows it, or its
    /// writer's removal is pending and a member had stored it, or a later one, in time.
    pub(super) fn may_hold(&self, declaration: &Declaration, header: &Header) -> bool {
        let is_pending =
            |peer| declaration.pending_removal(peer).is_some() && PeerId::of_uri(peer) == header.origin;
        allows(declaration, header)
            || declaration.peers().any(is_pending)
                && self.stored_in_time.get(&(declaration.id(), header.origin)) >= Some(&header.number())
    }

    /// Finds a transaction that a remaining member had stored in time, and has set aside although no removal
    /// was forced.
    pub(super) fn find_voided(&self, machine: &Machine) -> Option<Finding> {
        let peer = machine.number;
        machine.disk.store.set_aside.iter().find_map(|(id, (envelope, _))| {
            let Header { origin, register: name, private, .. } = envelope.header();
            let register = (*private)?;
            let granter = self.confirmed.get(&(peer, *id))?;
            let is_grant_void = self.owner_removals.iter().any(|(of, owner, members)| {
                (of, owner) == (&register, granter) && !members.contains(&machine.id)
            });
            // Forcing an owner's removal also forces that of the writers which only this owner knew.
            let is_forced_with_owner = self.forced_owners.iter().any(|(of, owner, writers)| {
                *of == register && self.writer_granters.get(id) == Some(owner) && !writers.contains(origin)
            });
            let must_stay = !is_grant_void
                && !is_forced_with_owner
                && machine.counts_as_member(machine, &register)
                && !self.removed.contains(&(register, machine.id))
                && !self.replaced_disks.contains(&peer)
                && !self.forced.contains(&(register, *origin));
            must_stay.then(|| {
                let known = describe(machine, &register);
                let detail =
                    format!("peer {peer} has voided {id} of {name}, which it had stored in time: {known}");
                (Property::ConfirmedStaysValid, vec![peer], detail)
            })
        })
    }
}
