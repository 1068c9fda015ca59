//! `cargo xtask bench rivals`: compares Sorcha with the gossip libraries gossipsub and iroh-gossip. The
//! separate workspace `e2e/bench/rivals` measures; this module builds and runs it, and reports where Sorcha
//! is behind.

use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{Args, Output};
use crate::shell::{Workspace, print_line, run as run_command};

/// Sorcha with durable storage, although the others store nothing.
const OURS: &str = "sorcha-disk";
const RIVALS: [&str; 3] = ["gossipsub", "gossipsub-mesh", "iroh"];
/// Report field and description of the metrics in which Sorcha must beat every rival: the target of
/// docs/internals/benchmarks.md.
const COMPARED: [(&str, &str); 3] = [
    ("lastP50Ms", "median time to the last peer, ms"),
    ("lastP95Ms", "p95 of it, ms"),
    ("wirePerPayload", "bytes on the wire per payload byte"),
];
/// Sorcha's processor time per delivery may be this many times gossipsub's, for payloads up to
/// [`SMALL_BYTES_MAX`].
const CPU_RATIO_MAX: f64 = 1.2;
const SMALL_BYTES_MAX: u64 = 4096;
/// Rounds of which the median counts.
const ROUNDS: &str = "3";

/// Builds and runs the comparison. With `--check`, fails if Sorcha is behind.
pub(super) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let target = workspace.target_directory()?.join("rivals");
    let mut build = workspace.cargo(["build", "--release", "--manifest-path", "e2e/bench/rivals/Cargo.toml"]);
    run_command(build.arg("--target-dir").arg(&target))?;
    let file = target.join("report.json");
    let mut command = Command::new(target.join("release/sorcha-rivals"));
    command.args(["compare", "--rounds", ROUNDS, "--disk"]).arg(&target).arg("--report").arg(&file);
    if args.output == Output::Json {
        command.stdout(Stdio::null());
    }
    run_command(&mut command)?;
    let report = std::fs::read_to_string(&file).with_context(|| file.display().to_string())?;
    let report: Value = serde_json::from_str(&report).context("the comparison writes no JSON")?;
    let behind = find_behind(&report)?;
    if args.output == Output::Json {
        print_line(&json!({ "bench": args.name, "behind": behind, "report": report }).to_string());
    } else {
        print_line(&format!("\neverything, and each round: {}", file.display()));
        let verdict = if behind.is_empty() { "ahead of all in time and bytes" } else { "behind:" };
        print_line(&format!("{OURS} is {verdict}\n{}", behind.join("\n")));
    }
    ensure!(!args.check || behind.is_empty(), "{OURS} is behind a rival: {}", behind.join("; "));
    Ok(())
}

/// One sentence, with the values, for each of `COMPARED` in which Sorcha is not ahead, and each excess over
/// `CPU_RATIO_MAX`.
fn find_behind(report: &Value) -> Result<Vec<String>> {
    let contenders = report["contenders"].as_array().context("the report lacks contenders")?;
    let payloads_of = |name: &str| {
        let contender = contenders.iter().find(|contender| contender["contender"] == name);
        let payloads = contender.and_then(|contender| contender["payloads"].as_array());
        payloads.with_context(|| format!("the report lacks {name}"))
    };
    let mut messages = Vec::new();
    for rival in RIVALS {
        for (ours, theirs) in payloads_of(OURS)?.iter().zip(payloads_of(rival)?) {
            for (field, what) in COMPARED {
                // `null` means that the payload never arrived.
                let value = |payload: &Value| payload[field].as_f64().unwrap_or(f64::INFINITY);
                let our_value = value(ours);
                let their_value = value(theirs);
                if our_value >= their_value {
                    messages.push(format!(
                        "{} bytes, {what}: {our_value:.2} against {rival}'s {their_value:.2}",
                        ours["bytes"]
                    ));
                }
            }
        }
    }
    for (ours, theirs) in payloads_of(OURS)?.iter().zip(payloads_of("gossipsub")?) {
        let cpu =
            |payload: &Value| payload["cpuPerDeliveryUs"].as_f64().context("the report lacks processor time");
        let bytes = ours["bytes"].as_u64().unwrap_or_default();
        let ratio = cpu(ours)? / cpu(theirs)?;
        if bytes <= SMALL_BYTES_MAX && ratio > CPU_RATIO_MAX {
            messages.push(format!("{bytes} bytes, processor time: {ratio:.2} times gossipsub's"));
        }
    }
    Ok(messages)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_metric_without_a_lead_is_reported_as_behind() {
        let row = |ms: Option<f64>| json!([{ "bytes": 256, "lastP50Ms": ms, "lastP95Ms": ms, "wirePerPayload": ms.unwrap_or(1.0) / 10.0, "cpuPerDeliveryUs": ms.unwrap_or(1.0) }]);
        let report = |ours: Option<f64>| {
            let of =
                |contender: &str, ms: Option<f64>| json!({ "contender": contender, "payloads": row(ms) });
            json!({ "contenders": [
                of("gossipsub", Some(100.0)), of("gossipsub-mesh", Some(120.0)), of("iroh", None), of(OURS, ours),
            ] })
        };
        assert_eq!(find_behind(&report(Some(0.9))).unwrap(), Vec::<String>::new());
        let messages = find_behind(&report(Some(110.0))).unwrap();
        assert_eq!(messages.len(), 4, "{messages:?}");
        assert_eq!(
            messages[0],
            "256 bytes, median time to the last peer, ms: 110.00 against gossipsub's 100.00"
        );
        let messages = find_behind(&report(Some(130.0))).unwrap();
        assert_eq!(messages.last().unwrap(), "256 bytes, processor time: 1.30 times gossipsub's");
        // Nothing arrived at Sorcha: it is behind all, in time also behind those at which nothing arrived.
        let messages = find_behind(&report(None)).unwrap();
        assert_eq!(messages.iter().filter(|line| line.contains("inf against")).count(), 6);
        assert!(find_behind(&json!({ "contenders": [] })).is_err());
    }
}
