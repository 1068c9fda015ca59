//! The default router of this machine, which is asked for port mappings.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};

use crate::nat::interfaces::{AddressScope, local_address_towards};

/// The routing tables of Linux.
const ROUTES: &str = "/proc/net/route";
const ROUTES_IPV6: &str = "/proc/net/ipv6_route";
/// RTF_UP and RTF_GATEWAY.
const GATEWAY_FLAGS: u32 = 0x3;
/// The discard port (RFC 863), for sockets that only look up a route and send nothing.
const UNUSED_PORT: u16 = 9;
/// An address outside of every local network (RFC 3849). Nothing is sent there.
const REMOTE_ADDRESS: SocketAddr =
    SocketAddr::new(IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)), UNUSED_PORT);

/// A router, and the address of this machine that it maps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gateway {
    /// Its port is not used. IPv6 routers have link-local addresses, which need the scope of the link.
    address: SocketAddr,
    /// The address of this machine that is mapped. IPv4: the address used towards the router; IPv6: the
    /// global address.
    pub(super) own_address: IpAddr,
}

impl Gateway {
    /// The default router for IPv4.
    pub fn ipv4() -> Option<Self> {
        let gateway = parse_ipv4_routes(&std::fs::read_to_string(ROUTES).ok()?)?;
        let router = SocketAddr::from((gateway, UNUSED_PORT));
        let own_address = local_address_towards(Ipv4Addr::UNSPECIFIED.into(), router).ok()?;
        Some(Self { address: router, own_address })
    }

    /// The default router for IPv6; `None` also if this machine has no global address.
    pub fn ipv6() -> Option<Self> {
        let (gateway, interface) = parse_ipv6_routes(&std::fs::read_to_string(ROUTES_IPV6).ok()?)?;
        let interfaces = if_addrs::get_if_addrs().ok()?;
        let scope = interfaces.into_iter().find(|it| it.name == interface)?.index?;
        let own_address = local_address_towards(Ipv6Addr::UNSPECIFIED.into(), REMOTE_ADDRESS).ok()?;
        let address = SocketAddrV6::new(gateway, UNUSED_PORT, 0, scope).into();
        (AddressScope::of(own_address) == Some(AddressScope::Global)).then_some(Self { address, own_address })
    }

    pub(super) const fn ip(&self) -> IpAddr {
        self.address.ip()
    }

    pub(super) fn address_with_port(&self, port: u16) -> SocketAddr {
        let mut address = self.address;
        address.set_port(port);
        address
    }
}

/// The default route with the lowest metric.
fn parse_ipv4_routes(table: &str) -> Option<Ipv4Addr> {
    let routes = table.lines().skip(1).filter_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let [_, destination, gateway, flags, _, _, metric, mask, ..] = columns[..] else { return None };
        let flags = u32::from_str_radix(flags, 16).ok()?;
        let is_default = destination == "00000000" && mask == "00000000";
        let gateway = u32::from_str_radix(gateway, 16).ok()?;
        // The table shows the address in the byte order of this machine.
        let route = (metric.parse::<u32>().ok()?, Ipv4Addr::from(gateway.to_ne_bytes()));
        (is_default && flags & GATEWAY_FLAGS == GATEWAY_FLAGS).then_some(route)
    });
    routes.min().map(|(_, gateway)| gateway)
}

/// The same for IPv6, with the name of the interface.
fn parse_ipv6_routes(table: &str) -> Option<(Ipv6Addr, String)> {
    let routes = table.lines().filter_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let [destination, length, _, _, gateway, metric, _, _, flags, interface] = columns[..] else {
            return None;
        };
        let number = |text: &str| u32::from_str_radix(text, 16).ok();
        let is_default = u128::from_str_radix(destination, 16) == Ok(0) && number(length) == Some(0);
        let gateway = Ipv6Addr::from(u128::from_str_radix(gateway, 16).ok()?);
        let route = (number(metric)?, gateway, interface.to_owned());
        (is_default && number(flags)? & GATEWAY_FLAGS == GATEWAY_FLAGS).then_some(route)
    });
    routes.min().map(|(_, gateway, interface)| (gateway, interface))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_endian = "little")]
    fn the_default_route_with_the_lowest_metric_is_used() {
        let head = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n";
        let route = |destination: &str, gateway: &str, flags: &str, metric: u32, mask: &str| {
            format!("eth0\t{destination}\t{gateway}\t{flags}\t0\t0\t{metric}\t{mask}\t0\t0\t0\n")
        };
        let wifi = route("00000000", "0101A8C0", "0003", 600, "00000000");
        let cable = route("00000000", "0102A8C0", "0003", 100, "00000000");
        let local = route("0001A8C0", "00000000", "0001", 0, "00FFFFFF");
        let table = [head, &wifi, &local, &cable].concat();
        assert_eq!(parse_ipv4_routes(&table), Some(Ipv4Addr::new(192, 168, 2, 1)));
        assert_eq!(parse_ipv4_routes(&[head, &local].concat()), None);
        assert_eq!(parse_ipv4_routes("nonsense\nof one word"), None);
    }

    #[test]
    fn the_default_route_over_ipv6_with_the_lowest_metric_is_used() {
        let none = "0".repeat(32);
        let route = |destination: &str,
                     length: &str,
                     gateway: &str,
                     metric: &str,
                     flags: &str,
                     name: &str| {
            format!(
                "{destination} {length} {none} 00 {gateway} {metric} 00000001 00000000 {flags}     {name}\n"
            )
        };
        let router = |last: u8| format!("fe80{}{last:02x}", "0".repeat(26));
        let wifi = route(&none, "00", &router(1), "00000600", "00000003", "wlan0");
        let cable = route(&none, "00", &router(2), "00000064", "00450003", "eth0");
        let local =
            route(&format!("20010db8{}", "0".repeat(24)), "40", &none, "00000001", "00000001", "eth0");
        let unreachable = route(&none, "00", &none, "ffffffff", "00200200", "lo");
        let table = [&*unreachable, &wifi, &local, &cable].concat();
        let expected = ("fe80::2".parse().unwrap(), "eth0".to_owned());
        assert_eq!(parse_ipv6_routes(&table), Some(expected));
        assert_eq!(parse_ipv6_routes(&[&*local, &unreachable].concat()), None);
        assert_eq!(parse_ipv6_routes("nonsense"), None);
    }
}
