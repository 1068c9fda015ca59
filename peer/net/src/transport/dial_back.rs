//! Finds out by which addresses remote peers reach this one.
//!
//! There are two sources. A remote peer that dials this one names the dialled address in the request that
//! opens the link. And this peer can ask a peer that it has dialled to dial back. That peer dials only the
//! source IP address of the request, so that no request can direct it to a third party.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use sorcha_peer_core::address::{AddressScope, DialBackResult};
use sorcha_peer_core::message::LinkPeer;
use sorcha_peer_core::types::{LinkId, PeerId};
use sorcha_proto::v1::peer_link_client::PeerLinkClient;
use sorcha_proto::v1::{DialBackRequest, DialBackResponse};
use tokio::sync::{Semaphore, broadcast};
use tokio::time::timeout;
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::connection::PeerInfo;
use super::context::TransportContext;
use super::dial::check_peer_at;
use super::link::LinkTable;
use super::settings::DIALLED_ADDRESS_HEADER;
use crate::limits::KeyedSemaphore;

/// Timeout of one dial back: TCP and a slow handshake.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of a request to dial back: the dial, and some more round trips.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Between two dials to one peer. Guess: a peer asks three peers at once after a change, each once.
const DIAL_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Dials at a time; further requests are refused. Guess.
const DIALS_MAX: usize = 16;
/// Results that a slow subscriber may miss.
const RESULTS_MAX: usize = 64;

/// Collects the addresses at which remote peers have reached this one, and asks them to dial back.
#[derive(Debug)]
pub(super) struct DialBackClient {
    results: broadcast::Sender<DialBackResult>,
    /// The link on which this peer has asked last.
    last_asked: AtomicU64,
}

impl DialBackClient {
    pub(super) fn new() -> Self {
        Self { results: broadcast::Sender::new(RESULTS_MAX), last_asked: AtomicU64::new(0) }
    }

    pub(super) fn subscribe(&self) -> broadcast::Receiver<DialBackResult> {
        self.results.subscribe()
    }

    /// Reports the address that a peer names in the request that opens a link. `own_uri` is this peer's URI.
    pub(super) fn report_dialled_address(&self, peer: &LinkPeer, own_uri: &str, metadata: &MetadataMap) {
        // A till reaches itself if it has the LAN address that the office has in its own LAN. That proves
        // nothing.
        let is_proof = |address: &SocketAddr| {
            peer.uri != own_uri || AddressScope::of(address.ip()) != Some(AddressScope::Private)
        };
        let address: Option<SocketAddr> =
            metadata.get(DIALLED_ADDRESS_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
        if let Some(address) = address.filter(is_proof) {
            let result = DialBackResult { peer: peer.id, uri: peer.uri.clone(), address, outcome: Ok(()) };
            // Fails only without a subscriber.
            drop(self.results.send(result));
        }
    }

    /// Asks one of the peers that this one has dialled, in round-robin order, to dial this peer at `port`.
    pub(super) async fn ask_next_peer(&self, links: &LinkTable, port: u16) -> Option<DialBackResult> {
        let (id, link) = links.next_dialled(LinkId(self.last_asked.load(Ordering::Relaxed)))?;
        self.last_asked.store(id.0, Ordering::Relaxed);
        let peer = link.info.peer.clone();
        let mut client = PeerLinkClient::new(link.channel.get()?.clone());
        let answer = timeout(REQUEST_TIMEOUT, client.dial_back(DialBackRequest { port: port.into() })).await;
        let answer = answer.ok()?.inspect_err(|status| {
            tracing::debug!(peer = peer.uri, "a peer does not dial back: {}", status.message());
        });
        let DialBackResponse { address, error } = answer.ok()?.into_inner();
        let outcome = if error.is_empty() { Ok(()) } else { Err(error) };
        Some(DialBackResult { peer: peer.id, uri: peer.uri, address: address.parse().ok()?, outcome })
    }
}

/// Answers the requests of remote peers to dial them, within limits.
#[derive(Debug)]
pub(super) struct DialBackServer {
    context: Arc<TransportContext>,
    dials: Semaphore,
    /// One request at a time for each remote peer.
    requests: KeyedSemaphore<PeerId>,
}

impl DialBackServer {
    pub(super) fn new(context: Arc<TransportContext>) -> Self {
        Self { context, dials: Semaphore::new(DIALS_MAX), requests: KeyedSemaphore::new(1) }
    }

    /// Dials the peer that has sent the request, at this port.
    pub(super) async fn dial_back(&self, info: &PeerInfo, port: u32) -> Result<DialBackResponse, Status> {
        let port = u16::try_from(port).ok().filter(|port| *port > 0);
        let port = port.ok_or_else(|| Status::invalid_argument("the port must be between 1 and 65535"))?;
        if info.via.is_some() {
            return Err(Status::failed_precondition(
                "a gateway hides the caller's address: ask another peer",
            ));
        }
        let busy = |why: &str| Status::resource_exhausted(format!("{why}: ask later"));
        let permit = self
            .requests
            .try_acquire(&info.peer.id)
            .ok_or_else(|| busy("this peer was dialled back just now"))?;
        let _dial = self.dials.try_acquire().map_err(|_| busy("too many peers are dialled back"))?;
        let address = SocketAddr::new(info.connection.remote.ip().to_canonical(), port);
        let error = match timeout(DIAL_TIMEOUT, check_peer_at(&self.context, address, info.peer.id)).await {
            Ok(Ok(())) => String::new(),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("connect to {address}: timed out after {} s", DIAL_TIMEOUT.as_secs()),
        };
        tokio::spawn(async move {
            tokio::time::sleep(DIAL_INTERVAL_MIN).await;
            drop(permit);
        });
        Ok(DialBackResponse { address: address.to_string(), error })
    }
}
