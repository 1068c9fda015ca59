//! Why local mode ends with an error.

use std::io;
use std::path::PathBuf;

/// Why `local` ended. Nothing that ran before is touched unless the message says so.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum LocalError {
    #[error("the manifest {} cannot be read", .path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("the manifest {} is not valid: {message}", .path.display())]
    Invalid { path: PathBuf, message: String },
    #[error("the plan made from the manifest contradicts itself, which is a bug in sorcha-operator: {0}")]
    InvalidPlan(String),
    #[error("neither XDG_STATE_HOME nor HOME is set; say where the network's state goes with --state-dir")]
    NoHome,
    #[error("{action} {} failed", .path.display())]
    State { action: &'static str, path: PathBuf, source: io::Error },
    #[error("{action} {} failed: {message}", .path.display())]
    Certificate { action: &'static str, path: PathBuf, message: String },
    #[error("{0}")]
    Write(String),
    #[error("{0}")]
    NoPeer(String),
    #[error("--peer-binary {} is not an executable file", .0.display())]
    NotExecutable(PathBuf),
    #[error(
        "the network {network} is already run by process {pid} from {manifest}; edit that manifest to change \
         the network, or stop that process first"
    )]
    AlreadyRuns {
        network: String,
        /// 0 if the lock file has no process id.
        pid: u32,
        manifest: String,
    },
    #[error(
        "process {pid}, a peer left over from an earlier run, does not end even on SIGKILL; its state is in use"
    )]
    Leftover { pid: u32 },
    #[error("{0}")]
    NotLinked(String),
    #[error("interrupted a second time: all peers were killed at once")]
    Killed,
    #[error("{action} failed")]
    Process { action: &'static str, source: io::Error },
}

impl LocalError {
    /// For `map_err`: an action on a file of the state directory.
    pub(crate) fn state(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::State { action, path, source }
    }
}
