//! Decides how long requests wait to form a group that shares one signature. It reads no clock: the current
//! time is a parameter.
//!
//! A group costs hardly more than a single request, so waiting saves work under load. But a caller that sends
//! its next request only when it has an answer cannot add to the group, and waiting would only slow it down.
//! A group therefore starts as soon as it has as many requests as were recently in progress at once, and
//! otherwise after an interval that grows with the rate.

use std::time::{Duration, Instant};

/// At this many requests per second or more a group waits the full `interval_max`, at fewer proportionally
/// less (guess: at this rate eight arrive within 40 ms).
const FULL_INTERVAL_RATE: f64 = 200.0;
/// Time constant of the exponential mean of the rate (guess: long enough to span many groups).
const RATE_WINDOW: Duration = Duration::from_millis(250);
/// Requests have stopped arriving after a pause of this many times the mean time between them. Independent
/// arrivals pause so long at the end of about one group in fifteen.
const PAUSE_FACTOR: u32 = 4;
/// Fewer requests give no usable mean (guess).
const STEADY_SIZE_MIN: usize = 4;

/// Paces the groups of one queue.
#[derive(Debug)]
pub struct GroupPacer {
    interval_max: Duration,
    /// With this many requests a group always starts.
    full_size: usize,
    /// The most requests that were recently in progress at once.
    concurrency: usize,
    /// Requests per second.
    rate: f64,
    last_start: Option<Instant>,
    /// The first and the last arrival since then.
    arrivals: Option<(Instant, Instant)>,
}

impl GroupPacer {
    /// A group waits at most until `interval_max` after the start of the previous one, and not at all with
    /// `full_size` requests.
    pub fn new(interval_max: Duration, full_size: usize) -> Self {
        Self { interval_max, full_size, concurrency: 1, rate: 0.0, last_start: None, arrivals: None }
    }

    /// Sets the longest time between the starts of two groups. With zero no request waits.
    pub fn set_interval_max(&mut self, interval_max: Duration) {
        self.interval_max = interval_max;
    }

    /// Notes a new request, and how many are unanswered now, those of groups that have started included.
    pub fn note_arrival(&mut self, in_progress: usize, now: Instant) {
        self.arrivals = Some((self.arrivals.map_or(now, |(first, _)| first), now));
        self.concurrency = self.concurrency.max(in_progress.min(self.full_size));
    }

    /// Until when a group of this many requests waits for more; `None`: it starts now.
    pub fn wait_until(&self, waiting: usize, now: Instant) -> Option<Instant> {
        self.deadline().filter(|deadline| waiting < self.concurrency && *deadline > now)
    }

    fn deadline(&self) -> Option<Instant> {
        let interval = self.interval_max.mul_f64((self.rate / FULL_INTERVAL_RATE).min(1.0));
        // Never wait longer than a full group usually takes to arrive: the missing callers are probably
        // waiting for their answers.
        let time_to_fill = Duration::from_secs_f64(self.full_size as f64 / self.rate.max(1.0));
        Some(self.last_start? + interval.min(time_to_fill))
    }

    /// Whether requests kept arriving until now. If so, the wait has held no caller back, and the group is
    /// small only by chance.
    fn is_steady(&self, size: usize, now: Instant) -> bool {
        size >= STEADY_SIZE_MIN
            && self
                .arrivals
                .is_some_and(|(first, last)| now < last + (last - first) * PAUSE_FACTOR / size as u32)
    }

    /// Notes that a group of this size starts.
    pub fn start_group(&mut self, size: usize, now: Instant) {
        if self.deadline().is_some_and(|deadline| deadline <= now) && !self.is_steady(size, now) {
            // Some callers may have gone. Sizes vary by chance, so move the estimate only a quarter of the
            // way down to this one.
            self.concurrency -= self.concurrency.saturating_sub(size.max(1)).div_ceil(4);
        }
        let since = self.last_start.map_or(RATE_WINDOW, |last| now.saturating_duration_since(last));
        let decay = (-since.as_secs_f64() / RATE_WINDOW.as_secs_f64()).exp();
        self.rate = self.rate * decay + size as f64 / RATE_WINDOW.as_secs_f64();
        self.last_start = Some(now);
        self.arrivals = None;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const TICK: Duration = Duration::from_micros(100);
    /// Ticks that a group takes.
    const COMMIT_TICKS: u32 = 20;

    /// A queue whose groups are processed one after another.
    struct Model {
        pacer: GroupPacer,
        start: Instant,
        tick: u32,
        /// The ticks at which requests will arrive, in order.
        arrivals: VecDeque<u32>,
        waiting: usize,
        /// Size and last tick of the running group.
        running: Option<(usize, u32)>,
    }

    impl Model {
        fn new(arrivals: impl IntoIterator<Item = u32>) -> Self {
            let pacer = GroupPacer::new(Duration::from_millis(40), 64);
            let arrivals = arrivals.into_iter().collect();
            Self { pacer, start: Instant::now(), tick: 0, arrivals, waiting: 0, running: None }
        }

        /// Runs for a second, in which up to `callers` of each group send again when answered. Returns the
        /// sizes of the groups.
        fn run_second(&mut self, callers: usize) -> Vec<usize> {
            let mut sizes = Vec::new();
            for _ in 0..10_000 {
                self.tick += 1;
                let tick = self.tick;
                let now = self.start + TICK * self.tick;
                if let Some((size, _)) = self.running.take_if(|(_, end)| *end <= tick) {
                    self.arrivals.extend((1..=size.min(callers) as u32).map(|caller| tick + caller));
                }
                while self.arrivals.pop_front_if(|at| *at <= tick).is_some() {
                    self.waiting += 1;
                    self.pacer.note_arrival(self.waiting + self.running.map_or(0, |(size, _)| size), now);
                }
                let is_due = self.waiting > 0 && self.pacer.wait_until(self.waiting, now).is_none();
                if is_due && self.running.is_none() {
                    self.pacer.start_group(self.waiting, now);
                    sizes.push(self.waiting);
                    self.running = Some((std::mem::take(&mut self.waiting), tick + COMMIT_TICKS));
                }
            }
            sizes
        }
    }

    #[test]
    fn callers_that_wait_for_their_answers_are_not_delayed() {
        for callers in [1, 2, 5, 16] {
            let mut model = Model::new(0..callers);
            model.run_second(usize::MAX);
            let groups = model.run_second(usize::MAX).len() as u32;
            assert!(groups >= 10_000 / (COMMIT_TICKS + callers), "{callers} callers: {groups} groups");
        }
    }

    #[test]
    fn the_last_remaining_caller_is_soon_not_delayed() {
        let mut model = Model::new(0..16);
        model.run_second(usize::MAX);
        let groups = model.run_second(1).len();
        assert!(groups > 300, "{groups} of at most 476 groups");
    }

    #[test]
    fn requests_that_keep_arriving_share_groups() {
        let mut model = Model::new((0..3_000).map(|number| number * 10));
        model.run_second(0);
        let sizes = model.run_second(0);
        assert!((25..=32).contains(&sizes.len()), "1,000 requests a second in groups of {sizes:?}");
    }

    #[test]
    fn requests_at_random_times_use_most_of_the_interval() {
        // 200 a second; a hash of the tick decides.
        let arrives = |tick: &u32| sorcha_peer_core::sha256::sha256(&[&tick.to_le_bytes()])[0] < 5;
        let mut model = Model::new((0..210_000).filter(arrives));
        model.run_second(0);
        let groups: usize = (0..20).map(|_| model.run_second(0).len()).sum();
        assert!(groups <= 20 * 31, "{groups} groups in 20 s");
    }

    #[test]
    fn when_most_callers_leave_the_group_size_adapts_to_the_rest() {
        let mut model = Model::new(0..32);
        model.run_second(usize::MAX);
        model.run_second(8);
        assert!(model.run_second(8).len() as u32 >= 10_000 / (COMMIT_TICKS + 8));
    }

    #[test]
    fn at_a_high_rate_the_last_requests_wait_no_longer_than_a_group_takes_to_fill() {
        let mut model = Model::new(0..10_000);
        model.run_second(0);
        let last_start = model.pacer.last_start.expect("groups have started");
        let until = model.pacer.wait_until(1, last_start).expect("it waits for more");
        assert!(until - last_start < Duration::from_millis(8), "64 of 10,000 a second arrive in 6.4 ms");
    }

    #[test]
    fn the_first_request_after_a_pause_is_not_delayed() {
        let mut model = Model::new((0..1_000).map(|number| number * 10));
        model.run_second(0);
        assert_eq!(model.pacer.wait_until(1, model.start + TICK * 10_500), None);
    }
}
