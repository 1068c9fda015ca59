//! The one way to run a peer, an operator or a server for the length of a test.
//!
//! A [`Process`] owns the start, the log, the wait until the program is ready, signals and the end. Every way
//! to end it also reaps it, so its ports and file locks are free for the next start.

use std::fmt::Display;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use rustix::process::{Pid, Signal};

use crate::wait;

/// How long a program may take to end: twice the default of a peer's `shutdown.deadline`.
const END_TIMEOUT: Duration = Duration::from_secs(20);

/// Where a process writes. Files are appended to, so they keep the output of earlier processes.
#[derive(Debug, Clone)]
pub enum Log {
    /// Standard output and standard error go to one file.
    Combined(PathBuf),
    /// Standard output and standard error each go to a file of their own.
    Split { output: PathBuf, errors: PathBuf },
    /// Standard error is that of the caller, and standard output is discarded.
    Inherited,
}

/// The part of a file that was written since a process started.
#[derive(Debug)]
struct LogPart {
    path: PathBuf,
    offset: u64,
}

impl LogPart {
    /// Opens the file for a new process. The part begins at the file's current end.
    fn open(path: &Path) -> anyhow::Result<(Self, File)> {
        let opened = File::options().create(true).append(true).open(path);
        let file = opened.with_context(|| format!("cannot open {}", path.display()))?;
        Ok((Self { path: path.to_owned(), offset: file.metadata()?.len() }, file))
    }

    fn read(&self) -> std::io::Result<String> {
        let mut file = File::open(&self.path)?;
        file.seek(SeekFrom::Start(self.offset))?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

/// A child process. Dropping it kills the process and waits until it is gone.
#[derive(Debug)]
pub struct Process {
    /// The lock keeps the process from being reaped while it is signalled, which could free its id.
    child: Mutex<Child>,
    /// Standard output, if it has a file of its own.
    output: Option<LogPart>,
    /// Standard error, with standard output if the log is combined.
    log: Option<LogPart>,
}

impl Process {
    /// Starts a program with an empty standard input.
    pub fn spawn(command: &mut Command, log: &Log) -> anyhow::Result<Self> {
        Self::spawn_with_input(command, Stdio::null(), log)
    }

    /// Starts a peer that stops when its standard input closes: at [`Self::close_input`], or when the caller
    /// is killed.
    pub fn spawn_tied(command: &mut Command, log: &Log) -> anyhow::Result<Self> {
        Self::spawn_with_input(command.env("SORCHA_EXIT_WITH_STDIN", "1"), Stdio::piped(), log)
    }

    fn spawn_with_input(command: &mut Command, input: Stdio, log: &Log) -> anyhow::Result<Self> {
        let (output, log) = match log {
            Log::Combined(path) => {
                let (part, file) = LogPart::open(path)?;
                command.stdout(file.try_clone()?).stderr(file);
                (None, Some(part))
            }
            Log::Split { output, errors } => {
                let (output_part, output_file) = LogPart::open(output)?;
                let (errors_part, errors_file) = LogPart::open(errors)?;
                command.stdout(output_file).stderr(errors_file);
                (Some(output_part), Some(errors_part))
            }
            Log::Inherited => {
                command.stdout(Stdio::null()).stderr(Stdio::inherit());
                (None, None)
            }
        };
        let spawned = command.stdin(input).spawn();
        let child = spawned.with_context(|| format!("{} does not start", command.get_program().display()))?;
        Ok(Self { child: Mutex::new(child), output, log })
    }

    /// The process id.
    pub fn pid(&self) -> i32 {
        self.child().id().cast_signed()
    }

    /// What has been logged since this process started. Lines of earlier processes are left out.
    pub fn log(&self) -> String {
        self.log.as_ref().and_then(|part| part.read().ok()).unwrap_or_default()
    }

    /// The standard output of a [`Log::Split`] since this process started.
    pub fn output(&self) -> String {
        self.output.as_ref().and_then(|part| part.read().ok()).unwrap_or_default()
    }

    /// Polls `probe` until it returns a value. Fails as soon as the process has ended, even if another
    /// process would answer the probe. The error shows the log.
    pub fn await_ready<T>(
        &self,
        description: &str,
        limit: Duration,
        mut probe: impl FnMut() -> Option<T>,
    ) -> anyhow::Result<T> {
        let outcome = wait::until(description, limit, || match self.exit_status() {
            Some(status) => Some(Err(anyhow!("{description}: the process ended with {status}"))),
            None => probe().map(Ok),
        });
        outcome.flatten().with_context(|| self.output() + &self.log())
    }

    /// The exit status, if the process has ended.
    pub fn exit_status(&self) -> Option<ExitStatus> {
        self.child().try_wait().ok().flatten()
    }

    /// Sends a signal, unless the process has ended.
    pub fn signal(&self, signal: Signal) {
        let mut child = self.child();
        if matches!(child.try_wait(), Ok(None)) {
            kill(child.id().cast_signed(), signal);
        }
    }

    /// Closes the standard input of a process from [`Self::spawn_tied`].
    pub fn close_input(&self) {
        drop(self.child().stdin.take());
    }

    /// Sends SIGTERM, and waits 20 s for the end.
    pub fn stop(self) -> anyhow::Result<ExitStatus> {
        self.stop_within(END_TIMEOUT)
    }

    /// Sends SIGTERM, and waits for the end.
    pub fn stop_within(&self, limit: Duration) -> anyhow::Result<ExitStatus> {
        self.signal(Signal::TERM);
        // A frozen process handles the signal only once it continues.
        self.signal(Signal::CONT);
        self.await_end_within(limit)
    }

    /// Waits 20 s for the end.
    pub fn await_end(&self) -> anyhow::Result<ExitStatus> {
        self.await_end_within(END_TIMEOUT)
    }

    /// Waits for the end. The error shows the log.
    pub fn await_end_within(&self, limit: Duration) -> anyhow::Result<ExitStatus> {
        wait::until("the process ends", limit, || self.exit_status()).with_context(|| self.log())
    }

    /// Sends SIGKILL, and waits until the process is gone.
    pub fn kill(&self) {
        let mut child = self.child();
        let _has_ended = child.kill();
        let _status = child.wait();
    }

    fn child(&self) -> MutexGuard<'_, Child> {
        self.child.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Sends a signal to any process, such as a peer that an operator has started. Ignores a process that has
/// already exited.
pub fn kill(pid: i32, signal: Signal) {
    if let Some(pid) = Pid::from_raw(pid) {
        let _gone = rustix::process::kill_process(pid, signal);
    }
}

/// A memory figure of a process in bytes, by its name in /proc/PID/status, such as `VmHWM`.
pub fn memory_bytes(pid: impl Display, name: &str) -> anyhow::Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    let kibibytes = line.with_context(|| format!("process {pid} has no {name}"))?.trim_end_matches("kB");
    Ok(kibibytes.trim().parse::<u64>()? * 1024)
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;

    use super::*;

    const SOON: Duration = Duration::from_secs(60);

    fn spawn_shell(script: &str, folder: &Path) -> anyhow::Result<Process> {
        Process::spawn(Command::new("sh").args(["-c", script]), &Log::Combined(folder.join("log")))
    }

    #[test]
    fn the_log_of_a_process_leaves_out_its_predecessors() -> anyhow::Result<()> {
        let folder = tempfile::tempdir()?;
        spawn_shell("echo first", folder.path())?.await_end_within(SOON)?;
        let second = spawn_shell("echo second >&2", folder.path())?;
        second.await_end_within(SOON)?;
        assert_eq!(second.log(), "second\n");
        assert_eq!(std::fs::read_to_string(folder.path().join("log"))?, "first\nsecond\n");
        Ok(())
    }

    #[test]
    fn a_process_that_has_ended_is_not_ready_whatever_answers() -> anyhow::Result<()> {
        let folder = tempfile::tempdir()?;
        let process = spawn_shell("echo the port is in use; exit 1", folder.path())?;
        process.await_end_within(SOON)?;
        let error = process.await_ready("it answers", SOON, || Some(())).unwrap_err();
        assert!(format!("{error:#}").contains("the port is in use"), "{error:#}");
        Ok(())
    }

    #[test]
    fn a_frozen_process_can_be_stopped() -> anyhow::Result<()> {
        let folder = tempfile::tempdir()?;
        let process = spawn_shell("exec sleep 600", folder.path())?;
        process.signal(Signal::STOP);
        let is_frozen = |status: &String| status.contains("State:\tT");
        let status_file = format!("/proc/{}/status", process.pid());
        process.await_ready("it freezes", SOON, || {
            std::fs::read_to_string(&status_file).ok().filter(is_frozen)
        })?;
        assert_eq!(process.stop_within(SOON)?.signal(), Some(Signal::TERM.as_raw()));
        Ok(())
    }

    #[test]
    fn a_dropped_process_is_reaped() -> anyhow::Result<()> {
        let folder = tempfile::tempdir()?;
        let process = spawn_shell("exec sleep 600", folder.path())?;
        let entry = PathBuf::from(format!("/proc/{}", process.pid()));
        assert!(entry.exists());
        drop(process);
        assert!(!entry.exists());
        Ok(())
    }
}
