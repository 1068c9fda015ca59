//! Limits how many bytes a second this peer exchanges with all remote peers together.
//!
//! Each direction has one `ByteRate` that all connections share. A connection's `Throttle` charges it after
//! each read or write, and sleeps before the next one if the rate is exceeded. Its `UploadGate` meanwhile
//! keeps frames in the send queue, where urgent ones can overtake.

use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use sorcha_rate_limit::RateLimit;
use tokio::time::Sleep;

/// One read or write takes at most this much of a limit's time, so that it delays an urgent frame on another
/// connection little. Guess.
const PART_TIME: Duration = Duration::from_millis(60);
/// Nearly one TCP segment: smaller writes would add many headers.
const PART_BYTES_MIN: usize = 1400;
/// One TLS record.
const PART_BYTES_MAX: usize = 16 * 1024;
/// What gRPC puts before each frame.
const FRAMING_BYTES: usize = 5;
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

    fn bytes_per_part(&self) -> usize {
        ((self.bytes_per_second * PART_TIME.as_secs_f64()) as usize).max(PART_BYTES_MIN)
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

    pub(super) fn transferred(&mut self, bytes: usize) {
        let wait = self.rate.as_ref().map_or(Duration::ZERO, |rate| rate.charge(bytes, Instant::now()));
        if !wait.is_zero() {
            self.wait = Some(Box::pin(tokio::time::sleep(wait)));
        }
    }

    /// How many of `wanted` bytes the next read or write may take.
    pub(super) fn part_len(&self, wanted: usize) -> usize {
        self.rate.as_ref().map_or(wanted, |rate| wanted.min(rate.bytes_per_part()).min(PART_BYTES_MAX))
    }
}

/// Stops a link with an upload limit from passing frames to HTTP/2 faster than they are written. HTTP/2 would
/// buffer hundreds of kilobytes, in order.
#[derive(Debug, Default)]
pub(crate) struct UploadGate {
    /// The gate is always open without it.
    unwritten_max: OnceLock<usize>,
    unwritten: AtomicUsize,
    link: AtomicWaker,
}

impl UploadGate {
    pub(super) fn enable(&self, rate: &ByteRate) {
        self.unwritten_max.get_or_init(|| rate.bytes_per_part());
    }

    /// The bytes that may wait in HTTP/2; `None` without an upload limit.
    pub(crate) fn unwritten_max(&self) -> Option<usize> {
        self.unwritten_max.get().copied()
    }

    /// Ready when the link may pass on another frame.
    pub(crate) fn poll_open(&self, context: &Context<'_>) -> Poll<()> {
        let Some(max) = self.unwritten_max() else { return Poll::Ready(()) };
        self.link.register(context.waker());
        if self.unwritten.load(Ordering::Acquire) < max { Poll::Ready(()) } else { Poll::Pending }
    }

    pub(crate) fn add_frame(&self, bytes: usize) {
        if self.unwritten_max().is_some() {
            self.unwritten.fetch_add(bytes + FRAMING_BYTES, Ordering::AcqRel);
        }
    }

    /// The written bytes include the framing of HTTP/2, so the count always returns to 0.
    pub(super) fn note_written(&self, bytes: usize) {
        if self.unwritten_max().is_some() {
            self.unwritten
                .update(Ordering::AcqRel, Ordering::Acquire, |unwritten| unwritten.saturating_sub(bytes));
            self.link.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_share_a_rate() {
        let rate = ByteRate::new(100_000);
        let now = Instant::now();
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
