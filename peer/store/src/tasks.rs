//! The requests that the writer and the readers send to the maintenance thread, and how they wait for the
//! answers.
//!
//! The maintenance thread works in *passes*. Requests that arrive before a pass are merged into one
//! `Requests`, which the pass takes as a whole. Each request has a number, by which its sender recognises
//! that it has been answered.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use parking_lot::{Condvar, Mutex};
use sorcha_peer_core::event::StoreFault;

use crate::error::{StoreError, Suspect};
use crate::state::snapshot::Snapshot;

/// The requests for one pass of the maintenance thread.
#[derive(Default)]
pub(crate) struct Requests {
    /// The snapshot to write. A newer snapshot replaces one that still waits.
    pub(crate) snapshot: Option<Snapshot>,
    /// The files in which reads have found damage.
    pub(crate) suspects: BTreeSet<Suspect>,
    /// Every segment with removed transactions is to be rewritten now.
    pub(crate) compacts_all: bool,
    /// Another program has deleted or truncated a segment, so the store's files must be checked.
    pub(crate) checks_files: bool,
    /// The number of the latest request. A pass answers all requests up to this number.
    pub(crate) number: u64,
}

#[derive(Default)]
struct State {
    requests: Requests,
    /// The number of the last request that a pass has taken.
    taken: u64,
    /// The number of the last request that a pass has answered.
    answered: u64,
    /// The error of the last answered pass, if it has failed.
    fault: Option<StoreFault>,
}

#[derive(Default)]
pub(crate) struct Tasks {
    state: Mutex<State>,
    changed: Condvar,
    /// Rises whenever files have been replaced or repaired. A read that has failed in an earlier generation
    /// is retried without a further repair.
    generation: AtomicU64,
    is_closed: Arc<AtomicBool>,
}

impl Tasks {
    /// Asks for a pass, and returns the number of the request. `add` says what the pass should do; if it adds
    /// nothing, the maintenance thread just does what is due.
    pub(crate) fn request(&self, add: impl FnOnce(&mut Requests)) -> u64 {
        let mut state = self.state.lock();
        add(&mut state.requests);
        state.requests.number += 1;
        self.changed.notify_all();
        state.requests.number
    }

    /// Asks for a pass, and waits until the maintenance thread has nothing left that is due.
    pub(crate) fn run(&self, add: impl FnOnce(&mut Requests)) -> Result<(), StoreFault> {
        let number = self.request(add);
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| state.answered < number && !self.is_closed());
        let fault =
            if state.answered < number { Some(StoreError::Closed.to_fault()) } else { state.fault.clone() };
        fault.map_or(Ok(()), Err)
    }

    pub(crate) fn has_snapshot(&self) -> bool {
        self.state.lock().requests.snapshot.is_some()
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::SeqCst)
    }

    /// Announces that files have been replaced or repaired, and wakes the readers that wait for that.
    pub(crate) fn next_generation(&self) {
        // The lock keeps a reader from missing the notification between its check and its wait.
        let _state = self.state.lock();
        self.generation.fetch_add(1, Ordering::SeqCst);
        self.changed.notify_all();
    }

    /// Asks for the repair of the files in which a read has found damage, and waits for it at most until
    /// `deadline`. `generation` is the generation in which the read began. Returns whether files have changed
    /// since then, so that the read is worth retrying.
    pub(crate) fn repair(&self, suspect: Suspect, generation: u64, deadline: Instant) -> bool {
        if self.generation() == generation {
            let number = self.request(|requests| requests.suspects.extend([suspect]));
            // If the pass answers without starting a new generation, the repair has failed.
            let is_waiting = |state: &mut State| {
                self.generation() == generation && state.answered < number && !self.is_closed()
            };
            self.changed.wait_while_until(&mut self.state.lock(), is_waiting, deadline);
        }
        self.generation() != generation
    }

    /// Waits for requests, at most until `deadline`, and takes them.
    pub(crate) fn take(&self, deadline: Instant) -> Requests {
        let mut state = self.state.lock();
        let is_idle = |state: &mut State| state.taken == state.requests.number && !self.is_closed();
        self.changed.wait_while_until(&mut state, is_idle, deadline);
        let number = state.requests.number;
        state.taken = number;
        std::mem::replace(&mut state.requests, Requests { number, ..Requests::default() })
    }

    /// Reports that all requests up to `number` are done, or have failed with `fault`, and wakes their
    /// senders.
    pub(crate) fn answer(&self, number: u64, fault: Option<StoreFault>) {
        let mut state = self.state.lock();
        state.answered = number;
        state.fault = fault;
        self.changed.notify_all();
    }

    pub(crate) fn close(&self) {
        let _state = self.state.lock();
        self.is_closed.store(true, Ordering::SeqCst);
        self.changed.notify_all();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    pub(crate) fn closed_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_closed)
    }
}
