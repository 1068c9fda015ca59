//! The state that the `Store` handles share with the writer thread and the maintenance thread. Its methods
//! queue writes, and retry reads that have met damage.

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
use crate::index::lookup::{Lookup, Needed, Search};
use crate::index::view::View;
use crate::limits::Limits;
use crate::log::name::FileName;
use crate::log::record::{IdempotencyKey, Transaction};
use crate::operation::{Outcome, Reply, WriteOperation};
use crate::private_names::PrivateNames;
use crate::queue::WriteQueue;
use crate::recent_log::RecentLog;
use crate::room::Purpose;
use crate::tasks::Tasks;
use crate::types::StoreStats;

/// How long a read waits for the repair of a damaged file (guess: many times what one segment takes).
const REPAIR_WAIT_MAX: Duration = Duration::from_secs(10);
/// Most repairs that one read waits for (guess: more segments than a read touches).
const REPAIRS_MAX: usize = 32;

/// Numbers for [`StoreStats`], which describes them.
#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) commits: AtomicU64,
    pub(crate) commits_us: AtomicU64,
    pub(crate) removed: AtomicU64,
    /// Counts the transactions whose idempotency key already belonged to another transaction.
    pub(crate) overtaken_keys: AtomicU64,
    /// The bytes that compaction can free.
    pub(crate) reclaimable_bytes: AtomicU64,
    /// Why a segment with removed bytes could not be rewritten or deleted.
    pub(crate) compaction_obstacle: Mutex<Option<String>>,
    /// The size of the store's files. The maintenance thread measures it, and the writer adds what it writes
    /// in between.
    pub(crate) disk_bytes: AtomicU64,
}

/// A transaction that [`Shared::find`] has found.
pub(crate) struct Located {
    pub(crate) view: View,
    pub(crate) entry: Entry,
    pub(crate) is_set_aside: bool,
}

impl Located {
    pub(crate) fn position(&self) -> u64 {
        self.entry.row.position
    }

    pub(crate) fn read(&self) -> Result<Option<Transaction>, StoreError> {
        Ok(self.view.read(&[self.position()])?.pop())
    }
}

pub(crate) struct Shared {
    pub(crate) folder: Arc<Folder>,
    pub(crate) limits: Limits,
    /// The peer holds only some open registers; see `StoreOptions::is_partial`.
    pub(crate) is_partial: bool,
    /// The wall clock, for the age of idempotency keys.
    pub(crate) clock: Arc<dyn Fn() -> WallTime + Send + Sync>,
    pub(crate) contents: Mutex<Contents>,
    /// Only a repair replaces the lookup. A thread that needs both locks must lock `contents` first, as the
    /// writer does when it adds to the lookup.
    pub(crate) lookup: Mutex<Arc<Lookup>>,
    /// The positions of the ids that reconciliation has recently listed to other peers, which may request
    /// them next.
    pub(crate) listed: ListedPositions,
    /// Ensures that only one reader at a time computes the totals of the open registers. Lock it before
    /// `contents`.
    pub(crate) open_count: Mutex<()>,
    pub(crate) private_names: PrivateNames,
    pub(crate) queue: WriteQueue,
    /// The requests to the maintenance thread.
    pub(crate) tasks: Tasks,
    /// Lets readers wait for lost transactions that are being fetched again.
    pub(crate) damage: DamageTracker,
    /// The last durable position.
    pub(crate) head: watch::Sender<u64>,
    pub(crate) counters: Counters,
    /// The most recent transactions. Filled only while a subscriber watches `head`.
    pub(crate) recent: Mutex<RecentLog>,
    /// The writer thread, until `close` joins it.
    pub(crate) writer: Mutex<Option<JoinHandle<()>>>,
}

/// A guard that keeps new operations from waking the writer thread, so that they can share one sync. The
/// effect ends when the guard is dropped.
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

    /// Adds an operation to the queue. `read` extracts the value for `reply` from the operation's outcome.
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

    /// Adds an operation to the queue. Calling the returned function blocks the thread until the outcome is
    /// known.
    pub(crate) fn push_for_thread(
        &self,
        operation: WriteOperation,
    ) -> impl FnOnce() -> Result<Outcome, StoreFault> + use<> {
        let (sender, answer) = mpsc::sync_channel(1);
        self.queue.push(operation, Some(Box::new(move |outcome| drop(sender.send(outcome)))));
        move || answer.recv().unwrap_or_else(|_| Err(StoreError::Closed.to_fault()))
    }

    /// Adds an operation to the queue, and blocks until it is durable or refused.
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

    /// Describes which entries a merge of the lookup must keep: those of stored and of missing transactions,
    /// and unexpired idempotency keys.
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

    /// Finds a transaction by id, even one that is set aside.
    pub(crate) fn find(&self, id: &TxId, search: Search) -> Result<Option<Located>, StoreError> {
        // Take the view after asking the lookup, so that the view has every position that the lookup knew.
        let Some(position) = self.lookup().position_of(id, search)? else { return Ok(None) };
        let view = self.view();
        let Some(part) = view.part_at(position) else { return Ok(None) };
        let entry = part.entry(position)?;
        let is_set_aside = !part.held.contains(position);
        // The lookup has only the first half of each id, and keeps stale entries, so compare the whole id.
        Ok((entry.row.key.id == *id).then_some(Located { view, entry, is_set_aside }))
    }

    /// Finds a transaction that readers may get.
    pub(crate) fn find_held(&self, id: &TxId) -> Result<Option<Located>, StoreError> {
        Ok(self.find(id, Search::All)?.filter(|found| !found.is_set_aside))
    }

    /// Runs the read `work`. If the read finds a damaged file, waits for the repair and retries. If it needs
    /// a lost transaction that is being fetched again, waits for that and retries.
    pub(crate) fn read<T>(&self, mut work: impl FnMut() -> Result<T, StoreError>) -> Result<T, StoreFault> {
        let deadline = Instant::now() + REPAIR_WAIT_MAX;
        let mut repairs = 0;
        while !self.tasks.is_closed() {
            // `generation` rises when files are replaced or repaired, and `returned` when a lost transaction
            // is stored again. They reveal whether either has happened during the read.
            let generation = self.tasks.generation();
            let returned = self.damage.returned();
            match work() {
                // A lost transaction has returned during the read, so the result may be outdated: retry.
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

    /// Compacts every segment that has something to free, and waits for that. Fails if removed bytes are
    /// left.
    pub(crate) fn compact(&self) -> Result<(), StoreFault> {
        self.tasks.run(|requests| requests.compacts_all = true)?;
        self.counters
            .compaction_obstacle
            .lock()
            .clone()
            .map_or(Ok(()), |reason| Err(StoreFault::Full(reason)))
    }

    /// Measures the store's files, and adjusts the disk reserve to their size.
    pub(crate) fn measure_size(&self) {
        self.folder.room.measure_store(self.limits.segment_bytes, || {
            let bytes = self.folder.disk_bytes();
            self.counters.disk_bytes.store(bytes, Ordering::Relaxed);
            bytes
        });
    }

    /// Measures the room for transactions. If that is less than `wanted_bytes`, the disk counts as full until
    /// they fit, and the maintenance thread is woken if a compaction can free space.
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
