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
use rustls::{ClientConfig, HandshakeKind};
use rustls_pki_types::ServerName;
use sorcha_peer_core::Input;
use sorcha_peer_core::event::{DialError, LinkUp};
use sorcha_peer_core::message::{Frame, Message};
use sorcha_peer_core::types::{Address, LinkId, OpId, PeerId};
use sorcha_peer_identity::tls::TlsState;
use sorcha_pki::authority::ROOT_VALIDITY;
use sorcha_pki::{Authority, IssueRequest, SpiffeId, files};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint};

use super::{Transport, TransportConfig};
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

    /// Writes the certificates of a peer that trusts this CA and those in `more`.
    fn issue(&self, network: &str, name: &str, at: Timestamp, more: &[&TestAuthority]) -> Arc<TlsState> {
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

    fn tls_trusting(&self, name: &str, more: &[&TestAuthority]) -> Arc<TlsState> {
        self.issue("net", name, Timestamp::now(), more)
    }

    fn tls(&self, name: &str) -> Arc<TlsState> {
        self.tls_trusting(name, &[])
    }

    fn client(&self, name: &str) -> Arc<ClientConfig> {
        Arc::clone(&self.tls(name).current().client)
    }

    /// Has a running peer load a new certificate, and the roots of this CA and those in `more`.
    fn renew(&self, peer: &Peer, more: &[&TestAuthority]) {
        self.tls_trusting(peer.tls().current().uri.peer(), more);
        peer.tls().reload(Timestamp::now()).unwrap();
    }

    async fn peer(&self, name: &str) -> Peer {
        Peer::start(self.tls(name)).await
    }

    async fn peer_with(&self, name: &str, configure: impl FnOnce(&mut TransportConfig)) -> Peer {
        Peer::start_with(self.tls(name), configure).await
    }
}

/// A transport and its inputs for the driver.
struct Peer {
    transport: Transport,
    inputs: mpsc::Receiver<Input>,
    at: SocketAddr,
}

impl Peer {
    async fn start(tls: Arc<TlsState>) -> Self {
        Self::start_with(tls, |_| {}).await
    }

    #[expect(clippy::unused_async, reason = "sockets are opened within a runtime")]
    async fn start_with(tls: Arc<TlsState>, configure: impl FnOnce(&mut TransportConfig)) -> Self {
        let mut config = TransportConfig::on_loopback();
        configure(&mut config);
        let (sender, inputs) = mpsc::channel(1024);
        let (transport, at) = Transport::start(config, tls, sender, axum::Router::new()).unwrap();
        Self { transport, inputs, at }
    }

    fn tls(&self) -> &TlsState {
        &self.transport.context.tls
    }

    /// Dials a new listener, with which the test plays the line to the remote peer.
    async fn dial_line(&self) -> TcpListener {
        let line = TcpListener::bind("127.0.0.1:0").await.unwrap();
        self.transport.dial(OpId(1), Address::new(line.local_addr().unwrap().to_string()), None);
        line
    }

    /// Opens a TLS connection to this peer.
    async fn connect(&self, config: Arc<ClientConfig>) -> TlsStream<TcpStream> {
        let tcp = TcpStream::connect(self.at).await.unwrap();
        TlsConnector::from(config).connect(ServerName::try_from("peer").unwrap(), tcp).await.unwrap()
    }

    async fn channel(&self, config: Arc<ClientConfig>) -> Channel {
        open_channel(&Endpoint::from_static("http://peer"), self.connect(config).await).await.unwrap()
    }

    /// Sends `GET /v1/identity` over HTTP/1.1 after a full handshake. The answer is empty if this peer
    /// refuses the certificate, which in TLS 1.3 happens after the client's handshake.
    async fn get_identity(&self, config: &ClientConfig) -> String {
        let mut config = config.clone();
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        let mut stream = self.connect(Arc::new(config)).await;
        assert_eq!(stream.get_ref().1.handshake_kind(), Some(HandshakeKind::Full));
        let request = b"GET /v1/identity HTTP/1.1\r\nhost: peer\r\nconnection: close\r\n\r\n";
        let _ = stream.write_all(request).await;
        let mut answer = Vec::new();
        let _ = timeout(TIMEOUT, stream.read_to_end(&mut answer)).await.unwrap();
        String::from_utf8(answer).unwrap()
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

/// Starts alice and bob, without a link.
async fn start_pair() -> (Peer, Peer) {
    let authority = TestAuthority::new();
    (authority.peer("alice").await, authority.peer("bob").await)
}

fn id(name: &str) -> PeerId {
    PeerId::of_uri(&format!("spiffe://example.org/net/{name}"))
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
