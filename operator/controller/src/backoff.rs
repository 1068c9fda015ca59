//! Backoff for reconciles and watches, by error class and number of consecutive failures.

use std::time::Duration;

use rand::Rng;
use sorcha_operator_kube::ErrorClass;

/// First wait after a conflict with another writer (a guess).
const CONFLICT: Duration = Duration::from_millis(50);
/// First wait while the API server is unavailable (a guess: its restart takes seconds).
const UNAVAILABLE: Duration = Duration::from_millis(500);
/// Longest wait while the API server is unavailable, and so the longest delay after an outage.
const UNAVAILABLE_MAX: Duration = Duration::from_secs(30);
/// First wait after a refusal. A person needs minutes to fix the cause, but the API server may need seconds, such as for a new
/// namespace.
const REFUSED: Duration = Duration::from_secs(5);
/// Longest wait after a refusal. A change of the manifest ends it at once.
const REFUSED_MAX: Duration = Duration::from_secs(300);
/// Upper limit on the API server's `Retry-After`.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(120);

/// Counts consecutive failures.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Backoff {
    failures: u32,
}

impl Backoff {
    /// Counts a failure and returns the delay before the retry. The delay doubles each time and up to half of it is jitter, so that
    /// networks that failed together do not retry together.
    pub(crate) fn after(&mut self, class: ErrorClass, rng: &mut impl Rng) -> Duration {
        let doubled = |first: Duration| first.saturating_mul(1 << self.failures.min(16));
        let whole = match class {
            ErrorClass::Conflict => doubled(CONFLICT).min(UNAVAILABLE_MAX),
            ErrorClass::Busy { retry_after_s: Some(seconds) } => {
                let asked = Duration::from_secs(seconds.into()).min(RETRY_AFTER_MAX);
                // Never shorter than the API server asks for.
                return asked
                    + doubled(UNAVAILABLE).min(asked.max(UNAVAILABLE)).mul_f64(rng.random_range(0.0..=1.0));
            }
            ErrorClass::Busy { retry_after_s: None } | ErrorClass::Unavailable => {
                doubled(UNAVAILABLE).min(UNAVAILABLE_MAX)
            }
            ErrorClass::Refused => doubled(REFUSED).min(REFUSED_MAX),
        };
        self.failures = self.failures.saturating_add(1);
        whole.mul_f64(rng.random_range(0.5..=1.0))
    }

    /// Resets the count after a success.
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
    use rand::SeedableRng as _;
    use rand::rngs::StdRng;

    use super::*;

    #[test]
    fn an_outage_is_asked_less_and_less_often() {
        let mut rng = StdRng::seed_from_u64(1);
        let mut backoff = Backoff::default();
        let mut waited = Duration::ZERO;
        let mut attempts = 0;
        while waited < Duration::from_secs(300) {
            waited += backoff.after(ErrorClass::Unavailable, &mut rng);
            attempts += 1;
        }
        assert!((14..=28).contains(&attempts), "{attempts} attempts in five minutes");
        backoff.reset();
        assert!(backoff.after(ErrorClass::Unavailable, &mut rng) <= UNAVAILABLE);
    }

    #[test]
    fn a_busy_server_gets_the_time_that_it_asks_for() {
        let mut rng = StdRng::seed_from_u64(2);
        let mut backoff = Backoff::default();
        for _ in 0..20 {
            let wait = backoff.after(ErrorClass::Busy { retry_after_s: Some(3) }, &mut rng);
            assert!((3.0..=6.0).contains(&wait.as_secs_f64()), "{wait:?}");
        }
        assert!(
            backoff.after(ErrorClass::Busy { retry_after_s: Some(10_000) }, &mut rng) <= 2 * RETRY_AFTER_MAX
        );
    }

    #[test]
    fn a_conflict_is_tried_again_at_once_and_a_refusal_seldom() {
        let mut rng = StdRng::seed_from_u64(3);
        assert!(Backoff::default().after(ErrorClass::Conflict, &mut rng) <= CONFLICT);
        let mut backoff = Backoff::default();
        let waits: Vec<Duration> = (0..10).map(|_| backoff.after(ErrorClass::Refused, &mut rng)).collect();
        assert!(waits[0] >= REFUSED / 2 && waits[9] >= REFUSED_MAX / 2 && waits[9] <= REFUSED_MAX);
    }
}
