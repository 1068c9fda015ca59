//! Tracks transactions that the disk has damaged. A repair takes them out of the store, and other peers are asked for them. When one
//! arrives, it is stored at its old position again.
//!
//! Readers that reach the position meanwhile wait for a moment. A reader that has waited in vain is told of a gap, and gets the transaction
//! later under a new position.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use sorcha_peer_core::delivery::Run;
use sorcha_peer_core::types::TxId;

use crate::error::StoreError;

/// How long readers wait for a transaction that is fetched again (guess: other peers answer within some round trips).
const REFETCH_WAIT_MAX: Duration = Duration::from_secs(2);
/// Readers that wait at a time. They occupy threads that fetching needs too, of which there are 16.
const WAITING_READERS_MAX: usize = 6;
/// Missing transactions whose positions are remembered; further ones return under new positions.
pub(crate) const MISSING_MAX: usize = 4096;

/// Takes the id of each removed transaction, to ask other peers for it.
pub(crate) type DamageListener = Box<dyn Fn(TxId) + Send>;

/// A removed transaction that has not returned yet.
#[derive(Default)]
struct Missing {
    /// The position at which it will be stored again; `None` once a reader was told of a gap there.
    position: Option<u64>,
    /// Until when readers wait for it; `None`: they do not.
    wait_until: Option<Instant>,
}

impl Missing {
    /// How much longer readers wait; `None`: no longer.
    fn remaining_wait(&self) -> Option<Duration> {
        self.wait_until?.checked_duration_since(Instant::now())
    }
}

#[derive(Default)]
struct State {
    missing: BTreeMap<TxId, Missing>,
    /// Damaged transactions since the start.
    found: u64,
    /// The start has found a loss whose size it cannot tell.
    is_uncounted: bool,
    /// Missing transactions that have returned since the start.
    returned: u64,
    waiting_readers: usize,
    listener: Option<DamageListener>,
}

/// Tracks the damaged transactions of one store.
#[derive(Default)]
pub(crate) struct DamageTracker {
    state: Mutex<State>,
    restored: Condvar,
}

impl DamageTracker {
    pub(crate) fn set_listener(&self, listener: DamageListener) {
        self.state.lock().listener = Some(listener);
    }

    /// How many missing transactions have returned. A snapshot from before a return lacks the transaction, though it is no longer missing.
    pub(crate) fn returned(&self) -> u64 {
        self.state.lock().returned
    }

    /// Damaged transactions since the start, and how many of them are still missing.
    pub(crate) fn counts(&self) -> (u64, u64) {
        let state = self.state.lock();
        (state.found, state.missing.len() as u64)
    }

    pub(crate) fn is_uncounted(&self) -> bool {
        self.state.lock().is_uncounted
    }

    /// Notes that more may be lost than was counted.
    pub(crate) fn note_uncounted(&self) {
        self.state.lock().is_uncounted = true;
    }

    /// Notes `count` lost transactions, and has those fetched again whose ids are known. With its position a transaction returns there, and
    /// readers wait for it.
    pub(crate) fn note_lost(&self, lost: impl Iterator<Item = (TxId, Option<u64>)>, count: u64) {
        let mut state = self.state.lock();
        state.found += count;
        for (id, position) in lost.take(MISSING_MAX - state.missing.len()) {
            let wait_until = position.map(|_| Instant::now() + REFETCH_WAIT_MAX);
            state.missing.insert(id, Missing { position, wait_until });
            if let Some(listener) = &state.listener {
                listener(id);
            }
        }
    }

    /// The position to which a missing transaction returns, unless a reader was told that it is gone.
    pub(crate) fn position_of(&self, id: &TxId) -> Option<u64> {
        self.state.lock().missing.get(id)?.position
    }

    /// Notes that a transaction was stored durably. Returns whether it was missing.
    pub(crate) fn note_restored(&self, id: &TxId) -> bool {
        let mut state = self.state.lock();
        let was_missing = state.missing.remove(id).is_some();
        if was_missing {
            state.returned += 1;
            self.restored.notify_all();
        }
        was_missing
    }

    /// For a transaction that the store does not have: fails if it is missing because of damage.
    pub(crate) fn check_id(&self, id: &TxId) -> Result<(), StoreError> {
        match self.state.lock().missing.get(id) {
            Some(missing) if missing.remaining_wait().is_some() => Err(StoreError::Refetching),
            Some(_) => Err(StoreError::Missing(*id)),
            None => Ok(()),
        }
    }

    /// Called before a reader is told that these positions are empty. Fails with `Refetching` while the reader should wait for one of them;
    /// otherwise the transactions that are missing there lose their old positions.
    pub(crate) fn check_gap(&self, (from, to): Run) -> Result<(), StoreError> {
        let mut state = self.state.lock();
        let is_here = |missing: &&mut Missing| missing.position.is_some_and(|at| (from..=to).contains(&at));
        let mut here: Vec<_> = state.missing.values_mut().filter(is_here).collect();
        if here.iter().any(|missing| missing.remaining_wait().is_some()) {
            return Err(StoreError::Refetching);
        }
        for missing in &mut here {
            missing.position = None;
        }
        Ok(())
    }

    /// Blocks until a missing transaction returns, or the wait for one is over.
    pub(crate) fn wait(&self) {
        let mut state = self.state.lock();
        let Some(wait) = state.missing.values().filter_map(Missing::remaining_wait).min() else { return };
        if state.waiting_readers >= WAITING_READERS_MAX {
            state.missing.values_mut().for_each(|missing| missing.wait_until = None);
            return;
        }
        state.waiting_readers += 1;
        self.restored.wait_for(&mut state, wait + Duration::from_millis(1));
        state.waiting_readers -= 1;
    }
}
