//! Runs the handlers for the events of the leased batches, and records their outcomes.

use std::pin::pin;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use serde_json::Value;
use sorcha_cli::Failure;

use crate::batches::{Outcome, Ticket};
use crate::event::{Event, Notice, Transaction};
use crate::handler::{Delivery, Handler, HandlerError, Handlers};
use crate::peer::{Endpoint, RequestError, read_body};
use crate::worker::Worker;

/// A handler that runs for longer is logged, because it may hang until its timeout. Guess.
const SLOW_AFTER: Duration = Duration::from_mins(1);

/// Returns when the worker has stopped and its last handler has ended.
pub(crate) async fn run(worker: &Worker<'_>, handlers: &Handlers, endpoint: &Endpoint) {
    let mut running = FuturesUnordered::new();
    loop {
        loop {
            let next = worker.batches.borrow_mut().begin_next();
            let Some((ticket, event)) = next else { break };
            running.push(handle_event(worker, handlers, endpoint, ticket, event));
        }
        worker.has_progress.notify_one();
        if running.is_empty() && worker.stopping.is_cancelled() {
            return;
        }
        tokio::select! {
            Some(()) = running.next() => {}
            () = worker.has_events.notified() => {}
        }
    }
}

async fn handle_event(
    worker: &Worker<'_>,
    handlers: &Handlers,
    endpoint: &Endpoint,
    ticket: Ticket,
    event: Event,
) {
    let may_begin = worker.await_end_of_pause().await;
    let outcome = match event {
        _ if !may_begin => Outcome::Returned,
        Event::Transaction(transaction) => {
            handle_transaction(worker, &handlers.transaction, endpoint, transaction).await
        }
        Event::Gap(gap) => handle_gap(worker, handlers, "gap", gap).await,
        Event::OriginGap(gap) => handle_gap(worker, handlers, "origin-gap", gap).await,
        Event::Erasure(erasure) => handle_erasure(worker, handlers, erasure).await,
    };
    worker.batches.borrow_mut().end(&ticket, outcome);
}

async fn handle_transaction(
    worker: &Worker<'_>,
    handler: &Handler,
    endpoint: &Endpoint,
    mut transaction: Transaction,
) -> Outcome {
    let body = match load_body(worker, endpoint, &mut transaction).await {
        Ok(body) => body,
        // No attempt can succeed with an erased body.
        Err(error) if error.status() == Some(410) => return Outcome::Acknowledged,
        Err(error) => return postpone(worker, format!("a large body cannot be read: {error}")).await,
    };
    let reason = match run_handler(worker, handler, Delivery::Transaction(&transaction), body).await {
        Ok(()) => {
            worker.set_problem(None);
            return Outcome::Acknowledged;
        }
        Err(HandlerError::Unavailable(problem)) => return postpone(worker, problem).await,
        Err(HandlerError::Busy { reason, wait }) => {
            worker.pause(wait);
            return postpone(worker, reason).await;
        }
        Err(HandlerError::Unusable(reason)) => {
            worker.abort(Failure::Failed(reason));
            return Outcome::Returned;
        }
        Err(HandlerError::Failed(reason)) => reason,
    };
    worker.set_problem(None);
    let Transaction { id, attempt, .. } = transaction;
    worker.warn(&format!("attempt {attempt} at transaction {id} has failed: {reason}"));
    match worker.args.park_after {
        // The peer would deliver the transaction again at once.
        None => back_off(worker).await,
        // The peer decides, because it parks nothing while all transactions fail.
        Some(attempts_max) if attempt == attempts_max => worker.warn(&format!(
            "the peer may now park transaction {id}: `sorcha-peer cursors parked {}` lists the parked ones",
            worker.args.cursor
        )),
        Some(_) => {}
    }
    Outcome::Failed(reason)
}

async fn run_handler(
    worker: &Worker<'_>,
    handler: &Handler,
    delivery: Delivery<'_>,
    body: Bytes,
) -> Result<(), HandlerError> {
    let mut running = pin!(handler.run(delivery, body));
    if let Ok(result) = tokio::time::timeout(SLOW_AFTER, &mut running).await {
        return result;
    }
    worker.warn_rarely("a handler has not finished after a minute: if it hangs, set a shorter --timeout");
    running.await
}

async fn load_body(
    worker: &Worker<'_>,
    endpoint: &Endpoint,
    transaction: &mut Transaction,
) -> Result<Bytes, RequestError> {
    if let Some(body) = transaction.body.take().and_then(|body| STANDARD.decode(body).ok()) {
        return Ok(body.into());
    }
    let address = worker.body_source.borrow().clone();
    read_body(endpoint, &address, &transaction.id, transaction.body_bytes).await
}

async fn handle_gap(worker: &Worker<'_>, handlers: &Handlers, kind: &'static str, gap: Notice) -> Outcome {
    if let Some(handler) = &handlers.gap {
        return handle_notice(worker, handler, kind, gap).await;
    }
    let field = |name: &str| gap.get(name).cloned().unwrap_or_default();
    let missed = match field("origin").as_str() {
        Some(origin) => format!("numbers {} to {} of {origin}", field("fromSequence"), field("toSequence")),
        None => format!("positions {} to {}", field("from"), field("to")),
    };
    if kind == "origin-gap" && field("removed") != true {
        worker.warn(&format!("the transactions with the {missed} are delayed, and perhaps lost"));
        return Outcome::Acknowledged;
    }
    let cause = match field("reason").as_str() {
        Some(reason) if !reason.is_empty() => format!("were not all delivered ({reason})"),
        _ => "were deleted before they were consumed".to_owned(),
    };
    if worker.args.skip_missed {
        worker.warn(&format!("the transactions with the {missed} {cause}"));
        return Outcome::Acknowledged;
    }
    worker.abort(Failure::Failed(format!(
        "the transactions with the {missed} {cause}: to continue without them, pass --skip-missed or --on-missed"
    )));
    Outcome::Returned
}

async fn handle_erasure(worker: &Worker<'_>, handlers: &Handlers, erasure: Notice) -> Outcome {
    if let Some(handler) = &handlers.erasure {
        return handle_notice(worker, handler, "erasure", erasure).await;
    }
    worker.warn("an erasure is skipped: pass --on-erasure to all workers of the cursor");
    Outcome::Acknowledged
}

/// A gap or an erasure is never parked. If its handler fails, the worker stops, and the next worker gets it.
async fn handle_notice(
    worker: &Worker<'_>,
    handler: &Handler,
    kind: &'static str,
    mut notice: Notice,
) -> Outcome {
    notice.insert("event".to_owned(), kind.into());
    let body = Bytes::from(format!("{}\n", Value::Object(notice)));
    match run_handler(worker, handler, Delivery::Notice { kind, cursor: &worker.args.cursor }, body).await {
        Ok(()) => Outcome::Acknowledged,
        Err(HandlerError::Unavailable(problem)) => postpone(worker, problem).await,
        Err(HandlerError::Busy { reason, wait }) => {
            worker.pause(wait);
            postpone(worker, reason).await
        }
        Err(HandlerError::Failed(reason) | HandlerError::Unusable(reason)) => {
            worker.abort(Failure::Failed(format!(
                "the handler of the event '{kind}' has failed: {reason}. The event comes again at the next start"
            )));
            Outcome::Returned
        }
    }
}

/// Returns an event whose handler is unavailable or busy. That must not park the event.
async fn postpone(worker: &Worker<'_>, problem: String) -> Outcome {
    worker.warn_rarely(&format!("the worker waits, because {problem}"));
    worker.set_problem(Some(problem));
    worker.batches.borrow_mut().drop_waiting();
    back_off(worker).await;
    Outcome::Returned
}

async fn back_off(worker: &Worker<'_>) {
    worker.stopping.run_until_cancelled(tokio::time::sleep(worker.args.backoff)).await;
}
