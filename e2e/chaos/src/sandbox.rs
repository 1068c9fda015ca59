//! Starts each run in a process with its own mount, PID and network namespaces.
//!
//! The run reaches no other network. However this program ends, the kernel removes the run's processes,
//! mounts and links.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use sorcha_e2e::lab;
use sorcha_e2e::worker::Worker;
use tempfile::TempDir;

use crate::applications::Programs;
use crate::history::timeline::History;
use crate::journal;
use crate::report::Report;
use crate::run::{HISTORY_FILE, JOURNAL_FILE};

/// The first process of the namespaces, which stays to reap orphans. It hides the labs of other programs:
/// their processes are invisible here, so a new lab would remove them as abandoned.
const INIT: &str = r#"
    for folder in /run/netns /etc/netns; do mkdir -p $folder; mount -t tmpfs tmpfs $folder; done
    "$@"
    exit"#;
/// A run hangs if it needs more than this for each round and its calm check (guess).
const ROUND_TIMEOUT: Duration = Duration::from_mins(30);

/// Where runs find their programs and leave their files.
pub(crate) struct Sandbox {
    executable: PathBuf,
    programs: PathBuf,
    output: PathBuf,
}

/// A run that has ended. Dropping it deletes its folder.
pub(crate) struct FinishedRun {
    pub(crate) report: Report,
    pub(crate) folder: TempDir,
}

impl Sandbox {
    /// Checks that this machine can run histories, and builds the applications, which may need the machine's
    /// network.
    pub(crate) fn prepare(programs: Option<&Path>, output: Option<&Path>) -> Result<Self> {
        if let Err(reason) = lab::check_needs(&["unshare", "nsenter", "setpriv", "cc"]) {
            bail!("the chaos run cannot start here: {reason}");
        }
        let executable = std::env::current_exe()?;
        let built = executable.parent().context("this program is in no directory")?;
        let programs = std::path::absolute(programs.unwrap_or(built))?;
        for name in ["sorcha-peer", "sorcha-operator"] {
            ensure!(
                programs.join(name).is_file(),
                "{} has no {name}: build it, or change --programs",
                programs.display()
            );
        }
        let output =
            std::path::absolute(output.map_or_else(|| built.with_file_name("chaos"), Path::to_owned))?;
        std::fs::create_dir_all(&output).with_context(|| format!("cannot create {}", output.display()))?;
        Programs::build()?;
        Ok(Self { executable, programs, output })
    }

    /// The directory in which each run gets a folder.
    pub(crate) fn output(&self) -> &Path {
        &self.output
    }

    /// Plays a history in a new folder, and judges its journal, even if the run ends early.
    pub(crate) fn run(&self, history: &History) -> Result<FinishedRun> {
        let folder = TempDir::with_prefix_in(format!("{}-", history.seed), &self.output)?;
        let failure = self.play(history, folder.path()).err();
        let report = match journal::read(&folder.path().join(JOURNAL_FILE)) {
            Ok(entries) => Report::judge(&entries, failure),
            Err(error) => Report::judge(&[], failure.or(Some(error))),
        };
        Ok(FinishedRun { report, folder })
    }

    fn play(&self, history: &History, folder: &Path) -> Result<()> {
        history.write(&folder.join(HISTORY_FILE))?;
        let temporary = TempDir::with_prefix_in("tmp", folder)?;
        let mut command = Command::new("unshare");
        command.args(["--net", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-ec", INIT, "init"]);
        command.arg(&self.executable).arg("--inside").arg(folder);
        command.env("SORCHA_BIN_DIR", &self.programs).env("TMPDIR", temporary.path());
        let output = Worker::start(&command)?.finish(ROUND_TIMEOUT * history.rounds().count() as u32)?;
        match output.code {
            Some(0) => Ok(()),
            Some(code) => Err(anyhow!("the run exited with code {code}\n{}", output.err.trim())),
            None => Err(anyhow!("the run was killed")),
        }
    }
}

/// Fails unless this process runs in a sandbox.
pub(crate) fn ensure_inside() -> Result<()> {
    let is_inside = String::from_utf8_lossy(&std::fs::read("/proc/1/cmdline")?).contains(INIT);
    ensure!(is_inside, "--inside would change this machine's mounts and network: use --history");
    Ok(())
}
