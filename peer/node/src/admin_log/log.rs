//! `AdminLog`, which keeps new entries in memory until they are on disk.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::entry::Entry;
use super::eviction::evict;
use super::file;
use super::snapshot::{Snapshot, open_snapshot};

/// In the state directory.
const LOG_FILE: &str = "admin-log.jsonl";
/// Entries that wait for the disk; beyond it half of them are evicted. Guess: more than a peer verifies
/// between two saves.
const UNSAVED_BYTES_MAX: usize = 1024 * 1024;
/// Pause after a save in the background, which bounds the syncs that other peers can cause. Also the delay of
/// a retry.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a request waits for its entry to be saved (guess: only a failing disk takes longer).
const SAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a drain or a restore that goes on is recorded again (guess).
const REPEAT_INTERVAL_MS: u64 = 10 * 60 * 1000;

/// The log of one peer. Clones share it. The default has no directory, and keeps its entries in memory.
#[derive(Debug, Clone, Default)]
pub struct AdminLog(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    directory: Option<PathBuf>,
    /// Never locked during I/O, because the main loop adds entries.
    unsaved: Mutex<UnsavedEntries>,
    /// The new contents of the snapshots of tracked files.
    snapshots: Mutex<BTreeMap<PathBuf, Snapshot>>,
    /// Why the last save failed. Locked during I/O, so that a reader sees each entry once.
    fault: Mutex<Option<String>>,
    /// The last entry of [`AdminLog::record_once`].
    last_step: Mutex<Option<Entry>>,
    added: Notify,
}

#[derive(Debug, Default)]
struct UnsavedEntries {
    entries: Vec<Entry>,
    bytes: usize,
}

impl UnsavedEntries {
    fn push(&mut self, entry: Entry) {
        self.bytes += entry.to_line().len();
        self.entries.push(entry);
        if self.bytes > UNSAVED_BYTES_MAX {
            self.bytes = UNSAVED_BYTES_MAX / 2;
            self.entries = evict(&self.entries, self.bytes);
        }
    }
}

impl AdminLog {
    /// The log in a peer's state directory.
    pub fn new(state: &Path) -> Self {
        Self(Arc::new(Shared { directory: Some(state.to_owned()), ..Shared::default() }))
    }

    /// Adds an entry without waiting for the disk.
    pub fn add(&self, entry: Entry) {
        self.0.unsaved.lock().push(entry);
        self.0.added.notify_one();
    }

    /// Adds an entry, and waits until it is on disk. If that fails, [`Self::save_changes`] retries.
    pub async fn record(&self, entry: Entry) {
        self.add(entry);
        let _late = timeout(SAVE_TIMEOUT, self.save_on_thread()).await;
    }

    /// As [`Self::record`], for an action that consists of many equal requests, such as a drain or a restore.
    pub async fn record_once(&self, entry: Entry) {
        let is_repeated = self.0.last_step.lock().as_ref().is_some_and(|last| {
            (&last.actor, &last.message) == (&entry.actor, &entry.message)
                && last.at_unix_ms.abs_diff(entry.at_unix_ms) < REPEAT_INTERVAL_MS
        });
        if !is_repeated {
            *self.0.last_step.lock() = Some(entry.clone());
            self.record(entry).await;
        }
    }

    /// Saves new entries in the background, and a last time when `stopping` is cancelled.
    pub async fn save_changes(self, stopping: CancellationToken) {
        let saving = async {
            loop {
                self.0.added.notified().await;
                self.save_on_thread().await;
                sleep(SAVE_INTERVAL).await;
            }
        };
        stopping.run_until_cancelled(saving).await;
        self.save_on_thread().await;
    }

    async fn save_on_thread(&self) {
        let log = self.clone();
        let _logged = spawn_blocking(move || log.save()).await;
    }

    /// Writes the new entries. After an error, which is also logged, they stay in memory. Blocks the thread.
    pub fn save(&self) -> Result<(), String> {
        let mut fault = self.0.fault.lock();
        let result = self.save_entries().and_then(|()| self.save_snapshots());
        let result =
            result.map_err(|error| format!("the log of administrative actions cannot be saved: {error}"));
        if let Err(error) = &result {
            self.0.added.notify_one();
            if fault.is_none() {
                tracing::warn!("{error}");
            }
        }
        *fault = result.clone().err();
        result
    }

    fn save_entries(&self) -> io::Result<()> {
        let Some(path) = self.path_of(LOG_FILE) else { return Ok(()) };
        let batch = std::mem::take(&mut *self.0.unsaved.lock());
        if batch.entries.is_empty() {
            return Ok(());
        }
        let result = file::append(&path, &batch.entries);
        if result.is_err() {
            let mut unsaved = self.0.unsaved.lock();
            for newer in std::mem::replace(&mut *unsaved, batch).entries {
                unsaved.push(newer);
            }
        }
        result
    }

    fn save_snapshots(&self) -> io::Result<()> {
        let snapshots = self.0.snapshots.lock().clone();
        for (path, content) in &snapshots {
            open_snapshot(path.clone()).save(content).map_err(io::Error::other)?;
        }
        self.0.snapshots.lock().retain(|path, content| snapshots.get(path) != Some(&*content));
        Ok(())
    }

    /// Has a file written after the entries that were added before it.
    pub(super) fn set_snapshot(&self, path: PathBuf, content: Snapshot) {
        self.0.snapshots.lock().insert(path, content);
        self.0.added.notify_one();
    }

    pub(super) fn path_of(&self, name: &str) -> Option<PathBuf> {
        self.0.directory.as_ref().map(|directory| directory.join(name))
    }

    /// All entries, oldest first, and a warning if some cannot be read or are not on disk. Blocks the thread.
    pub fn read(&self) -> (Vec<Entry>, Option<String>) {
        let fault = self.0.fault.lock();
        let (mut entries, warning) = match self.path_of(LOG_FILE).map(|path| file::read(&path)).transpose() {
            Ok(saved) => (saved.unwrap_or_default(), fault.clone()),
            Err(error) => {
                (Vec::new(), Some(format!("{LOG_FILE} in the state directory cannot be read: {error}")))
            }
        };
        entries.extend_from_slice(&self.0.unsaved.lock().entries);
        (entries, warning)
    }
}

#[cfg(test)]
mod tests {
    use super::super::entry::{Actor, Source};
    use super::*;

    #[tokio::test]
    async fn an_entry_that_cannot_be_written_is_listed_with_a_warning_and_saved_later() {
        let directory = tempfile::tempdir().unwrap();
        let state = directory.path().join("missing");
        let log = AdminLog::new(&state);
        let entry = Entry::new(Actor::new(Source::Administrator, "user 0"), "ban.set", "banned".to_owned());
        log.add(entry.clone());
        let error = log.save().unwrap_err();
        assert_eq!(log.read(), (vec![entry.clone()], Some(error)));

        std::fs::create_dir(&state).unwrap();
        let stopping = CancellationToken::new();
        stopping.cancel();
        log.clone().save_changes(stopping).await;
        assert_eq!(log.read(), (vec![entry], None));
        assert_eq!(AdminLog::new(&state).read(), log.read());
    }
}
