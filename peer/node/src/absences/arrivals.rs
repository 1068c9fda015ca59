//! The sequence numbers that have arrived from each origin, and the gaps between them that are no longer
//! expected to close.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sorcha_peer_core::delivery::{self, CursorState, Run};
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::failover::{Numbered, Stream};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::bounds::RETAINED_AGE_MIN;
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_store::{DatedNumber, Store};
use sorcha_peer_system::clock::wall_now;

use crate::handle::SeriesId;

/// Transactions read at a time.
const PAGE_TRANSACTIONS: usize = 1_024;
/// A further series replaces the one that has been silent longest.
const SERIES_MAX: usize = 16_384;
/// Gaps in one series; a further one replaces the first.
const GAPS_MAX: usize = 1_024;
/// Samples for which a gap must last. Guess: enough for a reconciliation to find what a push has left out.
const GAP_SAMPLES_MIN: u32 = 10;

/// The retention of each private register that has one; `None`: of the open registers.
pub(super) type Ages = BTreeMap<Option<RegisterId>, Duration>;

struct Series {
    seen: CursorState,
    /// Each number up to here has arrived or is missed.
    settled: DatedNumber,
    /// The numbers up to here have been awaited for `samples`.
    awaited: DatedNumber,
    samples: u32,
    highest: DatedNumber,
}

impl Series {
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

    fn is_settled(&self) -> bool {
        self.settled == self.highest
    }

    /// How old the numbers that are not settled can be.
    fn age(&self, now: WallTime) -> Duration {
        Duration::from_millis(now.as_unix_ms().saturating_sub(self.settled.published.as_unix_ms()))
    }

    /// Counts the gap directly after the settled numbers as missed, if any peer's retention can have caused
    /// it. Retention removes the oldest transactions first, so those of later gaps may still be on their way.
    fn give_up_oldest(&mut self, now: WallTime) {
        if let Some(&(sequence, _)) = self.seen.ahead.first()
            && self.seen.position == self.settled.sequence
            && self.age(now) >= RETAINED_AGE_MIN
        {
            self.settle(DatedNumber { sequence, ..self.settled });
        }
    }

    fn sample(&mut self, retention: Duration, now: WallTime) {
        self.samples = self.samples.saturating_add(1);
        let gaps = self.seen.lacks((self.settled.sequence + 1, self.awaited.sequence));
        if !gaps.is_empty() && self.samples < GAP_SAMPLES_MIN {
            return;
        }
        if self.age(now) < retention {
            // These cannot have expired. Their origin has discarded them, or they are void.
            for gap in gaps {
                self.seen.add(gap);
            }
        }
        self.settle(self.awaited);
    }
}

/// What the store's log has shown up to a position.
pub(super) struct Arrivals {
    own: PeerId,
    position: u64,
    /// An origin that has started after this time is expected from its first number.
    since: WallTime,
    ages: Ages,
    series: BTreeMap<Stream, Series>,
    /// No sample has been taken yet.
    is_starting: bool,
}

impl Arrivals {
    /// Begins after `position`. An unreadable store counts as empty.
    pub(super) fn read(store: &Store, position: u64, own: PeerId) -> Self {
        let highest = store.highest_numbers_until(position, SERIES_MAX).unwrap_or_default();
        let has_all_series = (1..SERIES_MAX).contains(&highest.len());
        let followed = highest.into_iter().filter(|(stream, number)| is_followed(stream, *number, own));
        let series = followed.map(|(stream, number)| (stream, Series::after(number))).collect();
        let since =
            read_last_presence(store, position, own).filter(|_| has_all_series).unwrap_or_else(wall_now);
        Self { own, position, since, ages: Ages::new(), series, is_starting: true }
    }

    /// Chooses the registers to follow.
    pub(super) fn set_ages(&mut self, ages: Ages) {
        self.series.retain(|stream, _| ages.contains_key(&stream.private()));
        self.ages = ages;
    }

    /// Reads what has arrived since the last call.
    pub(super) fn follow(&mut self, store: &Store) -> Result<(), StoreFault> {
        let start = self.position;
        let head = *store.head().borrow();
        let mut position = start;
        while position < head {
            let page = store.dated_numbers_in((position + 1, head), PAGE_TRANSACTIONS)?;
            position = page.last().map_or(head, |(last, _)| last.position);
            for (numbered, published) in page {
                self.add(numbered.stream, DatedNumber { sequence: numbered.sequence, published });
            }
        }
        // An old transaction can arrive and expire between two calls.
        for range in store.removed_ranges().iter().filter(|range| range.positions.1 > start) {
            let last = DatedNumber { sequence: range.numbers.1, published: range.published };
            if let Some(series) = self.add(range.stream, last) {
                series.seen.add(range.numbers);
            }
        }
        self.position = position;
        Ok(())
    }

    /// Returns the series, if it is followed.
    fn add(&mut self, stream: Stream, number: DatedNumber) -> Option<&mut Series> {
        if !is_followed(&stream, number, self.own) || !self.ages.contains_key(&stream.private()) {
            return None;
        }
        if self.series.len() >= SERIES_MAX
            && !self.series.contains_key(&stream)
            && let Some((&silent, _)) = self.series.iter().min_by_key(|(_, series)| series.highest.published)
        {
            self.series.remove(&silent);
            // If that series continues, its earlier numbers must not count as missed.
            self.since = self.since.max(WallTime::from_unix_ms(silent.incarnation));
        }
        // The incarnation is the time of a start. A private register may have had transactions before this
        // peer became a member.
        let started = WallTime::from_unix_ms(stream.incarnation);
        let is_new = stream.private().is_none() && started > self.since;
        let first = if is_new { DatedNumber { sequence: 0, published: started } } else { number };
        let series = self.series.entry(stream).or_insert_with(|| Series::after(first));
        series.add(number);
        Some(series)
    }

    /// Takes the transactions that wait for their dates out of the gaps. They are not verified yet, so they
    /// open no gap.
    pub(super) fn add_held_back(&mut self, numbers: &[Numbered]) {
        for number in numbers {
            if let Some(series) = self.series.get_mut(&number.stream)
                && number.sequence < series.highest.sequence
            {
                series.mark_seen(number.sequence);
            }
        }
    }

    /// Records a moment at which the peer has nothing to fetch. The gaps of `quarantined` origins may still
    /// close.
    pub(super) fn sample(&mut self, now: WallTime, quarantined: &BTreeSet<PeerId>) {
        let is_starting = std::mem::take(&mut self.is_starting);
        for (stream, series) in self.series.iter_mut().filter(|(it, _)| !quarantined.contains(&it.origin)) {
            if is_starting && stream.private().is_none() {
                // The first catch-up has just shown that other peers hold nothing older.
                series.give_up_oldest(now);
            } else if let Some(age) = self.ages.get(&stream.private()) {
                series.sample(*age, now);
            }
        }
    }

    /// Whether samples change nothing until another transaction arrives.
    pub(super) fn is_settled(&self) -> bool {
        !self.is_starting && self.series.values().all(Series::is_settled)
    }

    /// The missed numbers, without those that have arrived after all.
    pub(super) fn missed(&self) -> BTreeMap<SeriesId, Vec<Run>> {
        let gaps = self.series.iter().map(|(stream, series)| {
            let id = (stream.private(), stream.origin, stream.incarnation);
            (id, series.seen.lacks((1, series.settled.sequence)))
        });
        gaps.filter(|(_, runs)| !runs.is_empty()).collect()
    }
}

/// A time at which the peer still received transactions, judged by the log up to `position`. After a long
/// absence, retention has removed all of those, and the peer may hold only its own.
fn read_last_presence(store: &Store, position: u64, own: PeerId) -> Option<WallTime> {
    let ranges = store.removed_ranges();
    let numbered = store.last_unnumbered().saturating_add(1)..=position;
    let last_removed = ranges
        .iter()
        .filter(|range| range.stream.origin != own && range.stream.series == delivery::Series::AllOpen)
        .filter(|range| numbered.contains(&range.positions.1))
        .map(|range| range.published)
        .max();
    let last_held = store.transactions_around(position, 1, 0).unwrap_or_default();
    last_held.iter().map(|stored| stored.received).chain(last_removed).min()
}

/// False for this peer's own transactions, and for those without a usable number.
fn is_followed(stream: &Stream, number: DatedNumber, own: PeerId) -> bool {
    stream.origin != own && (1..u64::MAX).contains(&number.sequence)
}

#[cfg(test)]
mod tests {
    use sorcha_peer_core::event::{RetentionLimits, RetentionStep};

    use super::*;
    use crate::handle::RemovedWhileAway;
    use crate::testing::{self, store_options};

    const AGE: Duration = Duration::from_secs(100);

    fn id(name: &str) -> PeerId {
        PeerId::of_uri(&format!("spiffe://test.local/test/{name}"))
    }

    /// Origin, incarnation and sequence number.
    type Number = (&'static str, u64, u64);

    fn in_an_hour() -> WallTime {
        WallTime::from_unix_ms(wall_now().as_unix_ms() + 3_600_000)
    }

    async fn arrive(store: &Store, numbers: &[Number]) {
        for number in numbers {
            testing::arrive(store, "r", *number, wall_now(), format!("{number:?}").into()).await;
        }
    }

    async fn arrive_and_expire(store: &Store, number: Number) {
        testing::arrive(store, "r", number, WallTime::from_unix_ms(1_000), "old".into()).await;
        let (done, expired) = tokio::sync::oneshot::channel();
        let done = Box::new(move |result: Result<RetentionStep, StoreFault>| drop(done.send(result)));
        let limits = RetentionLimits { before: WallTime::from_unix_ms(2_000), ..RetentionLimits::default() };
        store.apply_retention(limits, Vec::new(), done);
        assert_eq!(expired.await.expect("answered").expect("applied").removed, 1);
    }

    fn follow_from(store: &Store, start: u64) -> Arrivals {
        let mut arrivals = Arrivals::read(store, start, id("own"));
        arrivals.set_ages(Ages::from([(None, AGE)]));
        arrivals.follow(store).expect("readable");
        arrivals
    }

    async fn restart_between(before: &[Number], after: &[Number]) -> Arrivals {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = Store::open_counting(&store_options(directory.path())).expect("the store opens");
        arrive(&store, before).await;
        let start = *store.head().borrow();
        arrive(&store, after).await;
        follow_from(&store, start)
    }

    fn missed_in_the_end(arrivals: &mut Arrivals, quarantined: &[&str]) -> BTreeMap<SeriesId, Vec<Run>> {
        for _ in 0..2 * GAP_SAMPLES_MIN {
            arrivals.sample(in_an_hour(), &quarantined.iter().copied().map(id).collect());
        }
        arrivals.missed()
    }

    async fn missed_at_start(before: &[Number], after: &[Number]) -> BTreeMap<SeriesId, Vec<Run>> {
        missed_in_the_end(&mut restart_between(before, after).await, &[])
    }

    #[tokio::test]
    async fn a_start_does_not_give_up_transactions_that_may_be_on_their_way() {
        let before = [("a", 100, 1), ("b", 100, 1)];
        let after = [("a", 100, 4), ("a", 100, 6), ("b", 100, 2), ("b", 100, 4)];
        for (now, expected) in [(wall_now(), vec![]), (in_an_hour(), vec![(2, 3)])] {
            let mut arrivals = restart_between(&before, &after).await;
            arrivals.sample(now, &BTreeSet::new());
            assert_eq!(arrivals.missed().into_values().flatten().collect::<Vec<Run>>(), expected);
        }
    }

    #[tokio::test]
    async fn a_quarantine_puts_off_only_the_gaps_of_its_origin() {
        let mut arrivals =
            restart_between(&[("a", 100, 1), ("b", 100, 1)], &[("a", 100, 3), ("b", 100, 3)]).await;
        let of_b = BTreeMap::from([((None, id("b"), 100), vec![(2, 2)])]);
        assert_eq!(missed_in_the_end(&mut arrivals, &["a"]), of_b);
        assert!(!arrivals.is_settled());
        assert_eq!(missed_in_the_end(&mut arrivals, &[]).len(), 2);
        assert!(arrivals.is_settled());
    }

    #[tokio::test]
    async fn a_transaction_that_waits_for_its_date_is_not_missed_and_hides_no_gap() {
        let mut arrivals = restart_between(&[("a", 100, 1)], &[("a", 100, 4)]).await;
        let stream = Stream { incarnation: 100, origin: id("a"), series: delivery::Series::AllOpen };
        arrivals.add_held_back(&[3, 9].map(|sequence| Numbered { position: 0, stream, sequence }));
        let expected = BTreeMap::from([((None, id("a"), 100), vec![(2, 2)])]);
        assert_eq!(missed_in_the_end(&mut arrivals, &[]), expected);
    }

    #[tokio::test]
    async fn missing_numbers_are_counted_from_the_last_known_one_of_each_origin() {
        let before = [("a", 100, 1), ("a", 100, 2), ("b", 100, 1)];
        assert_eq!(missed_at_start(&before, &[]).await, BTreeMap::new(), "nothing has arrived yet");
        // An origin that started while the peer was offline begins with 1.
        let later = wall_now().as_unix_ms() + 600_000;
        let after =
            [("a", 100, 5), ("a", 100, 7), ("a", later, 3), ("b", 100, 2), ("c", 100, 9), ("own", 100, 9)];
        let missed = missed_at_start(&before, &after).await;
        let expected = [((None, id("a"), 100), vec![(3, 4), (6, 6)]), ((None, id("a"), later), vec![(1, 2)])];
        assert_eq!(missed, BTreeMap::from(expected));
        let removed = RemovedWhileAway::default();
        removed.set(missed);
        assert_eq!(removed.count(), 5);
        assert!(removed.covers(&id("a"), 100, (3, 4)) && !removed.covers(&id("a"), 100, (3, 5)));
        assert!(!removed.covers(&id("b"), 100, (1, 1)));
    }

    #[tokio::test]
    async fn a_peer_that_restarts_after_its_own_copies_have_expired_finds_what_it_missed() {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = Store::open_counting(&store_options(directory.path())).expect("the store opens");
        arrive_and_expire(&store, ("a", 100, 2)).await;

        let start = *store.head().borrow();
        let mut arrivals = Arrivals::read(&store, start, id("own"));
        arrivals.set_ages(Ages::from([(None, AGE)]));
        for number in [("a", 100, 5), ("b", 3_000, 2)] {
            testing::arrive(&store, "r", number, wall_now(), "new".into()).await;
        }
        arrivals.follow(&store).expect("readable");
        arrivals.sample(wall_now(), &BTreeSet::new());
        let expected = [((None, id("a"), 100), vec![(3, 4)]), ((None, id("b"), 3_000), vec![(1, 1)])];
        assert_eq!(arrivals.missed(), BTreeMap::from(expected));
    }

    #[tokio::test]
    async fn transactions_that_expired_here_are_not_missed() {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = Store::open_counting(&store_options(directory.path())).expect("the store opens");
        arrive(&store, &[("a", 100, 1)]).await;
        let start = *store.head().borrow();
        arrive_and_expire(&store, ("a", 100, 2)).await;
        arrive(&store, &[("a", 100, 3)]).await;
        assert_eq!(missed_in_the_end(&mut follow_from(&store, start), &[]), BTreeMap::new());
    }

    #[tokio::test]
    async fn a_new_peer_has_missed_nothing() {
        assert_eq!(missed_at_start(&[], &[("a", 100, 9)]).await, BTreeMap::new());
    }

    #[test]
    fn a_gap_is_missed_only_if_it_lasts_and_retention_can_have_caused_it() {
        let check = |samples: u32, now_ms: u64, expected: &[Run]| {
            let mut series = Series::after(DatedNumber { sequence: 1, published: WallTime::default() });
            let now = WallTime::from_unix_ms(now_ms);
            series.add(DatedNumber { sequence: 4, published: now });
            for _ in 0..=samples {
                series.sample(AGE, now);
            }
            assert_eq!(series.seen.lacks((1, series.settled.sequence)), expected);
        };
        check(GAP_SAMPLES_MIN, 100_000, &[(2, 3)]);
        check(GAP_SAMPLES_MIN, 99_000, &[]);
        check(GAP_SAMPLES_MIN - 1, 100_000, &[]);
    }

    #[test]
    fn a_gap_that_retention_has_not_caused_is_not_blamed_on_it_later() {
        let mut series = Series::after(DatedNumber { sequence: 1, published: WallTime::default() });
        series.add(DatedNumber { sequence: 3, published: WallTime::default() });
        for second in 0..2 * AGE.as_secs() {
            series.sample(AGE, WallTime::from_unix_ms(second * 1000));
        }
        assert_eq!(series.seen.lacks((1, series.settled.sequence)), []);
    }
}
