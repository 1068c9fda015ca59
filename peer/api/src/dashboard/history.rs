//! Keeps the last hour of the peer's activity in memory, so that the dashboard's charts are full when the
//! page opens.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_node::telemetry::activity::ActivityTotals;
use sorcha_peer_node::telemetry::metrics::Metrics;
use sorcha_peer_node::telemetry::readiness::DRIVER_TIMEOUT;
use tokio::time::Instant;

/// The time between two readings. An hour then has about one sample for each pixel of a chart.
const INTERVAL: Duration = Duration::from_secs(10);
/// The readings at both ends of an hour's intervals, about 110 KiB. A further reading replaces the oldest.
const READINGS_MAX: usize = 3_600 / INTERVAL.as_secs() as usize + 1;

/// The peer's counters at one moment.
#[derive(Debug)]
struct Reading {
    at: Instant,
    totals: ActivityTotals,
    /// `None` if the main loop did not answer.
    outbox: Option<u64>,
}

/// The activity between two readings, as the page gets it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Sample {
    /// How long ago the interval ended. Unlike a time of day, an age stays right when a clock is wrong.
    age_ms: u64,
    submitted_per_second: f64,
    received_per_second: f64,
    sent_bytes_per_second: f64,
    received_bytes_per_second: f64,
    latency_median_ms: Option<f64>,
    latency_p95_ms: Option<f64>,
    outbox: Option<u64>,
}

impl Sample {
    fn between(earlier: &Reading, later: &Reading, now: Instant) -> Self {
        let seconds = later.at.duration_since(earlier.at).as_secs_f64();
        let rate = |counter: fn(&ActivityTotals) -> u64| {
            counter(&later.totals).saturating_sub(counter(&earlier.totals)) as f64 / seconds
        };
        let latency_ms =
            |share| later.totals.latency_since(&earlier.totals, share).map(|latency| latency * 1e3);
        Self {
            age_ms: now.duration_since(later.at).as_millis() as u64,
            submitted_per_second: rate(|totals| totals.submitted),
            received_per_second: rate(|totals| totals.received),
            sent_bytes_per_second: rate(|totals| totals.sent_bytes),
            received_bytes_per_second: rate(|totals| totals.received_bytes),
            latency_median_ms: latency_ms(0.5),
            latency_p95_ms: latency_ms(0.95),
            outbox: later.outbox,
        }
    }
}

/// A ring of readings. Clones share it.
#[derive(Debug, Clone, Default)]
pub(super) struct History {
    readings: Arc<Mutex<VecDeque<Reading>>>,
}

impl History {
    /// Takes readings until the future is dropped.
    pub(super) async fn record(self, node: NodeHandle, metrics: Metrics) {
        // No sample shows the outbox of the first reading.
        let mut outbox = None;
        loop {
            self.push(Reading { at: Instant::now(), totals: metrics.activity(), outbox });
            tokio::time::sleep(INTERVAL).await;
            let status = tokio::time::timeout(DRIVER_TIMEOUT, node.status()).await;
            outbox = status.ok().and_then(Result::ok).map(|status| status.outbox);
        }
    }

    fn push(&self, reading: Reading) {
        let mut readings = self.readings.lock();
        if readings.len() == READINGS_MAX {
            readings.pop_front();
        }
        readings.push_back(reading);
    }

    /// All samples, the oldest first.
    pub(super) fn samples(&self, now: Instant) -> Vec<Sample> {
        let readings = self.readings.lock();
        let intervals = readings.iter().zip(readings.iter().skip(1));
        intervals.map(|(earlier, later)| Sample::between(earlier, later, now)).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_last_hour_is_kept_as_rates() {
        let history = History::default();
        let start = Instant::now();
        for step in 0..=500_u32 {
            let count = u64::from(step);
            let totals = ActivityTotals {
                submitted: 5 * count,
                received: 10 * count,
                sent_bytes: 200 * count,
                received_bytes: 300 * count,
                latency_buckets: vec![(1.0, count), (f64::INFINITY, count)],
                recent_latency_max: 1.0,
            };
            history.push(Reading { at: start + INTERVAL * step, totals, outbox: Some(count) });
        }
        let samples = history.samples(start + INTERVAL * 500);
        assert_eq!((samples.len(), samples[0].age_ms), (360, 3_590_000));
        let newest = json!({
            "ageMs": 0,
            "submittedPerSecond": 0.5,
            "receivedPerSecond": 1.0,
            "sentBytesPerSecond": 20.0,
            "receivedBytesPerSecond": 30.0,
            "latencyMedianMs": 500.0,
            "latencyP95Ms": 950.0,
            "outbox": 500,
        });
        assert_eq!(json!(samples[359]), newest);
    }
}
