//! Submits the transactions of a stream in order, and slows the stream down while the peer is busy.
//!
//! When the peer refuses a submission as busy, the [`Pipeline`] refuses all later ones too. The throttle
//! keeps them, and submits them again before it reads on. Meanwhile the flow control of HTTP/2 holds the
//! client back.
//!
//! Refusals cost processor time that a busy peer lacks. So the window adapts as that of TCP does (RFC 5681):
//! a refusal halves it, and each window of accepted submissions adds one. Streams thus share the peer evenly.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesOrdered};
use futures::{Stream, StreamExt as _};
use sorcha_peer_core::types::TxId;

use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::publish::busy_wait::BusyWait;
use crate::publish::pipeline::Pipeline;
use crate::publish::submit::{CompleteSubmission, DurableSubmission};

/// How long a stream waits for a busy peer that accepts nothing: half the default timeout of the commands, so
/// that they report the peer's reason.
pub(crate) const BUSY_WAIT_MAX: Duration = Duration::from_secs(5);
/// The stream is not read while its bodies that are not durable have more bytes. Guess: an eighth of the
/// store's queue.
const PENDING_BYTES_MAX: usize = 8 * 1024 * 1024;

/// A submission of the stream that has become durable.
#[derive(Debug)]
pub(crate) struct ThrottledSubmission {
    pub(crate) durable: DurableSubmission,
    /// How many of the stream's submissions may now wait for holders.
    pub(crate) window: usize,
}

/// The error that ends a stream.
#[derive(Debug)]
pub(crate) struct StreamFailure {
    pub(crate) error: ApiError,
    /// The later submissions that had begun, with the ids of those that were accepted.
    pub(crate) later: Vec<Option<TxId>>,
}

/// Submits what `incoming` yields, at most `window_max` at a time. The results end after the first failure.
pub(crate) fn submit_stream<'a>(
    context: &'a RequestContext,
    incoming: BoxStream<'a, Result<CompleteSubmission, ApiError>>,
    window_max: usize,
) -> impl Stream<Item = Result<ThrottledSubmission, StreamFailure>> + Send + 'a {
    let throttle = Throttle {
        context,
        incoming,
        end: None,
        pipeline: Arc::new(Pipeline::new(context)),
        in_flight: FuturesOrdered::new(),
        refused: VecDeque::new(),
        pending_bytes: 0,
        window: Window { size: window_max, max: window_max, accepted: 0 },
        busy: None,
    };
    futures::stream::try_unfold(throttle, |mut throttle| async move {
        let next = throttle.next_durable().await?;
        Ok(next.map(|durable| (ThrottledSubmission { durable, window: throttle.window.size }, throttle)))
    })
}

/// How many submissions of a stream may be in flight.
struct Window {
    size: usize,
    max: usize,
    /// Submissions that were accepted at this size.
    accepted: usize,
}

impl Window {
    fn note_accepted(&mut self) {
        self.accepted += 1;
        if self.accepted >= self.size {
            self.accepted = 0;
            self.size = (self.size + 1).min(self.max);
        }
    }

    fn halve(&mut self) {
        self.accepted = 0;
        self.size = self.size.div_ceil(2);
    }
}

/// A submission, and what has become of it.
type Attempt = (CompleteSubmission, Result<DurableSubmission, ApiError>);

struct Throttle<'a> {
    context: &'a RequestContext,
    incoming: BoxStream<'a, Result<CompleteSubmission, ApiError>>,
    /// How `incoming` has ended, if it has.
    end: Option<Result<(), ApiError>>,
    pipeline: Arc<Pipeline<'a>>,
    in_flight: FuturesOrdered<BoxFuture<'a, Attempt>>,
    /// To be submitted again, after those in flight.
    refused: VecDeque<CompleteSubmission>,
    /// Of the bodies in `in_flight` and `refused`.
    pending_bytes: usize,
    window: Window,
    /// Set from a refusal until the peer accepts again. Meanwhile, only one submission is in flight.
    busy: Option<BusyWait>,
}

impl Throttle<'_> {
    /// Returns `None` when the stream has ended, and all its submissions are durable.
    async fn next_durable(&mut self) -> Result<Option<DurableSubmission>, StreamFailure> {
        loop {
            let has_room = self.in_flight.len() < if self.busy.is_some() { 1 } else { self.window.size };
            if has_room && let Some(submission) = self.refused.pop_front() {
                self.start(submission);
                continue;
            }
            let may_read = has_room && self.end.is_none() && self.has_memory();
            tokio::select! {
                biased;
                next = self.incoming.next(), if may_read => match next.transpose() {
                    Ok(Some(submission)) => {
                        self.pending_bytes += submission.body.bytes.len();
                        self.start(submission);
                    }
                    end => self.end = Some(end.map(drop)),
                },
                Some((submission, outcome)) = self.in_flight.next() => match outcome {
                    Ok(durable) => {
                        self.pending_bytes -= submission.body.bytes.len();
                        self.window.note_accepted();
                        self.busy = None;
                        return Ok(Some(durable));
                    }
                    Err(error) => self.prepare_retry(submission, error).await?,
                },
                else => return match self.end.replace(Ok(())) {
                    Some(Err(error)) => Err(StreamFailure { error, later: Vec::new() }),
                    _ => Ok(None),
                },
            }
        }
    }

    /// A stream reads ahead no more than remains free, so that other callers find room for their bodies.
    fn has_memory(&self) -> bool {
        self.pending_bytes <= PENDING_BYTES_MAX.min(self.context.body_budget.count_free_bytes())
    }

    fn start(&mut self, submission: CompleteSubmission) {
        let pipeline = Arc::clone(&self.pipeline);
        self.in_flight.push_back(Box::pin(async move {
            let copy = submission.copy_within_budget();
            (submission, pipeline.submit(move || Ok(copy)).await)
        }));
    }

    /// Takes back a refused submission and all later ones. Fails unless they can be submitted again in order.
    async fn prepare_retry(
        &mut self,
        first: CompleteSubmission,
        error: ApiError,
    ) -> Result<(), StreamFailure> {
        self.pipeline.stop(&error);
        let later: Vec<Attempt> = self.in_flight.by_ref().collect().await;
        // After a failure of the disk, it is unknown whether a transaction was written.
        let may_be_stored = |(_, outcome): &Attempt| {
            outcome.as_ref().err().is_none_or(|error| error.kind == ErrorKind::Unavailable)
        };
        if error.kind != ErrorKind::Busy || later.iter().any(may_be_stored) {
            let ids = later.iter().map(|(_, outcome)| outcome.as_ref().ok().map(DurableSubmission::id));
            return Err(StreamFailure { error, later: ids.collect() });
        }
        for (submission, _) in later.into_iter().rev() {
            self.refused.push_front(submission);
        }
        self.refused.push_front(first);
        self.pipeline = Arc::new(Pipeline::new(self.context));
        if let Some(busy) = &mut self.busy {
            let paused = busy.pause(error, BUSY_WAIT_MAX).await;
            return paused.map_err(|error| StreamFailure { error, later: Vec::new() });
        }
        // The stream's earlier submissions have made room since, so the first retry needs no pause.
        self.window.halve();
        self.busy = Some(BusyWait::default());
        Ok(())
    }
}
