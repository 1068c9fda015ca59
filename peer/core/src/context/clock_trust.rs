//! Decides how far the wall clock can be trusted with something that cannot be undone, such as deleting a
//! transaction or ending a ban.
//!
//! The monotonic clock shows when the wall clock jumps, and linked peers show when it stays wrong. See
//! docs/internals/clocks.md.
//!
//! The linked peers *outvote* the local clock if most of them agree that it is wrong.

use std::time::Duration;

use crate::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use crate::types::{Now, Time, WallTime};

/// The wall clock is steady once it has run without a jump for this long. A clock that is briefly a year
/// ahead must not delete everything. Guess: a wrong clock after a boot or resume is corrected by then.
pub(crate) const STEADY_AFTER: Duration = Duration::from_secs(600);
/// Largest drift of the wall clock between two readings that does not count as a jump: more than any gradual
/// correction.
const DRIFT_MS_MAX: u64 = 10_000;
/// It takes at least this many linked peers to outvote the local clock. A single peer may have a wrong clock
/// itself, or be a stolen machine.
pub const OUTVOTING_PEERS_MIN: usize = 2;

/// Bounds on the true time. Both equal the wall clock while nothing contradicts it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TimeBounds {
    /// The wall clock without a recent jump forward, and no later than the time of most linked peers.
    pub earliest: WallTime,
    /// The wall clock, or the time of most linked peers if that is later.
    pub latest: WallTime,
    /// The clock has run for ten minutes since the start of the peer and since its last jump.
    pub is_steady: bool,
}

impl TimeBounds {
    /// The time to use for an irreversible action, or `None` if the action should wait because the clock is
    /// not steady.
    pub fn trusted(self) -> Option<WallTime> {
        self.is_steady.then_some(self.earliest)
    }
}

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
        if self.before_jumps.is_some() && self.is_steady_for(STEADY_AFTER) {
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

    /// Whether the clock has run without a jump for `span`, or for [`STEADY_AFTER`] if that is shorter.
    pub(crate) fn is_steady_for(&self, span: Duration) -> bool {
        self.last_reading.time.since(self.jumped_at) >= span.min(STEADY_AFTER)
    }

    /// The wall clock, or the time of most linked peers if that is earlier.
    pub(crate) fn undisputed_time(&self) -> WallTime {
        self.last_reading.wall.min(self.time_of_peers())
    }

    /// The bounds at `now`, which may be later than the last reading.
    pub(crate) fn bounds(mut self, now: Now) -> TimeBounds {
        self.observe(now);
        let without_jumps = self.before_jumps.map_or(now.wall, |reading| extrapolate(reading, now.time));
        TimeBounds {
            earliest: self.undisputed_time().min(without_jumps),
            latest: now.wall.max(self.time_of_peers()),
            is_steady: self.is_steady_for(STEADY_AFTER),
        }
    }

    fn time_of_peers(&self) -> WallTime {
        let own_ms = self.last_reading.wall.as_unix_ms();
        WallTime::from_unix_ms(own_ms.saturating_add_signed(self.lead_ms.saturating_neg()))
    }
}

/// What the wall clocks of the linked peers show at one moment. Unlike the last comparison in [`ClockTrust`],
/// they contradict a jump of the local clock at once.
pub(crate) struct LinkedClocks {
    /// `None`: that peer has not sent its time.
    times: Vec<Option<WallTime>>,
}

impl LinkedClocks {
    /// Advances the last reading of each peer to `now`.
    pub(crate) fn new(readings: impl Iterator<Item = Option<Now>>, now: Time) -> Self {
        Self { times: readings.map(|reading| Some(extrapolate(reading?, now))).collect() }
    }

    /// The time that most of the clocks have reached; `None` if too few are known to outvote the local clock.
    pub(crate) fn majority_time(mut self) -> Option<WallTime> {
        self.times.retain(Option::is_some);
        let count = self.times.len();
        if count < OUTVOTING_PEERS_MIN { None } else { *self.times.select_nth_unstable((count - 1) / 2).1 }
    }

    /// Whether `date` is so far in the future for every linked peer that each would hold back a transaction
    /// with that date. `None` if there is no link, or a peer has not sent its time.
    pub(crate) fn is_too_far_ahead(&self, date: WallTime) -> Option<bool> {
        let lead_ms = |time: WallTime| date.as_unix_ms().saturating_sub(time.as_unix_ms());
        let least_ms = self.times.iter().map(|time| time.map(lead_ms)).min().flatten()?;
        Some(least_ms > PUBLISHED_AHEAD_MS_MAX)
    }
}

/// Whether the wall clock has not kept pace with the monotonic clock.
pub(crate) fn has_jumped(earlier: Now, now: Now) -> bool {
    extrapolate(earlier, now.time).as_unix_ms().abs_diff(now.wall.as_unix_ms()) > DRIFT_MS_MAX
}

/// What the wall clock would show at `time` if it had kept pace since `reading`.
fn extrapolate(reading: Now, time: Time) -> WallTime {
    let passed_ms = time.as_micros().saturating_sub(reading.time.as_micros()) / 1000;
    WallTime::from_unix_ms(reading.wall.as_unix_ms().saturating_add(passed_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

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
            assert_eq!(clock.bounds(now), TimeBounds { earliest, latest: now.wall, is_steady }, "{minute}");
            clock.observe(now);
        }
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
