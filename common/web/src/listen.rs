//! Opens the TCP listeners of the project's servers, so that `[::]` accepts both IPv6 and IPv4, as far as the
//! machine has them.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;

/// Connections that wait to be accepted, as in tokio.
const BACKLOG: i32 = 1024;

/// Listens at this address. `[::]` accepts IPv4 too, regardless of `net.ipv6.bindv6only`, and only IPv4 if
/// the kernel has no IPv6. Remote IPv4 addresses may then be mapped to IPv6, see
/// [`std::net::IpAddr::to_canonical`].
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let is_every_address = address.is_ipv6() && address.ip().is_unspecified();
    bind(address).or_else(|error| match error.kind() {
        // With IPv4 it would fail the same way.
        io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied => Err(error),
        _ if !is_every_address => Err(error),
        _ => bind((Ipv4Addr::UNSPECIFIED, address.port()).into()).map_err(|_| error),
    })
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() && address.ip().is_unspecified() {
        socket.set_only_v6(false)?;
    }
    // Allows a restarted program to use the port at once.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn every_address_is_served_over_both_families_and_one_address_alone() {
        let everywhere = listen("[::]:0".parse().unwrap()).expect("a free port");
        let port = everywhere.local_addr().unwrap().port();
        for address in ["127.0.0.1", "::1", "127.0.0.2"] {
            let to: SocketAddr = (address.parse::<std::net::IpAddr>().unwrap(), port).into();
            let connection = TcpStream::connect(to).await.expect(address);
            let (_, from) = everywhere.accept().await.unwrap();
            assert_eq!(from.ip().to_canonical(), connection.local_addr().unwrap().ip());
        }
        // Any other address accepts its own family only.
        for (address, closed) in
            [("0.0.0.0:0", "::1"), ("127.0.0.1:0", "127.0.0.2"), ("[::1]:0", "127.0.0.1")]
        {
            let listener = listen(address.parse().unwrap()).expect(address);
            let to = (closed.parse::<std::net::IpAddr>().unwrap(), listener.local_addr().unwrap().port());
            assert!(TcpStream::connect(to).await.is_err(), "{address} is not {closed}");
        }
        let taken = listen(SocketAddr::new("::".parse().unwrap(), port)).expect_err("it is in use");
        assert_eq!(taken.kind(), io::ErrorKind::AddrInUse);
    }
}
