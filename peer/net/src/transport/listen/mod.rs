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
use std::sync::Arc;

use parking_lot::Mutex;
use sorcha_peer_core::ban::Network;
use sorcha_tasks::spawn_essential;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use acceptor::BannedNetworks;
pub(super) use server::CONNECTIONS_WAITING_MAX;

use super::context::TransportContext;
use super::dial::PunchedConnection;
use super::dial_back::DialBackClient;
use super::tunnel::IncomingTunnel;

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

/// The handle to the task that serves the peer port.
#[derive(Debug)]
pub(super) struct Listener {
    banned_networks: BannedNetworks,
    task: Mutex<Option<JoinHandle<()>>>,
}

impl Listener {
    /// Serves links and `rest` on the connections of `socket` and on punched ones, and links on those that
    /// come through relays.
    pub(super) fn start(
        context: Arc<TransportContext>,
        socket: TcpListener,
        relayed: mpsc::Receiver<IncomingTunnel>,
        punched: mpsc::Receiver<PunchedConnection>,
        dial_back: Arc<DialBackClient>,
        rest: axum::Router,
    ) -> Self {
        let banned_networks = BannedNetworks::default();
        let serving =
            server::serve(context, socket, Arc::clone(&banned_networks), relayed, punched, dial_back, rest);
        Self { banned_networks, task: Mutex::new(Some(spawn_essential("peer port", serving))) }
    }

    pub(super) fn set_banned_networks(&self, networks: Vec<Network>) {
        self.banned_networks.store(Arc::new(networks));
    }

    /// Waits for the task, which ends with its connections, and aborts it at the deadline.
    pub(super) async fn join(&self, deadline: Instant) {
        let task = self.task.lock().take();
        if let Some(mut task) = task
            && timeout_at(deadline, &mut task).await.is_err()
        {
            task.abort();
        }
    }
}
