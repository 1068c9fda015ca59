//! Remembers since when this peer expects the transactions of each series of sequence numbers.
//!
//! The ledger warns the administrator of transactions that expired before they arrived here. Other peers
//! report expired transactions for a long time. This peer must not warn of those from before it joined, nor
//! repeat a warning after a restart. So each series has a [`Period`], whose start is saved for the next run.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sorcha_peer_core::sequence::Series;
use sorcha_peer_core::types::WallTime;

use super::observation::{Observation, Retentions};
use super::storage::LedgerStore;

/// Beyond this, the series that the peer no longer follows are forgotten.
const SERIES_MAX: usize = 16_384;
/// Marks a series that the peer no longer follows. If it follows the series again, it expects transactions
/// from then on.
const NEVER: u64 = u64::MAX;

/// The times of publication in which an absent transaction counts as missed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Period {
    /// Transactions up to this time were not meant for this peer, or were in an earlier warning.
    pub(super) since: WallTime,
    /// Transactions from this time on may still arrive.
    pub(super) until: WallTime,
}

/// The period of each series that this peer holds with a retention.
pub(super) type Periods = BTreeMap<Series, Period>;

/// What the ledger keeps from one run of the peer to the next. Its JSON is a stored format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExpectedTimes {
    /// Since this time, the store has kept the numbers of all transactions that have arrived.
    numbered_unix_ms: u64,
    /// The store's last position whose transaction may be gone without a record of its number.
    last_unnumbered: u64,
    has_transactions: bool,
    /// The start of each period, by register id. `*` stands for all open registers.
    since_unix_ms: BTreeMap<String, u64>,
}

impl ExpectedTimes {
    fn new(last_unnumbered: u64) -> Self {
        Self {
            numbered_unix_ms: NEVER,
            last_unnumbered,
            has_transactions: false,
            since_unix_ms: BTreeMap::new(),
        }
    }
}

/// The periods in which this peer expects transactions, and what it has saved of them.
#[derive(Debug)]
pub(super) struct Expectations {
    times: ExpectedTimes,
    periods: Periods,
    /// What the latest warning covers. The next run expects only later transactions.
    warned: Periods,
    saved: Option<ExpectedTimes>,
}

impl Expectations {
    /// Continues with the saved times, unless the store has been replaced by an empty one. `head` is the
    /// store's last position at the start.
    pub(super) fn new(saved: Option<ExpectedTimes>, head: u64) -> Self {
        let usable = saved.clone().filter(|times| head > 0 || !times.has_transactions);
        let times = usable.unwrap_or_else(|| ExpectedTimes::new(0));
        Self { times, periods: Periods::new(), warned: Periods::new(), saved }
    }

    pub(super) fn periods(&self) -> &Periods {
        &self.periods
    }

    /// Computes the periods of the series that the peer follows now.
    pub(super) fn update(&mut self, observation: &Observation, now: WallTime, store: &dyn LedgerStore) {
        self.note_store(store.head(), store.last_unnumbered());
        self.follow(&observation.retentions, now);
        if let Some(latest) = observation.latest_time.filter(|_| !self.periods.is_empty()) {
            self.limit_to(latest);
        }
    }

    /// Begins anew if the store has dropped transactions without keeping their numbers, because those would
    /// count as missed.
    fn note_store(&mut self, head: u64, last_unnumbered: u64) {
        if last_unnumbered != self.times.last_unnumbered {
            self.times = ExpectedTimes::new(last_unnumbered);
        }
        self.times.has_transactions = head > 0;
    }

    /// Notes which series the peer follows now. Each period begins when the peer began to follow its series,
    /// and ends at the age of its retention.
    fn follow(&mut self, retentions: &Retentions, now: WallTime) {
        let ExpectedTimes { numbered_unix_ms, since_unix_ms, .. } = &mut self.times;
        let now = now.as_unix_ms();
        let or_now = |time: u64| if time == NEVER { now } else { time };
        *numbered_unix_ms = or_now(*numbered_unix_ms);
        let before = std::mem::take(since_unix_ms);
        if before.len() < SERIES_MAX {
            since_unix_ms.extend(before.keys().map(|key| (key.clone(), NEVER)));
        }
        self.periods.clear();
        for (series, retention) in retentions {
            // An owner may have added this peer to a private register while the peer was away.
            let first = if matches!(series, Series::Private(_)) { *numbered_unix_ms } else { now };
            let key = to_key(*series);
            let since = before.get(&key).map_or(first, |since| or_now(*since));
            since_unix_ms.insert(key, since);
            let age_ms = u64::try_from(retention.age.as_millis()).unwrap_or(u64::MAX);
            let period = Period {
                since: retention.held_since.max(WallTime::from_unix_ms(since)),
                until: WallTime::from_unix_ms(now.saturating_sub(age_ms)),
            };
            self.periods.insert(*series, period);
        }
    }

    /// Corrects the times that a fast clock has put after `latest`, which would hide losses.
    fn limit_to(&mut self, latest: WallTime) {
        let times = self.times.since_unix_ms.values_mut().chain([&mut self.times.numbered_unix_ms]);
        for time in times.filter(|time| **time != NEVER) {
            *time = latest.as_unix_ms().min(*time);
        }
    }

    /// Notes that the peer warns of the losses in the present periods.
    pub(super) fn note_warning(&mut self) {
        self.warned.clone_from(&self.periods);
    }

    /// Returns the times for the next run if they differ from the saved ones, and counts them as saved.
    pub(super) fn take_unsaved(&mut self) -> Option<ExpectedTimes> {
        let mut next = self.times.clone();
        for (series, period) in &self.warned {
            next.since_unix_ms
                .entry(to_key(*series))
                .and_modify(|since| *since = period.until.as_unix_ms().max(*since));
        }
        if self.saved.as_ref() == Some(&next) {
            return None;
        }
        self.saved = Some(next.clone());
        Some(next)
    }

    /// Makes the next [`Self::take_unsaved`] return the times again.
    pub(super) fn note_failed_save(&mut self) {
        self.saved = None;
    }
}

fn to_key(series: Series) -> String {
    match series {
        Series::AllOpen => "*".to_owned(),
        Series::Open(id) | Series::Private(id) => id.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use sorcha_peer_core::register::RegisterId;
    use sorcha_peer_core::view::SeriesRetention;

    use super::*;

    const PRIVATE: Series = Series::Private(RegisterId([7; 16]));

    fn at(second: u64) -> WallTime {
        WallTime::from_unix_ms(second * 1_000)
    }

    fn retain(series: Series, held_since: u64) -> Retentions {
        let retention = SeriesRetention { age: Duration::from_secs(60), held_since: at(held_since) };
        Retentions::from([(series, retention)])
    }

    #[test]
    fn a_restart_keeps_the_time_of_joining_and_ends_a_warning() {
        let mut saved = None;
        // The store's last position, the time, whether the run warns, and since when it expects transactions.
        for (head, now, warns, since) in
            [(0, 100, false, 100), (1, 500, true, 100), (1, 600, false, 440), (0, 700, false, 700)]
        {
            let mut expectations = Expectations::new(saved.clone(), head);
            expectations.note_store(head, 0);
            expectations.follow(&retain(Series::AllOpen, 0), at(now));
            assert_eq!(expectations.periods()[&Series::AllOpen].since, at(since));
            if warns {
                expectations.note_warning();
            }
            saved = expectations.take_unsaved().or(saved);
        }
    }

    #[test]
    fn a_member_expects_transactions_since_it_was_added_or_has_rejoined() {
        let mut expectations = Expectations::new(None, 0);
        for (now, since) in [(200, 150), (400, 400)] {
            expectations.follow(&Retentions::new(), at(now - 100));
            expectations.follow(&retain(PRIVATE, 150), at(now));
            assert_eq!(expectations.periods()[&PRIVATE].since, at(since));
        }
    }

    #[test]
    fn unchanged_times_are_saved_again_only_after_a_failed_save() {
        let mut expectations = Expectations::new(None, 0);
        assert!(expectations.take_unsaved().is_some());
        assert!(expectations.take_unsaved().is_none());
        expectations.note_failed_save();
        assert!(expectations.take_unsaved().is_some());
    }
}
