//! The sequence numbers of transactions that a subscription's filter leaves out.
//!
//! An origin (the publishing peer) numbers its transactions across all open registers, so a subscriber of one register must know the
//! numbers of the others to keep the order and to notice a gap. Far behind the end of the log it gets them from the store's index, in runs,
//! and reads only the transactions that it wants.

use std::collections::BTreeMap;

use super::cursor::Run;
use crate::types::PeerId;

/// Consecutive sequence numbers of one origin in open registers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SequenceRun {
    /// The publishing peer.
    pub origin: PeerId,
    /// The number of its start.
    pub incarnation: u64,
    /// The first number.
    pub from: u64,
    /// The last number.
    pub to: u64,
}

/// Collects sequence numbers in any order, and joins them to runs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SequenceSet(BTreeMap<(PeerId, u64), Vec<Run>>);

impl SequenceSet {
    /// Adds numbers. Those that continue the last ones of their origin take no memory.
    pub fn add(&mut self, SequenceRun { origin, incarnation, from, to }: SequenceRun) {
        let runs = self.0.entry((origin, incarnation)).or_default();
        match runs.last_mut() {
            Some((_, last)) if last.checked_add(1) == Some(from) => *last = to,
            _ => runs.push((from, to)),
        }
    }

    /// The longest possible runs, by origin and number.
    pub fn into_runs(self) -> Vec<SequenceRun> {
        let mut joined: Vec<SequenceRun> = Vec::new();
        for ((origin, incarnation), mut runs) in self.0 {
            runs.sort_unstable();
            let first = joined.len();
            for (from, to) in runs {
                match joined[first..].last_mut() {
                    Some(last) if from <= last.to.saturating_add(1) => last.to = last.to.max(to),
                    _ => joined.push(SequenceRun { origin, incarnation, from, to }),
                }
            }
        }
        joined
    }
}

/// What a filter leaves out of a stretch of the log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SkippedNumbers {
    /// The numbers of the open transactions.
    pub numbers: SequenceSet,
    /// Reconciliation has brought some of them, so missing ones may follow much later.
    pub has_reconciled: bool,
}
