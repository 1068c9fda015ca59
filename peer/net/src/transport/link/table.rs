//! The table of all open links, and the task that reads each of them.
//!
//! Received frames go as `Input`s to the driver. Frames about reports and cursors, and those of connections
//! that are relayed over the link, are handled within the transport.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use parking_lot::Mutex;
use prost::Message as _;
use sorcha_peer_core::Input;
use sorcha_peer_core::event::{LinkOrigin, LinkUp};
use sorcha_peer_core::message::{Frame, Message};
use sorcha_peer_core::path::LinkPath;
use sorcha_peer_core::types::{Address, LinkId, PeerId};
use sorcha_peer_wire::{
    BodyBytes, FrameError, PackingBase, TRANSPORT_FRAMES, frame_from_proto, split_group, unpack_pushes,
};
use sorcha_proto::v1;
use sorcha_proto::v1::frame::Body;
use sorcha_proto::v1::relay::Step;
use tokio::sync::{Notify, broadcast, mpsc};
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::cursor_exchange::CursorInbox;
use super::message_cost::MessageCostLimit;
use super::requests::ReportRequest;
use super::state::{CLOSE_TIMEOUT, Link, SharedLinkState};
use crate::error_text::{call_error_text, printable};
use crate::transport::connection::PeerInfo;
use crate::transport::relay::{Forwarder, LinkRelay};
use crate::transport::settings::FRAME_BYTES_MAX;

/// Requests for reports that wait for their answer. Guess: every link of a large network asks at once.
const REPORT_REQUESTS_MAX: usize = 128;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkEnd {
    /// One of the two sides closed it.
    Closed,
    Broken,
}

/// The driver takes no more inputs.
struct DriverEnded;

#[derive(Debug)]
pub(crate) struct LinkTable {
    by_id: Mutex<BTreeMap<LinkId, Arc<Link>>>,
    next_id: AtomicU64,
    max_count: usize,
    inputs: mpsc::Sender<Input>,
    pub(crate) shared: Arc<SharedLinkState>,
    pub(crate) report_requests: broadcast::Sender<ReportRequest>,
    pub(crate) expired_requests: broadcast::Sender<LinkId>,
    pub(crate) cursor_inbox: CursorInbox,
    pub(crate) forwarder: Forwarder,
    /// Notified whenever a link is removed.
    removed: Notify,
}

impl LinkTable {
    pub(crate) fn new(max_count: usize, inputs: mpsc::Sender<Input>, forwarder: Forwarder) -> Self {
        Self {
            by_id: Mutex::default(),
            next_id: AtomicU64::new(1),
            max_count,
            inputs,
            shared: Arc::default(),
            report_requests: broadcast::Sender::new(REPORT_REQUESTS_MAX),
            expired_requests: broadcast::Sender::new(REPORT_REQUESTS_MAX),
            cursor_inbox: CursorInbox::default(),
            forwarder,
            removed: Notify::new(),
        }
    }

    pub(crate) fn get(&self, id: LinkId) -> Option<Arc<Link>> {
        self.by_id.lock().get(&id).cloned()
    }

    pub(crate) fn count(&self) -> usize {
        self.by_id.lock().len()
    }

    pub(crate) fn all(&self) -> Vec<Arc<Link>> {
        self.by_id.lock().values().cloned().collect()
    }

    /// The newest open link to this peer that `is_usable` accepts.
    fn find_newest(&self, peer: PeerId, is_usable: impl Fn(&Link) -> bool) -> Option<Arc<Link>> {
        let by_id = self.by_id.lock();
        let mut open = by_id.values().filter(|link| link.close_reason.get().is_none());
        open.rfind(|link| link.info.peer.id == peer && is_usable(link)).cloned()
    }

    fn relay_to(&self, peer: PeerId) -> Option<Arc<LinkRelay>> {
        self.find_newest(peer, |link| link.relay.is_ready()).map(|link| Arc::clone(&link.relay))
    }

    pub(crate) fn to_keeper(&self, peer: &PeerId) -> Option<Arc<Link>> {
        self.find_newest(*peer, |link| link.is_greeted.load(Ordering::Relaxed))
    }

    /// The next direct link after `last` that this side has dialled, in round-robin order. Local and punched
    /// links are left out: a dial-back over a local link would confirm an address that only this LAN can
    /// reach.
    pub(crate) fn next_dialled(&self, last: LinkId) -> Option<(LinkId, Arc<Link>)> {
        let by_id = self.by_id.lock();
        let after = by_id.range((Bound::Excluded(last), Bound::Unbounded));
        let mut links = after.chain(by_id.range(..=last));
        links
            .find(|(_, link)| link.info.path == LinkPath::Direct && link.direct_channel().is_some())
            .map(|(id, link)| (*id, Arc::clone(link)))
    }

    /// The direct links that this side has dialled, each with the remote peer and the channel for further
    /// calls.
    pub(crate) fn dialled(&self) -> Vec<(LinkId, PeerInfo, Channel)> {
        let by_id = self.by_id.lock();
        let dialled = by_id.iter().filter_map(|(id, link)| Some((*id, link, link.direct_channel()?.clone())));
        dialled.map(|(id, link, channel)| (id, link.info.clone(), channel)).collect()
    }

    /// Closes links whose local address this machine no longer has. Nothing else reports that they are dead.
    pub(crate) fn close_without_address(&self, is_present: impl Fn(IpAddr) -> bool) {
        for link in
            self.all().iter().filter(|link| link.info.local.is_some_and(|local| !is_present(local.ip())))
        {
            link.abort("this machine no longer has the address of the connection".to_owned());
        }
    }

    pub(crate) async fn wait_until_empty(&self) {
        loop {
            let removed = self.removed.notified();
            if self.by_id.lock().is_empty() {
                return;
            }
            removed.await;
        }
    }

    /// Adds a link on a connection on which this side showed the certificate with this digest. `None` if
    /// there are too many. The caller must then call [`LinkTable::run`] or [`LinkTable::remove`].
    pub(crate) fn add(
        &self,
        info: PeerInfo,
        own_certificate_sha256: [u8; 32],
    ) -> Option<(LinkId, Arc<Link>)> {
        let mut by_id = self.by_id.lock();
        if by_id.len() >= self.max_count {
            return None;
        }
        let id = LinkId(self.next_id.fetch_add(1, Ordering::Relaxed));
        let link = Arc::new(Link::new(info, own_certificate_sha256, Arc::clone(&self.shared)));
        by_id.insert(id, Arc::clone(&link));
        Some((id, link))
    }

    pub(crate) fn remove(&self, id: LinkId) {
        self.by_id.lock().remove(&id);
        self.removed.notify_waiters();
    }

    /// Reads the link until it ends: `LinkUp` is its first input and `LinkDown` its last.
    pub(crate) async fn run(
        &self,
        id: LinkId,
        link: Arc<Link>,
        opened: LinkOrigin,
        address: Address,
        incoming: Streaming<v1::Frame>,
    ) -> LinkEnd {
        let PeerInfo { peer, connection, transport, via, path, ends, .. } = &link.info;
        let address = via.clone().unwrap_or(address);
        let up = LinkUp {
            link: id,
            opened,
            peer: peer.clone(),
            address,
            transport: *transport,
            path: *path,
            ends: *ends,
        };
        let (end, reason) = match self.inputs.send(Input::LinkUp(up)).await {
            Ok(()) => tokio::select! {
                biased;
                () = connection.close.cancelled() => {
                    (LinkEnd::Closed, "this peer closed the connection".to_owned())
                }
                end = self.read(id, &link, incoming) => end,
            },
            Err(_) => (LinkEnd::Closed, "the peer is shutting down".to_owned()),
        };
        let end = if link.close_reason.get().is_some() { LinkEnd::Closed } else { end };
        link.queue.finish();
        link.relay.end();
        self.by_id.lock().remove(&id);
        let error = connection.error.get().map(ToString::to_string);
        let reason = link.close_reason.get().cloned().or(error).unwrap_or(reason);
        // Fails only after the driver has ended.
        let _ = self.inputs.send(Input::LinkDown { link: id, reason }).await;
        self.removed.notify_waiters();
        link.read_ended.cancel();
        // The listening side may still have the end of its stream to send; the dialling side closes when it
        // has read that.
        if opened == LinkOrigin::Accepted {
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, connection.close.cancelled()).await;
        }
        connection.close.cancel();
        end
    }

    /// Sends frames to the driver, one at a time, so that a busy driver holds back the socket. Reading pauses
    /// while the remote peer exceeds its `MessageCostLimit`.
    async fn read(&self, id: LinkId, link: &Link, mut incoming: Streaming<v1::Frame>) -> (LinkEnd, String) {
        let closed = |reason: &str| (LinkEnd::Closed, reason.to_owned());
        let mut costs = MessageCostLimit::new(Instant::now());
        let mut base = PackingBase::default();
        let error = loop {
            let frame = match incoming.message().await {
                Ok(Some(frame)) => frame,
                Ok(None) => return closed("the remote peer closed the link"),
                Err(status) if is_decode_error(&status) => break printable(status.message()),
                Err(status) if status.message().is_empty() => {
                    return (LinkEnd::Broken, format!("the connection broke ({:?})", status.code()));
                }
                Err(status) => return (LinkEnd::Broken, call_error_text(&status)),
            };
            let bytes = frame.encoded_len();
            if bytes > FRAME_BYTES_MAX {
                break format!("{bytes} bytes, the maximum is {FRAME_BYTES_MAX}");
            }
            link.received.fetch_add(bytes as u64, Ordering::Relaxed);
            if let Some(Body::Relay(relay)) = frame.body {
                // Only the peer that asks for a connection pays for it, not the relay that passes it on.
                if matches!(relay.step, Some(Step::Connect(_))) {
                    tokio::time::sleep(costs.take_relay_request(Instant::now())).await;
                }
                self.forwarder.receive(&link.relay, relay, |peer| self.relay_to(peer));
                continue;
            }
            if let Some(Body::CursorExchange(message)) = frame.body {
                if !self.cursor_inbox.receive(link.info.peer.id, message) {
                    tokio::time::sleep(costs.take_report(Instant::now())).await;
                }
                continue;
            }
            link.note_received(&frame);
            // A request is dropped if this peer answers none.
            match frame.body {
                Some(Body::ExpiredNumbers(message)) if message.is_request => {
                    drop(self.expired_requests.send(id));
                }
                Some(Body::ExpiredNumbers(message)) => link.awaited.receive_expired(message.ranges),
                Some(Body::ReportRequest(request)) => drop(self.report_requests.send((id, request))),
                Some(Body::Reports(reports)) => drop(link.awaited.reports.send_replace(reports)),
                _ => match self.pass_on(id, frame, bytes, &mut base, &mut costs).await {
                    Ok(()) => continue,
                    Err(DriverEnded) => return closed("the peer is shutting down"),
                },
            }
            tokio::time::sleep(costs.take_report(Instant::now())).await;
        };
        // The frames after an unreadable one cannot be read either.
        if self.inputs.send(Input::BadFrame { link: id, error: error.clone() }).await.is_ok() {
            link.flush_goodbye().await;
        }
        (LinkEnd::Closed, format!("received an invalid frame: {error}"))
    }

    /// Sends a frame of `bytes` encoded bytes to the driver, and a group or a packed frame as the pushes that
    /// it stands for. The first of those counts with all bytes. The remote peer's Hello sets `base`.
    async fn pass_on(
        &self,
        id: LinkId,
        frame: v1::Frame,
        mut bytes: usize,
        base: &mut PackingBase,
        costs: &mut MessageCostLimit,
    ) -> Result<(), DriverEnded> {
        match frame.body {
            Some(Body::PushGroup(group)) => match split_group(group, frame.ack, frame.ack_bits) {
                Ok(pushes) => {
                    for push in pushes {
                        self.send_to_driver(id, self.decode(push), std::mem::take(&mut bytes), costs).await?;
                    }
                    Ok(())
                }
                Err(error) => self.send_to_driver(id, Err(error), bytes, costs).await,
            },
            Some(Body::PackedPushes(packed)) => match unpack_pushes(&packed, base) {
                Ok((pushes, body_bytes)) => {
                    self.shared.counters.bodies_received.add(body_bytes);
                    for push in pushes {
                        self.send_to_driver(id, Ok(push), std::mem::take(&mut bytes), costs).await?;
                    }
                    Ok(())
                }
                Err(error) => self.send_to_driver(id, Err(error), bytes, costs).await,
            },
            Some(Body::Hello(ref hello)) => {
                let lacks_frames = TRANSPORT_FRAMES.iter().any(|number| !hello.extensions.contains(number));
                let mut frame = self.decode(frame);
                if let Ok(Frame { message: Message::Hello(hello), .. }) = &mut frame {
                    hello.is_too_old |= lacks_frames;
                    *base = PackingBase::new(hello);
                }
                self.send_to_driver(id, frame, bytes, costs).await
            }
            _ => self.send_to_driver(id, self.decode(frame), bytes, costs).await,
        }
    }

    /// Converts a frame, and counts its body.
    fn decode(&self, frame: v1::Frame) -> Result<Frame, FrameError> {
        // The core's form of a deflated chunk has only the plain bytes.
        let chunk_bytes =
            if let Some(Body::Chunk(chunk)) = &frame.body { Some(chunk.data.len()) } else { None };
        let frame = frame_from_proto(frame)?;
        let body = BodyBytes::of_message(&frame.message);
        self.shared
            .counters
            .bodies_received
            .add(BodyBytes { carried: chunk_bytes.unwrap_or(body.carried), ..body });
        Ok(frame)
    }

    async fn send_to_driver(
        &self,
        id: LinkId,
        frame: Result<Frame, FrameError>,
        bytes: usize,
        costs: &mut MessageCostLimit,
    ) -> Result<(), DriverEnded> {
        let input = match frame {
            Ok(frame) => {
                let delay = costs.take(&frame.message, Instant::now());
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                Input::Frame { link: id, frame, bytes: bytes as u32 }
            }
            Err(error) => Input::BadFrame { link: id, error: error.to_string() },
        };
        self.inputs.send(input).await.map_err(|_| DriverEnded)
    }
}

/// Whether a status comes from this side's decoder, for a message that is too long or not protobuf. It has no
/// code of its own.
fn is_decode_error(status: &Status) -> bool {
    let text = status.message();
    ["message length too large", "decode", "invalid compression flag"].iter().any(|part| text.contains(part))
}
