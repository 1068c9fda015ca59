//! File ownership under `sudo`. The peer usually runs as the user that owns its state directory, so a command
//! that root runs gives the files that it has written to that user, and starts the peer as that user.

use std::os::unix::fs::lchown;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use sorcha_cli::Failure;

use crate::cli::account::Account;

/// Prefix of the directory in which `packaging/postrm` keeps the files of a purged peer for root.
pub(super) const PURGED_PREFIX: &str = "purged-";

/// Replaces this process by the peer, run as the owner of its state directory, if root has created that for
/// another user.
pub(super) fn run_as_owner(state: &Path, config: &Path) -> Result<(), Failure> {
    let Some(Account { user, group }) = Account::of_directory(state) else { return Ok(()) };
    let mut command = Command::new(std::env::current_exe()?);
    // Returns only if it fails.
    let error = command.args(["run", "--config"]).arg(config).uid(user).gid(group).exec();
    Err(Failure::Failed(format!("cannot continue as the owner of {}: {error}", state.display())))
}

/// Gives new files in the directory to its owner.
pub(super) fn give_to_owner(directory: &Path) -> Result<(), Failure> {
    let Some(Account { user, group }) = Account::of_directory(directory) else { return Ok(()) };
    let mut waiting = vec![directory.to_owned()];
    while let Some(directory) = waiting.pop() {
        for entry in std::fs::read_dir(&directory)? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(PURGED_PREFIX) {
                continue;
            }
            lchown(entry.path(), Some(user), Some(group))?;
            if entry.file_type()?.is_dir() {
                waiting.push(entry.path());
            }
        }
    }
    Ok(())
}
