//! Runs many histories, some at the same time. Reports each, and shortens those that break a promise.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::history::shorten::shorten;
use crate::history::timeline::History;
use crate::report::{Conclusion, Report, Totals, print};
use crate::run::HISTORY_FILE;
use crate::sandbox::{FinishedRun, Sandbox};

/// No further run starts after this many have failed, because each of them keeps its files (guess).
const FAILURES_MAX: usize = 20;

pub(crate) struct Campaign {
    pub(crate) sandbox: Sandbox,
    pub(crate) jobs: u8,
    /// For how long after a broken promise shorter histories are started.
    pub(crate) shortening: Duration,
    /// Whether runs that pass keep their files too.
    pub(crate) keeps_all: bool,
}

impl Campaign {
    /// Runs the histories, also after one of them has failed, until too many have.
    pub(crate) fn run(&self, histories: impl Iterator<Item = History> + Send) -> Totals {
        let output = self.sandbox.output().display();
        print(&format!("Each run has a folder in {output}, which stays if you interrupt the run."));
        let histories = Mutex::new(histories);
        let totals = Mutex::new(Totals::default());
        let next = || {
            let may_continue = totals.lock().expect("no job panics").failures() < FAILURES_MAX;
            if may_continue { histories.lock().expect("no job panics").next() } else { None }
        };
        std::thread::scope(|scope| {
            for _ in 0..self.jobs {
                scope.spawn(|| {
                    while let Some(history) = next() {
                        let report = self.run_one(&history);
                        totals.lock().expect("no job panics").add(history.seed, &report);
                    }
                });
            }
        });
        totals.into_inner().expect("no job panics")
    }

    fn run_one(&self, history: &History) -> Report {
        let seed = history.seed;
        print(&format!("Seed {seed} starts, with {} steps in {} s.", history.steps.len(), history.seconds));
        let report = match self.sandbox.run(history) {
            Ok(run) => self.present(&format!("Seed {seed}"), history, run),
            Err(error) => {
                print(&format!("Seed {seed} cannot start: {error:#}"));
                Report::judge(&[], Some(error))
            }
        };
        if report.conclusion() == Conclusion::PromiseBroken && !self.shortening.is_zero() {
            self.shorten(history, &report.broken_promises());
        }
        report
    }

    /// Looks for a sublist of the history that breaks one of the same promises.
    fn shorten(&self, history: &History, promises: &[&str]) {
        let seed = history.seed;
        let began = Instant::now();
        print(&format!("Seed {seed} is being shortened for {} s.", self.shortening.as_secs()));
        let mut last_failure = None;
        let shortest = shorten(history.clone(), |candidate| {
            if began.elapsed() >= self.shortening {
                print(&format!("Seed {seed}: the time of --shorten is over, so needless steps may remain."));
                return None;
            }
            let run = self.sandbox.run(candidate).ok()?;
            let fails = run.report.conclusion() == Conclusion::PromiseBroken
                && run.report.broken_promises().iter().any(|promise| promises.contains(promise));
            let steps = candidate.steps.len();
            let result = if fails { "shows" } else { "does not show" };
            print(&format!("Seed {seed}: a run with {steps} of its steps {result} the broken promise."));
            if fails {
                last_failure = Some(run);
            }
            Some(fails)
        });
        if let Some(run) = last_failure {
            let left = shortest.steps.len();
            let all = history.steps.len();
            self.present(&format!("Seed {seed}, shortened to {left} of {all} steps"), &shortest, run);
        } else {
            print(&format!("Seed {seed}: no shorter history was found."));
        }
    }

    /// Prints the report of a run, and keeps or deletes its folder.
    fn present(&self, title: &str, history: &History, run: FinishedRun) -> Report {
        let FinishedRun { report, folder } = run;
        let has_failed = report.conclusion() != Conclusion::Passed;
        let mut parts = vec![format!("\n{title}: {report}")];
        if has_failed {
            parts.push("docs/internals/how-it-is-tested.md explains the promises.".to_owned());
            parts.push(format!("The history, whose times leave out the set-up and calm checks:\n{history}"));
        }
        if has_failed || self.keeps_all {
            let folder = folder.keep();
            parts.push(format!("The journal and the logs are in {}. To repeat the run:", folder.display()));
            parts.push(format!("  cargo xtask chaos --history {}\n", folder.join(HISTORY_FILE).display()));
        }
        print(&parts.join("\n"));
        report
    }
}
