//! Runs the benchmarks of real peers and of the operator for `cargo xtask bench`. Each is a program that
//! prints a JSON report, whose values are compared with the limits in `BENCHES`.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{Args, Limit, Output, PEER, build_release};
use crate::shell::{Workspace, output, print_line};

/// In the `attacks` benchmark, peers and attackers get separate addresses in this /24, because clients with
/// one address share limits.
const ISOLATED: &str = "10.77.0.1";

/// The command that measures real peers: real processes, sockets, mutual TLS and disks.
pub(super) fn peers(workspace: &Workspace, given_peer: Option<PathBuf>, options: &[&str]) -> Result<Command> {
    let programs = build_release(workspace, &["--bin", PEER, "--example", "bench"])?;
    let program = programs.join("examples/bench");
    let mut command = Command::new(&program);
    if options == ["attacks"] {
        // In a network namespace, so that this machine's own addresses are not touched.
        let script = format!(
            "ip link set lo up && ip address add {ISOLATED}/24 dev lo && exec \"$0\" --host {ISOLATED} \"$@\""
        );
        command = Command::new("unshare");
        command.args(["--net", "--", "sh", "-c", &script]).arg(&program);
    }
    command.arg("--program").arg(given_peer.unwrap_or_else(|| programs.join(PEER)));
    command.arg("--directory").arg(workspace.target_directory()?).args(options);
    Ok(command)
}

/// The command that measures a growing store.
pub(super) fn growth(workspace: &Workspace, args: &Args) -> Result<Command> {
    let mut command = peers(workspace, args.given_peer()?, &["growth"])?;
    command.args(args.sizes.iter().map(|size| format!("--sizes={size}")));
    command.args(args.seconds.map(|seconds| format!("--seconds={seconds}")));
    Ok(command)
}

/// The command that measures the operator.
pub(super) fn operator(workspace: &Workspace) -> Result<Command> {
    let programs = build_release(workspace, &["--bin", "sorcha-operator", "--example", "bench_operator"])?;
    let mut command = Command::new(programs.join("examples/bench_operator"));
    command.env("SORCHA_BIN_DIR", &programs);
    Ok(command)
}

/// Runs the measuring command and prints its report. With `--check`, fails if a value is outside its limit.
pub(super) fn run(command: &mut Command, limits: &[Limit], args: &Args) -> Result<()> {
    let report: Value = serde_json::from_str(&output(command)?).context("the measurement prints no JSON")?;
    let values = find_values(limits, &report)?;
    let missed = missed(limits, &values);
    if args.output == Output::Json {
        print_line(&json!({ "bench": args.name, "missed": missed, "report": report }).to_string());
    } else {
        for ((_, what, range), value) in limits.iter().zip(&values) {
            let verdict = if range.contains(value) { "met" } else { "missed" };
            print_line(&format!("{what:<48} {value:>12.2}  {verdict:<6}  limits: {range:?}"));
        }
        print_line(&serde_json::to_string_pretty(&report)?);
    }
    ensure!(!args.check || missed.is_empty(), "limits are missed: {}", missed.join(", "));
    Ok(())
}

fn find_values(limits: &[Limit], report: &Value) -> Result<Vec<f64>> {
    let value = |(at, ..): &Limit| {
        let value = report.pointer(at).with_context(|| format!("the report lacks {at}"))?;
        // `null` means that the measured event never happened. It becomes NaN, which misses every limit.
        Ok(value.as_f64().unwrap_or(f64::NAN))
    };
    limits.iter().map(value).collect()
}

fn missed<'a>(limits: &'a [Limit], values: &[f64]) -> Vec<&'a str> {
    let missed = limits.iter().zip(values).filter(|((_, _, range), value)| !range.contains(value));
    missed.map(|((_, what, _), _)| *what).collect()
}

#[cfg(test)]
mod tests {
    use super::super::{BENCHES, Kind};
    use super::*;

    fn missed_by(name: &str, report: &Value) -> Result<Vec<&'static str>> {
        let bench = BENCHES.into_iter().find(|bench| bench.name == name).unwrap();
        let (Kind::Peers(_, limits) | Kind::Growth(limits) | Kind::Operator(limits)) = bench.kind else {
            panic!("it has limits")
        };
        Ok(missed(limits, &find_values(limits, report)?))
    }

    #[test]
    fn a_value_beyond_its_limit_or_missing_is_no_success() {
        assert!(missed_by("outbox", &json!({ "perSecond": 40_001 })).unwrap().is_empty());
        assert_eq!(missed_by("outbox", &json!({ "perSecond": 39_999 })).unwrap(), ["transactions a second"]);
        assert_eq!(missed_by("outbox", &json!({ "perSecond": null })).unwrap().len(), 1);
        assert!(missed_by("outbox", &json!({})).is_err());
        let never = json!({ "memoryMiB": { "peak": null } });
        assert_eq!(missed_by("memory", &never).unwrap(), ["memory of the peer, MiB"]);
    }

    #[test]
    fn growth_needs_an_exact_cursor_and_two_sizes() {
        let mut report = json!({
            "steadyWrittenRatio": 1.3, "catchUp": { "perSecond": 45_000 },
            "largest": {
                "fullSpeed": { "writtenBytes": 2_000 }, "diskBytes": 650, "readRegisterMs": 50, "startMs": 1_500,
                "cursor": { "ms": 50, "behindError": 0 }, "memoryMiB": 135,
            },
        });
        assert!(missed_by("growth", &report).unwrap().is_empty());
        report["largest"]["cursor"]["behindError"] = json!(1);
        report["steadyWrittenRatio"] = Value::Null;
        assert_eq!(missed_by("growth", &report).unwrap().len(), 2);
    }

    #[test]
    fn a_report_without_a_value_is_no_success() {
        let mut report = json!({
            "rssMiB": { "atRest": 39.0, "afterChanges": 41.0, "withForeignSecrets": 39.0 }, "writesAtRest": 0,
            "changeMs": { "p99": 100.0 }, "convergence": { "ratio": 1.4 }, "foreign": { "changeMs": { "p99": 1.0 } },
        });
        assert_eq!(missed_by("operator", &report).unwrap(), ["memory after 200 changes, MiB"]);
        report["changeMs"].take();
        assert!(missed_by("operator", &report).is_err());
    }
}
