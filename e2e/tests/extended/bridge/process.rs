//! A long-running program under test, which can be killed and started again, and its log.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::Context as _;
use rustix::process::Signal;
use sorcha_e2e::{network, wait};

use crate::bridge::SOON;

/// So many lines of a log are shown when a test fails.
const LOG_LINES_SHOWN: usize = 25;

/// Dropping it kills the process.
pub(crate) struct Process {
    log: PathBuf,
    child: Option<Child>,
}

impl Process {
    pub(crate) fn new(log: &Path) -> Self {
        Self { log: log.to_owned(), child: None }
    }

    /// Kills the process if there is one, and starts another.
    pub(crate) fn spawn(&mut self, command: &mut Command) -> anyhow::Result<()> {
        self.kill();
        let log = std::fs::File::options().create(true).append(true).open(&self.log)?;
        self.child = Some(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?);
        Ok(())
    }

    pub(crate) fn id(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    pub(crate) fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            drop((child.kill(), child.wait()));
        }
    }

    /// Sends SIGTERM, and waits for the end.
    pub(crate) fn stop(&mut self) -> anyhow::Result<()> {
        if let Some(child) = &mut self.child {
            network::kill(child.id().cast_signed(), Signal::TERM);
            wait::until("the process ends", SOON, || child.try_wait().ok().flatten())?;
        }
        self.child = None;
        Ok(())
    }

    /// The most memory that the process has taken, in MiB.
    pub(crate) fn peak_memory(&self) -> anyhow::Result<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id().context("it runs")?))?;
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB"));
        Ok(peak.context("the kernel says the peak")?.parse::<u64>()? >> 10)
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Process {
    #[expect(
        clippy::print_stderr,
        reason = "the test harness captures it, and shows it for a test that has failed"
    )]
    fn drop(&mut self) {
        self.kill();
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        let last = lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n");
        eprintln!("--- {}\n{last}", self.log.display());
    }
}
