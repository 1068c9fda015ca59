//! `BulkWindow` limits how many bytes of bulk data may be unacknowledged. Pings are sent alongside the data,
//! and each round-trip time (a `WindowSample`) makes the window grow or shrink.
//!
//! Excess data in flight queues in kernel or router buffers and delays urgent frames. So bulk transfer
//! targets a fixed queueing delay, as LEDBAT does (RFC 6817). The bytes in flight when a ping was sent and
//! its round-trip time give the path's capacity, so the window jumps to its target instead of moving in
//! steps. This module knows only sizes and times, not contents or peers.

use std::time::Duration;

use crate::types::Time;

/// Queueing delay that bulk data may add. RFC 6817 § 2.5 allows 100 ms; half still fills a path, because
/// windows adjust at once.
pub(super) const QUEUE_DELAY_TARGET: Duration = Duration::from_millis(50);
/// Length of one period of `RecentMinimum`. A minimum expires after two periods, because a path may get
/// longer (RFC 6817 § 4.2, ten minutes).
const MINIMUM_PERIOD: Duration = Duration::from_secs(300);
/// One ping grows the window to at most twice the bytes in flight, as in TCP (RFC 5681 § 3.1), or shrinks it
/// to no less than a quarter. Guess: it then converges in two or three pings.
const GROWTH_FACTOR_MAX: u32 = 2;
const SHRINK_DIVISOR_MAX: u32 = 4;
/// Growth factor until the first late ping: the path is still unknown, and most carry more than the initial
/// window. Guess: at worst this costs a second, once.
const GROWTH_FACTOR_INITIAL: u32 = 8;

/// The minimum of a delay over the current and the previous `MINIMUM_PERIOD`. It estimates the delay of the
/// idle path.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RecentMinimum {
    current: Option<Duration>,
    previous: Option<Duration>,
    /// When the current period began.
    since: Time,
}

impl RecentMinimum {
    pub(crate) fn get(&self) -> Option<Duration> {
        self.current.into_iter().chain(self.previous).min()
    }

    /// Adds a measurement and returns the minimum. `may_expire`: whether it may replace lower measurements
    /// that are old.
    pub(crate) fn measured(&mut self, delay: Duration, may_expire: bool, now: Time) -> Duration {
        if may_expire && now.since(self.since) > MINIMUM_PERIOD {
            self.previous = self.current;
            self.current = None;
            self.since = now;
        }
        let least = self.current.map_or(delay, |least| least.min(delay));
        self.current = Some(least);
        self.previous.map_or(least, |previous| previous.min(least))
    }
}

/// The measurement from one ping.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WindowSample {
    /// Bytes in flight when the ping was sent.
    pub(crate) bytes: u32,
    pub(crate) rtt: Duration,
    /// The round-trip time without a queue of this peer's data.
    pub(crate) least: Duration,
}

impl WindowSample {
    /// Whether the ping was queued for longer than the target.
    fn is_late(&self) -> bool {
        self.rtt > self.least + QUEUE_DELAY_TARGET
    }

    /// Whether the ping met hardly any queue.
    fn is_prompt(&self) -> bool {
        self.rtt < self.least + QUEUE_DELAY_TARGET / 2
    }

    /// Estimates the window that would add `QUEUE_DELAY_TARGET` to the round trip.
    fn target_bytes(&self) -> u32 {
        let share = (self.least + QUEUE_DELAY_TARGET).as_secs_f64() / self.rtt.as_secs_f64().max(1e-6);
        (f64::from(self.bytes) * share.min(GROWTH_FACTOR_MAX.into())) as u32
    }
}

/// The limit on unacknowledged bytes of bulk data, for one link or shared by many.
#[derive(Debug)]
pub(crate) struct BulkWindow {
    pub(super) bytes: u32,
    bytes_min: u32,
    bytes_max: u32,
    /// Whether the fast initial growth has ended. It ends when a ping meets a queue, which shows the path's
    /// capacity.
    pub(super) settled: bool,
    /// The last ping met hardly any queue.
    was_prompt: bool,
    /// For a shared window: when a ping on any link last returned in time.
    in_time_at: Time,
}

impl BulkWindow {
    pub(crate) const fn new(bytes_min: u32, bytes: u32, bytes_max: u32) -> Self {
        Self { bytes, bytes_min, bytes_max, settled: false, was_prompt: false, in_time_at: Time::ZERO }
    }

    /// Updates a window that belongs to a single link.
    pub(crate) fn update(&mut self, sample: WindowSample) {
        self.grow(sample);
        self.shrink(sample);
    }

    /// Ends the fast initial growth if a ping has met a queue. Until then a window leaves in one burst, with
    /// the ping behind it, so the ping's delay is the time that those bytes take. Returns whether it has used
    /// the sample.
    pub(super) fn settle(&mut self, sample: WindowSample) -> bool {
        if self.settled || sample.is_prompt() {
            return false;
        }
        // How many such bursts the path carries in an idle round trip plus the target delay.
        let bursts =
            (sample.least + QUEUE_DELAY_TARGET).div_duration_f64(sample.rtt.saturating_sub(sample.least));
        self.bytes = ((f64::from(sample.bytes) * bursts.min(GROWTH_FACTOR_INITIAL.into())) as u32)
            .clamp(self.bytes_min, self.bytes_max);
        self.settled = true;
        true
    }

    /// Grows the window if the sample shows room for more. A sample with little data in flight says little
    /// about capacity, and leaves the window unchanged.
    fn grow(&mut self, sample: WindowSample) {
        // Multiplies the usual target, so that the initial growth reaches `GROWTH_FACTOR_INITIAL`.
        let initial_factor =
            if self.settled || sample.is_late() { 1 } else { GROWTH_FACTOR_INITIAL / GROWTH_FACTOR_MAX };
        // A settled window has room only after two prompt pings in a row. A single one may have slipped in
        // between two bursts, and on a long line doubling would then add a whole round trip of delay.
        let was_prompt = std::mem::replace(&mut self.was_prompt, sample.is_prompt());
        let has_room = sample.is_prompt() && (was_prompt || !self.settled);
        let usual_target =
            if has_room { sample.bytes.saturating_mul(GROWTH_FACTOR_MAX) } else { sample.target_bytes() };
        let target = usual_target.saturating_mul(initial_factor);
        if target > self.bytes {
            self.bytes = target.min(self.bytes_max);
        }
    }

    fn shrink(&mut self, sample: WindowSample) {
        if sample.is_late() {
            // Limit the cut: a single late ping may be due to a busy CPU.
            self.bytes =
                sample.target_bytes().clamp(self.bytes / SHRINK_DIVISOR_MAX, self.bytes).max(self.bytes_min);
            self.settled = true;
        }
    }

    /// Updates a window shared by many links. A slow reader delays only its own link, so a late ping shrinks
    /// the window only if no other ping has returned in time since it was sent. At least half of the window
    /// must also have been in use, or the ping was late for another reason.
    pub(crate) fn update_shared(&mut self, sample: WindowSample, now: Time) {
        self.grow(sample);
        if !sample.is_late() {
            self.in_time_at = now;
        } else if now.since(self.in_time_at) > sample.rtt && sample.bytes >= self.bytes / 2 {
            self.shrink(sample);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: u32 = 1024;

    /// Simulates round trips with a full window over a path of `rate` bytes a second and a minimum round-trip
    /// time of `least`.
    fn settle(window: &mut BulkWindow, rate: f64, least: Duration, turns: u32) -> Duration {
        let mut rtt = least;
        for _ in 0..turns {
            rtt = least.max(Duration::from_secs_f64(f64::from(window.bytes) / rate));
            window.update(WindowSample { bytes: window.bytes, rtt, least });
        }
        rtt
    }

    #[test]
    fn the_window_fills_a_path_at_the_target_queueing_delay() {
        for (mbps, ms) in [(10.0, 20), (10.0, 160), (100.0, 160), (100.0, 2)] {
            let least = Duration::from_millis(ms);
            let mut window = BulkWindow::new(16 * KIB, 1024 * KIB, 64 * 1024 * KIB);
            let rtt = settle(&mut window, mbps * 125_000.0, least, 20);
            let added = rtt.saturating_sub(least);
            assert!(
                added.abs_diff(QUEUE_DELAY_TARGET) < Duration::from_millis(5),
                "{mbps} Mbit/s, {ms} ms: {added:?}"
            );
        }
    }

    #[test]
    fn the_window_stays_within_its_bounds_and_grows_only_if_it_was_used() {
        let mut window = BulkWindow::new(16 * KIB, 64 * KIB, 256 * KIB);
        let least = Duration::from_millis(50);
        settle(&mut window, 1e9, least, 9);
        assert_eq!(window.bytes, 256 * KIB);
        settle(&mut window, 1e3, least, 9);
        assert_eq!(window.bytes, 16 * KIB);
        window.update(WindowSample { bytes: 4 * KIB, rtt: least, least });
        assert_eq!(window.bytes, 16 * KIB);
    }

    #[test]
    fn one_slow_reader_does_not_hold_back_the_others_and_a_slow_line_does() {
        let mut window = BulkWindow::new(16 * KIB, 256 * KIB, 256 * KIB);
        let least = Duration::from_millis(20);
        let sample = |ms| WindowSample { bytes: 256 * KIB, rtt: Duration::from_millis(ms), least };
        let at = |ms: u64| Time::from_micros(ms * 1000);
        for turn in 1..20 {
            window.update_shared(sample(25), at(turn * 1000));
            window.update_shared(sample(3_000), at(turn * 1000 + 500));
        }
        assert_eq!(window.bytes, 256 * KIB);
        window.update_shared(WindowSample { bytes: 16 * KIB, ..sample(3_000) }, at(59_000));
        assert_eq!(window.bytes, 256 * KIB, "the window was hardly used");
        window.update_shared(sample(3_000), at(60_000));
        assert!(window.bytes < 256 * KIB);
    }

    #[test]
    fn the_minimum_delay_follows_a_path_that_became_longer() {
        let mut least = RecentMinimum::default();
        let at = |minutes: u64| Time::ZERO + Duration::from_secs(60 * minutes);
        let short = Duration::from_millis(10);
        let long = Duration::from_millis(90);
        assert_eq!(least.measured(short, true, at(0)), short);
        assert_eq!(least.measured(long, true, at(4)), short);
        assert_eq!(least.measured(long, true, at(6)), short);
        assert_eq!(least.measured(long, true, at(12)), long);
    }
}
