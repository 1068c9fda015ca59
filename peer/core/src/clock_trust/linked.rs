//! What the wall clocks of the linked peers say about the local one.
//!
//! A *lead* is how far the local clock is ahead of another clock, in milliseconds. It is negative if the
//! local clock is behind.
//!
//! The peer periodically compares its clock with the times in the linked peers' replies to pings. That
//! comparison is the *vote*: if most linked peers find the local clock wrong, `ClockTrust` keeps their time,
//! even after the links are lost. `LinkedClocks` compares the same readings on demand, and keeps nothing.

use super::bounds::TimeBounds;
use crate::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use crate::types::{Now, Time, WallTime};

/// It takes at least this many linked peers to outvote the local clock. A single peer may have a wrong clock
/// itself, or be a stolen machine.
pub const OUTVOTING_PEERS_MIN: usize = 2;

/// The lead over most of the other clocks; `None` if there is no other clock. Sorts `leads_ms`.
///
/// Of two middle values, the result is the one nearer to zero, or zero if they differ in sign. It thus
/// exceeds a limit only if more than half of the leads do.
pub(crate) fn median_lead_ms(leads_ms: &mut [i64]) -> Option<i64> {
    leads_ms.sort_unstable();
    let lower = leads_ms[leads_ms.len().checked_sub(1)? / 2];
    let upper = leads_ms[leads_ms.len() / 2];
    Some(0_i64.clamp(lower, upper))
}

/// What the linked peers would do with a transaction that the local clock dates now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DateVerdict {
    /// For at least one of them, the date is not too far in the future.
    Plausible,
    /// All of them would hold the transaction back, because the date is too far in the future.
    TooFarAhead,
    /// There is no link, or a linked peer has not sent its time.
    Unknown,
}

/// The leads over the currently linked peers at one moment.
///
/// If the local clock jumps, these leads show it at once, while the next vote needs new replies to pings. But
/// waking from sleep looks like a jump too, and the readings from before the sleep are then out of date. So
/// such readings serve only the current decision, and never enter what `ClockTrust` keeps.
#[derive(Debug)]
pub(crate) struct LinkedClocks {
    leads_ms: Vec<i64>,
    /// The number of linked peers that have not sent their time.
    unknown: usize,
}

impl LinkedClocks {
    /// Compares the local clock with the last reading of each linked peer's clock, advanced to `now`.
    pub(crate) fn new(readings: impl Iterator<Item = Option<Now>>, now: Now) -> Self {
        let mut clocks =
            Self { leads_ms: Vec::with_capacity(readings.size_hint().1.unwrap_or(0)), unknown: 0 };
        for reading in readings {
            match reading {
                Some(reading) => clocks.leads_ms.push(measure_lead_ms(reading, now)),
                None => clocks.unknown += 1,
            }
        }
        clocks
    }

    /// Recomputes `time.latest`, the upper bound on the true time, from the current links instead of the last
    /// vote. It becomes the linked peers' median time if at least two have sent their time and the median is
    /// later than the local clock. Otherwise it becomes the local clock.
    pub(crate) fn refresh_latest(mut self, time: TimeBounds) -> TimeBounds {
        let can_outvote = self.leads_ms.len() >= OUTVOTING_PEERS_MIN;
        let lead_ms = median_lead_ms(&mut self.leads_ms).filter(|_| can_outvote).unwrap_or(0);
        TimeBounds { latest: time.wall.max(remove_lead(time.wall, lead_ms)), ..time }
    }

    /// The lead over most of the linked peers; `None` if none has sent its time.
    pub(super) fn find_median_lead_ms(&self) -> Option<i64> {
        median_lead_ms(&mut self.leads_ms.clone())
    }

    /// The lead over most of the linked peers, if at least two clocks show their time. The local clock may be
    /// one of the two. Clocks agree if each would take the other's transactions.
    pub(super) fn find_agreed_lead_ms(&self) -> Option<i64> {
        let median_ms = self.find_median_lead_ms()?;
        let agrees = |lead_ms: &&i64| lead_ms.abs_diff(median_ms) <= PUBLISHED_AHEAD_MS_MAX;
        let with_local_clock = self.leads_ms.iter().chain(&[0]);
        (with_local_clock.filter(agrees).count() >= 2).then_some(median_ms)
    }

    /// The lead over the clock that shows the earliest time.
    pub(super) fn largest_lead_ms(&self) -> Option<i64> {
        self.leads_ms.iter().copied().max()
    }

    /// Whether any linked peer would hold back a transaction that the local clock dates now.
    pub(crate) fn is_any_far_behind(&self) -> bool {
        self.largest_lead_ms().is_some_and(|lead_ms| lead_ms > PUBLISHED_AHEAD_MS_MAX as i64)
    }

    /// Whether the linked peers would take a transaction that the local clock dates now.
    pub(crate) fn judge_own_date(&self) -> DateVerdict {
        match self.leads_ms.iter().min().filter(|_| self.unknown == 0) {
            None => DateVerdict::Unknown,
            Some(least_ms) if *least_ms > PUBLISHED_AHEAD_MS_MAX as i64 => DateVerdict::TooFarAhead,
            Some(_) => DateVerdict::Plausible,
        }
    }
}

/// How far the local clock is ahead of a clock whose last reading is advanced to `now`.
pub(super) fn measure_lead_ms(reading: Now, now: Now) -> i64 {
    now.wall.ms_after(extrapolate(reading, now.time))
}

/// What a clock shows that the local `wall` clock leads by `lead_ms`.
pub(super) fn remove_lead(wall: WallTime, lead_ms: i64) -> WallTime {
    WallTime::from_unix_ms(wall.as_unix_ms().saturating_add_signed(lead_ms.saturating_neg()))
}

/// What a wall clock would show at `time` if it had kept pace since `reading`.
pub(super) fn extrapolate(reading: Now, time: Time) -> WallTime {
    let passed_ms = time.as_micros().saturating_sub(reading.time.as_micros()) / 1000;
    WallTime::from_unix_ms(reading.wall.as_unix_ms().saturating_add(passed_ms))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const NOW: Now = Now { time: Time::ZERO, wall: WallTime::CLOCK_SET_MIN };

    fn with_leads(leads_ms: &[Option<i64>]) -> LinkedClocks {
        let reading = |lead_ms: &Option<i64>| Some(Now { wall: remove_lead(NOW.wall, (*lead_ms)?), ..NOW });
        LinkedClocks::new(leads_ms.iter().map(reading), NOW)
    }

    #[test]
    fn only_a_majority_of_at_least_two_peers_advances_the_latest_time() {
        for (leads_ms, advance_ms) in [
            (vec![], 0),
            (vec![Some(-900), None], 0),
            (vec![Some(-900), Some(0)], 0),
            (vec![Some(-900), Some(-500), None], 500),
            (vec![Some(-900), Some(700), Some(-500)], 500),
            (vec![Some(900), Some(500)], 0),
        ] {
            let time =
                with_leads(&leads_ms).refresh_latest(TimeBounds::new(NOW.wall, NOW.wall, Duration::ZERO));
            assert_eq!(time.latest.as_unix_ms() - NOW.wall.as_unix_ms(), advance_ms, "{leads_ms:?}");
        }
    }

    #[test]
    fn a_time_is_agreed_only_if_two_clocks_show_it() {
        const DAY_MS: i64 = 86_400_000;
        for (leads_ms, expected) in [
            (vec![], None),
            (vec![120_000], Some(120_000)),
            (vec![DAY_MS], None),
            (vec![0, DAY_MS], Some(0)),
            (vec![-DAY_MS, DAY_MS], None),
            (vec![DAY_MS, 9 * DAY_MS], None),
            (vec![0, DAY_MS, DAY_MS], Some(DAY_MS)),
        ] {
            let clocks = with_leads(&Vec::from_iter(leads_ms.iter().copied().map(Some)));
            assert_eq!(clocks.find_agreed_lead_ms(), expected, "{leads_ms:?}");
        }
    }

    #[test]
    fn a_date_is_too_far_ahead_only_if_it_is_so_for_every_linked_peer() {
        let limit_ms = PUBLISHED_AHEAD_MS_MAX as i64;
        for (leads_ms, expected) in [
            (vec![], DateVerdict::Unknown),
            (vec![Some(0), None], DateVerdict::Unknown),
            (vec![Some(limit_ms + 1), Some(limit_ms)], DateVerdict::Plausible),
            (vec![Some(limit_ms + 1)], DateVerdict::TooFarAhead),
        ] {
            assert_eq!(with_leads(&leads_ms).judge_own_date(), expected, "{leads_ms:?}");
        }
    }
}
