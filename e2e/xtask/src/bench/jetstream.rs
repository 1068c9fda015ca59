//! `cargo xtask bench jetstream`: compares Sorcha with NATS JetStream under the same load. The Go program `e2e/bench/jetstream` measures; this
//! module builds and runs it, and checks its JSON report against the targets.

use std::ops::RangeInclusive;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{ANY_MORE, Args, Output, PEER, build_release};
use crate::assets;
use crate::shell::{Workspace, output, print_line};

/// How long the largest rate must be sustained, in seconds: the target of docs/internals/benchmarks.md.
const SECONDS: u32 = 300;
const ROUNDS: u32 = 3;
/// Upper end of the offered rate, in messages a second: far above what either system carries on a few processors.
const RATE_MAX: u32 = 200_000;

/// Targets of docs/internals/benchmarks.md: the largest rate, and its share of JetStream's.
const RATE_MIN: f64 = 6_000.0;
const SHARE_MIN: f64 = 0.6;
/// Further targets: a fixed rate, and the most processor time per message at that rate, over all peers, in microseconds.
const CPU_US_MAX: [(u32, f64); 2] = [(1_000, 250.0), (5_000, 150.0)];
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
    /// `jetstream` alone: length of a run at the largest rate (300 by default); the other runs take 120 s at most
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_800))]
    seconds: Option<u32>,
    /// `jetstream` alone: runs of which the median counts (3 by default)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=99))]
    rounds: Option<u32>,
    /// `jetstream` alone: seed of the arrivals (1 by default)
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// `jetstream` alone: offer at most this many messages a second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(50..=i64::from(RATE_MAX)))]
    rate_max: Option<u32>,
}

/// Builds the programs, runs the measurement, and compares its report with the targets.
pub(super) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let options = &args.jetstream;
    let seconds = options.seconds.unwrap_or(SECONDS);
    let rounds = options.rounds.unwrap_or(ROUNDS);
    let given_peer = args.given_peer()?;
    let directory = workspace.target_directory()?.join("jetstream");
    let generator = directory.join("load");
    assets::build_go_program(&workspace.root().join("e2e/bench/jetstream"), &generator)?;
    let server = assets::build_nats_server()?;
    let peer = match given_peer {
        Some(peer) => peer,
        None => build_release(workspace, &["--bin", PEER])?.join(PEER),
    };
    let mut command = Command::new(generator);
    command.arg("-sorcha-peer").arg(peer).arg("-nats-server").arg(server);
    command.arg("-directory").arg(&directory);
    command.args([format!("-seconds={seconds}"), format!("-rounds={rounds}")]);
    command.arg(format!("-rate-max={}", options.rate_max.unwrap_or(RATE_MAX)));
    command.args(options.seed.map(|seed| format!("-seed={seed}")));
    let text = output(&mut command)?;
    let report: Value = serde_json::from_str(&text).context("the measurement prints no JSON")?;
    let file = directory.join("report.json");
    std::fs::write(&file, text).with_context(|| format!("{} cannot be written", file.display()))?;

    let targets = list_targets(&report, seconds);
    let missed: Vec<String> =
        targets.iter().filter(|target| !target.is_met()).map(Target::describe).collect();
    if args.output == Output::Json {
        print_line(&json!({ "bench": args.name, "missed": missed, "report": report }).to_string());
    } else {
        let (version, processors) = (assets::NATS_VERSION, &report["processors"]);
        print_line(&format!("\nnats-server {version}, {processors} processors, medians of {rounds} rounds"));
        show_table(&report);
        for target in &targets {
            print_line(&target.describe());
        }
        if seconds < SECONDS {
            print_line(&format!(
                "note: the targets are meant for runs of {SECONDS} s, and these took {seconds} s"
            ));
        }
        print_line(&format!("each round: {}", file.display()));
    }
    ensure!(!args.check || missed.is_empty(), "limits are missed: {}", missed.join("; "));
    Ok(())
}

fn show_table(report: &Value) {
    let show = |name: &str, cells: [String; COLUMNS.len()], remark: &str| {
        print_line(
            format!("{name:<19}{}  {remark}", cells.map(|cell| format!("{cell:>10}")).concat()).trim_end(),
        );
    };
    let show_row = |name: &str, row: &Value| {
        // `null`: too many messages never arrived.
        let cell = |field: &str| row[field].as_f64().map_or("-".to_owned(), |value| format!("{value:.0}"));
        let remark = if row["holds"] == true { "" } else { "does not hold" };
        show(name, COLUMNS.map(|(_, field)| cell(field)), remark);
    };
    show("", COLUMNS.map(|(heading, _)| heading.to_owned()), "");
    let systems = ["sorcha", "jetstream"];
    for index in 0..report["sorcha"]["fixed"].as_array().map_or(0, Vec::len) {
        for system in systems {
            show_row(system, &report[system]["fixed"][index]);
        }
    }
    for phase in ["largest", "overload"] {
        for system in systems {
            show_row(&format!("{system}, {phase}"), &report[system][phase]);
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

fn list_targets(report: &Value, seconds: u32) -> Vec<Target> {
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
    let mut targets = vec![
        at_least("largest rate, a second", rate, RATE_MIN),
        at_least("largest rate, % of JetStream's", share, 100.0 * SHARE_MIN),
        // A run is shortened where the disk lacks room for it.
        at_least("largest rate, seconds for which it held", largest("sorcha", "seconds"), seconds.into()),
        at_least("overload, % of the largest rate that is carried", carried, 100.0 * OVERLOAD_SHARE_MIN),
        Target {
            what: "overload, p99 of accepted messages, ms".to_owned(),
            value: overload("acceptedP99Ms"),
            allowed: 0.0..=OVERLOAD_P99_MS_MAX,
        },
    ];
    for (rate, limit) in CPU_US_MAX {
        let mut rows = report["sorcha"]["fixed"].as_array().into_iter().flatten();
        let value = match rows.find(|row| row["offered"] == rate) {
            None => Err("not measured".to_owned()),
            // An overloaded run does not count: its larger batches make each message cheaper.
            Some(row) if row["holds"] != true => {
                Err(format!("the rate does not hold: {} a second at {} us", row["perSecond"], row["cpuUs"]))
            }
            Some(row) => row["cpuUs"].as_f64().ok_or_else(|| "the report lacks cpuUs".to_owned()),
        };
        let what = format!("processor time per message at {rate} a second, us");
        targets.push(Target { what, value, allowed: 0.0..=limit });
    }
    targets
}

#[cfg(test)]
mod tests {
    use super::*;

    fn missed(report: &Value) -> Vec<String> {
        let targets = list_targets(report, SECONDS);
        targets.iter().filter(|target| !target.is_met()).map(Target::describe).collect()
    }

    #[test]
    fn a_missed_target_is_reported_with_its_margin() {
        let fixed = |rate: u32, us: u32| json!({ "offered": rate, "holds": true, "cpuUs": us });
        let mut report = json!({
            "sorcha": {
                "fixed": [fixed(1_000, 250), fixed(5_000, 150)], "largest": { "offered": 6_000, "seconds": 300 },
                "overload": { "perSecond": 5_000, "acceptedP99Ms": 900 },
            },
            "jetstream": { "largest": { "offered": 10_000 } },
        });
        assert_eq!(missed(&report), Vec::<String>::new());
        report["jetstream"]["largest"]["offered"] = json!(20_000);
        report["sorcha"]["fixed"][0]["cpuUs"] = json!(500);
        assert_eq!(
            missed(&report),
            [
                "largest rate, % of JetStream's (at least 60): 30, missed by 30 (50 % of the target)",
                "processor time per message at 1000 a second, us (at most 250): 500, missed by 250 (100 % of the target)",
            ]
        );
        report["sorcha"]["fixed"][1]["holds"] = json!(false);
        report["sorcha"]["largest"]["seconds"] = json!(200);
        assert_eq!(missed(&report).len(), 4, "a rate that does not hold, and a run that was shortened");
        report["sorcha"]["overload"] = json!({ "perSecond": 1_500, "acceptedP99Ms": null });
        assert_eq!(missed(&report).len(), 6, "consumers starve under overload");
        assert_eq!(missed(&json!({})).len(), 7, "an empty report is no success");
    }
}
