//! Checks what the cursor service promises to *named workers*, the consumers that say who they are and what
//! they are running: they share the work, what one of them is running goes to no other, and a transaction
//! that kills a worker gets no other transaction parked.
//!
//! The promises apply while the *keepers*, the peers that store the cursor, reach each other, and no
//! administrator intervenes. The workers report here only in runs in which one keeper fails at a time.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_peer_core::types::TxId;

use crate::check::registers::Finding;
use crate::property::Property;
use crate::queue::{MS, Micros, SECOND};

/// A request of an administrator takes effect within this time.
const INTERVENTION_LASTS: Micros = SECOND;
/// A batch is put together at most this long before its worker gets it.
const BATCH_DELAY_MAX: Micros = 100 * MS;

/// A worker that holds nothing, and waits for a batch.
#[derive(Debug)]
struct IdleWorker {
    cursor: String,
    keeper: usize,
    since: Micros,
    /// Another worker that has meanwhile got more transactions than it can begin, with their number.
    passed_over_for: Option<(usize, usize)>,
}

/// What the named workers are doing.
#[derive(Debug, Default)]
pub struct WorkerChecker {
    /// By cursor, transaction and worker: when the worker got the transaction that it is running.
    running: BTreeMap<(String, TxId, usize), Micros>,
    /// By cursor: batches that workers got before this time have no promise.
    disturbed_until: BTreeMap<String, Micros>,
    /// When a keeper last crashed.
    last_crash: Option<Micros>,
    /// By the number of the worker.
    idle: BTreeMap<usize, IdleWorker>,
    /// The transactions, with their cursor, whose last worker died while it held others too.
    bystanders: BTreeSet<(String, TxId)>,
}

impl WorkerChecker {
    /// A worker begins a transaction that it got at `received`, and whose lease it has renewed ever since.
    pub fn note_begin(&mut self, cursor: &str, id: TxId, worker: usize, received: Micros) {
        self.running.insert((cursor.to_owned(), id, worker), received);
    }

    /// A worker has finished a transaction, or no longer renews its lease.
    pub fn note_end(&mut self, cursor: &str, id: TxId, worker: usize) {
        self.running.remove(&(cursor.to_owned(), id, worker));
    }

    /// A worker dies while it holds these transactions without a result.
    pub fn note_death(&mut self, cursor: &str, held: &[TxId]) {
        if held.len() > 1 {
            self.bystanders.extend(held.iter().map(|id| (cursor.to_owned(), *id)));
        }
    }

    /// A worker reports that a transaction has failed, which may get the transaction parked.
    pub fn note_failure(&mut self, cursor: &str, id: TxId) {
        self.bystanders.remove(&(cursor.to_owned(), id));
    }

    /// An administrator releases, moves or deletes a cursor, or sets one of its transactions aside.
    pub fn note_intervention(&mut self, at: Micros, cursor: &str) {
        self.disturbed_until.insert(cursor.to_owned(), at + INTERVENTION_LASTS);
        self.bystanders.retain(|(of_cursor, _)| of_cursor != cursor);
    }

    /// The only disk that stored a cursor is replaced.
    pub(super) fn note_lost_cursor(&mut self, at: Micros, cursor: &str) {
        let until = self.disturbed_until.entry(cursor.to_owned()).or_default();
        *until = at.max(*until);
    }

    pub(super) fn note_crash(&mut self, at: Micros) {
        self.last_crash = Some(at);
    }

    /// Checks that a keeper does not deliver what a worker is running.
    pub fn check_delivery(&mut self, keeper: usize, cursor: &str, id: TxId) -> Option<Finding> {
        self.bystanders.remove(&(cursor.to_owned(), id));
        let promised_after = self.disturbed_until.get(cursor).copied().max(self.last_crash);
        let mut runs = self.running.range((cursor.to_owned(), id, 0)..=(cursor.to_owned(), id, usize::MAX));
        let ((_, _, worker), _) = runs.find(|(_, received)| Some(**received) > promised_after)?;
        let detail = format!("keeper {keeper} delivers {id} of {cursor}, which worker {worker} is running");
        Some((Property::RunningIsNotRestarted, vec![keeper], detail))
    }

    /// Checks that a keeper does not blame a transaction for a death that another one may have caused.
    pub fn check_parking(&self, keeper: usize, cursor: &str, id: TxId) -> Option<Finding> {
        let detail =
            || format!("keeper {keeper} parks {id} of {cursor}, whose worker held others when it died");
        self.bystanders
            .contains(&(cursor.to_owned(), id))
            .then(|| (Property::BystandersAreNotParked, vec![keeper], detail()))
    }

    /// A worker that holds nothing asks a keeper for a batch.
    pub fn note_idle(&mut self, at: Micros, keeper: usize, cursor: &str, worker: usize) {
        self.idle.insert(
            worker,
            IdleWorker { cursor: cursor.to_owned(), keeper, since: at, passed_over_for: None },
        );
    }

    /// A worker gets more transactions than it has slots.
    pub fn note_surplus(&mut self, at: Micros, keeper: usize, cursor: &str, worker: usize, count: usize) {
        for idle in self.idle.values_mut() {
            if idle.cursor == cursor && idle.keeper == keeper && idle.since + BATCH_DELAY_MAX < at {
                idle.passed_over_for = Some((worker, count));
            }
        }
    }

    /// A worker's request for a batch ends. Checks that the worker did not wait in vain while another got
    /// more than it could begin.
    pub fn check_answer(&mut self, worker: usize, is_empty: bool) -> Option<Finding> {
        let IdleWorker { cursor, keeper, passed_over_for, .. } = self.idle.remove(&worker)?;
        let (other, count) = passed_over_for.filter(|_| is_empty)?;
        let detail =
            format!("worker {other} has got {count} transactions of {cursor}, and idle worker {worker} none");
        Some((Property::WorkIsShared, vec![keeper], detail))
    }
}
