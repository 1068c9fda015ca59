//! Puts together the next batch for a consumer of a cursor, leases it to the consumer, and sends it.
//!
//! A batch has one kind of content. The first choice is erasures. The second is *repeats*: events that were
//! delivered before and are due again. The third is *fresh* events, which no consumer has had yet. A suspect
//! is repeated alone, in a trial (see `work_queue`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::types::Time;

use crate::effects::{Context, GroupRead, ReadPurpose};
use crate::error::CursorError;
use crate::event::RequestId;
use crate::lease::{Job, JobKind};
use crate::pending_events::PendingEvents;
use crate::queued_event::{QueuedEvent, count_fitting, restore_events};
use crate::reader::Event;
use crate::request::{Batch, Reply, Take};
use crate::storage::{LogData, LogRead};
use crate::work_queue::WorkQueue;
use crate::workers::{Allowance, Workers};

/// Erasures in one batch, each with up to 64 KiB of ids.
const BATCH_ERASURES_MAX: usize = 32;
/// How long a consumer waits for further reads to fill its batch. Guess: a few reads of the store.
pub(crate) const GATHER_WAIT: Duration = Duration::from_millis(10);

/// A consumer that waits for a batch.
#[derive(Debug)]
pub(crate) struct Waiter {
    pub(crate) id: RequestId,
    pub(crate) take: Take,
    pub(crate) wants_erasures: bool,
    pub(crate) since: Time,
    /// How long the worker's trial of a suspect had lasted at `since`; `None` if it had no trial. The worker
    /// needs its connection to report the result, so this age limits how long the request waits.
    pub(crate) trial_age: Option<Duration>,
}

/// A leased batch whose transactions are being read again.
#[derive(Debug)]
struct RepeatedBatch {
    /// The request that waits for the batch.
    request: RequestId,
    jobs: Vec<Job<QueuedEvent>>,
}

/// Sends the batches of one cursor.
#[derive(Debug, Default)]
pub(crate) struct BatchSender {
    /// The batches that are leased and not sent yet, by number.
    repeating: BTreeMap<u64, RepeatedBatch>,
}

impl BatchSender {
    /// Leases the next batch to a consumer, and sends it now or after a read. Returns `false` if no batch is
    /// ready.
    ///
    /// The batch may be a suspect only if `allowance` is `Anything`.
    pub(crate) fn lease_next(
        &mut self,
        cx: &mut Context<'_>,
        pending: &mut PendingEvents,
        workers: &Workers,
        waiter: &Waiter,
        allowance: Allowance,
    ) -> bool {
        lease_erasures(cx, pending, waiter)
            || self.lease_repeats(cx, pending, workers, waiter, allowance)
            || lease_fresh(cx, pending, workers, waiter)
    }

    /// Leases a batch of events that are due again, and returns whether there were any. The queue does not
    /// keep transactions in memory, so the batch is sent only after they have been read again.
    fn lease_repeats(
        &mut self,
        cx: &mut Context<'_>,
        pending: &mut PendingEvents,
        workers: &Workers,
        waiter: &Waiter,
        allowance: Allowance,
    ) -> bool {
        let now = cx.now.time;
        let mut jobs = Vec::new();
        let mut erased = Vec::new();
        // Erased transactions are acknowledged instead of repeated, and an erasure that this consumer does
        // not want goes back to the reader. If that leaves nothing to send, take the next events.
        while jobs.is_empty() {
            let size = choose_size(cx, pending, workers, &waiter.take);
            let suspect =
                if allowance == Allowance::Anything { pending.queue.take_suspect(now) } else { None };
            let due = suspect.map_or_else(|| pending.queue.take_repeats(size, now), |suspect| vec![suspect]);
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
                        pending.ahead.reader.return_erasure(erasure.clone());
                    }
                    _ => jobs.push(job),
                }
            }
        }
        if !erased.is_empty() {
            pending.acknowledge(cx, erased);
            pending.session.save(cx, None);
        }
        if jobs.is_empty() {
            return false;
        }
        let fitting = count_fitting(jobs.iter().map(|job| job.item.clone()));
        pending.queue.give_back(jobs.split_off(fitting));
        let positions = jobs.iter().filter_map(|job| match job.item {
            QueuedEvent::Transaction { position, .. } => Some(position),
            QueuedEvent::Other(_) => None,
        });
        let read = LogRead::Positions(positions.collect::<BTreeSet<_>>().into_iter().collect());
        let number =
            pending.queue.grant(jobs.clone(), waiter.take.to_holder(), waiter.take.lease, cx.now.time);
        self.repeating.insert(number, RepeatedBatch { request: waiter.id, jobs });
        let purpose =
            ReadPurpose::Group { generation: pending.session.generation, read: GroupRead::Repeats(number) };
        cx.read(&pending.session.name, read, purpose);
        true
    }

    /// Sends a repeated batch once its transactions are read. If the read failed, or a transaction was erased
    /// meanwhile, the lease is revoked and the consumer gets the error or an empty batch.
    pub(crate) fn send_repeats(
        &mut self,
        cx: &mut Context<'_>,
        pending: &mut PendingEvents,
        number: u64,
        found: Result<LogData, StoreFault>,
    ) {
        let Some(RepeatedBatch { request, jobs }) = self.repeating.remove(&number) else { return };
        let reply = match found.map(|found| restore_events(jobs, found, cx.store)) {
            Ok(Some(events)) => {
                // A transaction that was removed since its first delivery is repeated as a gap.
                pending.queue.mark_gaps(number, |index| matches!(events[index], Event::Gap(..)));
                return send(cx, pending, request, number, events);
            }
            Ok(None) => Ok(Reply::Batch(Batch::default())),
            Err(fault) => Err(CursorError::from(fault)),
        };
        pending.queue.revoke(number);
        cx.reply(request, reply);
    }

    /// Takes back the batch that is being read for a request whose client has gone.
    pub(crate) fn cancel(&mut self, queue: &mut WorkQueue<QueuedEvent>, id: RequestId) {
        for (number, _) in self.repeating.extract_if(.., |_, batch| batch.request == id) {
            queue.revoke(number);
        }
    }

    /// Takes back all batches that are being read, and answers their requests with an error.
    pub(crate) fn refuse_all(
        &mut self,
        cx: &mut Context<'_>,
        queue: &mut WorkQueue<QueuedEvent>,
        error: &CursorError,
    ) {
        for (number, batch) in std::mem::take(&mut self.repeating) {
            queue.revoke(number);
            cx.reply(batch.request, Err(error.clone()));
        }
    }
}

/// The most transactions that a consumer gets in its next batch. Workers share the backlog, but an ordered
/// worker gets a batch only while no other batch is leased, so it may take its maximum.
fn choose_size(cx: &Context<'_>, pending: &PendingEvents, workers: &Workers, take: &Take) -> usize {
    let backlog = pending.ahead.estimate_backlog(cx.store).saturating_add(pending.queue.returned());
    match &take.worker {
        Some(worker) if !take.is_ordered && backlog > 0 => {
            workers.choose_size(worker, backlog, cx.now.time).min(take.max)
        }
        _ => take.max,
    }
}

/// Leases a batch of erasures, and returns whether there were any. Only a consumer that asks for erasures
/// gets them, because other consumers would not understand them.
fn lease_erasures(cx: &mut Context<'_>, pending: &mut PendingEvents, waiter: &Waiter) -> bool {
    let max = if waiter.wants_erasures { waiter.take.max.min(BATCH_ERASURES_MAX) } else { 0 };
    let erasures = std::iter::from_fn(|| pending.ahead.reader.next_erasure(cx.store)).take(max);
    let events = erasures.map(Event::Erasure).collect();
    lease_new(cx, pending, waiter, events)
}

/// Leases a batch of fresh events. Returns `false` if there are none, or if a read in progress may soon
/// fill the batch.
fn lease_fresh(
    cx: &mut Context<'_>,
    pending: &mut PendingEvents,
    workers: &Workers,
    waiter: &Waiter,
) -> bool {
    pending.skip_erased(cx);
    let mut size = choose_size(cx, pending, workers, &waiter.take);
    while pending.ahead.skip_acknowledged(cx, &mut pending.session, size) {
        pending.read(cx);
        size = choose_size(cx, pending, workers, &waiter.take);
    }
    let is_filling = pending.ahead.is_reading() && pending.ahead.fresh.len() < size;
    if is_filling && cx.now.time < waiter.since + GATHER_WAIT {
        return false;
    }
    let next = pending.ahead.fresh.iter().take(size);
    let fitting = count_fitting(next.map(|event| QueuedEvent::new(event, &pending.session.filter)));
    let events = pending.ahead.fresh.drain(..fitting).collect();
    lease_new(cx, pending, waiter, events)
}

/// Leases and sends events that are delivered for the first time. Returns `false` if `events` is empty.
fn lease_new(
    cx: &mut Context<'_>,
    pending: &mut PendingEvents,
    waiter: &Waiter,
    mut events: Vec<Event>,
) -> bool {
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
        Job::new(QueuedEvent::new(event, &pending.session.filter), kind)
    });
    let number = pending.queue.grant(jobs.collect(), waiter.take.to_holder(), waiter.take.lease, cx.now.time);
    send(cx, pending, waiter.id, number, events);
    true
}

fn send(cx: &mut Context<'_>, pending: &PendingEvents, id: RequestId, number: u64, events: Vec<Event>) {
    let batch = Some(pending.resumption.name_batch(number, None));
    let warning = pending.diagnose().warning();
    cx.reply(id, Ok(Reply::Batch(Batch { id: batch, events, warning, must_resume: false })));
}
