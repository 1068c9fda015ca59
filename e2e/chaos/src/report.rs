//! What a person reads after a run: the conclusion, how much each promise checked, and the violations.

use std::fmt;
use std::io::Write as _;

use anyhow::anyhow;

use crate::cast::SUBMISSION_DEADLINE;
use crate::journal::{Entry, Event};
use crate::model::{self, Availability, Verdict};

/// Every run gives these promises something to check. The others depend on the length of the history or on
/// its steps.
const ALWAYS_CHECKED: [&str; 4] = ["kept", "once", "private", "truthful"];

/// Writes text and a newline to standard output in one piece. The text may quote programs, so control
/// characters are replaced.
pub(crate) fn print(text: &str) {
    let text = text.replace(|character: char| character.is_control() && character != '\n', " ");
    let _closed = writeln!(std::io::stdout().lock(), "{text}");
}

/// How one run or many have ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Conclusion {
    Passed,
    PromiseBroken,
    /// The run proves nothing about the product.
    HarnessFailed,
}

pub(crate) struct Report {
    verdicts: Vec<Verdict>,
    availability: Availability,
    harness_failure: Option<anyhow::Error>,
    seconds: u64,
    skipped_steps: usize,
}

impl Report {
    /// Judges a journal. `harness_failure` says why the run ended early, if it did.
    pub(crate) fn judge(entries: &[Entry], harness_failure: Option<anyhow::Error>) -> Self {
        let verdicts = model::judge(entries);
        let harness_failure = harness_failure.or_else(|| {
            if !entries.iter().any(|entry| matches!(entry.event, Event::Finished)) {
                return Some(anyhow!(
                    "the journal is incomplete: the run ended early, or the file is cut off"
                ));
            }
            let is_idle =
                |verdict: &&Verdict| verdict.checked == 0 && ALWAYS_CHECKED.contains(&verdict.promise);
            verdicts
                .iter()
                .find(is_idle)
                .map(|idle| anyhow!("nothing was checked for the promise \"{}\"", idle.promise))
        });
        let skipped =
            entries.iter().filter(|entry| matches!(entry.event, Event::Step { skipped: Some(_), .. }));
        Self {
            verdicts,
            availability: model::availability(entries),
            harness_failure,
            seconds: entries.last().map_or(0, |entry| entry.at_ms / 1_000),
            skipped_steps: skipped.count(),
        }
    }

    /// The names of the promises that have violations.
    pub(crate) fn broken_promises(&self) -> Vec<&'static str> {
        let broken = self.verdicts.iter().filter(|verdict| verdict.broken > 0);
        let mut promises: Vec<_> = broken.map(|verdict| verdict.promise).collect();
        promises.dedup();
        promises
    }

    /// A failure of the harness comes first, because it may have caused the violations.
    pub(crate) fn conclusion(&self) -> Conclusion {
        if self.harness_failure.is_some() {
            Conclusion::HarnessFailed
        } else if self.broken_promises().is_empty() {
            Conclusion::Passed
        } else {
            Conclusion::PromiseBroken
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let conclusion = match self.conclusion() {
            Conclusion::Passed if self.verdicts.iter().any(|verdict| verdict.checked == 0) => {
                "The checked promises held"
            }
            Conclusion::Passed => "All promises held",
            Conclusion::PromiseBroken => "A PROMISE IS BROKEN",
            Conclusion::HarnessFailed => "THE HARNESS FAILED",
        };
        writeln!(
            f,
            "{conclusion}. The run took {} s, and skipped {} of its steps.",
            self.seconds, self.skipped_steps
        )?;
        if let Some(error) = &self.harness_failure {
            writeln!(f, "  {error:#}")?;
        }
        writeln!(f, "  {:<11} {:<11} CHECKED", "PROMISE", "RESULT")?;
        for verdict in &self.verdicts {
            let state = match (verdict.broken, verdict.checked) {
                (0, 0) => "unchecked".to_owned(),
                (0, _) => "held".to_owned(),
                (broken, _) => format!("{broken} BROKEN"),
            };
            writeln!(f, "  {:<11} {state:<11} {:>7} {}", verdict.promise, verdict.checked, verdict.unit)?;
            for (excuse, count) in &verdict.excused {
                writeln!(f, "{count:>33} excused: {excuse}")?;
            }
            for violation in &verdict.violations {
                writeln!(f, "    at {} ms: {}", violation.at_ms, violation.message)?;
            }
            if verdict.broken > verdict.violations.len() {
                writeln!(f, "    and {} more", verdict.broken - verdict.violations.len())?;
            }
        }
        Ok(())
    }
}

/// The results of all runs.
#[derive(Default)]
pub(crate) struct Totals {
    passed: usize,
    broken_seeds: Vec<u64>,
    unfinished_seeds: Vec<u64>,
    submitted: usize,
    in_time: usize,
}

impl Totals {
    pub(crate) fn add(&mut self, seed: u64, report: &Report) {
        match report.conclusion() {
            Conclusion::Passed => self.passed += 1,
            Conclusion::PromiseBroken => self.broken_seeds.push(seed),
            Conclusion::HarnessFailed => self.unfinished_seeds.push(seed),
        }
        self.submitted += report.availability.submitted;
        self.in_time += report.availability.in_time;
    }

    /// The number of runs that did not pass.
    pub(crate) fn failures(&self) -> usize {
        self.broken_seeds.len() + self.unfinished_seeds.len()
    }

    /// A broken promise in one run counts, whatever happened to the harness in another.
    pub(crate) fn conclusion(&self) -> Conclusion {
        if self.failures() == 0 {
            Conclusion::Passed
        } else if self.broken_seeds.is_empty() {
            Conclusion::HarnessFailed
        } else {
            Conclusion::PromiseBroken
        }
    }

    /// Says how many runs passed, and which seeds did not.
    pub(crate) fn describe_runs(&self) -> String {
        let mut sentences =
            vec![format!("{} of {} runs passed.", self.passed, self.passed + self.failures())];
        for (what, seeds) in
            [("A promise is broken", &self.broken_seeds), ("The harness failed", &self.unfinished_seeds)]
        {
            if !seeds.is_empty() {
                let seeds: Vec<String> = seeds.iter().map(u64::to_string).collect();
                sentences.push(format!("{what} with --seed {}.", seeds.join(",")));
            }
        }
        sentences.join(" ")
    }

    /// Says which share of the submissions succeeded in time, without any excuse.
    pub(crate) fn describe_availability(&self) -> String {
        let percent = 100.0 * self.in_time as f64 / self.submitted.max(1) as f64;
        let in_time = self.in_time;
        let submitted = self.submitted;
        let seconds = SUBMISSION_DEADLINE.as_secs();
        format!(
            "{in_time} of {submitted} submissions with failover succeeded within {seconds} s: {percent:.3} %."
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_journal_fails() {
        let report = Report::judge(&[Entry { at_ms: 0, event: Event::CalmEnded }], None);
        assert_eq!(report.conclusion(), Conclusion::HarnessFailed);
        assert!(report.to_string().contains("the journal is incomplete"), "{report}");
    }

    #[test]
    fn a_short_run_says_that_it_checked_no_trend() {
        let events = [
            Event::PeerStarted { peer: "a".into(), firm: "acme".into(), released: false },
            Event::Usage { peer: "a".into(), memory_bytes: 1, descriptors: 1, disk_bytes: 1 },
        ];
        let report = Report::judge(&events.map(|event| Entry { at_ms: 0, event }), None).to_string();
        let words = report.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.contains("bounded held 2 peaks bounded unchecked 0 trends"), "{report}");
    }

    #[test]
    fn a_run_that_checked_nothing_fails() {
        let report = Report::judge(&[Entry { at_ms: 0, event: Event::Finished }], None);
        assert!(report.to_string().contains("nothing was checked"), "{report}");
        assert!(
            ALWAYS_CHECKED.iter().all(|name| report.verdicts.iter().any(|verdict| verdict.promise == *name))
        );

        let mut totals = Totals::default();
        totals.add(7, &report);
        assert_eq!(totals.conclusion(), Conclusion::HarnessFailed);
        assert_eq!(totals.describe_runs(), "0 of 1 runs passed. The harness failed with --seed 7.");
    }
}
