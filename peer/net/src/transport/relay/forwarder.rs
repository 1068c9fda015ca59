//! Handles received relay frames: forwards connections between two links within limits, and passes those that
//! end at this peer to the listener. It never waits, so no connection holds up a link.
//!
//! The caller sends `Connect` to the relay, and the relay sends `Incoming` to the target. After that `Data`,
//! `Credit` (flow control) and `Close` pass through.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use sorcha_peer_core::types::PeerId;
use sorcha_proto::v1;
use sorcha_proto::v1::relay::Step;
use tokio::sync::{Semaphore, mpsc};

use super::connections::{Destination, Leg, LinkRelay, WIDE_WINDOW_BYTES};
use super::endpoint::open_endpoint;
use crate::error_text::printable;
use crate::limits::KeyedSemaphore;
use crate::transport::tunnel::{IncomingTunnel, Segment};

/// Connections that this peer forwards at a time; further ones are refused. Enough for all pairs of the
/// largest holder set (the members of a private register) that is linked fully. Each buffers at most a window
/// in each direction.
const FORWARDED_MAX: usize = 256;
/// Forwarded connections from one peer to another, so that one caller cannot take all connections of a link.
/// Guess: a link, and some that are ending.
const FORWARDED_PER_PAIR_MAX: usize = 4;
/// Directions of forwarded connections that buffer more than the usual window at a time. Guess: as much
/// memory as the send queues.
const WIDE_BUFFERS_MAX: usize = 64;

/// What a peer forwards for other peers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RelayStats {
    /// Connections that are open now.
    pub connections: u64,
    /// Bytes of all connections since the start, in both directions.
    pub bytes: u64,
}

#[derive(Debug)]
pub(crate) struct Forwarder {
    connections: Arc<Semaphore>,
    wide_buffers: Arc<Semaphore>,
    per_pair: KeyedSemaphore<(PeerId, PeerId)>,
    bytes: AtomicU64,
    incoming: mpsc::Sender<IncomingTunnel>,
}

impl Forwarder {
    /// Connections that end at this peer are sent to `incoming`, each with the address of its relay.
    pub(crate) fn new(incoming: mpsc::Sender<IncomingTunnel>) -> Self {
        Self {
            connections: Arc::new(Semaphore::new(FORWARDED_MAX)),
            wide_buffers: Arc::new(Semaphore::new(WIDE_BUFFERS_MAX)),
            per_pair: KeyedSemaphore::new(FORWARDED_PER_PAIR_MAX),
            bytes: AtomicU64::new(0),
            incoming,
        }
    }

    pub(crate) fn stats(&self) -> RelayStats {
        RelayStats {
            connections: (FORWARDED_MAX - self.connections.available_permits()) as u64,
            bytes: self.bytes.load(Ordering::Relaxed),
        }
    }

    /// Handles a frame that came on `link`. `find_link` returns the link on which a connection to a peer
    /// continues.
    pub(crate) fn receive(
        &self,
        link: &Arc<LinkRelay>,
        frame: v1::Relay,
        find_link: impl FnOnce(PeerId) -> Option<Arc<LinkRelay>>,
    ) {
        if !link.is_ready() {
            return;
        }
        let leg = Leg::of_frame(link, &frame);
        let Some(step) = frame.step else { return };
        if let Some(destination) = leg.destination() {
            return self.handle_step(&leg, step, &destination);
        }
        let opened = match step {
            Step::Connect(peer) if frame.from_opener => PeerId::from_slice(&peer)
                .filter(|peer| *peer != link.peer)
                .and_then(find_link)
                .ok_or("the relay has no direct link to that peer")
                .and_then(|onward| self.forward(link, &leg, &onward)),
            Step::Incoming(_) if frame.from_opener => self.accept(link, &leg),
            // Frames may still be on their way when a connection ends.
            _ => Ok(()),
        };
        if let Err(reason) = opened {
            leg.refuse(reason);
        }
    }

    /// Continues a connection that was opened on the link `from` on the link `to`.
    fn forward(&self, from: &LinkRelay, inbound: &Leg, to: &Arc<LinkRelay>) -> Result<(), &'static str> {
        let pair_permit = self.per_pair.try_acquire(&(from.peer, to.peer));
        let pair_permit =
            pair_permit.ok_or("the relay is full: it forwards several connections to that peer already")?;
        let total_permit = Arc::clone(&self.connections).try_acquire_owned();
        let total_permit =
            total_permit.map_err(|_| "the relay is full: it forwards the maximum number of connections")?;
        let permits = Arc::new((total_permit, pair_permit));
        let onward = Leg::new(to);
        let forwarded_to =
            |leg: &Leg| Destination::Forwarded { leg: leg.clone(), _permits: Arc::clone(&permits) };
        inbound.add(None, forwarded_to(&onward))?;
        onward.add(Some(Step::Incoming(true)), forwarded_to(inbound)).inspect_err(|_| inbound.remove())
    }

    /// Passes a connection that ends at this peer to the listener.
    fn accept(&self, link: &LinkRelay, leg: &Leg) -> Result<(), &'static str> {
        let slot = self.incoming.try_reserve().map_err(|error| match error {
            mpsc::error::TrySendError::Full(()) => "that peer has too many connections without a handshake",
            mpsc::error::TrySendError::Closed(()) => "that peer is shutting down",
        })?;
        let (stream, _) = open_endpoint(link, leg.clone(), None)?;
        slot.send((stream, link.remote));
        Ok(())
    }

    /// Handles a step of an open connection.
    fn handle_step(&self, leg: &Leg, step: Step, destination: &Destination) {
        match (step, destination) {
            (Step::Data(data), _) => self.forward_data(leg, data, destination),
            (Step::Credit(bytes_read), Destination::Local(buffer)) => buffer.acknowledge(bytes_read),
            (Step::Credit(bytes_read), Destination::Forwarded { leg, .. }) => leg.send_credit(bytes_read),
            (Step::Window(bytes), _) => {
                self.widen_window(leg, WIDE_WINDOW_BYTES.min(bytes as usize), destination);
            }
            (Step::Close(reason), _) => {
                leg.remove();
                destination.close(&printable(&reason));
            }
            (Step::Connect(_) | Step::Incoming(_), _) => {}
        }
    }

    fn widen_window(&self, leg: &Leg, bytes: usize, destination: &Destination) {
        match destination {
            Destination::Local(buffer) => {
                leg.widen_window(bytes, None);
                buffer.widen_outgoing(bytes);
            }
            // A relay that is short of buffers drops the offer, and the connection keeps its window.
            Destination::Forwarded { .. } if self.wide_buffers.available_permits() < WIDE_BUFFERS_MAX / 2 => {
            }
            Destination::Forwarded { leg: onward, .. } => {
                leg.widen_window(bytes, Some(Arc::clone(&self.wide_buffers)));
                onward.offer_window(bytes);
            }
        }
    }

    fn forward_data(&self, leg: &Leg, data: Bytes, destination: &Destination) {
        let bytes = data.len() as u64;
        match destination {
            Destination::Local(buffer) => {
                let offset = buffer.received();
                if buffer.receive(&Segment { offset, data, ends: false }) < offset + bytes {
                    leg.abort_for_exceeded_credit();
                }
            }
            Destination::Forwarded { leg: onward, .. } => {
                if onward.send_data(&data) {
                    self.bytes.fetch_add(bytes, Ordering::Relaxed);
                }
            }
        }
    }
}
