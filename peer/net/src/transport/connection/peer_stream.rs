//! A TLS connection with the identity of its remote side. It can be closed from outside, and keeps the error
//! that ended it.
//!
//! It also applies the bandwidth limits, and fails on a flood of HTTP/2 control frames.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use rustls_pki_types::CertificateDer;
use sorcha_peer_core::event::TransportKind;
use sorcha_peer_core::message::LinkPeer;
use sorcha_peer_core::path::{LinkEnds, LinkPath};
use sorcha_peer_core::types::{Address, PeerId};
use sorcha_pki::PublicKey;
use sorcha_rate_limit::RateLimit;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio_rustls::TlsStream;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::server::Connected;

use super::bandwidth::{BandwidthLimits, Throttle, UploadGate};
use super::error::ConnectionError;
use super::http2_frames::ControlFrameCounter;
use super::socket::{self, Socket};
use crate::lan::may_be_on_lan;
use crate::limits::{KeyedPermit, RateCharge};

/// HTTP/2 frames without requests or data. Guess: a correct peer sends a few a minute.
const CONTROL_FRAMES_PER_SECOND: u32 = 1_000;
const CONTROL_FRAMES_BURST: Duration = Duration::from_secs(5);

/// The remote side of a connection, as each request on it gets it.
#[derive(Debug, Clone)]
pub(crate) enum RemoteSide {
    Peer(PeerInfo),
    /// No certificate: a proxy has ended the TLS of a peer, and forwards the calls of its tunnel.
    Anonymous(ConnectionInfo),
}

#[derive(Debug, Clone)]
pub(crate) struct ConnectionInfo {
    /// Of a relayed connection: the address of the relay, only for logs.
    pub(crate) remote: SocketAddr,
    /// Closes the connection.
    pub(crate) close: CancellationToken,
    /// Calls of tunnels, and of members without a certificate, so far. They keep a connection without a link
    /// open.
    pub(crate) calls: Arc<AtomicU64>,
    /// This connection's use of the rate limit of its source address; refunded once the connection proves
    /// useful.
    pub(crate) charge: Option<Arc<RateCharge<IpAddr>>>,
    /// Set by the first link on the connection.
    pub(crate) has_link: Arc<AtomicBool>,
    /// What ended the connection.
    pub(crate) error: Arc<OnceLock<ConnectionError>>,
    pub(crate) upload_gate: Arc<UploadGate>,
}

/// A remote peer, identified by its certificate alone.
#[derive(Debug, Clone)]
pub struct PeerInfo {
    pub peer: LinkPeer,
    pub(crate) connection: ConnectionInfo,
    /// The certificates that it showed, its own first.
    pub(crate) chain: Arc<[CertificateDer<'static>]>,
    /// The local address of a TCP connection.
    pub(crate) local: Option<SocketAddr>,
    /// `None` if a tunnel, a relay, a proxy or a gateway is in between.
    pub(crate) ends: Option<LinkEnds>,
    pub(crate) path: LinkPath,
    pub(crate) transport: TransportKind,
    /// Of a relayed connection: `via <name of the relay>`; of one through a gateway:
    /// `via gateway <its address>`. It is shown in place of an address, and no ban by address matches it.
    pub(crate) via: Option<Address>,
}

impl RemoteSide {
    pub(crate) fn connection(&self) -> &ConnectionInfo {
        match self {
            Self::Peer(info) => &info.connection,
            Self::Anonymous(connection) => connection,
        }
    }
}

impl PeerInfo {
    /// The key that the remote peer has proved to hold in the handshake.
    pub fn public_key(&self) -> Option<PublicKey> {
        PublicKey::of_certificate(self.chain.first()?).ok()
    }

    /// The network's operator calls peers and has no links.
    pub(crate) fn is_operator(&self) -> bool {
        self.peer.uri.ends_with("/operator")
    }

    pub(crate) fn is_relayed(&self) -> bool {
        self.transport == TransportKind::Relayed
    }
}

pub(crate) struct PeerStream {
    tls: TlsStream<Socket>,
    remote: RemoteSide,
    closed: Pin<Box<WaitForCancellationFutureOwned>>,
    /// The listener's permits for an accepted connection, released when the connection ends.
    pub(crate) permits: Option<ConnectionPermits>,
    control_frames: ControlFrameCounter,
    control_rate: RateLimit,
    upload: Throttle,
    download: Throttle,
}

pub(crate) type ConnectionPermits = (OwnedSemaphorePermit, Option<KeyedPermit<PeerId>>);

impl PeerStream {
    /// Identifies the remote side of a connection after its handshake. `charge`: to the source of an accepted
    /// connection.
    pub(crate) fn new(
        tls: TlsStream<Socket>,
        remote: SocketAddr,
        close: CancellationToken,
        charge: Option<Arc<RateCharge<IpAddr>>>,
    ) -> Result<Self, ConnectionError> {
        let (socket, session) = tls.get_ref();
        let control_frames = match &tls {
            TlsStream::Client(_) if session.alpn_protocol() == Some(b"h2") => {
                ControlFrameCounter::of_server()
            }
            TlsStream::Client(_) => ControlFrameCounter::Off,
            TlsStream::Server(_) => ControlFrameCounter::of_client(),
        };
        let transport = socket::transport(socket);
        let local = socket::local_address(socket);
        let closed = Box::pin(close.clone().cancelled_owned());
        let (calls, has_link, error) = Default::default();
        let connection =
            ConnectionInfo { remote, close, calls, charge, has_link, error, upload_gate: Arc::default() };
        let remote = match session.peer_certificates() {
            Some(chain @ [leaf, ..]) => {
                let uri = sorcha_pki::trust::leaf_identity_of(leaf);
                let uri = uri.map_err(ConnectionError::certificate_refused)?;
                RemoteSide::Peer(PeerInfo {
                    peer: LinkPeer { id: PeerId::of_uri(uri.as_str()), uri: uri.to_string() },
                    connection,
                    chain: chain.iter().map(|der| der.clone().into_owned()).collect(),
                    local,
                    ends: local.map(|local| LinkEnds { local, remote }),
                    path: LinkPath::Direct,
                    transport,
                    via: socket::via(socket),
                })
            }
            _ if transport == TransportKind::Stream => RemoteSide::Anonymous(connection),
            _ => return Err(ConnectionError::no_certificate()),
        };
        let control_rate = RateLimit::new(Duration::ZERO, Instant::now());
        let (upload, download) = Default::default();
        Ok(Self { tls, remote, closed, permits: None, control_frames, control_rate, upload, download })
    }

    /// Limits the bytes a second, together with other connections.
    pub(crate) fn limit_bandwidth(&mut self, limits: &BandwidthLimits) {
        if let RemoteSide::Peer(info) = &self.remote {
            // Any caller can claim to be local, so its address must agree.
            let is_local = info.path == LinkPath::Local && may_be_on_lan(info.connection.remote.ip());
            // The bytes of a relayed connection are counted on the link that carries them.
            if is_local || info.is_relayed() {
                return;
            }
        }
        self.upload.rate.clone_from(&limits.upload);
        self.download.rate.clone_from(&limits.download);
        if let Some(rate) = &limits.upload {
            self.remote.connection().upload_gate.enable(rate);
        }
    }

    /// Records that the remote address is that of a gateway, and says nothing about the caller.
    pub(crate) fn mark_forwarded(&mut self) {
        if let RemoteSide::Peer(info) = &mut self.remote {
            info.ends = None;
            info.via
                .get_or_insert_with(|| Address::new(format!("via gateway {}", info.connection.remote.ip())));
        }
    }

    pub(crate) fn set_path(&mut self, path: LinkPath) {
        if let RemoteSide::Peer(info) = &mut self.remote {
            info.path = path;
        }
    }

    pub(crate) fn remote(&self) -> &RemoteSide {
        &self.remote
    }

    fn check_open(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        match self.closed.as_mut().poll(context) {
            Poll::Ready(()) => {
                Err(io::Error::new(io::ErrorKind::ConnectionAborted, "this peer closed the connection"))
            }
            Poll::Pending => Ok(()),
        }
    }

    /// Fails on a flood of control frames.
    fn check_control_frames(&mut self, bytes: &[u8]) -> io::Result<()> {
        let count = self.control_frames.count(bytes);
        let cost = Duration::from_secs(1) * count / CONTROL_FRAMES_PER_SECOND;
        if count == 0 || self.control_rate.take(cost, CONTROL_FRAMES_BURST, Instant::now()).is_zero() {
            return Ok(());
        }
        let peer = match &self.remote {
            RemoteSide::Peer(info) => info.peer.uri.as_str(),
            RemoteSide::Anonymous(_) => "",
        };
        let error =
            format!("it sends more than {CONTROL_FRAMES_PER_SECOND} HTTP/2 control frames per second");
        tracing::info!(remote = %self.remote.connection().remote, peer, "closed a connection: {error}");
        Err(io::Error::other(error))
    }

    fn record_error<T>(&self, result: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if let Poll::Ready(Err(error)) = &result {
            let _ = self.remote.connection().error.set(ConnectionError::of(error));
        }
        result
    }
}

impl Connected for PeerStream {
    type ConnectInfo = RemoteSide;

    fn connect_info(&self) -> RemoteSide {
        self.remote.clone()
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_open(context)?;
        ready!(self.download.poll_ready(context));
        let before = buffer.filled().len();
        let part_len = self.download.part_len(buffer.remaining());
        let mut result = if part_len == buffer.remaining() {
            Pin::new(&mut self.tls).poll_read(context, buffer)
        } else {
            let mut part = ReadBuf::new(buffer.initialize_unfilled_to(part_len));
            let result = Pin::new(&mut self.tls).poll_read(context, &mut part);
            let read = part.filled().len();
            buffer.advance(read);
            result
        };
        if let Poll::Ready(Ok(())) = result {
            self.download.transferred(buffer.filled().len() - before);
            result = Poll::Ready(self.check_control_frames(&buffer.filled()[before..]));
        }
        self.record_error(result)
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_open(context)?;
        ready!(self.upload.poll_ready(context));
        let part = &data[..self.upload.part_len(data.len())];
        let result = Pin::new(&mut self.tls).poll_write(context, part);
        if let Poll::Ready(Ok(bytes)) = &result {
            self.upload.transferred(*bytes);
            self.remote.connection().upload_gate.note_written(*bytes);
        }
        self.record_error(result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.upload.rate.is_some() {
            let first = parts.iter().find(|part| !part.is_empty());
            return self.poll_write(context, first.map_or(&[], |part| part));
        }
        self.check_open(context)?;
        let result = Pin::new(&mut self.tls).poll_write_vectored(context, parts);
        self.record_error(result)
    }

    /// So that the head and the data of an HTTP/2 frame share a TLS record and a system call.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_open(context)?;
        let result = Pin::new(&mut self.tls).poll_flush(context);
        self.record_error(result)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_open(context)?;
        Pin::new(&mut self.tls).poll_shutdown(context)
    }
}
