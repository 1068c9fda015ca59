//! Limits the rate of requests to the API server, and lowers it when the API server throttles.

use std::time::Duration;

use sorcha_rate_limit::RateLimit;
use tokio::time::Instant;

/// Size of a burst, as a time at the current rate.
const BURST: Duration = Duration::from_secs(1);
/// Several 429 responses within this time lower the rate only once, because concurrent requests are refused
/// together (a guess: a throttling API server itself asks for a wait of 1 s).
const THROTTLE_WINDOW: Duration = Duration::from_secs(1);
/// Lowest rate, in requests a second (a guess: a network needs about 30 requests).
const RATE_MIN: f64 = 10.0;
/// Time in which a lowered rate would climb from zero back to the configured rate (a guess: the longest
/// backoff).
const RECOVERY: Duration = Duration::from_secs(30);

/// A token bucket. The rate halves when the API server throttles, and then increases slowly, as in TCP (AIMD:
/// Chiu and Jain, 1989).
#[derive(Debug)]
pub(crate) struct AdaptiveRateLimiter {
    /// The configured rate, in requests a second.
    most: f64,
    /// The present rate, in requests a second.
    rate: f64,
    /// When the rate was last updated.
    counted: Instant,
    throttled_at: Option<Instant>,
    bucket: RateLimit,
}

impl AdaptiveRateLimiter {
    pub(crate) fn new(requests_per_second: u16, now: Instant) -> Self {
        let most = f64::from(requests_per_second.max(1));
        Self {
            most,
            rate: most,
            counted: now,
            throttled_at: None,
            bucket: RateLimit::new(Duration::ZERO, now.into_std()),
        }
    }

    /// Takes one token. Returns how long to wait before the request.
    pub(crate) fn take(&mut self, now: Instant) -> Duration {
        self.recover(now);
        self.bucket.take(Duration::from_secs_f64(1.0 / self.rate), BURST, now.into_std())
    }

    pub(crate) fn record_throttling(&mut self, now: Instant) {
        self.recover(now);
        if self.throttled_at.is_some_and(|before| now.saturating_duration_since(before) < THROTTLE_WINDOW) {
            return;
        }
        self.throttled_at = Some(now);
        self.rate = (self.rate / 2.0).max(RATE_MIN.min(self.most));
        // Empty the bucket, so that the next requests are not sent in a burst.
        self.bucket.charge(BURST.saturating_sub(self.bucket.used(now.into_std())), now.into_std());
    }

    fn recover(&mut self, now: Instant) {
        let share = now.saturating_duration_since(self.counted).as_secs_f64() / RECOVERY.as_secs_f64();
        self.rate = (self.rate + self.most * share).min(self.most);
        self.counted = self.counted.max(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// The number of requests that are sent within a time, if one is ready every millisecond.
    fn sent_within(limiter: &mut AdaptiveRateLimiter, from: Instant, time: Duration) -> usize {
        let mut next = from;
        let mut gone = 0;
        while next < from + time {
            next += limiter.take(next).max(Duration::from_millis(1));
            gone += 1;
        }
        gone
    }

    #[test]
    fn a_burst_goes_at_once_and_the_rest_evenly() {
        let now = Instant::now();
        let mut limiter = AdaptiveRateLimiter::new(10, now);
        let waits: Vec<u128> = (0..13).map(|_| limiter.take(now).as_millis()).collect();
        assert_eq!(waits[..10], [0; 10]);
        assert_eq!(waits[10..], [100, 200, 300]);
        let later = now + Duration::from_secs(60);
        assert_eq!(
            (0..10).map(|_| limiter.take(later).as_millis()).sum::<u128>(),
            0,
            "no more than a burst is saved"
        );
        assert_eq!(limiter.take(later).as_millis(), 100);
    }

    #[test]
    fn every_sign_halves_the_rate_and_time_brings_it_back() {
        let now = Instant::now();
        let mut limiter = AdaptiveRateLimiter::new(400, now);
        for _ in 0..100 {
            limiter.record_throttling(now);
        }
        let gone = sent_within(&mut limiter, now, SECOND / 10);
        assert!((18..=24).contains(&gone), "one sign, 200 a second and nothing saved: {gone} in 100 ms");
        let later = now + 60 * SECOND;
        assert!((395..=405).contains(&(0..400).filter(|_| limiter.take(later).is_zero()).count()));
    }

    #[test]
    fn under_steady_throttling_it_gets_on_slowly() {
        let start = Instant::now();
        let mut limiter = AdaptiveRateLimiter::new(500, start);
        let mut now = start;
        let mut seconds = Vec::new();
        for _ in 0..30 {
            limiter.record_throttling(now);
            seconds.push(sent_within(&mut limiter, now, SECOND));
            now += SECOND;
        }
        assert!(seconds[8..].iter().all(|gone| (15..=45).contains(gone)), "{seconds:?}");
        let mut slow = AdaptiveRateLimiter::new(2, start);
        slow.record_throttling(start);
        assert_eq!(
            slow.rate.to_bits(),
            2.0_f64.to_bits(),
            "the minimum does not raise a lower configured rate"
        );
    }
}
