//! Computes the metrics of a `reach` run from the ledger (the run's raw statistics): how long transactions
//! took to reach the peers (`Spread`), and how many frames and bytes that cost (`Stretches`).

use std::collections::BTreeMap;

use crate::ledger::{Count, FRAME_OVERHEAD_BYTES, Journey, Kind, Ledger};
use crate::queue::Micros;

/// The deadline for the reach that docs/internals/benchmarks.md requires.
pub(super) const REACH_BY: Micros = 3_000_000;
/// Points of the picture of reach over time.
const PICTURE_POINTS: u64 = 60;

/// Frame counts summed over all measurement periods; each period covers one transaction.
#[derive(Debug, Default)]
pub(super) struct Stretches {
    sums: BTreeMap<Kind, Count>,
    count: u64,
    /// The most gossip frames that one peer sent in one period.
    pub(super) egress_max: u64,
}

impl Stretches {
    pub(super) fn add(&mut self, ledger: &Ledger) {
        for (kind, count) in &ledger.sent {
            self.sums.entry(*kind).or_default().add(*count);
        }
        self.count += 1;
        self.egress_max = ledger.egress.values().copied().fold(self.egress_max, u64::max);
    }

    /// An estimate of the bytes of all IP packets.
    pub(super) fn wire_bytes(&self) -> f64 {
        self.sums.values().map(|count| count.bytes + count.frames * FRAME_OVERHEAD_BYTES).sum::<u64>() as f64
    }

    /// Mean frames and bytes of these kinds per transaction.
    pub(super) fn per_transaction(&self, kinds: &[Kind]) -> (f64, f64) {
        let mut sum = Count::default();
        for count in kinds.iter().filter_map(|kind| self.sums.get(kind)) {
            sum.add(*count);
        }
        let stretches = self.count.max(1) as f64;
        (sum.frames as f64 / stretches, sum.bytes as f64 / stretches)
    }
}

/// Which peers held what when.
#[derive(Debug)]
pub(super) struct Spread {
    /// Time to 90 % of the audience, ms; for transactions that reached them.
    pub(super) most: Vec<f64>,
    /// Time to the last of the audience, ms; for transactions that reached it.
    pub(super) last: Vec<f64>,
    /// Transactions that had not reached their whole audience at the end.
    pub(super) incomplete: usize,
    /// Share of the pairs (transaction, peer of its audience) delivered within 3 s.
    pub(super) by_3_s: f64,
    /// The same at the end.
    pub(super) at_all: f64,
    /// Number of pairs (transaction, peer of its audience).
    pub(super) pairs: f64,
    /// The share of delivered pairs over time: (ms, share).
    pub(super) over_time: Vec<(f64, f64)>,
}

impl Spread {
    /// Computes the spread of transactions, each with its audience: the honest peers that had joined when it
    /// was submitted and are alive at the end.
    pub(super) fn of(samples: &[(&Journey, Vec<usize>)]) -> Self {
        let mut all = Vec::new();
        let mut most = Vec::new();
        let mut last = Vec::new();
        let mut incomplete = 0;
        let ms = |time: &Micros| *time as f64 / 1e3;
        for (journey, audience) in samples {
            let mut times: Vec<Micros> = audience.iter().filter_map(|peer| journey.time_to(*peer)).collect();
            times.sort_unstable();
            let nine_tenths = (audience.len() * 9).div_ceil(10).max(1);
            most.extend(times.get(nine_tenths - 1).map(ms));
            if times.len() == audience.len() {
                last.extend(times.last().map(ms));
            } else {
                incomplete += 1;
            }
            all.extend(times);
        }
        all.sort_unstable();
        let pairs = samples.iter().map(|(_, audience)| audience.len()).sum::<usize>().max(1) as f64;
        let share_by = |end: Micros| all.partition_point(|time| *time <= end) as f64 / pairs;
        // Plot until 99.9 % of the deliveries are done; the table covers the rest.
        let until = all.get(all.len().saturating_sub(1) * 999 / 1000).copied().unwrap_or(0).min(REACH_BY);
        let points = (0..=PICTURE_POINTS).map(|point| until * point / PICTURE_POINTS);
        Self {
            most,
            last,
            incomplete,
            by_3_s: share_by(REACH_BY),
            at_all: share_by(Micros::MAX),
            pairs,
            over_time: points.map(|at| (ms(&at), share_by(at))).collect(),
        }
    }
}
