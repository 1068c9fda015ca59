//! Finds and runs the programs under test.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use anyhow::Context as _;

/// The directory of the built programs: `SORCHA_BIN_DIR` relative to the repository root, otherwise the
/// test's own profile directory.
pub fn directory() -> PathBuf {
    if let Some(directory) = std::env::var_os("SORCHA_BIN_DIR") {
        return Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(directory);
    }
    profile_directory()
}

/// The directory in which cargo has built this test's profile, such as `target/debug`.
pub(crate) fn profile_directory() -> PathBuf {
    let test = std::env::current_exe().expect("a running test knows its executable");
    let profile = test.ancestors().find(|directory| directory.join(".cargo-lock").exists());
    profile.expect("tests run below the directory of their profile").to_owned()
}

/// A command for one of our programs.
///
/// # Panics
/// If the program has not been built. `cargo xtask test` builds it first.
pub fn command(name: &str) -> Command {
    let path = directory().join(name);
    assert!(path.is_file(), "{} is not built: run `cargo xtask test`", path.display());
    command_of(&path)
}

/// A command for a program at any path, without this process's own `SORCHA_` variables.
pub fn command_of(program: &Path) -> Command {
    let mut command = Command::new(program);
    for (key, _) in std::env::vars_os().filter(|(key, _)| key.to_string_lossy().starts_with("SORCHA_")) {
        command.env_remove(key);
    }
    // The programs behave differently in a pod, and the tests themselves may run in one.
    command.env_remove("KUBERNETES_SERVICE_HOST");
    command
}

/// The exit code and output of a finished program.
#[derive(Debug)]
pub struct ProgramOutput {
    /// Exit code; `None` after a signal.
    pub code: Option<i32>,
    pub out: Vec<u8>,
    pub err: String,
}

impl ProgramOutput {
    /// Standard output as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.out).into_owned()
    }

    /// Standard output as JSON.
    pub fn json(&self) -> anyhow::Result<serde_json::Value> {
        serde_json::from_slice(&self.out).with_context(|| format!("not JSON: {}", self.text()))
    }

    /// Standard output as one JSON value a line.
    pub fn json_lines(&self) -> anyhow::Result<Vec<serde_json::Value>> {
        Ok(self.text().lines().map(serde_json::from_str).collect::<Result<_, _>>()?)
    }

    /// Fails with the program's output unless it exited with 0.
    pub fn ok(self) -> anyhow::Result<Self> {
        anyhow::ensure!(
            self.code == Some(0),
            "exit code {:?}\nstdout: {}\nstderr: {}",
            self.code,
            self.text(),
            self.err
        );
        Ok(self)
    }
}

impl From<Output> for ProgramOutput {
    fn from(output: Output) -> Self {
        Self {
            code: output.status.code(),
            out: output.stdout,
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

/// Runs a program to completion. There is no timeout here: every subcommand that the tests use has its own.
pub fn run(command: &mut Command) -> anyhow::Result<ProgramOutput> {
    Ok(command.output().with_context(|| format!("{command:?} could not be started"))?.into())
}

/// As [`run`], with a standard input. The program must read all of it before it writes much.
pub fn run_with_input(command: &mut Command, input: &str) -> anyhow::Result<ProgramOutput> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("{command:?} could not be started"))?;
    child.stdin.take().context("its input is piped")?.write_all(input.as_bytes())?;
    Ok(child.wait_with_output()?.into())
}

/// As [`run`], and repeats the command with `--yes` if its refusal asks for that. Not every command has the
/// flag, so it cannot be given at once.
pub fn run_confirmed(command: &mut Command) -> anyhow::Result<ProgramOutput> {
    let output = run(command)?;
    if output.code == Some(4) && output.err.contains("add --yes") {
        run(command.arg("--yes"))
    } else {
        Ok(output)
    }
}

/// Runs `sorcha-peer` with arguments.
pub fn peer(args: &[&str]) -> anyhow::Result<ProgramOutput> {
    run(command("sorcha-peer").args(args))
}

/// Runs `sorcha-operator` with arguments.
pub fn operator(args: &[&str]) -> anyhow::Result<ProgramOutput> {
    run(command("sorcha-operator").args(args))
}

/// Processes whose command line contains this path. Finds those still running in a test's directory.
pub fn processes_in(directory: &Path) -> Vec<(i32, String)> {
    let wanted = directory.to_string_lossy().into_owned();
    let Ok(entries) = std::fs::read_dir("/proc") else { return Vec::new() };
    entries
        .filter_map(|entry| {
            let pid = entry.ok()?.file_name().to_str()?.parse::<i32>().ok()?;
            let line = std::fs::read(format!("/proc/{pid}/cmdline")).ok()?;
            let line = String::from_utf8_lossy(&line).replace('\0', " ");
            (pid != std::process::id().cast_signed() && line.contains(&wanted)).then_some((pid, line))
        })
        .collect()
}
