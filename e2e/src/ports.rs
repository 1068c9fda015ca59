//! Ports for the servers of a test.
//!
//! Ports come from below the ephemeral range (32768 and up on Linux): an ephemeral port that is bound and
//! released could become a connection's source port before the server binds it. Test programs run side by
//! side, so each reserves whole blocks of ports, and hands out each port once.

use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::ops::Range;
use std::sync::Mutex;

use anyhow::Context as _;
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};

use crate::thread_namespace::run_outside_hosts;

/// The ports that are handed out; local mode uses lower ones.
const PORTS: Range<u16> = 20_000..30_000;
/// Ports in a block. A program reserves a block by listening at its first port until it ends.
const BLOCK: u16 = 50;

struct Blocks {
    reservations: Vec<TcpListener>,
    /// What is left of the newest block.
    unused: Range<u16>,
}

impl Blocks {
    fn next_port(&mut self, host: Ipv4Addr) -> anyhow::Result<u16> {
        loop {
            if let Some(port) = self.unused.find(|port| is_free(host, *port)) {
                return Ok(port);
            }
            // On a host of a lab every block looks free, and other programs would not see the reservation.
            let (first, listener) = run_outside_hosts(reserve_block)?
                .with_context(|| format!("no port from 20000 to 29999 is free at {host}"))?;
            self.reservations.push(listener);
            self.unused = first + 1..first + BLOCK;
        }
    }
}

/// Returns the first port of a free block, and the listener that reserves the block.
fn reserve_block() -> Option<(u16, TcpListener)> {
    let listen = |port| Some((port, TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok()?));
    PORTS.step_by(BLOCK.into()).find_map(listen)
}

/// Whether a server could listen at this address now.
///
/// The probe binds without listening. A child that another thread is starting holds a copy of the probe until
/// it executes its program, and a copy that listens would keep the server from binding.
pub fn is_free(host: Ipv4Addr, port: u16) -> bool {
    let probe = || {
        let socket =
            rustix::net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
        sockopt::set_socket_reuseaddr(&socket, true)?;
        rustix::net::bind(&socket, &SocketAddrV4::new(host, port))
    };
    probe().is_ok()
}

/// A free port of one of this machine's addresses, different at every call.
pub fn free_port(host: Ipv4Addr) -> anyhow::Result<u16> {
    static BLOCKS: Mutex<Blocks> = Mutex::new(Blocks { reservations: Vec::new(), unused: 0..0 });
    BLOCKS.lock().expect("no holder panics").next_port(host)
}

/// Three free ports of 127.0.0.1, different at every call.
pub fn free_ports() -> anyhow::Result<[u16; 3]> {
    let next = || free_port(Ipv4Addr::LOCALHOST);
    Ok([next()?, next()?, next()?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_free_until_a_server_listens_there() -> anyhow::Result<()> {
        let port = free_port(Ipv4Addr::LOCALHOST)?;
        assert!(is_free(Ipv4Addr::LOCALHOST, port));
        let _server = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
        assert!(!is_free(Ipv4Addr::LOCALHOST, port));
        Ok(())
    }
}
