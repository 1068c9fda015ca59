//! Tracks the sequence numbers of the transactions that a subscription's filter excludes.
//!
//! An origin uses one series of numbers for all open registers. If a subscriber of one register gets numbers
//! 1 and 3, number 2 may be missing, or may just belong to another register. So the subscription needs the
//! excluded numbers too. When it is far behind the end of the log, it gets them as ranges from the store's
//! index, and reads only the transactions that match.

use std::collections::BTreeMap;

use sorcha_peer_core::types::PeerId;

use super::{Run, RunSet};

/// The sequence numbers `from..=to` of one origin in open registers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SequenceRun {
    pub origin: PeerId,
    pub incarnation: u64,
    pub from: u64,
    pub to: u64,
}

/// Collects sequence numbers in any order, and joins them to runs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SequenceSet(BTreeMap<(PeerId, u64), Vec<Run>>);

impl SequenceSet {
    /// Adds a run of numbers. A run that continues the last one of its origin and incarnation takes no
    /// further memory.
    pub fn add(&mut self, SequenceRun { origin, incarnation, from, to }: SequenceRun) {
        let runs = self.0.entry((origin, incarnation)).or_default();
        match runs.last_mut() {
            Some((_, last)) if last.checked_add(1) == Some(from) => *last = to,
            _ => runs.push((from, to)),
        }
    }

    /// The longest possible runs, by origin and number.
    pub fn into_runs(self) -> Vec<SequenceRun> {
        let mut joined = Vec::new();
        for ((origin, incarnation), runs) in self.0 {
            let numbers: RunSet = runs.into_iter().collect();
            joined.extend(numbers.iter().map(|&(from, to)| SequenceRun { origin, incarnation, from, to }));
        }
        joined
    }
}

/// The sequence numbers that a filter has excluded from a range of the log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SkippedNumbers {
    /// The numbers of the open transactions.
    pub numbers: SequenceSet,
    /// Some of the excluded transactions came by reconciliation, so missing numbers may still arrive much
    /// later.
    pub has_reconciled: bool,
}
