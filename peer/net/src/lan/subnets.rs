//! The subnets on which this peer listens, and so may have neighbours.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use if_addrs::{IfAddr, Interface};
use sorcha_peer_core::address::AddressScope;
use sorcha_peer_core::path::LocalAddress;

/// Further subnets are ignored, those of the newest interfaces first. Guess: only routers and hosts of
/// containers have more.
const SUBNETS_MAX: usize = 16;

/// A subnet, with this peer's address in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Subnet {
    /// The index of its interface.
    pub(super) interface: u32,
    pub(super) own: LocalAddress,
}

impl Subnet {
    /// `None` if the interface is down or leads to no LAN, such as loopback and a VPN's tunnel.
    fn of(interface: &Interface, peer_port: u16) -> Option<Self> {
        // A longer IPv4 prefix has no broadcast address (RFC 3021).
        let (prefix, prefix_max) = match &interface.addr {
            IfAddr::V4(address) => (address.prefixlen, 30),
            IfAddr::V6(address) => (address.prefixlen, 127),
        };
        let is_lan = interface.is_oper_up()
            && !interface.is_p2p()
            && prefix <= prefix_max
            && AddressScope::of(interface.ip()).is_some();
        let own = LocalAddress { address: SocketAddr::new(interface.ip(), peer_port), prefix };
        is_lan.then_some(Self { interface: interface.index?, own })
    }

    pub(super) fn own_ip(&self) -> IpAddr {
        self.own.address.ip()
    }

    /// An interface that has IPv4 sends no beacons over IPv6, so that its LAN gets each beacon once.
    pub(super) fn carries_beacons(&self, all: &[Self]) -> bool {
        self.own_ip().is_ipv4()
            || !all.iter().any(|other| other.interface == self.interface && other.own_ip().is_ipv4())
    }
}

/// The subnets from which a listener at `listen` takes connections.
pub(super) fn list_subnets(listen: SocketAddr) -> io::Result<Vec<Subnet>> {
    let interfaces = if_addrs::get_if_addrs()?;
    let subnets = interfaces.iter().filter_map(|interface| Subnet::of(interface, listen.port()));
    Ok(select_subnets(subnets.collect(), listen.ip()))
}

/// Whether an address is not routed on the internet, or lies in a subnet of this machine.
pub(crate) fn may_be_on_lan(address: IpAddr) -> bool {
    AddressScope::of(address) != Some(AddressScope::Global)
        || list_subnets((Ipv6Addr::UNSPECIFIED, 0).into())
            .is_ok_and(|subnets| subnets.iter().any(|subnet| subnet.own.is_on_link(address)))
}

/// Keeps one of the listener's addresses in each subnet.
fn select_subnets(mut subnets: Vec<Subnet>, listen: IpAddr) -> Vec<Subnet> {
    let listens_at =
        |ip: IpAddr| ip == listen || listen.is_unspecified() && (listen.is_ipv6() || ip.is_ipv4());
    subnets.retain(|subnet| listens_at(subnet.own_ip()));
    subnets.sort_by_key(|subnet| (subnet.interface, subnet.own_ip()));
    subnets.dedup_by(|next, kept| next.interface == kept.interface && kept.own.is_on_link(next.own_ip()));
    subnets.truncate(SUBNETS_MAX);
    subnets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_address_of_another_subnet_is_not_on_the_lan() {
        assert!(may_be_on_lan("192.168.77.7".parse().unwrap()));
        assert!(!may_be_on_lan("2001:db8:ffff::7".parse().unwrap()));
    }

    #[test]
    fn each_subnet_that_reaches_the_listener_is_used_once() {
        let subnet = |interface, address: &str, prefix| Subnet {
            interface,
            own: LocalAddress { address: address.parse().unwrap(), prefix },
        };
        let all = [
            subnet(2, "[2001:db8::7]:7450", 64),
            subnet(2, "192.168.1.7:7450", 24),
            subnet(2, "192.168.1.8:7450", 24),
            subnet(3, "[fd00::7]:7450", 64),
        ];
        let select = |listen: &str| select_subnets(all.to_vec(), listen.parse().unwrap());
        assert_eq!(select("::"), [all[1], all[0], all[3]]);
        assert_eq!(select("0.0.0.0"), [all[1]]);
        assert_eq!(select("192.168.1.8"), [all[2]]);
        assert_eq!(all.map(|subnet| subnet.carries_beacons(&all)), [false, true, true, true]);
    }

    #[test]
    fn a_peer_on_loopback_has_no_lan() {
        for listen in ["127.0.0.1:7450", "127.0.0.2:7450", "[::1]:7450"] {
            assert!(list_subnets(listen.parse().unwrap()).unwrap().is_empty(), "{listen}");
        }
    }
}
