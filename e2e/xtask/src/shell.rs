//! Helpers that all xtask commands share: running other programs, finding the workspace, writing to the
//! terminal.

use std::ffi::OsStr;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

/// Writes a line to standard output. A closed pipe is no error.
pub(crate) fn print_line(line: &str) {
    let mut out = std::io::stdout().lock();
    let _closed = writeln!(out, "{line}").and_then(|()| out.flush());
}

pub(crate) fn print_error(line: &str) {
    let _closed = writeln!(std::io::stderr(), "{line}");
}

/// A failure whose message has been printed already.
#[derive(Debug, thiserror::Error)]
#[error("see the messages above")]
pub(crate) struct Reported;

/// The command line asks for something that does not exist: exit code 2.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Usage(pub(crate) String);

/// `1.2 s`, `3 min 4 s`: a duration for people.
pub(crate) fn human(duration: Duration) -> String {
    let seconds = duration.as_secs();
    if seconds >= 60 {
        format!("{} min {} s", seconds / 60, seconds % 60)
    } else {
        format!("{:.1} s", duration.as_secs_f64())
    }
}

/// Where the repository lies.
#[derive(Debug, Clone)]
pub(crate) struct Workspace {
    root: PathBuf,
}

impl Workspace {
    /// Finds the repository's root, searching upwards from `CARGO_MANIFEST_DIR` if that is set, else from the
    /// current directory.
    pub(crate) fn find() -> Result<Self> {
        let package = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
        let start =
            package.map_or_else(std::env::current_dir, Ok).context("there is no current directory")?;
        let root = start.ancestors().find(|at| at.join("e2e/xtask/Cargo.toml").is_file());
        let root =
            root.with_context(|| format!("{} lies in no clone of this repository", start.display()))?;
        Ok(Self { root: root.to_path_buf() })
    }

    /// Top of the clone.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// A `cargo` that runs at the top of the clone.
    pub(crate) fn cargo<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Command {
        let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        command.current_dir(&self.root).args(args);
        remove_package_variables(&mut command);
        command
    }

    /// `cargo metadata` of the workspace's own crates.
    pub(crate) fn metadata(&self) -> Result<Value> {
        let metadata = output(&mut self.cargo(["metadata", "--format-version", "1", "--no-deps"]))?;
        Ok(serde_json::from_str(&metadata)?)
    }

    /// Where cargo puts what it builds.
    pub(crate) fn target_directory(&self) -> Result<PathBuf> {
        let metadata = self.metadata()?;
        Ok(metadata["target_directory"].as_str().context("cargo names no target directory")?.into())
    }
}

/// Removes the variables by which `cargo run` describes xtask: the command runs another program.
pub(crate) fn remove_package_variables(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        let is_description = name.to_string_lossy().starts_with("CARGO_PKG_");
        if is_description || name == "CARGO_MANIFEST_DIR" || name == "CARGO_MANIFEST_PATH" {
            command.env_remove(name);
        }
    }
}

/// The command as one would type it.
fn shown(command: &Command) -> String {
    let program = Path::new(command.get_program()).file_name().unwrap_or_default();
    let words = std::iter::once(program).chain(command.get_args());
    words.map(|word| word.to_string_lossy().into_owned()).collect::<Vec<_>>().join(" ")
}

/// Runs a command with its output on this terminal; fails unless the command succeeds.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("`{}` does not start", shown(command)))?;
    ensure!(status.success(), "`{}` failed ({status})", shown(command));
    Ok(())
}

/// Runs a command and returns its standard output; what it writes to standard error stays visible.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    output_unless_failed(command, &[0])
}

/// As [`output`], for a program that succeeds with each of these exit codes.
pub(crate) fn output_unless_failed(command: &mut Command, successes: &[i32]) -> Result<String> {
    command.stdin(Stdio::null()).stderr(Stdio::inherit());
    let done = command.output().with_context(|| format!("`{}` does not start", shown(command)))?;
    let succeeded = done.status.code().is_some_and(|code| successes.contains(&code));
    ensure!(succeeded, "`{}` failed ({})", shown(command), done.status);
    String::from_utf8(done.stdout).with_context(|| format!("`{}` writes no UTF-8", shown(command)))
}

/// Tries until it succeeds; once `limit` has passed, the error is that of the last attempt.
pub(crate) fn retry<T>(
    limit: Duration,
    pause: Duration,
    mut attempt: impl FnMut() -> Result<T>,
) -> Result<T> {
    let deadline = Instant::now() + limit;
    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(pause),
            outcome => return outcome,
        }
    }
}

/// Prints the step's name, runs `work`, and prints how long it took.
pub(crate) fn step(name: &str, work: impl FnOnce() -> Result<()>) -> Result<()> {
    print_line(&format!("== {name}"));
    let started = Instant::now();
    work().with_context(|| format!("{name} failed"))?;
    print_line(&format!("== {name}: ok, {}", human(started.elapsed())));
    Ok(())
}
