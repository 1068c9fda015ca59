//! Ports for the servers of a test.
//!
//! Ports come from below the ephemeral range (32768 and up on Linux): an ephemeral port that is bound and
//! released could become a connection's source port before the server binds it. Test programs run side by
//! side, so each reserves whole blocks of ports, and hands out each port once.

use std::net::TcpListener;
use std::ops::Range;
use std::sync::Mutex;

use anyhow::Context as _;

/// The ports that are handed out; local mode uses lower ones.
const PORTS: Range<u16> = 20_000..30_000;
/// Ports in a block. A program reserves a block by listening at its first port until it ends.
const BLOCK: u16 = 50;

/// The blocks of this program.
struct Blocks {
    reservations: Vec<TcpListener>,
    /// What is left of the newest block.
    unused: Range<u16>,
}

impl Blocks {
    fn next_port(&mut self) -> Option<u16> {
        let bind = |port| TcpListener::bind(("127.0.0.1", port)).ok();
        loop {
            if let Some(port) = self.unused.find(|port| bind(*port).is_some()) {
                return Some(port);
            }
            let (first, listener) = PORTS.step_by(BLOCK.into()).find_map(|port| Some((port, bind(port)?)))?;
            self.reservations.push(listener);
            self.unused = first + 1..first + BLOCK;
        }
    }
}

/// Three free ports of 127.0.0.1, different at every call.
pub fn free_ports() -> anyhow::Result<[u16; 3]> {
    static BLOCKS: Mutex<Blocks> = Mutex::new(Blocks { reservations: Vec::new(), unused: 0..0 });
    let mut blocks = BLOCKS.lock().expect("no holder panics");
    let mut next = || blocks.next_port().context("every port from 20000 to 29999 is in use");
    Ok([next()?, next()?, next()?])
}
