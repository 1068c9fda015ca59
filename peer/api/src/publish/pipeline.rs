//! Keeps many submissions of one caller in flight, so that they share signatures and disk commits, and has
//! them numbered in order. The gRPC streams, `POST /v1/submissions` and `POST /v1/ingest` use it.
//!
//! A temporary refusal stops the pipeline, because later submissions would overtake the caller's retry. Only
//! if the store fails may later submissions be too far along to be stopped.

use std::sync::OnceLock;

use futures::StreamExt as _;
use sorcha_peer_core::types::bounds::HEADERS_PER_SIGNATURE_MAX;
use sorcha_peer_node::handle::SubmissionSeries;
use tokio::sync::Mutex;

use crate::context::RequestContext;
use crate::error::{ApiError, ErrorKind};
use crate::publish::submit::{self, CompleteSubmission, DurableSubmission};

/// A longer body must be durable before the next one is submitted, so that one caller does not fill the
/// store's queue (guess).
const PIPELINED_BYTES_MAX: usize = 256 * 1024;
/// Submissions of one request that are in flight. Guess: one full signature's worth is written while the next
/// is prepared.
const WINDOW: usize = 2 * HEADERS_PER_SIGNATURE_MAX;
/// With less room on the disk, submissions go one by one: a nearly full store may refuse one group commit and
/// accept a smaller, later one. Guess: several of the largest requests.
const WINDOW_ROOM_BYTES_MIN: u64 = 32 * 1024 * 1024;

/// Submits what `prepare` makes of each item of one request. Returns when each is durable or refused.
pub(crate) async fn submit_each<T: Send>(
    context: &RequestContext,
    items: Vec<T>,
    prepare: impl Fn(T) -> Result<CompleteSubmission, ApiError> + Sync,
) -> Vec<Result<DurableSubmission, ApiError>> {
    let has_room = context.node.store().room_bytes().is_none_or(|bytes| bytes >= WINDOW_ROOM_BYTES_MIN);
    let pipeline = &Pipeline::new(context);
    let prepare = &prepare;
    let started = futures::stream::iter(items).map(move |item| pipeline.submit(move || prepare(item)));
    let outcomes = started.buffered(if has_room { WINDOW } else { 1 }).boxed();
    outcomes.collect().await
}

/// The submissions of one stream or request.
#[derive(Debug)]
pub(crate) struct Pipeline<'a> {
    context: &'a RequestContext,
    /// Held until a submission is in the queue of the main loop.
    order_lock: Mutex<()>,
    /// Stops the submissions that are in that queue already.
    series: SubmissionSeries,
    stopped_by: OnceLock<ApiError>,
}

impl<'a> Pipeline<'a> {
    pub(crate) fn new(context: &'a RequestContext) -> Self {
        Self {
            context,
            order_lock: Mutex::new(()),
            series: SubmissionSeries::default(),
            stopped_by: OnceLock::new(),
        }
    }

    /// Submits what `prepare` returns, and waits until it is durable. One task must poll all calls, the first
    /// time in their order, as `buffered` does.
    pub(crate) async fn submit(
        &self,
        prepare: impl FnOnce() -> Result<CompleteSubmission, ApiError>,
    ) -> Result<DurableSubmission, ApiError> {
        // Without `unconstrained`, tokio may yield before this call has its place in the lock's queue, and a
        // later call could take that place.
        let guard = tokio::task::unconstrained(self.order_lock.lock()).await;
        if let Some(error) = self.stopped_by.get() {
            return Err(error.clone());
        }
        let next = prepare().inspect_err(|error| self.stop_if_temporary(error))?;
        let is_pipelined = next.body.bytes.len() <= PIPELINED_BYTES_MAX;
        let (until_queued, _until_durable) =
            if is_pipelined { (Some(guard), None) } else { (None, Some(guard)) };
        let series = Some(self.series.clone());
        let accepted = submit::accept(self.context, next, series, || drop(until_queued)).await;
        accepted.inspect_err(|error| self.stop_if_temporary(error))
    }

    /// Refuses the submissions that still wait for their turn.
    pub(crate) fn stop(&self, error: &ApiError) {
        self.stopped_by.get_or_init(|| error.clone());
    }

    fn stop_if_temporary(&self, error: &ApiError) {
        if is_temporary(error) {
            self.stop(error);
        }
    }
}

/// Whether the caller is expected to send a refused submission again.
pub(crate) fn is_temporary(error: &ApiError) -> bool {
    matches!(error.kind, ErrorKind::Busy | ErrorKind::StoreFull | ErrorKind::Unavailable)
}
