//! The private registers' part of a drain. Owned by `Drain`.
//!
//! Only members hold a private register, so each register needs a staying member that holds all of its
//! transactions. Reconciliation rounds show what a member lacks, and those ids are then queried until none is
//! left.

use std::collections::{BTreeMap, BTreeSet};

use crate::data::register::RegisterId;
use crate::types::bounds::IDS_PER_FRAME_MAX;
use crate::types::{PeerId, TxId};

/// What the rounds with one staying member have shown.
#[derive(Debug, Default)]
struct Comparison {
    /// The registers that were compared, sorted by id.
    registers: Vec<RegisterId>,
    /// Transactions of these registers that the member is not known to hold.
    unproven: BTreeSet<TxId>,
}

/// The private registers that are not handed over yet.
#[derive(Debug, Default)]
pub(super) struct PrivateDrain {
    pub(super) registers: BTreeSet<RegisterId>,
    comparisons: BTreeMap<PeerId, Comparison>,
}

impl PrivateDrain {
    pub(super) fn of(registers: BTreeSet<RegisterId>) -> Self {
        Self { registers, comparisons: BTreeMap::new() }
    }

    /// Records that `peer` holds all transactions of these registers, except `missing_remotely`. After an
    /// earlier round about the same registers, only the ids that both rounds lack stay unproven: a
    /// transaction that arrived in between came from a peer that holds it.
    pub(super) fn covered(&mut self, peer: &PeerId, registers: &[RegisterId], missing_remotely: &[TxId]) {
        let mut unproven: BTreeSet<TxId> = missing_remotely.iter().copied().collect();
        if let Some(earlier) = self.comparisons.get(peer).filter(|earlier| earlier.registers == registers) {
            unproven.retain(|id| earlier.unproven.contains(id));
        }
        self.comparisons.insert(*peer, Comparison { registers: registers.to_vec(), unproven });
        self.settle();
    }

    /// Stops waiting for a transaction, which a staying member holds or which was discarded.
    pub(super) fn remove(&mut self, id: &TxId) {
        for comparison in self.comparisons.values_mut() {
            comparison.unproven.remove(id);
        }
        self.settle();
    }

    /// Marks registers as handed over if their comparison has no unproven transaction left.
    fn settle(&mut self) {
        for (_, done) in self.comparisons.extract_if(.., |_, comparison| comparison.unproven.is_empty()) {
            self.registers.retain(|id| done.registers.binary_search(id).is_err());
        }
    }

    /// A lower bound on the number of transactions that no staying member is known to hold.
    pub(super) fn remaining(&self) -> u64 {
        let unproven = self.comparisons.values().map(|comparison| comparison.unproven.len()).max();
        if self.registers.is_empty() { 0 } else { unproven.unwrap_or(0).max(self.registers.len()) as u64 }
    }

    /// Ids to ask a staying member about, if it `is_member` of all the registers that were compared with it.
    pub(super) fn questions(&self, peer: &PeerId, is_member: impl Fn(&RegisterId) -> bool) -> Vec<TxId> {
        let comparison =
            self.comparisons.get(peer).filter(|comparison| comparison.registers.iter().all(is_member));
        comparison
            .into_iter()
            .flat_map(|comparison| &comparison.unproven)
            .take(IDS_PER_FRAME_MAX)
            .copied()
            .collect()
    }
}
