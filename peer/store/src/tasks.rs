//! What the writer and the readers ask of the maintenance thread, and how they wait for it.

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
    /// Only the latest one matters.
    pub(crate) snapshot: Option<Snapshot>,
    pub(crate) suspects: BTreeSet<Suspect>,
    /// Every segment with removed transactions is to be rewritten now.
    pub(crate) compacts_all: bool,
    /// Another program has deleted or cut a segment.
    pub(crate) checks_files: bool,
    /// Counts the requests; a pass answers all up to its number.
    pub(crate) number: u64,
}

#[derive(Default)]
struct State {
    requests: Requests,
    /// The last number that a pass has taken, and the last that one has answered.
    taken: u64,
    answered: u64,
    /// Of the last pass.
    fault: Option<StoreFault>,
}

#[derive(Default)]
pub(crate) struct Tasks {
    state: Mutex<State>,
    changed: Condvar,
    /// Rises whenever files have been replaced or repaired. A read that has failed in an earlier generation is simply repeated.
    generation: AtomicU64,
    is_closed: Arc<AtomicBool>,
}

impl Tasks {
    /// Asks for a pass. Returns the number of the request.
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

    /// Whether a snapshot waits for the next pass.
    pub(crate) fn has_snapshot(&self) -> bool {
        self.state.lock().requests.snapshot.is_some()
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::SeqCst)
    }

    pub(crate) fn next_generation(&self) {
        let _state = self.state.lock();
        self.generation.fetch_add(1, Ordering::SeqCst);
        self.changed.notify_all();
    }

    /// Has files repaired in which a read of this generation has met damage, and waits at most until `deadline`. Returns whether the
    /// read is worth repeating.
    pub(crate) fn repair(&self, suspect: Suspect, generation: u64, deadline: Instant) -> bool {
        if self.generation() == generation {
            let number = self.request(|requests| requests.suspects.extend([suspect]));
            // A pass that answers without a new generation has failed.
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

    /// Ends the wait of all requests up to a number.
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

    /// A flag that is set when the store closes.
    pub(crate) fn closed_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_closed)
    }
}
