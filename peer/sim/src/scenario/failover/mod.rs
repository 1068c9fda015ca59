//! Simulates subscribers that fail over between peers under random faults, and checks that no transaction is
//! skipped (docs/internals/simulator.md).
//!
//! A *cursor* is a subscriber's stored progress. Several peers, the *keepers*, each store a copy of it (a
//! *replica*), so that the subscriber can fail over between them.
//!
//! Each keeper runs the real `CursorService` and the real message encoding. `process` carries out the
//! service's effects on a model of the store (`disk`, `log`). The rest of the peer protocol does not run:
//! `cluster` models the arrival of transactions.

mod account;
mod administrator;
mod batches;
mod checker;
mod cluster;
mod connection;
mod disk;
mod environment;
mod executor;
mod faults;
mod filters;
mod history;
mod isolation;
mod log;
mod mix;
mod origins;
mod process;
mod stream;
mod worker;

use std::collections::BTreeMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use clap::Args;
use serde::Serialize;

use self::environment::Environment;
use self::mix::Faults;
pub use self::mix::Safeguard;

/// What to run.
#[derive(Debug, Clone, Copy, Args)]
pub struct Failover {
    /// How many seeds to run, one after another (1 to 1000000)
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub seeds: u64,
    /// The first seed
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
}

/// A property that does not hold in the history of one seed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FailoverViolation {
    pub seed: u64,
    /// The name of the property.
    pub property: &'static str,
    /// When and how it was first violated.
    pub message: String,
    /// What the seed has chosen.
    pub mix: String,
}

/// The result of all seeds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct FailoverReport {
    /// How many were run.
    pub seeds: u64,
    /// How often each thing has happened.
    pub counts: BTreeMap<&'static str, u64>,
    /// Empty if all properties hold.
    pub violations: Vec<FailoverViolation>,
}

impl Failover {
    /// Plays the history of each seed.
    pub fn run(&self) -> FailoverReport {
        self.play(None)
    }

    /// Plays the histories without a safeguard, so that some of them should violate a property.
    pub fn run_without(&self, safeguard: Safeguard) -> FailoverReport {
        self.play(Some(safeguard))
    }

    fn play(&self, without: Option<Safeguard>) -> FailoverReport {
        let mut report = FailoverReport { seeds: self.seeds, ..FailoverReport::default() };
        for offset in 0..self.seeds {
            report.add_history(self.seed.wrapping_add(offset), without);
        }
        report
    }
}

impl FailoverReport {
    fn add_history(&mut self, seed: u64, without: Option<Safeguard>) {
        let environment = Rc::new(Environment::new(seed, without));
        let play = || environment.executor.run(history::play(Rc::clone(&environment)));
        if catch_unwind(AssertUnwindSafe(play)).is_err() {
            environment.violate("noPanic", "see the message on standard error");
        }
        environment.executor.clear();
        environment.count(match environment.mix.faults {
            Faults::Orderly => "histories with orderly changes",
            Faults::Crashes => "histories with single crashes",
            Faults::All => "histories with all faults",
            Faults::Isolation => "histories with lone keepers",
        });
        if environment.mix.backlog.exceeds_bounds() {
            environment.count("histories beyond the bounds of a replica");
        }
        let checker = environment.checker();
        for (what, count) in &checker.counts {
            *self.counts.entry(what).or_default() += count;
        }
        for (property, message) in &checker.violations {
            let message = message.clone();
            let mix = format!("{:?}", environment.mix);
            self.violations.push(FailoverViolation { seed, property, message, mix });
        }
    }
}

impl fmt::Display for FailoverReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (what, count) in &self.counts {
            writeln!(out, "{count:>12}  {what}")?;
        }
        for FailoverViolation { seed, property, message, mix } in &self.violations {
            writeln!(out, "VIOLATED {property} {message}\n    {mix}")?;
            writeln!(out, "    sorcha-peer-sim failover --seed {seed} --seeds 1")?;
        }
        writeln!(out, "{} seeds, {} violations", self.seeds, self.violations.len())
    }
}
