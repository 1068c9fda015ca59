//! The local port that outgoing links share.
//!
//! If several remote peers see one public port for it, the NAT maps TCP independently of the destination (RFC
//! 5382 § 4.1), and a simultaneous open from this port will be seen there too. It is not the peer port,
//! because `SO_REUSEPORT` on that port would let a second peer listen there without an error.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use parking_lot::Mutex;
use tokio::net::TcpSocket;

/// Addresses that are dialled from one port; then another port takes its place. Guess: the default of
/// `limits.linksMax`.
const DESTINATIONS_MAX: usize = 1024;

/// Gives outgoing connections the same local port, until an address is dialled a second time.
///
/// A second connection between the same two ports cannot open while the first exists. Even after the first
/// has closed here, the remote host or a NAT may still remember it. The second connection therefore gets a
/// new port, which later connections share.
#[derive(Debug, Default)]
pub(crate) struct SharedPort(Mutex<PortInUse>);

#[derive(Debug, Default)]
struct PortInUse {
    /// `None` before the first connection.
    port: Option<u16>,
    destinations: BTreeSet<SocketAddr>,
}

impl SharedPort {
    /// Returns a socket from which to connect to `remote`.
    pub(super) fn bind_for(&self, remote: SocketAddr) -> io::Result<TcpSocket> {
        let any: IpAddr =
            if remote.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let mut current = self.0.lock();
        // The bind fails if another program has taken the port while no connection used it.
        if let Some(port) = current.port
            && current.destinations.len() < DESTINATIONS_MAX
            && current.destinations.insert(remote)
            && let Ok(socket) = bind_reusable(SocketAddr::new(any, port))
        {
            return Ok(socket);
        }
        let socket = bind_reusable(SocketAddr::new(any, 0))?;
        *current =
            PortInUse { port: Some(socket.local_addr()?.port()), destinations: BTreeSet::from([remote]) };
        Ok(socket)
    }
}

/// Binds a socket to an address that further connections and a listener may bind too.
pub(crate) fn bind_reusable(local: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if local.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // `SO_REUSEPORT` alone compares the owners of the sockets, and Linux may count a closing connection as
    // root's.
    socket.set_reuseaddr(true)?;
    socket.set_reuseport(true)?;
    socket.bind(local)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_share_a_port_until_an_address_is_dialled_again() {
        let shared = SharedPort::default();
        let sockets = [1, 2, 1, 2].map(|port| shared.bind_for((Ipv4Addr::LOCALHOST, port).into()).unwrap());
        let ports = sockets.each_ref().map(|socket| socket.local_addr().unwrap().port());
        assert_eq!(ports[0], ports[1]);
        assert_ne!(ports[1], ports[2]);
        assert_eq!(ports[2], ports[3]);
    }
}
