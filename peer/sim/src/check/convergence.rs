//! The checks that must pass after all faults have ended and enough time has passed: stores are equal, no
//! acknowledged transaction is lost, and outboxes (accepted transactions that no other peer is known to hold)
//! are empty.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sorcha_peer_core::envelope::Envelope;
use sorcha_peer_core::types::{TxId, WallTime};

use super::erasure_spread;
use super::registers::{Finding, Settlement};
use super::removed_writers::RemovedWriters;
use super::secrecy::Secrecy;
use crate::disk::Store;
use crate::peers::Machine;
use crate::property::Property;
use crate::queue::Micros;

/// Whether a machine's store must converge: its peer follows the protocol and has not left permanently.
pub fn counts(machine: &Machine) -> bool {
    machine.adversary.is_none() && !machine.gone
}

/// The machines whose stores must converge.
pub(super) fn counted(machines: &[Machine]) -> impl Iterator<Item = &Machine> {
    machines.iter().filter(|machine| counts(machine))
}

/// The counted machines that hold all open registers ("full" peers, as opposed to partial ones).
fn full(machines: &[Machine]) -> impl Iterator<Item = &Machine> {
    counted(machines).filter(|machine| !machine.holds.is_partial())
}

/// The highest retention floor: transactions published before it may have been removed at some peer.
pub fn floor(machines: &[Machine]) -> WallTime {
    counted(machines).map(|machine| machine.disk.store.floor).max().unwrap_or_default()
}

/// Number of open transactions that no other peer is known to hold; 0 if the peer is not running.
fn outbox_len(machine: &Machine, secrecy: &Secrecy) -> u64 {
    let Some(core) = &machine.core else { return 0 };
    let entries = core.view().outbox(machine.now(0), usize::MAX);
    core.view().status().outbox
        - entries.iter().filter(|entry| secrecy.register_of(&entry.id).is_some()).count() as u64
}

/// Finds out whether a machine's store differs from the others, and whether its outbox is not empty.
pub(super) fn find_unconverged(machine: &Machine, machines: &[Machine], secrecy: &Secrecy) -> Vec<Finding> {
    let mut findings = Vec::new();
    let peer = machine.number;
    let store = &machine.disk.store;
    if let Some(first) = full(machines).next().filter(|_| !machine.holds.is_partial())
        && !store.is_equal(&first.disk.store, floor(machines))
    {
        let number = first.number;
        let held = first.disk.store.transactions.len();
        let here = store.transactions.len();
        let detail = format!("peer {number} holds {held} transactions, peer {peer} holds {here}");
        findings.push((Property::StoresEqual, vec![number, peer], detail));
    }
    if outbox_len(machine, secrecy) > 0 {
        let detail = format!("peer {peer} still has {} in its outbox", outbox_len(machine, secrecy));
        findings.push((Property::OutboxEmpties, vec![peer], detail));
    }
    findings
}

/// Which transactions were acknowledged, and which peers have stored them: what the network must not lose.
#[derive(Debug, Default)]
pub struct Holdings {
    /// Transactions that honest peers acknowledged, each with the first peer that did.
    pub acknowledged: BTreeMap<TxId, usize>,
    /// What the removal of a writer must keep.
    pub writers: RemovedWriters,
    /// Transactions whose only copy was on a disk that was replaced; losing them is not a violation.
    excused: BTreeSet<TxId>,
    /// By transaction: the first honest peer that held it, and whether another one ever did.
    held: BTreeMap<TxId, (usize, bool)>,
    /// Acknowledged private transactions that their origin must still have, with that peer.
    private: BTreeMap<TxId, (usize, Arc<Envelope>)>,
    /// The peers that have ever stored each private transaction.
    private_holders: BTreeMap<TxId, BTreeSet<usize>>,
}

impl Holdings {
    /// Records that a peer has acknowledged a submission.
    pub(super) fn add_acknowledged(&mut self, peer: usize, id: TxId, store: &Store) {
        self.acknowledged.entry(id).or_insert(peer);
        if let Some(envelope) = store.find(&id).filter(|envelope| envelope.header().private.is_some()) {
            self.private.insert(id, (peer, envelope.clone()));
        }
    }

    /// Records that a transaction is durable at a peer.
    pub(super) fn add_durable(&mut self, peer: usize, id: TxId, is_private: bool) {
        let (first, is_elsewhere) = self.held.entry(id).or_insert((peer, false));
        *is_elsewhere |= *first != peer;
        if is_private {
            self.add_private_holder(peer, id);
        }
    }

    pub(super) fn add_private_holder(&mut self, peer: usize, id: TxId) {
        self.private_holders.entry(id).or_default().insert(peer);
    }

    /// Records that a peer's disk was replaced by `store`, and excuses the loss of the transactions that were
    /// `nowhere_else`.
    pub(super) fn replace_disk(&mut self, peer: usize, store: &Store, nowhere_else: Vec<TxId>) {
        self.writers.on_other_disk(peer);
        self.excused.extend(nowhere_else);
        self.private.retain(|id, (origin, _)| *origin != peer || store.find(id).is_some());
    }

    /// Number of transactions that an honest peer has ever held.
    pub fn transactions_seen(&self) -> usize {
        self.held.len()
    }

    /// The first property of private registers or partial peers that does not hold yet.
    pub(super) fn find_unsettled(&self, at: Micros, machines: &[Machine]) -> Option<Finding> {
        let settlement = Settlement { at, machines: counted(machines).collect() };
        let find_loss = || {
            let mut staying = self.private.iter().filter(|(_, (origin, _))| counts(&machines[*origin]));
            staying.find_map(|(id, (origin, envelope))| {
                settlement.find_loss(&machines[*origin], envelope, self.private_holders.get(id)?)
            })
        };
        let find_invalid = || {
            counted(machines).find_map(|machine| {
                let peer = machine.number;
                let store = &machine.disk.store;
                let mut held = machine
                    .registers
                    .iter()
                    .flat_map(|(id, known)| store.of_register(*id).map(move |held| (known, held)));
                let (known, invalid) =
                    held.find(|(known, held)| !self.writers.may_hold(known, held.header()))?;
                let detail = format!("peer {peer} has not set aside {} of {}", invalid.id(), known.name);
                Some((Property::OnlyWritersPublish, vec![peer], detail))
            })
        };
        (settlement.find_unequal_part(floor(machines)))
            .or_else(find_invalid)
            .or_else(|| counted(machines).find_map(|machine| self.writers.find_voided(machine)))
            .or_else(|| settlement.find_difference())
            .or_else(|| settlement.find_lost_change())
            .or_else(|| erasure_spread::find_incomplete(&settlement))
            .or_else(|| settlement.find_stuck())
            .or_else(find_loss)
    }

    /// Acknowledged open transactions that must be at every full peer, each with the peer that acknowledged
    /// it. Excludes those whose only copy was on a lost disk, and those that retention removed after a second
    /// peer had held them.
    fn owed(&self, machines: &[Machine], secrecy: &Secrecy) -> Vec<(TxId, usize)> {
        let floor = floor(machines);
        let is_due = |id: &TxId| {
            let mut held = counted(machines).filter_map(|machine| machine.disk.store.transactions.get(id));
            held.any(|(envelope, _)| envelope.key().published >= floor)
        };
        let has_expired = |id: &TxId| {
            floor > WallTime::default()
                && self.held.get(id).is_some_and(|(_, is_elsewhere)| *is_elsewhere)
                && !is_due(id)
        };
        let owed = self.acknowledged.iter().filter(|(id, _)| !self.excused.contains(id) && !has_expired(id));
        owed.filter(|(id, _)| secrecy.register_of(id).is_none()).map(|(id, peer)| (*id, *peer)).collect()
    }

    /// Whether all stores are equal and hold all that was acknowledged, and all outboxes are empty.
    pub(super) fn has_converged(&self, at: Micros, machines: &[Machine], secrecy: &Secrecy) -> bool {
        let Some(first) = full(machines).next() else { return true };
        let store = &first.disk.store;
        let floor = floor(machines);
        counted(machines).all(|machine| outbox_len(machine, secrecy) == 0)
            && full(machines).all(|machine| machine.disk.store.is_equal(store, floor))
            && self.owed(machines, secrecy).iter().all(|(id, _)| store.holds(id))
            && self.find_unsettled(at, machines).is_none()
    }

    /// Finds acknowledged open transactions that a full peer lacks.
    pub(super) fn find_lost(&self, machines: &[Machine], secrecy: &Secrecy) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (id, by) in self.owed(machines, secrecy) {
            let lacking = full(machines).filter(|machine| !machine.disk.store.holds(&id));
            let missing: Vec<usize> = lacking.map(|machine| machine.number).collect();
            if !missing.is_empty() {
                let detail = format!("{id}, acknowledged by peer {by}, is missing at peers {missing:?}");
                findings.push((Property::NothingLost, vec![by, missing[0]], detail));
            }
        }
        findings
    }
}
