//! Runs a worker that takes batches. It reports its results as counts or for each event, and sometimes fails,
//! crashes or outlasts its lease.

use std::rc::Rc;
use std::time::Duration;

use sorcha_peer_cursors::{
    AfterResults, BatchId, BatchResults, CursorError, Event, EventResult, Reply, Request, RetryPolicy, Take,
    fails_over,
};

use super::connection::Connection;
use super::executor::{MS, SECOND};
use super::mix::Style;
use super::worker::{Source, Worker};

const LEASE: Duration = Duration::from_secs(2);
const BACKOFF: Duration = Duration::from_millis(100);
/// How long a request waits for a batch, as in the client libraries.
const WAIT: Duration = Duration::from_secs(2);

/// A batch, and how far its worker has come.
struct LeasedBatch {
    id: BatchId,
    source: Source,
    events: Vec<Event>,
    results: Vec<EventResult>,
    /// The worker handles the events in any order, and goes on after a failure.
    is_concurrent: bool,
}

pub(super) async fn consume(worker: Rc<Worker>) {
    let mut connection = Connection::new(Rc::clone(&worker.cluster), fails_over(worker.cursor.name));
    worker.cluster.environment.pause(0..2 * SECOND).await;
    loop {
        match take(&worker, &connection).await {
            Ok(batch) => {
                connection.note_success();
                if let Some(batch) = batch {
                    work(&worker, &connection, batch).await;
                }
                connection.leave_if_alone();
            }
            Err(error) => {
                worker.server.set(None);
                connection.recover(error).await;
            }
        }
    }
}

/// The error is `None` if there was no answer.
async fn take(worker: &Worker, connection: &Connection) -> Result<Option<LeasedBatch>, Option<CursorError>> {
    let environment = &worker.cluster.environment;
    let name = worker.cursor.name;
    let process = connection.connect().await.ok_or(None)?;
    let is_ordered = worker.cursor.style == Style::Ordered;
    let take = Take {
        max: 1 + environment.pick(if environment.mix.is_large() { 400 } else { 8 }),
        wait: WAIT,
        lease: LEASE,
        policy: RetryPolicy {
            park_after: if is_ordered { 0 } else { environment.mix.park_after },
            backoff: BACKOFF,
        },
        is_ordered,
    };
    let registers = worker.registers_at(process.index);
    let request = Request::Take(worker.subscription(process.index, connection.takes_over), take);
    let answer = process.ask(name, request).await.filter(|_| !environment.fault(0.01));
    let (Reply::Batch(batch), tenure) = answer.ok_or(None)?? else { panic!("a batch was requested") };
    worker.server.set(Some(process.index));
    let Some(id) = batch.id else { return Ok(None) };
    if is_ordered {
        environment.count("ordered batches");
        let status = process.service.borrow().status(name, process.now().time, &*process.disk.borrow());
        if status.consumers.leases.iter().filter(|lease| lease.events > 0).count() > 1 {
            environment.violate("orderedTakesAlternate", &format!("two batches of {name} are leased"));
        }
    }
    Ok(Some(LeasedBatch {
        id,
        source: Source { process, tenure, registers },
        results: vec![EventResult::Open; batch.events.len()],
        events: batch.events,
        is_concurrent: !is_ordered && environment.chance(0.5),
    }))
}

async fn work(worker: &Worker, connection: &Connection, mut batch: LeasedBatch) {
    let environment = &worker.cluster.environment;
    let count = batch.events.len();
    environment.pause(0..if environment.worker_fault(0.03) { 3 * SECOND } else { 60 * MS }).await;
    let [crashes_at, fails_at, extends_at, leaves_at] =
        [0.02, 0.03, 0.1, 0.02].map(|share| environment.worker_fault(share).then(|| environment.pick(count)));
    let first = if batch.is_concurrent { environment.pick(count) } else { 0 };
    for at in (first..count).chain(0..first) {
        if leaves_at == Some(at) {
            return settle(worker, connection, &batch, AfterResults::Leave).await;
        }
        let has_succeeded = fails_at != Some(at) && worker.handle(&batch.source, &batch.events[at]);
        batch.results[at] = if has_succeeded { EventResult::Processed } else { EventResult::Failed };
        if !has_succeeded && !batch.is_concurrent {
            break;
        }
        if crashes_at == Some(at) {
            environment.count("crashes of workers");
            return environment.pause(0..SECOND).await;
        }
        if extends_at == Some(at) {
            settle(worker, connection, &batch, AfterResults::Extend(LEASE)).await;
        }
    }
    settle(worker, connection, &batch, AfterResults::Continue).await;
}

async fn settle(worker: &Worker, connection: &Connection, batch: &LeasedBatch, then: AfterResults) {
    let Some(process) = connection.connect().await else { return };
    let count = |result| batch.results.iter().filter(|it| **it == result).count();
    let results = if batch.is_concurrent {
        BatchResults::Each(batch.results.clone())
    } else {
        BatchResults::Counts { processed: count(EventResult::Processed), failed: count(EventResult::Failed) }
    };
    let request = Request::Settle { batch: batch.id, results, reason: "it fails".to_owned(), then };
    if let Some(Ok((Reply::Settled(true), _))) = process.ask(worker.cursor.name, request).await {
        for (event, _) in
            batch.events.iter().zip(&batch.results).filter(|(_, it)| **it == EventResult::Processed)
        {
            worker.note_acknowledged(&batch.source, event);
        }
    }
}
