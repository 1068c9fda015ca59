//! Allows one supervisor per network, by an advisory lock on a file of its state directory.
//!
//! The kernel releases the lock when the process ends, also when it is killed.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use sorcha_cli::Failure;

use super::state::file_failure;

/// Acquires the lock and writes process id and manifest into the file, for the error of a second supervisor.
/// The lock is held until the file is dropped.
pub(super) fn acquire(path: &Path, network: &str, manifest: &Path) -> Result<File, Failure> {
    let failed = |error: std::io::Error| file_failure("locking", path, error);
    let mut file =
        OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path).map_err(failed)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Err(already_locked(path, network)),
        Err(TryLockError::Error(error)) => return Err(failed(error)),
    }
    let holder = format!("{}\n{}\n", std::process::id(), manifest.display());
    file.set_len(0).and_then(|()| file.write_all(holder.as_bytes())).map_err(failed)?;
    Ok(file)
}

fn already_locked(path: &Path, network: &str) -> Failure {
    let holder = fs::read_to_string(path).unwrap_or_default();
    let mut lines = holder.lines();
    let pid: u32 = lines.next().and_then(|pid| pid.parse().ok()).unwrap_or(0);
    let manifest = lines.next().unwrap_or("its manifest");
    Failure::Refused(format!(
        "the network {network} is already run by process {pid} from {manifest}; edit that manifest to change \
         the network, stop that process first, or use another --state-dir"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_holder_is_refused_by_the_first_ones_name() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("supervisor.lock");
        let first = acquire(&path, "quickstart", Path::new("/srv/a-much-longer-name.yaml")).expect("free");
        let refused = acquire(&path, "quickstart", Path::new("b.yaml")).expect_err("held").to_string();
        let expected = format!(
            "the network quickstart is already run by process {} from /srv/a-much-longer-name.yaml;",
            std::process::id()
        );
        assert!(refused.starts_with(&expected), "{refused}");

        drop(first);
        let second = acquire(&path, "quickstart", Path::new("b.yaml")).expect("free again");
        assert_eq!(fs::read_to_string(&path).expect("read"), format!("{}\nb.yaml\n", std::process::id()));
        drop(second);
    }
}
