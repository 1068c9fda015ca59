//! Scenario files for bulk transfers: the parameters, and the thresholds that the results must meet.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::{Backlog, CatchUp, Figures, NewSite, Outcome, SlowLine};
use crate::network::geography::{Geography, REGIONS_MAX};
use crate::report::verdict;
use crate::scenario::files::{self, BadInput, default, within};

/// One file.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BulkFile {
    /// The name of the scenario.
    pub name: String,
    /// Number of 1 KiB transactions that one peer must catch up on; 0: instead, all peers fetch large bodies
    /// from one.
    #[serde(default)]
    pub away: usize,
    /// If set, `others` shops exchange a backlog with an office, each over its own line.
    #[serde(default)]
    pub backlog: Option<Backlog>,
    /// Number of peers besides the observed one, 1 to 1,000.
    pub others: usize,
    /// Number of 1 MiB bodies that these peers fetch, 1 to 1,000.
    #[serde(default = "default::<_, 1>")]
    pub bodies: usize,
    /// With two or more regions, all peers of the last one must catch up.
    #[serde(default)]
    pub geography: Geography,
    /// One-way delay of every link, ms, unless there are regions.
    #[serde(default = "default::<_, 60>")]
    pub delay_ms: f64,
    /// Uplink bandwidth of a peer, Mbit/s; 0: unlimited.
    #[serde(default)]
    pub mbps: u64,
    /// Maximum observation time, s.
    pub watched_s: u64,
    /// Upper limits, by metric name.
    #[serde(default)]
    pub most: BTreeMap<String, f64>,
    /// Lower limits, by metric name.
    #[serde(default)]
    pub least: BTreeMap<String, f64>,
}

/// The results of one scenario file.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// The name of the scenario.
    pub name: String,
    /// Metrics by name.
    pub figures: Figures,
    /// One message for each missed threshold.
    pub missed: Vec<String>,
    /// Hash over the trace.
    pub trace: String,
}

/// Reads scenario files. A directory stands for its `.yaml` files, sorted by name.
pub fn read(paths: &[PathBuf]) -> Result<Vec<BulkFile>, BadInput> {
    files::read(paths, |text| {
        let file: BulkFile = files::parse(text)?;
        within("others", file.others as f64, 1.0, 1_000.0)?;
        within("away", file.away as f64, 0.0, 1_000_000.0)?;
        within("geography.regions", file.geography.regions.into(), 0.0, REGIONS_MAX as f64)?;
        within("bodies", file.bodies as f64, 1.0, 1_000.0)?;
        within("delayMs", file.delay_ms, 0.1, 10_000.0)?;
        within("mbps", file.mbps as f64, 0.0, 1_000_000.0)?;
        within("watchedS", file.watched_s as f64, 1.0, 3_600.0)?;
        file.backlog.iter().try_for_each(Backlog::check)?;
        Ok(vec![file])
    })
}

impl BulkFile {
    /// Runs the scenario and compares the results with its thresholds.
    pub fn run(&self) -> Report {
        let delay_ms = self.delay_ms;
        let through_wire = false;
        let bandwidth_bps = self.mbps * 1_000_000;
        let lasts = self.watched_s * 1_000_000;
        let Outcome { figures, trace } = if let Some(backlog) = &self.backlog {
            backlog.run(self.others, delay_ms, lasts)
        } else if self.away > 0 && self.geography.regions > 1 {
            NewSite { peers: self.others + 1, geography: self.geography, history: self.away, most: lasts }
                .run()
        } else if self.away > 0 {
            let peers = self.others + 1;
            let gap = self.away;
            let body_bytes = 1024;
            let live_every = 50_000;
            let most = lasts;
            CatchUp { peers, gap, body_bytes, delay_ms, bandwidth_bps, live_every, most, through_wire }.run()
        } else {
            let links = self.others;
            let bodies = self.bodies;
            let body_bytes = 1 << 20;
            SlowLine { links, bodies, body_bytes, bandwidth_bps, delay_ms, lasts, through_wire }.run()
        };
        let judged =
            |bars: &BTreeMap<String, f64>, word: &str, holds: fn(&f64, &f64) -> bool| -> Vec<String> {
                let value = |name: &str| figures.get(name).copied().unwrap_or(f64::NAN);
                let missed = bars.iter().filter(|(name, bar)| !holds(&value(name), bar));
                missed.map(|(name, bar)| format!("{name} is {:.1}, {word} {bar}", value(name))).collect()
            };
        let missed =
            [judged(&self.most, "at most", f64::le), judged(&self.least, "at least", f64::ge)].concat();
        Report { name: self.name.clone(), figures, missed, trace }
    }
}

/// The results of all scenario files.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub struct Reports(pub Vec<Report>);

impl fmt::Display for Reports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Report { name, figures, missed, trace } in &self.0 {
            writeln!(f, "{name}: {}", verdict(missed, "met"))?;
            for (figure, value) in figures {
                writeln!(f, "  {figure:<20} {value:>10.1}")?;
            }
            writeln!(f, "  {:<20} {trace}", "trace")?;
        }
        Ok(())
    }
}
