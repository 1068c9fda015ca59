//! Results of the `reach` scenario files, aggregated over seeds: one line per cell as text, or all data as
//! JSON or YAML. A cell is one scenario at one network size and one delay; its thresholds are called "bars".

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use super::cells::Bars;
use super::reach::Reach;
use super::reach::report::ReachReport;
use crate::report::{mebibytes, verdict};

/// A metric aggregated over seeds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Over {
    /// The median over the seeds (the worse of the two middle values).
    pub median: f64,
    /// The value of the worst seed.
    pub worst: f64,
}

impl Over {
    fn most(values: impl Iterator<Item = f64>) -> Self {
        let mut sorted: Vec<f64> = values.collect();
        sorted.sort_unstable_by(f64::total_cmp);
        Self {
            median: sorted.get(sorted.len() / 2).copied().unwrap_or(0.0),
            worst: sorted.last().copied().unwrap_or(0.0),
        }
    }

    /// Aggregates a metric for which lower is worse.
    fn least(values: impl Iterator<Item = f64>) -> Self {
        let turned = Self::most(values.map(|value| -value));
        Self { median: -turned.median, worst: -turned.worst }
    }
}

/// The results of one cell.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CellReport {
    /// The name of the condition.
    pub name: String,
    /// The parameters of the first seed's run.
    pub conditions: Reach,
    /// How many runs.
    pub seeds: usize,
    /// The thresholds that the cell must meet.
    pub bars: Bars,
    /// One message for each missed threshold.
    pub missed: Vec<String>,
    /// Metrics by name, aggregated over the seeds.
    #[serde(flatten)]
    pub figures: BTreeMap<&'static str, Over>,
    /// Peak memory of the process up to the end of the cell's runs, bytes.
    pub memory_peak_bytes: u64,
    /// Share of live peers reached over time, for the first seed: (ms, share).
    pub reach_over_time: Vec<(f64, f64)>,
    pub runs: Vec<ReachReport>,
}

impl CellReport {
    /// Aggregates the runs of one cell.
    pub fn of(name: &str, bars: Bars, runs: Vec<ReachReport>) -> Self {
        let most = |figure: fn(&ReachReport) -> f64| Over::most(runs.iter().map(figure));
        let least = |figure: fn(&ReachReport) -> f64| Over::least(runs.iter().map(figure));
        let figures = BTreeMap::from([
            // Time to 90 % of the live peers, over a run's transactions.
            ("p50Ms", most(|run| run.reach_90_ms.p50)),
            ("p95Ms", most(|run| run.reach_90_ms.p95)),
            ("p99Ms", most(|run| run.reach_90_ms.p99)),
            ("maxMs", most(|run| run.reach_90_ms.max)),
            // Time to the last live peer, over the transactions that reached it.
            ("lastP50Ms", most(|run| run.reach_last_ms.p50)),
            ("lastP95Ms", most(|run| run.reach_last_ms.p95)),
            ("lastP99Ms", most(|run| run.reach_last_ms.p99)),
            ("lastMaxMs", most(|run| run.reach_last_ms.max)),
            ("overDirect", most(|run| run.reach_90_ms.p95 / run.direct_90_ms.p95.max(0.001))),
            ("copiesBetweenRegions", most(|run| run.copies_between_regions)),
            ("copiesSent", most(|run| run.copies_sent)),
            ("copiesArrived", most(|run| run.copies_arrived)),
            ("copiesOfOrigin", most(|run| run.copies_of_origin)),
            ("noticeFrames", most(|run| run.notice_frames)),
            ("noticeBytes", most(|run| run.notice_bytes)),
            ("wirePerBodyByte", most(|run| run.wire_per_body_byte)),
            ("hopsMean", most(|run| run.hops_mean)),
            ("hopsMax", most(|run| f64::from(run.hops_max))),
            ("egressFramesMax", most(|run| run.egress_frames_max as f64)),
            ("saved", least(|run| run.saved)),
            ("linksMean", most(|run| run.links_mean)),
            ("reach3S", least(|run| run.reach_3_s)),
            ("reachRepaired", least(|run| run.reach_repaired)),
            ("realS", most(|run| run.real_s)),
        ]);
        Self {
            name: name.to_owned(),
            conditions: runs[0].conditions.clone(),
            seeds: runs.len(),
            bars,
            missed: Vec::new(),
            figures,
            memory_peak_bytes: runs.iter().map(|run| run.memory_peak_bytes).max().unwrap_or(0),
            reach_over_time: runs[0].reach_over_time.clone(),
            runs,
        }
    }

    /// One line, under [`HEADER`].
    pub fn line(&self) -> String {
        let c = &self.conditions;
        let met = match self.bars.p95_ms {
            Some(bar) => format!("met (<= {bar} ms, {} seeds)", self.seeds),
            None if self.bars == Bars::default() => "no bar".to_owned(),
            None => "met".to_owned(),
        };
        let verdict = verdict(&self.missed, &met);
        let median = |name: &str| self.figures[name].median;
        let worst = |name: &str| self.figures[name].worst;
        format!(
            "{:<36} {:>6} {:>4} | {:>5.0} {:>5.0}/{:<5.0} {:>5.0} {:>5.0} | {:>5.0} {:>5.0} {:>5.0} {:>5.0} | {:>5.2}/{:<5.2} {:>5.2} {:>6.2} \
             | {:>5.1} {:>5.0} | {:>4.2} {:>2.0} | {:>5.0} {:>5.1} | {:>8.4} {:>8.4} | {:>5.1} | {verdict}",
            self.name,
            c.peers,
            c.delay_ms,
            median("p50Ms"),
            median("p95Ms"),
            worst("p95Ms"),
            median("p99Ms"),
            worst("maxMs"),
            median("lastP50Ms"),
            median("lastP95Ms"),
            median("lastP99Ms"),
            worst("lastMaxMs"),
            median("copiesSent"),
            worst("copiesSent"),
            median("copiesArrived"),
            median("copiesOfOrigin"),
            median("noticeFrames"),
            median("noticeBytes"),
            median("hopsMean"),
            worst("hopsMax"),
            worst("egressFramesMax"),
            median("saved") * 100.0,
            worst("reach3S") * 100.0,
            worst("reachRepaired") * 100.0,
            worst("realS"),
        )
    }
}

/// The header of the table of cells.
pub const HEADER: &str = concat!(
    "                                      peers   ms | to 90 %, ms: p95 over     | to the last, ms         | copies, sent             | announce, \
     | hops    | most  saved | reach, % (worst)  | real  |\n",
    "condition                                        |   p50 seeds m/worst p99 max |   p50   p95   p99   max | m/worst   arrived origin \
     | frames, B | mean    |  sent     % |      3 s repaired |     s | bars"
);

/// All cells of a matrix.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MatrixReport {
    /// In the order of the files.
    pub cells: Vec<CellReport>,
    /// Total duration, s.
    pub real_s: f64,
    /// Peak memory of this process, bytes; 0 if the system does not report it.
    pub memory_peak_bytes: u64,
}

impl MatrixReport {
    /// Number of cells that miss a threshold.
    pub fn missed(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.missed.is_empty()).count()
    }
}

impl fmt::Display for MatrixReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(first) = self.cells.first() {
            let c = &first.conditions;
            writeln!(
                f,
                "One-way delay lognormal, sigma {}, the mean is in the column ms; bodies of {} B; median and worst over the seeds of a cell; \
                 most sent: frames of one peer for one transaction; saved: frames against flooding over the same links.",
                c.sigma, c.body_bytes
            )?;
        }
        writeln!(f, "{HEADER}")?;
        for cell in &self.cells {
            writeln!(f, "{}", cell.line())?;
        }
        writeln!(
            f,
            "{} cells, {} of them miss a bar; {:.0} s, at most {:.0} MiB",
            self.cells.len(),
            self.missed(),
            self.real_s,
            mebibytes(self.memory_peak_bytes)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_middle_and_the_worst_of_the_seeds() {
        let over = Over::most([3.0, 1.0, 2.0].into_iter());
        assert_eq!(over, Over { median: 2.0, worst: 3.0 });
        let over = Over::least([0.9, 1.0, 0.8].into_iter());
        assert_eq!(over, Over { median: 0.9, worst: 0.8 });
        assert_eq!(Over::most([4.0, 1.0].into_iter()), Over { median: 4.0, worst: 4.0 });
    }
}
