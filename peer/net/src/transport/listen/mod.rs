//! The listening side: accepts connections on the peer port, and serves their calls.
//!
//! A connection passes the [`acceptor`], which does its TLS handshake in the order of the
//! [`handshake_queue`]. Each of its calls passes [`authorize`] and is answered by the [`server`].

mod acceptor;
mod authorize;
mod handshake_queue;
mod server;

use std::io;
use std::net::SocketAddr;

use tokio::net::TcpListener;

pub(super) use server::{CONNECTIONS_WAITING_MAX, serve};

/// Opens the peer port. Returns the socket and its address, with the port that the system has chosen.
pub(super) fn bind(address: SocketAddr) -> io::Result<(TcpListener, SocketAddr)> {
    let failed = |error: io::Error| {
        let message = if error.kind() == io::ErrorKind::AddrInUse {
            format!(
                "{address} is in use by another program: stop that (`ss -ltnp` names it), or give listen.peer another address"
            )
        } else {
            format!(
                "cannot listen on {address}: {error}; give listen.peer an address of this machine and a port that it may use"
            )
        };
        io::Error::new(error.kind(), message)
    };
    let socket = sorcha_web::listen::listen(address).map_err(failed)?;
    let bound = socket.local_addr().map_err(failed)?;
    Ok((socket, bound))
}
