//! Reserves the ports of a network's peers, so that no other network on this machine takes those of a peer that restarts.
//!
//! A reservation is an abstract Unix socket with the port in its name (unix(7)). The kernel removes it with the process.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};

/// The ports that this process has reserved.
#[derive(Debug, Default)]
pub(super) struct PortReservations(BTreeMap<u16, UnixListener>);

impl PortReservations {
    /// Reserves exactly these ports, and releases all others. False if another network has reserved one of them.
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

    /// Whether another network has reserved this port.
    pub(super) fn is_reserved_elsewhere(&self, port: u16) -> bool {
        !self.0.contains_key(&port)
            && reserve(port).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
    }
}

fn reserve(port: u16) -> io::Result<UnixListener> {
    UnixListener::bind_addr(&SocketAddr::from_abstract_name(format!("sorcha-port-{port}"))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_belongs_to_one_network_until_that_releases_it() {
        // Above the range that the kernel gives to outgoing connections, so that no other test uses them.
        let (first, second) = (65_001, 65_002);
        let (mut one, mut other) = (PortReservations::default(), PortReservations::default());
        assert!(one.replace(&BTreeSet::from([first, second])));
        assert!(one.replace(&BTreeSet::from([first, second])), "its own ports do not hinder it");
        assert!(!one.is_reserved_elsewhere(first) && other.is_reserved_elsewhere(first));
        assert!(!other.replace(&BTreeSet::from([second])));
        assert!(one.replace(&BTreeSet::from([first])));
        assert!(other.replace(&BTreeSet::from([second])) && one.is_reserved_elsewhere(second));
    }
}
