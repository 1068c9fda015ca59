//! Sizes the calls of one direction of a tunnel by how many bytes have recently arrived.
//!
//! The receiver can use no byte of a call before it has the whole call. So a slow line needs small calls, and
//! a fast line with a long round trip needs many large ones at a time.

use std::time::Duration;

use tokio::time::Instant;

use super::protocol::SEGMENT_BYTES_MAX;

/// How long bytes count as recent. Guess: several of the longest round trips.
const HORIZON: Duration = Duration::from_secs(3);
/// The bytes in flight as a multiple of the recent ones. Measured: with 1, a tunnel takes 20 s to reach 10
/// Mbit/s at 600 ms.
const GROWTH: usize = 4;
/// 0.5 s at 32 kbit/s. Guess: in smaller segments, the headers of the calls would take a notable share.
const SEGMENT_BYTES_MIN: usize = 2 * 1024;
/// May always be in flight (docs/reference/protocol.md).
pub(super) const WINDOW_BYTES_MIN: usize = 14 * 1024;
/// Recent bytes that justify one more call at a time. Guess: heartbeats stay below it.
const BYTES_PER_CALL: usize = 6 * 1024;

#[derive(Debug)]
pub(super) struct Throughput {
    /// All bytes that have arrived.
    total: u64,
    /// The same bytes, each with a weight that decays exponentially over [`HORIZON`].
    recent: f64,
    updated: Instant,
}

impl Default for Throughput {
    fn default() -> Self {
        Self { total: 0, recent: 0.0, updated: Instant::now() }
    }
}

impl Throughput {
    /// Records that all bytes below this number have arrived.
    pub(super) fn record(&mut self, total: u64) {
        if total > self.total {
            let recent = self.recent_bytes() as f64 + (total - self.total) as f64;
            *self = Self { total, recent, updated: Instant::now() };
        }
    }

    fn recent_bytes(&self) -> usize {
        (self.recent * (-self.updated.elapsed().div_duration_f64(HORIZON)).exp()) as usize
    }

    /// No further segment leaves while this many bytes are in flight.
    pub(super) fn window_bytes(&self) -> u64 {
        (GROWTH * self.recent_bytes()).max(WINDOW_BYTES_MIN) as u64
    }

    /// The size of a full segment with one call at a time. With all recent bytes, each call would be larger
    /// than the last at any rate.
    pub(super) fn single_segment_bytes(&self) -> usize {
        (self.recent_bytes() * 2 / 3).clamp(WINDOW_BYTES_MIN, SEGMENT_BYTES_MAX)
    }

    /// The size of a full segment, so that the unacknowledged bytes are spread over all calls.
    pub(super) fn pipelined_segment_bytes(&self, unacknowledged: usize, calls_max: usize) -> usize {
        (unacknowledged.min(GROWTH * self.recent_bytes()) / calls_max)
            .max(self.recent_bytes() / (2 * calls_max))
            .clamp(SEGMENT_BYTES_MIN, self.single_segment_bytes())
    }

    /// How many calls at a time are worth their connections.
    pub(super) fn useful_calls(&self) -> usize {
        1 + self.recent_bytes() / BYTES_PER_CALL
    }
}
