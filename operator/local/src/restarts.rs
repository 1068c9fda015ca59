//! Counts the failures of a peer's process, and delays its restarts.

use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};

/// Shortest wait before the first restart. A guess: one crash is hardly noticed.
const DELAY_MIN: Duration = Duration::from_millis(50);
/// Shortest wait after many failures. A guess: acceptable for a person who has just fixed the cause.
const DELAY_MAX: Duration = Duration::from_secs(15);
/// Jitter adds up to the same again, so that peers that failed together do not restart together.
const BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(DELAY_MIN)
    .with_max_delay(DELAY_MAX)
    .with_jitter()
    .without_max_times();
/// An uptime that resets the number of failures. A guess.
const STABLE_AFTER: Duration = Duration::from_secs(30);

/// Consecutive failures of one peer.
#[derive(Debug)]
pub(super) struct Restarts {
    failures: u32,
    delays: ExponentialBackoff,
}

impl Default for Restarts {
    fn default() -> Self {
        Self { failures: 0, delays: BACKOFF.build() }
    }
}

impl Restarts {
    /// Counts the failure of a process that ran for `uptime`, and returns the wait before its restart.
    pub(super) fn delay_after(&mut self, uptime: Duration) -> Duration {
        if uptime >= STABLE_AFTER {
            *self = Self::default();
        }
        self.failures = self.failures.saturating_add(1);
        self.delays.next().unwrap_or(DELAY_MAX)
    }

    /// The number of failures, if a crash loop is to be reported: at the third, then each time the count
    /// doubles.
    pub(super) fn crash_loop(&self) -> Option<u32> {
        (self.failures.is_multiple_of(3) && (self.failures / 3).is_power_of_two()).then_some(self.failures)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_up_to_the_longest_and_are_forgotten_after_a_stable_time() {
        // The library computes with `f32`.
        let rounding = Duration::from_millis(1);
        let mut restarts = Restarts::default();
        let mut loops = Vec::new();
        for failure in 0..30_u32 {
            let wait = restarts.delay_after(Duration::from_millis(10));
            let least = DELAY_MIN.saturating_mul(1 << failure.min(16)).min(DELAY_MAX);
            assert!(wait + rounding >= least && wait <= 2 * least + rounding, "failure {failure}: {wait:?}");
            loops.extend(restarts.crash_loop());
        }
        assert_eq!(loops, [3, 6, 12, 24]);
        assert!(restarts.delay_after(STABLE_AFTER) <= 2 * DELAY_MIN + rounding);
        assert_eq!(restarts.failures, 1);
    }
}
