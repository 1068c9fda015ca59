//! Exports to an OpenTelemetry collector how transactions spread: one trace for each sampled transaction,
//! with a span for each peer that stores it.
//!
//! The ids of traces and spans follow from the transaction, so that the spans of different peers form one
//! trace without any coordination. The peer never waits for the collector: spans that it does not accept in
//! time are dropped and counted.
//!
//! Transactions of private registers are never traced: the collector is no member.

mod export;
mod span;

use std::time::Duration;

use bytes::Bytes;
use sorcha_peer_core::event::Event;
use sorcha_settings::TracesSection;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use self::export::export;
use self::span::{Arrival, document, is_sampled};
use crate::handle::NodeHandle;
use crate::telemetry::metrics::Metrics;

/// Spans in the queue, some 100 bytes each.
const QUEUE_MAX: usize = 4_096;
/// Spans in one request: some 200 KiB.
const BATCH_MAX: usize = 512;
/// How long a batch waits for further spans (guess: the page of the collector takes longer).
const BATCH_DELAY: Duration = Duration::from_secs(1);

/// Runs until the peer stops, and exports the spans that are in the queue by then. Returns at once if no
/// collector is set.
pub async fn export_traces(
    traces: TracesSection,
    node: NodeHandle,
    metrics: Metrics,
    stop: CancellationToken,
) {
    let Some(collector) = &traces.collector else { return };
    let (queue, arrivals) = mpsc::channel(QUEUE_MAX);
    tokio::join!(
        sample(traces.one_in as u64, &node, &metrics, queue, &stop),
        export_spans(collector, &node, &metrics, arrivals, &stop)
    );
}

/// Samples the transactions that become durable here.
async fn sample(
    one_in: u64,
    node: &NodeHandle,
    metrics: &Metrics,
    queue: mpsc::Sender<Arrival>,
    stop: &CancellationToken,
) {
    let mut events = node.history().subscribe();
    loop {
        let event = match stop.run_until_cancelled(events.recv()).await {
            Some(Ok(event)) => event,
            Some(Err(RecvError::Lagged(missed))) => {
                tracing::debug!(missed, "some spans are missing, because events came too fast");
                continue;
            }
            Some(Err(RecvError::Closed)) | None => return,
        };
        let (id, from, hops, age_ms) = match event.event {
            Event::Accepted { id, .. } => (id, None, 0, 0),
            Event::Received { id, from, hops, age_ms, .. } => (id, Some(from), hops, age_ms),
            _ => continue,
        };
        let arrival = Arrival { id, from, hops, age_ms, at: event.at };
        if is_sampled(&id, one_in) && queue.try_send(arrival).is_err() {
            metrics.count_spans(false, 1);
        }
    }
}

async fn export_spans(
    collector: &str,
    node: &NodeHandle,
    metrics: &Metrics,
    mut arrivals: mpsc::Receiver<Arrival>,
    stop: &CancellationToken,
) {
    let mut is_reachable = true;
    let mut rejects = false;
    let mut batch = Vec::new();
    while arrivals.recv_many(&mut batch, BATCH_MAX).await > 0 {
        if batch.len() < BATCH_MAX
            && stop.run_until_cancelled(tokio::time::sleep(BATCH_DELAY)).await.is_some()
        {
            while batch.len() < BATCH_MAX
                && let Ok(arrival) = arrivals.try_recv()
            {
                batch.push(arrival);
            }
        }
        let Some((spans, body)) = encode(node, std::mem::take(&mut batch)).await else { return };
        if spans == 0 {
            continue;
        }
        let result = export(collector, &body, stop).await;
        let dropped = result.as_ref().map_or(spans, |rejected| rejected.spans.min(spans));
        metrics.count_spans(true, spans - dropped);
        metrics.count_spans(false, dropped);
        // Only changes are logged.
        match &result {
            Ok(rejected) => {
                if !is_reachable {
                    tracing::info!(collector, "the trace collector accepts spans again");
                }
                if rejected.spans > 0 && !rejects {
                    let count = rejected.spans;
                    let reason = &rejected.reason;
                    tracing::warn!(collector, reason, "the trace collector rejects {count} of {spans} spans");
                }
                rejects = rejected.spans > 0;
            }
            Err(reason) if is_reachable => {
                tracing::warn!(collector, reason, "the trace collector accepts no spans: they are dropped");
            }
            Err(_) => {}
        }
        is_reachable = result.is_ok();
    }
}

/// The number of spans of open registers in a batch, and the request for them, with headers from the store.
async fn encode(node: &NodeHandle, batch: Vec<Arrival>) -> Option<(u64, Bytes)> {
    let has_only_open = node.registers().has_private().await == Ok(false);
    let node = node.clone();
    let encode = move || {
        let span = |arrival: &Arrival| {
            // The header is missing where retention has removed it, or the store is closed.
            let stored = node.store().transaction(&arrival.id).ok().flatten();
            let header = stored.map(|stored| stored.envelope.header().clone());
            let is_open = header.as_ref().map_or(has_only_open, |header| header.private.is_none());
            is_open.then(|| arrival.span(node.identity(), header))
        };
        let spans: Vec<_> = batch.iter().filter_map(span).collect();
        (spans.len() as u64, Bytes::from(document(node.identity(), &spans).to_string()))
    };
    tokio::task::spawn_blocking(encode).await.ok()
}
