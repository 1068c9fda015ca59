//! Delays the next dial after a failed one: exponential backoff with jitter, for each address or peer.
//!
//! A peer that is *cut off* has no link to the wider network. It shortens its waits (`cut_off_wait_max`).

use std::time::Duration;

use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use crate::types::Time;

/// First wait after a failed dial: a network whose processes start together is linked well within 3 s. Guess.
const RETRY_MIN: Duration = Duration::from_millis(200);
/// Longest wait: a peer that comes back is dialled within half a minute. Guess.
const RETRY_MAX: Duration = Duration::from_secs(30);
/// Longest initial wait for a bootstrap address. When a whole network starts at once, DNS names appear
/// seconds after the peers that resolve them (Kubernetes caches "no such name" for 5 s).
const INITIAL_RETRY_MAX: Duration = Duration::from_secs(2);
/// Number of failures for which `INITIAL_RETRY_MAX` applies: about half a minute.
const INITIAL_FAILURES: u32 = 18;
/// Doublings until `RETRY_MAX` is reached for certain.
const DOUBLINGS_MAX: u32 = 8;
/// Longest total wait in which a peer that is cut off tries all addresses of a member. Guess: submissions
/// wait for that link.
const CUT_OFF_ROUND: Duration = Duration::from_secs(4);
/// Lengthens `CUT_OFF_ROUND` in a larger network, so that all peers together dial one address about twice a
/// second. Guess.
const CUT_OFF_ROUND_PER_PEER: Duration = Duration::from_millis(500);

/// The longest wait of a peer that is cut off, after a dial was not answered. `addresses` is the number of
/// addresses of the remote peer. They are tried in turn, so the total wait (`CUT_OFF_ROUND`) is divided among
/// them.
pub(crate) fn cut_off_wait_max(network_size: usize, addresses: usize) -> Duration {
    CUT_OFF_ROUND.max(CUT_OFF_ROUND_PER_PEER * network_size as u32) / addresses.max(1) as u32
}

/// The backoff of one address or peer.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Retry {
    /// Consecutive failures.
    pub(crate) failures: u32,
    /// The earliest next attempt.
    pub(crate) next: Time,
}

impl Retry {
    /// Records a failure. The backoff doubles, and the next attempt waits for a random time between half and
    /// all of it.
    pub(crate) fn failed(&mut self, now: Time, rng: &mut ChaCha8Rng) {
        self.wait(RETRY_MAX, now, rng);
    }

    /// As [`Retry::failed`], with short waits for the first half minute. Used for bootstrap addresses.
    pub(crate) fn failed_with_short_waits(&mut self, now: Time, rng: &mut ChaCha8Rng) {
        self.wait(if self.failures < INITIAL_FAILURES { INITIAL_RETRY_MAX } else { RETRY_MAX }, now, rng);
    }

    fn wait(&mut self, most: Duration, now: Time, rng: &mut ChaCha8Rng) {
        let doubled = RETRY_MIN.saturating_mul(1 << self.failures.min(DOUBLINGS_MAX)).min(most);
        self.failures = self.failures.saturating_add(1);
        let jitter = rng.random_range(0..=doubled.as_micros() as u64 / 2);
        self.next = now + doubled / 2 + Duration::from_micros(jitter);
    }

    /// Blocks attempts until `next`, regardless of the failure count.
    pub(crate) fn hold_until(&mut self, next: Time) {
        self.next = self.next.max(next);
    }

    /// Allows one attempt now if the last one failed. If that fails too, the waits go on growing.
    pub(crate) fn end_backoff(&mut self, now: Time) {
        if self.failures > 0 {
            self.next = self.next.min(now);
        }
    }

    /// As [`Retry::end_backoff`], but the waits start short again.
    pub(crate) fn restart_backoff(&mut self, now: Time) {
        self.end_backoff(now);
        self.failures = self.failures.min(1);
    }

    /// Halves the wait after a failure until it is at most `most`. Halving keeps the jitter.
    pub(crate) fn shorten_backoff(&mut self, most: Duration, now: Time) {
        while self.failures > 0 && self.next > now + most {
            self.next = now + self.next.since(now) / 2;
        }
    }

    /// Clears the backoff after a success, or when new information suggests that a dial may work.
    pub(crate) fn reset(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn waits_double_up_to_the_cap_and_vary() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut retry = Retry::default();
        let mut waits = Vec::new();
        for _ in 0..12 {
            retry.failed(Time::ZERO, &mut rng);
            waits.push(retry.next.since(Time::ZERO));
        }
        assert!(waits[0] >= RETRY_MIN / 2 && waits[0] <= RETRY_MIN, "{:?}", waits[0]);
        assert!(waits.iter().all(|wait| *wait <= RETRY_MAX));
        assert!(waits[11] >= RETRY_MAX / 2);
        assert_ne!(waits[10], waits[11]);
    }

    #[test]
    fn the_wait_when_cut_off_is_shared_by_the_addresses_and_grows_with_the_network() {
        let wait = |(peers, addresses)| cut_off_wait_max(peers, addresses).as_secs();
        assert_eq!([(3, 1), (3, 2), (1_000, 2)].map(wait), [4, 2, 250]);
    }

    #[test]
    fn shortened_waits_of_many_peers_are_spread_evenly() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut per_half_second = [0; 9];
        for _ in 0..10_000 {
            let mut retry = Retry { failures: 99, next: Time::ZERO };
            retry.failed(Time::ZERO, &mut rng);
            retry.shorten_backoff(CUT_OFF_ROUND, Time::ZERO);
            per_half_second[retry.next.since(Time::ZERO).as_millis() as usize / 500] += 1;
        }
        assert!(per_half_second.iter().all(|dials| *dials < 3_000), "{per_half_second:?}");
    }

    #[test]
    fn a_configured_address_is_tried_every_other_second_for_half_a_minute() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut retry = Retry::default();
        let mut now = Time::ZERO;
        while retry.failures < INITIAL_FAILURES {
            retry.failed_with_short_waits(now, &mut rng);
            assert!(retry.next.since(now) <= INITIAL_RETRY_MAX);
            now = retry.next;
        }
        assert!(now > Time::ZERO + Duration::from_secs(18), "{now:?}");
        retry.failed_with_short_waits(now, &mut rng);
        assert!(retry.next.since(now) >= RETRY_MAX / 2);
    }
}
