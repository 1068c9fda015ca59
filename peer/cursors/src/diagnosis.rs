//! Describes for an administrator what the consumers of a cursor are doing, and why transactions wait.
//!
//! A *cursor* is a subscriber's stored progress. Its consumers *lease* batches of transactions until a
//! deadline. A transaction that keeps failing is *parked*: put on a dead-letter list, so that the cursor can
//! advance. If many transactions fail at once, the queue assumes an *outage* of the consumers and parks none.

use std::time::Duration;

use sorcha_peer_core::types::Time;
use sorcha_text::format_duration;

use crate::queued_event::QueuedEvent;
use crate::request::BatchId;
use crate::session::Session;
use crate::work_queue::WorkQueue;

/// A cursor whose retry policy never parks counts as stuck once a transaction has failed this many times.
/// Guess.
const STUCK_FAILURES: u32 = 10;

/// The state of a cursor's consumers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupStatus {
    pub leases: Vec<LeaseStatus>,
    /// The number of events that have failed and wait for another attempt.
    pub retrying: usize,
    /// Why failing transactions keep the cursor from advancing, and what to do.
    pub stuck: Option<String>,
}

/// A batch that a consumer works on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaseStatus {
    pub batch: BatchId,
    /// The number of events in the batch that have no result yet.
    pub events: usize,
    /// The time since the consumer got the batch.
    pub age: Duration,
    pub expires_in: Duration,
}

/// The state from which the warnings about a cursor are derived.
pub(crate) struct Diagnosis<'a> {
    pub(crate) session: &'a Session,
    pub(crate) queue: &'a WorkQueue<QueuedEvent>,
}

impl Diagnosis<'_> {
    /// Returns a message if failing transactions block the cursor because they cannot be parked.
    pub(crate) fn explain_stuck(&self) -> Option<String> {
        // With `park_after == 0` the policy never parks. Otherwise the cursor is stuck if a transaction has
        // used up its attempts, and an outage or a full dead-letter list prevents parking it.
        let is_stuck = if self.queue.policy.park_after == 0 {
            self.queue.failing().any(|job| job.failures >= STUCK_FAILURES)
        } else {
            self.queue.exhausted() > 0 && (self.queue.is_outage() || self.queue.parking_room == 0)
        };
        let name = &self.session.name;
        let count = self.queue.failing().count();
        let id = self.queue.failing().max_by_key(|job| job.failures)?.item.id()?;
        let subject = if count == 1 {
            format!("transaction {id} keeps")
        } else {
            format!("{count} transactions, such as {id}, keep")
        };
        is_stuck.then(|| {
            format!(
                "{subject} failing without being parked: fix the consumers, or run `sorcha-peer cursors park {name} --all` or \
                 `sorcha-peer cursors drop {name} --failing --all`"
            )
        })
    }

    fn is_outage(&self) -> bool {
        self.queue.policy.park_after > 0 && self.queue.is_outage()
    }

    /// The warning for a consumer that gets no batch because the cursor has too many unacknowledged events.
    /// `None` during an outage, which `warning` explains.
    pub(crate) fn explain_full_window(&self, now: Time) -> Option<String> {
        (!self.is_outage()).then(|| {
            let next = self.queue.deadline().map_or(Duration::ZERO, |deadline| deadline.since(now));
            let next = format_duration(Duration::from_mins(next.as_secs().div_ceil(60)));
            let name = &self.session.name;
            let count = self.queue.unfinished();
            format!(
                "{count} transactions are leased or being retried, as many as a cursor allows, and the next returns within {next}: \
                 if their consumers are gone, run `sorcha-peer cursors release {name}`"
            )
        })
    }

    /// The warning that is sent with a batch, if the cursor has a problem.
    pub(crate) fn warning(&self) -> Option<String> {
        let name = &self.session.name;
        if self.is_outage() {
            Some("every transaction fails, so none is parked: check what the consumers depend on".to_owned())
        } else if self.queue.parking_room == 0 {
            Some(format!(
                "no further transaction can be parked: retry or drop those that `sorcha-peer cursors parked {name}` lists"
            ))
        } else if self.session.held_runs() > 0 {
            Some(format!(
                "cursor '{name}' was read with another filter before, and transactions that only that filter selects are held back for up \
                 to a day: unless the change is intended, check the registers and the rights, and give each job its own cursor"
            ))
        } else {
            None
        }
    }
}
