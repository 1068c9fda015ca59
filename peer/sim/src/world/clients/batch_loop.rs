//! The steps of an anonymous worker that takes batches. It reports its results as counts or for each event,
//! and sometimes fails, crashes or outlasts its lease.

use std::collections::VecDeque;
use std::time::Duration;

use sorcha_peer_cursors::{AfterResults, Batch, BatchId, BatchResults, EventResult, Reply, Request, Take};

use super::worker::{Delivery, Worker};
use super::workload::{WorkerPhase, Workload};
use crate::check::cursors::Source;
use crate::cursor_host::{Answer, Failure};
use crate::queue::{MS, SECOND};
use crate::register_set::RegisterSet;
use crate::worker_mix::Style;
use crate::world::state::State;

/// The lease of every batch.
pub(super) const LEASE: Duration = Duration::from_secs(2);
/// How long a request waits for a batch, as in the client libraries.
pub(super) const WAIT: Duration = Duration::from_secs(2);

/// The events of a batch, by index, at which something unusual happens.
#[derive(Debug)]
struct Mishaps {
    crash: Option<usize>,
    failure: Option<usize>,
    extension: Option<usize>,
    departure: Option<usize>,
}

/// A batch, and how far its worker has come.
#[derive(Debug)]
pub(super) struct LeasedBatch {
    id: BatchId,
    source: Source,
    deliveries: Vec<Delivery>,
    results: Vec<EventResult>,
    /// The indices of the events that are not handled yet, in the order in which they will be.
    remaining: VecDeque<usize>,
    /// The worker handles the events in any order, and goes on after a failure.
    is_concurrent: bool,
    mishaps: Mishaps,
}

/// What a worker is waiting for.
#[derive(Debug, Default)]
pub(super) enum BatchStep {
    /// Its next request for a batch is on its way.
    #[default]
    Connecting,
    /// This keeper has got a request for these registers.
    Taking(usize, RegisterSet),
    /// Its handler runs.
    Working(Box<LeasedBatch>),
    /// Its results are on their way.
    Reporting(Box<LeasedBatch>, AfterResults),
    /// A keeper has got its results.
    Settling(Box<LeasedBatch>, AfterResults),
}

impl BatchStep {
    /// Ends this step, and begins the next. `answer` is that of the step's request, if the step has one.
    pub(super) fn advance(
        self,
        worker: &mut Worker,
        state: &mut State,
        workload: &mut Workload,
        answer: Option<Answer>,
    ) -> Self {
        let mut run = BatchRun { worker, state, workload };
        match self {
            Self::Connecting => run.take(),
            Self::Taking(keeper, registers) => match answer.expect("a request was made") {
                Ok(Reply::Batch(batch)) => run.accept(keeper, registers, batch),
                Ok(other) => panic!("a batch was requested, not {other:?}"),
                Err(failure) => run.recover(&failure),
            },
            Self::Working(batch) => run.work(batch),
            Self::Reporting(batch, then) => run.settle(batch, then),
            Self::Settling(batch, then) => {
                if matches!(answer, Some(Ok(Reply::Settled(true)))) {
                    run.note_acknowledged(&batch);
                }
                run.continue_after(batch, then)
            }
        }
    }
}

/// A worker and its surroundings during one step. Each method returns the next step.
struct BatchRun<'a> {
    worker: &'a mut Worker,
    state: &'a mut State,
    workload: &'a mut Workload,
}

impl BatchRun<'_> {
    fn recover(&mut self, failure: &Failure) -> BatchStep {
        self.worker.recover(self.state, self.workload, failure);
        BatchStep::Connecting
    }

    fn take(&mut self) -> BatchStep {
        if self.workload.phase == WorkerPhase::Resting || self.worker.is_too_close(self.state, self.workload)
        {
            self.worker.travel_after(self.state, self.workload, 300 * MS);
            return BatchStep::Connecting;
        }
        let keeper = match self.worker.connection.connect(self.state, self.workload) {
            Ok(keeper) => keeper,
            Err(failure) => return self.recover(&failure),
        };
        let is_ordered = self.worker.cursor.style == Style::Ordered;
        let take = Take {
            max: 1 + self.workload.pick(if self.workload.mix.is_large() { 400 } else { 8 }),
            wait: WAIT,
            lease: LEASE,
            policy: self.worker.retry_policy(self.workload),
            is_ordered,
            worker: None,
        };
        let request = Request::Take(self.worker.subscription(&self.state.machines[keeper]), take);
        self.worker.ask(self.state, self.workload, keeper, request);
        BatchStep::Taking(keeper, self.worker.registers[keeper])
    }

    fn accept(&mut self, keeper: usize, registers: RegisterSet, batch: Batch) -> BatchStep {
        let source = self.worker.source(self.state, keeper, registers);
        let deliveries: Vec<Delivery> =
            batch.events.into_iter().map(|event| self.worker.accept(self.state, &source, event)).collect();
        if self.workload.request_fails(0.01) {
            return self.recover(&Failure::NoAnswer);
        }
        self.worker.server = Some(keeper);
        self.worker.connection.note_success();
        let Some(id) = batch.id else { return self.finish() };
        let is_ordered = self.worker.cursor.style == Style::Ordered;
        if is_ordered {
            self.worker.check_single_lease(self.state, keeper);
        }
        let workload = &mut *self.workload;
        let count = deliveries.len();
        let is_concurrent = !is_ordered && workload.chance(0.5);
        let first = if is_concurrent { workload.pick(count) } else { 0 };
        let [crash, failure, extension, departure] =
            [0.02, 0.03, 0.1, 0.02].map(|share| workload.worker_fails(share).then(|| workload.pick(count)));
        let duration_max = if workload.worker_fails(0.03) { 3 * SECOND } else { 60 * MS };
        self.worker.sleep(self.state, workload.draw(0..duration_max));
        BatchStep::Working(Box::new(LeasedBatch {
            id,
            source,
            deliveries,
            results: vec![EventResult::Open; count],
            remaining: (first..count).chain(0..first).collect(),
            is_concurrent,
            mishaps: Mishaps { crash, failure, extension, departure },
        }))
    }

    /// Handles events until the worker reports results or crashes.
    fn work(&mut self, mut batch: Box<LeasedBatch>) -> BatchStep {
        while let Some(index) = batch.remaining.pop_front() {
            if batch.mishaps.departure == Some(index) {
                return self.report(batch, AfterResults::Leave);
            }
            let has_succeeded = batch.mishaps.failure != Some(index)
                && self.worker.handle(self.state, self.workload, &batch.source, &batch.deliveries[index]);
            batch.results[index] = if has_succeeded { EventResult::Processed } else { EventResult::Failed };
            if !has_succeeded && !batch.is_concurrent {
                break;
            }
            if batch.mishaps.crash == Some(index) {
                self.state.count("crashes of workers");
                let pause = self.workload.draw(0..SECOND);
                self.worker.travel_after(self.state, self.workload, pause);
                return BatchStep::Connecting;
            }
            if batch.mishaps.extension == Some(index) {
                return self.report(batch, AfterResults::Extend(LEASE));
            }
        }
        self.report(batch, AfterResults::Continue)
    }

    fn report(&mut self, batch: Box<LeasedBatch>, then: AfterResults) -> BatchStep {
        self.worker.travel_after(self.state, self.workload, 0);
        BatchStep::Reporting(batch, then)
    }

    fn settle(&mut self, batch: Box<LeasedBatch>, then: AfterResults) -> BatchStep {
        let Ok(keeper) = self.worker.connection.connect(self.state, self.workload) else {
            return self.continue_after(batch, then);
        };
        let count = |wanted| batch.results.iter().filter(|result| **result == wanted).count();
        let results = if batch.is_concurrent {
            BatchResults::Each(batch.results.clone())
        } else {
            BatchResults::Counts {
                processed: count(EventResult::Processed),
                failed: count(EventResult::Failed),
            }
        };
        let request = Request::Settle { batch: batch.id, results, reason: "it fails".to_owned(), then };
        self.worker.ask(self.state, self.workload, keeper, request);
        BatchStep::Settling(batch, then)
    }

    fn note_acknowledged(&mut self, batch: &LeasedBatch) {
        for (delivery, result) in batch.deliveries.iter().zip(&batch.results) {
            if *result == EventResult::Processed {
                self.worker.note_acknowledged(self.state, &batch.source, delivery);
            }
        }
    }

    fn continue_after(&mut self, batch: Box<LeasedBatch>, then: AfterResults) -> BatchStep {
        if matches!(then, AfterResults::Extend(_)) { self.work(batch) } else { self.finish() }
    }

    fn finish(&mut self) -> BatchStep {
        self.worker.connection.leave_if_alone(self.state, self.workload);
        self.worker.travel_after(self.state, self.workload, 0);
        BatchStep::Connecting
    }
}
