//! Keeps the runner supplied with batches, and the peer with their results.
//!
//! Each turn of the loop sends the one request that is most urgent. After a failure the loop simply decides
//! again, at the peer that the connection has moved to. If that peer does not know the worker's batches, the
//! worker names what it has begun (`resume`), so that no other worker starts it again.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::batches::Report;
use crate::peer::{CursorClient, Endpoint, RequestError, WorkerLoad};
use crate::worker::Worker;

/// How long an idle worker asks the peer to wait for events. It bounds the time that a stop takes.
const IDLE_WAIT: Duration = Duration::from_secs(1);
/// The same while the worker holds batches, whose results need the connection too.
const BUSY_WAIT: Duration = Duration::from_millis(200);
/// A batch counts as lost once the peer has refused its results this often.
const REFUSALS_MAX: u32 = 3;
/// A shorter outage is an ordinary failover or restart, and is not logged.
const WARN_AFTER: Duration = Duration::from_secs(5);

const LEASE_LOST: &str = "the lease of a batch is lost, so its transactions may come again";

/// The worker's side of the conversation with the peer.
pub(crate) struct Dispatcher<'a> {
    worker: &'a Worker<'a>,
    client: CursorClient,
    /// The peer may not know the worker's batches.
    must_resume: bool,
    /// Whether any request has succeeded.
    has_connected: bool,
}

impl<'a> Dispatcher<'a> {
    pub(crate) fn new(worker: &'a Worker<'a>, endpoint: Arc<Endpoint>) -> Self {
        let client = CursorClient::new(endpoint, worker.args);
        Self { worker, client, must_resume: false, has_connected: false }
    }

    /// Returns when the worker has stopped, its handlers have ended, and the peer has their results.
    pub(crate) async fn run(mut self) {
        while !self.has_ended() {
            if let Some(lone_peer) = self.client.connection.leave_lone_peer().await {
                self.worker
                    .warn_rarely(&format!("{lone_peer} is alone, so the worker moves to a linked peer"));
                self.must_resume = true;
            }
            if let Err(error) = self.send_next().await {
                self.recover(error).await;
            }
        }
    }

    fn has_ended(&self) -> bool {
        let batches = self.worker.batches.borrow();
        self.worker.stopping.is_cancelled() && batches.is_empty() && batches.running() == 0
    }

    async fn send_next(&mut self) -> Result<(), RequestError> {
        let batches = &self.worker.batches;
        self.must_resume &= !batches.borrow().is_empty();
        if self.must_resume {
            return self.resume().await;
        }
        let extension = batches.borrow().due_extension();
        if let Some(report) = extension {
            return self.extend(&report).await;
        }
        let done = batches.borrow().finished().next();
        let is_last_report = batches.borrow().finished().nth(1).is_none();
        let wants_events =
            is_last_report && batches.borrow().needs_events() && !self.worker.stopping.is_cancelled();
        if wants_events || done.is_some() {
            return self.take(done, wants_events).await;
        }
        let deadline = batches.borrow().next_extension_at().unwrap_or_else(|| Instant::now() + IDLE_WAIT);
        let _timed_out = tokio::time::timeout_at(deadline, self.worker.has_progress.notified()).await;
        Ok(())
    }

    /// Reports a finished batch, or asks for the next one, or both.
    async fn take(&mut self, done: Option<Report>, wants_events: bool) -> Result<(), RequestError> {
        let worker = self.worker;
        let mut load = self.measure_load();
        load.held.retain(|name| done.as_ref().is_none_or(|report| report.batch != *name));
        let wait = if load.held.is_empty() { IDLE_WAIT } else { BUSY_WAIT.min(worker.args.lease / 6) };
        let answer = self.client.take(&load, done.as_ref(), wants_events.then_some(wait)).await?;
        self.has_connected = true;
        self.must_resume = answer.resume;
        if let Some(Report { batch, .. }) = &done {
            if answer.acknowledged {
                worker.batches.borrow_mut().remove(batch);
            } else {
                let refusals = worker.batches.borrow_mut().count_refusal(batch);
                self.regain(batch, refusals <= REFUSALS_MAX);
            }
        }
        if !answer.warning.is_empty() {
            worker.warn_rarely(&answer.warning);
        }
        if !answer.events.is_empty() {
            worker.body_source.replace(self.client.connection.route.address().to_owned());
            let mut batches = worker.batches.borrow_mut();
            batches.add(answer.batch, answer.events);
            if worker.stopping.is_cancelled() {
                batches.drop_waiting();
            }
            worker.has_events.notify_one();
        }
        Ok(())
    }

    async fn extend(&mut self, report: &Report) -> Result<(), RequestError> {
        let began = Instant::now();
        if self.client.extend(report).await? {
            self.worker.batches.borrow_mut().note_extension(report, began);
        } else {
            self.regain(&report.batch, true);
        }
        Ok(())
    }

    /// Plans to resume a batch that the peer does not know, or gives the batch up.
    fn regain(&mut self, batch: &str, may_resume: bool) {
        if may_resume {
            self.must_resume = true;
        } else {
            self.worker.batches.borrow_mut().remove(batch);
            self.worker.warn_rarely(LEASE_LOST);
        }
    }

    async fn resume(&mut self) -> Result<(), RequestError> {
        let batches = &self.worker.batches;
        batches.borrow_mut().drop_waiting();
        let begun = batches.borrow().list_begun();
        let load = self.measure_load();
        let began = Instant::now();
        let lost = self.client.resume(&load, &begun).await?;
        self.must_resume = false;
        batches.borrow_mut().note_resumption(began);
        for batch in &lost {
            self.regain(batch, false);
        }
        Ok(())
    }

    fn measure_load(&self) -> WorkerLoad {
        let batches = self.worker.batches.borrow();
        WorkerLoad { free: batches.free_slots(), held: batches.list_names(), problem: self.worker.problem() }
    }

    /// Prepares the next attempt, or stops the worker if no attempt can succeed.
    async fn recover(&mut self, error: RequestError) {
        let worker = self.worker;
        let message = error.to_string();
        let is_busy = error.status() == Some(429);
        // Only `resume` can tell whether a refusal concerns a batch or the worker.
        let concerns_batch = error.is_refusal() && self.client.was_last_request_about_batch;
        if concerns_batch {
            self.must_resume = true;
            tokio::time::sleep(BUSY_WAIT).await;
            return;
        }
        let is_conflict = error.is_filter_conflict();
        let pause = match self.client.connection.plan_retry(error) {
            Ok(pause) => pause,
            Err(error) => {
                worker.batches.borrow_mut().clear();
                return worker.abort(error.into_failure());
            }
        };
        self.must_resume |= !is_busy;
        // A wrong address should show at once.
        let is_unreached = !self.has_connected && !self.client.connection.route.can_fail_over;
        if is_conflict || is_unreached || self.client.connection.route.outage() > WARN_AFTER {
            worker.warn_rarely(&format!("the worker waits, and tries again: {message}"));
        }
        let retry_at = Instant::now() + pause;
        while Instant::now() < retry_at && !self.has_ended() {
            let _timed_out = tokio::time::timeout_at(retry_at, worker.has_progress.notified()).await;
        }
    }
}
