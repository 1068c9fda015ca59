//! A peer's disk: a small file system at its state directory, which can fill up, be emptied, and be restored
//! from a copy.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use sorcha_e2e::programs;
use sorcha_e2e::small_disk::SmallDisk;
use tempfile::TempDir;

/// A guess: enough for the transactions of some hours, and quick to fill.
const MEGABYTES: u32 = 128;
/// The file in which a peer keeps the administrator's token by default.
pub(crate) const TOKEN_FILE: &str = "admin.token";
/// The folders in which `init` and `join` keep a peer's keys and certificates, and the peer's token.
pub(super) const IDENTITY: [&str; 3] = ["members", "tls", TOKEN_FILE];

pub(super) struct Disk {
    pub(super) directory: PathBuf,
    _mount: SmallDisk,
}

impl Disk {
    pub(super) fn mount(directory: PathBuf) -> Result<Self> {
        fs::create_dir_all(&directory)?;
        let mount = SmallDisk::mount(&directory, MEGABYTES)
            .with_context(|| format!("cannot mount a tmpfs at {}; that needs root", directory.display()))?;
        fs::set_permissions(&directory, Permissions::from_mode(0o700))?;
        Ok(Self { directory, _mount: mount })
    }

    /// Takes all free room until the returned file is dropped. The file has no name, so no search or copy
    /// meets it.
    pub(super) fn fill(&self) -> Result<File> {
        let mut filler = tempfile::tempfile_in(&self.directory)?;
        // Large writes keep this quick without optimisation. The other steps of the history wait meanwhile.
        let zeros = vec![0; 1 << 20];
        loop {
            match filler.write_all(&zeros) {
                Err(error) if error.kind() == io::ErrorKind::StorageFull => return Ok(filler),
                written => written?,
            }
        }
    }

    pub(super) fn delete_all_but(&self, kept: &[&str]) -> Result<()> {
        for entry in fs::read_dir(&self.directory)? {
            let path = entry?.path();
            if kept.iter().any(|name| path.ends_with(name)) {
                continue;
            }
            if path.is_dir() {
                fs::remove_dir_all(path)?;
            } else {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    pub(super) fn copy(&self) -> Result<TempDir> {
        let copy = tempfile::tempdir()?;
        copy_directory(&self.directory, copy.path())?;
        Ok(copy)
    }

    pub(super) fn restore(&self, copy: &Path) -> Result<()> {
        self.delete_all_but(&[])?;
        copy_directory(copy, &self.directory)
    }
}

fn copy_directory(from: &Path, to: &Path) -> Result<()> {
    programs::run(Command::new("cp").arg("-aT").args([from, to]))?.ok().map(drop)
}
