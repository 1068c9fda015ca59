//! Accepts connections on the peer port (TCP, tunnelled, relayed or punched), does their TLS handshakes
//! within limits, and passes them to the server.
//!
//! Unless it is relayed, punched or from loopback, a connection is charged to its source address as
//! "unproven", and refunded once it shows a peer's certificate or carries a call of an open tunnel; a source
//! with too many unproven connections is refused.
//!
//! The address of a gateway (`listen.gateways`) stands for many callers, so it is neither banned nor refused:
//! what exceeds its limits waits in an overflow queue, whose handshakes start at a fixed rate. A flood
//! through a gateway thus takes no more from other addresses than any one source does.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use sorcha_peer_core::event::TransportKind;
use sorcha_peer_core::path::LinkPath;
use sorcha_peer_core::types::PeerId;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{sleep, timeout};
use tokio_rustls::{LazyConfigAcceptor, TlsStream, server};
use tokio_util::either::Either;

use super::handshake_queue::{HandshakeQueue, IncomingConnection};
use crate::limits::{KeyedPermit, KeyedRateLimit, KeyedSemaphore, RateCharge, source_network};
use crate::transport::connection::socket::{self, Socket};
use crate::transport::connection::{
    ConnectionError, ConnectionInfo, ConnectionPermits, PeerInfo, PeerStream, RemoteSide,
};
use crate::transport::context::TransportContext;
use crate::transport::dial::PunchedConnection;
use crate::transport::settings::LOCAL_SERVER_NAME;
use crate::transport::tunnel::{IncomingTunnel, POLL_TIME_MAX};

/// Connections without a finished handshake. Guess: as many as the kernel's backlog holds.
const QUEUE_MAX: usize = 1024;
/// Such connections of one source address, so that one source cannot fill the queue.
const QUEUE_PER_SOURCE_MAX: usize = 128;
/// Handshakes at a time: 200 a second at a round trip of 300 ms. More would only make each take longer.
const HANDSHAKES_MAX: usize = 64;
/// Relayed connections without a finished handshake. They have their own queue, so that they evict no direct
/// ones. Guess.
const RELAYED_QUEUE_MAX: usize = 128;
const RELAYED_HANDSHAKES_MAX: usize = 16;
/// Connections of gateways beyond the limits of their addresses that have not finished their handshakes.
/// Guess: as `QUEUE_MAX`.
const OVERFLOW_QUEUE_MAX: usize = 1024;
/// Each permit of that queue starts one handshake in `OVERFLOW_PERMIT_TIME`, however long the handshake
/// takes: 200 a second (guess: a tenth of a processor).
const OVERFLOW_PERMITS: usize = 10;
const OVERFLOW_PERMIT_TIME: Duration = Duration::from_millis(50);
/// The end of a pod's name inside its cluster. A caller that has dialled such a name has passed no gateway,
/// even if the gateway's pods share its network.
const CLUSTER_NAME_SUFFIX: &str = ".svc";
/// A slower handshake continues without its permit. Guess: a round trip around the world and a lost segment.
const PERMIT_TIME_MAX: Duration = Duration::from_secs(1);
/// Connections of one peer (guess): a link, its replacement, a few REST calls.
const CONNECTIONS_PER_PEER_MAX: usize = 8;
/// Rate limit: a peer may open one more connection in this time. Guess: allows a peer whose connections a
/// middlebox cuts every second.
const CONNECTION_INTERVAL: Duration = Duration::from_millis(100);
const CONNECTION_BURST: u32 = 64;
/// Rate limit: a source may open one more unproven connection in this time (guess: a thousandth of a
/// processor). The burst exceeds the connections at a time, since each counts as unproven until it is
/// refunded.
const UNPROVEN_INTERVAL: Duration = Duration::from_millis(50);
const UNPROVEN_BURST: u32 = 200;
/// Connections without a certificate: for tunnels whose TLS a proxy ends, and for members without a valid
/// one. Guess: a hundred such peers.
const ANONYMOUS_MAX: usize = 256;
/// Connections beside those of links: REST calls, and links that are refused.
pub(super) const CONNECTIONS_SPARE: usize = 64;
/// How long a connection of the Kubernetes operator stays open without a link: longer than its longest call,
/// and than it reuses a connection.
const OPERATOR_TIMEOUT: Duration = Duration::from_secs(300);
/// After a failed accept, such as for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

type AcceptedConnection = std::io::Result<PeerStream>;
type SourceCharge = Arc<RateCharge<IpAddr>>;

/// The queue in which a connection waits for its handshake.
enum Admission {
    /// With the charge to its source, unless it comes from this machine.
    Direct(Option<(KeyedPermit<IpAddr>, SourceCharge)>),
    Relayed,
    /// Only this peer may be at the other end.
    Punched(PeerId),
    /// From a gateway that has exceeded the limits of one address.
    Overflow,
}

struct SourceLimits {
    waiting: KeyedSemaphore<IpAddr>,
    unproven: Arc<KeyedRateLimit<IpAddr>>,
}

impl SourceLimits {
    /// The error says which limit the source has exceeded.
    fn charge(&self, address: IpAddr) -> Result<Admission, &'static str> {
        let Some(network) = source_network(address) else { return Ok(Admission::Direct(None)) };
        let permit =
            self.waiting.try_acquire(&network).ok_or("already has too many unfinished handshakes")?;
        let charge = self.unproven.try_take(network, Instant::now());
        let charge = charge.ok_or("has opened too many that showed no certificate and carried no tunnel")?;
        Ok(Admission::Direct(Some((permit, Arc::new(charge)))))
    }
}

/// Sends connections to `accepted` after their handshakes, until the transport stops.
pub(super) async fn accept(
    context: Arc<TransportContext>,
    listener: TcpListener,
    mut tunnels: mpsc::Receiver<IncomingTunnel>,
    mut relayed: mpsc::Receiver<IncomingTunnel>,
    mut punched: mpsc::Receiver<PunchedConnection>,
    accepted: mpsc::Sender<AcceptedConnection>,
) {
    let queue = Arc::new(HandshakeQueue::new(QUEUE_MAX, HANDSHAKES_MAX));
    let relayed_queue = Arc::new(HandshakeQueue::new(RELAYED_QUEUE_MAX, RELAYED_HANDSHAKES_MAX));
    let overflow_queue = Arc::new(HandshakeQueue::new(OVERFLOW_QUEUE_MAX, OVERFLOW_PERMITS));
    let sources = SourceLimits {
        waiting: KeyedSemaphore::new(QUEUE_PER_SOURCE_MAX),
        unproven: KeyedRateLimit::new(UNPROVEN_INTERVAL, UNPROVEN_BURST),
    };
    let acceptor = Arc::new(Acceptor {
        accepted,
        connections: Arc::new(Semaphore::new(context.config.limits.links_max + CONNECTIONS_SPARE)),
        anonymous: Arc::new(Semaphore::new(ANONYMOUS_MAX)),
        per_peer: KeyedSemaphore::new(CONNECTIONS_PER_PEER_MAX),
        peer_rate: KeyedRateLimit::new(CONNECTION_INTERVAL, CONNECTION_BURST),
        context,
    });
    let context = &acceptor.context;
    loop {
        let connection = tokio::select! {
            connection = listener.accept() => connection.map(|(tcp, remote)| {
                // Fails only on a broken connection, whose handshake fails too.
                let _ = tcp.set_nodelay(true);
                // An IPv6 socket shows IPv4 addresses as mapped ones.
                (socket::from_tcp(tcp), SocketAddr::new(remote.ip().to_canonical(), remote.port()))
            }),
            Some((tunnel, remote)) = tunnels.recv() => Ok((Either::Right(tunnel), remote)),
            Some((tunnel, relay)) = relayed.recv() => {
                // The address is that of the relay, which is not charged for what the caller does.
                let socket = Either::Right(tunnel);
                tokio::spawn(Arc::clone(&acceptor).handle(socket, relay, relayed_queue.add(), Admission::Relayed));
                continue;
            }
            Some(PunchedConnection { tcp, remote, peer }) = punched.recv() => {
                let socket = socket::from_tcp(tcp);
                tokio::spawn(Arc::clone(&acceptor).handle(socket, remote, queue.add(), Admission::Punched(peer)));
                continue;
            }
            () = context.stopping.cancelled() => return,
        };
        let (socket, remote) = match connection {
            Ok(connection) => connection,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let is_gateway = acceptor.is_gateway(remote);
        if !is_gateway && context.banned_networks.load().iter().any(|network| network.contains(remote.ip())) {
            tracing::debug!(%remote, "refused a connection: its network is banned");
            continue;
        }
        let (queued, admission) = match sources.charge(remote.ip()) {
            Ok(admission) => (queue.add(), admission),
            Err(_) if is_gateway => (overflow_queue.add(), Admission::Overflow),
            Err(excess) => {
                tracing::debug!(%remote, "refused a connection: its source {excess}");
                continue;
            }
        };
        tokio::spawn(Arc::clone(&acceptor).handle(socket, remote, queued, admission));
    }
}

struct Acceptor {
    context: Arc<TransportContext>,
    accepted: mpsc::Sender<AcceptedConnection>,
    /// All connections with a certificate.
    connections: Arc<Semaphore>,
    /// All connections without one.
    anonymous: Arc<Semaphore>,
    per_peer: KeyedSemaphore<PeerId>,
    peer_rate: Arc<KeyedRateLimit<PeerId>>,
}

impl Acceptor {
    fn is_gateway(&self, remote: SocketAddr) -> bool {
        self.context.config.listen.gateways.iter().any(|network| network.contains(remote.ip()))
    }

    async fn handle(
        self: Arc<Self>,
        socket: Socket,
        remote: SocketAddr,
        queued: IncomingConnection,
        admission: Admission,
    ) {
        let within = self.context.config.timeouts.handshake;
        let handshake = tokio::select! {
            handshake = timeout(within, self.handshake(socket, &queued, &admission)) => handshake,
            () = queued.evicted() => {
                tracing::debug!(%remote, "refused a connection: too many newer ones wait for a handshake");
                return;
            }
        };
        let (charge, punched_peer) = match admission {
            Admission::Direct(source) => (source.map(|(_permit, charge)| charge), None),
            Admission::Punched(peer) => (None, Some(peer)),
            Admission::Relayed | Admission::Overflow => (None, None),
        };
        drop(queued);
        let tls = match handshake.map(|tls| tls.map_err(|error| ConnectionError::of(&error))) {
            Ok(Ok(tls)) => tls,
            Ok(Err(ConnectionError::Untrusted { why, .. })) => {
                return tracing::info!(%remote, "refused a connection: {why}");
            }
            Ok(Err(ConnectionError::Failed(why))) => {
                return tracing::debug!(%remote, "a handshake failed: {why}");
            }
            Err(_) => return tracing::debug!(%remote, "a handshake took longer than {within:?}"),
        };
        let dialled_name = tls.get_ref().1.server_name();
        let is_of_cluster = dialled_name.is_some_and(|name| name.ends_with(CLUSTER_NAME_SUFFIX));
        let is_local = dialled_name == Some(LOCAL_SERVER_NAME);
        let tls = TlsStream::Server(tls);
        let mut stream = match PeerStream::new(tls, remote, self.context.connections.child_token(), charge) {
            Ok(stream) => stream,
            Err(error) => return tracing::info!(%remote, "refused a connection: {error}"),
        };
        if let Some(expected) = punched_peer {
            if !matches!(stream.remote(), RemoteSide::Peer(info) if info.peer.id == expected) {
                return tracing::debug!(%remote, "refused a connection: it is not from the peer that was introduced");
            }
            stream.set_path(LinkPath::Punched);
        } else if self.is_gateway(remote) && !is_of_cluster {
            stream.mark_forwarded();
        } else if is_local {
            stream.set_path(LinkPath::Local);
        }
        let side = stream.remote().clone();
        let unused = self.context.config.timeouts.unused;
        let (permits, first_wait) = match &side {
            RemoteSide::Peer(info) if info.is_operator() => (self.admit_peer(info), OPERATOR_TIMEOUT),
            RemoteSide::Peer(info) => (self.admit_peer(info), unused),
            RemoteSide::Anonymous(_) => (self.admit_anonymous(remote), unused),
        };
        if permits.is_none() {
            return;
        }
        stream.permits = permits;
        stream.limit_bandwidth(&self.context.bandwidth);
        if self.accepted.send(Ok(stream)).await.is_ok() {
            // In a task of its own, which frees the memory of the handshake.
            tokio::spawn(async move { close_when_unused(side.connection(), first_wait, unused).await });
        }
    }

    async fn handshake(
        &self,
        socket: Socket,
        queued: &IncomingConnection,
        admission: &Admission,
    ) -> std::io::Result<server::TlsStream<Socket>> {
        // A silent connection takes no permit.
        socket::readable(&socket).await?;
        let permit = queued.permit().await;
        if socket::is_closed(&socket) {
            return Err(std::io::Error::new(ErrorKind::UnexpectedEof, "the remote side closed before it"));
        }
        let mut handshake = pin!(self.accept_tls(socket));
        if matches!(admission, Admission::Overflow) {
            tokio::spawn(async move {
                sleep(OVERFLOW_PERMIT_TIME).await;
                drop(permit);
            });
            return handshake.await;
        }
        if let Ok(tls) = timeout(PERMIT_TIME_MAX, &mut handshake).await {
            return tls;
        }
        drop(permit);
        handshake.await
    }

    async fn accept_tls(&self, socket: Socket) -> std::io::Result<server::TlsStream<Socket>> {
        let start = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), socket).await?;
        let is_local = start.client_hello().server_name() == Some(LOCAL_SERVER_NAME);
        if is_local && !self.context.config.discovery.lan {
            return Err(std::io::Error::other("a peer looked for its neighbour, but discovery.lan is off"));
        }
        let config = Arc::clone(&self.context.tls.current().server);
        match start.into_stream(config).await {
            // Many LANs have the same addresses, so this refusal says nothing about this peer's certificate.
            Err(error) if is_local && ConnectionError::of(&error).is_refusal_by_remote() => Err(
                std::io::Error::other("a peer of another network looked for its neighbour at this address"),
            ),
            result => result,
        }
    }

    /// `None` if the connection is refused, which is logged.
    fn admit_anonymous(&self, remote: SocketAddr) -> Option<ConnectionPermits> {
        if !self.context.is_enabled(TransportKind::Rest) && !self.context.tls.current().has_roster {
            tracing::info!(%remote, "refused a connection: {}", ConnectionError::no_certificate());
            return None;
        }
        let permit = Arc::clone(&self.anonymous).try_acquire_owned().ok();
        if permit.is_none() {
            tracing::warn!(%remote, "refused a connection: {ANONYMOUS_MAX} without a certificate are open already");
        }
        Some((permit?, None))
    }

    /// `None` if the connection is refused, which is logged.
    fn admit_peer(&self, info: &PeerInfo) -> Option<ConnectionPermits> {
        let peer = &info.peer.uri;
        let remote = info.connection.remote;
        if self.peer_rate.try_take(info.peer.id, Instant::now()).is_none() {
            tracing::info!(%remote, peer, "refused a connection: this peer connects too often");
            return None;
        }
        if let Some(charge) = &info.connection.charge {
            charge.refund();
        }
        let per_peer = self.per_peer.try_acquire(&info.peer.id);
        if per_peer.is_none() {
            tracing::info!(%remote, peer, "refused a connection: this peer has {CONNECTIONS_PER_PEER_MAX} already");
            return None;
        }
        let permit = Arc::clone(&self.connections).try_acquire_owned().ok();
        if permit.is_none() {
            tracing::warn!(%remote, peer, "refused a connection: limits.linksMax allows no more");
        }
        Some((permit?, per_peer))
    }
}

/// Closes an idle connection that carries no link. Only calls of tunnels, and of members without a
/// certificate, count as use. The first must come within `first_wait`; after that the connection is closed
/// when none came for `unused` plus the length of a tunnel's poll.
async fn close_when_unused(connection: &ConnectionInfo, first_wait: Duration, unused: Duration) {
    let mut last = 0;
    let mut wait = first_wait;
    while connection.close.run_until_cancelled(sleep(wait)).await.is_some()
        && !connection.has_link.load(Ordering::Acquire)
    {
        let now = connection.calls.load(Ordering::Acquire);
        if now == last {
            tracing::debug!(remote = %connection.remote, "closed a connection without a link");
            return connection.close.cancel();
        }
        last = now;
        wait = unused + POLL_TIME_MAX;
    }
}
