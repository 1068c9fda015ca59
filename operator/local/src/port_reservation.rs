//! Reserves the ports of a network's peers, so that no other network on this machine takes those of a peer
//! that restarts.
//!
//! A reservation is an abstract Unix socket with the port in its name (unix(7)). The kernel removes it with
//! the process.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::net::UnixListener;

/// The ports that this process has reserved.
#[derive(Debug, Default)]
pub(super) struct PortReservations(BTreeMap<u16, UnixListener>);

impl PortReservations {
    /// Reserves exactly these ports, and releases all others. False if another network has reserved one of
    /// them.
    pub(super) fn replace(&mut self, ports: &BTreeSet<u16>) -> bool {
        self.0.retain(|port, _| ports.contains(port));
        for port in ports {
            if self.0.contains_key(port) {
                continue;
            }
            match reserve(*port) {
                Ok(socket) => _ = self.0.insert(*port, socket),
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => return false,
                // Other errors are ignored, because the network also runs without reservations.
                Err(_) => {}
            }
        }
        true
    }

    /// Whether another network has reserved this port, or `probe` finds it in use. A probe binds the port,
    /// which would crash a peer that starts at that moment. So it runs only while no other network can have
    /// the reservation.
    pub(super) fn is_unavailable(&self, port: u16, probe: impl FnOnce(u16) -> bool) -> bool {
        let reservation = (!self.0.contains_key(&port)).then(|| reserve(port));
        matches!(&reservation, Some(Err(error)) if error.kind() == io::ErrorKind::AddrInUse) || probe(port)
    }
}

#[cfg(target_os = "linux")]
fn reserve(port: u16) -> io::Result<UnixListener> {
    use std::os::linux::net::SocketAddrExt as _;
    use std::os::unix::net::SocketAddr;

    UnixListener::bind_addr(&SocketAddr::from_abstract_name(format!("sorcha-port-{port}"))?)
}

/// Only Linux has abstract sockets. This crate must compile on macOS too, because the package of
/// `kubectl-sorcha` depends on it.
#[cfg(not(target_os = "linux"))]
fn reserve(_port: u16) -> io::Result<UnixListener> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_belongs_to_one_network_until_that_releases_it() {
        // Above the range that the kernel gives to outgoing connections, so that no other test uses them.
        let first = 65_001;
        let second = 65_002;
        let mut one = PortReservations::default();
        let mut other = PortReservations::default();
        assert!(one.replace(&BTreeSet::from([first, second])));
        assert!(one.replace(&BTreeSet::from([first, second])), "its own ports do not hinder it");
        assert!(!one.is_unavailable(first, |_| false) && other.is_unavailable(first, |_| false));
        assert!(!other.replace(&BTreeSet::from([second])));
        assert!(one.replace(&BTreeSet::from([first])));
        assert!(other.replace(&BTreeSet::from([second])) && one.is_unavailable(second, |_| false));
    }

    #[test]
    fn a_port_is_never_probed_while_another_network_has_it() {
        let reserved = 65_003;
        let free = 65_004;
        let mut one = PortReservations::default();
        let other = PortReservations::default();
        assert!(one.replace(&BTreeSet::from([reserved])));
        assert!(other.is_unavailable(reserved, |port| panic!("port {port} was probed")));
        assert!(one.is_unavailable(reserved, |_| true), "another program may use a reserved port");
        let was_reserved_during_probe =
            other.is_unavailable(free, |port| one.replace(&BTreeSet::from([port])));
        assert!(!was_reserved_during_probe);
    }
}
