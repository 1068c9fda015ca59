//! Keeps large frames of a slow link in separate HTTP/2 frames.
//!
//! gRPC joins all frames that are ready into one HTTP/2 frame, and the receiver gets none of them before it
//! has the last. A whole window would then be acknowledged at once, and the line would be idle for a round
//! trip after each.

use std::task::Poll;

use futures::{Stream, StreamExt as _};
use prost::Message as _;
use sorcha_proto::v1;

/// Smaller frames join the previous one. Guess: a separate frame costs 31 bytes of HTTP/2 and TLS.
const LARGE_FRAME_BYTES: usize = 512;

/// While `is_slow` is true, yields once before each large frame that directly follows another frame. gRPC
/// then passes on what it has.
pub(super) fn separate_large_frames(
    mut frames: impl Stream<Item = v1::Frame> + Unpin,
    is_slow: impl Fn() -> bool,
) -> impl Stream<Item = v1::Frame> {
    let mut deferred = None;
    let mut follows_frame = false;
    futures::stream::poll_fn(move |context| {
        if deferred.is_some() {
            return Poll::Ready(deferred.take());
        }
        match frames.poll_next_unpin(context) {
            Poll::Ready(Some(frame))
                if follows_frame && is_slow() && frame.encoded_len() >= LARGE_FRAME_BYTES =>
            {
                deferred = Some(frame);
                context.waker().wake_by_ref();
                Poll::Pending
            }
            next => {
                follows_frame = next.is_ready();
                next
            }
        }
    })
}
