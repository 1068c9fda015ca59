//! The addresses of TCP connections in a world with routers, and the simultaneous opens (punches) that are
//! under way.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use sorcha_peer_core::path::{LinkEnds, LinkPath, Punch};
use sorcha_peer_core::types::{LinkId, OpId};

use crate::network::opposite;
use crate::queue::Micros;

/// One side of a connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Socket {
    pub(super) local: SocketAddr,
    /// The address that the other side sees.
    pub(super) seen: SocketAddr,
}

/// One side of a punch.
#[derive(Debug, Clone, Copy)]
pub(super) struct PendingPunch {
    pub(super) peer: usize,
    pub(super) request: Punch,
    pub(super) socket: Socket,
    /// When its first SYN leaves.
    pub(super) starts: Micros,
}

/// The sockets of all machines.
#[derive(Debug, Default)]
pub(super) struct Sockets {
    /// What the transport reports at each end of a link that is not relayed.
    pub(super) connected: BTreeMap<LinkId, (LinkPath, LinkEnds)>,
    /// By machine and effect.
    pub(super) punching: BTreeMap<(usize, OpId), PendingPunch>,
}

impl Sockets {
    /// Records the sockets of a new link, which is given by the client's end.
    pub(super) fn connect(&mut self, link: LinkId, path: LinkPath, [client, server]: [Socket; 2]) {
        for (end, own, other) in [(link, client, server), (opposite(link), server, client)] {
            self.connected.insert(end, (path, LinkEnds { local: own.local, remote: other.seen }));
        }
    }
}
