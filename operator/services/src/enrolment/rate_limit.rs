//! Limits how often one IP address may connect to the enrolment server or send it a request.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use sorcha_rate_limit::{RateLimit, address_key};
use tokio::time::Instant;

/// Maximum number of tracked addresses (guess), about 64 bytes each. The one whose allowance is full again
/// soonest is evicted.
const ADDRESSES_MAX: usize = 8_192;

#[derive(Debug)]
pub(super) struct RateLimiter {
    burst: u32,
    interval: Duration,
    by_address: HashMap<IpAddr, RateLimit>,
}

impl RateLimiter {
    pub(super) fn new(burst: u32, interval: Duration) -> Self {
        Self { burst, interval, by_address: HashMap::new() }
    }

    /// Counts one request; the error is the time to wait.
    pub(super) fn take(&mut self, source: IpAddr, now: Instant) -> Result<(), Duration> {
        let key = address_key(source);
        let now = now.into_std();
        if self.by_address.len() >= ADDRESSES_MAX && !self.by_address.contains_key(&key) {
            self.by_address.retain(|_, limit| !limit.used(now).is_zero());
            let quietest =
                self.by_address.iter().min_by_key(|(_, limit)| limit.used(now)).map(|(key, _)| *key);
            if let Some(quietest) = quietest.filter(|_| self.by_address.len() >= ADDRESSES_MAX) {
                self.by_address.remove(&quietest);
            }
        }
        let limit = self.by_address.entry(key).or_insert_with(|| RateLimit::new(Duration::ZERO, now));
        limit.try_take(self.interval, self.interval * self.burst, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_has_its_own_allowance() {
        let now = Instant::now();
        let mut limiter = RateLimiter::new(3, Duration::from_secs(2));
        let [one, other]: [IpAddr; 2] = ["192.0.2.1", "192.0.2.2"].map(|it| it.parse().unwrap());
        for _ in 0..3 {
            assert_eq!(limiter.take(one, now), Ok(()));
        }
        assert_eq!(limiter.take(one, now), Err(Duration::from_secs(2)));
        assert_eq!(limiter.take(other, now), Ok(()));
        assert_eq!(limiter.take(one, now + Duration::from_secs(2)), Ok(()), "refusals cost nothing");
        assert!(limiter.take(one, now + Duration::from_secs(2)).is_err());
        let [a, b]: [IpAddr; 2] = ["2001:db8::1", "2001:db8::2:3"].map(|it| it.parse().unwrap());
        assert_eq!(address_key(a), address_key(b));
    }

    #[test]
    fn the_number_of_stored_addresses_is_bounded() {
        let now = Instant::now();
        let mut limiter = RateLimiter::new(3, Duration::from_secs(2));
        for number in 0..ADDRESSES_MAX as u32 + 100 {
            limiter.take(IpAddr::V4(number.into()), now).unwrap();
        }
        assert_eq!(limiter.by_address.len(), ADDRESSES_MAX);
    }
}
