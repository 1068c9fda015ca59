//! Parses the output of the test binaries, and makes the closing summary of `cargo xtask test`: passed,
//! failed and skipped tests.
//!
//! A test that cannot run on this machine prints `SKIPPED: <test>: <reason>`, bypassing the harness's output
//! capture, and passes. It is counted as skipped, and so is a test with `#[ignore]`.

use std::time::Duration;

use super::programs::Run;
use crate::shell::human;

/// Lines of a failed test that the summary repeats. Guess: an error with its causes.
const FAILURE_LINES_MAX: usize = 12;

/// Results of one test program.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Count {
    passed: u64,
    failed: u64,
    skipped: u64,
}

#[derive(Debug)]
struct SuiteResult {
    name: String,
    count: Count,
    took: Duration,
    processor_time: Duration,
}

/// Results of all test programs.
#[derive(Debug, Default)]
pub(super) struct Summary {
    /// The tests that need more than Rust, gcc and make are no part of this run, and so are not counted as
    /// skipped.
    is_basic: bool,
    /// In the order in which they ended.
    suites: Vec<SuiteResult>,
    /// `program: test`, each with an excerpt of what the test printed.
    failures: Vec<(String, Vec<String>)>,
    /// (test, reason).
    skips: Vec<(String, String)>,
}

impl Summary {
    pub(super) fn new(is_basic: bool) -> Self {
        Self { is_basic, ..Self::default() }
    }

    pub(super) fn add(&mut self, run: &Run) {
        let mut total = Count::default();
        let mut results = 0;
        let mut skipped = 0;
        let mut left_out = 0;
        for line in &run.lines {
            if let Some(count) = result(line) {
                results += 1;
                total.passed += count.passed;
                total.failed += count.failed;
                total.skipped += count.skipped;
            } else if let Some((_, skip)) = line.split_once("SKIPPED: ") {
                let (test, reason) = skip.split_once(": ").unwrap_or((skip, "no reason given"));
                if self.is_basic {
                    left_out += 1;
                } else {
                    self.skips.push((test.to_owned(), reason.to_owned()));
                    skipped += 1;
                }
            } else if let Some((test, outcome)) =
                line.strip_prefix("test ").and_then(|rest| rest.rsplit_once(" ... "))
            {
                if let Some(reason) = outcome.strip_prefix("ignored") {
                    let reason = reason.strip_prefix(", ").unwrap_or("ignored without a reason");
                    self.skips.push((test.to_owned(), reason.to_owned()));
                } else if outcome.ends_with("FAILED") {
                    self.failures
                        .push((format!("{}: {test}", run.name), excerpt(output_of(test, &run.lines))));
                }
            }
        }
        // The harness counts the tests that printed `SKIPPED` as passed.
        total.passed = total.passed.saturating_sub(skipped + left_out);
        total.skipped += skipped;
        if results == 0 || !run.is_ok && total.failed == 0 {
            total.failed += 1;
            self.failures.push((format!("{}: ended without a result", run.name), excerpt(&run.lines)));
        }
        self.suites.push(SuiteResult {
            name: run.name.clone(),
            count: total,
            took: run.took,
            processor_time: run.processor_time,
        });
    }

    pub(super) fn has_skips(&self) -> bool {
        !self.skips.is_empty()
    }

    pub(super) fn processor_time(&self) -> Duration {
        self.suites.iter().map(|suite| suite.processor_time).sum()
    }

    pub(super) fn failed(&self) -> u64 {
        self.suites.iter().map(|suite| suite.count.failed).sum()
    }

    /// Suites with their times, the costliest last; then skips with their reasons. Failures come last, where
    /// a reader of a long log looks.
    pub(super) fn report(&self) -> Vec<String> {
        let mut suites: Vec<_> = self.suites.iter().filter(|suite| suite.count != Count::default()).collect();
        suites.sort_by_key(|suite| suite.processor_time);
        let row = |SuiteResult { name, count, took, processor_time }: &SuiteResult| {
            let Count { passed, failed, skipped } = count;
            format!(
                "{name:<32} {passed:>4} passed {failed:>3} failed {skipped:>3} skipped {:>12} {:>7.1} s of processor time",
                human(*took),
                processor_time.as_secs_f64()
            )
        };
        let mut lines: Vec<String> = suites.into_iter().map(row).collect();
        lines.extend(self.skips.iter().map(|(test, reason)| format!("skipped  {test}: {reason}")));
        for (failure, output) in &self.failures {
            lines.push(format!("FAILED   {failure}"));
            lines.extend(output.iter().map(|line| format!("         {line}")));
        }
        lines
    }

    /// `N passed, N failed, N skipped`.
    pub(super) fn closing_line(&self) -> String {
        let total = |of: fn(&Count) -> u64| self.suites.iter().map(|suite| of(&suite.count)).sum::<u64>();
        let passed = total(|count| count.passed);
        let skipped = total(|count| count.skipped);
        format!("{passed} passed, {} failed, {skipped} skipped", self.failed())
    }
}

/// What the harness shows of a failed test: the lines from its heading to the next one, without a backtrace.
fn output_of<'a>(test: &str, lines: &'a [String]) -> &'a [String] {
    let heading = format!("---- {test} stdout ----");
    let after = lines.split(|line| *line == heading).nth(1).unwrap_or_default();
    let is_end = |line: &String| {
        line.starts_with("---- ") || line == "failures:" || line.eq_ignore_ascii_case("stack backtrace:")
    };
    after.split(is_end).next().unwrap_or_default()
}

/// The first line, which usually names the failed check, and the last ones, which name its causes.
fn excerpt(lines: &[String]) -> Vec<String> {
    let mut lines: Vec<String> = lines.iter().filter(|line| !line.trim().is_empty()).cloned().collect();
    if lines.len() > FAILURE_LINES_MAX {
        lines.drain(1..=lines.len() - FAILURE_LINES_MAX);
    }
    lines
}

/// Parses the harness's line `test result: ok. 3 passed; 0 failed; 1 ignored; …`.
fn result(line: &str) -> Option<Count> {
    // Search the whole line: a test that bypasses the output capture may have printed text without a newline
    // before it.
    let (_, rest) = line.split_once("test result: ")?;
    let number = |word: &str| {
        let before = rest.split(word).next()?.trim_end();
        before.rsplit([' ', ';', '.']).next()?.parse().ok()
    };
    Some(Count { passed: number(" passed")?, failed: number(" failed")?, skipped: number(" ignored")? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(name: &str, output: &str, is_ok: bool) -> Run {
        let lines = output.lines().map(str::to_owned).collect();
        Run {
            name: name.to_owned(),
            lines,
            took: Duration::from_secs(61),
            processor_time: Duration::from_secs(7),
            is_ok,
        }
    }

    const PEER: &str = "\
running 3 tests
test a ... ok
test b ... ignored, needs a cluster
test c ... FAILED
test result: FAILED. 1 passed; 1 failed; 1 ignored; 0 measured; 0 filtered out; finished in 0.00s
";
    const CHAOS: &str = "\
test d ... SKIPPED: d: mounting needs root: run as root
ok
test e ... ok
test result: ok. 2 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out; finished in 1.00s
";

    #[test]
    fn passed_failed_and_skipped_are_counted_once() {
        let mut summary = Summary::default();
        summary.add(&run("sorcha_peer", PEER, false));
        summary.add(&run("e2e chaos", CHAOS, true));
        summary.add(&run("empty", "test result: ok. 0 passed; 0 failed; 0 ignored; 0 measured", true));
        assert_eq!(summary.closing_line(), "2 passed, 1 failed, 2 skipped");
        let report = summary.report().join("\n");
        for part in [
            "FAILED   sorcha_peer: c",
            "skipped  b: needs a cluster",
            "skipped  d: mounting needs root: run as root",
            "e2e chaos",
            "1 min 1 s",
            "7.0 s of processor time",
        ] {
            assert!(report.contains(part), "'{part}' is missing in:\n{report}");
        }
        assert!(!report.contains("empty"), "programs without tests are left out:\n{report}");
    }

    #[test]
    fn the_report_ends_with_the_message_of_each_failure() {
        let log = (0..30).map(|number| format!("log {number}")).collect::<Vec<_>>().join("\n");
        let output = format!(
            "test a ... FAILED\ntest b ... FAILED\n\nfailures:\n\n---- a stdout ----\nError: no link\n{log}\n\
             ---- b stdout ----\nError: too late\n\nStack backtrace:\n 0: main\n\nfailures:\n    a\n    b\n\
             test result: FAILED. 0 passed; 2 failed; 0 ignored"
        );
        let mut summary = Summary::default();
        summary.add(&run("chaos", &output, false));
        let report = summary.report();
        let report: Vec<&str> = report.iter().map(|line| line.trim()).collect();
        assert_eq!(report[1..4], ["FAILED   chaos: a", "Error: no link", "log 19"]);
        assert_eq!(report[13..], ["log 29", "FAILED   chaos: b", "Error: too late"]);
    }

    #[test]
    fn the_basic_run_neither_lists_nor_counts_the_tests_that_it_leaves_out() {
        let mut summary = Summary::new(true);
        summary.add(&run("e2e chaos", CHAOS, true));
        assert_eq!(
            (summary.closing_line().as_str(), summary.report().len()),
            ("1 passed, 0 failed, 0 skipped", 1)
        );
    }

    #[test]
    fn a_program_that_dies_has_failed() {
        let mut summary = Summary::default();
        summary.add(&run("chaos", "test e ... ok", false));
        assert_eq!(summary.closing_line(), "0 passed, 1 failed, 0 skipped");
        assert_eq!(summary.report()[1], "FAILED   chaos: ended without a result");
    }
}
