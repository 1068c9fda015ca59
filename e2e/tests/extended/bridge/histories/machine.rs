//! A site as its administrator handles it during a history: backups, and restores with or without the peer's
//! disk.

use std::path::{Path, PathBuf};

use sorcha_e2e::files::copy_directory;

use super::steps::{Age, PeerDisk};
use crate::bridge::installation::Installation;
use crate::bridge::installation::register::Backup;
use crate::bridge::program::Bridge;
use crate::bridge::site::{Peer, Site};

/// It shares the installation, so that an observer can read the storage meanwhile.
pub(super) struct Machine<'a> {
    pub(super) name: &'static str,
    pub(super) bridge: &'a mut Bridge,
    pub(super) peer: &'a mut Peer,
    pub(super) installation: &'a Installation,
    before_register: Backup,
    latest: Backup,
}

impl<'a> Machine<'a> {
    /// For a site that does not have the history's register yet.
    pub(super) fn new(site: &'a mut Site) -> Self {
        let Site { name, bridge, peer, installation } = site;
        let backup = installation.registers.backup();
        Self { name, bridge, peer, installation, before_register: backup.clone(), latest: backup }
    }

    /// Starts the peer and the bridge, unless they run.
    pub(super) fn start(&mut self) -> anyhow::Result<()> {
        if self.peer.process.id().is_none() {
            self.peer.start()?;
        }
        if self.bridge.process.id().is_none() {
            self.bridge.start()?;
        }
        Ok(())
    }

    pub(super) fn back_up_installation(&mut self) {
        self.latest = self.installation.registers.backup();
    }

    /// The snapshot is what a crash leaves, as that of a volume is.
    pub(super) fn back_up_peer(&mut self) -> anyhow::Result<()> {
        let was_running = self.peer.process.id().is_some();
        self.peer.process.kill();
        replace_directory(&self.snapshot(), &self.peer.solo.state())?;
        if was_running { self.peer.start() } else { Ok(()) }
    }

    /// Later backups are given up, since they may have dockets that the register is about to replace.
    pub(super) fn restore_installation(&mut self, age: Age) {
        if age == Age::BeforeRegister {
            self.latest = self.before_register.clone();
        }
        self.installation.registers.restore(&self.latest);
    }

    /// Leaves the peer stopped, unless its disk is kept.
    pub(super) fn restore_peer(&mut self, disk: PeerDisk) -> anyhow::Result<()> {
        match disk {
            PeerDisk::Kept => Ok(()),
            PeerDisk::Lost => self.peer.lose_disk(),
            PeerDisk::Restored => {
                self.peer.process.kill();
                replace_directory(&self.peer.solo.state(), &self.snapshot())
            }
        }
    }

    fn snapshot(&self) -> PathBuf {
        self.peer.solo.path().join("snapshot")
    }
}

fn replace_directory(target: &Path, source: &Path) -> anyhow::Result<()> {
    if target.exists() {
        std::fs::remove_dir_all(target)?;
    }
    copy_directory(source, target)
}
