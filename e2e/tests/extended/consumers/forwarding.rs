//! TCP proxies in front of real peers. Their threads end with the test program.

use std::cell::Cell;
use std::io::{self, Read as _};
use std::net::{Shutdown, TcpListener, TcpStream};

use crate::consumers::mock::intercept_status;

fn forward(from: &TcpStream, to: &TcpStream) -> io::Result<()> {
    let mut from = from.try_clone()?;
    let mut to = to.try_clone()?;
    to.set_nodelay(true)?;
    std::thread::spawn(move || {
        drop(io::copy(&mut from, &mut to));
        to.shutdown(Shutdown::Write)
    });
    Ok(())
}

/// Passes each connection with its number to `serve`. Returns the proxy's address.
fn start(serve: impl Fn(usize, &TcpStream) -> io::Result<()> + Send + 'static) -> anyhow::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();
    std::thread::spawn(move || {
        for (number, client) in listener.incoming().flatten().enumerate() {
            drop(serve(number, &client));
        }
    });
    Ok(address)
}

/// Starts a proxy that gives each new connection to the next of these peers, like a Service of Kubernetes.
/// Returns its address.
pub(crate) fn start_service(peers: Vec<String>) -> anyhow::Result<String> {
    start(move |number, client| {
        let peer = TcpStream::connect(&peers[number % peers.len()])?;
        forward(client, &peer)?;
        forward(&peer, client)
    })
}

/// Starts a proxy that closes its first connection to the peer as soon as the peer answers.
/// Returns its address.
pub(crate) fn lose_first_answer(api: String) -> anyhow::Result<String> {
    let is_first = Cell::new(true);
    start(move |_, client| {
        if intercept_status(client)? {
            return Ok(());
        }
        let mut peer = TcpStream::connect(&api)?;
        forward(client, &peer)?;
        if !is_first.take() {
            return forward(&peer, client);
        }
        peer.read_exact(&mut [0])?;
        client.shutdown(Shutdown::Both)
    })
}
