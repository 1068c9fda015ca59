//! Remembers the sequence numbers of the transactions that retention has removed at one peer. The store keeps
//! them, so that a cursor can tell whether its subscriber has got those transactions from another peer, or
//! must be told that it has missed them.
//!
//! To bound memory, ranges with consecutive numbers are joined, and finally the oldest are *evicted*. Two
//! such ranges that are left unjoined, such as 1-5 and 6-9, form a *split*.

use std::collections::BTreeMap;

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::sequence::{Numbered, Series, Stream};
use sorcha_peer_core::types::WallTime;

use crate::delivery::Run;
use crate::failover::Selection;

/// The limit on ranges in all streams together, about 700 kB in a snapshot.
const RANGES_MAX: usize = 8_192;
/// How many adjacent ranges of a stream are left unjoined, so that recent removals can be told from old ones.
/// Guess.
const SPLITS_MAX: usize = 16;

/// Removed transactions with consecutive numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemovedRange {
    pub stream: Stream,
    /// The name of the stream's register; `None`: all open registers share the stream.
    pub register: Option<String>,
    /// The first and the last sequence number.
    pub numbers: Run,
    /// The lowest and the highest position. Other transactions may lie between them.
    pub positions: Run,
    /// The latest time of publication.
    pub published: WallTime,
}

impl RemovedRange {
    /// The range of one transaction.
    pub fn new(
        Numbered { position, stream, sequence }: Numbered,
        register: &str,
        published: WallTime,
    ) -> Self {
        let register = (stream.series != Series::AllOpen).then(|| register.to_owned());
        Self { stream, register, numbers: (sequence, sequence), positions: (position, position), published }
    }

    /// Sorts ranges, and joins those with consecutive numbers.
    pub fn join_all(ranges: &mut Vec<Self>) {
        ranges.sort_unstable_by_key(|range| (range.stream, range.numbers));
        join_where(ranges, Self::touches);
    }

    /// Whether a filter may select one of the transactions.
    pub(crate) fn may_match(&self, selection: &Selection) -> bool {
        match &self.register {
            Some(register) => selection.matches(&self.stream.origin, register),
            None => selection.matches_origin(&self.stream.origin),
        }
    }

    fn touches(&self, next: &Self) -> bool {
        self.stream == next.stream && next.numbers.0 <= self.numbers.1.saturating_add(1)
    }

    fn join(&mut self, other: &Self) {
        let span = |one: Run, other: Run| (one.0.min(other.0), one.1.max(other.1));
        self.numbers = span(self.numbers, other.numbers);
        self.positions = span(self.positions, other.positions);
        self.published = self.published.max(other.published);
    }
}

/// Joins each range with the following ones for as long as `joins` returns `true`.
fn join_where(ranges: &mut Vec<RemovedRange>, joins: impl Fn(&RemovedRange, &RemovedRange) -> bool) {
    ranges.dedup_by(|next, range| {
        let is_joined = joins(range, next);
        if is_joined {
            range.join(next);
        }
        is_joined
    });
}

/// Joins adjacent ranges of one stream until at most `SPLITS_MAX` splits remain. The pair that is shortest in
/// relation to its age goes first, so ranges get longer towards the past.
fn limit_splits(ranges: &mut Vec<RemovedRange>) {
    let last = ranges.last().map_or(0, |range| range.numbers.1);
    loop {
        let splits = || (1..ranges.len()).filter(|at| ranges[at - 1].touches(&ranges[*at]));
        // A fixed-point ratio: the length of the joined pair, divided by its distance from the stream's last
        // number.
        let relative_length = |at: &usize| {
            let from = ranges[at - 1].numbers.0;
            let to = ranges[*at].numbers.1;
            (u128::from(to - from) << 32) / (u128::from(last - to) + 1)
        };
        let first_excess = splits().nth(SPLITS_MAX);
        let Some(at) = first_excess.and_then(|_| splits().min_by_key(relative_length)) else { return };
        let next = ranges.remove(at);
        ranges[at - 1].join(&next);
    }
}

/// A summary of the ranges that were dropped to stay within `RANGES_MAX`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EvictedRanges {
    /// The highest position; 0: none was dropped.
    pub position: u64,
    /// The latest time of publication.
    pub published: WallTime,
}

/// The ranges of all transactions that retention has removed at this peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RemovedRanges {
    /// The ranges of each stream: ascending, and not overlapping.
    streams: BTreeMap<Stream, Vec<RemovedRange>>,
    /// The number of ranges in all streams.
    count: usize,
    evicted: EvictedRanges,
    last_position: u64,
}

impl RemovedRanges {
    /// All ranges, by stream and number.
    pub fn iter(&self) -> impl Iterator<Item = &RemovedRange> {
        self.streams.values().flatten()
    }

    /// The summary of the ranges that were dropped at the size limit.
    pub fn evicted(&self) -> EvictedRanges {
        self.evicted
    }

    /// No range, evicted or not, has a higher position.
    pub(crate) fn last_position(&self) -> u64 {
        self.last_position
    }

    /// Adds ranges. Adding one again changes nothing.
    pub fn add(&mut self, new: &[RemovedRange]) {
        for of_stream in new.chunk_by(|one, next| one.stream == next.stream) {
            let ranges = self.streams.entry(of_stream[0].stream).or_default();
            self.count -= ranges.len();
            ranges.extend_from_slice(of_stream);
            ranges.sort_by_key(|range| range.numbers);
            join_where(ranges, |range, next| next.numbers.0 <= range.numbers.1);
            limit_splits(ranges);
            self.count += ranges.len();
        }
        self.last_position = new.iter().map(|range| range.positions.1).fold(self.last_position, u64::max);
        if self.count > RANGES_MAX {
            self.shrink();
        }
    }

    /// Notes that ranges were dropped.
    pub fn add_evicted(&mut self, EvictedRanges { position, published }: EvictedRanges) {
        self.evicted.position = self.evicted.position.max(position);
        self.evicted.published = self.evicted.published.max(published);
        self.last_position = self.last_position.max(position);
    }

    /// Forgets the ranges of a private register. Returns their highest position, or 0.
    pub fn forget_register(&mut self, register: RegisterId) -> u64 {
        let streams = self.streams.extract_if(.., |stream, _| stream.private() == Some(register));
        let positions: Vec<u64> =
            streams.flat_map(|(_, ranges)| ranges).map(|range| range.positions.1).collect();
        self.count -= positions.len();
        positions.into_iter().max().unwrap_or(0)
    }

    /// Frees a quarter of the room: first by joining ranges, and then by evicting the oldest.
    fn shrink(&mut self) {
        let mut ranges: Vec<RemovedRange> =
            std::mem::take(&mut self.streams).into_values().flatten().collect();
        join_where(&mut ranges, RemovedRange::touches);
        ranges.sort_by_key(|range| range.positions.1);
        let excess = ranges.len().saturating_sub(RANGES_MAX * 3 / 4);
        for range in ranges.drain(..excess) {
            self.add_evicted(EvictedRanges { position: range.positions.1, published: range.published });
        }
        RemovedRange::join_all(&mut ranges);
        self.count = 0;
        self.add(&ranges);
    }
}

#[cfg(test)]
mod tests {
    use sorcha_peer_core::types::PeerId;

    use super::*;

    fn range(sequence: u64) -> RemovedRange {
        let stream = Stream { incarnation: 1, origin: PeerId::of_uri("origin"), series: Series::AllOpen };
        let numbered = Numbered { position: sequence, stream, sequence };
        RemovedRange::new(numbered, "orders", WallTime::from_unix_ms(sequence))
    }

    #[test]
    fn old_ranges_are_joined_and_the_latest_stays_apart() {
        let mut removed = RemovedRanges::default();
        for sequence in (1..=1_000).chain([7, 1_000]) {
            removed.add(&[range(sequence)]);
        }
        assert_eq!((removed.iter().count(), removed.iter().last()), (SPLITS_MAX + 1, Some(&range(1_000))));
        assert!(removed.iter().flat_map(|range| range.numbers.0..=range.numbers.1).eq(1..=1_000));
    }

    #[test]
    fn beyond_the_bound_the_oldest_ranges_are_evicted_and_no_number_is_invented() {
        let mut removed = RemovedRanges::default();
        let all = (1..=10_000).map(|index| range(2 * index));
        removed.add(&all.clone().collect::<Vec<_>>());
        assert!(removed.iter().count() <= RANGES_MAX);
        assert!(
            removed.iter().cloned().eq(all.filter(|range| range.positions.0 > removed.evicted().position))
        );
    }
}
