//! Ports for the servers of a test.
//!
//! Ports come from below the ephemeral range (32768 and up on Linux), each once per test program. An ephemeral port that is bound and
//! released could become a connection's source port before the server binds it.

use std::net::TcpListener;
use std::sync::atomic::{AtomicU16, Ordering};

use anyhow::Context as _;

/// First port that is handed out; local mode uses lower ports.
const FIRST: u16 = 20_000;
/// Number of ports in the range.
const COUNT: u16 = 10_000;

/// Three free ports of 127.0.0.1, different at every call.
pub fn free_ports() -> anyhow::Result<[u16; 3]> {
    let mut ports = [0; 3];
    for port in &mut ports {
        *port = (0..COUNT)
            .map(|_| next())
            .find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok())
            .context("every port from 20000 to 29999 is in use")?;
    }
    Ok(ports)
}

fn next() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    // Concurrent test programs start at different offsets.
    let begin = (std::process::id() % 100) as u16 * 100;
    FIRST + (begin + NEXT.fetch_add(1, Ordering::Relaxed) % COUNT) % COUNT
}
