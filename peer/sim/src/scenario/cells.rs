//! Scenario files for `reach`: one condition, the sizes and delays it is measured at, and the thresholds
//! ("bars") it must meet.
//!
//! A file is a small matrix; each pair of a size and a delay is a cell, run with several seeds.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::files::{self, BadInput, default, within};
use super::reach::{Faults, MEMBERS_MAX, Reach};
use crate::network::geography::{Geography, REGIONS_MAX};
use crate::world::Settings;

/// One file.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct MatrixFile {
    /// The name of the condition.
    pub name: String,
    /// Numbers of peers, each 2 to 20,000.
    pub peers: Vec<usize>,
    /// Mean one-way delays, ms, each 0.1 to 10,000.
    pub delay_ms: Vec<f64>,
    /// Standard deviation of the delays' logarithm.
    #[serde(default = "sigma")]
    pub sigma: f64,
    /// Bandwidth of each peer in each direction, Mbit/s; 0: unlimited.
    #[serde(default)]
    pub mbps: u64,
    /// Whether connections have TCP's slow start.
    #[serde(default)]
    pub slow_start: bool,
    /// Whether uplinks send frames in the order in which they were written.
    #[serde(default)]
    pub buffered: bool,
    /// Transactions measured in each run.
    #[serde(default = "default::<_, 20>")]
    pub transactions: usize,
    /// Whether links exist from the start instead of being set up over the network.
    #[serde(default)]
    pub warm_start: bool,
    /// Whether peers send heartbeats on idle links and detect dead peers; always on with churn.
    #[serde(default)]
    pub heartbeat: bool,
    /// Transactions sent before the measurement, to warm up the peers' estimates.
    #[serde(default = "default::<_, 100>")]
    pub warm_up: usize,
    /// Length of each body, bytes.
    #[serde(default = "default::<_, 1024>")]
    pub body_bytes: usize,
    /// Time between two measured transactions, ms.
    #[serde(default = "default::<_, 1000>")]
    pub spacing_ms: u64,
    /// Runs of each cell, with seeds 1, 2, ...
    #[serde(default = "default::<_, 3>")]
    pub seeds: u64,
    /// Rounds of reconciliation waited for at the end.
    #[serde(default = "default::<_, 1>")]
    pub repair_rounds: u32,
    /// Members of the private register that the transactions go to; 0: an open register.
    #[serde(default)]
    pub members: usize,
    /// Where the peers are.
    #[serde(default)]
    pub geography: Geography,
    /// The faults to inject.
    #[serde(default)]
    pub faults: Faults,
    /// Thresholds; each entry applies to the cells that it matches.
    #[serde(default)]
    pub bars: Vec<Bars>,
}

fn sigma() -> f64 {
    0.5
}

/// Thresholds for the cells with these peer counts and delays. Without `peers` or `delay_ms`, they apply to
/// all values in the file.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Bars {
    /// For these numbers of peers.
    #[serde(skip_serializing)]
    pub peers: Option<Vec<usize>>,
    /// For these delays.
    #[serde(skip_serializing)]
    pub delay_ms: Option<Vec<f64>>,
    /// p95 over transactions of the time to 90 % of the live peers, ms.
    pub p95_ms: Option<f64>,
    /// p95 over transactions of the time to the last live peer, ms.
    pub last_p95_ms: Option<f64>,
    /// That p95 to 90 %, divided by the one that the origin would reach by sending to all.
    pub over_direct: Option<f64>,
    /// Body copies per transaction from one region to another.
    pub copies_between_regions: Option<f64>,
    /// Body copies sent per live peer and transaction.
    pub copies: Option<f64>,
    /// Body copies that the origin sends per transaction.
    pub origin_copies: Option<f64>,
    /// Bytes of announcements and requests per live peer and transaction.
    pub notice_bytes: Option<f64>,
    /// Estimated bytes of IP packets per byte of a body that is delivered.
    pub wire_per_body_byte: Option<f64>,
    /// Share of live peers after 3 s.
    pub reach_3_s: Option<f64>,
    /// Share of live peers after the rounds of reconciliation.
    pub repaired: Option<f64>,
    /// Duration of a run on this machine, s.
    pub real_s: Option<f64>,
    /// Memory of the process, GiB.
    pub memory_gib: Option<f64>,
}

/// One pair of a size and a delay.
#[derive(Debug, Clone)]
pub struct Cell {
    /// The name from the file.
    pub name: String,
    /// What to measure; its seed is the first.
    pub reach: Reach,
    /// Number of runs, with consecutive seeds.
    pub seeds: u64,
    /// The thresholds that the cell must meet.
    pub bars: Bars,
}

/// Reads the cells of these files. A directory stands for its `.yaml` files, sorted by name.
pub fn read(paths: &[PathBuf]) -> Result<Vec<Cell>, BadInput> {
    files::read(paths, |text| files::parse::<MatrixFile>(text)?.cells())
}

impl MatrixFile {
    /// The file's cells, ordered by size and then by delay.
    pub fn cells(&self) -> Result<Vec<Cell>, String> {
        self.check()?;
        let of_size = |peers| self.delay_ms.iter().map(move |delay_ms| self.cell(peers, *delay_ms));
        Ok(self.peers.iter().copied().flat_map(of_size).collect())
    }

    fn check(&self) -> Result<(), String> {
        for peers in &self.peers {
            within("peers", *peers as f64, 2.0, 20_000.0)?;
        }
        within("geography.regions", self.geography.regions.into(), 0.0, REGIONS_MAX as f64)?;
        for delay_ms in &self.delay_ms {
            within("delayMs", *delay_ms, 0.1, 10_000.0)?;
        }
        if self.peers.is_empty() || self.delay_ms.is_empty() {
            return Err("peers and delayMs need one value each at least".to_owned());
        }
        within("sigma", self.sigma, 0.0, 3.0)?;
        within("mbps", self.mbps as f64, 0.0, 1_000_000.0)?;
        within("transactions", self.transactions as f64, 1.0, 10_000.0)?;
        within("warmUp", self.warm_up as f64, 0.0, 10_000.0)?;
        within("bodyBytes", self.body_bytes as f64, 0.0, 4_194_304.0)?;
        within("spacingMs", self.spacing_ms as f64, 10.0, 600_000.0)?;
        within("seeds", self.seeds as f64, 1.0, 1_000.0)?;
        within("repairRounds", f64::from(self.repair_rounds), 0.0, 1_000.0)?;
        within("members", self.members as f64, 0.0, MEMBERS_MAX as f64)?;
        let faults = &self.faults;
        within("faults.tcpLoss", faults.tcp_loss, 0.0, 0.9)?;
        within("faults.dead", faults.dead, 0.0, 0.9)?;
        within("faults.nat", faults.nat, 0.0, 0.9)?;
        within("faults.withholding", faults.withholding, 0.0, 0.9)?;
        within("faults.views", faults.views, 0.0, 0.3)?;
        within("faults.churnPerMinute", faults.churn_per_minute, 0.0, 5.0)?;
        within("faults.newcomers", faults.newcomers, 0.0, 1.0)?;
        if faults.views > 0.0 && (faults.newcomers > 0.0 || faults.churn_per_minute > 0.0) {
            return Err("faults.views freezes all views, so no peer can join: remove faults.newcomers and \
                        faults.churnPerMinute"
                .to_owned());
        }
        if self.warm_start && faults.routers {
            return Err(
                "warmStart opens no links through NATs: remove faults.routers or warmStart".to_owned()
            );
        }
        if self.warm_start && faults.views > 0.0 {
            return Err("warmStart requires equal views: remove faults.views or warmStart".to_owned());
        }
        for bar in &self.bars {
            if let Some(peers) = bar.peers.iter().flatten().find(|peers| !self.peers.contains(peers)) {
                return Err(format!(
                    "bars: {peers} is not listed in peers; add it there or remove it from the bar"
                ));
            }
            if let Some(delay) = bar.delay_ms.iter().flatten().find(|delay| !self.delay_ms.contains(delay)) {
                return Err(format!(
                    "bars: {delay} is not listed in delayMs; add it there or remove it from the bar"
                ));
            }
        }
        Ok(())
    }

    fn cell(&self, peers: usize, delay_ms: f64) -> Cell {
        let mut bars = Bars::default();
        for bar in &self.bars {
            let for_peers = bar.peers.as_ref().is_none_or(|list| list.contains(&peers));
            let for_delay = bar.delay_ms.as_ref().is_none_or(|list| list.contains(&delay_ms));
            if for_peers && for_delay {
                bars = Bars {
                    peers: None,
                    delay_ms: None,
                    p95_ms: bar.p95_ms.or(bars.p95_ms),
                    last_p95_ms: bar.last_p95_ms.or(bars.last_p95_ms),
                    over_direct: bar.over_direct.or(bars.over_direct),
                    copies_between_regions: bar.copies_between_regions.or(bars.copies_between_regions),
                    copies: bar.copies.or(bars.copies),
                    origin_copies: bar.origin_copies.or(bars.origin_copies),
                    notice_bytes: bar.notice_bytes.or(bars.notice_bytes),
                    wire_per_body_byte: bar.wire_per_body_byte.or(bars.wire_per_body_byte),
                    reach_3_s: bar.reach_3_s.or(bars.reach_3_s),
                    repaired: bar.repaired.or(bars.repaired),
                    real_s: bar.real_s.or(bars.real_s),
                    memory_gib: bar.memory_gib.or(bars.memory_gib),
                };
            }
        }
        let reach = Reach {
            peers,
            transactions: self.transactions,
            warm_up: self.warm_up,
            body_bytes: self.body_bytes,
            spacing_ms: self.spacing_ms,
            repair_rounds: self.repair_rounds,
            delay_ms,
            sigma: self.sigma,
            geography: self.geography,
            faults: self.faults,
            bandwidth_bps: self.mbps * 1_000_000,
            download_bps: self.mbps * 1_000_000,
            slow_start: self.slow_start,
            buffered: self.buffered,
            heartbeat: self.heartbeat,
            cold: false,
            warm_start: self.warm_start,
            members: self.members,
            seed: 1,
            settings: Settings::without_records(),
        };
        Cell { name: self.name.clone(), reach, seeds: self.seeds, bars }
    }
}

#[cfg(test)]
mod tests {
    use super::files::parse;
    use super::*;

    const GOOD: &str = "name: x\npeers: [10, 100]\ndelayMs: [20, 60]\nfaults: { dead: 0.2 }\n\
                        bars:\n- { copies: 2.2 }\n- { peers: [100], delayMs: [60], p95Ms: 325 }\n";

    #[test]
    fn a_file_is_a_matrix_and_a_bar_is_for_the_cells_that_it_names() {
        let cells = parse(GOOD).and_then(|file: MatrixFile| file.cells()).expect("the file is good");
        let found: Vec<_> =
            cells.iter().map(|cell| (cell.reach.peers, cell.reach.delay_ms, cell.bars.p95_ms)).collect();
        assert_eq!(found, [(10, 20.0, None), (10, 60.0, None), (100, 20.0, None), (100, 60.0, Some(325.0))]);
        assert!(cells.iter().all(|cell| cell.bars.copies == Some(2.2)));
    }

    #[test]
    fn a_bad_file_is_refused_with_a_fix() {
        for (from, to, expected_text) in [
            ("delayMs: [20, 60]", "delaysMs: [20]", "did you mean delayMs?"),
            ("dead: 0.2", "daed: 0.2", "did you mean dead?"),
            ("copies: 2.2", "copys: 2.2", "did you mean copies?"),
            ("dead: 0.2", "dead: 20", "faults.dead: 20 is not within 0 to 0.9"),
            ("peers: [100], ", "peers: [1000], ", "1000 is not listed in peers"),
            ("dead: 0.2", "views: 0.1, newcomers: 0.1", "no peer can join"),
            ("faults: { dead: 0.2 }", "warmStart: true\nfaults: { views: 0.1 }", "remove faults.views"),
            ("peers: [10, 100]", "peers: []", "need one value each"),
        ] {
            let text = GOOD.replace(from, to);
            let message = parse(&text).and_then(|file: MatrixFile| file.cells().map(|_| ())).expect_err(to);
            assert!(message.contains(expected_text), "{to}: {message}");
        }
    }
}
