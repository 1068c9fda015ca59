//! Paths of a network's state on this machine, and atomic writes.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use sorcha_cli::Failure;

const NO_HOME: &str =
    "neither XDG_STATE_HOME nor HOME is set; choose a directory for the network's state with --state-dir";

/// The directory of one network: `ca/`, `endpoints.json`, `partner.yaml`, `prometheus.json`,
/// `supervisor.lock` and a folder per peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StateDirectory {
    root: PathBuf,
}

impl StateDirectory {
    /// Opens or creates `<base>/<network>`, with mode 0700 because it holds private keys.
    pub(super) fn open(base: &Path, network: &str) -> Result<Self, Failure> {
        let root = base.join(network);
        create_directory(&root)?;
        // Canonical, so that `leftover` recognises the command lines of processes started from here.
        let root = root.canonicalize().map_err(|error| file_failure("finding the path of", &root, error))?;
        Ok(Self { root })
    }

    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    /// The network's CA: `ca.crt` and `ca.key`.
    pub(super) fn ca(&self) -> PathBuf {
        self.root.join("ca")
    }

    pub(super) fn endpoints(&self) -> PathBuf {
        self.root.join("endpoints.json")
    }

    /// The roots that a new root of the same trust domain has replaced.
    pub(super) fn replaced_roots(&self) -> PathBuf {
        self.root.join("replaced-roots.crt")
    }

    /// This network's entry for the `spec.partners` of others.
    pub(super) fn partner_file(&self) -> PathBuf {
        self.root.join("partner.yaml")
    }

    pub(super) fn lock(&self) -> PathBuf {
        self.root.join("supervisor.lock")
    }
}

/// `--state-dir`, else `$XDG_STATE_HOME/sorcha`, else `$HOME/.local/state/sorcha`.
pub(super) fn find_base(flag: Option<&Path>) -> Result<PathBuf, Failure> {
    base_directory(flag, std::env::var_os("XDG_STATE_HOME"), std::env::var_os("HOME"))
}

fn base_directory(
    flag: Option<&Path>,
    xdg_state_home: Option<OsString>,
    home: Option<OsString>,
) -> Result<PathBuf, Failure> {
    if let Some(flag) = flag {
        return Ok(flag.to_owned());
    }
    // The XDG base directory specification: a relative path there is invalid and ignored.
    let xdg = xdg_state_home.map(PathBuf::from).filter(|path| path.is_absolute());
    let home = || home.filter(|home| !home.is_empty()).map(|home| PathBuf::from(home).join(".local/state"));
    Ok(xdg.or_else(home).ok_or_else(|| Failure::usage(NO_HOME))?.join("sorcha"))
}

#[derive(Debug, Clone, Copy)]
pub(super) struct PeerFolder<'a>(pub(super) &'a Path);

impl PeerFolder<'_> {
    pub(super) fn config(self) -> PathBuf {
        self.0.join("peer.yaml")
    }

    pub(super) fn denied(self) -> PathBuf {
        self.0.join(sorcha_operator_plan::denied::FILE)
    }

    /// `tls.crt`, `tls.key` and `ca.crt`.
    pub(super) fn tls(self) -> PathBuf {
        self.0.join("tls")
    }

    pub(super) fn state(self) -> PathBuf {
        self.0.join("state")
    }

    pub(super) fn log(self) -> PathBuf {
        self.0.join("peer.log")
    }

    /// A marker file that exists while a removed peer has not handed over its transactions to the remaining
    /// peers. A later run of the network then continues the handover.
    fn leaving(self) -> PathBuf {
        self.0.join("leaving")
    }

    pub(super) fn is_leaving(self) -> bool {
        self.leaving().exists()
    }

    pub(super) fn set_leaving(self, leaving: bool) -> Result<(), Failure> {
        let file = self.leaving();
        if leaving {
            return write_if_changed(&file, b"", 0o644).map(drop);
        }
        match fs::remove_file(&file) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(file_failure("removing", &file, error))
            }
            _ => Ok(()),
        }
    }

    /// Whether the peer has a store, and so may hold transactions that no other peer has.
    pub(super) fn has_data(self) -> bool {
        fs::read_dir(self.state()).is_ok_and(|mut files| files.next().is_some())
    }
}

/// Creates a directory and its parents with mode 0700.
pub(super) fn create_directory(path: &Path) -> Result<(), Failure> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(|error| file_failure("making", path, error))
}

/// Replaces a file atomically. True if the content differs and was written.
pub(super) fn write_if_changed(path: &Path, content: &[u8], mode: u32) -> Result<bool, Failure> {
    if fs::read(path).is_ok_and(|present| present == content) {
        return Ok(false);
    }
    sorcha_pki::files::write(path, content, mode).map_err(Failure::failed)?;
    Ok(true)
}

/// An action on a file has failed. `action` begins the sentence, such as "removing".
pub(super) fn file_failure(action: &str, path: &Path, why: impl std::fmt::Display) -> Failure {
    Failure::Failed(format!("{action} {} failed: {why}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn check_base(flag: Option<&str>, xdg: Option<&str>, home: Option<&str>, expected: Option<&str>) {
        let found = base_directory(flag.map(Path::new), xdg.map(Into::into), home.map(Into::into)).ok();
        assert_eq!(found.as_deref(), expected.map(Path::new), "{flag:?} {xdg:?} {home:?}");
    }

    #[test]
    fn the_state_directory_comes_from_the_flag_or_the_environment() {
        check_base(Some("target/sorcha"), Some("/x"), Some("/h"), Some("target/sorcha"));
        check_base(None, Some("/x"), Some("/h"), Some("/x/sorcha"));
        check_base(None, Some("relative"), Some("/h"), Some("/h/.local/state/sorcha"));
        check_base(None, None, Some("/h"), Some("/h/.local/state/sorcha"));
        check_base(None, None, Some(""), None);
        check_base(None, None, None, None);
    }

    #[test]
    fn a_file_is_replaced_atomically_with_its_mode() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("key");
        fs::write(&path, "old and world-readable").expect("written");
        assert!(write_if_changed(&path, b"new", 0o600).expect("written"));
        assert!(!write_if_changed(&path, b"new", 0o600).expect("unchanged"));
        assert_eq!(fs::read(&path).expect("read"), b"new");
        assert_eq!(fs::metadata(&path).expect("metadata").permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(directory.path()).expect("listed").count(), 1);
    }
}
