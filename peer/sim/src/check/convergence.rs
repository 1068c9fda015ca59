//! The checks that must pass after all faults have ended and enough time has passed: stores are equal, no acknowledged transaction is lost,
//! and outboxes (accepted transactions that no other peer is known to hold) are empty. Also `watch`, the periodic check for unanswered
//! effects and oversized collections.

use sorcha_peer_core::types::{TxId, WallTime};

use super::Checker;
use super::registers::{Finding, Settlement, allows};
use crate::ledger::Ledger;
use crate::network::Network;
use crate::peers::Machine;
use crate::property::Property;
use crate::queue::Micros;

/// An effect is answered within this time; a dial takes longest (`Conditions::dial_timeout`), a slow disk comes next.
pub const EFFECT_MAX: Micros = 30_000_000;

/// Whether a machine's store must converge: its peer follows the protocol and has not left permanently.
pub fn counts(machine: &Machine) -> bool {
    machine.adversary.is_none() && !machine.gone
}

/// The machines whose stores must converge.
fn counted(machines: &[Machine]) -> impl Iterator<Item = &Machine> {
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

impl Checker {
    /// Number of open transactions that no other peer is known to hold; 0 if the peer is not running.
    fn outbox(&self, machine: &Machine) -> u64 {
        let Some(core) = &machine.core else { return 0 };
        let entries = core.outbox(machine.now(0), usize::MAX);
        core.status().outbox
            - entries.iter().filter(|entry| self.secrecy.register_of(&entry.id).is_some()).count() as u64
    }

    /// The first property of private registers or partial peers that does not hold yet.
    fn find_unsettled(&self, at: Micros, machines: &[Machine]) -> Option<Finding> {
        let settlement = Settlement { at, machines: counted(machines).collect() };
        let find_loss = || {
            let mut staying = self.private.iter().filter(|(_, (origin, _))| counts(&machines[*origin]));
            staying.find_map(|(id, (origin, envelope))| {
                settlement.find_loss(&machines[*origin], envelope, self.private_holders.get(id)?)
            })
        };
        let find_invalid = || {
            counted(machines).find_map(|machine| {
                let (peer, store) = (machine.number, &machine.disk.store);
                let mut held = machine
                    .registers
                    .iter()
                    .flat_map(|(id, known)| store.of_register(*id).map(move |held| (known, held)));
                let (known, invalid) = held.find(|(known, held)| !allows(known, held.header()))?;
                let detail = format!("peer {peer} has not set aside {} of {}", invalid.id(), known.name);
                Some((Property::OnlyWritersPublish, vec![peer], detail))
            })
        };
        (settlement.find_unequal_part(floor(machines)))
            .or_else(find_invalid)
            .or_else(|| settlement.find_difference())
            .or_else(|| settlement.find_lost_change())
            .or_else(|| settlement.find_stuck())
            .or_else(find_loss)
    }

    /// Acknowledged open transactions that must be at every full peer, each with the peer that acknowledged it. Excludes those whose only copy was on
    /// a lost disk, and those that retention removed after a second peer had held them.
    fn owed(&self, machines: &[Machine]) -> Vec<(TxId, usize)> {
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
        owed.filter(|(id, _)| self.secrecy.register_of(id).is_none()).map(|(id, peer)| (*id, *peer)).collect()
    }

    /// Number of transactions that an honest peer has ever held.
    pub fn transactions_seen(&self) -> usize {
        self.held.len()
    }

    /// Whether all stores are equal and hold all that was acknowledged, and all outboxes are empty.
    pub fn has_converged(&self, at: Micros, machines: &[Machine]) -> bool {
        let Some(first) = full(machines).next() else { return true };
        let (store, floor) = (&first.disk.store, floor(machines));
        counted(machines).all(|machine| self.outbox(machine) == 0)
            && full(machines).all(|machine| machine.disk.store.is_equal(store, floor))
            && self.owed(machines).iter().all(|(id, _)| store.holds(id))
            && self.find_unsettled(at, machines).is_none()
    }

    /// Checks private registers and partial peers, after they have had enough time to converge.
    pub fn expect_settled(&mut self, at: Micros, machines: &[Machine]) {
        if let Some((property, peers, detail)) = self.find_unsettled(at, machines) {
            self.violated(at, property, &peers, detail);
        }
    }

    /// Runs the final checks, after all faults have ended and enough time has passed.
    pub fn finish(&mut self, at: Micros, machines: &[Machine], network: &Network, ledger: &Ledger) {
        for (id, by) in self.owed(machines) {
            let lacking = full(machines).filter(|machine| !machine.disk.store.holds(&id));
            let missing: Vec<usize> = lacking.map(|machine| machine.number).collect();
            if !missing.is_empty() {
                let detail = format!("{id}, acknowledged by peer {by}, is missing at peers {missing:?}");
                self.violated(at, Property::NothingLost, &[by, missing[0]], detail);
            }
        }
        for machine in counted(machines) {
            self.finish_peer(at, machine, machines);
        }
        self.expect_settled(at, machines);
        for (token, submission) in ledger.submissions.iter().enumerate() {
            let machine = &machines[submission.peer];
            if submission.reply.is_none() && machine.runs() && machine.epoch == submission.epoch {
                let detail = format!(
                    "submission {token} at peer {}, made at {:.6} s, has no answer",
                    submission.peer,
                    submission.at as f64 / 1e6
                );
                self.violated(at, Property::AnsweredOnce, &[submission.peer], detail);
            }
        }
        self.watch(at, machines, network);
    }

    fn finish_peer(&mut self, at: Micros, machine: &Machine, machines: &[Machine]) {
        let (peer, store) = (machine.number, &machine.disk.store);
        if let Some(first) = full(machines).next().filter(|_| !machine.holds.is_partial())
            && !store.is_equal(&first.disk.store, floor(machines))
        {
            let (number, held) = (first.number, first.disk.store.transactions.len());
            let here = store.transactions.len();
            let detail = format!("peer {number} holds {held} transactions, peer {peer} holds {here}");
            self.violated(at, Property::StoresEqual, &[number, peer], detail);
        }
        if self.outbox(machine) > 0 {
            let detail = format!("peer {peer} still has {} in its outbox", self.outbox(machine));
            self.violated(at, Property::OutboxEmpties, &[peer], detail);
        }
        let delivery = self.deliveries.entry(peer).or_default();
        if let Some(id) = delivery.find_undelivered(store, store.log.len()).filter(|_| machine.runs()) {
            let detail = format!("peer {peer}: the subscriber never got {id}");
            self.violated(at, Property::DeliveredOnce, &[peer], detail);
        }
    }

    /// Checks effects and bounds. Called periodically while faults are injected.
    pub fn watch(&mut self, at: Micros, machines: &[Machine], network: &Network) {
        for machine in machines.iter().filter(|machine| machine.adversary.is_none()) {
            let Some(core) = &machine.core else { continue };
            let (peer, asked) = (machine.number, &machine.asked);
            if let Some((op, since)) = asked.iter().find(|(_, since)| at >= **since + EFFECT_MAX) {
                let since = *since as f64 / 1e6;
                let detail = format!("peer {peer} has waited for its effect {} since {since:.6} s", op.0);
                self.violated(at, Property::EffectsAnswered, &[peer], detail);
            }
            let (waits, asked) = (core.effects_under_way(), asked.len());
            if waits > asked {
                let detail =
                    format!("peer {peer} waits for {waits} effects, of which {asked} were asked for");
                self.violated(at, Property::EffectsAnswered, &[peer], detail);
            }
            let open = network.open_ends(peer).len();
            for size in core.sizes() {
                let (name, len, max) = (size.name, size.len, size.max);
                if name == "links" && len > open {
                    let detail = format!("peer {peer} counts {len} links, but only {open} are open");
                    self.violated(at, Property::EffectsAnswered, &[peer], detail);
                }
                if len > max {
                    let detail = format!("peer {peer} has {len} {name}, at most {max} are allowed");
                    self.violated(at, Property::Bounded, &[peer], detail);
                }
            }
        }
    }
}
