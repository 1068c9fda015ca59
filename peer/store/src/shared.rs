//! What the `Store` handles share with the writer and the maintenance thread, and the retry loop that reads run in.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::types::{TxId, WallTime};
use tokio::sync::{oneshot, watch};

use crate::contents::Contents;
use crate::damage::DamageTracker;
use crate::error::StoreError;
use crate::folder::Folder;
use crate::index::entry::Entry;
use crate::index::listed::ListedPositions;
use crate::index::lookup::{Lookup, Needed};
use crate::index::view::View;
use crate::limits::Limits;
use crate::log::name::FileName;
use crate::log::record::IdempotencyKey;
use crate::operation::{Outcome, Reply, WriteOperation};
use crate::private_names::PrivateNames;
use crate::queue::WriteQueue;
use crate::recent_log::RecentLog;
use crate::room::Purpose;
use crate::tasks::Tasks;
use crate::types::StoreStats;

/// How long a read waits for the repair of a damaged file (guess: many times what one segment takes).
const REPAIR_WAIT_MAX: Duration = Duration::from_secs(10);
/// Repairs that one read waits for (guess: more segments than a read touches).
const REPAIRS_MAX: usize = 32;

/// Numbers for [`StoreStats`].
#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) commits: AtomicU64,
    pub(crate) commits_us: AtomicU64,
    pub(crate) removed: AtomicU64,
    pub(crate) overtaken_keys: AtomicU64,
    /// What waits for a compaction.
    pub(crate) reclaimable_bytes: AtomicU64,
    /// Why a segment with removed bytes could not be rewritten or deleted.
    pub(crate) compaction_obstacle: Mutex<Option<String>>,
    /// Measured by the maintenance thread, and raised by the writer in between.
    pub(crate) disk_bytes: AtomicU64,
}

pub(crate) struct Shared {
    pub(crate) folder: Arc<Folder>,
    pub(crate) limits: Limits,
    /// See `StoreOptions::is_partial`.
    pub(crate) is_partial: bool,
    /// The wall clock, for the age of idempotency keys.
    pub(crate) clock: Arc<dyn Fn() -> WallTime + Send + Sync>,
    pub(crate) contents: Mutex<Contents>,
    /// Replaced only by a repair. Lock `contents` first: the writer adds to both under that lock.
    pub(crate) lookup: Mutex<Arc<Lookup>>,
    pub(crate) listed: ListedPositions,
    /// Held by the one reader that may count the open registers. Lock it before `contents`.
    pub(crate) open_count: Mutex<()>,
    pub(crate) private_names: PrivateNames,
    pub(crate) queue: WriteQueue,
    pub(crate) tasks: Tasks,
    pub(crate) damage: DamageTracker,
    /// The last durable position.
    pub(crate) head: watch::Sender<u64>,
    pub(crate) counters: Counters,
    /// Filled only while a subscriber watches `head`.
    pub(crate) recent: Mutex<RecentLog>,
    pub(crate) writer: Mutex<Option<JoinHandle<()>>>,
}

/// Keeps new operations together for one group until it is dropped.
#[derive(Debug)]
pub struct Gathering(Arc<Shared>);

impl Gathering {
    pub(crate) fn begin(shared: Arc<Shared>) -> Self {
        shared.queue.begin_gathering();
        Self(shared)
    }
}

impl Drop for Gathering {
    fn drop(&mut self) {
        self.0.queue.end_gathering();
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("folder", &self.folder.path()).finish_non_exhaustive()
    }
}

impl Shared {
    /// Closes the queue, and waits for the writer thread unless it is the caller.
    pub(crate) fn close(&self) {
        self.queue.close();
        let thread = self.writer.lock().take();
        if let Some(thread) = thread
            && thread.thread().id() != std::thread::current().id()
            && thread.join().is_err()
        {
            tracing::error!(
                "the writer thread of the store panicked; every write that it acknowledged is durable"
            );
        }
    }

    /// Adds an operation to the queue. `read` takes the result for the caller from the outcome.
    pub(crate) fn push<T: 'static>(
        &self,
        operation: WriteOperation,
        reply: Reply<T>,
        read: fn(Outcome) -> T,
    ) {
        self.queue.push(operation, Some(Box::new(move |outcome| reply(outcome.map(read)))));
    }

    /// Adds an operation to the queue, and waits for its outcome.
    pub(crate) async fn push_and_wait(&self, operation: WriteOperation) -> Result<Outcome, StoreFault> {
        let (sender, answer) = oneshot::channel();
        self.queue.push(operation, Some(Box::new(move |outcome| drop(sender.send(outcome)))));
        answer.await.unwrap_or_else(|_| Err(StoreError::Closed.to_fault()))
    }

    /// Adds an operation to the queue. The result blocks until the outcome is there.
    pub(crate) fn push_for_thread(
        &self,
        operation: WriteOperation,
    ) -> impl FnOnce() -> Result<Outcome, StoreFault> + use<> {
        let (sender, answer) = mpsc::sync_channel(1);
        self.queue.push(operation, Some(Box::new(move |outcome| drop(sender.send(outcome)))));
        move || answer.recv().unwrap_or_else(|_| Err(StoreError::Closed.to_fault()))
    }

    /// Has an operation done, and blocks until it is.
    pub(crate) fn write(&self, operation: WriteOperation) -> Result<Outcome, StoreError> {
        self.push_for_thread(operation)().map_err(StoreError::Refused)
    }

    pub(crate) fn view(&self) -> View {
        self.contents.lock().view.clone()
    }

    pub(crate) fn view_and_open_segment(&self) -> (View, FileName) {
        let contents = self.contents.lock();
        (contents.view.clone(), contents.open_segment.name)
    }

    /// What a merge of the lookup has to keep.
    pub(crate) fn needed_in_lookup(&self) -> Needed {
        let contents = self.contents.lock();
        let positions = contents.state.positions.kept() | &contents.state.losses.missing;
        drop(contents);
        Needed { positions, keys_from: self.keys_from(), is_cancelled: self.tasks.closed_flag() }
    }

    pub(crate) fn lookup(&self) -> Arc<Lookup> {
        Arc::clone(&self.lookup.lock())
    }

    /// Idempotency keys that were accepted before this time have expired.
    pub(crate) fn keys_from(&self) -> WallTime {
        self.contents.lock().state.keys_from((self.clock)())
    }

    /// The entry of a transaction, and whether it is set aside. For `in_tree` see [`Lookup::position_of`].
    pub(crate) fn find(&self, id: &TxId, in_tree: bool) -> Result<Option<(View, Entry, bool)>, StoreError> {
        // The view is taken afterwards, so that it has every position that the lookup knew.
        let Some(position) = self.lookup().position_of(id, in_tree)? else { return Ok(None) };
        let view = self.view();
        let Some(part) = view.part_at(position) else { return Ok(None) };
        let entry = part.entry(position)?;
        let is_set_aside = !part.held.contains(position);
        Ok((entry.row.key.id == *id).then_some((view, entry, is_set_aside)))
    }

    /// Runs a read. Repeats it after damage that it has met is repaired, and after a damaged transaction has been fetched again.
    pub(crate) fn read<T>(&self, mut work: impl FnMut() -> Result<T, StoreError>) -> Result<T, StoreFault> {
        let deadline = Instant::now() + REPAIR_WAIT_MAX;
        let mut repairs = 0;
        while !self.tasks.is_closed() {
            let generation = self.tasks.generation();
            let returned = self.damage.returned();
            match work() {
                Ok(_) | Err(StoreError::Missing(_)) if self.damage.returned() != returned => {}
                Ok(found) => return Ok(found),
                Err(StoreError::Refetching) => self.damage.wait(returned),
                Err(StoreError::Damaged { suspect, .. })
                    if repairs < REPAIRS_MAX && self.tasks.repair(suspect, generation, deadline) =>
                {
                    repairs += 1;
                }
                Err(error) => return Err(error.to_fault()),
            }
        }
        Err(StoreError::Closed.to_fault())
    }

    /// Compacts every segment that has something to free, and waits for that. Fails if removed bytes are left.
    pub(crate) fn compact(&self) -> Result<(), StoreFault> {
        self.tasks.run(|requests| requests.compacts_all = true)?;
        self.counters
            .compaction_obstacle
            .lock()
            .clone()
            .map_or(Ok(()), |reason| Err(StoreFault::Full(reason)))
    }

    /// Measures the store's files, and fits the reserve to them.
    pub(crate) fn measure_size(&self) {
        let bytes = self.folder.disk_bytes();
        self.counters.disk_bytes.store(bytes, Ordering::Relaxed);
        self.folder.room.note_store_size(bytes, self.limits.segment_bytes);
    }

    /// Measures the room for transactions. If that is less than `wanted_bytes`, what waits for a compaction is freed now.
    pub(crate) fn measure_room(&self, wanted_bytes: u64) {
        let lacks_room = self.folder.room.check(Purpose::Transactions, wanted_bytes.max(1)).is_err();
        if lacks_room && self.counters.reclaimable_bytes.load(Ordering::Relaxed) > 0 {
            self.tasks.request(|_| ());
        }
    }

    pub(crate) fn stats(&self) -> StoreStats {
        let contents = self.contents.lock();
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let totals = contents.view.totals();
        StoreStats {
            transactions: contents.state.positions.held.len(),
            open_transactions: totals.open.count,
            bytes: count(&self.counters.disk_bytes),
            commits: count(&self.counters.commits),
            commits_us: count(&self.counters.commits_us),
            live_bytes: totals.bytes(),
            key_bytes: contents.view.parts().iter().map(|part| part.key_count()).sum::<u64>()
                * IdempotencyKey::DISK_BYTES,
            reclaimable_bytes: count(&self.counters.reclaimable_bytes),
            reserve_bytes: self.folder.room.reserve_bytes(),
            floor: contents.state.floor,
            oldest: contents.view.oldest_open(),
            removed: count(&self.counters.removed),
            overtaken_keys: count(&self.counters.overtaken_keys),
            damaged: self.damage.found(),
            damaged_missing: contents.state.losses.missing.len(),
            is_damage_uncounted: contents.state.losses.is_uncounted,
        }
    }
}
