//! Keeps the work queue of a cursor's consumers consistent with the cursor's stored list of parked
//! transactions.
//!
//! The cursor passes a transaction when it is parked. An administrator can mark a parked transaction for a
//! retry, also at another peer that stores the cursor. This module then reads the transaction and queues it
//! again.
//!
//! After a crash or a move, the cursor may not have passed a transaction that is on the list. The delivery
//! from the log and the retry must not both run, so only the one that reaches the queue first takes place.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::types::{Time, TxId};

use crate::delivery::StoredTransaction;
use crate::effects::{Context, GroupRead, ReadPurpose, WritePurpose};
use crate::error::CursorError;
use crate::event::{Notice, RequestId};
use crate::failover::{CursorReplica, PARKED_MAX, ParkedEntry, ParkedState};
use crate::lease::{Job, JobKind};
use crate::queued_event::QueuedEvent;
use crate::reader::Event;
use crate::request::Reply;
use crate::session::Session;
use crate::storage::LogRead;
use crate::work_queue::WorkQueue;

/// How often the store is asked again for transactions that are to be retried, and that it does not have yet.
pub(crate) const LOOK_UP_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Parking {
    /// Parked transactions that are in the queue again.
    queued: BTreeSet<TxId>,
    /// The replica as it was last compared with the queue, and the time of that comparison.
    compared: Option<(Arc<CursorReplica>, Time)>,
    /// A read of transactions to retry is in progress.
    is_looking_up: bool,
}

impl Parking {
    /// Updates the queue from the stored list: removes retries that were dropped, recounts the room for
    /// parking, and requests the transactions that are marked for a retry.
    pub(crate) fn refresh(
        &mut self,
        cx: &mut Context<'_>,
        session: &Session,
        queue: &mut WorkQueue<QueuedEvent>,
    ) {
        let Some(replica) = cx.store.replica(&session.name) else { return };
        let is_recent =
            |(last, time): &(_, Time)| Arc::ptr_eq(last, &replica) && cx.now.time < *time + LOOK_UP_INTERVAL;
        if self.compared.as_ref().is_some_and(is_recent) {
            return;
        }
        let state_of =
            |id: &TxId| session.parked_entry(&replica, id).map_or(ParkedState::Gone, |entry| entry.state);
        let dropped: BTreeSet<TxId> =
            self.queued.extract_if(.., |id| state_of(id) == ParkedState::Gone).collect();
        if !dropped.is_empty() {
            // A simultaneous retry at another peer can still win against the drop.
            remove_reserving(queue, &dropped);
        }
        let listed = || replica.parked.present().map(|(id, _)| *id);
        // The stored list lacks the entries that are still being written, so counting it now would overstate
        // the room.
        if !session.has_unsaved_changes() {
            queue.parking_room =
                PARKED_MAX.saturating_sub(listed().filter(|id| state_of(id) == ParkedState::Parked).count());
        }
        let wanted: Vec<TxId> = listed()
            .filter(|id| state_of(id) == ParkedState::Retrying && !self.queued.contains(id))
            .collect();
        if !wanted.is_empty() && !self.is_looking_up {
            self.is_looking_up = true;
            let purpose = ReadPurpose::Group { generation: session.generation, read: GroupRead::Unparked };
            cx.read(&session.name, LogRead::Ids(wanted), purpose);
        }
        self.compared = Some((replica, cx.now.time));
    }

    /// Queues the transactions that [`Self::refresh`] has asked for, unless they were dropped meanwhile or
    /// are in the queue already.
    pub(crate) fn queue_retries(
        &mut self,
        cx: &Context<'_>,
        session: &Session,
        queue: &mut WorkQueue<QueuedEvent>,
        found: Vec<StoredTransaction>,
    ) {
        self.is_looking_up = false;
        let replica = cx.store.replica(&session.name).unwrap_or_default();
        let unfinished: BTreeSet<TxId> = queue.jobs().filter_map(|job| job.item.id()).collect();
        for stored in found.into_iter().filter(|stored| !unfinished.contains(&stored.envelope.id())) {
            let id = stored.envelope.id();
            let is_wanted =
                session.parked_entry(&replica, &id).is_some_and(|entry| entry.state == ParkedState::Retrying);
            if is_wanted && session.filter.matches(&stored) && self.queued.insert(id) {
                // The cursor has passed this transaction, so it is delivered out of order (`late`). The
                // number of the attempt is set when its batch is sent.
                let event = Event::Transaction { stored, late: true, attempt: 0 };
                let job = Job::new(QueuedEvent::new(&event, &session.filter), JobKind::Unparked);
                queue.retry(job, cx.now.time);
            }
        }
    }

    /// Lets the cursor pass the newly read (`fresh`) transactions whose retry is already in the queue. They
    /// stay on the list until that retry succeeds.
    pub(crate) fn pass_retried(
        &self,
        cx: &mut Context<'_>,
        session: &mut Session,
        fresh: &mut VecDeque<Event>,
    ) {
        if self.queued.is_empty() {
            return;
        }
        let mut runs = Vec::new();
        fresh.retain(|event| match event {
            Event::Transaction { stored, .. } if self.queued.contains(&stored.envelope.id()) => {
                runs.push((stored.position, stored.position));
                false
            }
            _ => true,
        });
        if !runs.is_empty() {
            session.acknowledge_each(&runs);
            session.save(cx, None);
        }
    }

    /// Puts transactions on the list, and lets the cursor pass them.
    pub(crate) fn park(&mut self, cx: &mut Context<'_>, session: &mut Session, jobs: Vec<Job<QueuedEvent>>) {
        for job in jobs {
            let QueuedEvent::Transaction { position, id, private, .. } = job.item else { continue };
            let reason = job.reason.to_string();
            let entry = ParkedEntry {
                changed: cx.now.wall,
                state: ParkedState::Parked,
                attempts: job.failures,
                reason,
                private,
            };
            cx.notify(Notice::Parked(Arc::clone(&session.name), id, entry.clone()));
            session.set_parked(&cx.store.replica(&session.name).unwrap_or_default(), id, entry);
            session.acknowledge_each(&[(position, position)]);
            self.queued.remove(&id);
        }
    }

    /// Takes a processed transaction off the list, if it is there.
    pub(crate) fn unlist(
        &mut self,
        cx: &Context<'_>,
        session: &mut Session,
        replica: &CursorReplica,
        id: TxId,
    ) {
        if let Some(entry) =
            session.parked_entry(replica, &id).filter(|entry| entry.state != ParkedState::Gone)
        {
            let gone = ParkedEntry {
                changed: cx.now.wall,
                state: ParkedState::Gone,
                reason: String::new(),
                ..*entry
            };
            session.set_parked(replica, id, gone);
        }
        self.queued.remove(&id);
    }
}

/// Takes parked or dropped transactions out of the queue. If a worker is running one, its id stays in that
/// worker's `Lease::reserved`, so that an administrator's retry goes to no other worker meanwhile.
pub(crate) fn remove_reserving(
    queue: &mut WorkQueue<QueuedEvent>,
    ids: &BTreeSet<TxId>,
) -> Vec<Job<QueuedEvent>> {
    let removed_id = |job: &Job<QueuedEvent>| job.item.id().filter(|id| ids.contains(id));
    for (_, lease) in queue.leases_mut().filter(|(_, lease)| lease.holder.is_some()) {
        lease.reserved.extend(lease.jobs.iter().filter_map(|(index, job)| Some((*index, removed_id(job)?))));
    }
    queue.remove(|job| removed_id(job).is_some())
}

/// Stores changed entries of a cursor's list of parked transactions, each dated so that it wins against the
/// stored entry.
pub(crate) fn set_parked(
    cx: &mut Context<'_>,
    name: &Arc<str>,
    id: RequestId,
    entries: Vec<(TxId, ParkedEntry)>,
) -> Result<(), CursorError> {
    cx.store.cursor_positions(name)?.ok_or_else(|| CursorError::NotFound(Arc::clone(name)))?;
    let stored = cx.store.replica(name).unwrap_or_default();
    let parked = entries.into_iter().map(|(id, entry)| (id, stored.parked.succeed(&id, entry))).collect();
    let update = CursorReplica { parked, ..CursorReplica::empty(stored.identity) };
    cx.write(name, update.into(), WritePurpose::Progress(Some((id, Reply::Done))));
    Ok(())
}
