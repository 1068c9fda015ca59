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

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::failover::PARKED_MAX;
use sorcha_peer_core::types::{Time, TxId};

use crate::diagnosis::{Diagnosis, GroupStatus, LeaseStatus};
use crate::effects::{Context, GroupRead, ReadPurpose};
use crate::error::CursorError;
use crate::event::RequestId;
use crate::parking::{LOOK_UP_INTERVAL, Parking};
use crate::queued_event::{QueuedEvent, count_fitting, restore_events};
use crate::reader::{Event, GapCause, Reader, ReaderOutput};
use crate::request::{AfterResults, Batch, BatchId, Reply, SetAside, Take};
use crate::session::Session;
use crate::storage::{LogData, LogRead, is_erased};
use crate::work_queue::{BatchResults, Job, JobKind, WorkQueue};

/// The limit on events that are read and not acknowledged. A cursor stores the acknowledged positions in the
/// log as *runs* (ranges). In the worst case each such event splits off another run, and the stored cursor
/// has room for 4,096 runs.
const WINDOW: usize = 4_000;
/// The limit on unacknowledged events when those that have used up their attempts are counted too. Guess:
/// consumers retry this many, one by one, within minutes.
const UNFINISHED_MAX: usize = 16_000;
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
/// A consumer that is silent for this long counts as gone. The client libraries send a request at least every
/// 2 s.
const CONSUMER_SILENCE: Duration = Duration::from_secs(4);
/// A group ends after this long without consumers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The idle timeout of a group with failed events, whose attempt counts would be lost. Kubernetes restarts a
/// consumer that keeps crashing only every five minutes.
const FAILING_IDLE_TIMEOUT: Duration = Duration::from_hours(1);

/// A consumer that waits for a batch.
#[derive(Debug, Clone, Copy)]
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

/// What the reader is doing.
#[derive(Debug, PartialEq, Eq)]
enum ReadState {
    /// It waits for room, for new transactions, or until this time.
    Idle(Option<Time>),
    Reading,
    /// The next consumer that would have to wait gets this error, and the read is then tried again.
    Failed(StoreFault),
}

/// The consumers of one cursor, and the events that they have not acknowledged.
#[derive(Debug)]
pub(crate) struct ConsumerGroup {
    pub(crate) session: Session,
    /// The value of [`BatchId::subscription`] in this group's batches. Results with another value are
    /// refused.
    subscription: u64,
    reader: Reader,
    read_state: ReadState,
    /// Events that no consumer has had yet.
    fresh: VecDeque<Event>,
    /// How many fresh events to keep ready: the batch size of the last request.
    read_ahead: usize,
    queue: WorkQueue<QueuedEvent>,
    parking: Parking,
    waiters: VecDeque<Waiter>,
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
    pub(crate) fn new(session: Session, reader: Reader, subscription: u64, now: Time) -> Self {
        let mut queue = WorkQueue::default();
        queue.parking_room = PARKED_MAX;
        Self {
            session,
            subscription,
            reader,
            read_state: ReadState::Idle(None),
            fresh: VecDeque::new(),
            read_ahead: 0,
            queue,
            parking: Parking::default(),
            waiters: VecDeque::new(),
            repeating: BTreeMap::new(),
            last_used: now,
            has_left: true,
            deadline: None,
        }
    }

    /// Accepts a consumer's request for a batch. The reply follows when there are events, or when the wait
    /// ends.
    pub(crate) fn take(&mut self, cx: &mut Context<'_>, id: RequestId, take: Take, wants_erasures: bool) {
        self.queue.policy = take.policy;
        self.read_ahead = take.max;
        self.last_used = cx.now.time;
        self.has_left = false;
        self.waiters.push_back(Waiter { id, take, wants_erasures, since: cx.now.time });
        self.advance(cx);
    }

    /// Forgets a request whose client has gone, and takes back a batch that was being read for it.
    pub(crate) fn cancel(&mut self, cx: &mut Context<'_>, id: RequestId) {
        self.has_left |= self.waiters.iter().any(|waiter| waiter.id == id);
        self.waiters.retain(|waiter| waiter.id != id);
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
        for waiter in self.waiters.drain(..) {
            cx.reply(waiter.id, Err(error.clone()));
        }
        self.read_ahead = 0;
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
        let done = match then {
            // The batch belongs to an earlier subscription or to another peer, so its lease has ended.
            _ if batch.subscription != self.subscription => None,
            AfterResults::Extend(lease) => {
                self.queue.extend(batch.number, results, reason, lease, cx.now.time)
            }
            AfterResults::Continue | AfterResults::Leave => {
                self.queue.finish(batch.number, results, reason, cx.now.time)
            }
        };
        let Some(done) = done else { return cx.reply(id, Ok(Reply::Settled(false))) };
        self.last_used = cx.now.time;
        self.has_left = then == AfterResults::Leave;
        self.acknowledge(cx, done);
        self.parking.park(cx, &mut self.session, self.queue.take_parked());
        // If the session has lost the cursor, the results are still saved, but the consumer learns that its
        // lease has ended.
        let has_lost_rest = matches!(then, AfterResults::Extend(_)) && !self.session.is_current(cx.store);
        self.session.save(cx, Some((id, Reply::Settled(!has_lost_rest))));
        self.advance(cx);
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
            (GroupRead::Log, Ok(data)) => {
                self.reader.handle(cx.now, data, cx.store);
                self.read_state = ReadState::Idle(None);
            }
            (GroupRead::Log, Err(fault)) => self.read_state = ReadState::Failed(fault),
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
        for waiter in std::mem::take(&mut self.waiters) {
            if self.answer(cx, &waiter) {
                self.last_used = cx.now.time;
                self.read(cx);
            } else {
                self.waiters.push_back(waiter);
            }
        }
        self.session.save_closed_holes(cx);
        self.deadline = self.find_deadline(cx.now.time);
    }

    /// Polls the reader until enough fresh events are ready, or the reader has to wait for the store or for
    /// new transactions.
    fn read(&mut self, cx: &mut Context<'_>) {
        let mut wanted = self.read_ahead.min(self.room());
        while matches!(self.read_state, ReadState::Idle(_)) && self.fresh.len() < wanted {
            let held_before = self.session.held_runs();
            let mark = match self.reader.poll_output(cx.now.time, cx.store) {
                // The cursor may have a wider filter by now, whose transactions this reader would skip.
                ReaderOutput::Read(_) if !self.session.is_current(cx.store) => return,
                ReaderOutput::Read(read) => {
                    let purpose =
                        ReadPurpose::Group { generation: self.session.generation, read: GroupRead::Log };
                    self.read_state = ReadState::Reading;
                    return cx.read(&self.session.name, read, purpose);
                }
                ReaderOutput::Wait(until) => {
                    self.read_state = ReadState::Idle(until);
                    return;
                }
                ReaderOutput::Deliver(Event::CaughtUp(_)) => continue,
                ReaderOutput::Deliver(event) => {
                    let mark = event.mark();
                    self.fresh.push_back(event);
                    mark
                }
                ReaderOutput::Record(mark) => Some(mark),
            };
            if let Some(mark) = mark {
                self.session.record(cx, mark).expect("a session has room for more runs than UNFINISHED_MAX");
            }
            // Runs that are held back for an earlier filter count against `room`.
            if self.session.held_runs() != held_before {
                wanted = self.read_ahead.min(self.room());
            }
        }
    }

    /// How many more events may be unacknowledged. Transactions that have used up their attempts count only
    /// as far as they split the acknowledged positions into runs. The cursor can thus reach good transactions
    /// behind a long series of bad ones.
    fn room(&self) -> usize {
        let unfinished = self.queue.unfinished();
        let exhausted = self.queue.exhausted();
        let splits = exhausted.min(self.session.acknowledged().ahead.len());
        // Each run that is held back for an earlier filter of the cursor splits the positions too.
        let used = unfinished - exhausted + splits + self.session.held_runs();
        WINDOW.saturating_sub(used).min(UNFINISHED_MAX.saturating_sub(unfinished))
    }

    /// Returns whether the consumer has got its answer, or will get it after a read.
    fn answer(&mut self, cx: &mut Context<'_>, waiter: &Waiter) -> bool {
        let is_its_turn = !waiter.take.is_ordered || !self.has_leases();
        if is_its_turn
            && (self.lease_erasures(cx, waiter)
                || self.lease_repeats(cx, waiter)
                || self.lease_fresh(cx, waiter))
        {
            return true;
        }
        if let ReadState::Failed(fault) = &self.read_state {
            cx.reply(waiter.id, Err(fault.clone().into()));
            self.read_state = ReadState::Idle(None);
            self.read_ahead = 0;
            return true;
        }
        let is_over = cx.now.time >= self.end_of_wait(waiter);
        if is_over {
            let full = if self.room() == 0 { self.diagnose().explain_full_window(cx.now.time) } else { None };
            let warning = full.or_else(|| self.diagnose().warning());
            cx.reply(waiter.id, Ok(Reply::Batch(Batch { warning, ..Batch::default() })));
        }
        is_over
    }

    fn end_of_wait(&self, waiter: &Waiter) -> Time {
        let shortest = if self.read_state == ReadState::Reading { READ_WAIT } else { WAIT_MIN };
        waiter.since + waiter.take.wait.max(shortest)
    }

    /// Leases a batch of erasures, and returns whether there were any. Only a consumer that asks for erasures
    /// gets them, because other consumers would not understand them.
    fn lease_erasures(&mut self, cx: &mut Context<'_>, waiter: &Waiter) -> bool {
        let max = if waiter.wants_erasures { waiter.take.max.min(BATCH_ERASURES_MAX) } else { 0 };
        let erasures = std::iter::from_fn(|| self.reader.next_erasure(cx.store)).take(max);
        let events = erasures.map(Event::Erasure).collect();
        self.lease_new(cx, waiter, events)
    }

    /// Leases a batch of fresh events. Returns `false` if there are none, or if a read in progress may soon
    /// fill the batch.
    fn lease_fresh(&mut self, cx: &mut Context<'_>, waiter: &Waiter) -> bool {
        self.skip_erased(cx);
        let is_filling = self.read_state == ReadState::Reading && self.fresh.len() < waiter.take.max;
        if is_filling && cx.now.time < waiter.since + GATHER_WAIT {
            return false;
        }
        let next = self
            .fresh
            .iter()
            .take(waiter.take.max)
            .map(|event| QueuedEvent::new(event, &self.session.filter));
        let events = self.fresh.drain(..count_fitting(next)).collect();
        self.lease_new(cx, waiter, events)
    }

    /// Acknowledges transactions that were erased after they were read. A gap in their place would stop a
    /// client library.
    fn skip_erased(&mut self, cx: &mut Context<'_>) {
        let store = cx.store;
        let is_gone =
            |event: &Event| matches!(event, Event::Transaction { stored, .. } if is_erased(store, stored));
        if self.fresh.iter().any(is_gone) {
            let (erased, rest): (VecDeque<Event>, VecDeque<Event>) = self.fresh.drain(..).partition(is_gone);
            self.fresh = rest;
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
        let number = self.queue.grant(jobs.collect(), waiter.take.lease, cx.now.time);
        self.send(cx, waiter.id, number, events);
        true
    }

    /// Leases a batch of events that are due again, and returns whether there were any. The queue does not
    /// keep transactions in memory, so the batch is sent only after they have been read again.
    fn lease_repeats(&mut self, cx: &mut Context<'_>, waiter: &Waiter) -> bool {
        let mut jobs = Vec::new();
        let mut erased = Vec::new();
        while jobs.is_empty() {
            let due = self.queue.take_repeats(waiter.take.max, cx.now.time);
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
                        self.reader.return_erasure(erasure.clone());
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
        let number = self.queue.grant(jobs.clone(), waiter.take.lease, cx.now.time);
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
        let batch = BatchId { subscription: self.subscription, number };
        cx.reply(id, Ok(Reply::Batch(Batch { id: Some(batch), events, warning: self.diagnose().warning() })));
    }

    /// When `advance` has to run next. `None` while no consumer waits, so a consumer can still extend a lease
    /// that has just run out.
    fn find_deadline(&self, now: Time) -> Option<Time> {
        self.waiters.front()?;
        let mut times = vec![now + LOOK_UP_INTERVAL];
        if let ReadState::Idle(until) = self.read_state {
            times.extend(until);
        }
        for waiter in &self.waiters {
            times.push(self.end_of_wait(waiter));
            if !self.fresh.is_empty() {
                times.push(waiter.since + GATHER_WAIT);
            }
        }
        times.extend(self.queue.deadline());
        // `advance` has dealt with the times that have passed. Only the end of a lease stays due.
        times.into_iter().filter(|time| *time > now).chain(self.queue.next_expiry()).min()
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        self.deadline
    }

    pub(crate) fn has_leases(&self) -> bool {
        self.queue.leased() > 0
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
        let leases =
            self.queue.leases().filter(|(_, lease)| lease.until > now).map(|(number, lease)| LeaseStatus {
                batch: BatchId { subscription: self.subscription, number },
                events: lease.jobs.len(),
                age: now.since(lease.granted),
                expires_in: lease.until.since(now),
            });
        GroupStatus {
            leases: leases.collect(),
            retrying: self.queue.retrying(),
            stuck: self.diagnose().explain_stuck(),
        }
    }

    fn diagnose(&self) -> Diagnosis<'_> {
        Diagnosis { session: &self.session, queue: &self.queue }
    }
}
