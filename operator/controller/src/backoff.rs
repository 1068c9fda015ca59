//! Backoff for reconciles and watches, by error class and number of consecutive failures.

use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use rand::RngExt as _;
use sorcha_operator_kube::ErrorClass;

/// First wait after a conflict with another writer (a guess).
const CONFLICT: Duration = Duration::from_millis(50);
/// First wait while the API server is unavailable (a guess: its restart takes seconds).
const UNAVAILABLE: Duration = Duration::from_millis(500);
/// Longest wait while the API server is unavailable, and so the longest delay after an outage.
const UNAVAILABLE_MAX: Duration = Duration::from_secs(30);
/// First wait after a refusal. A person needs minutes to fix the cause, but the API server may need seconds,
/// such as for a new namespace.
const REFUSED: Duration = Duration::from_secs(5);
/// Longest wait after a refusal. A change of the manifest ends it at once.
const REFUSED_MAX: Duration = Duration::from_secs(300);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(120);
/// A watch that lasted this long was successful, so that its end resets the backoff. Otherwise a proxy that
/// closes idle connections would cause a gap of half a minute each time. client-go's reflector uses the same
/// time.
pub(crate) const WATCH_SUCCESS_AFTER: Duration = Duration::from_secs(1);

/// Failures that are counted: every delay has reached its limit by then.
const FAILURES_MAX: usize = 16;

/// Counts consecutive failures of any class.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Backoff {
    failures: usize,
}

impl Backoff {
    /// Counts a failure and returns the delay before the retry. The delay doubles each time and up to half of
    /// it is jitter, so that networks that failed together do not retry together.
    pub(crate) fn after(&mut self, class: ErrorClass) -> Duration {
        let (first, longest) = match class {
            ErrorClass::Conflict => (CONFLICT, UNAVAILABLE_MAX),
            ErrorClass::Busy { retry_after_s: Some(seconds) } => {
                // Never shorter than the API server asks for.
                let asked = Duration::from_secs(seconds.into()).min(RETRY_AFTER_MAX);
                return asked + self.delay(UNAVAILABLE, asked.max(UNAVAILABLE));
            }
            ErrorClass::Busy { retry_after_s: None } | ErrorClass::Unavailable => {
                (UNAVAILABLE, UNAVAILABLE_MAX)
            }
            ErrorClass::Refused => (REFUSED, REFUSED_MAX),
        };
        let delay = self.delay(first, longest);
        self.failures = FAILURES_MAX.min(self.failures + 1);
        delay
    }

    fn delay(self, first: Duration, longest: Duration) -> Duration {
        // The library's jitter adds up to the same again.
        let delays = ExponentialBuilder::new().with_min_delay(first / 2).with_max_delay(longest / 2);
        delays.with_jitter().without_max_times().build().nth(self.failures).unwrap_or(longest)
    }

    pub(crate) fn reset(&mut self) {
        self.failures = 0;
    }
}

/// Shortens an interval by a random amount of up to 10%.
pub(crate) fn jittered(time: Duration) -> Duration {
    time.mul_f64(rand::rng().random_range(0.9..=1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_asked_less_and_less_often() {
        let mut backoff = Backoff::default();
        let mut waited = Duration::ZERO;
        let mut attempts = 0;
        while waited < Duration::from_secs(300) {
            waited += backoff.after(ErrorClass::Unavailable);
            attempts += 1;
        }
        assert!((14..=28).contains(&attempts), "{attempts} attempts in five minutes");
        backoff.reset();
        assert!(backoff.after(ErrorClass::Unavailable) <= UNAVAILABLE);
    }

    #[test]
    fn a_busy_server_gets_the_time_that_it_asks_for() {
        let mut backoff = Backoff::default();
        for _ in 0..20 {
            let wait = backoff.after(ErrorClass::Busy { retry_after_s: Some(3) });
            assert!((3.0..=6.0).contains(&wait.as_secs_f64()), "{wait:?}");
        }
        assert!(backoff.after(ErrorClass::Busy { retry_after_s: Some(10_000) }) <= 2 * RETRY_AFTER_MAX);
    }

    #[test]
    fn a_conflict_is_tried_again_at_once_and_a_refusal_seldom() {
        assert!(Backoff::default().after(ErrorClass::Conflict) <= CONFLICT);
        let mut backoff = Backoff::default();
        let waits: Vec<Duration> = (0..10).map(|_| backoff.after(ErrorClass::Refused)).collect();
        assert!(waits[0] >= REFUSED / 2 && waits[9] >= REFUSED_MAX / 2 && waits[9] <= REFUSED_MAX);
    }
}
