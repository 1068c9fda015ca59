//! Lets a worker keep the transactions that it is running although this peer does not know their batch. The
//! batch may come from another peer or an earlier start of this one, or its lease may have expired.
//!
//! The worker *resumes* the batch by naming its transactions. They are *reserved* in a new lease, which keeps
//! the batch's name. A reserved transaction goes into that lease as soon as the peer has read it, or another
//! consumer returns it. If the worker reports a success before then, the transaction is acknowledged instead.
//!
//! The cursor's reader may hold a transaction back for a long time, while it waits for earlier ones of the
//! same origin. A success for such a transaction is therefore *shared* as soon as the caller finds the
//! transaction in the store: its sequence number is stored with the cursor, so that the other peers learn of
//! it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use sorcha_peer_core::types::{Time, TxId};

use crate::failover::CursorIdentity;
use crate::filter::Filter;
use crate::lease::{BatchId, Holder, Job, JobKind};
use crate::parking::LOOK_UP_INTERVAL;
use crate::queued_event::QueuedEvent;
use crate::read_ahead::UNFINISHED_MAX;
use crate::reader::Event;
use crate::request::HeldBatch;
use crate::work_queue::WorkQueue;

/// The limit on the leases, on the reservations, on the released batches and on the unmatched successes of
/// one cursor. Each is far above what its workers can hold.
const RESUMED_MAX: usize = 2 * UNFINISHED_MAX;
/// How long a success waits for the peer to read its transaction. Guess: the peer that serves the cursor has
/// received the transaction by then.
const SUCCESS_WAIT: Duration = Duration::from_secs(60);
/// A subscription's generation has this many bits. The bits above them in [`BatchId::subscription`] count how
/// often the cursor was moved or deleted.
const GENERATION_BITS: u32 = 53;

/// The value of [`BatchId::subscription`] for a new group of consumers. `generation` must differ between
/// peers.
pub(crate) fn name_subscription(generation: u64, identity: CursorIdentity) -> u64 {
    // `life` is odd while the cursor is deleted, and a move is a deletion and a new creation. Each move, and
    // each creation after a deletion, thus adds two.
    (generation % (1 << GENERATION_BITS)) | ((identity.life / 2) << GENERATION_BITS)
}

/// The report that a reserved transaction was processed, before the peer has read the transaction.
#[derive(Debug)]
struct Success {
    reported: Time,
    /// When the store is next asked for the transaction; `None` once the success is shared.
    look_up_at: Option<Time>,
}

/// The state that a cursor's consumers need for resumed batches, besides their leases.
#[derive(Debug)]
pub(crate) struct Resumption {
    /// The value of [`BatchId::subscription`] in the batches that are granted here.
    subscription: u64,
    /// Whether batches of earlier subscriptions can belong to this cursor: it existed at this peer before, or
    /// it fails over between peers.
    has_predecessor: bool,
    /// Batches whose leases an administrator has ended.
    released: BTreeSet<BatchId>,
    successes: BTreeMap<TxId, Success>,
}

impl Resumption {
    pub(crate) fn new(subscription: u64, has_predecessor: bool) -> Self {
        Self { subscription, has_predecessor, released: BTreeSet::new(), successes: BTreeMap::new() }
    }

    /// The name by which the consumer knows the lease with this number. `resumed` comes from the lease.
    pub(crate) fn name_batch(&self, number: u64, resumed: Option<BatchId>) -> BatchId {
        resumed.unwrap_or(BatchId { subscription: self.subscription, number })
    }

    /// The number of the lease that a consumer knows by this name; `None` if there is no such lease.
    pub(crate) fn find_lease(&self, queue: &mut WorkQueue<QueuedEvent>, batch: BatchId) -> Option<u64> {
        if batch.subscription == self.subscription && queue.lease_mut(batch.number).is_some() {
            return Some(batch.number);
        }
        queue.leases().find(|(_, lease)| lease.resumed == Some(batch)).map(|(number, _)| number)
    }

    /// Prevents workers from resuming the batches that are leased now.
    pub(crate) fn note_release(&mut self, queue: &WorkQueue<QueuedEvent>) {
        if self.released.len() > RESUMED_MAX {
            self.released.clear();
        }
        for (number, lease) in queue.leases() {
            let batch = self.name_batch(number, lease.resumed);
            self.released.insert(batch);
        }
    }

    /// Leases batches to a worker for `duration`, and returns those that the worker cannot keep.
    pub(crate) fn resume(
        &self,
        queue: &mut WorkQueue<QueuedEvent>,
        holder: &Holder,
        batches: Vec<HeldBatch>,
        duration: Duration,
        now: Time,
    ) -> Vec<BatchId> {
        let mut numbers: BTreeMap<BatchId, u64> =
            queue.leases().map(|(number, lease)| (self.name_batch(number, lease.resumed), number)).collect();
        let mut reserved: usize = queue.leases().map(|(_, lease)| lease.reserved.len()).sum();
        let mut lost = Vec::new();
        for HeldBatch { id, begun } in batches {
            if let Some(lease) = numbers.get(&id).and_then(|number| queue.lease_mut(*number)) {
                lease.holder = Some(holder.clone());
                lost.extend((!lease.renew(duration, now)).then_some(id));
            } else if self.may_resume(id) && numbers.len().max(reserved + begun.len()) < RESUMED_MAX {
                reserved += begun.len();
                let number = queue.grant(Vec::new(), Some(holder.clone()), duration, now);
                numbers.insert(id, number);
                let lease = queue.lease_mut(number).expect("it was just granted");
                lease.resumed = Some(id);
                lease.reserved = begun;
            } else {
                lost.push(id);
            }
        }
        lost
    }

    /// A cursor that was moved back must deliver its transactions again, so a batch from before the move must
    /// not acknowledge them.
    fn may_resume(&self, batch: BatchId) -> bool {
        let is_same_cursor = batch.subscription >> GENERATION_BITS == self.subscription >> GENERATION_BITS;
        let may_be_known = self.has_predecessor || batch.subscription == self.subscription;
        is_same_cursor && may_be_known && !self.released.contains(&batch)
    }

    /// Takes the reserved transactions that a worker has processed. Returns the events of those that another
    /// consumer has leased meanwhile, for the caller to acknowledge. [`Self::match_jobs`] finds the others.
    pub(crate) fn accept_successes(
        &mut self,
        queue: &mut WorkQueue<QueuedEvent>,
        ids: &[TxId],
        now: Time,
    ) -> Vec<QueuedEvent> {
        let mut ids: BTreeSet<TxId> = ids.iter().copied().collect();
        let mut processed = Vec::new();
        for (_, lease) in queue.leases_mut() {
            let is_processed = |job: &Job<QueuedEvent>| job.item.id().is_some_and(|id| ids.contains(&id));
            for (index, job) in lease.jobs.extract_if(.., |(_, job)| is_processed(job)) {
                // The other consumer may still run the transaction, so ordered consumers have to wait for it.
                lease.reserved.extend(job.item.id().map(|id| (index, id)));
                processed.push(job.item);
            }
        }
        for id in processed.iter().filter_map(QueuedEvent::id) {
            ids.remove(&id);
        }
        let room = RESUMED_MAX.saturating_sub(self.successes.len());
        self.successes.extend(
            ids.into_iter().take(room).map(|id| (id, Success { reported: now, look_up_at: Some(now) })),
        );
        // The setbacks count the batches without progress, to report a stuck cursor. A success is progress.
        queue.setbacks.clear();
        processed
    }

    /// The transactions that the caller must look up in the store now, to share their successes.
    pub(crate) fn take_look_ups(&mut self, now: Time) -> Vec<TxId> {
        let mut due = Vec::new();
        for (id, success) in &mut self.successes {
            if success.look_up_at.is_some_and(|time| time <= now) {
                success.look_up_at = Some(now + LOOK_UP_INTERVAL);
                due.push(*id);
            }
        }
        due
    }

    /// When [`Self::take_look_ups`] next returns something.
    pub(crate) fn next_look_up(&self) -> Option<Time> {
        self.successes.values().filter_map(|success| success.look_up_at).min()
    }

    /// Notes that the store has a transaction from [`Self::take_look_ups`].
    pub(crate) fn note_found(&mut self, id: TxId) {
        if let Some(success) = self.successes.get_mut(&id) {
            success.look_up_at = None;
        }
    }

    /// Moves reserved transactions into their leases, from the `fresh` events and from the jobs that wait in
    /// the queue. Returns those that a worker has processed already, for the caller to acknowledge. Call this
    /// before every batch is put together.
    pub(crate) fn match_jobs(
        &mut self,
        queue: &mut WorkQueue<QueuedEvent>,
        fresh: &mut VecDeque<Event>,
        filter: &Filter,
        now: Time,
    ) -> Vec<QueuedEvent> {
        self.successes.retain(|_, success| now.since(success.reported) < SUCCESS_WAIT);
        // For each reserved transaction: the number of its lease, and its index in the batch.
        let mut places = BTreeMap::new();
        for (number, lease) in queue.leases() {
            places.extend(lease.reserved.iter().map(|(index, id)| (*id, (number, *index))));
        }
        if places.is_empty() && self.successes.is_empty() {
            return Vec::new();
        }
        let is_wanted = |id: TxId| places.contains_key(&id) || self.successes.contains_key(&id);
        let mut jobs = queue.remove_waiting(|job| job.item.id().is_some_and(is_wanted));
        fresh.retain(|event| {
            let is_found =
                matches!(event, Event::Transaction { stored, .. } if is_wanted(stored.envelope.id()));
            if is_found {
                jobs.push(Job::new(QueuedEvent::new(event, filter), JobKind::Transaction));
            }
            !is_found
        });
        let mut processed = Vec::new();
        for job in jobs {
            let id = job.item.id().expect("only transactions are reserved");
            if self.successes.remove(&id).is_some() {
                processed.push(job.item);
            } else if let Some((number, index)) = places.remove(&id) {
                queue.attach(number, index, job);
            } else {
                // A transaction that was removed and has arrived again can have two positions.
                queue.give_back(vec![job]);
            }
        }
        processed
    }
}
