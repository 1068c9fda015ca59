//! The user that a peer runs as, for commands that root runs on its behalf.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

/// A user other than root, with its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Account {
    pub(super) user: u32,
    pub(super) group: u32,
}

/// What a user wants to do with a file.
#[derive(Debug, Clone, Copy)]
pub(super) enum Access {
    Read,
    Write,
    /// Reach the entries of a directory.
    Enter,
}

impl Account {
    /// The owner of a directory, if this process runs as root and the owner is not root.
    pub(super) fn of_directory(directory: &Path) -> Option<Self> {
        let metadata = std::fs::metadata(directory).ok()?;
        let is_other = rustix::process::geteuid().is_root() && metadata.uid() != 0;
        is_other.then(|| Self { user: metadata.uid(), group: metadata.gid() })
    }

    /// The user of this name or number. Asks getent(1), because a static program reads only /etc/passwd.
    pub(super) fn named(name: &str) -> Option<Self> {
        let output = Command::new("getent").args(["passwd", name]).output().ok()?;
        let entry = String::from_utf8_lossy(&output.stdout);
        let mut ids = entry.split(':').skip(2).map(|id| id.parse::<u32>().ok());
        Some(Self { user: ids.next()??, group: ids.next()?? }).filter(|account| account.user != 0)
    }

    /// Whether the system refuses this user the access; false if that cannot be found out. Tries it as that
    /// user, so that groups and access control lists count. Needs root.
    pub(super) fn is_denied(self, access: Access, path: &Path) -> bool {
        let test = match access {
            Access::Read => "-r",
            Access::Write => "-w",
            Access::Enter => "-x",
        };
        let mut command = Command::new("setpriv");
        command.args([format!("--reuid={}", self.user), format!("--regid={}", self.group)]);
        command.args(["--init-groups", "test", test]).arg(path).stdin(Stdio::null());
        // setpriv(1) prints its own errors, test(1) prints nothing.
        command.output().is_ok_and(|output| output.status.code() == Some(1) && output.stderr.is_empty())
    }
}
