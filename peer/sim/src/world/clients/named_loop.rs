//! The steps of a worker that names itself, as `consume` of the client libraries does. It runs several
//! transactions at once, renews its leases, and *resumes* its batches when a keeper does not know them. A
//! *keeper* is a peer that stores the cursor and can serve it.
//!
//! Some handlers outlast a lease. Sometimes the worker hangs for longer than a lease, or a transaction kills
//! it.

use std::time::Duration;

use sorcha_peer_cursors::{
    AfterResults, Batch, BatchId, BatchResults, EventResult, HeldBatch, Reply, Request, Take, WorkerReport,
    fails_over,
};

use super::batch_loop::{LEASE, WAIT};
use super::worker::{Delivery, Worker};
use super::workload::{WorkerPhase, Workload};
use crate::check::cursors::{Source, WorkerChecker};
use crate::check::registers::Finding;
use crate::cursor_host::{Answer, Failure};
use crate::queue::{MS, Micros, SECOND};
use crate::register_set::RegisterSet;
use crate::worker_mix::Style;
use crate::world::state::State;

/// The `max` of each request for a batch.
const BATCH_MAX: usize = 500;
/// How long a request waits for a batch while the worker holds others.
const BUSY_WAIT: Duration = Duration::from_millis(200);
const RENEWAL_INTERVAL: Micros = 500 * MS;
/// The worker begins no event of a batch whose lease was last confirmed this long ago.
const SAFE_FOR: Micros = SECOND;
/// The longest time for which a handler runs, or the worker hangs: two leases.
const DELAY_MAX: Micros = 4 * SECOND;
/// The worker gives a batch up after its results were refused so often.
const REFUSALS_MAX: u32 = 3;

/// How far the worker is with one event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    Waiting,
    RunsUntil(Micros),
    Processed,
    Failed,
    /// The worker has given the event up, or a keeper has accepted its failure.
    Returned,
}

/// A batch that the worker holds.
#[derive(Debug)]
struct WorkerBatch {
    id: BatchId,
    source: Source,
    events: Vec<(Delivery, Progress)>,
    /// The index of the event whose handler takes time, and that time. All others finish at once.
    slow: (usize, Micros),
    received: Micros,
    /// When a keeper last confirmed the lease.
    renewed: Micros,
    /// The worker has hung while it held the batch, so that it has no promise for it.
    has_lapsed: bool,
    refusals: u32,
}

impl WorkerBatch {
    fn count(&self, is_counted: impl Fn(Progress) -> bool) -> usize {
        self.events.iter().filter(|(_, progress)| is_counted(*progress)).count()
    }

    fn count_running(&self) -> usize {
        self.count(|progress| matches!(progress, Progress::RunsUntil(_)))
    }

    fn has_waiting(&self) -> bool {
        self.count(|progress| progress == Progress::Waiting) > 0
    }

    /// Returns the events with this progress to the keeper.
    fn give_up(&mut self, given_up: Progress) {
        for (_, progress) in self.events.iter_mut().filter(|(_, progress)| *progress == given_up) {
            *progress = Progress::Returned;
        }
    }
}

/// The request whose answer the worker waits for. Each names the keeper that has got it, or its batch.
#[derive(Debug, Clone, Copy)]
enum Asked {
    Take(usize, RegisterSet),
    Resume(usize, RegisterSet),
    Settle(BatchId, AfterResults),
}

/// The state of a named worker.
#[derive(Debug)]
pub(super) struct NamedWorker {
    slots: usize,
    /// No anonymous worker uses the same cursor.
    are_all_named: bool,
    /// How often it was killed. Each start has another name.
    deaths: u32,
    batches: Vec<WorkerBatch>,
    must_resume: bool,
    asked: Option<Asked>,
}

impl NamedWorker {
    pub(super) fn new(slots: usize, are_all_named: bool) -> Self {
        Self { slots, are_all_named, deaths: 0, batches: Vec::new(), must_resume: false, asked: None }
    }

    /// Takes the answer to the last request, or goes on after a pause.
    pub(super) fn advance(
        &mut self,
        worker: &mut Worker,
        state: &mut State,
        workload: &mut Workload,
        answer: Option<Answer>,
    ) {
        let asked = self.asked.take();
        let mut run = NamedRun { named: self, worker, state, workload };
        match asked.zip(answer) {
            Some((asked, answer)) => run.receive(asked, answer),
            None => run.act(),
        }
    }
}

/// A worker and its surroundings during one step. Each step ends with a request or a pause.
struct NamedRun<'a> {
    named: &'a mut NamedWorker,
    worker: &'a mut Worker,
    state: &'a mut State,
    workload: &'a mut Workload,
}

impl NamedRun<'_> {
    fn is_ordered(&self) -> bool {
        self.worker.cursor.style == Style::Ordered
    }

    /// Shows the checker something, if the promises to workers apply. After a restart of a cursor's only
    /// keeper, anonymous workers do not wait for the named ones.
    fn check(&mut self, check: impl FnOnce(&mut WorkerChecker, &str, usize) -> Option<Finding>) {
        let cursor = &self.worker.cursor.name;
        let number = self.worker.number;
        if self.workload.mix.keeps_promises_to_workers() && (self.named.are_all_named || fails_over(cursor)) {
            self.state.check_cursors(|checker, _| check(&mut checker.workers, cursor, number));
        }
    }

    fn note(&mut self, note: impl FnOnce(&mut WorkerChecker, &str, usize)) {
        self.check(|checker, cursor, number| {
            note(checker, cursor, number);
            None
        });
    }

    /// Whether the service divides the cursor's work between named workers only.
    fn shares_work(&self) -> bool {
        self.named.are_all_named && !self.is_ordered()
    }

    fn act(&mut self) {
        if !self.run_handlers() {
            return self.die();
        }
        let now = self.state.now;
        if !self.named.batches.is_empty() && self.workload.worker_fails(0.005) {
            self.state.count("workers that hung");
            (0..self.named.batches.len()).for_each(|index| self.lapse(index));
            return self.worker.sleep(self.state, self.workload.draw(SECOND..DELAY_MAX));
        }
        let batches = &self.named.batches;
        self.named.must_resume &= !batches.is_empty();
        let finished = batches.iter().position(|batch| batch.count_running() == 0 && !batch.has_waiting());
        let due = batches.iter().position(|batch| now >= batch.renewed + RENEWAL_INTERVAL);
        let wants_batch = self.count_free() > 0
            && !batches.iter().any(WorkerBatch::has_waiting)
            && self.workload.phase != WorkerPhase::Resting
            && !self.worker.is_too_close(self.state, self.workload);
        if !self.named.must_resume && finished.or(due).is_none() && !wants_batch {
            let pause = self.find_pause();
            return self.worker.sleep(self.state, pause);
        }
        let keeper = match self.worker.connection.connect(self.state, self.workload) {
            Ok(keeper) => keeper,
            Err(failure) => return self.recover(&failure),
        };
        let (asked, request) = match (finished, due) {
            _ if self.named.must_resume => self.make_resume(keeper),
            (Some(index), _) => self.make_settle(index, AfterResults::Continue),
            (None, Some(index)) => self.make_settle(index, AfterResults::Extend(LEASE)),
            (None, None) => self.make_take(keeper),
        };
        self.named.asked = Some(asked);
        self.worker.ask(self.state, self.workload, keeper, request);
    }

    fn count_free(&self) -> usize {
        self.named.slots - self.named.batches.iter().map(WorkerBatch::count_running).sum::<usize>()
    }

    /// The time until the next handler ends, but no longer than a renewal can wait.
    fn find_pause(&self) -> Micros {
        let events = self.named.batches.iter().flat_map(|batch| &batch.events);
        let pauses = events.filter_map(|(_, progress)| match progress {
            Progress::RunsUntil(end) => Some(end.saturating_sub(self.state.now)),
            _ => None,
        });
        pauses.fold(RENEWAL_INTERVAL / 2, Micros::min).max(1)
    }

    /// Ends the handlers that are due, and begins the next ones. Returns `false` if one kills the worker.
    fn run_handlers(&mut self) -> bool {
        let now = self.state.now;
        let mut free = self.count_free();
        for number in 0..self.named.batches.len() {
            if now > self.named.batches[number].renewed + SAFE_FOR {
                self.named.batches[number].give_up(Progress::Waiting);
            }
            for index in 0..self.named.batches[number].events.len() {
                if free > 0 && self.named.batches[number].events[index].1 == Progress::Waiting {
                    free -= 1;
                    if !self.begin(number, index) {
                        return false;
                    }
                }
                if matches!(self.named.batches[number].events[index].1, Progress::RunsUntil(end) if end <= now)
                {
                    free += 1;
                    self.end(number, index);
                }
            }
        }
        true
    }

    /// Begins a handler. Returns `false` if it kills the worker.
    fn begin(&mut self, number: usize, index: usize) -> bool {
        let batch = &mut self.named.batches[number];
        let duration = if batch.slow.0 == index { batch.slow.1 } else { 0 };
        batch.events[index].1 = Progress::RunsUntil(self.state.now + duration);
        let Some(id) = batch.events[index].0.id() else { return true };
        let received = batch.received;
        if duration > 0 && !batch.has_lapsed {
            self.note(|checker, cursor, worker| checker.note_begin(cursor, id, worker, received));
        }
        !(self.shares_work() && self.workload.kills_worker(id))
    }

    fn end(&mut self, number: usize, index: usize) {
        let is_ordered = self.is_ordered();
        let batch = &mut self.named.batches[number];
        let share = 0.03 / batch.events.len() as f64;
        let (delivery, progress) = &mut batch.events[index];
        let has_succeeded = !self.workload.worker_fails(share)
            && self.worker.handle(self.state, self.workload, &batch.source, delivery);
        *progress = if has_succeeded { Progress::Processed } else { Progress::Failed };
        let id = delivery.id();
        if !has_succeeded && is_ordered {
            batch.give_up(Progress::Waiting);
        }
        if let Some(id) = id {
            self.note(|checker, cursor, worker| checker.note_end(cursor, id, worker));
        }
    }

    /// The worker stops renewing the lease of a batch, and loses the promise for its transactions.
    fn lapse(&mut self, number: usize) {
        let batch = &mut self.named.batches[number];
        batch.has_lapsed = true;
        let ids: Vec<_> = batch.events.iter().filter_map(|(delivery, _)| delivery.id()).collect();
        for id in ids {
            self.state.observe_cursors(|checker, _| checker.note_suspect(&self.worker.cursor.name, &id));
            self.note(|checker, cursor, worker| checker.note_end(cursor, id, worker));
        }
    }

    fn die(&mut self) {
        self.state.count("workers that a transaction killed");
        (0..self.named.batches.len()).for_each(|number| self.lapse(number));
        let events = std::mem::take(&mut self.named.batches).into_iter().flat_map(|batch| batch.events);
        let open =
            events.filter(|(_, progress)| matches!(progress, Progress::Waiting | Progress::RunsUntil(_)));
        let held: Vec<_> = open.filter_map(|(delivery, _)| delivery.id()).collect();
        self.note(|checker, cursor, _| checker.note_death(cursor, &held));
        self.named.deaths += 1;
        let pause = self.workload.draw(0..SECOND);
        self.worker.travel_after(self.state, self.workload, pause);
    }

    fn describe(&self) -> Take {
        let held = self.named.batches.len();
        let worker = WorkerReport {
            name: format!("worker-{}-{}", self.worker.number, self.named.deaths).into(),
            slots: self.named.slots,
            free: self.count_free().max(1),
            held,
            problem: None,
        };
        Take {
            max: BATCH_MAX,
            wait: if held == 0 { WAIT } else { BUSY_WAIT },
            lease: LEASE,
            policy: self.worker.retry_policy(self.workload),
            is_ordered: self.is_ordered(),
            worker: Some(worker),
        }
    }

    fn make_take(&mut self, keeper: usize) -> (Asked, Request) {
        let now = self.state.now;
        if self.shares_work() && self.named.batches.is_empty() {
            self.note(|checker, cursor, worker| checker.note_idle(now, keeper, cursor, worker));
        }
        let subscription = self.worker.subscription(&self.state.machines[keeper]);
        (Asked::Take(keeper, self.worker.registers[keeper]), Request::Take(subscription, self.describe()))
    }

    fn make_resume(&mut self, keeper: usize) -> (Asked, Request) {
        let mut held = Vec::new();
        for batch in &mut self.named.batches {
            batch.give_up(Progress::Waiting);
            let kept =
                batch.events.iter().enumerate().filter(|(_, (_, progress))| *progress != Progress::Returned);
            let begun = kept.filter_map(|(index, (delivery, _))| Some((index, delivery.id()?))).collect();
            held.push(HeldBatch { id: batch.id, begun });
        }
        let subscription = self.worker.subscription(&self.state.machines[keeper]);
        let request = Request::ResumeLeases(subscription, self.describe(), held);
        (Asked::Resume(keeper, self.worker.registers[keeper]), request)
    }

    fn make_settle(&mut self, index: usize, then: AfterResults) -> (Asked, Request) {
        let events = self.named.batches[index].events.iter();
        let failed: Vec<_> = events
            .filter_map(|(delivery, progress)| delivery.id().filter(|_| *progress == Progress::Failed))
            .collect();
        self.note(|checker, cursor, _| failed.into_iter().for_each(|id| checker.note_failure(cursor, id)));
        let batch = &self.named.batches[index];
        let results = batch.events.iter().map(|(_, progress)| match progress {
            Progress::Processed => EventResult::Processed,
            Progress::Failed => EventResult::Failed,
            _ => EventResult::Open,
        });
        let results = BatchResults::Each(results.collect());
        (
            Asked::Settle(batch.id, then),
            Request::Settle { batch: batch.id, results, reason: "it fails".to_owned(), then },
        )
    }

    fn recover(&mut self, failure: &Failure) {
        self.named.must_resume = true;
        self.worker.recover(self.state, self.workload, failure);
    }

    fn receive(&mut self, asked: Asked, answer: Answer) {
        let is_empty = matches!(&answer, Ok(Reply::Batch(batch)) if batch.id.is_none());
        self.check(|checker, _, worker| checker.check_answer(worker, is_empty));
        match (asked, answer) {
            (_, Err(failure)) => return self.recover(&failure),
            (Asked::Take(keeper, registers), Ok(Reply::Batch(batch))) => {
                self.accept(keeper, registers, batch);
            }
            (Asked::Resume(keeper, registers), Ok(Reply::Resumed { lost })) => {
                self.keep(keeper, registers, &lost);
            }
            (Asked::Settle(id, then), Ok(Reply::Settled(is_stored))) => {
                self.note_settled(id, then, is_stored);
            }
            (asked, Ok(other)) => panic!("{asked:?} has got {other:?}"),
        }
        self.worker.travel_after(self.state, self.workload, 0);
    }

    fn accept(&mut self, keeper: usize, registers: RegisterSet, batch: Batch) {
        let now = self.state.now;
        let source = self.worker.source(self.state, keeper, registers);
        let deliveries = batch.events.into_iter().map(|event| self.worker.accept(self.state, &source, event));
        let events: Vec<_> = deliveries.map(|delivery| (delivery, Progress::Waiting)).collect();
        self.worker.server = Some(keeper);
        self.worker.connection.note_success();
        self.named.must_resume = batch.must_resume;
        // The answer may be lost on its way.
        let Some(id) = batch.id.filter(|_| !self.workload.request_fails(0.01)) else {
            self.named.must_resume |= self.worker.connection.leave_if_alone(self.state, self.workload);
            return;
        };
        self.state.count("batches of named workers");
        let count = events.iter().filter(|(delivery, _)| delivery.id().is_some()).count();
        if self.is_ordered() {
            self.worker.check_single_lease(self.state, keeper);
        } else if self.shares_work() && count > self.named.slots {
            self.note(|checker, cursor, worker| checker.note_surplus(now, keeper, cursor, worker, count));
        }
        // The promise about running transactions is tested only if handlers outlast a hand-over.
        let slow_share = if self.workload.mix.keeps_promises_to_workers() { 0.4 } else { 0.1 };
        let duration_max = if self.workload.worker_fails(slow_share) { DELAY_MAX } else { 60 * MS };
        let slow = (self.workload.pick(events.len()), self.workload.draw(1..duration_max));
        let batch = WorkerBatch {
            id,
            source,
            events,
            slow,
            received: now,
            renewed: now,
            has_lapsed: false,
            refusals: 0,
        };
        self.named.batches.push(batch);
    }

    /// Goes on with the batches that a keeper has leased again.
    fn keep(&mut self, keeper: usize, registers: RegisterSet, lost: &[BatchId]) {
        self.named.must_resume = false;
        self.worker.server = Some(keeper);
        self.worker.connection.note_success();
        for id in lost {
            self.state.count("batches that could not be resumed");
            self.forget(*id);
        }
        let source = self.worker.source(self.state, keeper, registers);
        for batch in &mut self.named.batches {
            let is_elsewhere = batch.source.disk != source.disk;
            self.state.count(if is_elsewhere {
                "batches resumed at another keeper"
            } else {
                "batches resumed"
            });
            batch.source = source;
            batch.renewed = self.state.now;
            // The keeper may have created the cursor anew, and the results count for that cursor too.
            for (delivery, progress) in &batch.events {
                if *progress == Progress::Processed && delivery.id().is_some() {
                    self.worker.note_handled(self.state, &source, delivery);
                }
            }
        }
    }

    fn note_settled(&mut self, id: BatchId, then: AfterResults, is_stored: bool) {
        let batch = self.named.batches.iter_mut().find(|batch| batch.id == id).expect("the worker holds it");
        let is_finished = then == AfterResults::Continue;
        if !is_stored {
            self.named.must_resume = true;
            batch.refusals += u32::from(is_finished);
            if batch.refusals == REFUSALS_MAX {
                self.forget(id);
            }
            return;
        }
        batch.renewed = self.state.now;
        batch.give_up(Progress::Failed);
        for (delivery, _) in batch.events.iter().filter(|(_, progress)| *progress == Progress::Processed) {
            self.worker.note_acknowledged(self.state, &batch.source, delivery);
        }
        if is_finished {
            self.named.batches.retain(|batch| batch.id != id);
            self.named.must_resume |= self.worker.connection.leave_if_alone(self.state, self.workload);
        }
    }

    /// Drops a batch whose lease is lost.
    fn forget(&mut self, id: BatchId) {
        if let Some(number) = self.named.batches.iter().position(|batch| batch.id == id) {
            self.lapse(number);
            self.named.batches.remove(number);
        }
    }
}
