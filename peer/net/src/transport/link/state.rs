//! The state of one link: the frames that it has to send, its traffic, and how it is closed.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Poll, ready};
use std::time::{Duration, Instant};

use futures::Stream;
use parking_lot::Mutex;
use prost::Message as _;
use sorcha_peer_core::event::SendPriority;
use sorcha_peer_core::message::{Frame, Message};
use sorcha_peer_wire::{BodyBytes, Extension, TRANSPORT_FRAMES};
use sorcha_proto::v1;
use sorcha_proto::v1::frame::Body;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use super::byte_counters::ByteCounters;
use super::packing::{LinkPacking, PackingBudget};
use super::requests::AwaitedAnswers;
use super::send_queue::{QueuedBytes, QueuedFrame, SendQueue};
use super::send_rate::SendRate;
use super::separation::separate_large_frames;
use crate::transport::connection::PeerInfo;
use crate::transport::relay::LinkRelay;

/// From the orderly close of a link until its connection is cut, whatever is still queued. Guess: two round
/// trips on the worst line, and a reserve.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// From when the last frame leaves the queue until TCP has it. Guess: HTTP/2 and TLS write at once.
const FLUSH_TIME: Duration = Duration::from_millis(100);

/// Data of a relay frame on a slow link: half a second at 32 kbit/s, with 2 % for headers.
const SLOW_RELAY_DATA_BYTES: usize = 2 * 1024;

/// Bytes of the frames of one link.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Queued for sending. A packed frame counts when it leaves the queue.
    pub sent: u64,
    pub received: u64,
}

#[derive(Debug, Default)]
pub(crate) struct SharedLinkState {
    queued: QueuedBytes,
    pub(crate) budget: PackingBudget,
    pub(crate) counters: ByteCounters,
    /// The links whose queues hold frames back until the driver's turn ends.
    holding: Mutex<Vec<Weak<Link>>>,
}

impl SharedLinkState {
    /// Releases the frames that the queues hold back.
    pub(crate) fn end_turn(&self) {
        for link in self.holding.lock().drain(..).filter_map(|link| link.upgrade()) {
            link.is_holding.store(false, Ordering::Relaxed);
            link.queue.end_turn();
        }
    }
}

#[derive(Debug)]
pub(crate) struct Link {
    shared: Arc<SharedLinkState>,
    pub(crate) packing: LinkPacking,
    /// The link is listed in `SharedLinkState::holding`.
    is_holding: AtomicBool,
    send_rate: Mutex<SendRate>,
    pub(super) queue: SendQueue,
    sent: AtomicU64,
    pub(super) received: AtomicU64,
    pub(crate) info: PeerInfo,
    /// SHA-256 of the certificate that this peer showed.
    pub(crate) own_certificate_sha256: [u8; 32],
    /// Notified when either peer has a new certificate: the side that dialled replaces the link.
    pub(crate) outdated: Notify,
    /// For further calls on the connection of a link that this side has dialled.
    pub(crate) channel: OnceLock<Channel>,
    pub(super) awaited: AwaitedAnswers,
    /// The Hello of the remote peer has arrived.
    pub(super) is_greeted: AtomicBool,
    /// The relayed connections that this link carries.
    pub(crate) relay: Arc<LinkRelay>,
    /// Why this side closed it; the first reason counts.
    pub(super) close_reason: OnceLock<String>,
    /// The task that reads the link has ended.
    pub(super) read_ended: CancellationToken,
}

impl Link {
    pub(super) fn new(
        info: PeerInfo,
        own_certificate_sha256: [u8; 32],
        shared: Arc<SharedLinkState>,
    ) -> Self {
        Self {
            queue: SendQueue::new(shared.queued.clone()),
            shared,
            packing: LinkPacking::default(),
            is_holding: AtomicBool::new(false),
            send_rate: Mutex::new(SendRate::new(Instant::now())),
            sent: AtomicU64::new(0),
            received: AtomicU64::new(0),
            relay: Arc::new(LinkRelay::new(&info)),
            info,
            own_certificate_sha256,
            outdated: Notify::new(),
            channel: OnceLock::new(),
            awaited: AwaitedAnswers::default(),
            is_greeted: AtomicBool::new(false),
            close_reason: OnceLock::new(),
            read_ended: CancellationToken::new(),
        }
    }

    /// Queues a frame and returns the encoded bytes that it adds, or 0 if it will be packed. If the queue is
    /// full, closes the link as too slow.
    pub(crate) fn send(self: &Arc<Self>, class: SendPriority, frame: &Frame) -> Option<usize> {
        if let Message::Hello(hello) = &frame.message {
            self.packing.note_own_hello(hello);
        }
        if self.packing.accepts(class, &frame.message, &self.shared.budget) {
            self.queue.push_unpacked(class, frame).map_err(|reason| self.abort(reason)).ok()?;
            if !self.is_holding.swap(true, Ordering::Relaxed) {
                self.shared.holding.lock().push(Arc::downgrade(self));
            }
            return Some(0);
        }
        let queued = if let Message::Push(_) = frame.message {
            self.queue.push_transaction(class, frame)
        } else {
            let mut frame = sorcha_peer_wire::frame_to_proto(frame);
            if let Some(Body::Hello(hello)) = &mut frame.body {
                hello.extensions.extend(TRANSPORT_FRAMES);
                hello.extensions.extend(self.relay.is_direct().then_some(Extension::Relay as u32));
            }
            let bytes = frame.encoded_len();
            self.queue.push(class, frame, bytes).map(|()| bytes)
        };
        let bytes = queued.map_err(|reason| self.abort(reason)).ok()?;
        self.sent.fetch_add(bytes as u64, Ordering::Relaxed);
        self.shared.counters.bodies_sent.add(BodyBytes::of_message(&frame.message));
        Some(bytes)
    }

    /// The wire form of a frame that has left the queue.
    fn encode(&self, queued: QueuedFrame) -> v1::Frame {
        let first = match queued {
            QueuedFrame::Encoded(frame) => return frame,
            QueuedFrame::Unpacked(first) => first,
        };
        let (frame, body_bytes) = self.packing.pack(&first, &self.queue, &self.shared.budget);
        let bytes = frame.encoded_len();
        self.sent.fetch_add(bytes as u64, Ordering::Relaxed);
        self.shared.counters.add_packed(first.class, bytes);
        self.shared.counters.bodies_sent.add(body_bytes);
        frame
    }

    /// The bytes a second of this link's own frames, without those of relayed connections.
    pub(crate) fn send_rate(&self) -> Option<u64> {
        self.send_rate.lock().bytes_per_second(Instant::now())
    }

    /// Looks for the remote peer's Hello among the frames that the link receives.
    pub(super) fn note_received(&self, frame: &v1::Frame) {
        if let Some(Body::Hello(hello)) = &frame.body {
            self.relay.note_remote_hello(hello);
            self.packing.note_remote_hello(hello);
            self.is_greeted.store(true, Ordering::Relaxed);
        }
    }

    /// Queues a frame that bypasses the core, and returns its length. `None` if the frame is dropped, because
    /// the handshake is not over or the queue is full.
    fn send_unnumbered(&self, class: SendPriority, body: Body) -> Option<usize> {
        let frame = v1::Frame { body: Some(body), ..v1::Frame::default() };
        let bytes = frame.encoded_len();
        let is_queued =
            self.is_greeted.load(Ordering::Relaxed) && self.queue.push(class, frame, bytes).is_ok();
        is_queued.then_some(bytes)
    }

    pub(crate) fn send_cursors(&self, message: v1::CursorExchange) {
        let bytes = self.send_unnumbered(SendPriority::Control, Body::CursorExchange(message));
        self.sent.fetch_add(bytes.unwrap_or(0) as u64, Ordering::Relaxed);
    }

    /// Waits for the remote peer's next reports. `None` if the request was dropped.
    pub(crate) async fn request_reports(&self, request: v1::ReportRequest) -> Option<v1::Reports> {
        let mut answers = self.awaited.reports.subscribe();
        self.send_unnumbered(SendPriority::Announce, Body::ReportRequest(request))?;
        answers.changed().await.ok()?;
        Some(answers.borrow().clone())
    }

    pub(crate) fn send_reports(&self, reports: v1::Reports) {
        self.send_unnumbered(SendPriority::Announce, Body::Reports(reports));
    }

    /// Asks what the remote peer's retention has removed. `None` if the request was dropped.
    pub(crate) async fn request_expired(&self) -> Option<Vec<v1::ExpiredRange>> {
        let answer = self.awaited.await_expired();
        let request = v1::ExpiredNumbers { is_request: true, ranges: Vec::new() };
        self.send_unnumbered(SendPriority::Announce, Body::ExpiredNumbers(request))?;
        answer.await.ok()
    }

    pub(crate) fn send_expired(&self, ranges: Vec<v1::ExpiredRange>) {
        let answer = v1::ExpiredNumbers { is_request: false, ranges };
        self.send_unnumbered(SendPriority::Announce, Body::ExpiredNumbers(answer));
    }

    pub(crate) fn traffic(&self) -> Traffic {
        Traffic { sent: self.sent.load(Ordering::Relaxed), received: self.received.load(Ordering::Relaxed) }
    }

    /// The channel for further calls, if this side has dialled the link and it is not relayed.
    pub(super) fn direct_channel(&self) -> Option<&Channel> {
        self.channel.get().filter(|_| !self.info.is_relayed())
    }

    /// Closes it at once, without sending what is queued.
    pub(crate) fn abort(&self, reason: String) {
        let _ = self.close_reason.set(reason);
        self.queue.abort();
        self.info.connection.close.cancel();
    }

    /// Sends what is queued within [`CLOSE_TIMEOUT`], and closes it.
    pub(crate) fn close(self: &Arc<Self>, reason: String) {
        let _ = self.close_reason.set(reason);
        self.queue.finish();
        let link = Arc::clone(self);
        tokio::spawn(async move {
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, link.read_ended.cancelled()).await;
            link.info.connection.close.cancel();
        });
    }

    /// Waits until the core's answer to an unreadable frame is sent: the connection ends with the stream.
    pub(super) async fn flush_goodbye(&self) {
        if tokio::time::timeout(CLOSE_TIMEOUT, self.queue.drained()).await.is_ok() {
            tokio::time::sleep(FLUSH_TIME).await;
        }
    }
}

/// The frames to send, as the body of the request or answer.
pub(crate) fn outgoing_frames(link: Arc<Link>) -> impl Stream<Item = v1::Frame> + Send + 'static {
    separate_large_frames(own_and_relayed_frames(Arc::clone(&link)), move || link.packing.is_on())
}

/// While both wait, the link's own frames and those of relayed connections get equal shares of its bytes.
fn own_and_relayed_frames(link: Arc<Link>) -> impl Stream<Item = v1::Frame> + Unpin {
    // Bytes of own frames that go before the next relayed one.
    let mut own_bytes_due: usize = 0;
    futures::stream::poll_fn(move |context| {
        let gate = &link.info.connection.upload_gate;
        ready!(gate.poll_open(context));
        let relay_bytes = link.packing.is_on().then_some(SLOW_RELAY_DATA_BYTES).or(gate.unwritten_max());
        let mut relayed =
            if own_bytes_due == 0 { link.relay.pop(context.waker(), relay_bytes) } else { None };
        if relayed.is_none() {
            if let Poll::Ready(own) = link.queue.poll_pop(context) {
                let own = own.map(|queued| link.encode(queued));
                if let Some(frame) = &own {
                    link.relay.note_sent(frame);
                    let bytes = frame.encoded_len();
                    gate.add_frame(bytes);
                    link.send_rate.lock().add(bytes, Instant::now());
                    own_bytes_due = own_bytes_due.saturating_sub(bytes);
                }
                return Poll::Ready(own);
            }
            relayed = link.relay.pop(context.waker(), relay_bytes);
        }
        let Some(frame) = relayed else { return Poll::Pending };
        own_bytes_due = frame.encoded_len();
        gate.add_frame(own_bytes_due);
        link.sent.fetch_add(own_bytes_due as u64, Ordering::Relaxed);
        Poll::Ready(Some(frame))
    })
}
