//! Compares what retention has removed at other peers with what has arrived at this peer. A reported number
//! is missed if this peer expected it, and has neither removed it too nor still holds it.
//!
//! The peer *expects* the transactions that were published within the `Period` of their series. Earlier ones
//! were not meant for this peer or were in an earlier warning, and later ones may still arrive.
//!
//! Each check of the ledger calls `admit_received`, `drop_matched` and `find_absent` in this order, and then
//! `remove_held` on the result. A partial peer is sent ranges *without numbers* (`is_of_open_register`),
//! which have only the time of an origin's last removed transaction in one open register.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::sequence::{Series, Stream};
use sorcha_peer_core::types::{PeerId, WallTime};

use super::expected::Periods;
use super::report::ExpiredRange;
use super::storage::{DatedNumber, LedgerStore};
use crate::delivery::{CursorState, Run, RunSet};

/// The limit on each list of ranges. A store keeps equally many.
const RANGES_MAX: usize = 8_192;

/// The ranges that other peers have reported as removed.
#[derive(Debug, Default)]
pub(super) struct ReportedRanges {
    /// The ranges that have come since the last check. Further ones are dropped, and reported again later.
    received: Vec<ExpiredRange>,
    /// The ranges that this peer has not removed too. At the limit, the ranges of the earliest incarnation
    /// are dropped.
    unmatched: BTreeSet<ExpiredRange>,
}

impl ReportedRanges {
    pub(super) fn receive(&mut self, ranges: Vec<ExpiredRange>) {
        self.received.extend(ranges);
        self.received.truncate(RANGES_MAX);
    }

    pub(super) fn has_received(&self) -> bool {
        !self.received.is_empty()
    }

    /// Takes the received ranges into the comparison, and returns whether there were any. It ignores ranges
    /// that are dated in the future, this peer's own, and those of the `quarantined` origins.
    pub(super) fn admit_received(
        &mut self,
        own: PeerId,
        quarantined: &BTreeSet<PeerId>,
        now: WallTime,
    ) -> bool {
        let mut ranges = std::mem::take(&mut self.received);
        ranges.retain(|range| {
            range.published <= now
                && range.stream.origin != own
                && !quarantined.contains(&range.stream.origin)
        });
        self.unmatched.extend(&ranges);
        !ranges.is_empty()
    }

    /// Forgets the ranges that this peer does not expect, or has removed too.
    pub(super) fn drop_matched(&mut self, periods: &Periods, store: &dyn LedgerStore) {
        let own = OwnRanges::read(store);
        self.unmatched.retain(|range| {
            let period = periods.get(&range.stream.series);
            period.is_some_and(|period| range.published > period.since.max(own.complete_since))
                && !own.lacks(range).is_empty()
        });
        while self.unmatched.len() > RANGES_MAX {
            self.unmatched.pop_first();
        }
    }

    /// Whether some range is so old that its transactions can no longer arrive.
    pub(super) fn has_due(&self, periods: &Periods) -> bool {
        self.list_due(periods).next().is_some()
    }

    fn list_due(&self, periods: &Periods) -> impl Iterator<Item = ExpiredRange> {
        self.unmatched.iter().copied().filter(|range| {
            periods.get(&range.stream.series).is_some_and(|period| range.published < period.until)
        })
    }

    /// The reported numbers that were expected here, and that the store has neither removed nor is likely to
    /// hold. `highest` has the highest number that has arrived of every stream, if that is known. The run
    /// `(0, 0)` stands for at least one transaction whose number is unknown.
    pub(super) fn find_absent(
        &self,
        periods: &Periods,
        highest: Option<&BTreeMap<Stream, DatedNumber>>,
        store: &dyn LedgerStore,
    ) -> BTreeMap<Stream, Vec<Run>> {
        // `oldest_held` is read first, so that a transaction that expires between the reads is in `own`.
        let mut oldest_held = store.kept_from();
        // The retention limit of the open registers (`None`) rises before all older transactions are removed.
        oldest_held.insert(None, store.oldest_open().unwrap_or(WallTime::from_unix_ms(u64::MAX)));
        let own = OwnRanges::read(store);
        let due: Vec<ExpiredRange> = self.list_due(periods).collect();
        let mut absent: BTreeMap<Stream, Vec<Run>> = BTreeMap::new();
        for ranges in due.chunk_by(|one, next| one.stream == next.stream) {
            let stream = ranges[0].stream;
            let since = periods[&stream.series].since.max(own.complete_since);
            // If the last transaction that arrived was expected, so are all that follow it.
            let last = highest.and_then(|all| all.get(&stream)).filter(|last| last.published > since);
            let first_expected =
                own.find_first_expected(ranges, since).min(last.map_or(u64::MAX, |last| last.sequence));
            let last_valid = stream
                .private()
                .map(|register| store.last_valid(register, stream.origin).unwrap_or_default());
            for range in ranges {
                // A member may have removed transactions before it learned that they are void, which means
                // after their origin's last valid number in the private register.
                let Some(range) = last_valid.map_or(Some(*range), |last| range.up_to(last)) else { continue };
                let Some(first_unheld) = find_first_unheld(&range, &oldest_held, highest) else { continue };
                let first = first_unheld.max(first_expected);
                for (from, to) in own.lacks(&range).into_iter().filter(|(_, to)| *to >= first) {
                    absent.entry(stream).or_default().push((from.max(first), to));
                }
            }
        }
        absent
    }
}

/// The number from which the store holds nothing of a range; `None` if that is unknown. It is 0 if the range
/// is older than all stored transactions, and otherwise follows the `highest` number that has arrived.
fn find_first_unheld(
    range: &ExpiredRange,
    oldest_held: &BTreeMap<Option<RegisterId>, WallTime>,
    highest: Option<&BTreeMap<Stream, DatedNumber>>,
) -> Option<u64> {
    if range.published < *oldest_held.get(&range.stream.private())? {
        return Some(0);
    }
    if range.is_of_open_register() {
        return None;
    }
    highest?.get(&range.stream).map_or(0, |number| number.sequence).checked_add(1)
}

/// The highest of these numbers in each stream.
pub(super) fn list_last_numbers(numbers: &BTreeMap<Stream, Vec<Run>>) -> BTreeMap<Stream, u64> {
    let find_last = |runs: &[Run]| runs.iter().map(|(_, last)| *last).max();
    numbers.iter().filter_map(|(stream, runs)| Some((*stream, find_last(runs)?))).collect()
}

/// Takes the numbers that the store holds out of `absent`. The store can hold a transaction that looks too
/// old, because a republished transaction has a later date than the copy that another peer has removed.
pub(super) fn remove_held(absent: &mut BTreeMap<Stream, Vec<Run>>, held: &BTreeMap<Stream, CursorState>) {
    absent.retain(|stream, runs| {
        if let Some(held) = held.get(stream) {
            *runs = runs.iter().flat_map(|run| held.lacks(*run)).collect();
        }
        !runs.is_empty()
    });
}

/// What retention has removed at this peer.
struct OwnRanges {
    /// The ranges of each origin and series, by incarnation and number.
    ranges: BTreeMap<(PeerId, Series), Vec<ExpiredRange>>,
    /// The store has forgotten ranges that were published up to this time.
    complete_since: WallTime,
}

impl OwnRanges {
    fn read(store: &dyn LedgerStore) -> Self {
        let mut ranges: BTreeMap<(PeerId, Series), Vec<ExpiredRange>> = BTreeMap::new();
        for range in ExpiredRange::list_own(store) {
            ranges.entry((range.stream.origin, range.stream.series)).or_default().push(range);
        }
        Self { ranges, complete_since: store.removed_ranges().evicted().published }
    }

    fn of_series(&self, origin: PeerId, series: Series) -> &[ExpiredRange] {
        self.ranges.get(&(origin, series)).map_or(&[], Vec::as_slice)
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

    /// Whether this peer may have removed the transaction of a range without numbers. Say that this peer has
    /// removed 1-5, published until 10:00, and 8-9, until 10:10. A range dated 10:05 falls into the gap
    /// between them, and one dated 10:20 lies after them. For both, the answer is `false`.
    fn may_cover_time(&self, range: &ExpiredRange) -> bool {
        let reaches = |own: &ExpiredRange| own.published >= range.published;
        let ranges = self.of_series(range.stream.origin, range.stream.series);
        let Some(index) = ranges.iter().position(reaches) else {
            // Transactions without a number within their register are kept in the shared series.
            return self.of_series(range.stream.origin, Series::AllOpen).iter().any(reaches);
        };
        let next = ranges[index];
        let previous = ranges[..index].last().filter(|previous| previous.stream == next.stream);
        next.published == range.published
            || previous.is_none_or(|previous| previous.numbers.1 + 1 == next.numbers.0)
    }

    /// The first number in the stream of these ranges that is known to be published after `since`. A range
    /// dates only its last number.
    fn find_first_expected(&self, ranges: &[ExpiredRange], since: WallTime) -> u64 {
        let stream = ranges[0].stream;
        // The incarnation is the time of the origin's start.
        if stream.incarnation > since.as_unix_ms() {
            return 1;
        }
        let later = self.of_stream(stream).chain(ranges).filter(|range| range.published > since);
        later.map(|range| range.numbers.1).min().unwrap_or(u64::MAX)
    }
}
