//! Collects the evidence against the local wall clock, and turns it into [`TimeBounds`].
//!
//! The wall clock *jumps* if it does not keep pace with the monotonic clock. The linked peers *outvote* it if
//! most of them agree that it is wrong. Their vote stands until the clock is set or a later vote replaces it,
//! even if the links are lost.

use super::bounds::{STEADY_AFTER, TimeBounds};
use super::linked::{OUTVOTING_PEERS_MIN, extrapolate, remove_lead};
use crate::types::{Now, Time};

/// Largest drift of the wall clock between two readings that does not count as a jump: more than any gradual
/// correction.
const DRIFT_MS_MAX: u64 = 10_000;

/// The evidence against the wall clock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClockTrust {
    last_reading: Now,
    /// When the wall clock last jumped, or when the peer started.
    jumped_at: Time,
    /// The last reading before the recent jumps, until the clock is steady again.
    before_jumps: Option<Now>,
    /// How far the clock is ahead of most linked peers (negative: behind); 0 unless they outvote it.
    lead_ms: i64,
}

impl ClockTrust {
    pub(crate) fn new(now: Now) -> Self {
        Self { last_reading: now, jumped_at: now.time, before_jumps: None, lead_ms: 0 }
    }

    /// Takes a reading of both clocks. Returns whether the wall clock has jumped since the last one.
    pub(crate) fn observe(&mut self, now: Now) -> bool {
        let previous = std::mem::replace(&mut self.last_reading, now);
        if self.before_jumps.is_some() && now.time.since(self.jumped_at) >= STEADY_AFTER {
            self.before_jumps = None;
        }
        let is_jump = has_jumped(previous, now);
        if is_jump {
            self.before_jumps.get_or_insert(previous);
            self.jumped_at = now.time;
            self.lead_ms = 0;
        }
        is_jump
    }

    /// Records a comparison with the linked peers' clocks. `lead_ms` is the median of how far the local clock
    /// is ahead of theirs. `majority` is the size of the majority that finds the local clock wrong, or 0 if
    /// there is none.
    pub(crate) fn record_comparison(&mut self, lead_ms: i64, majority: usize) {
        match majority {
            0 => self.lead_ms = 0,
            OUTVOTING_PEERS_MIN.. => self.lead_ms = lead_ms,
            // A single peer cannot outvote the clock, so the earlier result stands.
            _ => {}
        }
    }

    /// The bounds at `now`, which may be later than the last reading.
    pub(crate) fn bounds(mut self, now: Now) -> TimeBounds {
        self.observe(now);
        let time_of_peers = remove_lead(now.wall, self.lead_ms);
        let undisputed = now.wall.min(time_of_peers);
        let without_jumps = self.before_jumps.map_or(now.wall, |reading| extrapolate(reading, now.time));
        let earliest = undisputed.min(without_jumps);
        TimeBounds {
            earliest,
            latest: now.wall.max(time_of_peers),
            wall: now.wall,
            doubted_jump_ms: undisputed.as_unix_ms() - earliest.as_unix_ms(),
            steady_for: now.time.since(self.jumped_at),
        }
    }
}

/// Whether the wall clock has not kept pace with the monotonic clock.
pub(crate) fn has_jumped(earlier: Now, now: Now) -> bool {
    extrapolate(earlier, now.time).as_unix_ms().abs_diff(now.wall.as_unix_ms()) > DRIFT_MS_MAX
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::bounds::TrustedTime;
    use super::*;
    use crate::types::WallTime;

    const DAY_MS: i64 = 86_400_000;

    fn reading(minute: u64, ahead_ms: i64) -> Now {
        let true_ms = WallTime::CLOCK_SET_MIN.as_unix_ms() + minute * 60_000;
        let wall = WallTime::from_unix_ms(true_ms.saturating_add_signed(ahead_ms));
        Now { time: Time::from_micros(minute * 60_000_000), wall }
    }

    #[test]
    fn a_jump_forward_counts_only_after_ten_steady_minutes() {
        let mut clock = ClockTrust::new(reading(0, 0));
        for (minute, ahead_ms, counted_ms, is_steady) in [
            (9, 0, 0, false),
            (10, 0, 0, true),
            (11, DAY_MS, 0, false),
            (12, -DAY_MS, -DAY_MS, false),
            (13, DAY_MS, 0, false),
            (22, DAY_MS, 0, false),
            (23, DAY_MS, DAY_MS, true),
        ] {
            let now = reading(minute, ahead_ms);
            let earliest = reading(minute, counted_ms).wall;
            let time = clock.bounds(now);
            assert_eq!([time.earliest, time.latest], [earliest, now.wall], "{minute}");
            assert_eq!(time.trusted().map(TrustedTime::date), is_steady.then_some(earliest), "{minute}");
            clock.observe(now);
        }
    }

    #[test]
    fn a_short_period_shortens_the_wait_after_a_jump() {
        let mut clock = ClockTrust::new(reading(0, 0));
        clock.observe(reading(20, DAY_MS));
        let trusted = |minute| clock.bounds(reading(minute, DAY_MS)).trusted_for(Duration::from_secs(120));
        assert_eq!(trusted(21), None);
        assert_eq!(trusted(22).map(TrustedTime::date), Some(reading(22, DAY_MS).wall));
    }

    #[test]
    fn two_peers_outvote_the_clock_but_one_does_not() {
        let now = reading(20, 0);
        let mut clock = ClockTrust::new(reading(0, 0));
        for (lead_ms, majority, expected_ms) in [
            (DAY_MS, 1, [0, 0]),
            (DAY_MS, 2, [-DAY_MS, 0]),
            (DAY_MS, 1, [-DAY_MS, 0]),
            (-DAY_MS, 2, [0, DAY_MS]),
            (500, 0, [0, 0]),
        ] {
            clock.record_comparison(lead_ms, majority);
            let TimeBounds { earliest, latest, .. } = clock.bounds(now);
            assert_eq!([earliest, latest], expected_ms.map(|ms| reading(20, ms).wall));
        }
    }
}
