//! A long-running program under test, which can be killed and started again, and its log.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;
use sorcha_e2e::files::last_lines;
use sorcha_e2e::process::{Log, Process, memory_bytes};

use crate::bridge::SOON;

/// So many lines of a log are shown when a test fails.
const LOG_LINES_SHOWN: usize = 25;

/// The successive processes of one program. Dropping it kills the current one, and prints the end of the log.
pub(crate) struct Service {
    log: PathBuf,
    process: Option<Process>,
}

impl Service {
    pub(crate) fn new(log: &Path) -> Self {
        Self { log: log.to_owned(), process: None }
    }

    /// Kills the process if there is one, and starts another.
    pub(crate) fn spawn(&mut self, command: &mut Command) -> anyhow::Result<()> {
        self.kill();
        self.process = Some(Process::spawn(command, &Log::Combined(self.log.clone()))?);
        Ok(())
    }

    /// Waits until `probe` returns a value. Fails as soon as the process has ended.
    pub(crate) fn await_ready<T>(
        &self,
        description: &str,
        probe: impl FnMut() -> Option<T>,
    ) -> anyhow::Result<T> {
        self.process.as_ref().context("it runs")?.await_ready(description, SOON, probe)
    }

    pub(crate) fn id(&self) -> Option<u32> {
        self.process.as_ref().map(|process| process.pid().cast_unsigned())
    }

    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    /// Sends SIGTERM, and waits for the end.
    pub(crate) fn stop(&mut self) -> anyhow::Result<()> {
        if let Some(process) = self.process.take() {
            process.stop_within(SOON)?;
        }
        Ok(())
    }

    /// The most memory that the process has taken, in MiB.
    pub(crate) fn peak_memory(&self) -> anyhow::Result<u64> {
        Ok(memory_bytes(self.id().context("it runs")?, "VmHWM")? >> 20)
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Service {
    #[expect(
        clippy::print_stderr,
        reason = "the test harness captures it, and shows it for a test that has failed"
    )]
    fn drop(&mut self) {
        self.kill();
        let last = last_lines(&self.log(), LOG_LINES_SHOWN);
        eprintln!("--- {}\n{last}", self.log.display());
    }
}
