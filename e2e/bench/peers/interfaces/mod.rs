//! Times each feature through each interface at one peer of two, with small and with large bodies, and ranks
//! the gaps. A *gap* says how many times faster the best interface of the same feature is.
//!
//! To add a feature, name it in `case.rs`, and add a case to the list of each interface that offers it.

mod case;
mod commands;
mod grpc;
mod libraries;
mod rest;
mod trial;

use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use self::case::{Amount, Case, Feature};
use self::trial::{Input, Target, Trial};
use crate::crowd::{Crowd, Place};
use crate::figures::cpu;
use crate::growth::print_progress;

/// The bytes of a body, and how many bodies are few and many. Guess: a case takes about a second.
const SIZES: [(usize, usize, usize); 2] = [(200, 300, 50_000), (1_000_000, 20, 50)];

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Seed of the bodies
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Share of the usual number of transactions
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..))]
    percent: u16,
    /// Only these groups of interfaces
    #[arg(long, value_delimiter = ',', default_values = GROUPS, value_parser = GROUPS)]
    only: Vec<String>,
}

const GROUPS: [&str; 4] = ["grpc", "rest", "commands", "libraries"];

/// The result of one case with one size of bodies.
struct Row {
    feature: Feature,
    interface: String,
    body_bytes: usize,
    per_second: f64,
    /// The peer's processor time for each transaction or call.
    peer_cpu: Duration,
}

pub(crate) fn run(place: &Place, args: &Args) -> Result<Value> {
    let mut cases = Vec::new();
    for group in &args.only {
        cases.extend(match group.as_str() {
            "grpc" => grpc::list_cases(),
            "rest" => rest::list_cases(),
            "commands" => commands::list_cases(),
            _ => libraries::build_cases(&place.directory.with_file_name("bench-libraries"))?,
        });
    }
    cases.sort_by_key(|case| case.feature);
    let target = Target::start(place, &Crowd::prepare(place, 2)?)?;
    let mut rows = Vec::new();
    let mut failures = Vec::new();
    for (body_bytes, few, many) in SIZES {
        let prepare = |name: &str, count: usize| {
            let count = (count * usize::from(args.percent)).div_ceil(100);
            let input = Input::generate(&place.directory, name, args.seed, body_bytes, count)?;
            grpc::store(&target, input)
        };
        let few = prepare("few", few)?;
        let many = prepare("many", many)?;
        for (number, case) in cases.iter().enumerate() {
            if case.feature.has_bodies() || body_bytes == SIZES[0].0 {
                let input = if case.amount == Amount::Few { &few } else { &many };
                let trial = Trial { target: &target, input, name: format!("trial-{body_bytes}-{number}") };
                match measure(case, &trial, body_bytes) {
                    Ok(row) => rows.push(row),
                    Err(error) => failures.push(format!("{:?}, {}: {error:#}", case.feature, case.interface)),
                }
            }
        }
    }
    let rate_of =
        |interface: &str| rows.iter().find(|row| row.interface == interface).map(|row| row.per_second);
    Ok(json!({
        "seed": args.seed, "failed": failures.len(), "failures": failures, "ranking": rank(&rows),
        "tailShareOfExport": rate_of(commands::TAIL).zip(rate_of(commands::EXPORT)).map(|(tail, export)| tail / export),
    }))
}

fn measure(case: &Case, trial: &Trial<'_>, body_bytes: usize) -> Result<Row> {
    trial.target.await_idle()?;
    let cpu_before = cpu(trial.target.pid())?;
    let took = (case.run)(trial)?;
    let count = trial.input.bodies.len() as f64;
    Ok(Row {
        feature: case.feature,
        interface: case.interface.clone(),
        body_bytes,
        per_second: count / took.as_secs_f64(),
        peer_cpu: cpu(trial.target.pid())?.saturating_sub(cpu_before).div_f64(count),
    })
}

/// Prints the rows as a table, the widest gap first, and returns them in that order.
fn rank(rows: &[Row]) -> Vec<Value> {
    let find_gap = |row: &Row| {
        let rivals =
            rows.iter().filter(|rival| rival.feature == row.feature && rival.body_bytes == row.body_bytes);
        rivals.map(|rival| rival.per_second / row.per_second).fold(1.0, f64::max)
    };
    let mut ranked: Vec<(f64, &Row)> = rows.iter().map(|row| (find_gap(row), row)).collect();
    ranked.sort_by(|(first, _), (second, _)| second.total_cmp(first));
    print_progress("    gap  feature        interface                 bytes  a second  peer us");
    let describe = |(gap, Row { feature, interface, body_bytes, per_second, peer_cpu }): (f64, &Row)| {
        let feature = format!("{feature:?}");
        let peer_us = peer_cpu.as_micros();
        print_progress(&format!(
            "{gap:>7.1}  {feature:<14} {interface:<23} {body_bytes:>7} {per_second:>9.0} {peer_us:>8}"
        ));
        json!({
            "gap": gap, "feature": feature, "interface": interface, "bodyBytes": body_bytes, "perSecond": per_second,
            "peerCpuUs": peer_us,
        })
    };
    ranked.into_iter().map(describe).collect()
}
