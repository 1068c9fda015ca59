//! Starts, acknowledges and ends the subscriptions of gRPC streams and server-sent events; `deliveries` sends
//! their events.
//!
//! Each subscription has a task that waits for its client between events, so a slow client slows only itself
//! and takes the memory of at most [`EVENTS_QUEUED_MAX`] events.

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, Stream, StreamExt};
use sorcha_peer_cursors::delivery::{AckMode, Progress};
use sorcha_peer_cursors::{ClientKind, Reader, Reply, Request};
use sorcha_peer_store::CursorState;
use sorcha_proto::v1::subscribe_event::Event;
use sorcha_proto::v1::{self, SubscribeEvent, SubscribeOpen, SubscribeRequest, subscribe_request};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::context::RequestContext;
use crate::cursor_service::storage::{find_start, resume_at};
use crate::error::{ApiError, ErrorKind};
use crate::store_reads::read_store;
use crate::subscribe::deliveries::{Deliveries, EVENTS_QUEUED_MAX, OutgoingEvent, Tracking};
use crate::subscribe::filter::read_subscription;

/// How long a client has to send its first request (guess).
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// Acknowledgements that are written to the store together.
const ACKS_PER_BATCH_MAX: usize = 1_024;

/// The start of a subscription, for the `open` event.
#[derive(Debug, Clone)]
pub(crate) struct SubscriptionStart {
    /// Tells this subscription from earlier and later ones on the same cursor; 0 without a cursor.
    pub(crate) generation: u64,
    /// The first delivery comes after this position.
    pub(crate) position: u64,
}

/// Starts a subscription over gRPC. Its stream ends with the error, if there is one.
pub(crate) fn start_grpc_stream(
    context: RequestContext,
    mut requests: Streaming<SubscribeRequest>,
) -> impl Stream<Item = Result<SubscribeEvent, Status>> + Send + 'static {
    let opening = async {
        let open = read_open(&mut requests).await?;
        let client = ClientKind::Program;
        Ok(SubscriptionRequest { open, resume: None, requests: Some(requests), client })
    };
    let (queued, ended) = spawn(context, opening, |_| {});
    ReceiverStream::new(queued)
        .map(|outgoing: OutgoingEvent| Ok(SubscribeEvent { event: Some(outgoing.event) }))
        .chain(
            futures::stream::once(ended)
                .filter_map(async |reason| reason.ok().flatten().map(|it| Err(it.status()))),
        )
}

/// Starts a subscription for server-sent events, whose acknowledgements come in separate calls.
/// Returns once its start position is known.
pub(crate) async fn start_stream(
    context: RequestContext,
    request: SubscriptionRequest,
) -> Result<(SubscriptionStart, mpsc::Receiver<OutgoingEvent>, EndReason), ApiError> {
    let (start_sender, started) = oneshot::channel();
    let opening = async move { Ok(request) };
    let (queued, ended) = spawn(context, opening, |start| drop(start_sender.send(start)));
    match started.await {
        Ok(start) => Ok((start, queued, ended)),
        Err(_) => Err(ended.await.ok().flatten().unwrap_or_else(ApiError::draining)),
    }
}

/// Gets the error that ended a subscription; `None`: the client closed it. It has a channel of its own, so
/// that it also comes if the queue of events is full.
pub(crate) type EndReason = oneshot::Receiver<Option<ApiError>>;

/// Runs a subscription in its own task. Returns its events and its end.
fn spawn(
    context: RequestContext,
    opening: impl Future<Output = Result<SubscriptionRequest, ApiError>> + Send + 'static,
    on_start: impl FnOnce(SubscriptionStart) + Send + 'static,
) -> (mpsc::Receiver<OutgoingEvent>, EndReason) {
    let (events, queued) = mpsc::channel(EVENTS_QUEUED_MAX);
    let (end, ended) = oneshot::channel();
    tokio::spawn(async move {
        let serving = async {
            let request = opening.await?;
            let _share = context.streams.take(context.access.share_owner())?;
            serve(&context, request, &events, on_start).await
        };
        let reason = tokio::select! {
            biased;
            error = wait_for_shutdown(&context) => Some(error),
            () = events.closed() => None,
            error = context.access.changed() => Some(error),
            ended = serving => ended.err(),
        };
        // Fails if the client has gone.
        let _ = end.send(reason);
    });
    (queued, ended)
}

pub(crate) struct SubscriptionRequest {
    pub(crate) open: SubscribeOpen,
    /// The position from `Last-Event-ID`, for a client without a cursor.
    pub(crate) resume: Option<CursorState>,
    /// The stream of acknowledgements, over gRPC.
    pub(crate) requests: Option<Streaming<SubscribeRequest>>,
    pub(crate) client: ClientKind,
}

/// Returns the error for a subscriber when the peer stops.
pub(super) async fn wait_for_shutdown(context: &RequestContext) -> ApiError {
    context.shutdown.cancelled().await;
    ApiError::new(ErrorKind::Unavailable, "the peer is shutting down: subscribe again after its restart")
}

async fn serve(
    context: &RequestContext,
    SubscriptionRequest { open, resume, requests, client }: SubscriptionRequest,
    events: &mpsc::Sender<OutgoingEvent>,
    on_start: impl FnOnce(SubscriptionStart),
) -> Result<(), ApiError> {
    let subscription = read_subscription(context, &open, u64::MAX).await?;
    let cursor = context.access.stored_cursor(&open.cursor);
    let filter = Arc::clone(&subscription.filter);
    let is_signed = open.signed;
    let mut claim = None;
    let (generation, position, reader, tracking) = if cursor.is_empty() {
        let start = subscription.start;
        let locate =
            move |store: &_| resume.map_or_else(|| find_start(store, start), |state| resume_at(store, state));
        let (state, unassigned) = read_store(context.node.store(), locate).await?;
        let reader = Reader::new(Arc::clone(&filter), state.clone(), unassigned, &context.cursors.storage);
        let position = state.position;
        // A client of server-sent events resumes by a token, which it gets as the id of each event.
        let tracking = if requests.is_none() {
            Tracking::Tokens(Progress::new(state, AckMode::Automatic))
        } else {
            Tracking::None
        };
        (0, position, reader.with_erasures(open.erasures).keeping_erased(is_signed), tracking)
    } else {
        let opened = claim.insert(context.cursors.send(&cursor, Request::OpenStream(subscription, client)));
        let Reply::Stream { generation, position, reader } = opened.next_answer().await? else {
            unreachable!("a stream was requested");
        };
        (generation, position, *reader, Tracking::Cursor { name: cursor.as_str().into(), generation })
    };
    on_start(SubscriptionStart { generation, position });
    let acknowledging =
        async { Some(acknowledge(context, &cursor, generation, &mut requests?, events).await) };
    tokio::select! {
        biased;
        Some(ended) = async { Some(claim?.next_answer().await) } => ended.map(drop),
        Some(ended) = acknowledging => ended,
        ended = Deliveries { context, filter, reader, tracking, events, is_signed }.run() => ended,
    }
}

async fn read_open(requests: &mut Streaming<SubscribeRequest>) -> Result<SubscribeOpen, ApiError> {
    let first = tokio::time::timeout(OPEN_TIMEOUT, requests.message()).await.map_err(|_| {
        let seconds = OPEN_TIMEOUT.as_secs();
        let message = format!("no request came within {seconds} s: the first request must be 'open'");
        ApiError::new(ErrorKind::TimedOut, message)
    })?;
    match first {
        Ok(Some(SubscribeRequest { request: Some(subscribe_request::Request::Open(open)) })) => Ok(open),
        Ok(_) => Err(ApiError::invalid("open", "the first request must be 'open'")),
        Err(status) => {
            Err(ApiError::invalid("open", format!("the first request cannot be read: {}", status.message())))
        }
    }
}

async fn acknowledge(
    context: &RequestContext,
    cursor: &str,
    generation: u64,
    requests: &mut Streaming<SubscribeRequest>,
    events: &mpsc::Sender<OutgoingEvent>,
) -> Result<(), ApiError> {
    loop {
        let first = match requests.message().await {
            Ok(Some(request)) => request,
            // Half-closed: no more acknowledgements, but deliveries continue.
            Ok(None) => std::future::pending().await,
            Err(_) => return Ok(()),
        };
        let mut positions = vec![read_ack(&first, cursor)?];
        while positions.len() < ACKS_PER_BATCH_MAX
            && let Some(Ok(Some(next))) = requests.message().now_or_never()
        {
            positions.push(read_ack(&next, cursor)?);
        }
        let position = positions[positions.len() - 1];
        context.cursors.ask(cursor, Request::Acknowledge { generation, positions }).await?;
        let event = Event::AckDurable(v1::AckDurable { position });
        if events.send(OutgoingEvent { event, token: String::new() }).await.is_err() {
            return Ok(());
        }
    }
}

/// The position that a request acknowledges.
fn read_ack(request: &SubscribeRequest, cursor: &str) -> Result<u64, ApiError> {
    let Some(subscribe_request::Request::Ack(ack)) = &request.request else {
        return Err(ApiError::invalid("open", "the subscription is open: later requests must be 'ack'"));
    };
    if cursor.is_empty() {
        let message = "there is nothing to acknowledge without a cursor: name one in 'open'";
        return Err(ApiError::invalid("ack", message));
    }
    Ok(ack.position)
}
