//! Serves the consumers of one cursor as a consumer group: each consumer takes batches, and each event goes
//! to one consumer.
//!
//! [`ConsumerGroup::serve`] queues a request for a batch as a [`Waiter`], and [`ConsumerGroup::advance`]
//! answers the waiters in turn. The consumer then *settles* its batch by reporting its results.
//! [`BatchSender`] makes the batches, from the events in [`PendingEvents`].
//!
//! [`Workers`] decides how much a worker gets, and [`Resumption`] lets the worker keep what it is running
//! after its lease has ended or the cursor has come from another peer.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::types::{Time, TxId};

use crate::awaited_workers::{AwaitedWorkers, RECONNECT_WAIT, make_entry};
use crate::batch_sender::{BatchSender, GATHER_WAIT, Waiter};
use crate::diagnosis::GroupStatus;
use crate::effects::{Context, GroupRead};
use crate::error::CursorError;
use crate::event::RequestId;
use crate::expiry_log::ExpiryLog;
use crate::lease::{BatchId, BatchResults};
use crate::limits::fails_over;
use crate::parking::LOOK_UP_INTERVAL;
use crate::pending_events::PendingEvents;
use crate::read_ahead::count_room;
use crate::reader::Reader;
use crate::refusals::Refusals;
use crate::request::{AfterResults, Batch, ConsumerRequest, HeldBatch, Reply, SetAside, Take};
use crate::resumption::Resumption;
use crate::session::Session;
use crate::storage::LogData;
use crate::workers::{Allowance, CONSUMER_SILENCE, Holdings, Workers, count_holdings};

/// How many events are read to find the transactions of resumed batches. Guess: the largest batch.
const RESUME_READ_AHEAD: usize = 1_000;
/// The minimum wait before a consumer gets an empty batch, so that a consumer which polls in a loop does not
/// spin.
const WAIT_MIN: Duration = Duration::from_millis(50);
/// The minimum wait of a worker that runs a suspect.
const TRIAL_WAIT_MIN: Duration = Duration::from_millis(1);
/// The minimum wait while the store is being read, so that the consumer gets the result instead of an empty
/// batch. Guess.
const READ_WAIT: Duration = Duration::from_millis(500);
/// A group ends after this long without consumers.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The idle timeout of a group with failed events, whose attempt counts would be lost. Kubernetes restarts a
/// consumer that keeps crashing only every five minutes.
const FAILING_IDLE_TIMEOUT: Duration = Duration::from_hours(1);

#[derive(Debug)]
pub(crate) struct ConsumerGroup {
    pub(crate) pending: PendingEvents,
    pub(crate) refusals: Refusals,
    expiry_log: ExpiryLog,
    sender: BatchSender,
    workers: Workers,
    awaited: AwaitedWorkers,
    waiters: VecDeque<Waiter>,
    /// Requests to resume batches, each with the batches that its worker cannot keep. The reply waits until
    /// the log is read, so that the worker's next results can be stored at once.
    resuming: Vec<(RequestId, Vec<BatchId>)>,
    /// When a consumer last sent a request or got a reply.
    last_used: Time,
    /// The last consumer heard has stopped or cancelled its request, or the leases were released.
    has_left: bool,
    /// When the waiting consumers next need `advance`.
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
        Self {
            pending: PendingEvents::new(session, reader, resumption),
            refusals: Refusals::default(),
            expiry_log: ExpiryLog::default(),
            sender: BatchSender::default(),
            workers: Workers::default(),
            awaited,
            waiters: VecDeque::new(),
            resuming: Vec::new(),
            last_used: now,
            has_left: true,
            deadline: None,
        }
    }

    pub(crate) fn session(&self) -> &Session {
        &self.pending.session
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
                self.pending.queue.policy = take.policy;
                self.pending.ahead.wanted = take.max;
                // If there is no room for another worker, the consumer is served as an anonymous one.
                take.worker.take_if(|worker| !self.workers.register(worker, now));
                if let Some(worker) = &take.worker {
                    self.workers.set_waiting(&worker.name, true, now);
                }
                let trial =
                    take.worker.as_ref().and_then(|worker| self.pending.queue.find_trial(&worker.name));
                let trial_age = trial.map(|lease| now.since(lease.granted));
                self.waiters.push_back(Waiter { id, take, wants_erasures, since: now, trial_age });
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
        self.pending.queue.policy = take.policy;
        self.pending.ahead.wanted = RESUME_READ_AHEAD;
        self.awaited.note_arrival(&self.pending.session.name, &holder.name, now);
        self.pending.resumption.resume(&mut self.pending.queue, &holder, batches, take.lease, now)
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
        self.sender.cancel(&mut self.pending.queue, id);
        self.advance(cx);
    }

    /// Answers all waiting consumers with an error. The leases stay, so that their consumers can still
    /// acknowledge.
    pub(crate) fn refuse_waiters(&mut self, cx: &mut Context<'_>, error: &CursorError) {
        self.sender.refuse_all(cx, &mut self.pending.queue, error);
        for (id, _) in self.resuming.drain(..) {
            cx.reply(id, Err(error.clone()));
        }
        for waiter in std::mem::take(&mut self.waiters) {
            self.end_wait(&waiter, cx.now.time);
            cx.reply(waiter.id, Err(error.clone()));
        }
        self.pending.ahead.wanted = 0;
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
        self.pending.refresh_parked(cx);
        let now = cx.now.time;
        let Some(number) = self.pending.resumption.find_lease(&mut self.pending.queue, batch) else {
            return cx.reply(id, Ok(Reply::Settled(false)));
        };
        let lease = self.pending.queue.lease_mut(number).expect("it was just found");
        let worker = lease.holder.as_ref().map(|holder| Arc::clone(&holder.name));
        // Successes of transactions that the worker has resumed, but whose jobs are not in its lease.
        let reserved = lease.take_reserved_successes(results);
        // A resumed batch has begun earlier than its lease, so it does not show the worker's speed.
        let pace = lease.resumed.is_none().then(|| (lease.count_settled(results), now.since(lease.granted)));
        let done = match then {
            AfterResults::Extend(lease) => self.pending.queue.extend(number, results, reason, lease, now),
            AfterResults::Continue | AfterResults::Leave => {
                if let Some(worker) = &worker {
                    self.note_finished(worker, pace);
                }
                self.pending.queue.finish(number, results, reason, now)
            }
        };
        let Some(done) = done else { return cx.reply(id, Ok(Reply::Settled(false))) };
        self.last_used = now;
        self.has_left = then == AfterResults::Leave;
        self.workers.note_results(worker.as_deref(), done.len() + reserved.len(), now);
        self.pending.acknowledge(cx, done);
        self.pending.acknowledge_reserved(cx, &reserved);
        self.pending.park_given_up(cx);
        // If the session has lost the cursor, the results are still saved, but the consumer learns that its
        // lease has ended.
        let has_lost_rest =
            matches!(then, AfterResults::Extend(_)) && !self.pending.session.is_current(cx.store);
        self.pending.session.save(cx, Some((id, Reply::Settled(!has_lost_rest))));
        self.advance(cx);
    }

    /// Notes that a worker has ended a batch. `pace` is the number of its results, and the time for them.
    fn note_finished(&mut self, name: &Arc<str>, pace: Option<(usize, Duration)>) {
        if let Some((events, time)) = pace {
            self.workers.note_pace(name, events, time);
        }
        // A waiting request of the same worker still counts this batch among those that it holds.
        let waiting = self.waiters.iter_mut().filter_map(|waiter| waiter.take.worker.as_mut());
        for worker in waiting.filter(|worker| worker.name == *name) {
            worker.held = worker.held.saturating_sub(1);
        }
    }

    /// Ends all leases without counting a failed attempt, so that their events go to the next consumers.
    pub(crate) fn release(&mut self, cx: &mut Context<'_>) {
        self.pending.resumption.note_release(&self.pending.queue);
        self.pending.queue.release();
        self.has_left = true;
        self.advance(cx);
    }

    pub(crate) fn set_aside(
        &mut self,
        cx: &mut Context<'_>,
        id: RequestId,
        action: SetAside,
        ids: &BTreeSet<TxId>,
    ) {
        self.pending.set_aside(cx, id, action, ids);
        self.advance(cx);
    }

    pub(crate) fn finish_read(
        &mut self,
        cx: &mut Context<'_>,
        read: GroupRead,
        result: Result<LogData, StoreFault>,
    ) {
        match (read, result) {
            (GroupRead::Log, result) => self.pending.ahead.finish_read(cx, result),
            (GroupRead::Repeats(number), result) => {
                self.sender.send_repeats(cx, &mut self.pending, number, result);
            }
            (GroupRead::Unparked, result) => self.pending.queue_retries(cx, result.ok()),
            (GroupRead::Processed, result) => self.pending.share_successes(cx, result.ok()),
        }
        self.advance(cx);
    }

    /// Answers the consumers that need not wait any longer, and reads ahead for the next one.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>) {
        if !self.waiters.is_empty() {
            self.expire(cx);
        }
        self.pending.read(cx);
        if !self.pending.ahead.is_reading() {
            for (id, lost) in self.resuming.drain(..) {
                cx.reply(id, Ok(Reply::Resumed { lost }));
            }
        }
        let mut holdings = None;
        for waiter in std::mem::take(&mut self.waiters) {
            let current = holdings
                .get_or_insert_with(|| count_holdings(self.pending.queue.leases().map(|(_, lease)| lease)));
            if self.answer(cx, &waiter, current) {
                holdings = None;
                self.last_used = cx.now.time;
                self.end_wait(&waiter, cx.now.time);
                self.pending.read(cx);
            } else {
                self.waiters.push_back(waiter);
            }
        }
        self.pending.session.save_closed_holes(cx);
        self.deadline = self.find_deadline(cx.now.time);
    }

    /// Ends the leases that have expired, and notes which workers had them. Once the group has lost the
    /// cursor, an expiry is no failure, because the workers renew their leases at the next server.
    pub(crate) fn expire(&mut self, cx: &mut Context<'_>) {
        let now = cx.now.time;
        let expired = self.pending.queue.leases().filter(|(_, lease)| lease.until <= now);
        if !self.pending.session.is_current(cx.store) {
            for number in expired.map(|(number, _)| number).collect::<Vec<_>>() {
                self.pending.queue.revoke(number);
            }
            return;
        }
        for (_, lease) in expired.filter(|(_, lease)| lease.count_open() > 0) {
            let Some(holder) = &lease.holder else { continue };
            self.workers.note_expiry(&holder.name, lease.until);
            let cursor = &self.pending.session.name;
            if let Some(notice) = self.expiry_log.note(cursor, &holder.name, lease.count_open(), now) {
                cx.notify(notice);
            }
        }
        self.pending.expire(cx);
    }

    fn end_wait(&mut self, waiter: &Waiter, now: Time) {
        if let Some(worker) = &waiter.take.worker {
            self.workers.set_waiting(&worker.name, false, now);
        }
    }

    /// Tries to answer a waiting consumer. A worker that holds a batch which this peer does not know is told
    /// to resume it. Otherwise the consumer gets the first that applies: a batch if it is its turn, the error
    /// of a failed read, or an empty batch if its wait is over. Returns whether the consumer has got its
    /// answer, or will get it after a read.
    fn answer(&mut self, cx: &mut Context<'_>, waiter: &Waiter, holdings: &Holdings) -> bool {
        let now = cx.now.time;
        let mut allowance = Allowance::Anything;
        if let Some(worker) = &waiter.take.worker {
            let holding = holdings.get(&worker.name).copied().unwrap_or_default();
            if worker.held > holding.batches {
                cx.reply(waiter.id, Ok(Reply::Batch(Batch { must_resume: true, ..Batch::default() })));
                return true;
            }
            self.awaited.note_arrival(&self.pending.session.name, &worker.name, now);
            allowance = self.workers.decide_allowance(
                &worker.name,
                holding,
                self.pending.queue.has_due_suspect(now),
                now,
            );
        }
        let is_its_turn = allowance != Allowance::Nothing
            && now >= self.awaited.find_end(waiter.take.worker.is_some())
            && (!waiter.take.is_ordered || !self.pending.has_leases());
        if is_its_turn && self.sender.lease_next(cx, &mut self.pending, &self.workers, waiter, allowance) {
            return true;
        }
        if let Some(fault) = self.pending.ahead.take_fault() {
            cx.reply(waiter.id, Err(fault.into()));
            return true;
        }
        let is_over = now >= self.end_of_wait(waiter);
        if is_over {
            let is_full = count_room(&self.pending.session, &self.pending.queue) == 0;
            let full = if is_full { self.pending.diagnose().explain_full_window(now) } else { None };
            let warning = full.or_else(|| self.pending.diagnose().warning());
            cx.reply(waiter.id, Ok(Reply::Batch(Batch { warning, ..Batch::default() })));
        }
        is_over
    }

    /// When a consumer gets an empty batch.
    ///
    /// A worker that runs a suspect gets nothing until it reports the result, and its waiting request
    /// occupies the connection for that report. So the request waits only as long as the suspect has run.
    /// The waits double, so that a slow suspect causes few requests.
    fn end_of_wait(&self, waiter: &Waiter) -> Time {
        let shortest = if self.pending.ahead.is_reading() { READ_WAIT } else { WAIT_MIN };
        let wait = waiter.take.wait.max(shortest);
        waiter.since + waiter.trial_age.map_or(wait, |age| age.max(TRIAL_WAIT_MIN).min(wait))
    }

    /// When the waiting consumers next need `advance`. `None` while none waits, so a consumer can still
    /// extend a lease that has just run out.
    fn find_deadline(&self, now: Time) -> Option<Time> {
        self.waiters.front()?;
        let mut times = vec![now + LOOK_UP_INTERVAL];
        times.extend(self.pending.ahead.deadline());
        for waiter in &self.waiters {
            times.push(self.end_of_wait(waiter));
            times.push(self.awaited.find_end(waiter.take.worker.is_some()));
            if !self.pending.ahead.fresh.is_empty() {
                times.push(waiter.since + GATHER_WAIT);
            }
        }
        times.extend(self.pending.queue.deadline());
        times.extend(self.pending.queue.next_trial());
        // `advance` has dealt with the times that have passed. Only the end of a lease stays due.
        times.into_iter().filter(|time| *time > now).chain(self.pending.queue.next_expiry()).min()
    }

    /// When `advance` has to run next. Even without waiters, it must store the successes of resumed batches.
    pub(crate) fn deadline(&self) -> Option<Time> {
        let look_up = self.pending.resumption.next_look_up().filter(|_| fails_over(&self.session().name));
        self.deadline.into_iter().chain(look_up).min()
    }

    pub(crate) fn has_waiters(&self) -> bool {
        !self.waiters.is_empty()
    }

    /// Whether a consumer has been heard lately, and has not said that it stops.
    pub(crate) fn has_active_consumer(&self, now: Time) -> bool {
        now.since(self.last_used) < CONSUMER_SILENCE
            && (!self.has_left || self.pending.has_leases() || self.has_waiters())
    }

    /// When the group ends unless a consumer returns; `None` while it has consumers.
    pub(crate) fn idle_until(&self) -> Option<Time> {
        let timeout = if self.pending.queue.retrying() > 0 { FAILING_IDLE_TIMEOUT } else { IDLE_TIMEOUT };
        (!self.pending.has_leases() && !self.has_waiters()).then_some(self.last_used + timeout)
    }

    pub(crate) fn status(&self, now: Time) -> GroupStatus {
        let silence = if self.has_waiters() { Duration::ZERO } else { now.since(self.last_used) };
        self.pending.diagnose().describe(
            &self.workers,
            &self.refusals,
            &self.pending.resumption,
            silence,
            now,
        )
    }

    /// The workers for which the cursor's next subscription must wait, as hashes from [`make_entry`].
    /// `accepts_workers`: this peer still gives out batches, so a worker that holds nothing may get one.
    pub(crate) fn list_workers(&self, cx: &Context<'_>, accepts_workers: bool) -> Vec<u64> {
        let now = cx.now.time;
        let has_cursor = self.session().is_current(cx.store);
        let grants_batches = accepts_workers && has_cursor;
        // Once the cursor is at another keeper, a lease here runs out even if its worker is alive.
        let leases = self.pending.queue.leases().map(|(_, lease)| lease);
        let holdings = count_holdings(leases.filter(|lease| lease.until > now || !has_cursor));
        let listed = self.workers.iter().filter(|(name, worker)| {
            let is_working = holdings.contains_key(*name) && now.since(worker.heard) < RECONNECT_WAIT;
            is_working || (grants_batches && worker.is_present(now))
        });
        listed.map(|(name, _)| make_entry(&self.pending.session.name, name)).collect()
    }
}
