//! Classifies an IP address as reachable from the internet, only from its private network, or from no other
//! machine.
//!
//! The peer uses the scope to choose the addresses that it advertises, global ones first, and to reject
//! implausible addresses that a router or another peer reports.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// From where an address can be reached if no firewall prevents it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AddressScope {
    /// Everywhere.
    Global,
    /// The same network: RFC 1918, RFC 4193, and RFC 6598 (carrier-grade NAT).
    Private,
}

impl AddressScope {
    /// Name in outputs that programs read.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Global => "global",
            Self::Private => "private",
        }
    }

    /// `None` if the address is of no use to another machine: loopback, multicast, unspecified, reserved, or
    /// link-local (which works only together with an interface).
    pub fn of(address: IpAddr) -> Option<Self> {
        match address.to_canonical() {
            IpAddr::V4(address) => Self::of_ipv4(address),
            IpAddr::V6(address) => Self::of_ipv6(address),
        }
    }

    fn of_ipv4(address: Ipv4Addr) -> Option<Self> {
        let [first, second, ..] = address.octets();
        // 0/8 means "this network". From 224/8 on, addresses are multicast or reserved (RFC 6890).
        let is_unusable = first == 0 || first >= 224 || address.is_loopback() || address.is_link_local();
        let is_carrier_grade_nat = first == 100 && (64..128).contains(&second);
        match (is_unusable, address.is_private() || is_carrier_grade_nat) {
            (true, _) => None,
            (_, true) => Some(Self::Private),
            _ => Some(Self::Global),
        }
    }

    fn of_ipv6(address: Ipv6Addr) -> Option<Self> {
        let is_unusable = address.is_unspecified()
            || address.is_loopback()
            || address.is_multicast()
            || address.is_unicast_link_local();
        match (is_unusable, address.is_unique_local()) {
            (true, _) => None,
            (_, true) => Some(Self::Private),
            _ => Some(Self::Global),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_classified_by_scope() {
        let check = |expected, addresses: &[&str]| {
            for address in addresses {
                assert_eq!(AddressScope::of(address.parse().unwrap()), expected, "{address}");
            }
        };
        check(
            Some(AddressScope::Global),
            &["8.8.8.8", "100.63.0.1", "100.128.0.1", "2001:db8::1", "::ffff:8.8.8.8"],
        );
        let private = ["10.1.2.3", "172.16.0.1", "192.168.1.1", "100.64.0.1", "100.127.9.9", "fd00::1"];
        check(Some(AddressScope::Private), &private);
        let unusable =
            ["127.0.0.1", "169.254.1.1", "0.0.0.0", "224.0.0.1", "255.255.255.255", "::1", "::", "fe80::1"];
        check(None, &unusable);
    }
}
