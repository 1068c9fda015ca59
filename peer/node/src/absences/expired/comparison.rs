//! Compares what retention has removed at other peers with what it has removed here.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use sorcha_peer_core::delivery::{Run, RunSet, Series};
use sorcha_peer_core::failover::Stream;
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_store::Store;

use super::expected::Periods;
use super::range::ExpiredRange;

/// As many as a store keeps. A further range replaces one of the earliest incarnation.
const RANGES_MAX: usize = 8_192;
/// Streams whose highest numbers are read.
const STREAMS_MAX: usize = 16_384;

/// The ranges that other peers have removed and this peer has not.
#[derive(Default)]
pub(super) struct UnmatchedRanges(BTreeSet<ExpiredRange>);

impl UnmatchedRanges {
    /// Adds the ranges of other peers, and returns all missed numbers. The run `(0, 0)` stands for at least
    /// one transaction whose number is unknown. May read the store's index.
    pub(super) fn compare(
        &mut self,
        new: Vec<ExpiredRange>,
        store: &Store,
        periods: &Periods,
    ) -> BTreeMap<Stream, Vec<Run>> {
        // Read first, so that a transaction that expires meanwhile is among the own ranges. The floor rises
        // before all are removed.
        let mut oldest_held = store.kept_from();
        oldest_held.insert(None, store.stats().oldest.unwrap_or(WallTime::from_unix_ms(u64::MAX)));
        let own = OwnRanges::read(store);
        let evicted = store.removed_ranges().evicted().published;

        self.0.extend(new);
        self.0.retain(|range| {
            periods.get(&range.stream.series).is_some_and(|it| range.published > it.since.max(evicted))
                && !own.lacks(range).is_empty()
        });
        while self.0.len() > RANGES_MAX {
            self.0.pop_first();
        }

        let head = *store.head().borrow();
        let highest = LazyCell::new(|| {
            store.highest_numbers_until(head, STREAMS_MAX).ok().filter(|all| all.len() < STREAMS_MAX)
        });
        let first_unheld = |range: &ExpiredRange| {
            if range.published < *oldest_held.get(&range.stream.private())? {
                return Some(0);
            }
            if range.is_of_open_register() {
                return None;
            }
            highest.as_ref()?.get(&range.stream).map_or(0, |number| number.sequence).checked_add(1)
        };
        let due: Vec<ExpiredRange> = self
            .0
            .iter()
            .copied()
            .filter(|range| range.published < periods[&range.stream.series].until)
            .collect();
        let mut missed: BTreeMap<Stream, Vec<Run>> = BTreeMap::new();
        for ranges in due.chunk_by(|one, next| one.stream == next.stream) {
            let stream = ranges[0].stream;
            let since = periods[&stream.series].since.max(evicted);
            // If the last transaction that arrived was expected, so are all that follow it.
            let last =
                highest.as_ref().and_then(|all| all.get(&stream)).filter(|last| last.published > since);
            let expected = own.first_expected(ranges, since).min(last.map_or(u64::MAX, |last| last.sequence));
            let last_valid =
                stream.private().map(|id| store.last_valid(id, stream.origin).unwrap_or_default());
            for range in ranges {
                // A member may have removed transactions before it learned that they are void.
                let Some(range) = last_valid.map_or(Some(*range), |last| range.up_to(last)) else { continue };
                let Some(first) = first_unheld(&range).map(|unheld| unheld.max(expected)) else { continue };
                for (from, to) in own.lacks(&range).into_iter().filter(|(_, to)| *to >= first) {
                    missed.entry(stream).or_default().push((from.max(first), to));
                }
            }
        }
        remove_held(&mut missed, store);
        missed
    }
}

/// A republished transaction has a later date here than the copy that another peer has removed.
fn remove_held(missed: &mut BTreeMap<Stream, Vec<Run>>, store: &Store) {
    let last_numbers = missed
        .iter()
        .filter_map(|(stream, runs)| Some((*stream, runs.iter().map(|run| run.1).max()?)))
        .collect();
    for (stream, held) in store.held_numbers_up_to(&last_numbers).unwrap_or_default() {
        missed
            .entry(stream)
            .and_modify(|runs| *runs = runs.iter().flat_map(|run| held.lacks(*run)).collect());
    }
}

/// What retention has removed here, each list by incarnation and number.
struct OwnRanges(BTreeMap<(PeerId, Series), Vec<ExpiredRange>>);

impl OwnRanges {
    fn read(store: &Store) -> Self {
        let mut own = Self(BTreeMap::new());
        for range in ExpiredRange::list_own(store) {
            own.0.entry((range.stream.origin, range.stream.series)).or_default().push(range);
        }
        own
    }

    fn of_series(&self, origin: PeerId, series: Series) -> &[ExpiredRange] {
        self.0.get(&(origin, series)).map_or(&[], Vec::as_slice)
    }

    fn of_stream(&self, stream: Stream) -> impl Iterator<Item = &ExpiredRange> {
        self.of_series(stream.origin, stream.series).iter().filter(move |own| own.stream == stream)
    }

    /// The numbers of another peer's range that this peer has not removed.
    fn lacks(&self, range: &ExpiredRange) -> Vec<Run> {
        if range.is_of_open_register() {
            return if self.may_cover_time(range) { Vec::new() } else { vec![range.numbers] };
        }
        let removed: RunSet = self.of_stream(range.stream).map(|own| own.numbers).collect();
        let (from, to) = range.numbers;
        // Sequence numbers begin at 1.
        removed.lacks((from.max(1), to))
    }

    /// False if the time of a range without numbers lies after the own ranges of its register, or at a gap
    /// between them.
    fn may_cover_time(&self, range: &ExpiredRange) -> bool {
        let reaches = |own: &ExpiredRange| own.published >= range.published;
        let ranges = self.of_series(range.stream.origin, range.stream.series);
        let Some(at) = ranges.iter().position(reaches) else {
            // Transactions without a number within their register are kept in the shared series.
            return self.of_series(range.stream.origin, Series::AllOpen).iter().any(reaches);
        };
        let next = ranges[at];
        let previous = ranges[..at].last().filter(|it| it.stream == next.stream);
        next.published == range.published || previous.is_none_or(|it| it.numbers.1 + 1 == next.numbers.0)
    }

    /// The first number in the stream of these ranges that is known to be published after `since`. A range
    /// dates only its last number.
    fn first_expected(&self, ranges: &[ExpiredRange], since: WallTime) -> u64 {
        let stream = ranges[0].stream;
        // The incarnation is the time of the origin's start.
        if stream.incarnation > since.as_unix_ms() {
            return 1;
        }
        let later = self.of_stream(stream).chain(ranges).filter(|range| range.published > since);
        later.map(|range| range.numbers.1).min().unwrap_or(u64::MAX)
    }
}
