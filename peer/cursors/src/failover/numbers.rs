//! Represents a subscriber's progress as sequence numbers, so that the subscriber can fail over.
//!
//! Positions differ between peers, because transactions arrive in different orders, whereas a transaction's
//! sequence number is the same everywhere.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::sequence::{Counter, Numbered, Series, Stream};
use sorcha_peer_core::types::PeerId;

use crate::run_set::{Run, RunSet};

/// The limit on streams of one cursor, about 25 MB: enough for 800 origins that restart daily for three
/// years. Beyond it, the streams of the earliest incarnations are forgotten.
const STREAMS_MAX: usize = 1 << 20;
/// The limit on ranges of one stream, which then fill a third of a message. Beyond it, the earliest ranges
/// are forgotten, except the first, which is usually long.
const RANGES_MAX: usize = 1_024;

/// The acknowledged ranges of all streams of one counter, by incarnation and then by number. Most streams
/// have a single range, so flat lists take a fraction of the memory of a map.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct CounterRanges {
    /// The incarnation of each of the `ranges`.
    incarnations: Vec<u64>,
    ranges: Vec<Run>,
}

impl CounterRanges {
    /// The indexes of an incarnation's ranges.
    fn locate(&self, incarnation: u64) -> Range<usize> {
        let from = self.incarnations.partition_point(|other| *other < incarnation);
        from..self.incarnations.partition_point(|other| *other <= incarnation)
    }

    fn get(&self, incarnation: u64) -> &[Run] {
        &self.ranges[self.locate(incarnation)]
    }

    /// Each incarnation with its ranges.
    fn iter(&self) -> impl Iterator<Item = (u64, &[Run])> {
        let mut end = 0;
        self.incarnations.chunk_by(|one, next| one == next).map(move |equal| {
            end += equal.len();
            (equal[0], &self.ranges[end - equal.len()..end])
        })
    }

    /// Removes and returns the ranges of the incarnations up to `last`.
    fn split_off_through(&mut self, last: u64) -> Self {
        let end = self.locate(last).end;
        Self {
            incarnations: self.incarnations.drain(..end).collect(),
            ranges: self.ranges.drain(..end).collect(),
        }
    }
}

/// The acknowledged sequence numbers of each stream. At its size limits the set forgets numbers, whose
/// transactions may then be delivered again.
///
/// A copy shares the ranges of every counter that has not changed. So the time to copy, change or compare a
/// set grows with the number of counters, and hardly with the number of starts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AcknowledgedNumbers {
    /// No entry is empty.
    counters: BTreeMap<Counter, Arc<CounterRanges>>,
    stream_count: usize,
}

impl AcknowledgedNumbers {
    /// Each stream with its ranges, which are ascending, and neither touch nor overlap. The streams are
    /// sorted by origin, series and incarnation.
    pub fn iter(&self) -> impl Iterator<Item = (Stream, &[Run])> {
        self.counters.iter().flat_map(|(counter, all)| {
            all.iter().map(move |(incarnation, ranges)| (counter.stream(incarnation), ranges))
        })
    }

    /// Whether no number is acknowledged.
    pub fn is_empty(&self) -> bool {
        self.counters.is_empty()
    }

    /// The acknowledged ranges of a stream, ascending.
    pub fn ranges(&self, stream: &Stream) -> &[Run] {
        self.counters.get(&stream.counter()).map_or(&[], |all| all.get(stream.incarnation))
    }

    /// The private registers of the streams. An id may occur several times.
    pub(super) fn private_registers(&self) -> impl Iterator<Item = RegisterId> {
        self.counters.keys().filter_map(|counter| counter.series.private())
    }

    /// A copy without the private registers that are not in `shared`.
    pub(super) fn limited_to(&self, shared: &BTreeSet<RegisterId>) -> Self {
        let mut limited = self.clone();
        let is_hidden = |counter: &Counter| counter.series.private().is_some_and(|id| !shared.contains(&id));
        for (_, all) in limited.counters.extract_if(.., |counter, _| is_hidden(counter)) {
            limited.stream_count -= all.iter().count();
        }
        limited
    }

    /// The streams whose ranges differ from those in `known`, without the private registers that are not in
    /// `shared`.
    pub(super) fn find_changes<'a>(
        &'a self,
        known: Option<&'a Self>,
        shared: &'a BTreeSet<RegisterId>,
    ) -> impl Iterator<Item = (Stream, &'a [Run])> {
        let changed = self.counters.iter().filter_map(move |(counter, all)| {
            let known = known.and_then(|known| known.counters.get(counter));
            let is_shared = counter.series.private().is_none_or(|id| shared.contains(&id));
            // `Arc` compares the addresses first.
            (is_shared && known != Some(all)).then_some((counter, all, known))
        });
        changed.flat_map(|(counter, all, known)| {
            all.iter()
                .filter(move |(incarnation, ranges)| {
                    known.is_none_or(|known| known.get(*incarnation) != *ranges)
                })
                .map(move |(incarnation, ranges)| (counter.stream(incarnation), ranges))
        })
    }

    /// Adds ranges, in any order.
    pub fn add(&mut self, stream: Stream, new: &[Run]) {
        self.add_ranges(stream, new);
        self.forget_excess();
    }

    fn forget_excess(&mut self) {
        drop(self.split_off_oldest(STREAMS_MAX));
    }

    fn add_ranges(&mut self, stream: Stream, new: &[Run]) {
        let known = self.ranges(&stream);
        let mut ranges: RunSet = known.iter().chain(new).copied().collect();
        if let Some(excess) = ranges.len().checked_sub(RANGES_MAX) {
            ranges.remove_runs(1..=excess);
        }
        if *ranges != *known {
            self.replace(stream, &ranges);
        }
    }

    /// Replaces the ranges of a stream, unless `ranges` is empty. `ranges` must be sorted and must not touch.
    pub(super) fn replace(&mut self, stream: Stream, ranges: &[Run]) {
        if ranges.is_empty() {
            return;
        }
        let all = Arc::make_mut(self.counters.entry(stream.counter()).or_default());
        let indexes = all.locate(stream.incarnation);
        self.stream_count += usize::from(indexes.is_empty());
        all.incarnations.splice(indexes.clone(), std::iter::repeat_n(stream.incarnation, ranges.len()));
        all.ranges.splice(indexes, ranges.iter().copied());
    }

    /// Shrinks the set to `kept` streams, and returns the removed ones. The earliest incarnations go first.
    /// An origin's latest incarnation counts as running and goes last, because it may publish more. No more
    /// than the excess is removed, so that replicas keep the same streams in whatever order they merge.
    #[must_use]
    pub fn split_off_oldest(&mut self, kept: usize) -> Self {
        let excess = self.stream_count.saturating_sub(kept);
        let mut oldest = Self { counters: BTreeMap::new(), stream_count: excess };
        if excess == 0 {
            return oldest;
        }
        let mut running: BTreeMap<PeerId, u64> = BTreeMap::new();
        for (counter, all) in &self.counters {
            let latest = running.entry(counter.origin).or_default();
            *latest = all.incarnations.last().copied().unwrap_or(0).max(*latest);
        }
        // Each candidate is (is running, incarnation, index of its counter). The lowest tuples are removed.
        let mut candidates: Vec<(bool, u64, usize)> = Vec::new();
        for (index, (counter, all)) in self.counters.iter().enumerate() {
            let latest = running[&counter.origin];
            let earliest = all.iter().take(excess);
            candidates.extend(earliest.map(|(incarnation, _)| (incarnation == latest, incarnation, index)));
        }
        candidates.select_nth_unstable(excess - 1);
        // For each counter, the last incarnation to remove.
        let mut last_removed: Vec<Option<u64>> = vec![None; self.counters.len()];
        for &(_, incarnation, index) in &candidates[..excess] {
            last_removed[index] = last_removed[index].max(Some(incarnation));
        }
        for ((counter, all), last) in self.counters.iter_mut().zip(last_removed) {
            if let Some(last) = last {
                oldest.counters.insert(*counter, Arc::new(Arc::make_mut(all).split_off_through(last)));
            }
        }
        self.counters.retain(|_, all| !all.ranges.is_empty());
        self.stream_count = kept;
        oldest
    }

    /// Adds all numbers of `other`.
    pub fn merge(&mut self, other: &Self) {
        for (counter, theirs) in &other.counters {
            match self.counters.get(counter) {
                Some(own) if own == theirs => {}
                Some(_) => {
                    for (incarnation, ranges) in theirs.iter() {
                        self.add_ranges(counter.stream(incarnation), ranges);
                    }
                }
                None => {
                    self.stream_count += theirs.iter().count();
                    self.counters.insert(*counter, Arc::clone(theirs));
                }
            }
        }
        self.forget_excess();
    }

    /// The last number of the range that contains `sequence`.
    pub(super) fn find_range_end(&self, stream: &Stream, sequence: u64) -> Option<u64> {
        let ranges = self.ranges(stream);
        let &(first, last) = ranges.get(ranges.partition_point(|(_, last)| *last < sequence))?;
        (first <= sequence).then_some(last)
    }

    fn contains(&self, numbered: &Numbered) -> bool {
        self.find_range_end(&numbered.stream, numbered.sequence).is_some()
    }

    /// Whether the transaction is acknowledged. An open transaction has two numbers, one among all open
    /// registers and one within its own, and either counts.
    pub fn covers(&self, header: &Header) -> bool {
        // Only the stream and the number are looked up, so the position is given as 0.
        [false, true]
            .into_iter()
            .any(|is_by_register| self.contains(&Numbered::new(0, header, is_by_register)))
    }

    /// Whether all of these numbers are acknowledged in a stream.
    pub fn covers_range(&self, stream: &Stream, (from, to): Run) -> bool {
        self.find_range_end(stream, from).is_some_and(|last| to <= last)
    }

    /// The highest acknowledged number below that of a transaction, in one of its series.
    pub fn last_before(&self, header: &Header, series: Series) -> Option<u64> {
        let Numbered { stream, sequence, .. } = Numbered::new(0, header, matches!(series, Series::Open(_)));
        let ranges = self.ranges(&stream);
        let (_, last) = ranges[..ranges.partition_point(|(first, _)| *first < sequence)].last()?;
        Some((*last).min(sequence - 1))
    }

    /// Converts these numbers to the positions that this peer can acknowledge. `unacknowledged` must list the
    /// next stored transactions after the position `after` that are not acknowledged here, without leaving
    /// one out.
    ///
    /// Say that `after` is 4, and the next transaction is at position 7. If its number is in this set, 5 to 7
    /// are acknowledged. The empty positions 5 and 6 need no gap: the cursor's server has reported any loss.
    pub fn find_positions(&self, mut after: u64, unacknowledged: &[Numbered]) -> RunSet {
        let mut runs = RunSet::default();
        for numbered in unacknowledged {
            if self.contains(numbered) {
                runs.add((after + 1, numbered.position));
            }
            after = numbered.position;
        }
        runs
    }
}

impl FromIterator<Numbered> for AcknowledgedNumbers {
    fn from_iter<I: IntoIterator<Item = Numbered>>(all: I) -> Self {
        let mut streams: BTreeMap<Stream, Vec<u64>> = BTreeMap::new();
        for Numbered { stream, sequence, .. } in all {
            streams.entry(stream).or_default().push(sequence);
        }
        let mut numbers = Self::default();
        for (stream, sequences) in streams {
            numbers.add(stream, &RunSet::from_iter(sequences));
        }
        numbers
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::envelope;

    fn stream(incarnation: u64) -> Stream {
        Stream { incarnation, origin: PeerId::of_uri("origin"), series: Series::AllOpen }
    }

    fn numbered(position: u64, sequence: u64) -> Numbered {
        Numbered { position, stream: stream(1), sequence }
    }

    #[test]
    fn a_hole_stays_open_when_later_numbers_are_acknowledged() {
        let mut numbers: AcknowledgedNumbers =
            [5, 1, 2, 9].into_iter().map(|sequence| numbered(0, sequence)).collect();
        numbers.add(stream(1), &[(6, 7), (4, 3), (u64::MAX, u64::MAX)]);
        assert_eq!(numbers.ranges(&stream(1)), [(1, 2), (5, 7), (9, 9), (u64::MAX, u64::MAX)]);
        // This peer has received them in another order, and has started again before position 100.
        let log = [(11, 2), (12, 1), (13, 3), (100, 5), (101, 6), (102, 8)]
            .map(|(at, sequence)| numbered(at, sequence));
        assert_eq!(*numbers.find_positions(10, &log), [(11, 12), (14, 101)]);
    }

    #[test]
    fn at_its_bounds_it_forgets_numbers_and_invents_none() {
        let mut numbers: AcknowledgedNumbers =
            (0..2 * RANGES_MAX as u64).map(|index| numbered(0, 2 * index + 1)).collect();
        let ranges = numbers.ranges(&stream(1));
        assert_eq!((ranges.len(), ranges[0]), (RANGES_MAX, (1, 1)));
        assert!(ranges.iter().all(|(from, to)| from == to && from % 2 == 1));
        assert!(numbers.contains(&numbered(0, 4 * RANGES_MAX as u64 - 1)), "new progress is kept");
        let never_restarted = Stream { origin: PeerId::from_bytes([77; 32]), ..stream(0) };
        numbers.add(never_restarted, &[(1, 5)]);
        for incarnation in 2..=STREAMS_MAX as u64 + 1 {
            numbers.add(stream(incarnation), &[(1, 1)]);
        }
        assert_eq!(numbers.ranges(&never_restarted), [(1, 5)]);
        assert_eq!(numbers.iter().count(), STREAMS_MAX);
        assert_eq!(numbers.ranges(&stream(1)), []);
    }

    #[test]
    fn the_oldest_streams_of_all_counters_are_split_off_and_a_running_one_last() {
        let private =
            |incarnation| Stream { series: Series::Private(RegisterId([7; 16])), ..stream(incarnation) };
        let never_restarted = Stream { origin: PeerId::from_bytes([77; 32]), ..stream(0) };
        let collect = |streams: &[Stream]| {
            let mut numbers = AcknowledgedNumbers::default();
            for stream in streams {
                numbers.add(*stream, &[(1, 2), (4, 5)]);
            }
            numbers
        };
        let mut numbers = collect(&[stream(4), private(2), stream(1), never_restarted, stream(3), stream(5)]);
        assert_eq!(numbers.split_off_oldest(3), collect(&[stream(1), private(2), stream(3)]));
        assert_eq!(numbers, collect(&[never_restarted, stream(4), stream(5)]));
    }

    #[test]
    fn a_change_copies_only_the_ranges_of_its_counter() {
        let other = Stream { origin: PeerId::from_bytes([77; 32]), ..stream(1) };
        let mut known = AcknowledgedNumbers::default();
        for stream in [stream(1), stream(2), other] {
            known.add(stream, &[(1, 5)]);
        }
        let mut changed = known.clone();
        changed.add(stream(2), &[(6, 6)]);
        changed.add(other, &[(2, 3)]);
        assert!(Arc::ptr_eq(&known.counters[&other.counter()], &changed.counters[&other.counter()]));
        let shared = BTreeSet::new();
        let changes: Vec<_> = changed.find_changes(Some(&known), &shared).collect();
        assert_eq!(changes, [(stream(2), [(1, 6)].as_slice())]);
    }

    #[test]
    fn a_year_of_daily_starts_in_400_registers_is_remembered_exactly() {
        let of_till = |till: u16, day: u64| {
            let mut id = [0; 16];
            id[..2].copy_from_slice(&(till / 2).to_be_bytes());
            let origin = PeerId::from_bytes([(till % 2) as u8; 32]);
            Stream { incarnation: day, origin, series: Series::Private(RegisterId(id)) }
        };
        let mut numbers = AcknowledgedNumbers::default();
        for day in 1..=365 {
            let mut update = AcknowledgedNumbers::default();
            for till in 0..800 {
                update.add(of_till(till, day), &[(1, day)]);
            }
            numbers.merge(&update);
        }
        assert_eq!((numbers.stream_count, numbers.iter().count()), (292_000, 292_000));
        assert!(numbers.iter().all(|(stream, ranges)| ranges == [(1, stream.incarnation)]));
    }

    #[test]
    fn a_transaction_is_covered_by_its_number_within_its_register_too() {
        let header = |register: &str| Header {
            register: register.to_owned(),
            register_sequence: 1,
            ..envelope(9, 0).header().clone()
        };
        let numbers: AcknowledgedNumbers = [Numbered::new(1, &header("orders"), true)].into_iter().collect();
        assert!(numbers.covers(&header("orders")) && !numbers.covers(&header("invoices")));
    }
}
