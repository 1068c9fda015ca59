//! The UDP sockets that send and receive beacons.
//!
//! A beacon goes to the broadcast address of an IPv4 subnet, or to the all-nodes address of IPv6 (RFC 4291 §
//! 2.7.1). Every host receives both without joining a group, so one socket also serves the interfaces that
//! appear later. Routers forward neither.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::UdpSocket;

use super::subnets::Subnet;

const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);

/// Opens a socket that receives the beacons of both IP versions, or only of IPv4 if the kernel has no IPv6.
pub(super) fn bind_all_interfaces(port: u16) -> io::Result<UdpSocket> {
    bind_shared((Ipv6Addr::UNSPECIFIED, port).into())
        .or_else(|_| bind_shared((Ipv4Addr::UNSPECIFIED, port).into()))
}

/// Several peers on one machine can bind the same address, and each receives every broadcast.
pub(super) fn bind_shared(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, Some(Protocol::UDP))?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    UdpSocket::from_std(socket.into())
}

/// Sends a datagram to all hosts of a subnet, including this one. Never blocks.
pub(super) fn broadcast(subnet: &Subnet, port: u16, datagram: &[u8]) -> io::Result<()> {
    // Receivers dial the source address, so it must not be left to the kernel's choice.
    let socket = std::net::UdpSocket::bind((subnet.own_ip(), 0))?;
    socket.set_nonblocking(true)?;
    let destination: SocketAddr = match subnet.own_ip() {
        IpAddr::V4(own) => {
            socket.set_broadcast(true)?;
            let host_bits = u32::MAX.unbounded_shr(subnet.own.prefix.into());
            (Ipv4Addr::from_bits(own.to_bits() | host_bits), port).into()
        }
        IpAddr::V6(_) => SocketAddrV6::new(ALL_NODES, port, 0, subnet.interface).into(),
    };
    socket.send_to(datagram, destination).map(drop)
}
