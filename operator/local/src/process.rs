//! Starts the process of a peer, signals it, and describes how it ended.

use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::time::Instant;

use rustix::process::{Pid, Signal, kill_process};
use sorcha_operator_plan::processes::PeerProcess;
use tokio::process::{Child, ChildStdin, Command};

use super::log;
use super::state::PeerFolder;

/// The peer ends by itself when its standard input closes, so that it does not outlive its supervisor.
const EXIT_WITH_STDIN: &str = "SORCHA_EXIT_WITH_STDIN";

/// A running process, which is killed when this is dropped.
pub(super) struct ChildProcess {
    pub(super) child: Child,
    /// The peer ends when this closes. Not in `child`, which would close it in `wait`.
    _stdin: Option<ChildStdin>,
    pub(super) pid: u32,
    pub(super) since: Instant,
}

impl ChildProcess {
    pub(super) fn signal(&self, signal: Signal) {
        // None once it was reaped, so the id cannot belong to another process.
        if let Some(pid) = self.child.id().and_then(|id| Pid::from_raw(id as i32)) {
            let _ = kill_process(pid, signal);
        }
    }
}

/// Starts the process in its own process group, so that Ctrl-C reaches the supervisor alone.
pub(super) fn spawn(binary: &Path, process: &PeerProcess) -> std::io::Result<ChildProcess> {
    let folder = PeerFolder(&process.directory);
    fs::create_dir_all(folder.state())?;
    let log = log::open(&folder.log())?;
    let mut command = Command::new(binary);
    // Environment variables of the user's shell would override the plan.
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"SORCHA_")) {
        command.env_remove(name);
    }
    let mut child = command
        .arg("run")
        .arg("--config")
        .arg(folder.config())
        .env(EXIT_WITH_STDIN, "1")
        .stdin(Stdio::piped())
        .stdout(log.try_clone()?)
        .stderr(log)
        .process_group(0)
        .kill_on_drop(true)
        .spawn()?;
    let pid = child.id().expect("a child that was not waited for has an id");
    let stdin = child.stdin.take();
    Ok(ChildProcess { child, _stdin: stdin, pid, since: Instant::now() })
}

pub(super) fn exit_reason(status: std::io::Result<ExitStatus>) -> String {
    match status {
        Err(error) => format!("was lost: {error}"),
        Ok(status) => match (status.code(), status.signal()) {
            (Some(code), _) => format!("ended with exit code {code}"),
            (None, Some(signal)) => format!("was killed by signal {signal}"),
            (None, None) => "ended".to_owned(),
        },
    }
}
