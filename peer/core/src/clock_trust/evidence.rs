//! Collects the evidence against the local wall clock, and turns it into [`TimeBounds`].
//!
//! The wall clock *jumps* if it does not keep pace with the monotonic clock. The linked peers *outvote* it if
//! most of them agree that it is wrong. Their vote stands until the clock is set or a later vote replaces it,
//! even if the links are lost. The *counted time* is the last time on which two clocks have agreed, plus the
//! time that this peer has run since.

use super::bounds::{STEADY_AFTER, TimeBounds};
use super::counted::CountedTime;
use super::linked::{LinkedClocks, OUTVOTING_PEERS_MIN, extrapolate, measure_lead_ms, remove_lead};
use super::own_dates::OwnDates;
use crate::types::bounds::CLOCK_OFFSET_MS_MAX;
use crate::types::{Now, Time, WallTime};

/// Largest drift of the wall clock between two readings that does not count as a jump: more than any gradual
/// correction.
const DRIFT_MS_MAX: u64 = 10_000;

#[derive(Debug, Clone, Copy)]
pub(crate) struct ClockTrust {
    last_reading: Now,
    /// When the wall clock last jumped, or when the peer started.
    jumped_at: Time,
    /// The last reading before the recent jumps, until the clock is steady again.
    before_jumps: Option<Now>,
    /// How far the clock is ahead of most linked peers (negative: behind); 0 unless they outvote it.
    lead_ms: i64,
    counted: CountedTime,
    own_dates: OwnDates,
}

impl ClockTrust {
    pub(crate) fn new(now: Now) -> Self {
        Self {
            last_reading: now,
            jumped_at: now.time,
            before_jumps: None,
            lead_ms: 0,
            counted: CountedTime::new(now.wall, now.wall),
            own_dates: OwnDates::default(),
        }
    }

    /// Counts on from the time that an earlier run has saved.
    pub(crate) fn resume_count(&mut self, saved: WallTime) {
        self.counted = CountedTime::new(saved, self.last_reading.wall);
    }

    /// The counted time, if it is due to be saved.
    pub(crate) fn take_unsaved_count(&mut self) -> Option<WallTime> {
        self.counted.take_unsaved(self.last_reading.wall)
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
            let jump_ms = measure_lead_ms(previous, now);
            self.counted.skip_jump(jump_ms);
            self.own_dates.follow_jump(jump_ms);
        }
        is_jump
    }

    /// Handles the time that a linked peer has just sent. `readings` has the last reading of each linked
    /// peer's clock, including this one.
    pub(crate) fn receive_time(&mut self, theirs: WallTime, readings: impl Iterator<Item = Option<Now>>) {
        let now = self.last_reading;
        let is_undisputed = self.counted.is_confirmed() && !self.is_date_corrected() && !self.awaits_time();
        let do_clocks_agree = now.wall.ms_after(theirs).unsigned_abs() <= CLOCK_OFFSET_MS_MAX;
        if is_undisputed && do_clocks_agree {
            return;
        }
        // If the jump was a sleep of this machine, the readings from before it are out of date.
        let recent = readings.map(|reading| reading.filter(|reading| reading.time >= self.jumped_at));
        let clocks = LinkedClocks::new(recent, now);
        self.counted.compare(&clocks);
        self.own_dates.compare(&clocks);
    }

    /// The date that a transaction of this peer gets now.
    pub(crate) fn own_date(&self) -> WallTime {
        self.own_dates.at(self.last_reading.wall)
    }

    /// As [`Self::own_date`], at a time that may be later than the last reading. `None` after a jump, until
    /// the linked peers have had their chance to contradict it.
    pub(crate) fn settled_own_date(&self, now: Now) -> Option<WallTime> {
        let is_in_doubt = has_jumped(self.last_reading, now) || self.own_dates.awaits_comparison(now);
        (!is_in_doubt).then(|| self.own_dates.at(now.wall))
    }

    pub(crate) fn set_certificate_start(&mut self, not_before: WallTime) {
        self.own_dates.certified_since = not_before;
    }

    /// Whether [`Self::own_date`] is the linked peers' time, because the wall clock is far ahead of it.
    pub(crate) fn is_date_corrected(&self) -> bool {
        self.own_dates.is_corrected()
    }

    /// Makes submissions wait briefly for the next time that a linked peer sends.
    pub(crate) fn await_time(&mut self) {
        self.own_dates.await_comparison(self.last_reading);
    }

    /// Whether submissions wait for a linked peer's time.
    pub(crate) fn awaits_time(&self) -> bool {
        self.own_dates.awaits_comparison(self.last_reading)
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

    /// As `TimeBounds::earliest`, but not limited by the counted time. Bans end by this time: ending a ban
    /// deletes nothing, and the banned peer may be the only one that could confirm the clock.
    pub(crate) fn presumed_time(&self) -> WallTime {
        let now = self.last_reading;
        now.wall.min(remove_lead(now.wall, self.lead_ms)).min(self.leave_out_recent_jumps(now))
    }

    fn leave_out_recent_jumps(&self, now: Now) -> WallTime {
        self.before_jumps.map_or(now.wall, |reading| extrapolate(reading, now.time))
    }

    /// The bounds at `now`, which may be later than the last reading.
    pub(crate) fn bounds(mut self, now: Now) -> TimeBounds {
        self.observe(now);
        let time_of_peers = remove_lead(now.wall, self.lead_ms);
        let undisputed = now.wall.min(time_of_peers).min(self.counted.at(now.wall));
        let earliest = undisputed.min(self.leave_out_recent_jumps(now));
        TimeBounds {
            earliest,
            latest: now.wall.max(time_of_peers),
            wall: now.wall,
            own_date: self.own_date(),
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

    const DAY_MS: i64 = 86_400_000;

    fn reading(minute: u64, ahead_ms: i64) -> Now {
        let true_ms = WallTime::CLOCK_SET_MIN.as_unix_ms() + minute * 60_000;
        let wall = WallTime::from_unix_ms(true_ms.saturating_add_signed(ahead_ms));
        Now { time: Time::from_micros(minute * 60_000_000), wall }
    }

    /// A single linked peer sends the time that the local clock shows.
    fn confirm(clock: &mut ClockTrust, now: Now) {
        clock.observe(now);
        clock.receive_time(now.wall, [Some(now)].into_iter());
    }

    #[test]
    fn a_confirmed_jump_forward_counts_only_after_ten_steady_minutes() {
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
            confirm(&mut clock, now);
            let time = clock.bounds(now);
            assert_eq!([time.earliest, time.latest], [earliest, now.wall], "{minute}");
            assert_eq!(time.trusted().map(TrustedTime::date), is_steady.then_some(earliest), "{minute}");
        }
    }

    #[test]
    fn a_short_period_shortens_the_wait_after_a_jump() {
        let mut clock = ClockTrust::new(reading(0, 0));
        confirm(&mut clock, reading(20, DAY_MS));
        let trusted = |minute| clock.bounds(reading(minute, DAY_MS)).trusted_for(Duration::from_secs(120));
        assert_eq!(trusted(21), None);
        assert_eq!(trusted(22).map(TrustedTime::date), Some(reading(22, DAY_MS).wall));
    }

    #[test]
    fn an_unconfirmed_jump_ends_bans_but_deletes_nothing() {
        let mut clock = ClockTrust::new(reading(0, 0));
        clock.observe(reading(20, DAY_MS));
        let now = reading(90, DAY_MS);
        clock.observe(now);
        assert_eq!(clock.bounds(now).trusted().map(TrustedTime::date), Some(reading(90, 0).wall));
        assert_eq!(clock.presumed_time(), now.wall);
    }

    #[test]
    fn a_corrected_date_does_not_precede_the_certificate() {
        let now = reading(20, 20 * DAY_MS);
        let mut clock = ClockTrust::new(now);
        clock.receive_time(reading(20, 0).wall, [Some(reading(20, 0))].into_iter());
        for (start_days, date_days) in [(0, 0), (19, 19), (21, 20)] {
            clock.set_certificate_start(reading(20, start_days * DAY_MS).wall);
            assert_eq!(clock.own_date(), reading(20, date_days * DAY_MS).wall, "{start_days}");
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
