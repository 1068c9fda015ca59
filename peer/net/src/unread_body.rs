//! Middleware of the HTTP APIs that lets an early response, such as a refusal, reach a client that sends its
//! whole request before it reads.
//!
//! A request is often refused before its body has been read. If the server then closes the connection, it is
//! reset, and the client loses the answer (RFC 9112 § 9.6). Therefore the rest of the body is read and
//! discarded once the answer has begun, within limits. The connection can then serve further requests. HTTP/2
//! does not need this, because it ends single streams.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use http::Version;
use http_body_util::BodyExt as _;
use hyper::body::{Frame, SizeHint};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Longest time to discard one body (guess: 64 MiB over a line of 10 Mbit/s).
const DISCARD_TIME_MAX: Duration = Duration::from_secs(60);
/// A client that sends nothing for this long has read the answer, or is gone (nginx's `lingering_timeout`).
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

async fn discard(mut body: Body, bytes_max: u64) {
    let reading = async {
        let mut left = bytes_max;
        while let Ok(Some(Ok(frame))) = tokio::time::timeout(IDLE_TIMEOUT, body.frame()).await {
            let bytes = frame.data_ref().map_or(0, |data| data.len() as u64);
            match left.checked_sub(bytes) {
                Some(rest) => left = rest,
                None => return,
            }
        }
    };
    // After the timeout the connection is closed.
    let _ended = tokio::time::timeout(DISCARD_TIME_MAX, reading).await;
}

/// [`discard_after`] as the outermost middleware.
pub(crate) async fn discard_unread_body(
    State(bytes_max): State<u64>,
    request: Request,
    next: Next,
) -> Response {
    discard_after(bytes_max, request, |request| next.run(request)).await
}

/// Runs `answer`, and discards at most `bytes_max` of the body that it has not read.
pub async fn discard_after<F: Future<Output = Response>>(
    bytes_max: u64,
    request: Request,
    answer: impl FnOnce(Request) -> F,
) -> Response {
    if request.version() > Version::HTTP_11 {
        return answer(request).await;
    }
    discard_after_in_any_version(bytes_max, request, answer).await
}

/// As [`discard_after`], also for HTTP/2. curl 7.88 loses an answer if its stream is reset afterwards,
/// although RFC 9113 § 8.1 allows that.
pub async fn discard_after_in_any_version<F: Future<Output = Response>>(
    bytes_max: u64,
    request: Request,
    answer: impl FnOnce(Request) -> F,
) -> Response {
    if request.body().is_end_stream() {
        return answer(request).await;
    }
    let (rest, unread) = oneshot::channel();
    let request = request.map(|body| Body::new(WatchedBody { body, side: Side::Request(Some(rest)) }));
    let side = Side::Answer { unread, bytes_max };
    answer(request).await.map(|body| Body::new(WatchedBody { body, side }))
}

/// The body of a request or of its answer.
struct WatchedBody {
    body: Body,
    side: Side,
}

enum Side {
    /// Hands over the rest of the body if it is dropped before its end. `None` once it is read.
    Request(Option<oneshot::Sender<Body>>),
    /// Discards that rest once the answer is being sent. Reading earlier would send `100 Continue`, and so
    /// make a waiting client send its body.
    Answer { unread: oneshot::Receiver<Body>, bytes_max: u64 },
}

impl WatchedBody {
    fn discard_unread(&mut self) {
        // There is no runtime while the process ends.
        if let Side::Answer { unread, bytes_max } = &mut self.side
            && let (Ok(body), Ok(runtime)) = (unread.try_recv(), Handle::try_current())
        {
            runtime.spawn(discard(body, *bytes_max));
        }
    }
}

impl HttpBody for WatchedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        self.discard_unread();
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        if let (Side::Request(rest), Poll::Ready(None | Some(Err(_)))) = (&mut self.side, &polled) {
            *rest = None;
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for WatchedBody {
    fn drop(&mut self) {
        self.discard_unread();
        if let Side::Request(rest) = &mut self.side
            && let Some(rest) = rest.take()
            && !self.body.is_end_stream()
        {
            // Fails if the answer has been dropped before.
            let _ = rest.send(std::mem::take(&mut self.body));
        }
    }
}
