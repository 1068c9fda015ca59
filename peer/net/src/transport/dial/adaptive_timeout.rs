//! A timeout that follows how long successful dials take, so that a busy machine is not taken for a blocked
//! transport.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// TCP sends a lost handshake segment again after 1 s, and after 2 s more (RFC 6298).
const TIMEOUT_MIN: Duration = Duration::from_secs(4);
const TIMEOUT_MAX: Duration = Duration::from_secs(12);
/// The timeout as a multiple of the mean duration of successful dials. Guess.
const TIMEOUT_FACTOR: u32 = 4;

/// The mean is smoothed as TCP smooths its round-trip time (RFC 6298 § 2).
#[derive(Debug, Default)]
pub(super) struct AdaptiveTimeout {
    mean_us: AtomicU64,
}

impl AdaptiveTimeout {
    /// Records how long a successful dial took. Of two concurrent calls one may be lost, which a mean
    /// tolerates.
    pub(super) fn record(&self, time: Duration) {
        let mean = self.mean_us.load(Ordering::Relaxed);
        let time = time.as_micros() as u64;
        self.mean_us.store(if mean == 0 { time } else { (7 * mean + time) / 8 }, Ordering::Relaxed);
    }

    /// The silence after which a dial fails. `connect_time` is how long its TCP connect took, which shows a
    /// long queue on the line.
    pub(super) fn after_connect(&self, connect_time: Duration) -> Duration {
        (connect_time * TIMEOUT_FACTOR).clamp(self.get(), TIMEOUT_MAX)
    }

    pub(super) fn get(&self) -> Duration {
        (Duration::from_micros(self.mean_us.load(Ordering::Relaxed)) * TIMEOUT_FACTOR)
            .clamp(TIMEOUT_MIN, TIMEOUT_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timeout_follows_the_time_of_dials_within_bounds() {
        let timeout = AdaptiveTimeout::default();
        assert_eq!(timeout.get(), TIMEOUT_MIN);
        assert_eq!(timeout.after_connect(Duration::from_millis(2_500)), Duration::from_secs(10));
        timeout.record(Duration::from_secs(2));
        assert_eq!(timeout.get(), Duration::from_secs(8));
        (0..99).for_each(|_| timeout.record(Duration::from_secs(60)));
        assert_eq!(timeout.get(), TIMEOUT_MAX);
        (0..99).for_each(|_| timeout.record(Duration::from_millis(1)));
        assert_eq!(timeout.get(), TIMEOUT_MIN);
    }
}
