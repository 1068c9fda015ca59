//! Serves the consumers that take batches from a cursor, for REST and gRPC.

use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::types::TxId;
use sorcha_peer_cursors::{
    AfterResults, Batch, BatchId, BatchResults, Event, HeldBatch, Reply, Request, Take, fails_over,
};
use sorcha_peer_net::transport::printable;
use sorcha_proto::v1;
use sorcha_text::excerpt;

use crate::context::RequestContext;
use crate::cursor_service::driver::PendingRequest;
use crate::cursor_service::storage::decode_filter;
use crate::error::ApiError;
use crate::registers::label_warnings;
use crate::subscribe::events::{Encoded, encode, gap_at};
use crate::subscribe::filter::read_subscription;
use crate::subscribe::refusals::explain_other_filter;
use crate::subscribe::subscription::wait_for_shutdown;
use crate::subscribe::take_request::{BATCH_MAX, BatchResult, TakeRequest};

/// Largest body in a batch. Consumers fetch larger ones with a separate request.
const BODY_BYTES_MAX: u64 = 64 * 1024;
/// The most batches that a worker can hold: a cursor leases no more events at a time.
const HELD_BATCHES_MAX: usize = 4_000;

/// Acknowledges an earlier batch, and leases the next one.
pub(crate) async fn take(
    context: &RequestContext,
    TakeRequest { open, take, done }: TakeRequest,
) -> Result<v1::Batch, ApiError> {
    let name = &read_cursor_name(context, &open)?;
    let has_done = !done.batch.is_empty();
    let then = if take.max == 0 { AfterResults::Leave } else { AfterResults::Continue };
    let acknowledged =
        has_done && settle(context, name, parse_batch(&done.batch, "done")?, done, then).await?;
    // Half the lifetime, so that no difference of clocks makes a key that was rightly used again look like a
    // retry.
    let duplicate_window_ms = context.node.store().key_lifetime_ms() / 2;
    let empty = v1::Batch { acknowledged, duplicate_window_ms, ..v1::Batch::default() };
    // The worker can still get its results counted, but only before another consumer gets the batch.
    if take.worker.is_some() && has_done && !acknowledged {
        return Ok(v1::Batch { resume: true, ..empty });
    }
    if take.max == 0 {
        return Ok(empty);
    }
    let taken = tokio::select! {
        taken = take_next(context, name, &open, take) => taken,
        // The token of this request may expire while it waits.
        error = context.access.changed() => Err(error),
        error = wait_for_shutdown(context) => Err(error),
    };
    match taken {
        Ok(batch) => Ok(v1::Batch { acknowledged, duplicate_window_ms, ..batch }),
        // The consumer learns that its batch counts, and with its next request where to continue.
        Err(error) if acknowledged && fails_over(name) && error.is_failover() => Ok(empty),
        Err(error) => Err(error),
    }
}

/// The stored name of the cursor that a consumer asks for.
fn read_cursor_name(context: &RequestContext, open: &v1::SubscribeOpen) -> Result<String, ApiError> {
    let name = context.access.stored_cursor(&open.cursor);
    if name.is_empty() {
        let message = "a cursor name is required for consumers that share the work";
        return Err(ApiError::invalid("cursor", message));
    }
    Ok(name)
}

/// Leases to a named worker the batches that it is running, wherever it has got them.
pub(crate) async fn resume(
    context: &RequestContext,
    TakeRequest { open, take, .. }: TakeRequest,
    batches: &[v1::HeldBatch],
) -> Result<v1::Resumption, ApiError> {
    let name = read_cursor_name(context, &open)?;
    if take.worker.is_none() {
        let message = "only a named worker can resume batches: send the same `worker` as with take";
        return Err(ApiError::invalid("worker", message));
    }
    if batches.len() > HELD_BATCHES_MAX {
        let message = format!("{} batches are too many: send at most {HELD_BATCHES_MAX}", batches.len());
        return Err(ApiError::invalid("batches", message));
    }
    let held = batches.iter().map(read_held_batch).collect::<Result<Vec<HeldBatch>, ApiError>>()?;
    let subscription = read_subscription(context, &open, BODY_BYTES_MAX).await?;
    let reply = tokio::select! {
        reply = context.cursors.ask(&name, Request::ResumeLeases(subscription, take, held)) => reply,
        error = wait_for_shutdown(context) => Err(error),
    };
    let Reply::Resumed { lost } = reply? else { unreachable!("batches were resumed") };
    Ok(v1::Resumption { lost: lost.into_iter().map(name_batch).collect() })
}

fn read_held_batch(batch: &v1::HeldBatch) -> Result<HeldBatch, ApiError> {
    if batch.ids.len() > BATCH_MAX {
        let message =
            format!("a batch has {} ids: send one for each event, at most {BATCH_MAX}", batch.ids.len());
        return Err(ApiError::invalid("ids", message));
    }
    let mut begun = Vec::new();
    for (index, text) in batch.ids.iter().enumerate().filter(|(_, text)| !text.is_empty()) {
        let id: TxId = text.parse().map_err(|_| {
            let message =
                format!("'{}' is not a transaction id: send all 64 digits, or an empty text", excerpt(text));
            ApiError::invalid("ids", message)
        })?;
        begun.push((index, id));
    }
    Ok(HeldBatch { id: parse_batch(&batch.batch, "batch")?, begun })
}

/// Extends the lease of a batch, and takes the results that the consumer has so far.
pub(crate) async fn extend(
    context: &RequestContext,
    cursor: &str,
    done: BatchResult,
    lease: Duration,
) -> Result<v1::LeaseExtension, ApiError> {
    let name = context.access.stored_cursor(cursor);
    let batch = parse_batch(&done.batch, "batch")?;
    let extended = may_read_batches(context, &name)
        && settle(context, &name, batch, done, AfterResults::Extend(lease)).await?;
    Ok(v1::LeaseExtension { extended })
}

/// `false`: the cursor has no consumers, or the caller has lost the right to read one of their registers.
pub(super) fn may_read_batches(context: &RequestContext, name: &str) -> bool {
    let filter = context.cursors.inspect(|service| service.consumer_filter(name));
    filter.is_some_and(|filter| context.access.may_read_all(&decode_filter(filter.encoded.clone())))
}

async fn settle(
    context: &RequestContext,
    name: &str,
    batch: BatchId,
    done: BatchResult,
    then: AfterResults,
) -> Result<bool, ApiError> {
    let request = Request::Settle { batch, results: done.results, reason: printable(&done.reason), then };
    Ok(matches!(context.cursors.ask(name, request).await?, Reply::Settled(true)))
}

/// Returns a batch to its cursor if the request ends before the response is complete.
struct UnsentBatch<'a> {
    context: &'a RequestContext,
    cursor: &'a str,
    request: PendingRequest,
    batch: Option<BatchId>,
}

impl Drop for UnsentBatch<'_> {
    fn drop(&mut self) {
        if let Some(Reply::Batch(unread)) = self.request.cancel() {
            self.batch = unread.id;
        }
        if let Some(batch) = self.batch {
            let results = BatchResults::NONE;
            let reason = String::new();
            let then = AfterResults::Leave;
            self.context.cursors.send(self.cursor, Request::Settle { batch, results, reason, then });
        }
    }
}

async fn take_next(
    context: &RequestContext,
    cursor: &str,
    open: &v1::SubscribeOpen,
    take: Take,
) -> Result<v1::Batch, ApiError> {
    let subscription = read_subscription(context, open, BODY_BYTES_MAX).await?;
    let filter = Arc::clone(&subscription.filter);
    let request = context.cursors.send(cursor, Request::Take(subscription, take));
    let mut unsent = UnsentBatch { context, cursor, request, batch: None };
    let reply = unsent
        .request
        .next_answer()
        .await
        .map_err(|error| explain_other_filter(context, cursor, &filter, error));
    let Reply::Batch(Batch { id, events, warning, must_resume }) = reply? else {
        unreachable!("a batch was requested");
    };
    unsent.batch = id;
    count_deliveries(context, &events);
    let mut messages = Vec::with_capacity(events.len());
    for event in events {
        let message = match encode(&context.node, &filter, event, false).await? {
            Encoded::Message(message, _) => *message,
            Encoded::Vanished { position, is_erased: false } => gap_at(position),
            // The batch returns, and comes again without the erased transaction.
            Encoded::Vanished { is_erased: true, .. } => return Ok(v1::Batch::default()),
        };
        messages.push(v1::SubscribeEvent { event: Some(message) });
    }
    // Names are compared only for an idle worker, because the peer may have thousands.
    let warn_of_names = || messages.is_empty().then(|| label_warnings::for_worker(context, open)).flatten();
    let warning = warning.or_else(|| warn_of_filter(context, open)).or_else(warn_of_names);
    Ok(v1::Batch {
        batch: unsent.batch.take().map_or_default(name_batch),
        events: messages,
        resume: must_resume,
        warning: warning.unwrap_or_default(),
        ..v1::Batch::default()
    })
}

fn count_deliveries(context: &RequestContext, events: &[Event]) {
    let count = |is_first: bool| {
        events
            .iter()
            .filter(|it| matches!(it, Event::Transaction { attempt, .. } if (*attempt == 1) == is_first))
            .count() as u64
    };
    context.metrics.count_redeliveries(count(false));
    if let Some(application) = context.access.application() {
        context.metrics.count_deliveries(&application.name, count(true));
    }
}

/// Warns of a name that may be meant as a pattern, or of a private register that the application may read and
/// cannot get at this peer.
fn warn_of_filter(context: &RequestContext, open: &v1::SubscribeOpen) -> Option<String> {
    label_warnings::for_subscription(context, open).or_else(|| {
        let node = &context.node;
        let is_unfiltered = open.registers.is_empty() && open.register_patterns.is_empty();
        let is_unnamed = context.access.is_on_application_port() && is_unfiltered;
        let register = context.access.readable().filter(|_| is_unnamed)?.iter().find(|register| {
            !register.contains('*') && node.registers().is_private_name(register) && node.store().private_id(register).is_none()
        })?;
        Some(format!("this peer is not a member of register '{register}': name it in the request, so that a member serves the cursor"))
    })
}

pub(super) fn name_batch(BatchId { subscription, number }: BatchId) -> String {
    format!("{subscription}-{number}")
}

fn parse_batch(text: &str, field: &'static str) -> Result<BatchId, ApiError> {
    let parse = |(subscription, number): (&str, &str)| {
        Some(BatchId { subscription: subscription.parse().ok()?, number: number.parse().ok()? })
    };
    text.split_once('-').and_then(parse).ok_or_else(|| {
        let shown = excerpt(text);
        let message =
            format!("'{shown}' is not a batch id: send the `batch` value of an earlier response unchanged");
        ApiError::invalid(field, message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_named_by_subscription_and_number() {
        assert_eq!(
            parse_batch("1840128000001-7", "done"),
            Ok(BatchId { subscription: 1_840_128_000_001, number: 7 })
        );
        for wrong in ["", "7", "a-b", "1-", "-1", "1-2-3"] {
            assert!(parse_batch(wrong, "done").is_err(), "{wrong}");
        }
    }
}
