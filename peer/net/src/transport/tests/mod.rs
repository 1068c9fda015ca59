//! The transport on real sockets with real certificates.

mod connection_limits;
mod dial_back;
mod fallback;
mod links;
mod malformed_input;
mod orders;
mod packing;
mod paths;
mod push_groups;
mod relay;
mod slow_lines;
mod trust;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use sorcha_peer_core::Input;
use sorcha_peer_core::event::{DialError, LinkUp};
use sorcha_peer_core::message::{Frame, Message};
use sorcha_peer_core::types::{Address, LinkId, OpId};
use sorcha_peer_identity::tls::TlsState;
use sorcha_pki::authority::ROOT_VALIDITY;
use sorcha_pki::{Authority, IssueRequest, SpiffeId, files};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint};

use super::{Timeouts, Transport, TransportConfig};
use crate::http_client::open_channel;

/// Longer than anything in these tests takes.
const TIMEOUT: Duration = Duration::from_secs(20);

struct TestAuthority {
    authority: Authority,
    directory: TempDir,
}

impl TestAuthority {
    fn new() -> Self {
        Self::at(Timestamp::now())
    }

    fn at(now: Timestamp) -> Self {
        let authority = Authority::generate("example.org", now, ROOT_VALIDITY).unwrap();
        Self { authority, directory: tempfile::tempdir().unwrap() }
    }

    /// The certificates of a peer that trusts this CA and those in `more`.
    fn tls(&self, network: &str, name: &str, at: Timestamp, more: &[&TestAuthority]) -> Arc<TlsState> {
        let identity = SpiffeId::new("example.org", network, name).unwrap();
        let issued = self.authority.issue(&IssueRequest::new(identity.clone(), at)).unwrap();
        let roots: String = std::iter::once(self)
            .chain(more.iter().copied())
            .map(|authority| authority.authority.certificate_pem())
            .collect();
        let directory = self.directory.path().join(format!("{network}-{name}"));
        files::write_identity(&directory, &issued, &roots).unwrap();
        Arc::new(TlsState::load(&directory, identity, at).unwrap())
    }

    async fn peer(&self, name: &str) -> Peer {
        Peer::start(self.tls("net", name, Timestamp::now(), &[]), 1000).await
    }
}

/// A transport and its inputs for the driver.
struct Peer {
    transport: Transport,
    inputs: mpsc::Receiver<Input>,
    at: SocketAddr,
}

impl Peer {
    async fn start(tls: Arc<TlsState>, links_max: usize) -> Self {
        Self::start_with(tls, links_max, Timeouts::default()).await
    }

    async fn start_with(tls: Arc<TlsState>, links_max: usize, timeouts: Timeouts) -> Self {
        let mut config = TransportConfig::on_loopback();
        config.limits.links_max = links_max;
        Self::start_as(tls, config, timeouts).await
    }

    #[expect(clippy::unused_async, reason = "sockets are opened within a runtime")]
    async fn start_as(tls: Arc<TlsState>, config: TransportConfig, timeouts: Timeouts) -> Self {
        let (sender, inputs) = mpsc::channel(1024);
        let started =
            Transport::start(TransportConfig { timeouts, ..config }, tls, sender, axum::Router::new());
        let (transport, at) = started.unwrap();
        Self { transport, inputs, at }
    }

    fn address(&self) -> Address {
        Address::new(self.at.to_string())
    }

    fn dial(&self, op: u64, other: &Peer) {
        self.transport.dial(OpId(op), other.address(), None);
    }

    async fn next(&mut self) -> Input {
        timeout(TIMEOUT, self.inputs.recv())
            .await
            .expect("an input arrives")
            .expect("the transport is running")
    }

    async fn up(&mut self) -> LinkUp {
        match self.next().await {
            Input::LinkUp(up) => up,
            other => panic!("expected a link, not {other:?}"),
        }
    }

    async fn down(&mut self, link: LinkId) -> String {
        match self.next().await {
            Input::LinkDown { link: down, reason } if down == link => reason,
            other => panic!("expected the end of {link:?}, not {other:?}"),
        }
    }

    async fn frame(&mut self) -> (LinkId, Frame) {
        match self.next().await {
            Input::Frame { link, frame, bytes } => {
                assert_eq!(bytes as usize, sorcha_peer_wire::frame_len(&frame));
                (link, frame)
            }
            other => panic!("expected a frame, not {other:?}"),
        }
    }

    async fn dial_failed(&mut self) -> DialError {
        match self.next().await {
            Input::DialFailed { error, .. } => error,
            other => panic!("expected a failed dial, not {other:?}"),
        }
    }

    async fn bad_frame(&mut self) -> String {
        match self.next().await {
            Input::BadFrame { error, .. } => error,
            other => panic!("expected a bad frame, not {other:?}"),
        }
    }
}

/// Both ends of a new link that `one` dials.
async fn link(one: &mut Peer, other: &mut Peer) -> (LinkUp, LinkUp) {
    one.dial(1, other);
    (one.up().await, other.up().await)
}

async fn grpc_channel(connection: TlsStream<TcpStream>) -> Channel {
    open_channel(&Endpoint::from_static("http://peer"), connection).await.unwrap()
}

fn ping(sequence: u64) -> Frame {
    Frame {
        sequence,
        ack: 0,
        ack_bits: 0,
        message: Message::Ping { nonce: sequence, members: 0, notice: None },
    }
}

fn chunk(sequence: u64, bytes: usize) -> Frame {
    let message = Message::Chunk {
        id: sorcha_peer_core::types::TxId::from_bytes([7; 32]),
        index: 0,
        data: bytes::Bytes::from(vec![1; bytes]).into(),
        proof: Vec::new(),
    };
    Frame { sequence, ack: 0, ack_bits: 0, message }
}
