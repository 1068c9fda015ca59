//! Backoff for restarting a peer's process after it exits.

use std::time::Duration;

use rand::Rng;

/// Longest wait before the first restart. A guess: one crash is hardly noticed.
const FIRST: Duration = Duration::from_millis(100);
/// Longest wait after many failures. A guess: acceptable for a person who has just fixed the cause.
const LONGEST: Duration = Duration::from_secs(30);
/// An uptime that resets the number of failures. A guess.
const STABLE: Duration = Duration::from_secs(30);

/// Consecutive failures of one peer.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    failures: u32,
}

impl Backoff {
    /// How long to wait after a process that ran for `uptime`. Doubles from [`FIRST`] to [`LONGEST`]; half of it is random,
    /// so that peers that failed together do not restart together.
    pub(super) fn after(&mut self, uptime: Duration, rng: &mut impl Rng) -> Duration {
        if uptime >= STABLE {
            self.failures = 0;
        }
        let whole = FIRST.saturating_mul(1 << self.failures.min(16)).min(LONGEST);
        self.failures = self.failures.saturating_add(1);
        whole.mul_f64(rng.random_range(0.5..=1.0))
    }

    pub(super) fn failures(&self) -> u32 {
        self.failures
    }

    /// Whether to report a crash loop: at the third failure, then each time the count doubles.
    pub(super) fn is_loop(&self) -> bool {
        self.failures >= 3 && self.failures.is_multiple_of(3) && (self.failures / 3).is_power_of_two()
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;
    use rand::rngs::StdRng;

    use super::*;

    #[test]
    fn waits_double_up_to_the_longest_and_are_forgotten_after_a_stable_time() {
        let mut rng = StdRng::seed_from_u64(7);
        let mut backoff = Backoff::default();
        let mut loops = Vec::new();
        for failure in 0..30_u32 {
            let wait = backoff.after(Duration::from_millis(10), &mut rng);
            let whole = FIRST.saturating_mul(1 << failure.min(16)).min(LONGEST);
            assert!(wait <= whole && wait >= whole / 2, "failure {failure}: {wait:?} of {whole:?}");
            if backoff.is_loop() {
                loops.push(backoff.failures());
            }
        }
        assert_eq!(loops, [3, 6, 12, 24]);
        assert!(backoff.after(STABLE, &mut rng) <= FIRST);
        assert_eq!(backoff.failures(), 1);
    }
}
