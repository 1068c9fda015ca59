//! The files in a run's folder that several parts of the world use.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use sorcha_e2e::clock;

use crate::cast::{Firm, Peer};

/// Follows [`clock::LIBRARY`], and fails every `pread` while a file exists. A peer reads only its store with
/// that call.
const READ_ERRORS: &str = r#"
#include <errno.h>

ssize_t pread64(int file, void *bytes, size_t length, off64_t offset) {
  const char *flag = getenv("READ_ERRORS_FILE");
  if (!flag || access(flag, F_OK)) return syscall(SYS_pread64, file, bytes, length, offset);
  errno = EIO;
  return -1;
}
"#;

/// The folder of a run.
#[derive(Clone)]
pub(super) struct Layout {
    pub(super) root: PathBuf,
}

impl Layout {
    /// Creates the launcher, the preloaded library and the file of events.
    pub(super) fn create(root: &Path) -> Result<Self> {
        fs::create_dir_all(root)?;
        // The operator starts its peers with canonical paths, and a machine recognises its process by them.
        let layout = Self { root: root.canonicalize()? };
        fs::write(layout.launcher(), include_str!("launch.sh"))?;
        fs::set_permissions(layout.launcher(), Permissions::from_mode(0o755))?;
        fs::write(layout.events(), "")?;
        clock::compile_library(&[clock::LIBRARY, READ_ERRORS].concat(), &layout.library())?;
        Ok(layout)
    }

    pub(super) fn launcher(&self) -> PathBuf {
        self.root.join("launch.sh")
    }

    /// The library that gives a process a wrong clock and read errors.
    pub(super) fn library(&self) -> PathBuf {
        self.root.join("mishaps.so")
    }

    /// The starts and exits of all peers, as JSON lines.
    pub(super) fn events(&self) -> PathBuf {
        self.root.join("processes.jsonl")
    }

    pub(super) fn recovery_code(&self) -> PathBuf {
        self.root.join("recovery-code")
    }

    /// A firm's folder. Both have the layout that the operator's local mode prescribes.
    pub(super) fn firm(&self, firm: Firm) -> PathBuf {
        self.root.join(firm.name())
    }

    pub(super) fn machine(&self, peer: Peer) -> PathBuf {
        self.firm(peer.firm()).join(peer.name())
    }

    pub(super) fn config(&self, peer: Peer) -> PathBuf {
        self.machine(peer).join("peer.yaml")
    }

    pub(super) fn log(&self, peer: Peer) -> PathBuf {
        self.machine(peer).join("peer.log")
    }

    /// A link to the program that is installed on a machine.
    pub(super) fn program(&self, peer: Peer) -> PathBuf {
        self.machine(peer).join("sorcha-peer")
    }

    /// The files of the port for applications, which the firm's serving peers share.
    pub(super) fn applications(&self, firm: Firm) -> PathBuf {
        self.firm(firm).join("applications")
    }

    pub(super) fn application_secrets(&self, firm: Firm) -> PathBuf {
        self.firm(firm).join("applications-secrets")
    }
}
