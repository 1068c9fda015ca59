//! Runs one fuzz target under libFuzzer for `cargo xtask fuzz`: prepares its directories, builds its command
//! line, and parses its output. A finding is an input that makes the target crash, time out or exceed its
//! memory.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use crate::shell::print_error;

/// Timeout for one input. Most take microseconds, but the machine may be busy.
const INPUT_TAKES_MAX: Duration = Duration::from_secs(10);
/// Longer than the longest frame.
const INPUT_BYTES_MAX: usize = 72 * 1024;
/// A process that uses more memory has a leak, or allocates without a bound.
const MEMORY_MIB_MAX: usize = 2048;
/// Time limit for minimising a finding.
const MINIMIZE_MAX: Duration = Duration::from_secs(20);
/// How many of the last output lines of a failed target are printed; they give the cause.
const FAILURE_LINES_MAX: usize = 25;

/// A target that is built.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) name: String,
    program: PathBuf,
    /// The directory of inputs that libFuzzer has collected in this and earlier runs.
    pub(super) corpus: PathBuf,
    /// The directory for the inputs of the committed corpus, written anew by each run.
    pub(super) kept: PathBuf,
    findings: PathBuf,
}

/// The outcome of a run.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) executions: u64,
    pub(super) seconds: u64,
    /// Edges of the program that were reached.
    pub(super) edges: u64,
    /// Inputs that reach something that no other does.
    pub(super) inputs: u64,
    /// Files with the inputs that made the target fail.
    pub(super) findings: Vec<PathBuf>,
}

impl Target {
    /// Creates the target's directories below `home`, and empties `kept` and `findings`.
    pub(super) fn new(name: String, program: PathBuf, home: &Path) -> Result<Self> {
        let directory = |what: &str| {
            let path = home.join(&name).join(what);
            std::fs::create_dir_all(&path).with_context(|| format!("{} cannot be made", path.display()))?;
            Ok::<_, anyhow::Error>(path)
        };
        let corpus = directory("corpus")?;
        let kept = directory("kept")?;
        let findings = directory("findings")?;
        for old in [&kept, &findings].into_iter().flat_map(std::fs::read_dir).flatten() {
            std::fs::remove_file(old?.path())?;
        }
        Ok(Self { name, program, corpus, kept, findings })
    }

    /// The target's command with the libFuzzer options that all uses share.
    pub(super) fn fuzzer(&self) -> Command {
        let mut fuzzer = Command::new(&self.program);
        fuzzer
            .arg(format!("-artifact_prefix={}/", self.findings.display()))
            .arg(format!("-timeout={}", INPUT_TAKES_MAX.as_secs()))
            .arg(format!("-max_len={INPUT_BYTES_MAX}"))
            .arg(format!("-rss_limit_mb={MEMORY_MIB_MAX}"))
            .env("SORCHA_FUZZ_INPUTS", &self.kept)
            .env("RUST_BACKTRACE", "1")
            .stdin(Stdio::null());
        fuzzer
    }

    /// Runs it for this long, or until it finds something.
    pub(super) fn run(&self, time: Duration) -> Result<Outcome> {
        let began = Instant::now();
        let mut fuzzer = self.fuzzer();
        fuzzer.arg(format!("-max_total_time={}", time.as_secs().max(1))).arg("-print_final_stats=1");
        let output = fuzzer.args([&self.corpus, &self.kept]).output();
        let output = output.with_context(|| format!("{} does not start", self.program.display()))?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        let mut outcome = parse_output(&stderr);
        outcome.seconds = began.elapsed().as_secs();
        outcome.findings = files(&self.findings)?;
        if !output.status.success() {
            let lines: Vec<&str> = stderr.lines().filter(|line| !line.starts_with('#')).collect();
            print_error(&lines[lines.len().saturating_sub(FAILURE_LINES_MAX)..].join("\n"));
            if outcome.findings.is_empty() {
                anyhow::bail!("{} ended with {} and no finding", self.name, output.status);
            }
        }
        Ok(outcome)
    }

    /// A smaller input that causes the same failure, or the finding itself if there is none.
    pub(super) fn minimize(&self, finding: &Path) -> Result<Vec<u8>> {
        let smallest = self.findings.with_file_name("smallest");
        let _none = std::fs::remove_file(&smallest);
        let mut fuzzer = self.fuzzer();
        fuzzer.arg("-minimize_crash=1").arg(format!("-max_total_time={}", MINIMIZE_MAX.as_secs()));
        let exact = format!("-exact_artifact_path={}", smallest.display());
        let _tried = fuzzer.arg(exact).arg(finding).output();
        std::fs::read(&smallest).or_else(|_| std::fs::read(finding)).context("a finding is gone")
    }
}

/// Files of a directory, in order.
pub(super) fn files(directory: &Path) -> Result<Vec<PathBuf>> {
    let files = std::fs::read_dir(directory)?.map(|file| Ok(file?.path()));
    let mut files = files.collect::<std::io::Result<Vec<_>>>()?;
    files.sort();
    Ok(files)
}

/// Parses libFuzzer's statistics: `#8192 pulse cov: 310 ft: 802 corp: 120/4096b …` while it runs, and
/// `stat::number_of_executed_units: 8192` at the end.
fn parse_output(stderr: &str) -> Outcome {
    let mut outcome = Outcome::default();
    for line in stderr.lines() {
        let mut parts = line.split_whitespace();
        let number = |text: Option<&str>| {
            text.and_then(|text| text.split('/').next()?.parse().ok()).unwrap_or_default()
        };
        if line.starts_with("stat::number_of_executed_units:") {
            outcome.executions = number(parts.nth(1));
        } else if let Some(count) = line.strip_prefix('#') {
            outcome.executions = outcome.executions.max(number(count.split_whitespace().next()));
            while let Some(part) = parts.next() {
                match part {
                    "cov:" => outcome.edges = number(parts.next()),
                    "corp:" => outcome.inputs = number(parts.next()),
                    _ => {}
                }
            }
        }
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_a_run_is_read() {
        let stderr = "INFO: Seed: 7\n#2\tINITED cov: 12 ft: 13 corp: 1/1b exec/s: 0 rss: 40Mb\n\
                     #524288\tpulse  cov: 310 ft: 802 corp: 120/4096b lim: 4096 exec/s: 9000 rss: 50Mb\n\
                     stat::number_of_executed_units: 600000\nstat::peak_rss_mb: 51\n";
        let outcome = parse_output(stderr);
        assert_eq!((outcome.executions, outcome.edges, outcome.inputs), (600_000, 310, 120));
        assert_eq!(
            parse_output("#77\tNEW    cov: 3 corp: 2/9b\n==1== ERROR: libFuzzer: deadly signal\n").executions,
            77
        );
    }
}
