//! A small tmpfs, for tests of a full disk.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;

/// Unmounted on drop.
#[derive(Debug)]
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Fails in the basic run, and for any user but root.
    pub fn mount(at: &Path, megabytes: u32) -> anyhow::Result<Self> {
        crate::needs::root().map_err(anyhow::Error::msg)?;
        let options = format!("size={megabytes}m");
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &options, "sorcha-small-disk"]).arg(at);
        crate::programs::run(&mut mount)?.ok().context("mounting a tmpfs needs root")?;
        Ok(Self(at.to_owned()))
    }

    /// Fills the file system until about `but` bytes are free. Returns the file that does it.
    pub fn fill(&self, but: u64) -> anyhow::Result<PathBuf> {
        let file = self.0.join("filler");
        let free = rustix::fs::statvfs(&self.0)?;
        let length = (free.f_bavail * free.f_frsize).saturating_sub(but);
        std::fs::write(&file, vec![1; length as usize])?;
        Ok(file)
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("-l").arg(&self.0).status());
    }
}
