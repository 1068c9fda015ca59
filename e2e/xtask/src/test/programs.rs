//! Builds the test binaries for `cargo xtask test` and runs them.

use std::io::{BufRead as _, BufReader, PipeReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use serde_json::Value;

use super::schedule;
use crate::processes;
use crate::shell::{Workspace, human, output, remove_package_variables};

/// A test program without output for this long hangs. Guess: the slowest test prints within 3 minutes on two busy cores.
const SILENCE_MAX: Duration = Duration::from_secs(10 * 60);
/// The test program that starts first.
const SLOWEST_PROGRAM: &str = "operator (tests/)";
/// The test programs whose tests wait for clusters or for restarts much of their time.
const WAITING_PROGRAMS: [&str; 2] = [SLOWEST_PROGRAM, "consumers (tests/)"];
/// How many of their tests run at once for each processor. Guess: with 4, some missed their deadlines on busy processors.
const WAITING_TESTS_PER_PROCESSOR: usize = 3;
/// The value of `GOGC`. API servers, kubectl and Helm take a third of the tests' processor time; with this they collect garbage less often
/// than by Go's default.
const GO_HEAP_GROWTH_PERCENT: &str = "400";
/// Capacity of the queue of output lines between the reading thread and its consumer.
const LINES_QUEUED_MAX: usize = 1024;

/// One test program.
#[derive(Debug)]
pub(super) struct Program {
    /// Its name in reports, such as `sorcha_peer` or `chaos (tests/)`.
    pub(super) name: String,
    path: PathBuf,
    /// Folder of its package, in which cargo runs it.
    directory: PathBuf,
}

/// What a program printed, and how long it ran.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) name: String,
    pub(super) lines: Vec<String>,
    pub(super) took: Duration,
    /// Whether its exit code was 0.
    pub(super) is_ok: bool,
}

/// Builds the test programs of these packages.
pub(super) fn build(workspace: &Workspace, packages: &[&str]) -> Result<Vec<Program>> {
    let mut cargo = workspace.cargo(["test", "--no-run", "--message-format=json-render-diagnostics"]);
    let messages = output(cargo.args(packages))?;
    let programs = messages.lines().filter_map(|line| program(&serde_json::from_str(line).ok()?));
    let mut programs: Vec<Program> = programs.collect();
    // End-to-end tests first: they wait most, so they would leave processors idle at the end.
    let e2e = workspace.root().join("e2e");
    programs.sort_by_key(|program| {
        (program.name != SLOWEST_PROGRAM, program.directory != e2e, !program.name.ends_with("(tests/)"))
    });
    Ok(programs)
}

/// The program of a `compiler-artifact` message, where that is a test.
fn program(message: &Value) -> Option<Program> {
    let path = message["executable"].as_str()?;
    let is_test = message["profile"]["test"].as_bool()?;
    let (target, manifest) = (&message["target"], message["manifest_path"].as_str()?);
    let name = target["name"].as_str()?;
    let name = if target["kind"][0] == "test" { format!("{name} (tests/)") } else { name.replace('-', "_") };
    let directory = Path::new(manifest).parent()?.to_owned();
    is_test.then(|| Program { name, path: path.into(), directory })
}

/// Runs the programs, and passes the output of each to `report` when it has ended. The tests find the workspace's programs in `built`.
pub(super) fn run(
    programs: Vec<Program>,
    filter: Option<&str>,
    built: &Path,
    report: impl FnMut(Run),
) -> Result<()> {
    let work = |program: Program| {
        let mut command = Command::new(&program.path);
        remove_package_variables(&mut command);
        command.args(filter).current_dir(&program.directory);
        command.env("CARGO_MANIFEST_DIR", &program.directory).env("SORCHA_BIN_DIR", built);
        command.env("GOGC", GO_HEAP_GROWTH_PERCENT);
        if WAITING_PROGRAMS.contains(&program.name.as_str()) {
            let threads = WAITING_TESTS_PER_PROCESSOR * schedule::processors();
            command.env("RUST_TEST_THREADS", threads.to_string());
        }
        run_to_end(program.name, command)
    };
    schedule::run(programs, schedule::read_idle_seconds, work, report)
}

/// Runs one command to its end; kills it where it prints nothing for too long.
pub(super) fn run_to_end(name: String, mut command: Command) -> Result<Run> {
    let started = Instant::now();
    let (reader, writer) = std::io::pipe().context("no pipe for the tests' output")?;
    command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
    let mut child = command.spawn().with_context(|| format!("{name} does not start"))?;
    // `command` still holds the pipe's write ends, and the reader sees the end of the output only once all are closed.
    drop(command);
    let lines = collect_lines(&mut child, &read_lines(reader));
    let is_ok = child.wait().is_ok_and(|status| status.success());
    Ok(Run { name, lines, took: started.elapsed(), is_ok })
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
    use serde_json::json;

    use super::*;

    #[test]
    fn test_programs_are_distinguished_from_other_artifacts() {
        let message = |kind: &str, test: bool| {
            json!({
                "reason": "compiler-artifact", "manifest_path": "/a/e2e/Cargo.toml", "executable": "/a/target/chaos-1",
                "target": {"name": "cha-os", "kind": [kind]}, "profile": {"test": test},
            })
        };
        let name = |message| program(&message).map(|program| program.name);
        assert_eq!(name(message("test", true)).as_deref(), Some("cha-os (tests/)"));
        assert_eq!(name(message("lib", true)).as_deref(), Some("cha_os"));
        assert_eq!(name(message("bin", false)), None);
    }

    #[test]
    fn output_and_result_of_a_program_are_kept() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo one; echo two >&2; exit 3"]);
        let run = run_to_end("shell".to_owned(), command).unwrap();
        assert_eq!((run.lines.len(), run.is_ok), (2, false));
    }
}
