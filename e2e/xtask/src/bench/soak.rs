//! `cargo xtask bench soak`: runs a simulated network under random faults. It passes if no property is
//! violated, the same seed gives the same trace, and the simulator's checker catches every bug that is
//! injected on purpose (subcommand `plants`).
//!
//! `sorcha-peer-sim` simulates, checks and injects (docs/internals/simulator.md).

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{Args, Output, SIMULATOR, build_release};
use crate::shell::{Workspace, output_unless_failed, print_line};

const SEEDS: u64 = 300;
/// An injected fault must be caught within so many seeds.
const INJECTED_SEEDS_MAX: u64 = 20;
/// The simulator must report at least this many injected faults.
const INJECTED_MIN: usize = 12;

/// Builds and runs the simulator, and prints the verdict.
pub(super) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let simulator = build_release(workspace, &["--bin", SIMULATOR])?.join(SIMULATOR);
    let simulate = |verb: &str, seeds: u64| -> Result<Value> {
        let mut command = Command::new(&simulator);
        command.args([verb, "--seeds", &seeds.to_string(), "--output", "json"]);
        // With exit code 1 the report says what is wrong.
        let report = output_unless_failed(&mut command, &[0, 1])?;
        serde_json::from_str(&report).context("the simulator prints no JSON")
    };
    let soak = simulate("soak", args.seeds.unwrap_or(SEEDS))?;
    let again = simulate("soak", 1)?;
    let injected = simulate("plants", INJECTED_SEEDS_MAX)?;
    let missed = judge(&soak, &again, &injected)?;
    if args.output == Output::Json {
        print_line(
            &json!({ "bench": args.name, "missed": missed, "soak": soak, "plants": injected }).to_string(),
        );
    } else {
        show(&soak, &injected)?;
        let verdict = if missed.is_empty() { "met".to_owned() } else { missed.join("; ") };
        print_line(&format!("verdict: {verdict}"));
    }
    ensure!(!args.check || missed.is_empty(), "limits are missed: {}", missed.join(", "));
    Ok(())
}

fn list<'a>(value: &'a Value, field: &str) -> Result<&'a Vec<Value>> {
    value[field].as_array().with_context(|| format!("the report lacks {field}"))
}

/// One sentence for each failed check. `again` is a second run of the first seed of `soak`.
fn judge(soak: &Value, again: &Value, injected: &Value) -> Result<Vec<String>> {
    let mut missed = Vec::new();
    for run in list(soak, "runs")? {
        let violations = list(run, "violations")?;
        if let Some(first) = violations.first() {
            let count = violations.len();
            let first = &first["sentence"];
            missed.push(format!("{count} violations, the first {first}; again: {}", run["reproduce"]));
        }
    }
    let traces = [soak, again].map(|report| report["runs"][0]["trace"].as_str());
    if traces[0].is_none() || traces[0] != traces[1] {
        missed.push(format!("the same seed gave two traces: {traces:?}"));
    }
    let injected = list(injected, "plants")?;
    if injected.len() < INJECTED_MIN {
        missed.push(format!("{} injected faults < {INJECTED_MIN}", injected.len()));
    }
    for fault in injected.iter().filter(|fault| fault["property"].is_null()) {
        let name = &fault["plant"];
        missed.push(format!("the injected fault {name} was not caught in {INJECTED_SEEDS_MAX} seeds"));
    }
    Ok(missed)
}

fn show(soak: &Value, injected: &Value) -> Result<()> {
    let runs = list(soak, "runs")?;
    let numbers =
        |field: &str| runs.iter().map(|run| run[field].as_f64().unwrap_or_default()).collect::<Vec<_>>();
    let sum = |field: &str| numbers(field).iter().sum::<f64>();
    let real = soak["realS"].as_f64().unwrap_or_default();
    print_line(&format!(
        "{} seeds in {real:.0} s, {:.2} seeds/s, {:.1} virtual hours, {} transactions accepted",
        runs.len(),
        runs.len() as f64 / real.max(0.001),
        sum("virtualS") / 3600.0,
        sum("acknowledged")
    ));
    let mut converged = numbers("convergedAfterS");
    converged.sort_by(f64::total_cmp);
    if let (Some(median), Some(last)) = (converged.get(converged.len() / 2), converged.last()) {
        print_line(&format!("converged after healing: median {median:.1} s, latest {last:.1} s (virtual)"));
    }
    let mut faults: BTreeMap<&String, u64> = BTreeMap::new();
    for (kind, count) in runs.iter().filter_map(|run| run["faults"].as_object()).flatten() {
        *faults.entry(kind).or_default() += count.as_u64().unwrap_or_default();
    }
    for (kind, count) in faults {
        print_line(&format!("  {kind:<28} {count:>9}"));
    }
    print_line(&format!("{:<28} {:>5}  caught by", "injected fault", "seed"));
    for fault in list(injected, "plants")? {
        let text = |field: &str| fault[field].as_str().unwrap_or("-");
        let seed = fault["seed"].as_u64().map_or("-".to_owned(), |seed| seed.to_string());
        print_line(&format!("{:<28} {seed:>5}  {}", text("plant"), text("property")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn violations_other_traces_and_uncaught_faults_are_missed_limits() {
        let run = |trace: &str, violations: Value| json!({ "runs": [{ "trace": trace, "violations": violations, "reproduce": "again" }] });
        let injected = |property: Value| {
            let fault = json!({ "plant": "omitted-sync", "property": property });
            json!({ "plants": vec![fault; INJECTED_MIN] })
        };
        let well = injected(json!("survivesCrash"));
        assert!(judge(&run("a", json!([])), &run("a", json!([])), &well).unwrap().is_empty());
        assert_eq!(judge(&run("a", json!([])), &run("b", json!([])), &well).unwrap().len(), 1);
        let violated = run("a", json!([{ "sentence": "no" }]));
        assert_eq!(judge(&violated, &run("a", json!([])), &well).unwrap().len(), 1);
        let missed = judge(&run("a", json!([])), &run("a", json!([])), &injected(Value::Null)).unwrap();
        assert_eq!(missed.len(), INJECTED_MIN);
        assert!(judge(&json!({}), &json!({}), &well).is_err(), "a report without runs is no success");
    }
}
