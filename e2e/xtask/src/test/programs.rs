//! Runs the suites of `cargo xtask test`, and collects their output and their processor time.

use std::io::{BufRead as _, BufReader, PipeReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

use super::schedule;
use super::suites::Suite;
use crate::processes;
use crate::shell::{human, remove_package_variables};

/// A test program without output for this long hangs. Guess: the slowest test prints within 3 minutes on two
/// busy cores.
const SILENCE_MAX: Duration = Duration::from_secs(10 * 60);
/// Is 1 in the basic run, in which tests play fewer seeds and use no other software (`e2e/test-size`).
const BASIC_VARIABLE: &str = "SORCHA_BASIC_TESTS";
/// The suites whose tests wait for clusters or for restarts much of their time.
const WAITING_SUITES: [&str; 2] = ["e2e operator", "e2e consumers"];
/// How many of their tests run at once for each processor. With 3, the processors were overloaded and tests
/// missed deadlines.
const WAITING_TESTS_PER_PROCESSOR: usize = 2;
/// The value of `GOGC`. API servers, kubectl and Helm take a third of the tests' processor time; with this
/// they collect garbage less often than by Go's default.
const GO_HEAP_GROWTH_PERCENT: &str = "400";
/// Capacity of the queue of output lines between the reading thread and its consumer.
const LINES_QUEUED_MAX: usize = 1024;

/// What a program printed, and how long it ran.
#[derive(Debug, Default)]
pub(super) struct Run {
    pub(super) name: String,
    pub(super) lines: Vec<String>,
    pub(super) took: Duration,
    /// With that of the processes that it has waited for, which shared API servers are not. Zero on other
    /// systems than Linux.
    pub(super) processor_time: Duration,
    /// Whether its exit code was 0.
    pub(super) is_ok: bool,
}

/// Runs the suites, and passes the output of each to `report` when it has ended. The tests find the
/// workspace's programs in `built`.
pub(super) fn run(suites: Vec<Suite>, is_basic: bool, built: &Path, report: impl FnMut(Run)) -> Result<()> {
    let work = |suite: Suite| {
        let mut command = Command::new(&suite.program);
        remove_package_variables(&mut command);
        command.arg("--exact").args(&suite.tests).current_dir(&suite.directory);
        command.env("CARGO_MANIFEST_DIR", &suite.directory).env("SORCHA_BIN_DIR", built);
        command.env("GOGC", GO_HEAP_GROWTH_PERCENT).env(BASIC_VARIABLE, u8::from(is_basic).to_string());
        if WAITING_SUITES.contains(&suite.name.as_str()) {
            let threads = WAITING_TESTS_PER_PROCESSOR * schedule::processors();
            command.env("RUST_TEST_THREADS", threads.to_string());
        }
        run_to_end(suite.name, command)
    };
    schedule::run(suites, schedule::read_idle_seconds, work, report)
}

/// Runs one command to its end; kills it where it prints nothing for too long.
pub(super) fn run_to_end(name: String, mut command: Command) -> Result<Run> {
    let started = Instant::now();
    let (reader, writer) = std::io::pipe().context("no pipe for the tests' output")?;
    command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
    let mut child = command.spawn().with_context(|| format!("{name} does not start"))?;
    // `command` still holds the pipe's write ends, and the reader sees the end of the output only once all
    // are closed.
    drop(command);
    let lines = collect_lines(&mut child, &read_lines(reader));
    let processor_time = await_processor_time(&child).unwrap_or_default();
    let is_ok = child.wait().is_ok_and(|status| status.success());
    Ok(Run { name, lines, took: started.elapsed(), processor_time, is_ok })
}

/// Waits for the end of a process without reaping it, so that its times can still be read.
fn await_processor_time(child: &Child) -> Option<Duration> {
    waitid(WaitId::Pid(Pid::from_child(child)), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT).ok()?;
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", child.id())).ok()?;
    // Fields 14 to 17 are utime, stime, cutime and cstime. Field 2 ends with the last parenthesis
    // (proc_pid_stat(5)).
    let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(4);
    let ticks: f64 = times.filter_map(|ticks| ticks.parse::<f64>().ok()).sum();
    Some(Duration::from_secs_f64(ticks / schedule::TICKS_PER_SECOND))
}

/// Lines as they come; the channel closes with the pipe.
fn read_lines(reader: PipeReader) -> Receiver<String> {
    let (sender, receiver) = sync_channel(LINES_QUEUED_MAX);
    std::thread::spawn(move || {
        let lines = BufReader::new(reader).split(b'\n').map_while(Result::ok);
        let mut texts = lines.map(|line| String::from_utf8_lossy(&line).trim_end_matches('\r').to_owned());
        texts.all(|line| sender.send(line).is_ok())
    });
    receiver
}

fn collect_lines(child: &mut Child, lines: &Receiver<String>) -> Vec<String> {
    let mut all = Vec::new();
    loop {
        match lines.recv_timeout(SILENCE_MAX) {
            Ok(line) => all.push(line),
            Err(RecvTimeoutError::Disconnected) => return all,
            Err(RecvTimeoutError::Timeout) => {
                all.push(format!("no output for {}: stopped", human(SILENCE_MAX)));
                processes::kill_tree(child);
                return all;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn processor_time_counts_the_work_of_children_and_no_sleep() {
        let mut command = Command::new("sh");
        command.args(["-c", "(ulimit -t 1; while :; do :; done); sleep 2"]);
        let seconds = run_to_end("shell".to_owned(), command).unwrap().processor_time.as_secs_f64();
        assert!((0.5..2.5).contains(&seconds), "{seconds}");
    }

    #[test]
    fn output_and_result_of_a_program_are_kept() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo one; echo two >&2; exit 3"]);
        let run = run_to_end("shell".to_owned(), command).unwrap();
        assert_eq!((run.lines.len(), run.is_ok), (2, false));
    }
}
