//! Detects equivocation: an origin has given two transactions the same sequence number within one
//! incarnation. Called for each transaction that is stored.
//!
//! Relaying peers are not tracked: the origin is at fault, not a peer that passes both transactions on. The
//! caller only reports an equivocation as an event; both transactions stay stored.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use crate::data::envelope::Header;
use crate::data::sequence::{Counter, Stream};
use crate::types::TxId;

/// Most sequence numbers that are remembered, about 3 MB at most; the oldest run is evicted. Guess: some
/// minutes of a busy network, within which a reused number shows up after a state directory was copied or
/// rolled back.
const NUMBERS_MAX: usize = 16_384;
/// Most numbers in one run; a run is evicted as a whole. Guess: a small part of `NUMBERS_MAX`.
const RUN_NUMBERS_MAX: u64 = 64;

/// Recently used sequence numbers of all origins. Under load, consecutive numbers of one stream are stored
/// one after another. Such a *run* needs only one entry in `runs`: if the numbers 7, 8 and 9 are at the
/// positions 100, 101 and 102, the entry maps 7 to `100..103`.
#[derive(Debug, Default)]
pub(crate) struct OriginSequences {
    /// The transactions in the order in which they were stored.
    ids: VecDeque<TxId>,
    /// The position of the front of `ids`. Positions count all transactions since the start.
    first_position: u64,
    /// The positions of each run's transactions, by its stream and first number.
    runs: BTreeMap<Stream, BTreeMap<u64, Range<u64>>>,
    /// The keys of `runs`, oldest first.
    order: VecDeque<(Stream, u64)>,
}

impl OriginSequences {
    /// Records the number of a verified transaction. Returns a different transaction with the same number, if
    /// there is one.
    pub(crate) fn record(&mut self, header: &Header, id: TxId) -> Option<TxId> {
        let stream = Counter::of(header).stream(header.incarnation);
        let position = self.first_position + self.ids.len() as u64;
        let runs = self.runs.entry(stream).or_default();
        let nearest = runs.range_mut(..=header.sequence).next_back();
        let begins_run = match nearest.map(|(first, run)| (header.sequence - *first, run)) {
            // The number lies within a run, so it was used before.
            Some((offset, run)) if offset < run.end - run.start => {
                let other = self.ids[(run.start + offset - self.first_position) as usize];
                return (other != id).then_some(other);
            }
            // The number continues the newest run.
            Some((offset, run))
                if offset < RUN_NUMBERS_MAX && run.end == position && run.start + offset == position =>
            {
                run.end += 1;
                false
            }
            _ => {
                runs.insert(header.sequence, Range { start: position, end: position + 1 });
                true
            }
        };
        if self.ids.len() >= NUMBERS_MAX {
            self.evict_oldest_run();
        }
        if begins_run {
            self.order.push_back((stream, header.sequence));
        }
        self.ids.push_back(id);
        None
    }

    fn evict_oldest_run(&mut self) {
        if let Some((stream, first)) = self.order.pop_front()
            && let Entry::Occupied(mut runs) = self.runs.entry(stream)
            && let Some(run) = runs.get_mut().remove(&first)
        {
            self.ids.drain(..(run.end - run.start) as usize);
            self.first_position = run.end;
            if runs.get().is_empty() {
                runs.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

    #[test]
    fn a_second_transaction_under_one_number_is_noticed_and_memory_is_bounded() {
        let mut origins = OriginSequences::default();
        let first = testing::envelope(1, 10);
        assert_eq!(origins.record(first.header(), first.id()), None);
        assert_eq!(origins.record(first.header(), first.id()), None, "the same once more");
        let other = TxId::from_bytes([7; 32]);
        assert_eq!(origins.record(first.header(), other), Some(first.id()));
        for sequence in 0..2 * NUMBERS_MAX as u64 {
            let header = Header { sequence, incarnation: 9, ..first.header().clone() };
            origins.record(&header, TxId::of_header(&sequence.to_le_bytes()));
        }
        let runs = NUMBERS_MAX / RUN_NUMBERS_MAX as usize;
        assert_eq!((origins.ids.len(), origins.order.len()), (NUMBERS_MAX, runs));
        assert_eq!(origins.runs.values().map(BTreeMap::len).collect::<Vec<_>>(), [runs]);
        let sequence = NUMBERS_MAX as u64 + 1;
        let header = Header { sequence, incarnation: 9, ..first.header().clone() };
        assert_eq!(origins.record(&header, other), Some(TxId::of_header(&sequence.to_le_bytes())));
    }

    #[test]
    fn a_reused_number_is_noticed_in_whatever_order_the_numbers_came() {
        let mut origins = OriginSequences::default();
        let envelope = testing::envelope(1, 10);
        let numbers =
            [(1, 5), (1, 6), (2, 7), (1, 8), (1, 7), (1, 3), (1, 4), (1, u64::MAX), (2, 8), (2, 10)];
        let headers = numbers.map(|(incarnation, sequence)| Header {
            incarnation,
            sequence,
            ..envelope.header().clone()
        });
        let id = |index: usize| TxId::of_header(&index.to_le_bytes());
        for (index, header) in headers.iter().enumerate() {
            assert_eq!(origins.record(header, id(index)), None);
        }
        for (index, header) in headers.iter().enumerate() {
            assert_eq!(origins.record(header, id(99)), Some(id(index)));
        }
    }
}
