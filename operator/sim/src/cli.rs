//! The command line of `operator-sim`: runs a range of seeds in parallel and prints those that violate a
//! property.

use std::collections::BTreeSet;
use std::io::Write;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use clap::Parser;

use crate::inject::InjectedBug;
use crate::run::{Outcome, run};

/// Runs the operator's plan against a model of Kubernetes, under random disturbances, and checks what must
/// hold.
#[derive(Debug, Parser)]
#[command(name = "operator-sim")]
pub struct Cli {
    /// How many runs; each seed is one.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    start: u64,
    /// Inject a former bug, which the simulator must find to succeed.
    #[arg(long)]
    inject: Option<InjectedBug>,
    /// Run all seeds, also after one that fails.
    #[arg(long)]
    keep_going: bool,
    /// Print the last events of every run, also of successful ones.
    #[arg(long)]
    trace: bool,
    /// How many of the last events of a run are printed.
    #[arg(long, default_value_t = 80)]
    events: usize,
}

/// The seeds that violate a property, in order and with their outcomes; only the first if `first_is_enough`.
/// Uses all CPUs; the result does not depend on their number.
pub fn failures(
    start: u64,
    seeds: u64,
    inject: Option<InjectedBug>,
    first_is_enough: bool,
) -> Vec<(u64, Outcome)> {
    let end = start.saturating_add(seeds);
    let next = AtomicU64::new(start);
    let first = AtomicU64::new(u64::MAX);
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let work = || {
        let mut found: Vec<(u64, Outcome)> = Vec::new();
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= end || first_is_enough && seed > first.load(Ordering::Relaxed) {
                return found;
            }
            let outcome = run(seed, inject);
            if outcome.violation.is_some() {
                first.fetch_min(seed, Ordering::Relaxed);
                found.push((seed, outcome));
            }
        }
    };
    let mut found: Vec<(u64, Outcome)> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("a run does not panic")).collect()
    });
    found.sort_by_key(|(seed, _)| *seed);
    if first_is_enough {
        found.truncate(1);
    }
    found
}

impl Cli {
    /// Exits with 0 if all properties hold, else with 1; with `--inject` the other way round.
    pub fn run(self, out: &mut impl Write) -> anyhow::Result<ExitCode> {
        let begin = Instant::now();
        let end = self.start.saturating_add(self.seeds);
        if self.trace {
            for seed in self.start..end {
                writeln!(out, "seed {seed}\n{}\n", self.last(&run(seed, self.inject)))?;
            }
        }
        let found = failures(self.start, self.seeds, self.inject, !self.keep_going);
        let mut printed = BTreeSet::new();
        for (seed, outcome) in &found {
            let Some(violation) = &outcome.violation else { continue };
            if printed.insert(violation.property) {
                writeln!(out, "{}\n", self.last(outcome))?;
            }
            writeln!(out, "seed {seed} violates {}: {}", violation.property, violation.message)?;
            writeln!(out, "again: operator-sim --seeds 1 --start {seed}{}", self.inject_flag())?;
        }
        if found.is_empty() {
            let seconds = begin.elapsed().as_secs_f64();
            writeln!(out, "seeds {} to {}: all holds ({seconds:.1} s)", self.start, end - 1)?;
        }
        let is_expected = found.is_empty() != self.inject.is_some();
        Ok(if is_expected { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    fn last(&self, outcome: &Outcome) -> String {
        outcome.events[outcome.events.len().saturating_sub(self.events)..].join("\n")
    }

    fn inject_flag(&self) -> String {
        let value = self.inject.and_then(|inject| clap::ValueEnum::to_possible_value(&inject));
        value.map_or_default(|value| format!(" --inject {}", value.get_name()))
    }
}
