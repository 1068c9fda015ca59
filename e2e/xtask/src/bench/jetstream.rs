//! `cargo xtask bench jetstream`: compares Sorcha with NATS JetStream under the same load. The Go program
//! `e2e/bench/jetstream` measures; this module runs it, and checks its JSON report against the targets.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{Args, Output, load_generator};
use crate::assets;
use crate::shell::{Workspace, output, print_line};

/// The names of systems in the report, for `--only`, and as options of the Go program.
const SYSTEMS: [&str; 3] = ["sorcha", "jetstream", "jetstream-default"];

/// The targets of docs/internals/benchmarks.md.
const TARGETS: [Target; 7] = [
    Target { load: "saturated", metric: Metric::Rate, limit: 1.15 },
    Target { load: "twice", metric: Metric::Rate, limit: 1.1 },
    Target { load: "1000", metric: Metric::ProcessorTime, limit: 1.0 },
    Target { load: "5000", metric: Metric::ProcessorTime, limit: 1.0 },
    Target { load: "300", metric: Metric::Latency, limit: 0.8 },
    Target { load: "1000", metric: Metric::Latency, limit: 0.9 },
    Target { load: "5000", metric: Metric::Latency, limit: 0.5 },
];

/// The table's columns: heading, and field of the report.
const COLUMNS: [(&str, &str); 13] = [
    ("offered/s", "offered"),
    ("carried/s", "perSecond"),
    ("seconds", "seconds"),
    ("p50 ms", "p50Ms"),
    ("p99 ms", "p99Ms"),
    ("accepted", "acceptedP99Ms"),
    ("ack p99", "acknowledgedP99Ms"),
    ("CPU us", "cpuUs"),
    ("client us", "generatorCpuUs"),
    ("peak MiB", "memoryMiB"),
    ("written B", "writtenBytes"),
    ("refused", "refused"),
    ("missing", "missing"),
];

/// Options of this measurement alone.
#[derive(Debug, Default, PartialEq, Eq, clap::Args)]
pub(super) struct Options {
    /// `jetstream` alone: runs of which the median counts (3 by default)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=99))]
    rounds: Option<u32>,
    /// `jetstream` alone: seed of the arrivals (1 by default)
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// `jetstream` alone: only these loads and their targets (300,1000,5000,saturated,twice by default)
    #[arg(long, alias = "rates", value_name = "LOAD,...", value_delimiter = ',')]
    loads: Vec<String>,
    /// `jetstream` alone: measure only these systems, and the baseline if there is one
    #[arg(long, value_name = "SYSTEM,...", value_delimiter = ',', value_parser = SYSTEMS)]
    only: Vec<String>,
}

impl Options {
    /// Whether `--only` includes this system.
    pub(super) fn measures(&self, system: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|only| only == system)
    }

    /// The targets that the chosen loads and systems can show.
    fn select_targets(&self) -> Vec<Target> {
        let has_both = self.measures("sorcha") && self.measures("jetstream");
        let has_load = |name: &str| self.loads.is_empty() || self.loads.iter().any(|load| load == name);
        TARGETS.into_iter().filter(|target| has_both && has_load(target.load)).collect()
    }
}

/// Builds the programs, runs the measurement, and compares its report with the targets.
pub(super) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let options = &args.jetstream;
    let targets = options.select_targets();
    ensure!(!args.check || !targets.is_empty(), "--only and --loads leave no target: leave --check out");
    let mut command = load_generator::prepare_command(workspace, "compare", args)?;
    if let Some(baseline) = &args.baseline {
        command.arg("-baseline").arg(std::path::absolute(baseline)?);
    }
    for system in SYSTEMS.into_iter().filter(|system| *system != "sorcha" && options.measures(system)) {
        command.arg(format!("-{system}")).arg(assets::build_nats_server()?);
    }
    if !options.loads.is_empty() {
        command.arg("-loads").arg(options.loads.join(","));
    }
    command.args(options.rounds.map(|rounds| format!("-rounds={rounds}")));
    command.args(options.seed.map(|seed| format!("-seed={seed}")));
    let text = output(&mut command)?;
    let report: Value = serde_json::from_str(&text).context("the measurement prints no JSON")?;
    let file = load_generator::find_directory(workspace)?.join("report.json");
    std::fs::write(&file, text).with_context(|| format!("{} cannot be written", file.display()))?;

    let rows = report["rows"].as_array().context("the report lacks rows")?;
    let missed = list_missed(&targets, rows);
    if args.output == Output::Json {
        print_line(&json!({ "bench": args.name, "missed": missed, "report": report }).to_string());
    } else {
        let version = assets::NATS_VERSION;
        let processors = &report["processors"];
        print_line(&format!("\nnats-server {version}, {processors} processors, medians of the rounds"));
        show_table(rows);
        for target in &targets {
            print_line(&target.describe(rows));
        }
        print_line(&format!("each round: {}", file.display()));
    }
    ensure!(!args.check || missed.is_empty(), "limits are missed: {}", missed.join("; "));
    Ok(())
}

fn show_table(rows: &[Value]) {
    let show = |load: &str, system: &str, cells: [String; COLUMNS.len()]| {
        print_line(&format!("{load:<10}{system:<17}{}", cells.map(|cell| format!("{cell:>10}")).concat()));
    };
    show("load", "system", COLUMNS.map(|(heading, _)| heading.to_owned()));
    for row in rows {
        // `null`: too many messages never arrived.
        let cell = |field: &str| {
            let decimals = usize::from(field == "p50Ms");
            row[field].as_f64().map_or("-".to_owned(), |value| format!("{value:.decimals$}"))
        };
        let text = |field: &str| row[field].as_str().unwrap_or_default();
        show(text("load"), text("system"), COLUMNS.map(|(_, field)| cell(field)));
    }
    print_line(
        "CPU, client and written are per message; CPU, peak and written are sums over the five servers.\n",
    );
}

fn list_missed(targets: &[Target], rows: &[Value]) -> Vec<String> {
    targets.iter().filter(|target| !target.is_met(rows)).map(|target| target.describe(rows)).collect()
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Metric {
    Rate,
    ProcessorTime,
    Latency,
}

impl Metric {
    /// Its field in the report.
    fn field(self) -> &'static str {
        match self {
            Self::Rate => "perSecond",
            Self::ProcessorTime => "cpuUs",
            Self::Latency => "p50Ms",
        }
    }
}

/// A limit on Sorcha's figure divided by JetStream's: the least for a rate, and otherwise the most.
struct Target {
    load: &'static str,
    metric: Metric,
    limit: f64,
}

impl Target {
    /// The figure of a build of the peer divided by JetStream's, or why there is none.
    fn find_ratio(&self, build: &str, rows: &[Value]) -> Result<f64> {
        let field = self.metric.field();
        let find_figure = |system: &str| -> Result<f64> {
            let row = rows.iter().find(|row| row["system"] == system && row["load"] == self.load);
            let row = row.with_context(|| format!("{system} was not measured"))?;
            // The peer must not become cheaper or quicker by refusing messages.
            let may_refuse = self.metric == Metric::Rate || system != build;
            ensure!(may_refuse || row["missing"] == 0, "{system} did not carry {} messages", row["missing"]);
            row[field]
                .as_f64()
                .filter(|value| *value > 0.0)
                .with_context(|| format!("{system} has no {field}"))
        };
        Ok(find_figure(build)? / find_figure("jetstream")?)
    }

    fn is_met(&self, rows: &[Value]) -> bool {
        self.find_ratio("sorcha", rows).is_ok_and(|ratio| match self.metric {
            Metric::Rate => ratio >= self.limit,
            Metric::ProcessorTime | Metric::Latency => ratio <= self.limit,
        })
    }

    fn describe(&self, rows: &[Value]) -> String {
        let Self { load, metric, limit } = self;
        let what = match metric {
            Metric::Rate => format!("carried ({load}), at least"),
            Metric::ProcessorTime => format!("processor time at {load} a second, at most"),
            Metric::Latency => format!("p50 at {load} a second, at most"),
        };
        let ratio =
            self.find_ratio("sorcha", rows).map_or_else(|why| why.to_string(), |ratio| format!("{ratio:.2}"));
        let baseline = self.find_ratio("baseline", rows).map(|ratio| format!(" (baseline: {ratio:.2})"));
        let verdict = if self.is_met(rows) { "met" } else { "missed" };
        format!("{what} {limit:.2} of JetStream's: {ratio}, {verdict}{}", baseline.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sorcha is exactly at each limit. Its rows come first.
    fn rows_at_the_limits() -> Vec<Value> {
        let row = |system: &str, load: &str, rate: u32, p50_ms: u32| json!({ "system": system, "load": load, "perSecond": rate, "p50Ms": p50_ms, "cpuUs": 400, "missing": 0 });
        let loads =
            [("300", 1, 8), ("1000", 1, 9), ("5000", 1, 5), ("saturated", 115, 99), ("twice", 110, 99)];
        let ours = loads.map(|(load, rate, p50_ms)| row("sorcha", load, rate, p50_ms));
        [ours, loads.map(|(load, ..)| row("jetstream", load, 100, 10))].concat()
    }

    #[test]
    fn a_missed_target_is_reported_with_its_ratio_and_that_of_the_baseline() {
        let mut rows = rows_at_the_limits();
        assert_eq!(list_missed(&TARGETS, &rows), Vec::<String>::new());
        rows[0]["p50Ms"] = json!(9);
        rows[1]["cpuUs"] = json!(420);
        rows[3]["perSecond"] = json!(114);
        rows.push(json!({ "system": "baseline", "load": "saturated", "perSecond": 120 }));
        assert_eq!(
            list_missed(&TARGETS, &rows),
            [
                "carried (saturated), at least 1.15 of JetStream's: 1.14, missed (baseline: 1.20)",
                "processor time at 1000 a second, at most 1.00 of JetStream's: 1.05, missed",
                "p50 at 300 a second, at most 0.80 of JetStream's: 0.90, missed",
            ]
        );
    }

    #[test]
    fn a_run_that_fails_or_is_missing_meets_no_target() {
        let mut rows = rows_at_the_limits();
        rows[1]["missing"] = json!(1);
        rows[4]["missing"] = json!(1);
        assert_eq!(list_missed(&TARGETS, &rows).len(), 2, "only a fixed rate must be carried whole");
        assert_eq!(list_missed(&TARGETS, &[]).len(), TARGETS.len(), "an empty report is no success");
    }

    #[test]
    fn a_partial_run_has_only_the_targets_that_it_measures() {
        let one_load = Options { loads: vec!["1000".to_owned()], ..Options::default() };
        assert_eq!(one_load.select_targets().len(), 2);
        let one_system = Options { only: vec!["sorcha".to_owned()], ..Options::default() };
        assert!(one_system.select_targets().is_empty());
    }
}
