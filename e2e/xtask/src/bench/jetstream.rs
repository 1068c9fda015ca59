//! `cargo xtask bench jetstream`: compares Sorcha with NATS JetStream under the same load. The Go program `e2e/bench/jetstream` measures; this
//! module builds and runs it, and checks its JSON report against the targets.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{ANY_MORE, Args, Output, PEER};
use crate::assets;
use crate::shell::{Workspace, output, print_line, run as run_command};
use crate::static_programs::Platform;

/// How long the largest rate must be sustained, in seconds: the target of docs/internals/benchmarks.md.
const SECONDS: u32 = 300;
const ROUNDS: u32 = 3;
/// Upper end of the offered rate, in messages a second: far above what either system carries on a few processors.
const RATE_MAX: u32 = 200_000;

/// The names of the systems in the report and for `--only`.
const SYSTEMS: [&str; 2] = ["sorcha", "jetstream"];

/// Targets of docs/internals/benchmarks.md: the largest rate, and the same in percent of JetStream's.
const RATE_MIN: f64 = 6_000.0;
const RATE_PERCENT_MIN: f64 = 90.0;
/// The rates with the targets below, in messages a second.
const FIXED_RATES: [u32; 3] = [300, 1_000, 5_000];
/// The p50 to all consumers may be this percentage of JetStream's, plus the allowance.
const P50_PERCENT_MAX: f64 = 150.0;
const P50_ALLOWANCE_MS: f64 = 3.0;
/// Processor time per message, in percent of JetStream's.
const CPU_PERCENT_MAX: f64 = 125.0;
/// Bytes written per message at one of the rates, in percent of JetStream's.
const WRITTEN_AT_RATE: u32 = 5_000;
const WRITTEN_PERCENT_MAX: f64 = 100.0;
/// Targets at twice the largest rate: the share of the largest rate that is still carried, and the p99 of accepted messages.
const OVERLOAD_SHARE_MIN: f64 = 0.7;
const OVERLOAD_P99_MS_MAX: f64 = 3_000.0;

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
    /// `jetstream` alone: offer at most this many messages a second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(50..=i64::from(RATE_MAX)))]
    rate_max: Option<u32>,
    /// `jetstream` alone: measure only these fixed rates, without the largest rate and the overload
    #[arg(long, value_name = "N,...", value_delimiter = ',', conflicts_with = "rate_max")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(RATE_MAX)))]
    rates: Vec<u32>,
    /// `jetstream` alone: measure only this system, and compare with no target
    #[arg(long, value_name = "SYSTEM", value_parser = SYSTEMS, conflicts_with = "check")]
    only: Option<String>,
}

impl Options {
    fn measures(&self, system: &str) -> bool {
        self.only.as_deref().is_none_or(|only| only == system)
    }
}

/// Builds the programs, runs the measurement, and compares its report with the targets.
pub(super) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let options = &args.jetstream;
    let seconds = args.seconds.unwrap_or(SECONDS);
    let rounds = options.rounds.unwrap_or(ROUNDS);
    let given_peer = args.given_peer()?;
    let directory = workspace.target_directory()?.join("jetstream");
    let generator = directory.join("load");
    assets::build_go_program(&workspace.root().join("e2e/bench/jetstream"), &generator)?;
    let mut command = Command::new(generator);
    if options.measures("jetstream") {
        command.arg("-nats-server").arg(assets::build_nats_server()?);
    }
    if options.measures("sorcha") {
        command.arg("-sorcha-peer").arg(given_peer.map_or_else(|| build_packaged_peer(&directory), Ok)?);
    }
    command.arg("-directory").arg(&directory);
    command.args([format!("-seconds={seconds}"), format!("-rounds={rounds}")]);
    if options.rates.is_empty() {
        command.arg(format!("-rate-max={}", options.rate_max.unwrap_or(RATE_MAX)));
    }
    command.args(options.rates.iter().map(|rate| format!("-rates={rate}")));
    command.args(options.only.as_ref().map(|system| format!("-only={system}")));
    command.args(options.seed.map(|seed| format!("-seed={seed}")));
    let text = output(&mut command)?;
    let report: Value = serde_json::from_str(&text).context("the measurement prints no JSON")?;
    let file = directory.join("report.json");
    std::fs::write(&file, text).with_context(|| format!("{} cannot be written", file.display()))?;

    let targets = list_targets(&report, options, seconds);
    let missed: Vec<String> =
        targets.iter().filter(|target| !target.is_met()).map(Target::describe).collect();
    if args.output == Output::Json {
        print_line(&json!({ "bench": args.name, "missed": missed, "report": report }).to_string());
    } else {
        let (version, processors) = (assets::NATS_VERSION, &report["processors"]);
        print_line(&format!("\nnats-server {version}, {processors} processors, medians of {rounds} rounds"));
        show_table(&report, options);
        for target in &targets {
            print_line(&target.describe());
        }
        if seconds < SECONDS && options.rates.is_empty() {
            print_line(&format!(
                "note: the targets are meant for runs of {SECONDS} s, and these took {seconds} s"
            ));
        }
        print_line(&format!("each round: {}", file.display()));
    }
    ensure!(!args.check || missed.is_empty(), "limits are missed: {}", missed.join("; "));
    Ok(())
}

/// Runs `cargo xtask package` and unpacks the peer of its tarball into `directory`, so that what ships is measured.
fn build_packaged_peer(directory: &Path) -> Result<PathBuf> {
    let (platform, packages) = (Platform::of_this_machine(), directory.join("packages"));
    let mut package = Command::new(std::env::current_exe()?);
    package.args(["package", "--target", platform.target(), "--output"]).arg(&packages);
    // Standard output is for the report.
    run_command(package.stdout(std::io::stderr()))?;
    let release = concat!("sorcha-", env!("CARGO_PKG_VERSION"));
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(packages.join(format!("{release}-{}.tar.gz", platform.architecture())));
    run_command(
        tar.arg("-C").arg(directory).arg("--strip-components=2").arg(format!("{release}/bin/{PEER}")),
    )?;
    Ok(directory.join(PEER))
}

fn show_table(report: &Value, options: &Options) {
    let show = |name: &str, cells: [String; COLUMNS.len()], remark: &str| {
        print_line(
            format!("{name:<19}{}  {remark}", cells.map(|cell| format!("{cell:>10}")).concat()).trim_end(),
        );
    };
    let show_row = |name: &str, row: &Value| {
        // `null`: too many messages never arrived.
        let cell = |field: &str| {
            let decimals = usize::from(field == "p50Ms");
            row[field].as_f64().map_or("-".to_owned(), |value| format!("{value:.decimals$}"))
        };
        let remark = if row["holds"] == true { "" } else { "does not hold" };
        show(name, COLUMNS.map(|(_, field)| cell(field)), remark);
    };
    show("", COLUMNS.map(|(heading, _)| heading.to_owned()), "");
    let systems = || SYSTEMS.into_iter().filter(|system| options.measures(system));
    let rates = systems().filter_map(|system| report[system]["fixed"].as_array()).map(Vec::len).max();
    for index in 0..rates.unwrap_or(0) {
        for system in systems() {
            show_row(system, &report[system]["fixed"][index]);
        }
    }
    if options.rates.is_empty() {
        for phase in ["largest", "overload"] {
            for system in systems() {
                show_row(&format!("{system}, {phase}"), &report[system][phase]);
            }
        }
    }
    print_line(
        "CPU, client and written are per message; CPU, peak and written are sums over the five servers.\n",
    );
}

/// A measured value of Sorcha with its allowed range.
struct Target {
    what: String,
    /// The value, or the reason why there is none.
    value: Result<f64, String>,
    /// Either zero up to a maximum, or a minimum up to infinity.
    allowed: RangeInclusive<f64>,
}

impl Target {
    fn is_met(&self) -> bool {
        self.value.as_ref().is_ok_and(|value| self.allowed.contains(value))
    }

    /// One line, which says by how much the target is missed.
    fn describe(&self) -> String {
        let (relation, limit) = match self.allowed.clone().into_inner() {
            (least, ANY_MORE) => ("at least", least),
            (_, most) => ("at most", most),
        };
        let verdict = match &self.value {
            Ok(value) if self.is_met() => format!("{value:.0}, met"),
            Ok(value) => {
                let gap = (value - limit).abs();
                format!("{value:.0}, missed by {gap:.0} ({:.0} % of the target)", 100.0 * gap / limit)
            }
            Err(reason) => format!("missed, {reason}"),
        };
        format!("{} ({relation} {limit:.0}): {verdict}", self.what)
    }
}

/// The targets of the runs that `options` ask for.
fn list_targets(report: &Value, options: &Options, seconds: u32) -> Vec<Target> {
    if options.only.is_some() {
        return Vec::new();
    }
    let at_rate = |rate: &u32| fixed_rate_targets(report, *rate);
    if options.rates.is_empty() {
        FIXED_RATES.iter().flat_map(at_rate).chain(largest_rate_targets(report, seconds)).collect()
    } else {
        options.rates.iter().flat_map(at_rate).collect()
    }
}

fn fixed_rate_targets(report: &Value, rate: u32) -> Vec<Target> {
    let figure = |system: &str, field: &str| -> Result<f64, String> {
        let mut rows = report[system]["fixed"].as_array().into_iter().flatten();
        let row = rows.find(|row| row["offered"] == rate).ok_or_else(|| "not measured".to_owned())?;
        // An overloaded run of Sorcha does not count: its larger groups make each message cheaper.
        if system == "sorcha" && row["holds"] != true {
            return Err(format!("the rate does not hold: {} a second are carried", row["perSecond"]));
        }
        row[field].as_f64().filter(|value| *value > 0.0).ok_or_else(|| format!("{system} has no {field}"))
    };
    let at_most = |what: &str, field: &str, percent: f64| Target {
        what: format!("{what} at {rate} a second, % of JetStream's"),
        value: figure("sorcha", field).and_then(|ours| Ok(100.0 * ours / figure("jetstream", field)?)),
        allowed: 0.0..=percent,
    };
    let allowance = figure("jetstream", "p50Ms").map_or(0.0, |theirs| 100.0 * P50_ALLOWANCE_MS / theirs);
    let mut targets = vec![
        at_most("p50 to all consumers", "p50Ms", P50_PERCENT_MAX + allowance),
        at_most("processor time", "cpuUs", CPU_PERCENT_MAX),
    ];
    if rate == WRITTEN_AT_RATE {
        targets.push(at_most("bytes written", "writtenBytes", WRITTEN_PERCENT_MAX));
    }
    targets
}

fn largest_rate_targets(report: &Value, seconds: u32) -> Vec<Target> {
    let largest = |system: &str, field: &str| {
        report[system]["largest"][field].as_f64().ok_or_else(|| format!("no rate holds for {system}"))
    };
    let rate = largest("sorcha", "offered");
    let share = rate.clone().and_then(|rate| Ok(100.0 * rate / largest("jetstream", "offered")?));
    let at_least =
        |what: &str, value, limit| Target { what: what.to_owned(), value, allowed: limit..=ANY_MORE };
    let overload = |field: &str| match &report["sorcha"]["overload"] {
        Value::Null => Err("not measured".to_owned()),
        row => row[field].as_f64().ok_or_else(|| "too many accepted messages never arrived".to_owned()),
    };
    let carried = rate.clone().and_then(|rate| Ok(100.0 * overload("perSecond")? / rate));
    vec![
        at_least("largest rate, a second", rate, RATE_MIN),
        at_least("largest rate, % of JetStream's", share, RATE_PERCENT_MIN),
        // A run is shortened where the disk lacks room for it.
        at_least("largest rate, seconds for which it held", largest("sorcha", "seconds"), seconds.into()),
        at_least("overload, % of the largest rate that is carried", carried, 100.0 * OVERLOAD_SHARE_MIN),
        Target {
            what: "overload, p99 of accepted messages, ms".to_owned(),
            value: overload("acceptedP99Ms"),
            allowed: 0.0..=OVERLOAD_P99_MS_MAX,
        },
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn missed(report: &Value, options: &Options) -> Vec<String> {
        let targets = list_targets(report, options, SECONDS);
        targets.iter().filter(|target| !target.is_met()).map(Target::describe).collect()
    }

    /// A report in which Sorcha is exactly at each limit that is a ratio.
    fn report_at_the_limits() -> Value {
        let fixed = |p50_ms: u32, cpu_us: u32| {
            FIXED_RATES.map(|rate| {
                json!({ "offered": rate, "holds": true, "p50Ms": p50_ms, "cpuUs": cpu_us, "writtenBytes": 16_000 })
            })
        };
        json!({
            "sorcha": {
                "fixed": fixed(9, 500), "largest": { "offered": 9_000, "seconds": 300 },
                "overload": { "perSecond": 7_000, "acceptedP99Ms": 900 },
            },
            "jetstream": { "fixed": fixed(4, 400), "largest": { "offered": 10_000 } },
        })
    }

    #[test]
    fn a_missed_target_is_reported_with_its_margin() {
        let (mut report, options) = (report_at_the_limits(), Options::default());
        assert_eq!(missed(&report, &options), Vec::<String>::new());
        report["sorcha"]["fixed"][0]["p50Ms"] = json!(18);
        report["sorcha"]["fixed"][1]["cpuUs"] = json!(600);
        report["sorcha"]["fixed"][1]["writtenBytes"] = json!(24_000);
        report["sorcha"]["fixed"][2]["writtenBytes"] = json!(24_000);
        report["jetstream"]["largest"]["offered"] = json!(20_000);
        assert_eq!(
            missed(&report, &options),
            [
                "p50 to all consumers at 300 a second, % of JetStream's (at most 225): 450, missed by 225 (100 % of the target)",
                "processor time at 1000 a second, % of JetStream's (at most 125): 150, missed by 25 (20 % of the target)",
                "bytes written at 5000 a second, % of JetStream's (at most 100): 150, missed by 50 (50 % of the target)",
                "largest rate, % of JetStream's (at least 90): 45, missed by 45 (50 % of the target)",
            ]
        );
    }

    #[test]
    fn a_run_that_fails_or_is_missing_meets_no_target() {
        let (mut report, options) = (report_at_the_limits(), Options::default());
        report["sorcha"]["fixed"][1]["holds"] = json!(false);
        assert_eq!(missed(&report, &options).len(), 2, "a rate that does not hold");
        report["sorcha"]["largest"]["seconds"] = json!(200);
        assert_eq!(missed(&report, &options).len(), 3, "a run that was shortened");
        report["sorcha"]["overload"] = json!({ "perSecond": 1_500, "acceptedP99Ms": null });
        assert_eq!(missed(&report, &options).len(), 5, "consumers starve under overload");
        assert_eq!(missed(&json!({}), &options).len(), 12, "an empty report is no success");
    }

    #[test]
    fn a_partial_run_has_only_the_targets_that_it_measures() {
        let two_rates = Options { rates: vec![300, 1_000], ..Options::default() };
        assert_eq!(list_targets(&json!({}), &two_rates, SECONDS).len(), 4);
        let one_system = Options { only: Some("sorcha".to_owned()), ..Options::default() };
        assert!(list_targets(&json!({}), &one_system, SECONDS).is_empty());
    }
}
