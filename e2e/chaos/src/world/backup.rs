//! The backup's volume, and the writer that follows a peer. The backup is not encrypted, so that a search can
//! find erased bodies in it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result};
use sorcha_e2e::client::SOON;
use sorcha_e2e::small_disk::SmallDisk;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{programs, wait};

use super::layout::Layout;
use super::machine::Machine;
use crate::cast::Peer;

/// The time between two runs of the writer. A guess: most mishaps meet a run.
const BACKUP_INTERVAL: Duration = Duration::from_secs(5);
/// How long the writer keeps an erased body: until its next run.
const ERASURE_DELAY: Duration = Duration::from_secs(1);
/// Restarts the writer as a service manager would. `$0` is the log.
const SERVICE: &str = r#"while :; do "$@"; sleep 2; done >>"$0" 2>&1"#;
/// A guess: several times a peer's disk, so that the volume never fills up.
const VOLUME_MEGABYTES: u32 = 1024;
const LOCATION: &str = "location";
/// What the location shows while its volume is unmounted.
const BENEATH_MOUNT: &str = "beneath-mount";

/// A backup in a directory, with its writer.
pub(crate) struct Backup {
    folder: PathBuf,
    service: Command,
    writer: Mutex<Option<Worker>>,
    /// How often a file was deleted or the volume hidden. Locked while that happens.
    mishaps: Mutex<usize>,
    _volume: SmallDisk,
}

impl Backup {
    pub(super) fn start(layout: &Layout, machine: &Machine) -> Result<Self> {
        let folder = layout.root.join("backup");
        let mut service = machine.command("sh");
        service.envs(machine.clock.variables()).args(["-c", SERVICE]).arg(folder.join("writer.log"));
        service.arg(layout.program(Peer::BACKED_UP)).args(["backup", "write", "--follow"]);
        service.arg(format!("--every={}s", BACKUP_INTERVAL.as_secs()));
        service.arg(format!("--erasure-delay={}s", ERASURE_DELAY.as_secs())).arg(folder.join(LOCATION));
        // A release would read `none` as a path.
        service.args((!machine.is_released()).then_some("--key-file=none"));
        [LOCATION, BENEATH_MOUNT].iter().try_for_each(|name| fs::create_dir_all(folder.join(name)))?;
        let volume = SmallDisk::mount(&folder.join(LOCATION), VOLUME_MEGABYTES)
            .context("cannot mount the backup's volume")?;
        let backup =
            Self { folder, service, writer: Mutex::default(), mishaps: Mutex::default(), _volume: volume };
        backup.start_writer()?;
        Ok(backup)
    }

    /// The location, as commands take it.
    pub(crate) fn location(&self) -> String {
        self.folder.join(LOCATION).display().to_string()
    }

    /// The location, and the folder that has whatever was written there while the volume was unmounted.
    pub(crate) fn folders(&self) -> [PathBuf; 2] {
        [LOCATION, BENEATH_MOUNT].map(|name| self.folder.join(name))
    }

    /// How many mishaps have struck the location so far.
    pub(crate) fn count_mishaps(&self) -> usize {
        *self.mishaps()
    }

    /// Copies the location to a new folder, at a moment when the writer does not change it.
    pub(crate) fn copy_to(&self, folder: &Path) -> Result<()> {
        let try_copy = || -> Result<bool> {
            if folder.exists() {
                fs::remove_dir_all(folder)?;
            }
            let before = self.list_files()?;
            programs::run(Command::new("cp").arg("-aT").arg(self.location()).arg(folder))?.ok()?;
            Ok(before == self.list_files()?)
        };
        wait::for_answer("a copy of the backup", SOON, try_copy, |is_unchanged| *is_unchanged).map(drop)
    }

    /// Restarts the writer, unless a mishap keeps it down.
    pub(crate) fn restart(&self) -> Result<()> {
        let mut writer = self.writer();
        if writer.take().is_some() {
            *writer = Some(Worker::start(&self.service)?);
        }
        Ok(())
    }

    pub(super) fn start_writer(&self) -> Result<()> {
        *self.writer() = Some(Worker::start(&self.service)?);
        Ok(())
    }

    pub(super) fn kill_writer(&self) {
        *self.writer() = None;
    }

    /// Covers the location with a folder of its parent's file system, which looks to the writer as if the
    /// volume were unmounted.
    pub(super) fn hide_volume(&self) -> Result<()> {
        let [location, beneath] = self.folders();
        let mut mishaps = self.mishaps();
        *mishaps += 1;
        programs::run(Command::new("mount").arg("--bind").args([beneath, location]))?.ok().map(drop)
    }

    pub(super) fn reveal_volume(&self) -> Result<()> {
        programs::run(Command::new("umount").arg("--lazy").arg(self.location()))?.ok().map(drop)
    }

    /// Deletes a file, and returns its path. `None` if there is no file, or the writer has just deleted the
    /// chosen one.
    pub(super) fn delete_file(&self, pick: usize) -> Result<Option<String>> {
        let files = self.list_files()?;
        let file = pick.checked_rem(files.len()).map(|index| files[index].clone());
        let mut mishaps = self.mishaps();
        *mishaps += 1;
        Ok(file.filter(|file| fs::remove_file(file).is_ok()))
    }

    fn list_files(&self) -> Result<Vec<String>> {
        let listing = programs::run(Command::new("find").arg(self.location()).args(["-type", "f"]))?.text();
        let mut files: Vec<String> = listing.lines().map(str::to_owned).collect();
        files.sort_unstable();
        Ok(files)
    }

    fn mishaps(&self) -> MutexGuard<'_, usize> {
        self.mishaps.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn writer(&self) -> MutexGuard<'_, Option<Worker>> {
        self.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
