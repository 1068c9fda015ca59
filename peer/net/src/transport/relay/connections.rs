//! The relayed connections on one link: what each has still to send, and where its received bytes go.
//!
//! The link takes frames from here when it has room. Until then a connection keeps its bytes in one buffer of
//! at most a window, so neither many small frames nor a link that does not read can take more memory.
//!
//! Flow control is by *credit*: the receiver reports how many bytes it has read, and the sender stays within
//! a window beyond that. Both peers must have offered the `relay` frame in their Hello, the first frame of a
//! link.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Waker;

use bytes::{Bytes, BytesMut};
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use sorcha_peer_core::types::{Address, PeerId};
use sorcha_peer_wire::Extension;
use sorcha_proto::v1;
use sorcha_proto::v1::frame::Body;
use sorcha_proto::v1::relay::Step;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::KeyedPermit;
use crate::transport::connection::PeerInfo;
use crate::transport::tunnel::{Segment, SegmentBuffer, WINDOW_BYTES};

/// Connections on one link that one side has opened; further ones are refused. Guess: a peer is a member of a
/// few private registers.
const CONNECTIONS_PER_SIDE_MAX: usize = 64;
/// Refusals that wait to be sent. Further ones are dropped, and their dials time out.
const REFUSALS_MAX: usize = 64;
/// Data of one frame, and so the longest wait of an urgent frame behind it: as for a chunk.
const DATA_BYTES_MAX: usize = 16 * 1024;
/// The window of a busy connection (link.proto): enough for 10 Mbit/s at a round trip of 750 ms.
pub(super) const WIDE_WINDOW_BYTES: usize = 1024 * 1024;

const LINK_ENDED: &str = "a link of the relay has ended";
const CREDIT_EXCEEDED: &str = "more bytes were sent through the relay than their credit allows";
const BUFFERS_FULL: &str = "the relay is full: too many of its connections wait for slow links";

/// Identifies a connection on one link. Each side numbers those that it opens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ConnectionId {
    number: u64,
    is_opened_here: bool,
}

impl ConnectionId {
    fn frame(self, step: Step) -> v1::Frame {
        let relay = v1::Relay { connection: self.number, from_opener: self.is_opened_here, step: Some(step) };
        v1::Frame { body: Some(Body::Relay(relay)), ..v1::Frame::default() }
    }
}

/// What a forwarded connection takes of the relay's limits: of all connections, and of those from one peer to
/// another.
pub(super) type ForwardPermits = (OwnedSemaphorePermit, KeyedPermit<(PeerId, PeerId)>);

/// Where the received bytes of a connection go.
#[derive(Debug, Clone)]
pub(super) enum Destination {
    /// The connection ends at this peer.
    Local(SegmentBuffer),
    /// It continues on another link. The permits are returned when both links are done with it.
    Forwarded { leg: Leg, _permits: Arc<ForwardPermits> },
}

impl Destination {
    /// Ends the connection after the bytes so far. `reason` is empty if its other end has closed it.
    pub(super) fn close(&self, reason: &str) {
        match self {
            Self::Local(buffer) if reason.is_empty() => {
                buffer.receive(&Segment { offset: buffer.received(), data: Bytes::new(), ends: true });
                // No more credit comes, and a writer must not wait for it.
                buffer.acknowledge(u64::MAX);
            }
            Self::Local(buffer) => buffer.fail(reason.to_owned()),
            Self::Forwarded { leg, .. } => leg.close(reason),
        }
    }
}

#[derive(Debug)]
struct Connection {
    destination: Destination,
    /// The most bytes that `data` may hold.
    window_bytes: usize,
    /// Of a forwarded connection with a wide window: it needs one of these permits while `data` exceeds the
    /// usual window.
    wide_buffers: Option<Arc<Semaphore>>,
    wide_buffer: Option<OwnedSemaphorePermit>,
    /// The fields from here on are still to be sent, in this order.
    opening: Option<Step>,
    window_offer: Option<u32>,
    credit: Option<u64>,
    data: BytesMut,
    close: Option<String>,
}

impl Connection {
    fn next_step(&mut self, data_bytes_max: usize) -> Option<Step> {
        let step = self.opening.take().or_else(|| self.window_offer.take().map(Step::Window));
        if let Some(step) = step.or_else(|| self.credit.take().map(Step::Credit)) {
            return Some(step);
        }
        if self.data.is_empty() {
            return self.close.take().map(Step::Close);
        }
        if self.data.len() > data_bytes_max {
            return Some(Step::Data(self.data.split_to(data_bytes_max).freeze()));
        }
        // Takes the allocation too, so that an idle connection holds no memory.
        self.wide_buffer = None;
        Some(Step::Data(std::mem::take(&mut self.data).freeze()))
    }

    /// The error says why the connection must end.
    fn queue_data(&mut self, data: &[u8]) -> Result<(), &'static str> {
        let length = self.data.len() + data.len();
        if length > self.window_bytes {
            return Err(CREDIT_EXCEEDED);
        }
        if length > WINDOW_BYTES
            && self.wide_buffer.is_none()
            && let Some(buffers) = &self.wide_buffers
        {
            self.wide_buffer = Some(Arc::clone(buffers).try_acquire_owned().map_err(|_| BUFFERS_FULL)?);
        }
        self.data.extend_from_slice(data);
        Ok(())
    }
}

#[derive(Debug, Default)]
struct State {
    connections: BTreeMap<ConnectionId, Connection>,
    /// Connections that may have something to send, each once, served in round-robin order.
    send_order: VecDeque<ConnectionId>,
    refusals: VecDeque<(ConnectionId, &'static str)>,
    has_ended: bool,
}

/// The relayed connections that one link carries.
#[derive(Debug)]
pub(crate) struct LinkRelay {
    /// The remote peer of the link.
    pub(super) peer: PeerId,
    pub(super) remote: SocketAddr,
    /// `via <name of the remote peer>`.
    pub(crate) via: Address,
    /// A link that is itself relayed carries no connections.
    is_direct: bool,
    /// The remote peer's Hello lists the `relay` frame among its extensions.
    is_offered: AtomicBool,
    /// This peer has accepted the link and sent its Hello, which relay frames must not overtake.
    is_hello_sent: AtomicBool,
    next_number: AtomicU64,
    state: Mutex<State>,
    sender: AtomicWaker,
}

impl LinkRelay {
    pub(crate) fn new(info: &PeerInfo) -> Self {
        let name = info.peer.uri.rsplit('/').next().unwrap_or_default();
        Self {
            peer: info.peer.id,
            remote: info.connection.remote,
            via: Address::new(format!("via {name}")),
            is_direct: !info.is_relayed(),
            is_offered: AtomicBool::new(false),
            is_hello_sent: AtomicBool::new(false),
            next_number: AtomicU64::new(1),
            state: Mutex::default(),
            sender: AtomicWaker::new(),
        }
    }

    /// Whether the link can carry relayed connections: it does not go through a relay itself.
    pub(crate) fn is_direct(&self) -> bool {
        self.is_direct
    }

    pub(crate) fn note_remote_hello(&self, hello: &v1::Hello) {
        self.is_offered
            .fetch_or(self.is_direct && Extension::Relay.is_in(&hello.extensions), Ordering::Release);
    }

    /// Looks for this peer's Hello among the frames that the link sends.
    pub(crate) fn note_sent(&self, frame: &v1::Frame) {
        if matches!(frame.body, Some(Body::Hello(_))) {
            self.is_hello_sent.store(true, Ordering::Release);
        }
    }

    pub(super) fn is_offered(&self) -> bool {
        self.is_offered.load(Ordering::Acquire)
    }

    /// Whether both sides have offered the `relay` frame.
    pub(crate) fn is_ready(&self) -> bool {
        self.is_offered() && self.is_hello_sent.load(Ordering::Acquire)
    }

    /// The next frame to send. Without one, `waker` is woken when there may be one. Has one caller.
    /// `data_bytes_max` makes the frames of a slow link smaller.
    pub(crate) fn pop(&self, waker: &Waker, data_bytes_max: Option<usize>) -> Option<v1::Frame> {
        self.sender.register(waker);
        if !self.is_ready() {
            return None;
        }
        let mut state = self.state.lock();
        if let Some((id, reason)) = state.refusals.pop_front() {
            return Some(id.frame(Step::Close(reason.to_owned())));
        }
        let data_bytes_max = data_bytes_max.map_or(DATA_BYTES_MAX, |bytes| bytes.min(DATA_BYTES_MAX));
        while let Some(id) = state.send_order.pop_front() {
            let Some(step) =
                state.connections.get_mut(&id).and_then(|connection| connection.next_step(data_bytes_max))
            else {
                continue;
            };
            if matches!(step, Step::Close(_)) {
                state.connections.remove(&id);
            } else {
                state.send_order.push_back(id);
            }
            return Some(id.frame(step));
        }
        None
    }

    /// The link has ended, and with it all its connections.
    pub(crate) fn end(&self) {
        let ended = std::mem::replace(&mut *self.state.lock(), State { has_ended: true, ..State::default() });
        for connection in ended.connections.values() {
            connection.destination.close(LINK_ENDED);
        }
    }
}

/// One connection on one link. A forwarded connection has two legs.
#[derive(Debug, Clone)]
pub(super) struct Leg {
    link: Arc<LinkRelay>,
    id: ConnectionId,
}

impl Leg {
    /// Numbers a connection that this side is about to open.
    pub(super) fn new(link: &Arc<LinkRelay>) -> Self {
        let number = link.next_number.fetch_add(1, Ordering::Relaxed);
        Self { link: Arc::clone(link), id: ConnectionId { number, is_opened_here: true } }
    }

    /// The connection that a received frame names. It may not exist.
    pub(super) fn of_frame(link: &Arc<LinkRelay>, frame: &v1::Relay) -> Self {
        let id = ConnectionId { number: frame.connection, is_opened_here: !frame.from_opener };
        Self { link: Arc::clone(link), id }
    }

    /// Adds the connection to its link. `opening` is its first step, if this side opens it. The error says
    /// why it is refused.
    pub(super) fn add(&self, opening: Option<Step>, destination: Destination) -> Result<(), &'static str> {
        let mut state = self.link.state.lock();
        if state.has_ended {
            return Err(LINK_ENDED);
        }
        let of_side = state.connections.keys().filter(|id| id.is_opened_here == self.id.is_opened_here);
        if of_side.count() >= CONNECTIONS_PER_SIDE_MAX {
            return Err("the relay is full: one of its links carries the maximum number of connections");
        }
        let connection = Connection {
            destination,
            window_bytes: WINDOW_BYTES,
            wide_buffers: None,
            wide_buffer: None,
            opening,
            window_offer: None,
            credit: None,
            data: BytesMut::new(),
            close: None,
        };
        state.connections.insert(self.id, connection);
        state.send_order.push_back(self.id);
        drop(state);
        self.link.sender.wake();
        Ok(())
    }

    /// Tells the remote peer why a connection that it has opened was not added.
    pub(super) fn refuse(&self, reason: &'static str) {
        let mut state = self.link.state.lock();
        if state.refusals.len() < REFUSALS_MAX {
            state.refusals.push_back((self.id, reason));
        }
        drop(state);
        self.link.sender.wake();
    }

    /// `None` if there is no such connection.
    pub(super) fn destination(&self) -> Option<Destination> {
        self.link.state.lock().connections.get(&self.id).map(|connection| connection.destination.clone())
    }

    /// Forgets a connection that the remote peer has closed.
    pub(super) fn remove(&self) {
        let mut state = self.link.state.lock();
        state.connections.remove(&self.id);
        state.send_order.retain(|id| *id != self.id);
    }

    /// Queues bytes; `false` if the connection has ended. More than a window ends it.
    pub(super) fn send_data(&self, data: &[u8]) -> bool {
        let queued = self.update(|connection| connection.queue_data(data));
        if let Some(Err(reason)) = queued {
            self.abort(reason);
        }
        queued == Some(Ok(()))
    }

    /// Lets the connection queue as much as the remote side has offered. `wide_buffers` limits that for
    /// forwarded connections.
    pub(super) fn widen_window(&self, bytes: usize, wide_buffers: Option<Arc<Semaphore>>) {
        self.update(|connection| {
            connection.window_bytes = connection.window_bytes.max(bytes);
            connection.wide_buffers = wide_buffers;
        });
    }

    /// Tells the remote side that it may send this far beyond its credit.
    pub(super) fn offer_window(&self, bytes: usize) {
        self.update(|connection| connection.window_offer = Some(bytes as u32));
    }

    /// Queues a credit, in place of one that is not sent yet.
    pub(super) fn send_credit(&self, bytes_read: u64) {
        self.update(|connection| connection.credit = Some(bytes_read));
    }

    /// Ends the connection on this link after what is queued. The first reason counts.
    pub(super) fn close(&self, reason: &str) {
        self.update(|connection| connection.close = Some(reason.to_owned()));
    }

    /// Ends the connection on this link and at its destination, because one of its ends has ignored flow
    /// control.
    pub(super) fn abort_for_exceeded_credit(&self) {
        self.abort(CREDIT_EXCEEDED);
    }

    fn abort(&self, reason: &str) {
        if let Some(destination) = self.destination() {
            destination.close(reason);
        }
        self.close(reason);
    }

    /// Changes what the connection has to send. `None` if it has ended.
    fn update<T>(&self, change: impl FnOnce(&mut Connection) -> T) -> Option<T> {
        let mut state = self.link.state.lock();
        let result = change(state.connections.get_mut(&self.id).filter(|it| it.close.is_none())?);
        if !state.send_order.contains(&self.id) {
            state.send_order.push_back(self.id);
        }
        drop(state);
        self.link.sender.wake();
        Some(result)
    }
}
