//! Decides at which position a lost transaction is stored when it returns, and lets readers wait for it.
//!
//! The position of a lost transaction is *reserved* for it, so that a reader that has already read the
//! transaction does not get it twice. A reader that reaches a reserved position waits for a moment. If the
//! transaction does not return in time, the reader is told of a gap. That ends the reservation, and the
//! transaction later returns at a new position.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use roaring::RoaringTreemap;
use sorcha_peer_core::types::TxId;
use sorcha_peer_cursors::delivery::Run;

use crate::error::StoreError;

/// Most readers that wait at a time. Each blocks one of 16 threads, which are also needed to fetch the lost
/// transactions.
const WAITING_READERS_MAX: usize = 6;
/// Most transactions of one repair that are requested from other peers by id. Reconciliation finds the rest.
const ASKED_MAX: usize = 4096;

/// Is called with the id of each lost transaction, so that the peer can request it from other peers.
pub(crate) type DamageListener = Box<dyn Fn(TxId) + Send>;

#[derive(Default)]
struct State {
    /// The positions to which lost transactions may still return.
    reserved: RoaringTreemap,
    /// Until when readers wait at reserved positions. `None`: readers do not wait.
    wait_until: Option<Instant>,
    /// The number of transactions that were found damaged since the store was opened.
    found: u64,
    waiting_readers: usize,
    listener: Option<DamageListener>,
    warning: String,
}

impl State {
    /// How much longer readers wait. `None`: the wait is over, or no position is reserved.
    fn remaining_wait(&self) -> Option<Duration> {
        self.wait_until.filter(|_| !self.reserved.is_empty())?.checked_duration_since(Instant::now())
    }
}

/// Tracks the damaged transactions of one store. A thread that also needs the lock of the store's contents
/// must take that lock first.
#[derive(Default)]
pub(crate) struct DamageTracker {
    state: Mutex<State>,
    returned: AtomicU64,
    /// Wakes the waiting readers when a transaction returns.
    restored: Condvar,
    /// How long readers wait after a position is reserved, or claimed by its returning transaction.
    refetch_wait: Duration,
}

impl DamageTracker {
    pub(crate) fn new(refetch_wait: Duration) -> Self {
        Self { refetch_wait, ..Self::default() }
    }

    pub(crate) fn set_listener(&self, listener: DamageListener) {
        self.state.lock().listener = Some(listener);
    }

    /// The number of missing transactions that have returned since the store was opened. A read during which
    /// this number changes must be repeated: its view of the index may lack a transaction that no longer
    /// counts as missing.
    pub(crate) fn returned(&self) -> u64 {
        self.returned.load(Ordering::SeqCst)
    }

    pub(crate) fn found(&self) -> u64 {
        self.state.lock().found
    }

    /// Describes a problem with the store's files that has lost no transaction. Empty if there is none.
    pub(crate) fn warning(&self) -> String {
        self.state.lock().warning.clone()
    }

    pub(crate) fn set_warning(&self, warning: String) {
        self.state.lock().warning = warning;
    }

    /// Counts `count` lost transactions, and passes the known `ids` to the listener, which fetches them
    /// again.
    pub(crate) fn note_lost(&self, ids: impl Iterator<Item = TxId>, count: u64) {
        let mut state = self.state.lock();
        state.found += count;
        if let Some(listener) = &state.listener {
            ids.take(ASKED_MAX).for_each(listener);
        }
    }

    /// Reserves the positions of lost transactions, and makes readers wait there. No reader may have been
    /// told of a gap at these positions.
    pub(crate) fn reserve(&self, positions: &RoaringTreemap) {
        let mut state = self.state.lock();
        state.reserved |= positions;
        state.wait_until = Some(Instant::now() + self.refetch_wait);
    }

    /// Returns whether a lost transaction that is about to be written may take its old position. If so,
    /// readers wait longer, to give that write time.
    pub(crate) fn claim(&self, position: u64) -> bool {
        let mut state = self.state.lock();
        let is_reserved = state.reserved.contains(position);
        if is_reserved {
            state.wait_until = Some(Instant::now() + self.refetch_wait);
        }
        is_reserved
    }

    /// Notes that `count` transactions are no longer missing, and wakes the waiting readers. `missing` has
    /// the positions that are still missing.
    pub(crate) fn note_returned(&self, count: u64, missing: &RoaringTreemap) {
        let mut state = self.state.lock();
        state.reserved &= missing;
        self.returned.fetch_add(count, Ordering::SeqCst);
        self.restored.notify_all();
    }

    /// The error for a reader that asks for a missing transaction: `Refetching` while the reader should wait,
    /// and `Missing` afterwards.
    pub(crate) fn describe_missing(&self, id: &TxId, position: u64) -> StoreError {
        let state = self.state.lock();
        let is_awaited = state.reserved.contains(position) && state.remaining_wait().is_some();
        if is_awaited { StoreError::Refetching } else { StoreError::Missing(*id) }
    }

    /// Must be called before a reader passes the empty positions `from..=to`. Fails with `Refetching` while
    /// the reader should wait for one of them. Otherwise ends their reservation.
    pub(crate) fn check_gap(&self, (from, to): Run) -> Result<(), StoreError> {
        let mut state = self.state.lock();
        if from > to || state.reserved.range_cardinality(from..=to) == 0 {
            return Ok(());
        }
        if state.remaining_wait().is_some() {
            return Err(StoreError::Refetching);
        }
        state.reserved.remove_range(from..=to);
        Ok(())
    }

    /// Blocks until another transaction has returned, or the wait is over. `returned` is the count of
    /// returned transactions that the caller saw before its read. If too many readers wait already, ends the
    /// wait instead of blocking.
    pub(crate) fn wait(&self, returned: u64) {
        let mut state = self.state.lock();
        let Some(wait) = state.remaining_wait().filter(|_| self.returned() == returned) else { return };
        if state.waiting_readers >= WAITING_READERS_MAX {
            state.wait_until = None;
            return;
        }
        state.waiting_readers += 1;
        self.restored.wait_for(&mut state, wait + Duration::from_millis(1));
        state.waiting_readers -= 1;
    }
}
