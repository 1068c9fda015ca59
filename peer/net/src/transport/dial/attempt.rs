//! One attempt to open a link: resolves the address, connects, checks the identity of the remote peer, and
//! starts the gRPC stream of frames.
//!
//! A dial tries the transports in the order that the selector gives: `Stream` (directly on TCP), `Exchange`
//! (a tunnel of unary gRPC calls) and `Rest` (a tunnel of HTTP/1.1 calls). A "service" is a DNS SRV name that
//! stands for several peers.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use scopeguard::ScopeGuard;
use sorcha_peer_core::event::{DialError, DialFailure, LinkOrigin, TransportKind};
use sorcha_peer_core::path::LinkPath;
use sorcha_peer_core::types::{Address, LinkId};
use sorcha_proto::v1;
use sorcha_proto::v1::peer_link_client::PeerLinkClient;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::either::Either;
use tonic::transport::Endpoint;
use tonic::{Request, Streaming};

use super::dialer::Dialer;
use super::handshake::{ExpectedPeer, connection_failed, identify, unfinished};
use crate::dns::resolve_service;
use crate::error_text::call_error_text;
use crate::http_client::open_channel;
use crate::transport::connection::ConnectionError;
use crate::transport::connection::socket::Socket;
use crate::transport::link::{Link, outgoing_frames};
use crate::transport::progress::Progress;
use crate::transport::settings;
use crate::transport::tcp::ReadAhead;
use crate::transport::tunnel::{GrpcCalls, HttpCalls, open_tunnel};

/// A whole dial, with all transports, unless bytes keep arriving.
pub(super) const DIAL_TIMEOUT: Duration = Duration::from_secs(20);
/// A whole dial on which bytes keep arriving. The core waits 40 s for the result.
pub(super) const SLOW_DIAL_TIMEOUT: Duration = Duration::from_secs(35);

/// A link that this side has dialled. It has to be passed to `LinkTable::run`, which reads and later removes
/// it.
#[must_use]
pub(super) struct DialledLink {
    pub(super) id: LinkId,
    pub(super) link: Arc<Link>,
    pub(super) opened: LinkOrigin,
    /// The address that was dialled.
    pub(super) address: Address,
    /// The address that it resolved to.
    pub(super) remote: SocketAddr,
    pub(super) incoming: Streaming<v1::Frame>,
}

impl DialledLink {
    /// Reads a link that cannot be replaced while it is open. Closes it `delay` after one of its ends has got
    /// a new certificate.
    pub(super) async fn run_until_outdated(self, dialer: &Dialer, delay: Duration, reason: &'static str) {
        let link = Arc::clone(&self.link);
        let closing = tokio::spawn(async move {
            link.outdated.notified().await;
            sleep(delay).await;
            link.close(reason.to_owned());
        });
        dialer.context.links.run(self.id, self.link, self.opened, self.address, self.incoming).await;
        closing.abort();
    }
}

/// A link to open.
#[derive(Clone, Copy)]
pub(super) struct Dial<'a> {
    pub(super) dialer: &'a Arc<Dialer>,
    pub(super) opened: LinkOrigin,
    pub(super) address: &'a Address,
    pub(super) expected: ExpectedPeer,
    pub(super) path: LinkPath,
}

impl Dial<'_> {
    /// Opens the link to the address, or to the first peer of a service that answers.
    pub(super) async fn open(self) -> Result<DialledLink, DialError> {
        let Self { address, mut expected, .. } = self;
        if !address.is_service() {
            return self.open_with(&self.transports()).await;
        }
        if expected == ExpectedPeer::Any {
            expected = ExpectedPeer::AnyOther;
        }
        let mut errors = Vec::new();
        let mut all = DialFailure::default();
        for address in &resolve_service(address.as_str()).await.map_err(DialError::unreachable)? {
            let dial = Dial { address, expected, ..self };
            match dial.open_with(&dial.transports()).await {
                Ok(link) => return Ok(link),
                Err(error) => {
                    errors.push(error.to_string());
                    let failure = error.to_failure();
                    all.untrusted_uri = all.untrusted_uri.or(failure.untrusted_uri);
                    all.is_web_server |= failure.is_web_server;
                    all.refusal = all.refusal.or(failure.refusal);
                }
            }
        }
        all.reason = format!("{address}: {}", errors.join("; "));
        Err(DialError::Unreachable(all))
    }

    /// The transports to try. A local address gets only the best one, because a failure there means that
    /// another machine has the address.
    pub(super) fn transports(self) -> Vec<TransportKind> {
        if self.path == LinkPath::Local {
            return self.dialer.context.config.links.rungs.iter().copied().take(1).collect();
        }
        self.dialer.selector.candidates(self.address)
    }

    /// Fails if this peer's own certificate is unusable: every remote peer would refuse it, and log the
    /// refusal.
    pub(super) fn check_own_certificate(self) -> Result<(), DialError> {
        match self.dialer.context.tls.current().certificate_fault(jiff::Timestamp::now()) {
            Some(fault) => {
                Err(DialError::Untrusted(format!("{} is not dialled: {fault}", self.address).into()))
            }
            None => Ok(()),
        }
    }

    /// Opens the link with the first of these transports that works.
    pub(super) async fn open_with(self, transports: &[TransportKind]) -> Result<DialledLink, DialError> {
        let Self { dialer, address, .. } = self;
        self.check_own_certificate()?;
        let deadline = Instant::now() + DIAL_TIMEOUT;
        let slow_deadline = Instant::now() + SLOW_DIAL_TIMEOUT;
        let mut first_error: Option<DialError> = None;
        for transport in transports {
            let connect_start = Instant::now();
            let connected = timeout_at(deadline, self.connect(*transport)).await.map_err(|_| {
                let seconds = DIAL_TIMEOUT.as_secs();
                DialError::unreachable(format!("connect to {address}: timed out after {seconds} s"))
            });
            let connection = match connected.flatten() {
                Ok(connection) => connection,
                Err(error) => return Err(first_error.unwrap_or(error)),
            };
            let start = Instant::now();
            let is_last = transports.last() == Some(transport);
            let remaining = deadline - start;
            let silence_max = if is_last {
                remaining
            } else {
                remaining.min(dialer.timeout.after_connect(start - connect_start))
            };
            let progress = Progress::new();
            let opening =
                progress.watch(silence_max, Box::pin(self.open_over(*transport, connection, &progress)));
            let Ok(Some(result)) = timeout_at(slow_deadline, opening).await else {
                // The remote peer may only be busy, and more connections would not help: the next dial starts
                // with the next transport.
                dialer.selector.record_timeout(address, *transport);
                let error = unfinished(address, format!("timed out after {} s", start.elapsed().as_secs()));
                return Err(add_error(first_error, *transport, error));
            };
            let error = match result {
                Ok(link) => {
                    dialer.timeout.record(start.elapsed());
                    dialer.selector.record_success(address, *transport);
                    return Ok(link);
                }
                Err(error) => error,
            };
            // The certificate may be that of a proxy that ends TLS: inside a tunnel the remote peer shows its
            // own. Other errors are the same with each transport.
            let may_differ = matches!(error, DialError::Unfinished(_) | DialError::Untrusted(_));
            first_error = Some(add_error(first_error, *transport, error));
            if !may_differ {
                break;
            }
        }
        Err(first_error.unwrap_or_else(|| unfinished(address, "no transport is left to try")))
    }

    async fn connect(self, transport: TransportKind) -> Result<(TcpStream, SocketAddr), DialError> {
        let Self { dialer, address, .. } = self;
        match (self.path, transport) {
            (LinkPath::Local, _) if dialer.proxy_for(address).is_some() => Err(DialError::unreachable(
                format!("the local address {address} is not dialled through a proxy: add it to proxy.except"),
            )),
            (LinkPath::Direct, TransportKind::Stream) => dialer.connect_from_shared_port(address).await,
            _ => dialer.connect(address).await,
        }
    }

    async fn open_over(
        self,
        transport: TransportKind,
        (tcp, remote): (TcpStream, SocketAddr),
        progress: &Arc<Progress>,
    ) -> Result<DialledLink, DialError> {
        let Self { dialer, address, .. } = self;
        let own = dialer.context.tls.current();
        let tls_error = Arc::new(OnceLock::new());
        let connector = |tcp, config| {
            dialer.tls_connector(address, (tcp, remote), Arc::clone(config), Arc::clone(&tls_error))
        };
        let socket = match transport {
            TransportKind::Stream => Ok(Either::Left(ReadAhead::watched(tcp, progress))),
            TransportKind::Exchange => {
                open_tunnel(GrpcCalls::new(&endpoint(), connector(tcp, &own.client), Arc::clone(progress)))
                    .await
                    .map(Either::Right)
            }
            TransportKind::Rest => {
                let calls = HttpCalls::new(
                    address.to_string(),
                    connector(tcp, &own.tunnel_client),
                    Arc::clone(progress),
                );
                open_tunnel(calls).await.map(Either::Right)
            }
            TransportKind::Relayed => {
                Err("a relayed link is opened through a peer, not at an address".to_owned())
            }
        };
        let socket = socket.map_err(|error| {
            let is_web_server =
                matches!(tls_error.get(), Some(ConnectionError::Untrusted { is_web_server: true, .. }));
            DialError::Unfinished(DialFailure { is_web_server, ..unfinished(address, error).to_failure() })
        })?;
        self.open_on(socket, remote).await
    }

    /// Opens the link on a byte stream that leads to the remote peer.
    pub(super) async fn open_on(self, socket: Socket, remote: SocketAddr) -> Result<DialledLink, DialError> {
        let Self { dialer, opened, address, expected, path } = self;
        // If the certificate is renewed during the handshake, the link is replaced once more than needed.
        let own = dialer.context.tls.current();
        let (stream, mut info) = identify(&dialer.context, address, expected, path, (socket, remote)).await?;
        if dialer.proxy_for(address).is_some() {
            info.ends = None;
        }
        let (id, link) = dialer.context.links.add(info, own.certificate_sha256).ok_or_else(|| {
            DialError::unreachable(format!("connect to {address}: this peer has the maximum number of links"))
        })?;
        // Removes the link again if the dial fails or is cancelled.
        let cleanup = scopeguard::guard(id, |id| dialer.context.links.remove(id));
        let failed = |error: String| match link.info.connection.error.get() {
            Some(error) => connection_failed(address, error),
            None => unfinished(address, error),
        };
        let channel = open_channel(&endpoint(), stream).await.map_err(failed)?;
        let mut client = PeerLinkClient::new(channel.clone())
            .max_decoding_message_size(settings::FRAME_BYTES_MAX)
            .max_encoding_message_size(settings::FRAME_BYTES_MAX);
        let mut request = Request::new(outgoing_frames(Arc::clone(&link)));
        // The remote peer may publish this address, so it must be one that every peer can dial.
        if path == LinkPath::Direct && link.info.ends.is_some() {
            let dialled = SocketAddr::new(remote.ip().to_canonical(), remote.port()).to_string();
            let dialled = dialled.parse().expect("an address is ASCII");
            request.metadata_mut().insert(settings::DIALLED_ADDRESS_HEADER, dialled);
        }
        // In TLS 1.3 a remote peer that refuses this certificate says so after the handshake, so the error
        // appears here.
        let answer = client.stream(request).await.map_err(|status| failed(call_error_text(&status)))?;
        let id = ScopeGuard::into_inner(cleanup);
        let _ = link.channel.set(channel);
        let address = address.clone();
        let incoming = answer.into_inner();
        Ok(DialledLink { id, link, opened, address, remote, incoming })
    }
}

/// The first error counts; those of further transports are added to it.
fn add_error(first: Option<DialError>, transport: TransportKind, error: DialError) -> DialError {
    let name = match transport {
        TransportKind::Stream => "as a stream",
        TransportKind::Exchange => "by unary calls",
        TransportKind::Rest => "over HTTP/1.1",
        TransportKind::Relayed => "through a relay",
    };
    let Some(mut first) = first else { return error };
    if let DialError::Unfinished(failure) | DialError::Untrusted(failure) = &mut first {
        failure.fallbacks.push(format!("{name}: {error}"));
        let further = error.to_failure();
        // The first certificate may be that of a proxy.
        failure.untrusted_uri = further.untrusted_uri.or(failure.untrusted_uri.take());
        failure.refusal = failure.refusal.or(further.refusal);
    }
    first
}

fn endpoint() -> Endpoint {
    Endpoint::from_static("http://peer")
        .initial_stream_window_size(settings::WINDOW_BYTES)
        .initial_connection_window_size(settings::WINDOW_BYTES)
        .max_frame_size(settings::HTTP2_FRAME_BYTES_MAX)
        .http2_keep_alive_interval(settings::KEEPALIVE_INTERVAL)
        .keep_alive_timeout(settings::KEEPALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .http2_max_header_list_size(settings::HEADER_BYTES_MAX)
}
