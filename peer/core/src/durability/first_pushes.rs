//! Collects the transactions that this peer pushes first on a new link, ahead of the rest of its outbox.
//!
//! A subscription that has seen nothing of an origin begins with the first transaction that arrives. That
//! must be the one with the lowest sequence number. The outbox knows only times and ids, so all transactions
//! of the earliest millisecond are loaded to find it.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::data::envelope::Envelope;
use crate::data::payload::Payload;

/// An envelope, with its body if that is small.
pub(super) type Transaction = (Arc<Envelope>, Option<Payload>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Candidate {
    /// The transaction may be the first of its register in the outbox.
    Earliest,
    /// A caller waits until other peers hold the transaction.
    Awaited,
}

/// The candidates, while some of them are being loaded.
#[derive(Debug, Default)]
pub(super) struct FirstPushes {
    /// The number of pending loads.
    loading: usize,
    loaded: Vec<(Candidate, Transaction)>,
}

impl FirstPushes {
    pub(super) fn begin_load(&mut self) {
        self.loading += 1;
    }

    /// Takes the result of a load. After the last load, returns the transactions to push, in the order of
    /// their numbers: the first of each register, and all awaited ones. Until then, returns an empty list.
    pub(super) fn end_load(&mut self, candidate: Candidate, found: Option<Transaction>) -> Vec<Transaction> {
        self.loaded.extend(found.map(|transaction| (candidate, transaction)));
        self.loading -= 1;
        if self.loading > 0 {
            return Vec::new();
        }
        let mut loaded = std::mem::take(&mut self.loaded);
        loaded.sort_by_key(|(_, (envelope, _))| envelope.header().number());
        let mut registers = BTreeSet::new();
        loaded.retain(|(candidate, (envelope, _))| {
            let is_first_of_register = registers.insert(envelope.header().register_id());
            is_first_of_register || *candidate == Candidate::Awaited
        });
        loaded.into_iter().map(|(_, transaction)| transaction).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Candidate::{Awaited, Earliest};
    use super::*;
    use crate::testing::envelope;

    #[test]
    fn the_lowest_number_is_pushed_first_whenever_its_load_ends() {
        let loads = [(Awaited, Some(90)), (Earliest, Some(8)), (Earliest, Some(7)), (Earliest, None)];
        let mut pushes = FirstPushes { loading: loads.len(), ..FirstPushes::default() };
        let pushed = loads.into_iter().flat_map(|(candidate, sequence)| {
            pushes.end_load(candidate, sequence.map(|sequence| (envelope(sequence, 0), None)))
        });
        assert_eq!(pushed.map(|(envelope, _)| envelope.header().sequence).collect::<Vec<_>>(), [7, 90]);
    }
}
