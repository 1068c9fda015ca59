//! Rate limiting by the generic cell rate algorithm (ITU-T I.371), which behaves like a token bucket.
//!
//! Costs and bursts are given as the time that they take to refill. For ten requests a second with a burst of
//! 30, each request costs 100 ms and the burst is 3 s. The caller passes both with every call, so the rate
//! may change at any time.

use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

/// The state of one rate limit.
#[derive(Debug, Clone, Copy)]
pub struct RateLimit {
    /// When the whole burst is available again.
    full_at: Instant,
}

impl RateLimit {
    /// `used`: the part of the burst that is spent at the start.
    pub fn new(used: Duration, now: Instant) -> Self {
        Self { full_at: now + used }
    }

    /// The costs that have not refilled yet. If this is zero, the limit equals a new one and can be dropped.
    pub fn used(&self, now: Instant) -> Duration {
        self.full_at.saturating_duration_since(now)
    }

    /// How long the caller has to wait until `cost` fits into `burst`. Charges nothing.
    pub fn wait_for(&self, cost: Duration, burst: Duration, now: Instant) -> Duration {
        (self.used(now) + cost).saturating_sub(burst)
    }

    /// Charges `cost`, even if it exceeds the burst.
    pub fn charge(&mut self, cost: Duration, now: Instant) {
        self.full_at = self.full_at.max(now) + cost;
    }

    /// Charges `cost`, and returns how long the caller has to wait to stay within `burst`.
    pub fn take(&mut self, cost: Duration, burst: Duration, now: Instant) -> Duration {
        let wait = self.wait_for(cost, burst, now);
        self.charge(cost, now);
        wait
    }

    /// Charges `cost` only if the caller need not wait. The error is the time to wait.
    pub fn try_take(&mut self, cost: Duration, burst: Duration, now: Instant) -> Result<(), Duration> {
        let wait = self.wait_for(cost, burst, now);
        if !wait.is_zero() {
            return Err(wait);
        }
        self.charge(cost, now);
        Ok(())
    }

    /// Takes back a cost that was charged.
    pub fn refund(&mut self, cost: Duration) {
        self.full_at = self.full_at.checked_sub(cost).unwrap_or(self.full_at);
    }
}

/// The key under which a caller's address is limited. One host has 2^64 IPv6 addresses (RFC 4291 § 2.5.1), so
/// each /64 prefix counts as one address.
pub fn address_key(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COST: Duration = Duration::from_secs(1);
    const BURST: Duration = Duration::from_secs(3);

    #[test]
    fn a_long_pause_allows_one_burst_and_a_refusal_costs_nothing() {
        let mut limit = RateLimit::new(BURST, Instant::now());
        let now = Instant::now() + 100 * BURST;
        let answers = [(); 5].map(|()| limit.try_take(COST, BURST, now));
        assert_eq!(answers, [Ok(()), Ok(()), Ok(()), Err(COST), Err(COST)]);
        assert_eq!(limit.try_take(COST, BURST, now + COST), Ok(()));
    }

    #[test]
    fn waiting_callers_queue_up_and_a_refund_shortens_the_wait() {
        let now = Instant::now();
        let mut limit = RateLimit::new(2 * COST, now);
        assert_eq!([(); 3].map(|()| limit.take(COST, BURST, now)), [Duration::ZERO, COST, 2 * COST]);
        limit.refund(COST);
        assert_eq!(limit.wait_for(COST, BURST, now), 2 * COST);
    }

    #[test]
    fn the_addresses_of_one_host_have_one_key() {
        let key = |text: &str| address_key(text.parse().unwrap());
        assert_eq!(key("2001:db8:0:1::1"), key("2001:db8:0:1:ffff::2"));
        assert_ne!(key("2001:db8:0:1::1"), key("2001:db8::1"));
        assert_eq!(key("::ffff:192.0.2.1"), key("192.0.2.1"));
        assert_ne!(key("192.0.2.1"), key("192.0.2.2"));
    }
}
