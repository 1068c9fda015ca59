//! The byte stream below the TLS of two peers: a TCP connection, or a tunnel through calls or through a
//! relay.

use std::io;
use std::net::SocketAddr;

use futures::FutureExt as _;
use sorcha_peer_core::event::TransportKind;
use sorcha_peer_core::types::Address;
use tokio::io::{Interest, Ready};
use tokio::net::TcpStream;
use tokio_util::either::Either;

use crate::transport::tcp::ReadAhead;
use crate::transport::tunnel::TunnelStream;

pub(crate) type Socket = Either<ReadAhead, TunnelStream>;

pub(crate) const fn from_tcp(tcp: TcpStream) -> Socket {
    Either::Left(ReadAhead::new(tcp))
}

pub(super) fn transport(socket: &Socket) -> TransportKind {
    match socket {
        Either::Left(_) => TransportKind::Stream,
        Either::Right(tunnel) => tunnel.transport(),
    }
}

/// Names the relay of a relayed connection.
pub(super) fn via(socket: &Socket) -> Option<Address> {
    let Either::Right(tunnel) = socket else { return None };
    tunnel.via().cloned()
}

/// The local address that a TCP connection is bound to. A tunnel outlives its connections and has none.
pub(super) fn local_address(socket: &Socket) -> Option<SocketAddr> {
    let Either::Left(ReadAhead { tcp, .. }) = socket else { return None };
    tcp.local_addr().ok().map(|address| SocketAddr::new(address.ip().to_canonical(), address.port()))
}

/// Waits until the remote side has sent something or closed. A tunnel is opened by the first data.
pub(crate) async fn readable(socket: &Socket) -> io::Result<()> {
    match socket {
        Either::Left(ReadAhead { tcp, .. }) => tcp.readable().await,
        Either::Right(_) => Ok(()),
    }
}

/// Whether the remote side has closed a TCP connection.
pub(crate) fn is_closed(socket: &Socket) -> bool {
    let Either::Left(ReadAhead { tcp, .. }) = socket else { return false };
    let ready = tcp.ready(Interest::READABLE).now_or_never();
    ready.is_some_and(|ready| ready.is_ok_and(Ready::is_read_closed))
}
