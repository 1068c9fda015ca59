//! Carries requests for the sequence numbers that retention has removed, and their answers. These frames
//! bypass the protocol's state machine.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use prost::Message as _;
use sorcha_peer_core::event::SendPriority;
use sorcha_peer_wire::Extension;
use sorcha_proto::v1;
use sorcha_proto::v1::frame::Body;
use tokio::sync::oneshot;

use super::send_queue::SendQueue;

/// The state of one link.
#[derive(Debug, Default)]
pub(super) struct LinkExpiredNumbers {
    /// The Hello of the remote peer has named this frame.
    is_supported: AtomicBool,
    awaited: Mutex<Option<oneshot::Sender<Vec<v1::ExpiredRange>>>>,
}

impl LinkExpiredNumbers {
    pub(super) fn note_hello(&self, hello: &v1::Hello) {
        self.is_supported.store(Extension::ExpiredNumbers.is_in(&hello.extensions), Ordering::Relaxed);
    }

    /// Asks the remote peer, and waits for its answer. `None` if it is of a version that gives none.
    pub(super) async fn request(&self, queue: &SendQueue) -> Option<Vec<v1::ExpiredRange>> {
        let (sender, answer) = oneshot::channel();
        *self.awaited.lock() = Some(sender);
        self.send(queue, v1::ExpiredNumbers { is_request: true, ranges: Vec::new() })?;
        answer.await.ok()
    }

    /// An answer without a request is dropped.
    pub(super) fn receive_answer(&self, ranges: Vec<v1::ExpiredRange>) {
        if let Some(sender) = self.awaited.lock().take() {
            let _timed_out = sender.send(ranges);
        }
    }

    /// Queues a frame. `None` if the remote peer does not read it, or the queue is full.
    pub(super) fn send(&self, queue: &SendQueue, message: v1::ExpiredNumbers) -> Option<()> {
        if !self.is_supported.load(Ordering::Relaxed) {
            return None;
        }
        let frame = v1::Frame { body: Some(Body::ExpiredNumbers(message)), ..v1::Frame::default() };
        let bytes = frame.encoded_len();
        queue.push(SendPriority::Announce, frame, bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_peer_whose_hello_does_not_name_the_frame_is_not_asked() {
        let link = LinkExpiredNumbers::default();
        link.note_hello(&v1::Hello::default());
        assert_eq!(link.request(&SendQueue::default()).now_or_never(), Some(None));
    }
}
