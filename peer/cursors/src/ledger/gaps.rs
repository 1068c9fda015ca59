//! Follows the sequence numbers that arrive from each origin, and decides which gaps between them are no
//! longer expected to close.
//!
//! A *sample* is a moment at which the peer has nothing left to fetch. A number is *settled* once the peer no
//! longer waits for it. Say that 1, 2 and 5 have arrived. If 3 and 4 stay absent for `GAP_SAMPLES_MIN`
//! samples, all numbers up to 5 are settled. The numbers 3 and 4 then count as *missed* if they can be old
//! enough for retention to have removed them. Otherwise the peer ignores the gap.
//!
//! Each check of the ledger calls [`Gaps::add_page`] until the log is read, then [`Gaps::finish_pages`] and
//! [`Gaps::sample`]. [`Gaps::list_missed`] returns the result.

use std::collections::BTreeMap;
use std::time::Duration;

use sorcha_peer_core::sequence::{Numbered, Series, Stream};
use sorcha_peer_core::types::bounds::RETAINED_AGE_MIN;
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_core::view::SyncPhase;

use super::observation::{Observation, Retentions};
use super::storage::{DatedNumber, LedgerStore};
use crate::delivery::{CursorState, RunSet};

/// Streams that are followed. A further stream replaces the one that has been silent longest.
pub(super) const STREAMS_MAX: usize = 16_384;
/// Gaps in one stream. A further gap replaces the first.
const GAPS_MAX: usize = 1_024;
/// Samples for which a gap must last. Guess: enough for a reconciliation to find what a push has left out.
const GAP_SAMPLES_MIN: u32 = 10;

/// Whether the log shows the gaps of a series. The store does not index the numbers within one open register.
pub(super) fn can_show_gaps(series: Series) -> bool {
    !matches!(series, Series::Open(_))
}

/// The numbers that have arrived of one stream.
#[derive(Debug)]
struct StreamNumbers {
    /// The numbers that have arrived, and those of ignored gaps. `CursorState` serves as a set of numbers.
    seen: CursorState,
    /// Each number up to here is in `seen`, or is missed.
    settled: DatedNumber,
    /// The highest number at the last settling. `samples` counts the samples since then, for which the gaps
    /// up to this number have lasted.
    awaited: DatedNumber,
    samples: u32,
    highest: DatedNumber,
}

impl StreamNumbers {
    /// Expects the numbers after `number`.
    fn after(number: DatedNumber) -> Self {
        let seen = CursorState::at(number.sequence);
        Self { seen, settled: number, awaited: number, samples: 0, highest: number }
    }

    fn add(&mut self, number: DatedNumber) {
        self.mark_seen(number.sequence);
        self.highest = self.highest.max(number);
    }

    fn mark_seen(&mut self, sequence: u64) {
        self.seen.add((sequence, sequence));
        if self.seen.ahead.len() > GAPS_MAX {
            self.seen.add_up_to(self.seen.ahead[0].1);
        }
    }

    fn settle(&mut self, number: DatedNumber) {
        self.settled = number;
        self.awaited = self.highest;
        self.samples = 0;
    }

    /// How old the numbers that are not settled can be.
    fn unsettled_age(&self, now: WallTime) -> Duration {
        Duration::from_millis(now.as_unix_ms().saturating_sub(self.settled.published.as_unix_ms()))
    }

    /// Counts the gap directly after the settled numbers as missed, if any peer's retention can have caused
    /// it. Retention removes the oldest transactions first, so those of later gaps may still be on their way.
    fn give_up_oldest(&mut self, now: WallTime) {
        if let Some(&(sequence, _)) = self.seen.ahead.first()
            && self.seen.position == self.settled.sequence
            && self.unsettled_age(now) >= RETAINED_AGE_MIN
        {
            self.settle(DatedNumber { sequence, ..self.settled });
        }
    }

    /// Settles the awaited numbers once they have all arrived, or their gaps have lasted long enough.
    fn sample(&mut self, retention: Duration, now: WallTime) {
        self.samples = self.samples.saturating_add(1);
        let gaps = self.seen.lacks((self.settled.sequence + 1, self.awaited.sequence));
        if !gaps.is_empty() && self.samples < GAP_SAMPLES_MIN {
            return;
        }
        if self.unsettled_age(now) < retention {
            // These cannot have expired. Their origin has discarded them, or they are void.
            for gap in gaps {
                self.seen.add(gap);
            }
        }
        self.settle(self.awaited);
    }

    /// The missed numbers, without those that have arrived after all.
    fn list_missed(&self) -> RunSet {
        self.seen.lacks((1, self.settled.sequence)).into_iter().collect()
    }
}

/// What the store's log has shown up to a position.
#[derive(Debug)]
pub(super) struct Gaps {
    own: PeerId,
    /// The log has been read up to this position.
    position: u64,
    /// The transactions that retention has removed are counted up to this position.
    removals_position: u64,
    /// If an origin has started after this time, its open transactions are expected from number 1. Any other
    /// new stream is followed from the first number that arrives.
    present_since: WallTime,
    streams: BTreeMap<Stream, StreamNumbers>,
    has_sampled: bool,
}

impl Gaps {
    /// Begins to follow the log after `position`. Up to there, `highest` has the highest number of each
    /// stream, and `last_received` is the arrival of the last transaction that the store still holds.
    pub(super) fn new(
        own: PeerId,
        position: u64,
        highest: BTreeMap<Stream, DatedNumber>,
        last_received: Option<WallTime>,
        now: WallTime,
        store: &dyn LedgerStore,
    ) -> Self {
        // An empty or full `highest` may lack streams, so only origins that start from `now` on count as new.
        let has_all_streams = (1..STREAMS_MAX).contains(&highest.len());
        let last_presence = last_received.into_iter().chain(find_last_removed(own, position, store)).min();
        let present_since = last_presence.filter(|_| has_all_streams).unwrap_or(now);
        let followed = highest.into_iter().filter(|(stream, number)| is_followed(stream, *number, own));
        let streams = followed.map(|(stream, number)| (stream, StreamNumbers::after(number))).collect();
        Self { own, position, removals_position: position, present_since, streams, has_sampled: false }
    }

    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// Adds the next transactions of the log. An empty page means that there is none up to `head`.
    pub(super) fn add_page(&mut self, page: Vec<(Numbered, WallTime)>, head: u64, retentions: &Retentions) {
        self.position = page.last().map_or(head, |(last, _)| last.position);
        for (numbered, published) in page {
            self.add(numbered.stream, DatedNumber { sequence: numbered.sequence, published }, retentions);
        }
    }

    /// Adds the transactions that arrived and expired before a page could list them, and forgets the gaps of
    /// the streams that have no retention.
    pub(super) fn finish_pages(&mut self, retentions: &Retentions, store: &dyn LedgerStore) {
        let counted = std::mem::replace(&mut self.removals_position, self.position);
        for range in store.removed_ranges().iter().filter(|range| range.positions.1 > counted) {
            let last = DatedNumber { sequence: range.numbers.1, published: range.published };
            if let Some(numbers) = self.add(range.stream, last, retentions) {
                numbers.seen.add(range.numbers);
            }
        }
        // The highest number stays known. If the retention returns, because this peer is a member again, the
        // transactions that it already holds must not look like gaps.
        for (_, numbers) in
            self.streams.iter_mut().filter(|(stream, _)| !retentions.contains_key(&stream.series))
        {
            *numbers = StreamNumbers::after(numbers.highest);
        }
    }

    /// Adds one number. Returns the numbers of its stream, if the stream is followed.
    fn add(
        &mut self,
        stream: Stream,
        number: DatedNumber,
        retentions: &Retentions,
    ) -> Option<&mut StreamNumbers> {
        let is_wanted = retentions.contains_key(&stream.series) || self.streams.contains_key(&stream);
        if !is_followed(&stream, number, self.own) || !is_wanted {
            return None;
        }
        if self.streams.len() >= STREAMS_MAX
            && !self.streams.contains_key(&stream)
            && let Some((&silent, _)) =
                self.streams.iter().min_by_key(|(_, numbers)| numbers.highest.published)
        {
            self.streams.remove(&silent);
            // If that stream continues, its earlier numbers must not count as missed.
            self.present_since = self.present_since.max(WallTime::from_unix_ms(silent.incarnation));
        }
        // The incarnation is the time of a start. A private register may have had transactions before this
        // peer became a member.
        let started = WallTime::from_unix_ms(stream.incarnation);
        let is_new = stream.private().is_none() && started > self.present_since;
        let first = if is_new { DatedNumber { sequence: 0, published: started } } else { number };
        let numbers = self.streams.entry(stream).or_insert_with(|| StreamNumbers::after(first));
        numbers.add(number);
        Some(numbers)
    }

    /// Takes a sample, if the peer has nothing left to fetch. The gaps of quarantined origins may still
    /// close, so they are left out.
    pub(super) fn sample(&mut self, observation: &Observation, now: WallTime) {
        let (SyncPhase::Synced, Some(held_back)) = (observation.sync.phase, &observation.held_back) else {
            return;
        };
        // A transaction that waits for its date fills a gap. It is not verified yet, so it opens none.
        for waiting in held_back {
            if let Some(numbers) = self.streams.get_mut(&waiting.stream)
                && waiting.sequence < numbers.highest.sequence
            {
                numbers.mark_seen(waiting.sequence);
            }
        }
        for (stream, numbers) in &mut self.streams {
            if observation.quarantined.contains(&stream.origin) {
                continue;
            }
            if !self.has_sampled && stream.private().is_none() {
                // The first catch-up has just shown that other peers hold nothing older.
                numbers.give_up_oldest(now);
            } else if let Some(retention) = observation.retentions.get(&stream.series) {
                numbers.sample(retention.age, now);
            }
        }
        self.has_sampled = true;
    }

    /// Whether samples change nothing until another transaction arrives.
    pub(super) fn is_settled(&self) -> bool {
        self.has_sampled && self.streams.values().all(|numbers| numbers.settled == numbers.highest)
    }

    /// The missed numbers of each stream that has some.
    pub(super) fn list_missed(&self) -> BTreeMap<Stream, RunSet> {
        let all = self.streams.iter().map(|(stream, numbers)| (*stream, numbers.list_missed()));
        all.filter(|(_, missed)| !missed.is_empty()).collect()
    }
}

/// The latest publication time among the expired open transactions of other origins, up to `position`. After
/// a long absence, this is the only sign of when the peer last received transactions.
fn find_last_removed(own: PeerId, position: u64, store: &dyn LedgerStore) -> Option<WallTime> {
    let ranges = store.removed_ranges();
    let numbered = store.last_unnumbered().saturating_add(1)..=position;
    ranges
        .iter()
        .filter(|range| range.stream.origin != own && range.stream.series == Series::AllOpen)
        .filter(|range| numbered.contains(&range.positions.1))
        .map(|range| range.published)
        .max()
}

/// Whether a number is searched for gaps. This peer's own numbers are not, nor those that no origin assigns.
fn is_followed(stream: &Stream, number: DatedNumber, own: PeerId) -> bool {
    stream.origin != own && can_show_gaps(stream.series) && (1..u64::MAX).contains(&number.sequence)
}

#[cfg(test)]
mod tests {
    use crate::delivery::Run;

    use super::*;

    const AGE: Duration = Duration::from_secs(100);

    #[test]
    fn a_gap_is_missed_only_if_it_lasts_and_retention_can_have_caused_it() {
        let check = |samples: u32, now_ms: u64, expected: &[Run]| {
            let mut numbers =
                StreamNumbers::after(DatedNumber { sequence: 1, published: WallTime::default() });
            let now = WallTime::from_unix_ms(now_ms);
            numbers.add(DatedNumber { sequence: 4, published: now });
            for _ in 0..=samples {
                numbers.sample(AGE, now);
            }
            assert_eq!(&*numbers.list_missed(), expected);
        };
        check(GAP_SAMPLES_MIN, 100_000, &[(2, 3)]);
        check(GAP_SAMPLES_MIN, 99_000, &[]);
        check(GAP_SAMPLES_MIN - 1, 100_000, &[]);
    }

    #[test]
    fn a_gap_that_retention_has_not_caused_is_not_blamed_on_it_later() {
        let mut numbers = StreamNumbers::after(DatedNumber { sequence: 1, published: WallTime::default() });
        numbers.add(DatedNumber { sequence: 3, published: WallTime::default() });
        for second in 0..2 * AGE.as_secs() {
            numbers.sample(AGE, WallTime::from_unix_ms(second * 1000));
        }
        assert!(numbers.list_missed().is_empty());
    }
}
