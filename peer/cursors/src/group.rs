//! Serves the consumers of one cursor (a subscriber's stored progress) as a consumer group: each consumer
//! takes batches, and each event goes to one consumer.
//!
//! One [`Reader`] reads ahead for all consumers. A consumer *leases* a batch until a deadline, and *settles*
//! it by reporting its results. [`WorkQueue`] decides which events are delivered again, and which are
//! *parked*: put on a dead-letter list. A batch is made of erasures, or else of events that are repeated, or
//! else of *fresh* events, which no consumer has had yet.
//!
//! The group's `Session` records the acknowledgements and stores them in the cursor. An *erasure* is an
//! owner's order to delete the bodies of some private transactions. A *gap* is an event that reports
//! transactions which the subscriber does not get.
//!
//! A *worker* is a consumer that has named itself. [`Workers`] decides how much it gets, and [`Resumption`]
//! lets it keep what it is running after its lease has ended or the cursor has come from another peer.
//!
//! Size: the steps from a request to its batch share the queue, the session and the reader.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::failover::PARKED_MAX;
use sorcha_peer_core::types::{Time, TxId};

use crate::awaited_workers::{AwaitedWorkers, RECONNECT_WAIT, make_entry};
use crate::diagnosis::{Diagnosis, GroupStatus};
use crate::effects::{Context, GroupRead, ReadPurpose};
use crate::error::CursorError;
use crate::event::RequestId;
use crate::lease::{BatchId, BatchResults, Job, JobKind};
use crate::parking::{LOOK_UP_INTERVAL, Parking};
use crate::queued_event::{QueuedEvent, count_fitting, restore_events};
use crate::read_ahead::{ReadAhead, count_room};
use crate::reader::{Event, GapCause, Reader};
use crate::request::{AfterResults, Batch, ConsumerRequest, HeldBatch, Reply, SetAside, Take};
use crate::resumption::Resumption;
use crate::session::Session;
use crate::storage::{LogData, LogRead, is_erased};
use crate::work_queue::WorkQueue;
use crate::workers::{Allowance, CONSUMER_SILENCE, Holdings, Workers, count_holdings};

/// How many events are read to find the transactions of resumed batches. Guess: the largest batch.
const RESUME_READ_AHEAD: usize = 1_000;
/// Erasures in one batch, each with up to 64 KiB of ids.
const BATCH_ERASURES_MAX: usize = 32;
/// The minimum wait before a consumer gets an empty batch, so that a consumer which polls in a loop does not
/// spin.
const WAIT_MIN: Duration = Duration::from_millis(50);
/// The minimum wait while the store is being read, so that the consumer gets the result instead of an empty
/// batch. Guess.
const READ_WAIT: Duration = Duration::from_millis(500);
/// How long a consumer waits for further reads to fill its batch. Guess: a few reads of the store.
const GATHER_WAIT: Duration = Duration::from_millis(10);
/// A group ends after this long without consumers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The idle timeout of a group with failed events, whose attempt counts would be lost. Kubernetes restarts a
/// consumer that keeps crashing only every five minutes.
const FAILING_IDLE_TIMEOUT: Duration = Duration::from_hours(1);

/// A consumer that waits for a batch.
#[derive(Debug)]
struct Waiter {
    id: RequestId,
    take: Take,
    wants_erasures: bool,
    since: Time,
}

/// A leased batch whose transactions are being read again.
#[derive(Debug)]
struct RepeatedBatch {
    /// The request that waits for the batch.
    request: RequestId,
    jobs: Vec<Job<QueuedEvent>>,
}

/// The consumers of one cursor, and the events that they have not acknowledged.
#[derive(Debug)]
pub(crate) struct ConsumerGroup {
    pub(crate) session: Session,
    ahead: ReadAhead,
    queue: WorkQueue<QueuedEvent>,
    parking: Parking,
    workers: Workers,
    awaited: AwaitedWorkers,
    resumption: Resumption,
    waiters: VecDeque<Waiter>,
    /// Requests to resume batches, each with the batches that are lost. They get their reply once the log is
    /// read, so that the results which follow can be stored at once.
    resuming: Vec<(RequestId, Vec<BatchId>)>,
    /// By batch number.
    repeating: BTreeMap<u64, RepeatedBatch>,
    /// When a consumer last sent a request or got a reply.
    last_used: Time,
    /// The last consumer heard from has said that it stops or has cancelled its request, or the leases were
    /// released.
    has_left: bool,
    /// When `advance` has to run next.
    deadline: Option<Time>,
}

impl ConsumerGroup {
    pub(crate) fn new(
        session: Session,
        reader: Reader,
        resumption: Resumption,
        awaited: AwaitedWorkers,
        now: Time,
    ) -> Self {
        let mut queue = WorkQueue::default();
        queue.parking_room = PARKED_MAX;
        Self {
            session,
            ahead: ReadAhead::new(reader),
            queue,
            parking: Parking::default(),
            workers: Workers::default(),
            awaited,
            resumption,
            waiters: VecDeque::new(),
            resuming: Vec::new(),
            repeating: BTreeMap::new(),
            last_used: now,
            has_left: true,
            deadline: None,
        }
    }

    /// Accepts a consumer's request. A request for a batch gets its reply when there are events, or when the
    /// wait ends.
    pub(crate) fn serve(
        &mut self,
        cx: &mut Context<'_>,
        id: RequestId,
        request: ConsumerRequest,
        wants_erasures: bool,
    ) {
        let now = cx.now.time;
        self.last_used = now;
        self.has_left = false;
        match request {
            ConsumerRequest::Take(mut take) => {
                self.queue.policy = take.policy;
                self.ahead.wanted = take.max;
                take.worker.take_if(|worker| !self.workers.register(worker, now));
                if let Some(worker) = &take.worker {
                    self.workers.set_waiting(&worker.name, true, now);
                }
                self.waiters.push_back(Waiter { id, take, wants_erasures, since: now });
            }
            ConsumerRequest::ResumeLeases(take, batches) => {
                let lost = self.resume_leases(&take, batches, now);
                self.resuming.push((id, lost));
            }
        }
        self.advance(cx);
    }

    /// Leases to a worker the batches that it is running. Returns those that it cannot keep.
    fn resume_leases(&mut self, take: &Take, batches: Vec<HeldBatch>, now: Time) -> Vec<BatchId> {
        let is_registered = take.worker.as_ref().is_some_and(|worker| self.workers.register(worker, now));
        let Some(holder) = take.to_holder().filter(|_| is_registered) else {
            return batches.iter().map(|batch| batch.id).collect();
        };
        self.queue.policy = take.policy;
        self.ahead.wanted = RESUME_READ_AHEAD;
        self.awaited.note_arrival(&self.session.name, &holder.name, now);
        self.resumption.resume(&mut self.queue, &holder, batches, take.lease, now)
    }

    /// Forgets a request whose client has gone, and takes back a batch that was being read for it.
    pub(crate) fn cancel(&mut self, cx: &mut Context<'_>, id: RequestId) {
        self.resuming.retain(|(resuming, _)| *resuming != id);
        let index = self.waiters.iter().position(|waiter| waiter.id == id);
        if let Some(waiter) = index.and_then(|index| self.waiters.remove(index)) {
            self.has_left = true;
            if let Some(worker) = &waiter.take.worker {
                self.workers.note_left(&worker.name, cx.now.time);
            }
        }
        for (number, _) in self.repeating.extract_if(.., |_, batch| batch.request == id) {
            self.queue.revoke(number);
        }
        self.advance(cx);
    }

    /// Answers all waiting consumers with an error. The leases stay, so that their consumers can still
    /// acknowledge.
    pub(crate) fn refuse_waiters(&mut self, cx: &mut Context<'_>, error: &CursorError) {
        for (number, batch) in std::mem::take(&mut self.repeating) {
            self.queue.revoke(number);
            cx.reply(batch.request, Err(error.clone()));
        }
        for (id, _) in self.resuming.drain(..) {
            cx.reply(id, Err(error.clone()));
        }
        for waiter in std::mem::take(&mut self.waiters) {
            self.end_wait(&waiter, cx.now.time);
            cx.reply(waiter.id, Err(error.clone()));
        }
        self.ahead.wanted = 0;
        self.deadline = None;
    }

    /// Takes a consumer's results, and replies once they are durable. `reason` is the consumer's explanation
    /// of its failures.
    pub(crate) fn settle(
        &mut self,
        cx: &mut Context<'_>,
        id: RequestId,
        batch: BatchId,
        results: &BatchResults,
        reason: &str,
        then: AfterResults,
    ) {
        self.parking.refresh(cx, &self.session, &mut self.queue);
        let now = cx.now.time;
        let Some(number) = self.resumption.find_lease(&mut self.queue, batch) else {
            return cx.reply(id, Ok(Reply::Settled(false)));
        };
        let lease = self.queue.lease_mut(number).expect("it was just found");
        let worker = lease.holder.as_ref().map(|holder| Arc::clone(&holder.name));
        let reserved = lease.take_reserved_successes(results);
        // A resumed batch has begun earlier than its lease, so its time says nothing.
        let pace = lease.resumed.is_none().then(|| (lease.count_settled(results), now.since(lease.granted)));
        let done = match then {
            AfterResults::Extend(lease) => self.queue.extend(number, results, reason, lease, now),
            AfterResults::Continue | AfterResults::Leave => {
                if let Some(worker) = &worker {
                    self.note_finished(worker, pace);
                }
                self.queue.finish(number, results, reason, now)
            }
        };
        let Some(done) = done else { return cx.reply(id, Ok(Reply::Settled(false))) };
        self.last_used = now;
        self.has_left = then == AfterResults::Leave;
        self.workers.note_results(worker.as_deref(), done.len() + reserved.len(), now);
        self.acknowledge(cx, done);
        self.acknowledge_reserved(cx, &reserved);
        self.parking.park(cx, &mut self.session, self.queue.take_parked());
        // If the session has lost the cursor, the results are still saved, but the consumer learns that its
        // lease has ended.
        let has_lost_rest = matches!(then, AfterResults::Extend(_)) && !self.session.is_current(cx.store);
        self.session.save(cx, Some((id, Reply::Settled(!has_lost_rest))));
        self.advance(cx);
    }

    /// Notes that a worker has ended a batch. `pace` is the number of its results, and the time for them.
    fn note_finished(&mut self, name: &Arc<str>, pace: Option<(usize, Duration)>) {
        if let Some((events, time)) = pace {
            self.workers.note_pace(name, events, time);
        }
        // A request that waits on another connection has counted this batch.
        let waiting = self.waiters.iter_mut().filter_map(|waiter| waiter.take.worker.as_mut());
        for worker in waiting.filter(|worker| worker.name == *name) {
            worker.held = worker.held.saturating_sub(1);
        }
    }

    /// Marks transactions as processed that their worker had only reserved. The caller saves the session.
    fn acknowledge_reserved(&mut self, cx: &mut Context<'_>, ids: &[TxId]) {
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

    /// Marks events as processed in the session. The caller saves the session.
    fn acknowledge(&mut self, cx: &Context<'_>, events: Vec<QueuedEvent>) {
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

    /// Ends all leases without counting a failed attempt, so that their events go to the next consumers.
    pub(crate) fn release(&mut self, cx: &mut Context<'_>) {
        self.resumption.note_release(&self.queue);
        self.queue.release();
        self.has_left = true;
        self.advance(cx);
    }

    /// Parks or drops failing transactions for an administrator.
    pub(crate) fn set_aside(
        &mut self,
        cx: &mut Context<'_>,
        id: RequestId,
        action: SetAside,
        ids: &BTreeSet<TxId>,
    ) {
        self.parking.refresh(cx, &self.session, &mut self.queue);
        let room = if action == SetAside::Park { self.queue.parking_room } else { usize::MAX };
        let chosen: BTreeSet<TxId> = self.failing_ids().filter(|id| ids.contains(id)).take(room).collect();
        let jobs = self.queue.remove(|job| job.item.id().is_some_and(|id| chosen.contains(&id)));
        match action {
            SetAside::Park => {
                self.queue.parking_room -= chosen.len();
                self.parking.park(cx, &mut self.session, jobs);
            }
            SetAside::Drop => self.acknowledge(cx, jobs.into_iter().map(|job| job.item).collect()),
        }
        let reply = Reply::SetAside { count: chosen.len(), remaining: self.failing_ids().count() };
        self.session.save(cx, Some((id, reply)));
        self.advance(cx);
    }

    /// Ends the leases that have expired, and parks the transactions that the queue gives up as a result.
    pub(crate) fn expire(&mut self, cx: &mut Context<'_>) {
        self.parking.refresh(cx, &self.session, &mut self.queue);
        self.queue.expire(cx.now.time);
        let jobs = self.queue.take_parked();
        if !jobs.is_empty() {
            self.parking.park(cx, &mut self.session, jobs);
            self.session.save(cx, None);
        }
    }

    pub(crate) fn finish_read(
        &mut self,
        cx: &mut Context<'_>,
        read: GroupRead,
        result: Result<LogData, StoreFault>,
    ) {
        match (read, result) {
            (GroupRead::Log, result) => self.ahead.finish_read(cx, result),
            (GroupRead::Repeats(number), result) => self.send_repeats(cx, number, result),
            (GroupRead::Unparked, result) => {
                let found = result.map(LogData::into_transactions).unwrap_or_default();
                self.parking.queue_retries(cx, &self.session, &mut self.queue, found);
            }
        }
        self.advance(cx);
    }

    /// Answers the consumers that need not wait any longer, and reads ahead for the next one.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>) {
        if !self.waiters.is_empty() {
            self.expire(cx);
        }
        self.read(cx);
        if !self.ahead.is_reading() {
            for (id, lost) in self.resuming.drain(..) {
                cx.reply(id, Ok(Reply::Resumed { lost }));
            }
        }
        let mut holdings = None;
        for waiter in std::mem::take(&mut self.waiters) {
            let current =
                holdings.get_or_insert_with(|| count_holdings(self.queue.leases().map(|(_, lease)| lease)));
            if self.answer(cx, &waiter, current) {
                holdings = None;
                self.last_used = cx.now.time;
                self.end_wait(&waiter, cx.now.time);
                self.read(cx);
            } else {
                self.waiters.push_back(waiter);
            }
        }
        self.session.save_closed_holes(cx);
        self.deadline = self.find_deadline(cx.now.time);
    }

    fn end_wait(&mut self, waiter: &Waiter, now: Time) {
        if let Some(worker) = &waiter.take.worker {
            self.workers.set_waiting(&worker.name, false, now);
        }
    }

    /// Reads ahead, and takes out what workers are running or have processed, so that no batch gets it.
    fn read(&mut self, cx: &mut Context<'_>) {
        loop {
            self.ahead.fill(cx, &mut self.session, &self.queue);
            let count = self.ahead.fresh.len();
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
            if self.ahead.fresh.len() == count {
                return;
            }
        }
    }

    /// Returns whether the consumer has got its answer, or will get it after a read.
    fn answer(&mut self, cx: &mut Context<'_>, waiter: &Waiter, holdings: &Holdings) -> bool {
        let now = cx.now.time;
        let mut allowance = Allowance::Anything;
        if let Some(worker) = &waiter.take.worker {
            let holding = holdings.get(&worker.name).copied().unwrap_or_default();
            if worker.held > holding.batches {
                cx.reply(waiter.id, Ok(Reply::Batch(Batch { must_resume: true, ..Batch::default() })));
                return true;
            }
            self.awaited.note_arrival(&self.session.name, &worker.name, now);
            allowance =
                self.workers.decide_allowance(&worker.name, holding, self.queue.has_due_suspect(now), now);
        }
        let is_its_turn = allowance != Allowance::Nothing
            && now >= self.awaited.find_end(waiter.take.worker.is_some())
            && (!waiter.take.is_ordered || !self.has_leases());
        if is_its_turn
            && (self.lease_erasures(cx, waiter)
                || self.lease_repeats(cx, waiter, allowance)
                || self.lease_fresh(cx, waiter))
        {
            return true;
        }
        if let Some(fault) = self.ahead.take_fault() {
            cx.reply(waiter.id, Err(fault.into()));
            return true;
        }
        let is_over = now >= self.end_of_wait(waiter);
        if is_over {
            let is_full = count_room(&self.session, &self.queue) == 0;
            let full = if is_full { self.diagnose().explain_full_window(now) } else { None };
            let warning = full.or_else(|| self.diagnose().warning());
            cx.reply(waiter.id, Ok(Reply::Batch(Batch { warning, ..Batch::default() })));
        }
        is_over
    }

    fn end_of_wait(&self, waiter: &Waiter) -> Time {
        let shortest = if self.ahead.is_reading() { READ_WAIT } else { WAIT_MIN };
        waiter.since + waiter.take.wait.max(shortest)
    }

    /// The most transactions that a consumer gets in its next batch. Ordered workers take turns, so they have
    /// nothing to share.
    fn choose_size(&self, cx: &Context<'_>, take: &Take) -> usize {
        let backlog = self.ahead.estimate_backlog(cx.store).saturating_add(self.queue.returned());
        match &take.worker {
            Some(worker) if !take.is_ordered && backlog > 0 => {
                self.workers.choose_size(worker, backlog, cx.now.time).min(take.max)
            }
            _ => take.max,
        }
    }

    /// Leases a batch of erasures, and returns whether there were any. Only a consumer that asks for erasures
    /// gets them, because other consumers would not understand them.
    fn lease_erasures(&mut self, cx: &mut Context<'_>, waiter: &Waiter) -> bool {
        let max = if waiter.wants_erasures { waiter.take.max.min(BATCH_ERASURES_MAX) } else { 0 };
        let erasures = std::iter::from_fn(|| self.ahead.reader.next_erasure(cx.store)).take(max);
        let events = erasures.map(Event::Erasure).collect();
        self.lease_new(cx, waiter, events)
    }

    /// Leases a batch of fresh events. Returns `false` if there are none, or if a read in progress may soon
    /// fill the batch.
    fn lease_fresh(&mut self, cx: &mut Context<'_>, waiter: &Waiter) -> bool {
        self.skip_erased(cx);
        let mut size = self.choose_size(cx, &waiter.take);
        while self.ahead.skip_acknowledged(cx, &mut self.session, size) {
            self.read(cx);
            size = self.choose_size(cx, &waiter.take);
        }
        let is_filling = self.ahead.is_reading() && self.ahead.fresh.len() < size;
        if is_filling && cx.now.time < waiter.since + GATHER_WAIT {
            return false;
        }
        let next = self.ahead.fresh.iter().take(size);
        let fitting = count_fitting(next.map(|event| QueuedEvent::new(event, &self.session.filter)));
        let events = self.ahead.fresh.drain(..fitting).collect();
        self.lease_new(cx, waiter, events)
    }

    /// Acknowledges transactions that were erased after they were read. A gap in their place would stop a
    /// client library.
    fn skip_erased(&mut self, cx: &mut Context<'_>) {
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

    /// Leases and sends events that are delivered for the first time. Returns `false` if `events` is empty.
    fn lease_new(&mut self, cx: &mut Context<'_>, waiter: &Waiter, mut events: Vec<Event>) -> bool {
        if events.is_empty() {
            return false;
        }
        let jobs = events.iter_mut().map(|event| {
            let kind = if let Event::Transaction { attempt, .. } = event {
                *attempt = 1;
                JobKind::Transaction
            } else {
                JobKind::Other
            };
            Job::new(QueuedEvent::new(event, &self.session.filter), kind)
        });
        let number =
            self.queue.grant(jobs.collect(), waiter.take.to_holder(), waiter.take.lease, cx.now.time);
        self.send(cx, waiter.id, number, events);
        true
    }

    /// Leases a batch of events that are due again, and returns whether there were any. The queue does not
    /// keep transactions in memory, so the batch is sent only after they have been read again.
    fn lease_repeats(&mut self, cx: &mut Context<'_>, waiter: &Waiter, allowance: Allowance) -> bool {
        let now = cx.now.time;
        let mut jobs = Vec::new();
        let mut erased = Vec::new();
        while jobs.is_empty() {
            let size = self.choose_size(cx, &waiter.take);
            let suspect = if allowance == Allowance::Anything { self.queue.take_suspect(now) } else { None };
            let due = suspect.map_or_else(|| self.queue.take_repeats(size, now), |suspect| vec![suspect]);
            if due.is_empty() {
                break;
            }
            for job in due {
                match &job.item {
                    QueuedEvent::Transaction { id, private: Some(register), .. }
                        if cx.store.is_erased(*register, id) =>
                    {
                        erased.push(job.item);
                    }
                    QueuedEvent::Other(event)
                        if !waiter.wants_erasures
                            && let Event::Erasure(erasure) = &**event =>
                    {
                        self.ahead.reader.return_erasure(erasure.clone());
                    }
                    _ => jobs.push(job),
                }
            }
        }
        if !erased.is_empty() {
            self.acknowledge(cx, erased);
            self.session.save(cx, None);
        }
        if jobs.is_empty() {
            return false;
        }
        let fitting = count_fitting(jobs.iter().map(|job| job.item.clone()));
        self.queue.give_back(jobs.split_off(fitting));
        let positions = jobs.iter().filter_map(|job| match job.item {
            QueuedEvent::Transaction { position, .. } => Some(position),
            QueuedEvent::Other(_) => None,
        });
        let read = LogRead::Positions(positions.collect::<BTreeSet<_>>().into_iter().collect());
        let number = self.queue.grant(jobs.clone(), waiter.take.to_holder(), waiter.take.lease, cx.now.time);
        self.repeating.insert(number, RepeatedBatch { request: waiter.id, jobs });
        let purpose =
            ReadPurpose::Group { generation: self.session.generation, read: GroupRead::Repeats(number) };
        cx.read(&self.session.name, read, purpose);
        true
    }

    /// Sends a repeated batch once its transactions are read. If the read failed, or a transaction was erased
    /// meanwhile, the lease is revoked and the consumer gets the error or an empty batch.
    fn send_repeats(&mut self, cx: &mut Context<'_>, number: u64, found: Result<LogData, StoreFault>) {
        let Some(RepeatedBatch { request, jobs }) = self.repeating.remove(&number) else { return };
        let reply = match found.map(|found| restore_events(jobs, found, cx.store)) {
            Ok(Some(events)) => return self.send(cx, request, number, events),
            Ok(None) => Ok(Reply::Batch(Batch::default())),
            Err(fault) => Err(CursorError::from(fault)),
        };
        self.queue.revoke(number);
        cx.reply(request, reply);
    }

    fn send(&self, cx: &mut Context<'_>, id: RequestId, number: u64, events: Vec<Event>) {
        let batch = Some(self.resumption.name_batch(number, None));
        let warning = self.diagnose().warning();
        cx.reply(id, Ok(Reply::Batch(Batch { id: batch, events, warning, must_resume: false })));
    }

    /// When `advance` has to run next. `None` while no consumer waits, so a consumer can still extend a lease
    /// that has just run out.
    fn find_deadline(&self, now: Time) -> Option<Time> {
        self.waiters.front()?;
        let mut times = vec![now + LOOK_UP_INTERVAL];
        times.extend(self.ahead.deadline());
        for waiter in &self.waiters {
            times.push(self.end_of_wait(waiter));
            times.push(self.awaited.find_end(waiter.take.worker.is_some()));
            if !self.ahead.fresh.is_empty() {
                times.push(waiter.since + GATHER_WAIT);
            }
        }
        times.extend(self.queue.deadline());
        times.extend(self.queue.next_trial());
        // `advance` has dealt with the times that have passed. Only the end of a lease stays due.
        times.into_iter().filter(|time| *time > now).chain(self.queue.next_expiry()).min()
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        self.deadline
    }

    pub(crate) fn has_leases(&self) -> bool {
        self.queue.leases().any(|(_, lease)| lease.count_open() > 0)
    }

    pub(crate) fn has_waiters(&self) -> bool {
        !self.waiters.is_empty()
    }

    /// Whether a consumer has been heard lately, and has not said that it stops.
    pub(crate) fn has_active_consumer(&self, now: Time) -> bool {
        now.since(self.last_used) < CONSUMER_SILENCE
            && (!self.has_left || self.has_leases() || self.has_waiters())
    }

    /// When the group ends unless a consumer returns; `None` while it has consumers.
    pub(crate) fn idle_until(&self) -> Option<Time> {
        let timeout = if self.queue.retrying() > 0 { FAILING_IDLE_TIMEOUT } else { IDLE_TIMEOUT };
        (!self.has_leases() && !self.has_waiters()).then_some(self.last_used + timeout)
    }

    pub(crate) fn failing_ids(&self) -> impl Iterator<Item = TxId> {
        self.queue.failing().filter_map(|job| job.item.id())
    }

    pub(crate) fn status(&self, now: Time) -> GroupStatus {
        self.diagnose().describe(&self.workers, &self.resumption, now)
    }

    /// The entries of the workers that may be running something when another subscription begins.
    /// `grants_batches`: a worker that holds nothing may still get a batch here.
    pub(crate) fn list_workers(&self, grants_batches: bool, now: Time) -> Vec<u64> {
        let live = self.queue.leases().map(|(_, lease)| lease).filter(|lease| lease.until > now);
        let holdings = count_holdings(live);
        let listed = self.workers.iter().filter(|(name, worker)| {
            let is_working = holdings.contains_key(*name) && now.since(worker.heard) < RECONNECT_WAIT;
            is_working || (grants_batches && worker.is_present(now))
        });
        listed.map(|(name, _)| make_entry(&self.session.name, name)).collect()
    }

    fn diagnose(&self) -> Diagnosis<'_> {
        Diagnosis { session: &self.session, queue: &self.queue }
    }
}
