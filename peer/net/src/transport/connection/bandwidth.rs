//! Limits how many bytes a second this peer exchanges with all remote peers together.
//!
//! Each direction has one `ByteRate` that all connections share. A connection's `Throttle` charges it after each read or write, and sleeps
//! before the next one if the rate is exceeded.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use sorcha_rate_limit::RateLimit;
use tokio::time::Sleep;

/// The largest single write, so that a slow limit delays an urgent frame little: 60 ms at 256 KiB a second.
const PART_BYTES_MAX: usize = 16 * 1024;
/// Unused bandwidth that may be used later. Guess: no person notices the burst.
const BURST: Duration = Duration::from_millis(100);

/// The limits that all connections share. A direction without a rate is unlimited.
#[derive(Debug)]
pub(crate) struct BandwidthLimits {
    pub(super) upload: Option<Arc<ByteRate>>,
    pub(super) download: Option<Arc<ByteRate>>,
}

impl BandwidthLimits {
    /// Both rates are in bytes a second.
    pub(crate) fn new(upload: Option<u64>, download: Option<u64>) -> Self {
        Self { upload: upload.map(ByteRate::new), download: download.map(ByteRate::new) }
    }
}

/// One direction of all connections.
#[derive(Debug)]
pub(super) struct ByteRate {
    bytes_per_second: f64,
    used: Mutex<RateLimit>,
}

impl ByteRate {
    fn new(bytes_per_second: u64) -> Arc<Self> {
        let used = Mutex::new(RateLimit::new(Duration::ZERO, Instant::now()));
        Arc::new(Self { bytes_per_second: bytes_per_second.max(1) as f64, used })
    }

    /// Counts transferred bytes. Returns how long the connection has to wait before it transfers more.
    fn charge(&self, bytes: usize, now: Instant) -> Duration {
        let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second);
        self.used.lock().take(cost, BURST, now)
    }
}

/// One direction of one connection.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// Unlimited without it.
    pub(super) rate: Option<Arc<ByteRate>>,
    wait: Option<Pin<Box<Sleep>>>,
}

impl Throttle {
    /// Ready when the connection may transfer more.
    pub(super) fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Some(wait) = &mut self.wait {
            ready!(wait.as_mut().poll(context));
            self.wait = None;
        }
        Poll::Ready(())
    }

    /// Counts transferred bytes.
    pub(super) fn transferred(&mut self, bytes: usize) {
        let wait = self.rate.as_ref().map_or(Duration::ZERO, |rate| rate.charge(bytes, Instant::now()));
        if !wait.is_zero() {
            self.wait = Some(Box::pin(tokio::time::sleep(wait)));
        }
    }

    /// The part of `bytes` that the next write may take.
    pub(super) fn part<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        if self.rate.is_some() { &bytes[..bytes.len().min(PART_BYTES_MAX)] } else { bytes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_share_a_rate() {
        let (rate, now) = (ByteRate::new(100_000), Instant::now());
        assert_eq!(rate.charge(10_000, now), Duration::ZERO, "a burst of a tenth of a second");
        assert_eq!(rate.charge(50_000, now), Duration::from_millis(500));
        assert_eq!(
            rate.charge(10_000, now),
            Duration::from_millis(600),
            "another connection waits behind it"
        );
        assert_eq!(rate.charge(10_000, now + Duration::from_secs(2)), Duration::ZERO);
    }
}
