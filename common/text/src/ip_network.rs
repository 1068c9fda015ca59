//! Ranges of IP addresses, as bans and proxy exceptions name them.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;

use crate::{ValueError, plain_letters};

/// An IP address range given by a prefix (CIDR, RFC 4632). A single address is written without a length.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IpNetwork(IpNet);

impl IpNetwork {
    /// Whether the network contains the address. IPv4-mapped IPv6 addresses count as IPv4.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }
}

/// As [`IpNetwork::from_str`], with the characters and brackets that people type.
pub fn parse_network(text: &str) -> Result<IpNetwork, ValueError> {
    let plain = plain_letters(text);
    let written = plain.trim();
    match written.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((address, length)) if length.is_empty() || length.starts_with('/') => {
            [address, length].concat().parse()
        }
        _ => written.parse(),
    }
}

/// Reads `192.0.2.7`, `10.0.0.0/8` or `2001:db8::/32`. An IPv4-mapped range becomes an IPv4 range.
impl FromStr for IpNetwork {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        let advice = "write it as 192.0.2.7, 10.0.0.0/8 or 2001:db8::/32";
        let refused = || ValueError::new(text, "an IP address or range", advice);
        let written =
            text.parse::<IpAddr>().map(IpNet::from).or_else(|_| text.parse()).map_err(|_| refused())?;
        let address = written.addr().to_canonical();
        // The length of an IPv4-mapped range includes the 96 bits before the IPv4 address.
        let skipped = if address == written.addr() || written.prefix_len() <= 32 { 0 } else { 96 };
        let length = written.prefix_len().checked_sub(skipped).ok_or_else(refused)?;
        Ok(Self(IpNet::new(address, length).map_err(|_| refused())?.trunc()))
    }
}

impl fmt::Display for IpNetwork {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.prefix_len() == self.0.max_prefix_len() { self.0.addr().fmt(out) } else { self.0.fmt(out) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_contains_the_addresses_with_its_prefix() {
        let contains = |network: &str, address: &str| {
            network.parse::<IpNetwork>().expect("a network").contains(address.parse().expect("an address"))
        };
        for (network, address, expected) in [
            ("10.0.0.0/8", "10.255.0.1", true),
            ("10.0.0.0/8", "11.0.0.1", false),
            ("192.0.2.7", "192.0.2.7", true),
            ("192.0.2.7", "::ffff:192.0.2.7", true),
            ("192.0.2.7", "192.0.2.8", false),
            ("0.0.0.0/0", "203.0.113.9", true),
            ("0.0.0.0/0", "2001:db8::1", false),
            ("2001:db8::/32", "2001:db8:ffff::1", true),
            ("2001:db8::/32", "2001:db9::1", false),
        ] {
            assert_eq!(contains(network, address), expected, "{network} {address}");
        }
        assert_eq!("10.1.2.3/8".parse::<IpNetwork>().expect("a network").to_string(), "10.0.0.0/8");
        assert_eq!("192.0.2.7/32".parse::<IpNetwork>().expect("a network").to_string(), "192.0.2.7");
        for wrong in ["", "10.0.0.0/33", "::/129", "example.org", "10.0.0.0/", "10/8"] {
            assert!(wrong.parse::<IpNetwork>().is_err(), "{wrong}");
        }
    }
}
