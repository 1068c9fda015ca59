//! Results of discovery scenarios: a table as text, or all data as JSON or YAML.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use super::file::{Bars, Discovery};
use crate::report::{Quantiles, mebibytes, percent, verdict};

/// Traffic sent per peer, averaged over the peers that are running at the end.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Traffic {
    /// Kind of frames.
    pub name: String,
    pub frames: f64,
    pub bytes: f64,
    /// Bytes per virtual second.
    pub bytes_per_s: f64,
}

/// The peak size of one of the core's collections, over all peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Fullest {
    /// The name of the collection.
    pub name: &'static str,
    /// Its peak number of entries.
    pub len: usize,
    pub max: usize,
}

/// The results of one run. A time is infinite (`null` in JSON) if the state was never reached.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct DiscoveryReport {
    /// The parameters of the run.
    pub conditions: Discovery,
    /// The number of known peers that `first_known_s` measures.
    pub first_known: usize,
    /// From a peer's start until it knows `first_known` other peers, s.
    pub first_known_s: Quantiles,
    /// From the last start until every newcomer knows 99 % of all others, s.
    pub most_known_s: f64,
    /// The same for all others, s.
    pub all_known_s: f64,
    /// Peers that were replaced.
    pub replaced: usize,
    /// From the start of a peer that came later until it and another know each other, s, over pairs.
    pub joined_s: Quantiles,
    /// How often a living peer was forgotten by another.
    pub forgotten: usize,
    /// For how long, s.
    pub forgotten_s: Quantiles,
    /// How long departed peers were still remembered, s, over pairs.
    pub remembered_s: Quantiles,
    /// Transactions accepted.
    pub accepted: usize,
    pub refused: usize,
    /// Number of missing deliveries, counted as pairs of a transaction and a live peer that had joined.
    pub missing: usize,
    /// Newcomers that, at the end, lack a transaction or do not know every honest peer that was there before
    /// them.
    pub eclipsed: usize,
    /// Fewest links that a newcomer has to honest peers.
    pub honest_links_min: usize,
    pub dials_per_peer: f64,
    /// All that a peer sent.
    pub traffic: Traffic,
    /// The same by kind.
    pub kinds: Vec<Traffic>,
    /// The peak size of every bounded collection.
    pub fullest: Vec<Fullest>,
    /// Evidence that peers reported, by kind.
    pub evidence: BTreeMap<&'static str, u64>,
    /// Duration in the simulation, s.
    pub virtual_s: f64,
    /// Duration on this machine, s.
    pub real_s: f64,
    /// Peak memory of this process so far, bytes; 0 if the system does not report it.
    pub memory_peak_bytes: u64,
    /// Hash over the trace.
    pub trace: String,
}

impl Bars {
    /// One message for each threshold that a run misses.
    pub fn missed(&self, run: &DiscoveryReport) -> Vec<String> {
        let figures = [
            ("knows the first others after s", run.first_known_s.max, self.first_known_s),
            ("all know 99 % after s", run.most_known_s, self.most_known_s),
            ("all know all after s", run.all_known_s, self.all_known_s),
            ("a newcomer is unknown for s", run.joined_s.max, self.joined_s),
            ("a living peer is forgotten for s", run.forgotten_s.max, self.forgotten_s),
            ("a dead peer is known for s", run.remembered_s.max, self.remembered_s),
            ("deliveries missing", run.missing as f64, self.missing.map(|bar| bar as f64)),
            ("newcomers eclipsed", run.eclipsed as f64, self.eclipsed.map(|bar| bar as f64)),
            ("dials per peer", run.dials_per_peer, self.dials_per_peer),
            ("bytes per peer", run.traffic.bytes, self.bytes_per_peer),
            ("bytes per peer and s", run.traffic.bytes_per_s, self.bytes_per_s),
        ];
        let beyond = figures.into_iter().filter_map(|(what, value, bar)| {
            let bar = bar.filter(|bar| value > *bar)?;
            Some(format!("{what} {value:.1} > {bar}"))
        });
        let full = run.fullest.iter().filter(|size| size.len > size.max);
        let full = full.map(|size| format!("{}: {} of {}", size.name, size.len, size.max));
        let refused = (run.refused > 0).then(|| format!("{} submissions were refused", run.refused));
        let least = self.eclipsed_least.filter(|bar| run.eclipsed < *bar);
        let least = least.map(|bar| format!("newcomers eclipsed {} < {bar}", run.eclipsed));
        beyond.chain(full).chain(refused).chain(least).collect()
    }
}

/// One file's runs.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CellReport {
    /// The name of the scenario.
    pub name: String,
    /// The thresholds that the scenario must meet.
    pub bars: Bars,
    /// One message for each missed threshold.
    pub missed: Vec<String>,
    pub runs: Vec<DiscoveryReport>,
}

/// The results of all scenario files.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// In the order of the files.
    pub cells: Vec<CellReport>,
}

impl Report {
    /// Whether any threshold is missed.
    pub fn misses(&self) -> bool {
        self.cells.iter().any(|cell| !cell.missed.is_empty())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for run in self.cells.iter().flat_map(|cell| &cell.runs) {
            writeln!(f, "{}\n{run}", run.conditions.name)?;
        }
        for cell in &self.cells {
            let met = if cell.bars == Bars::default() { "no bar" } else { "met" };
            writeln!(f, "{:<44}  {}", cell.name, verdict(&cell.missed, met))?;
        }
        Ok(())
    }
}

impl fmt::Display for DiscoveryReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let c = &self.conditions;
        writeln!(
            f,
            "{} peers, {} bootstrap addresses, starts within {} s; one-way delay {} ms, replaced {} % a minute, killed {} %, behind NAT {} %, \
             malicious {} % and {} % of the addresses, {} newcomers; watched for {} s; seed {}",
            c.peers,
            c.addresses,
            c.start_s,
            c.delay_ms,
            percent(c.churn_per_minute),
            percent(c.killed),
            percent(c.nat),
            percent(c.malicious),
            percent(c.malicious_addresses),
            c.newcomers,
            c.watched_s,
            c.seed,
        )?;
        writeln!(f, "{:<52}{:>9}{:>9}{:>9}{:>9}", "seconds", "p50", "p95", "p99", "max")?;
        let first = format!("from its start until a peer knows {} others", self.first_known);
        writeln!(f, "{first:<52}{}", self.first_known_s)?;
        if self.replaced > 0 {
            writeln!(f, "{:<52}{}", "until a newcomer and another know each other", self.joined_s)?;
        }
        if self.replaced > 0 || c.killed > 0.0 {
            writeln!(f, "{:<52}{}", "departed peers are remembered for", self.remembered_s)?;
            writeln!(f, "{:<52}{}", "live peers are forgotten for", self.forgotten_s)?;
        }
        let mut row = |name: &str, value: String| writeln!(f, "{name:<52}{value}");
        if self.replaced == 0 {
            let all = format!("{:.1} s / {:.1} s", self.most_known_s, self.all_known_s);
            row("after the last start all know 99 % / all others", all)?;
        } else {
            row("peers replaced", self.replaced.to_string())?;
        }
        row("times that a living peer was forgotten", self.forgotten.to_string())?;
        if c.newcomers > 0 {
            row("newcomers that were eclipsed", self.eclipsed.to_string())?;
            row("fewest links of a newcomer to honest peers", self.honest_links_min.to_string())?;
        }
        row("transactions / deliveries missing", format!("{} / {}", self.accepted, self.missing))?;
        let all = &self.traffic;
        let dials = self.dials_per_peer;
        let sent = format!("{dials:.1} dials, {:.0} frames, {:.0} KiB", all.frames, all.bytes / 1024.0);
        row("sent by a peer", sent)?;
        let by_kind = self.kinds.iter().filter(|kind| kind.frames > 0.0);
        let by_kind: Vec<String> =
            by_kind.map(|kind| format!("{} {:.0}", kind.name, kind.bytes_per_s)).collect();
        row("bytes per peer and second", format!("{:.0}: {}", all.bytes_per_s, by_kind.join(", ")))?;
        let mut fullest: Vec<&Fullest> = self.fullest.iter().collect();
        fullest.sort_by(|one, other| (other.len * one.max).cmp(&(one.len * other.max)));
        let fullest =
            fullest.iter().take(4).map(|size| format!("{} {} of {}", size.name, size.len, size.max));
        row("fullest collections", fullest.collect::<Vec<_>>().join(", "))?;
        if !self.evidence.is_empty() {
            let evidence = self.evidence.iter().map(|(kind, count)| format!("{kind} {count}"));
            row("evidence", evidence.collect::<Vec<_>>().join(", "))?;
        }
        let virtual_s = self.virtual_s;
        let real_s = self.real_s;
        let memory = mebibytes(self.memory_peak_bytes);
        let run = format!("{virtual_s:.0} s virtual, {real_s:.0} s real, {memory:.0} MiB, {}", self.trace);
        row("duration, memory, trace", run)
    }
}
