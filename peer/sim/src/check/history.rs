//! Checks that peers catch up on the existing transactions of a network (its *history*).
//!
//! The checker keeps its own list of the transactions that a scenario has placed on disks, and compares each
//! peer's disk with that list. The only thing that it reads from the code under test is whether the peer
//! claims to have caught up.

use std::sync::Arc;

use sorcha_peer_core::envelope::Envelope;
use sorcha_peer_core::view::SyncPhase;

use super::registers::Finding;
use crate::peers::Machine;
use crate::property::Property;

/// Transactions that some running peer holds. Every peer is a member of their private registers.
#[derive(Debug, Default)]
pub(crate) struct History {
    transactions: Vec<Arc<Envelope>>,
}

impl History {
    pub(crate) fn add(&mut self, envelope: Arc<Envelope>) {
        self.transactions.push(envelope);
    }

    /// The transactions of its registers that a machine trusts and lacks.
    fn missing_at<'a>(&'a self, machine: &'a Machine) -> impl Iterator<Item = &'a Arc<Envelope>> {
        self.transactions.iter().rev().filter(|envelope| {
            let header = envelope.header();
            !machine.distrusted.contains(&header.origin)
                && !machine.disk.store.holds(&envelope.id())
                && (header.private.is_some() || machine.holds.contains(&header.register))
        })
    }

    pub(crate) fn is_complete_at(&self, machine: &Machine) -> bool {
        self.missing_at(machine).next().is_none()
    }

    /// Finds out whether a peer that has had enough time lacks a part of the history.
    pub(crate) fn find_missing(&self, machine: &Machine) -> Option<Finding> {
        let peer = machine.number;
        let count = self.missing_at(machine).count();
        let detail = format!("peer {peer} lacks {count} transactions that it trusts");
        (count > 0).then_some((Property::TrustedHistoryArrives, vec![peer], detail))
    }

    /// Finds out whether a peer claims to have caught up on registers of which it lacks a transaction.
    pub(crate) fn find_false_claim(&self, machine: &Machine) -> Option<Finding> {
        let view = machine.core.as_ref()?.view();
        let sync = view.sync_state();
        // A peer that is in sync has also caught up on each register that it shares with a linked member.
        let is_in_sync = matches!(sync.phase, SyncPhase::Fetching | SyncPhase::Synced);
        let registers = view.registers().into_iter();
        let private =
            registers.filter(|register| register.is_caught_up || is_in_sync && !register.linked.is_empty());
        let open = (sync.is_caught_up || is_in_sync).then_some(None);
        let missing = private.map(|register| Some(register.id)).chain(open).find_map(|claimed| {
            self.missing_at(machine).find(|envelope| envelope.header().private == claimed)
        })?;
        let peer = machine.number;
        let id = missing.id();
        let register = &missing.header().register;
        let detail = format!("peer {peer} says that it has caught up, and lacks {id} of {register}");
        Some((Property::CaughtUpIsTrue, vec![peer], detail))
    }
}
