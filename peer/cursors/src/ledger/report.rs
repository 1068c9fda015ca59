//! What one peer reports to another about the transactions that its retention has removed.
//!
//! To answer a request, a peer calls [`ExpiredRange::list_for`], [`keep_shared`] and [`select_latest`] in
//! this order. Only members exchange the ranges of a private register.

use std::cmp::Reverse;

use sorcha_peer_core::peer::Views;
use sorcha_peer_core::register::{RegisterId, TransactionNumber};
use sorcha_peer_core::sequence::{Series, Stream};
use sorcha_peer_core::types::{PeerId, WallTime};

use super::storage::LedgerStore;
use crate::delivery::Run;

/// Ranges in one report, each at most 100 bytes.
pub const REPORTED_RANGES_MAX: usize = 512;

/// Removed transactions with consecutive numbers.
///
/// Stores do not index the numbers within an open register. For such a series, a peer reports only when its
/// last removed transaction was published. The incarnation and the numbers are then 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ExpiredRange {
    pub stream: Stream,
    pub numbers: Run,
    /// The latest time of publication.
    pub published: WallTime,
}

impl ExpiredRange {
    /// The last removed transaction of an origin in an open register.
    pub fn unnumbered(origin: PeerId, register: RegisterId, published: WallTime) -> Self {
        let stream = Stream { incarnation: 0, origin, series: Series::Open(register) };
        Self { stream, numbers: (0, 0), published }
    }

    /// What this peer has removed, in the series that the asking peer follows. A partial peer follows each of
    /// its open registers separately.
    pub fn list_for(is_asker_partial: bool, store: &dyn LedgerStore) -> Vec<Self> {
        let mut ranges = Self::list_own(store);
        if is_asker_partial {
            ranges.retain(|range| range.stream.private().is_some());
            for (origin, register, published) in store.last_removed_open() {
                ranges.push(Self::unnumbered(origin, register, published));
            }
        } else {
            ranges.retain(|range| !range.is_of_open_register());
        }
        ranges
    }

    /// What this peer has removed, by stream and number.
    pub(super) fn list_own(store: &dyn LedgerStore) -> Vec<Self> {
        let removed = store.removed_ranges();
        removed
            .iter()
            .map(|range| Self { stream: range.stream, numbers: range.numbers, published: range.published })
            .collect()
    }

    pub(super) fn is_of_open_register(&self) -> bool {
        matches!(self.stream.series, Series::Open(_))
    }

    /// The part of this range that is not after `last`.
    pub(super) fn up_to(self, last: TransactionNumber) -> Option<Self> {
        let number = |sequence| TransactionNumber { incarnation: self.stream.incarnation, sequence };
        let (from, to) = self.numbers;
        (number(from) <= last).then(|| Self { numbers: (from, number(to).min(last).sequence), ..self })
    }
}

/// Drops the ranges of the registers that this peer does not share with `peer`. Both the sender and the
/// receiver of a report apply it.
pub fn keep_shared(view: Views<'_>, peer: &PeerId, mut ranges: Vec<ExpiredRange>) -> Vec<ExpiredRange> {
    let shares_open = view.shares_open_registers(peer);
    ranges.retain(|range| {
        range.stream.private().map_or(shares_open, |register| view.may_disclose(register, peer))
    });
    ranges
}

/// The ranges that fit into a report: first the last one of each stream, then the one before it, and so on.
pub fn select_latest(ranges: &[ExpiredRange]) -> Vec<ExpiredRange> {
    let streams = ranges.chunk_by(|one, next| one.stream == next.stream);
    let mut ranked: Vec<_> = streams.flat_map(|ranges| ranges.iter().rev().enumerate()).collect();
    ranked.sort_unstable_by_key(|(rank, range)| (*rank, Reverse(range.published)));
    ranked.into_iter().take(REPORTED_RANGES_MAX).map(|(_, range)| *range).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_ends_at_the_last_valid_number() {
        let series = Series::Private(RegisterId([7; 16]));
        let stream = Stream { incarnation: 100, origin: PeerId::of_uri("origin"), series };
        let range = ExpiredRange { stream, numbers: (3, 5), published: WallTime::default() };
        for (incarnation, sequence, valid) in
            [(99, 9, None), (100, 2, None), (100, 4, Some((3, 4))), (101, 1, Some((3, 5)))]
        {
            let part = range.up_to(TransactionNumber { incarnation, sequence });
            assert_eq!(part.map(|part| part.numbers), valid);
        }
    }
}
