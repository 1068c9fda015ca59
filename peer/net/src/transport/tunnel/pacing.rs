//! Decides how many calls the client of a tunnel makes at a time, and how far apart.

use std::time::Duration;

use tokio::time::Instant;

use super::protocol::{CALLS_MAX, SPACING_MAX};
use super::throughput::Throughput;

/// After a failure, the limit on calls rises by one in this time (guess).
const RECOVERY_STEP: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct CallPacing {
    pub(super) upload: Throughput,
    pub(super) download: Throughput,
    /// `calls_max` of the server's last answer.
    pub(super) granted_calls: usize,
    /// When a pipelined call last failed, and the limit from then on. A proxy may allow only a few
    /// connections.
    reduced: Option<(Instant, usize)>,
    shortest_call: Option<Duration>,
}

impl CallPacing {
    pub(super) fn record_call_time(&mut self, time: Duration) {
        self.shortest_call = Some(self.shortest_call.map_or(time, |shortest| shortest.min(time)));
    }

    pub(super) fn record_failure(&mut self) {
        self.reduced = Some((Instant::now(), self.calls_max() / 2));
    }

    /// The limit of each direction, at least 1.
    pub(super) fn calls_max(&self) -> usize {
        let recovered = |(since, calls): (Instant, usize)| {
            calls + since.elapsed().div_duration_f64(RECOVERY_STEP) as usize
        };
        self.reduced.map_or(CALLS_MAX, recovered).min(self.granted_calls).clamp(1, CALLS_MAX)
    }

    /// Calls at a time in each direction. The busier direction decides, because the other one carries the
    /// link's acknowledgements.
    pub(super) fn calls(&self) -> usize {
        self.upload.useful_calls().max(self.download.useful_calls()).min(self.calls_max())
    }

    /// Spreads the calls over a round trip. Otherwise a few small writes would use them all, and the next
    /// write would wait a round trip.
    pub(super) fn spacing(&self) -> Duration {
        let spacing = self.shortest_call.unwrap_or_default() / self.calls() as u32;
        // Timers count whole milliseconds, and would slow down a tunnel on a LAN.
        Duration::from_millis(spacing.min(SPACING_MAX).as_millis() as u64)
    }
}
