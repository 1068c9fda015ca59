//! The sequence numbers that have arrived from each origin, and the gaps between them that are no longer expected to close.

use std::collections::BTreeMap;
use std::time::Duration;

use sorcha_peer_core::delivery::{self, CursorState, Run};
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_store::Store;
use sorcha_peer_system::clock::wall_now;

use crate::handle::SeriesId;

/// Transactions before this run that are read to find the last sequence number of each origin (guess: those are among the latest).
const LOOK_BACK_TRANSACTIONS: usize = 16_384;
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

/// A sequence number and its publication time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Mark {
    sequence: u64,
    published: WallTime,
}

struct Series {
    seen: CursorState,
    /// Each number up to here has arrived or is missed.
    settled: Mark,
    /// The numbers up to here have been awaited for `samples`.
    awaited: Mark,
    samples: u32,
    highest: Mark,
}

impl Series {
    fn after(mark: Mark) -> Self {
        let seen = CursorState { position: mark.sequence, ahead: Vec::new() };
        Self { seen, settled: mark, awaited: mark, samples: 0, highest: mark }
    }

    fn add(&mut self, mark: Mark) {
        self.seen.add((mark.sequence, mark.sequence));
        self.highest = self.highest.max(mark);
        if self.seen.ahead.len() > GAPS_MAX {
            self.seen.add_up_to(self.seen.ahead[0].1);
        }
    }

    fn settle(&mut self, mark: Mark) {
        (self.settled, self.awaited, self.samples) = (mark, self.highest, 0);
    }

    fn sample(&mut self, retention: Duration, now: WallTime) {
        self.samples = self.samples.saturating_add(1);
        let age = Duration::from_millis(now.as_unix_ms().saturating_sub(self.settled.published.as_unix_ms()));
        let gaps = self.seen.lacks((self.settled.sequence + 1, self.awaited.sequence));
        if !gaps.is_empty() && self.samples < GAP_SAMPLES_MIN {
            return;
        }
        if age < retention {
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
    series: BTreeMap<SeriesId, Series>,
}

impl Arrivals {
    /// Begins after `position`. An unreadable store counts as empty.
    pub(super) fn read(store: &Store, position: u64, own: PeerId) -> Self {
        let latest = store.transactions_around(position, LOOK_BACK_TRANSACTIONS, 0);
        // A removed number is the last of its series only if no unread transaction follows it.
        let has_read_all = latest.as_ref().is_ok_and(|latest| latest.len() < LOOK_BACK_TRANSACTIONS);
        let removed = if has_read_all { list_removed(store, position, own) } else { Vec::new() };
        let last_removed = removed
            .iter()
            .filter(|((register, ..), _)| register.is_none())
            .map(|(_, mark)| mark.published)
            .max();
        let latest = latest.unwrap_or_default();
        let held = latest.iter().filter_map(|stored| number_of(stored.envelope.header(), own));
        let mut highest: BTreeMap<SeriesId, Mark> = BTreeMap::new();
        for (id, mark) in held.chain(removed) {
            highest.entry(id).and_modify(|known| *known = mark.max(*known)).or_insert(mark);
        }
        let series = highest.into_iter().map(|(id, mark)| (id, Series::after(mark))).collect();
        let last_received = latest.iter().map(|stored| stored.received).max();
        let since = last_received.into_iter().chain(last_removed).min().unwrap_or_else(wall_now);
        Self { own, position, since, ages: Ages::new(), series }
    }

    /// Chooses the registers to follow.
    pub(super) fn set_ages(&mut self, ages: Ages) {
        self.series.retain(|(register, ..), _| ages.contains_key(register));
        self.ages = ages;
    }

    /// Reads what has arrived since the last call.
    pub(super) fn follow(&mut self, store: &Store) -> Result<(), StoreFault> {
        let head = *store.head().borrow();
        while self.position < head && !self.ages.is_empty() {
            let page = store.transactions_after(self.position, PAGE_TRANSACTIONS)?;
            self.position = page.last().map_or(head, |last| last.position);
            for stored in &page {
                self.add(stored.envelope.header());
            }
        }
        self.position = self.position.max(head);
        Ok(())
    }

    fn add(&mut self, header: &Header) {
        let number = number_of(header, self.own).filter(|_| self.ages.contains_key(&header.private));
        let Some((id, mark)) = number else { return };
        if self.series.len() >= SERIES_MAX
            && !self.series.contains_key(&id)
            && let Some((&silent, _)) = self.series.iter().min_by_key(|(_, series)| series.highest.published)
        {
            self.series.remove(&silent);
            // If that series continues, its earlier numbers must not count as missed.
            self.since = self.since.max(WallTime::from_unix_ms(silent.2));
        }
        // The incarnation is the time of a start. A private register may have had transactions before this peer became a member.
        let started = WallTime::from_unix_ms(header.incarnation);
        let is_new = header.private.is_none() && started > self.since;
        let first = if is_new { Mark { sequence: 0, published: started } } else { mark };
        self.series.entry(id).or_insert_with(|| Series::after(first)).add(mark);
    }

    /// Counts all present gaps in the open registers as missed.
    pub(super) fn give_up_open(&mut self) {
        for (_, series) in self.series.iter_mut().filter(|((register, ..), _)| register.is_none()) {
            series.settle(series.highest);
        }
    }

    /// Records a moment at which the peer has nothing to fetch.
    pub(super) fn sample(&mut self, now: WallTime) {
        for ((register, ..), series) in &mut self.series {
            if let Some(age) = self.ages.get(register) {
                series.sample(*age, now);
            }
        }
    }

    /// The missed numbers, without those that have arrived after all.
    pub(super) fn missed(&self) -> BTreeMap<SeriesId, Vec<Run>> {
        let gaps =
            self.series.iter().map(|(id, series)| (*id, series.seen.lacks((1, series.settled.sequence))));
        gaps.filter(|(_, runs)| !runs.is_empty()).collect()
    }
}

/// The last number of each range that retention has removed up to `position`. After a long absence, nothing else is left of a series.
fn list_removed(store: &Store, position: u64, own: PeerId) -> Vec<(SeriesId, Mark)> {
    let (ranges, numbered) = (store.removed_ranges(), store.last_unnumbered().saturating_add(1)..=position);
    ranges
        .iter()
        .filter(|range| {
            range.stream.origin != own && !matches!(range.stream.series, delivery::Series::Open(_))
        })
        .filter(|range| numbered.contains(&range.positions.1) && range.numbers.1 < u64::MAX)
        .map(|range| {
            let id = (range.stream.private(), range.stream.origin, range.stream.incarnation);
            (id, Mark { sequence: range.numbers.1, published: range.published })
        })
        .collect()
}

/// `None` for this peer's own transactions, and for those without a usable number.
fn number_of(header: &Header, own: PeerId) -> Option<(SeriesId, Mark)> {
    let Header { private, origin, incarnation, sequence, published, .. } = *header;
    (origin != own && (1..u64::MAX).contains(&sequence))
        .then_some(((private, origin, incarnation), Mark { sequence, published }))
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

    async fn missed_at_start(
        before: &[(&str, u64, u64)],
        after: &[(&str, u64, u64)],
    ) -> BTreeMap<SeriesId, Vec<Run>> {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = Store::open_counting(&store_options(directory.path())).expect("the store opens");
        let arrive = async |numbers: &[(&str, u64, u64)]| {
            for number in numbers {
                testing::arrive(&store, "r", *number, wall_now(), format!("{number:?}").into()).await;
            }
        };
        arrive(before).await;
        let start = *store.head().borrow();
        let mut arrivals = Arrivals::read(&store, start, id("own"));
        arrivals.set_ages(Ages::from([(None, AGE)]));
        arrive(after).await;
        arrivals.follow(&store).expect("readable");
        arrivals.give_up_open();
        arrivals.missed()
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
        testing::arrive(&store, "r", ("a", 100, 2), WallTime::from_unix_ms(1_000), "old".into()).await;
        let (done, expired) = tokio::sync::oneshot::channel();
        let done = Box::new(move |result: Result<RetentionStep, StoreFault>| drop(done.send(result)));
        let limits = RetentionLimits { before: WallTime::from_unix_ms(2_000), ..RetentionLimits::default() };
        store.apply_retention(limits, Vec::new(), done);
        assert_eq!(expired.await.expect("answered").expect("applied").removed, 1);

        let start = *store.head().borrow();
        let mut arrivals = Arrivals::read(&store, start, id("own"));
        arrivals.set_ages(Ages::from([(None, AGE)]));
        for number in [("a", 100, 5), ("b", 3_000, 2)] {
            testing::arrive(&store, "r", number, wall_now(), "new".into()).await;
        }
        arrivals.follow(&store).expect("readable");
        arrivals.give_up_open();
        let expected = [((None, id("a"), 100), vec![(3, 4)]), ((None, id("b"), 3_000), vec![(1, 1)])];
        assert_eq!(arrivals.missed(), BTreeMap::from(expected));
    }

    #[tokio::test]
    async fn a_new_peer_has_missed_nothing() {
        assert_eq!(missed_at_start(&[], &[("a", 100, 9)]).await, BTreeMap::new());
    }

    #[test]
    fn a_gap_is_missed_only_if_it_lasts_and_retention_can_have_caused_it() {
        let check = |samples: u32, now_ms: u64, expected: &[Run]| {
            let mut series = Series::after(Mark { sequence: 1, published: WallTime::default() });
            let now = WallTime::from_unix_ms(now_ms);
            series.add(Mark { sequence: 4, published: now });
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
        let mut series = Series::after(Mark { sequence: 1, published: WallTime::default() });
        series.add(Mark { sequence: 3, published: WallTime::default() });
        for second in 0..2 * AGE.as_secs() {
            series.sample(AGE, WallTime::from_unix_ms(second * 1000));
        }
        assert_eq!(series.seen.lacks((1, series.settled.sequence)), []);
    }
}
