//! Holds the events of a cursor from their reading until they are acknowledged or parked.
//!
//! An event first waits in `ReadAhead`, and is in the [`WorkQueue`] once a consumer has got it. The
//! [`Session`] records the acknowledgements and stores them in the cursor. After a failover or an expired
//! lease, a worker *reserves* the transactions that it is still running (see [`Resumption`]). It may thus
//! process a transaction before this peer has read it.

use std::collections::{BTreeSet, VecDeque};

use sorcha_peer_core::sequence::Numbered;
use sorcha_peer_core::types::TxId;

use crate::diagnosis::Diagnosis;
use crate::effects::{Context, GroupRead, ReadPurpose};
use crate::event::RequestId;
use crate::failover::PARKED_MAX;
use crate::limits::fails_over;
use crate::parking::{Parking, remove_reserving};
use crate::queued_event::QueuedEvent;
use crate::read_ahead::ReadAhead;
use crate::reader::{Event, GapCause, Reader};
use crate::request::{Reply, SetAside};
use crate::resumption::Resumption;
use crate::session::Session;
use crate::storage::{LogData, LogRead, is_erased};
use crate::work_queue::WorkQueue;

#[derive(Debug)]
pub(crate) struct PendingEvents {
    pub(crate) session: Session,
    pub(crate) ahead: ReadAhead,
    pub(crate) queue: WorkQueue<QueuedEvent>,
    pub(crate) resumption: Resumption,
    parking: Parking,
}

impl PendingEvents {
    pub(crate) fn new(session: Session, reader: Reader, resumption: Resumption) -> Self {
        let mut queue = WorkQueue::default();
        queue.parking_room = PARKED_MAX;
        Self { session, ahead: ReadAhead::new(reader), queue, resumption, parking: Parking::default() }
    }

    /// Reads ahead, and takes out what workers are running or have processed, so that no batch gets it.
    pub(crate) fn read(&mut self, cx: &mut Context<'_>) {
        loop {
            self.ahead.fill(cx, &mut self.session, &self.queue);
            let read_count = self.ahead.fresh.len();
            self.parking.pass_retried(cx, &mut self.session, &mut self.ahead.fresh);
            let processed = self.resumption.match_jobs(
                &mut self.queue,
                &mut self.ahead.fresh,
                &self.session.filter,
                cx.now.time,
            );
            if !processed.is_empty() {
                self.acknowledge(cx, processed);
                self.session.save(cx, None);
            }
            let has_kept_all = self.ahead.fresh.len() == read_count;
            if has_kept_all {
                break;
            }
        }
        // Looks up the processed transactions that the reader has not reached, for `share_successes`.
        let ids = self.resumption.take_look_ups(cx.now.time);
        if !ids.is_empty() && fails_over(&self.session.name) {
            let purpose =
                ReadPurpose::Group { generation: self.session.generation, read: GroupRead::Processed };
            cx.read(&self.session.name, LogRead::Ids(ids), purpose);
        }
    }

    /// Stores the sequence numbers of transactions that a worker has processed before the reader has reached
    /// them, so that the other keepers learn of them. `found` is `None` if the read has failed.
    pub(crate) fn share_successes(&mut self, cx: &mut Context<'_>, found: Option<LogData>) {
        let mut numbers = Vec::new();
        for stored in found.map_or_default(LogData::into_transactions) {
            self.resumption.note_found(stored.envelope.id());
            if self.session.filter.matches(&stored) {
                numbers.push(Numbered::new(stored.position, stored.envelope.header(), cx.store.is_partial()));
            }
        }
        if !numbers.is_empty() {
            self.session.acknowledge_numbers(numbers.into_iter().collect());
            self.session.save(cx, None);
        }
    }

    /// Acknowledges transactions that were erased after they were read. A gap in their place would stop a
    /// client library.
    pub(crate) fn skip_erased(&mut self, cx: &mut Context<'_>) {
        let store = cx.store;
        let is_gone =
            |event: &Event| matches!(event, Event::Transaction { stored, .. } if is_erased(store, stored));
        if self.ahead.fresh.iter().any(is_gone) {
            let (erased, rest): (VecDeque<Event>, VecDeque<Event>) =
                self.ahead.fresh.drain(..).partition(is_gone);
            self.ahead.fresh = rest;
            self.acknowledge(
                cx,
                erased.iter().map(|event| QueuedEvent::new(event, &self.session.filter)).collect(),
            );
            self.session.save(cx, None);
            self.read(cx);
        }
    }

    /// Marks events as processed in the session. The caller saves the session.
    pub(crate) fn acknowledge(&mut self, cx: &Context<'_>, events: Vec<QueuedEvent>) {
        let replica = cx.store.replica(&self.session.name).unwrap_or_default();
        for event in events {
            match event {
                QueuedEvent::Transaction { position, id, .. } => {
                    self.parking.unlist(cx, &mut self.session, &replica, id);
                    self.session.acknowledge_each(&[(position, position)]);
                }
                QueuedEvent::Other(event) => match *event {
                    Event::Gap(run, GapCause::Removed) => self.session.acknowledge_each(&[run]),
                    // This gap has no positions. The cursor only records that the subscriber knows of it.
                    Event::Gap(_, GapCause::OtherFilter) => self.session.acknowledge_filter_gap(),
                    _ => {}
                },
            }
        }
    }

    /// Marks transactions as processed that their worker had only reserved. The caller saves the session.
    pub(crate) fn acknowledge_reserved(&mut self, cx: &mut Context<'_>, ids: &[TxId]) {
        if ids.is_empty() {
            return;
        }
        let processed = self.resumption.accept_successes(&mut self.queue, ids, cx.now.time);
        self.acknowledge(cx, processed);
        self.read(cx);
        // The end of the worker's earlier lease may have parked them.
        let replica = cx.store.replica(&self.session.name).unwrap_or_default();
        for id in ids {
            self.parking.unlist(cx, &mut self.session, &replica, *id);
        }
    }

    /// Updates the queue from the stored list of parked transactions. Call this before failures are counted.
    pub(crate) fn refresh_parked(&mut self, cx: &mut Context<'_>) {
        self.parking.refresh(cx, &self.session, &mut self.queue);
    }

    /// Queues the parked transactions that were read for a retry.
    pub(crate) fn queue_retries(&mut self, cx: &Context<'_>, found: Option<LogData>) {
        let found = found.map_or_default(LogData::into_transactions);
        self.parking.queue_retries(cx, &self.session, &mut self.queue, found);
    }

    /// Parks the transactions that the queue has given up. The caller saves the session.
    pub(crate) fn park_given_up(&mut self, cx: &mut Context<'_>) {
        self.parking.park(cx, &mut self.session, self.queue.take_parked());
    }

    /// Ends the leases that have expired, and parks the transactions that the queue gives up as a result.
    pub(crate) fn expire(&mut self, cx: &mut Context<'_>) {
        self.refresh_parked(cx);
        self.queue.expire(cx.now.time);
        let jobs = self.queue.take_parked();
        if !jobs.is_empty() {
            self.parking.park(cx, &mut self.session, jobs);
            self.session.save(cx, None);
        }
    }

    /// Parks or drops failing transactions for an administrator.
    pub(crate) fn set_aside(
        &mut self,
        cx: &mut Context<'_>,
        id: RequestId,
        action: SetAside,
        ids: &BTreeSet<TxId>,
    ) {
        self.refresh_parked(cx);
        let room = if action == SetAside::Park { self.queue.parking_room } else { usize::MAX };
        let chosen: BTreeSet<TxId> = self.failing_ids().filter(|id| ids.contains(id)).take(room).collect();
        match action {
            SetAside::Park => {
                let jobs = remove_reserving(&mut self.queue, &chosen);
                self.queue.parking_room -= chosen.len();
                self.parking.park(cx, &mut self.session, jobs);
            }
            SetAside::Drop => {
                let jobs = self.queue.remove(|job| job.item.id().is_some_and(|id| chosen.contains(&id)));
                self.acknowledge(cx, jobs.into_iter().map(|job| job.item).collect());
            }
        }
        let reply = Reply::SetAside { count: chosen.len(), remaining: self.failing_ids().count() };
        self.session.save(cx, Some((id, reply)));
    }

    pub(crate) fn has_leases(&self) -> bool {
        self.queue.leases().any(|(_, lease)| lease.count_open() > 0)
    }

    pub(crate) fn failing_ids(&self) -> impl Iterator<Item = TxId> {
        self.queue.failing().filter_map(|job| job.item.id())
    }

    pub(crate) fn diagnose(&self) -> Diagnosis<'_> {
        Diagnosis { session: &self.session, queue: &self.queue }
    }
}
