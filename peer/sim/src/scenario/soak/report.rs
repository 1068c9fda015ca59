//! The results of `soak` and `shops`, as text, JSON or YAML.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::time::Instant;

use serde::Serialize;

use crate::check::Violation;
use crate::injected_fault::InjectedFault;
use crate::property::Property;
use crate::report::{mebibytes, memory_peak_bytes, write_evidence};

/// Violations of one run that are printed with the last events of the peers concerned.
const DETAILED_VIOLATIONS_MAX: usize = 2;

/// A violation of a property.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ViolationReport {
    /// The violated property.
    pub property: Property,
    /// What happened, as a message.
    #[serde(rename = "sentence")]
    pub message: String,
    /// The last events of the peers concerned, up to the end of the run.
    pub last_events: Vec<String>,
}

impl ViolationReport {
    /// The reports of a run's violations. `last_events` has an entry for each of the first ones.
    pub(super) fn list(violations: &[Violation], last_events: Vec<Vec<String>>) -> Vec<Self> {
        let mut last_events = last_events.into_iter();
        let report = |violation: &Violation| Self {
            property: violation.property,
            message: violation.to_string(),
            last_events: last_events.next().unwrap_or_default(),
        };
        violations.iter().map(report).collect()
    }
}

/// One run of `soak`.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SoakRun {
    pub seed: u64,
    /// Peers that took part.
    pub peers: usize,
    pub submitted: usize,
    /// Of these, the ones acknowledged by honest peers.
    pub acknowledged: usize,
    /// Injected faults, by kind.
    pub faults: BTreeMap<&'static str, u64>,
    /// How often each thing has happened to the workers and their cursors.
    pub workers: BTreeMap<&'static str, u64>,
    /// Links that were opened within LANs.
    pub local_links: u64,
    /// Links that were opened through NATs.
    pub punched_links: u64,
    /// From the end of all faults until all stores were equal and all outboxes empty, virtual seconds.
    pub converged_after_s: f64,
    /// Duration in the simulation, s.
    pub virtual_s: f64,
    /// Events in the trace.
    pub events: u64,
    /// Hash over the trace.
    pub trace: String,
    pub violations: Vec<ViolationReport>,
    /// Evidence that peers reported, by kind.
    pub evidence: BTreeMap<&'static str, u64>,
    /// The command that reproduces this run.
    pub reproduce: String,
}

/// The results of `soak`.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SoakReport {
    /// The fault that was injected.
    #[serde(rename = "planted")]
    pub injected: Option<InjectedFault>,
    /// One per seed.
    pub runs: Vec<SoakRun>,
    /// Duration on this machine, s.
    pub real_s: f64,
    /// Peak memory of this process so far, bytes; 0 if the system does not report it.
    pub memory_peak_bytes: u64,
}

impl SoakReport {
    /// Makes a run for each seed; with an injected fault, until it is caught.
    pub(super) fn collect(
        injected: Option<InjectedFault>,
        seeds: Range<u64>,
        run: impl Fn(u64) -> std::io::Result<SoakRun>,
    ) -> std::io::Result<Self> {
        let began = Instant::now();
        let mut report = Self { injected, runs: Vec::new(), real_s: 0.0, memory_peak_bytes: 0 };
        for seed in seeds {
            report.runs.push(run(seed)?);
            if report.caught().is_some() {
                break;
            }
        }
        report.real_s = began.elapsed().as_secs_f64();
        report.memory_peak_bytes = memory_peak_bytes();
        Ok(report)
    }

    /// Whether a property was violated.
    pub fn failed(&self) -> bool {
        self.runs.iter().any(|run| !run.violations.is_empty())
    }

    /// How often each thing has happened to the workers and their cursors, in all runs together.
    pub fn count_for_workers(&self) -> BTreeMap<&'static str, u64> {
        total(self.runs.iter().map(|run| &run.workers))
    }

    /// The first violated property among those expected to catch the injected fault, and the seed of that
    /// run.
    pub fn caught(&self) -> Option<(Property, u64)> {
        let properties = self.injected?.properties();
        self.runs.iter().find_map(|run| {
            let mut found = run.violations.iter().map(|violation| violation.property);
            Some((found.find(|property| properties.contains(property))?, run.seed))
        })
    }
}

impl fmt::Display for SoakReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{:>8} {:>6} {:>10} {:>13} {:>7} {:>12} {:>9}  {:<16}  verdict",
            "seed", "peers", "submitted", "acknowledged", "faults", "converged s", "events", "trace"
        )?;
        for run in &self.runs {
            let faults = run.faults.iter().filter(|(kind, _)| **kind != "frames shed");
            writeln!(
                f,
                "{:>8} {:>6} {:>10} {:>13} {:>7} {:>12.1} {:>9}  {:<16}  {}",
                run.seed,
                run.peers,
                run.submitted,
                run.acknowledged,
                faults.map(|(_, count)| count).sum::<u64>(),
                run.converged_after_s,
                run.events,
                run.trace,
                if run.violations.is_empty() { "holds" } else { "VIOLATED" }
            )?;
        }
        let runs = self.runs.len();
        let real_s = self.real_s;
        writeln!(
            f,
            "\n{runs} runs, {:.1} virtual hours, {} transactions acknowledged, {real_s:.1} s, {:.1} runs/s, at most {:.0} MiB",
            self.runs.iter().map(|run| run.virtual_s).sum::<f64>() / 3600.0,
            self.runs.iter().map(|run| run.acknowledged).sum::<usize>(),
            runs as f64 / real_s.max(0.001),
            mebibytes(self.memory_peak_bytes)
        )?;
        for (kind, count) in total(self.runs.iter().map(|run| &run.faults)) {
            writeln!(f, "  {kind:<28}{count:>9}")?;
        }
        for (what, count) in self.count_for_workers() {
            writeln!(f, "  workers: {what:<52}{count:>9}")?;
        }
        write_evidence(f, &total(self.runs.iter().map(|run| &run.evidence)))?;
        if let Some(name) = self.injected.map(InjectedFault::name) {
            match self.caught() {
                Some((property, seed)) => {
                    let description = property.description();
                    writeln!(
                        f,
                        "the injected fault {name} was caught at seed {seed}: it violated \"{description}\""
                    )?;
                }
                None => writeln!(f, "the injected fault {name} was NOT caught")?,
            }
        }
        for run in self.runs.iter().filter(|run| !run.violations.is_empty()) {
            writeln!(f, "\nseed {} violates:", run.seed)?;
            for (number, violation) in run.violations.iter().enumerate() {
                writeln!(f, "  {}", violation.message)?;
                for event in violation.last_events.iter().filter(|_| number < DETAILED_VIOLATIONS_MAX) {
                    writeln!(f, "      {event}")?;
                }
            }
            writeln!(f, "  run it again: {}", run.reproduce)?;
        }
        Ok(())
    }
}

fn total<'a>(counts: impl Iterator<Item = &'a BTreeMap<&'static str, u64>>) -> BTreeMap<&'static str, u64> {
    let mut total = BTreeMap::new();
    for (kind, count) in counts.flatten() {
        *total.entry(*kind).or_default() += count;
    }
    total
}

/// The result for one injected fault.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct InjectedFaultReport {
    /// The fault.
    #[serde(rename = "plant")]
    pub injected: InjectedFault,
    /// The expected property that caught it; `None` if none did.
    pub property: Option<Property>,
    /// The seed at which it was caught.
    pub seed: Option<u64>,
    /// Number of runs made.
    pub runs: usize,
    /// The first violation, as a message.
    #[serde(rename = "sentence")]
    pub message: String,
}

impl InjectedFaultReport {
    /// Summarises the runs with an injected fault.
    pub fn of(injected: InjectedFault, report: &SoakReport) -> Self {
        let (property, seed) = report.caught().unzip();
        let mut violations = report.runs.iter().flat_map(|run| &run.violations);
        let found =
            violations.find(|violation| property.is_none_or(|property| violation.property == property));
        let message = found.map_or_default(|violation| violation.message.clone());
        Self { injected, property, seed, runs: report.runs.len(), message }
    }
}

/// The results for all injected faults.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct InjectedFaultsReport {
    /// In the order of the list.
    #[serde(rename = "plants")]
    pub faults: Vec<InjectedFaultReport>,
}

impl InjectedFaultsReport {
    /// Whether each was caught.
    pub fn all_caught(&self) -> bool {
        self.faults.iter().all(|injected| injected.property.is_some())
    }
}

impl fmt::Display for InjectedFaultsReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<28}{:>6}{:>6}  caught by", "injected fault", "seed", "runs")?;
        for fault in &self.faults {
            let seed = fault.seed.map_or("-".to_owned(), |seed| seed.to_string());
            let by = fault.property.map_or("NOTHING".to_owned(), Property::description);
            writeln!(f, "{:<28}{seed:>6}{:>6}  {by}", fault.injected.name(), fault.runs)?;
        }
        let caught = self.faults.iter().filter(|fault| fault.property.is_some()).count();
        writeln!(f, "{caught} of {} caught", self.faults.len())
    }
}
