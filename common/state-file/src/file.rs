//! `StateFile`, which loads and saves one value by the rules of a policy.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use sorcha_pki::files::{self, FileError};
use tokio::sync::watch;

use crate::policy::{Damage, OnDamage, OnFailedWrite, Policy};

/// A longer file counts as damaged. Guess: many times the largest state file, which has a few MB.
pub(crate) const FILE_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// A file that holds one value. Clones share the file. The methods that are not `async` block the thread.
#[derive(Debug)]
pub struct StateFile<T>(Arc<Shared<T>>);

#[derive(Debug)]
struct Shared<T> {
    path: PathBuf,
    policy: Policy<T>,
    /// Locked during each write.
    last_write: Mutex<LastWrite>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LastWrite {
    NoneOrSucceeded,
    /// The file may have the new content although its name is not on disk yet.
    Failed,
}

impl<T> Clone for StateFile<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> StateFile<T> {
    /// Does not touch the disk.
    pub fn new(path: PathBuf, policy: Policy<T>) -> Self {
        Self(Arc::new(Shared { path, policy, last_write: Mutex::new(LastWrite::NoneOrSucceeded) }))
    }

    /// Reads the value. `None` if the file is missing or damaged.
    pub fn load(&self) -> Option<T> {
        let Shared { path, policy, .. } = &*self.0;
        let decoded = match read(path) {
            Ok(bytes) => (policy.format.decode)(&bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            Err(error) => Err(error.into()),
        };
        let mut damage = match decoded {
            Ok(value) => return Some(value),
            Err(cause) => Damage { path: path.clone(), cause, kept_as: None },
        };
        match policy.on_damage {
            OnDamage::Ignore => {}
            OnDamage::Log(log) => log(&damage),
            OnDamage::SetAside(log) => {
                let aside = self.aside_path();
                damage.kept_as = fs::rename(path, &aside).is_ok().then_some(aside);
                log(&damage);
            }
        }
        None
    }

    /// Where [`OnDamage::SetAside`] keeps a damaged file.
    pub fn aside_path(&self) -> PathBuf {
        self.0.path.with_added_extension("unreadable")
    }

    /// Replaces the value, and returns once it is on disk.
    pub fn save(&self, value: &T) -> Result<(), FileError> {
        self.write(&mut self.0.last_write.lock(), &self.encode(value))
    }

    /// As [`Self::save`], for a value that several threads change. `latest` is called after all earlier
    /// writes have ended, so that an older value never replaces a newer one.
    pub fn save_latest(&self, latest: impl FnOnce() -> T) -> Result<(), FileError> {
        let mut last_write = self.0.last_write.lock();
        self.write(&mut last_write, &self.encode(&latest()))
    }

    /// As [`Self::save`], but does nothing if the file already holds this value.
    pub fn save_if_changed(&self, value: &T) -> Result<(), FileError> {
        let bytes = self.encode(value);
        let mut last_write = self.0.last_write.lock();
        if *last_write != LastWrite::Failed && read(&self.0.path).is_ok_and(|saved| saved == bytes) {
            return Ok(());
        }
        self.write(&mut last_write, &bytes)
    }

    fn encode(&self, value: &T) -> Vec<u8> {
        (self.0.policy.format.encode)(value)
    }

    fn write(&self, last_write: &mut LastWrite, bytes: &[u8]) -> Result<(), FileError> {
        let Shared { path, policy, .. } = &*self.0;
        let Err(error) = files::write(path, bytes, policy.mode) else {
            *last_write = LastWrite::NoneOrSucceeded;
            return Ok(());
        };
        *last_write = LastWrite::Failed;
        match policy.on_failed_write {
            OnFailedWrite::ReturnError => {}
            OnFailedWrite::Log(log) | OnFailedWrite::Retry { log, .. } => log(&error),
            // If the disk refuses this too, the error of the write says enough.
            OnFailedWrite::Delete => drop(fs::remove_file(path)),
        }
        Err(error)
    }
}

impl<T: 'static> StateFile<T> {
    /// Saves `to_saved` of the channel's value after each change, until the channel's sender is dropped.
    pub async fn save_changes<V: Send + Sync + 'static>(
        self,
        mut changes: watch::Receiver<V>,
        to_saved: impl Fn(&V) -> T + Copy + Send + 'static,
    ) {
        while changes.changed().await.is_ok() {
            let file = self.clone();
            let latest = changes.clone();
            let saving = tokio::task::spawn_blocking(move || file.save_latest(|| to_saved(&latest.borrow())));
            let is_saved = matches!(saving.await, Ok(Ok(())));
            if !is_saved && let OnFailedWrite::Retry { delay, .. } = self.0.policy.on_failed_write {
                tokio::time::sleep(delay).await;
                changes.mark_changed();
            }
        }
    }
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let bytes = fs::metadata(path)?.len();
    if bytes > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it has {bytes} bytes; at most {FILE_BYTES_MAX} are read")));
    }
    fs::read(path)
}
