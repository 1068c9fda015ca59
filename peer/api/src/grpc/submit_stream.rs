//! The gRPC methods `SubmitStream` and `SubmitPrivateStream`: each transaction arrives in parts (`start`,
//! `body`, `end`), and is submitted and answered in the order of the stream.
//!
//! A busy peer slows the stream down. Any other error ends it. Later transactions that were already submitted
//! are awaited, and the error lists them, so that the client knows of each whether it was accepted.

use futures::StreamExt;
use futures::stream::FuturesOrdered;
use sorcha_peer_core::event::Privacy;
use sorcha_peer_core::headers::Headers;
use sorcha_proto::v1::submit_part::Part;
use sorcha_proto::v1::{SubmitPart, SubmitResponse, SubmitStart};
use sorcha_text::excerpt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Status, Streaming};

use crate::context::RequestContext;
use crate::error::ApiError;
use crate::publish::ack_level::AckLevel;
use crate::publish::busy_wait::BusyWait;
use crate::publish::submit::{CompleteSubmission, SubmissionAnswer};
use crate::publish::throttle::{self, BUSY_WAIT_MAX, StreamFailure};

/// Request metadata that sets the window: how many submissions may wait to become durable, and how many more
/// may wait for other peers to hold them. While the window is full the stream is not read.
const WINDOW: &str = "sorcha-window";
/// With this window [`ACCEPTED_AFTER`] has at most 4 KiB, half of what gRPC clients accept.
const WINDOW_DEFAULT: usize = 64;
/// The largest window. Guess: two full group commits of the store.
const WINDOW_MAX: usize = 1024;
/// Bytes of one part.
const PART_BYTES_MAX: usize = 1024 * 1024;
/// Metadata of the error that ends a stream: the ids of later transactions that were accepted, and `-` for
/// refused ones.
const ACCEPTED_AFTER: &str = "sorcha-accepted-after";

/// The window that a request asks for.
fn read_window(metadata: &MetadataMap) -> Result<usize, ApiError> {
    let Some(value) = metadata.get(WINDOW) else {
        return Ok(WINDOW_DEFAULT);
    };
    let text = String::from_utf8_lossy(value.as_bytes());
    text.trim().parse().ok().filter(|window| (1..=WINDOW_MAX).contains(window)).ok_or_else(|| {
        let shown = excerpt(&text);
        let message = format!("{WINDOW} '{shown}' is not valid: write a number from 1 to {WINDOW_MAX}");
        ApiError::invalid(WINDOW, message)
    })
}

/// Reads the stream in its own task. The answers end after the first error.
pub(super) fn start(
    context: RequestContext,
    request: Request<Streaming<SubmitPart>>,
    privacy: Privacy,
) -> Result<ReceiverStream<Result<SubmitResponse, Status>>, ApiError> {
    let window = read_window(request.metadata())?;
    let (answers, queued) = mpsc::channel(window);
    tokio::spawn(async move {
        tokio::select! {
            biased;
            // The client has closed the connection.
            () = answers.closed() => {}
            () = run(&context, window, privacy, request.into_inner(), &answers) => {}
        }
    });
    Ok(ReceiverStream::new(queued))
}

/// Runs until everything is answered.
async fn run(
    context: &RequestContext,
    mut window: usize,
    privacy: Privacy,
    parts: Streaming<SubmitPart>,
    answers: &mpsc::Sender<Result<SubmitResponse, Status>>,
) {
    let incoming = futures::stream::try_unfold(parts, |mut parts| async move {
        let next = tokio::select! {
            biased;
            () = context.shutdown.cancelled() => return Err(ApiError::draining()),
            next = read_transaction(context, privacy, &mut parts) => next?,
        };
        Ok(next.map(|next| (next, parts)))
    });
    let mut submitted = throttle::submit_stream(context, incoming.boxed(), window).boxed();
    let mut responses = FuturesOrdered::new();
    let failure = loop {
        tokio::select! {
            biased;
            // Fails if the client has gone, which ends this function.
            Some(SubmissionAnswer { response, .. }) = responses.next() => {
                drop(answers.send(Ok(response)).await);
            }
            next = submitted.next(), if responses.len() < window => match next.transpose() {
                Ok(Some(submission)) => {
                    window = submission.window;
                    responses.push_back(submission.durable.answer(&context.node));
                }
                end => break end.err(),
            },
        }
    };
    while let Some(SubmissionAnswer { response, .. }) = responses.next().await {
        drop(answers.send(Ok(response)).await);
    }
    if let Some(failure) = failure {
        drop(answers.send(Err(final_status(&failure))).await);
    }
}

/// The error that ends the stream, with the ids of later transactions that were accepted.
fn final_status(StreamFailure { error, later }: &StreamFailure) -> Status {
    let mut status = error.status();
    if later.iter().any(Option::is_some) {
        let ids = later.iter().map(|id| id.map_or_else(|| "-".to_owned(), |id| id.to_string()));
        let ids = Vec::from_iter(ids).join(",").parse().expect("hexadecimal digits, commas and dashes");
        status.metadata_mut().insert(ACCEPTED_AFTER, ids);
        // gRFC A6: no automatic retry, which would submit these twice.
        status.metadata_mut().insert("grpc-retry-pushback-ms", (-1).into());
    }
    status
}

fn part_too_large(has: &str) -> ApiError {
    ApiError::invalid("body", format!("a part {has}; send at most {PART_BYTES_MAX} bytes in each"))
}

/// The next part; `None` at the end of the stream.
async fn read_part(parts: &mut Streaming<SubmitPart>) -> Result<Option<Part>, ApiError> {
    match parts.message().await {
        Ok(None) => Ok(None),
        Ok(Some(SubmitPart { part: Some(part) })) => Ok(Some(part)),
        Ok(Some(SubmitPart { part: None })) => {
            Err(ApiError::invalid("part", "a part is empty: send 'start', 'body' or 'end'"))
        }
        // tonic's code for a message that is too large.
        Err(status) if status.code() == Code::OutOfRange => Err(part_too_large("is too large")),
        Err(status) => Err(ApiError::invalid("part", format!("a part cannot be read: {}", status.message()))),
    }
}

/// Repeats `take` while the memory budget of bodies has no room.
async fn wait_for_room<T>(mut take: impl FnMut() -> Result<T, ApiError>) -> Result<T, ApiError> {
    let mut busy = BusyWait::default();
    loop {
        match take() {
            Ok(taken) => return Ok(taken),
            Err(refusal) => busy.pause(refusal, BUSY_WAIT_MAX).await?,
        }
    }
}

/// The next transaction of the stream; `None` at its end.
async fn read_transaction(
    context: &RequestContext,
    privacy: Privacy,
    parts: &mut Streaming<SubmitPart>,
) -> Result<Option<CompleteSubmission>, ApiError> {
    let start = match read_part(parts).await? {
        None => return Ok(None),
        Some(Part::Start(start)) => start,
        Some(Part::Body(_) | Part::End(_)) => {
            return Err(ApiError::invalid("start", "a transaction begins with 'start'"));
        }
    };
    context.access.check_unchanged().await?;
    context.access.check_write(&start.register)?;
    let headers = Headers::new(&start.headers)?;
    // Unlike a single request, a stream is slowed down to the application's rate.
    while let Err(refused) = context.access.admit_submission() {
        tokio::time::sleep(refused.retry_after.ok_or(refused)?).await;
    }
    let declared = (start.body_bytes > 0).then_some(start.body_bytes);
    let mut body = wait_for_room(|| context.body_budget.start(&context.access, declared)).await?;
    loop {
        match body.await_part(read_part(parts)).await?? {
            Some(Part::Body(part)) if part.len() > PART_BYTES_MAX => {
                return Err(part_too_large(&format!("has {} bytes", part.len())));
            }
            Some(Part::Body(part)) => wait_for_room(|| body.push(&part)).await?,
            Some(Part::End(_)) => break,
            Some(Part::Start(_)) => {
                let message = "'start' came before the 'end' of the last transaction";
                return Err(ApiError::invalid("start", message));
            }
            None => {
                let message = "the stream closed before 'end': the last transaction is not accepted";
                return Err(ApiError::invalid("end", message));
            }
        }
    }
    let body = body.finish();
    let received = body.bytes.len() as u64;
    if declared.is_some_and(|declared| declared != received) {
        let message = format!("the body has {received} bytes, but 'start' said {}", start.body_bytes);
        return Err(ApiError::invalid("bodyBytes", message));
    }
    let level = AckLevel::new(&context.node, start.holders, &start.outside, start.wait_ms.into())?;
    let SubmitStart { register, idempotency_key, .. } = start;
    Ok(Some(CompleteSubmission { register, body, headers, idempotency_key, submitted: None, level, privacy }))
}
