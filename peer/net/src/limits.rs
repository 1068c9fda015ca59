//! A rate limit or a concurrency limit for each of many keys (a peer, a source address).

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use sorcha_rate_limit::{RateLimit, address_key};

/// Keys of one rate limit, about 64 bytes each. Further keys are not rate-limited; only the handshake queue
/// bounds their connections.
const KEYS_MAX: usize = 65_536;

#[derive(Debug)]
pub(crate) struct KeyedRateLimit<K> {
    /// The time in which one use refills.
    interval: Duration,
    burst: Duration,
    keys: Mutex<RateLimits<K>>,
}

#[derive(Debug)]
struct RateLimits<K> {
    by_key: HashMap<K, RateLimit>,
    last_cleanup: Option<Instant>,
}

/// One use of a key's rate limit.
#[derive(Debug)]
pub(crate) struct RateCharge<K> {
    key: K,
    limit: Arc<KeyedRateLimit<K>>,
    is_refunded: AtomicBool,
}

impl<K: Eq + Hash> RateCharge<K> {
    /// Does not count this use after all. Further calls have no effect.
    pub(crate) fn refund(&self) {
        if self.is_refunded.swap(true, Ordering::AcqRel) {
            return;
        }
        if let Some(limit) = self.limit.keys.lock().by_key.get_mut(&self.key) {
            limit.refund(self.limit.interval);
        }
    }
}

impl<K: Eq + Hash + Clone> KeyedRateLimit<K> {
    pub(crate) fn new(interval: Duration, burst: u32) -> Arc<Self> {
        let keys = Mutex::new(RateLimits { by_key: HashMap::new(), last_cleanup: None });
        Arc::new(Self { interval, burst: interval * burst, keys })
    }

    /// `None` if the key has used up its burst; such a call is not charged.
    pub(crate) fn try_take(self: &Arc<Self>, key: K, now: Instant) -> Option<RateCharge<K>> {
        let mut keys = self.keys.lock();
        let RateLimits { by_key, last_cleanup } = &mut *keys;
        if by_key.len() >= KEYS_MAX && last_cleanup.is_none_or(|at| now >= at + self.burst) {
            by_key.retain(|_, limit| !limit.used(now).is_zero());
            *last_cleanup = Some(now);
        }
        if by_key.len() < KEYS_MAX || by_key.contains_key(&key) {
            let limit = by_key.entry(key.clone()).or_insert_with(|| RateLimit::new(Duration::ZERO, now));
            limit.try_take(self.interval, self.burst, now).ok()?;
        }
        drop(keys);
        Some(RateCharge { key, limit: Arc::clone(self), is_refunded: AtomicBool::new(false) })
    }
}

type PermitCounts<K> = Arc<Mutex<BTreeMap<K, usize>>>;

/// A semaphore for each key. Keys without a permit take no memory.
#[derive(Debug)]
pub(crate) struct KeyedSemaphore<K: Ord> {
    held: PermitCounts<K>,
    permits_max: usize,
}

/// A permit of a `KeyedSemaphore`, released when it is dropped.
#[derive(Debug)]
pub(crate) struct KeyedPermit<K: Ord> {
    key: K,
    held: PermitCounts<K>,
}

impl<K: Ord + Clone> KeyedSemaphore<K> {
    pub(crate) fn new(permits_max: usize) -> Self {
        Self { held: PermitCounts::default(), permits_max }
    }

    pub(crate) fn try_acquire(&self, key: &K) -> Option<KeyedPermit<K>> {
        let mut held = self.held.lock();
        let count = held.entry(key.clone()).or_default();
        if *count >= self.permits_max {
            return None;
        }
        *count += 1;
        Some(KeyedPermit { key: key.clone(), held: Arc::clone(&self.held) })
    }
}

impl<K: Ord> Drop for KeyedPermit<K> {
    fn drop(&mut self) {
        let mut held = self.held.lock();
        if let Some(count) = held.get_mut(&self.key) {
            *count -= 1;
            if *count == 0 {
                held.remove(&self.key);
            }
        }
    }
}

/// The key of a source address. `None` for this machine, where many peers may start at once.
pub(crate) fn source_network(address: IpAddr) -> Option<IpAddr> {
    (!address.to_canonical().is_loopback()).then(|| address_key(address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_used_rate_limit_refills_in_time_or_by_a_refund() {
        let limit = KeyedRateLimit::new(Duration::from_secs(2), 3);
        let now = Instant::now();
        let takes = |key, ms| limit.try_take(key, now + Duration::from_millis(ms)).is_some();
        assert!((0..3).all(|_| takes("one", 0)));
        assert!(!takes("one", 0) && !takes("one", 1_999) && takes("two", 0));
        let charge = limit.try_take("one", now + Duration::from_secs(2)).expect("refusals are not charged");
        assert!(!takes("one", 2_000));
        charge.refund();
        charge.refund();
        assert!(takes("one", 2_000) && !takes("one", 2_000), "refunded once");
    }

    #[test]
    fn keys_with_a_full_burst_are_removed() {
        let limit = KeyedRateLimit::new(Duration::from_secs(1), 3);
        let now = Instant::now();
        assert!((0..2 * KEYS_MAX).all(|key| limit.try_take(key, now).is_some()));
        assert_eq!(limit.keys.lock().by_key.len(), KEYS_MAX);
        assert!(limit.try_take(usize::MAX, now + Duration::from_secs(4)).is_some());
        assert_eq!(limit.keys.lock().by_key.len(), 1);
    }

    #[test]
    fn each_key_has_its_own_permits_and_gets_them_back() {
        let semaphore = KeyedSemaphore::new(2);
        let first = semaphore.try_acquire(&"one");
        let second = semaphore.try_acquire(&"one");
        assert!(first.is_some() && second.is_some() && semaphore.try_acquire(&"one").is_none());
        let other = semaphore.try_acquire(&"two");
        assert!(other.is_some());
        drop(first);
        assert!(semaphore.try_acquire(&"one").is_some());
        drop((second, other));
        assert!(semaphore.held.lock().is_empty());
    }

    #[test]
    fn a_source_is_a_host_or_a_site() {
        let of = |text: &str| source_network(text.parse().unwrap()).map(|address| address.to_string());
        assert_eq!(of("192.0.2.7").as_deref(), Some("192.0.2.7"));
        assert_eq!(of("::ffff:192.0.2.7").as_deref(), Some("192.0.2.7"));
        assert_eq!(of("2001:db8:1:2:3:4:5:6").as_deref(), Some("2001:db8:1:2::"));
        assert_eq!((of("127.0.0.1"), of("::1")), (None, None));
    }
}
