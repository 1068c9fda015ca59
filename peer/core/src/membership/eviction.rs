//! Chooses which members to evict when the member table is full. A member's *introducer* is the peer that
//! first sent its record.
//!
//! A peer that introduces thousands of members, real or fake, must not crowd out those that other peers
//! introduce. So members are grouped by introducer. The largest of these groups is divided further, by the IP
//! network or DNS domain of each member's address. The largest group loses a member for a newcomer to any
//! smaller group (as in Bitcoin's address tables, Heilman et al., USENIX Security 2015). Each eviction makes
//! the groups more equal, so evictions end.
//!
//! Within the largest group, the member table evicts the member with the oldest record. It spares members
//! that are linked, are being dialled, or once had a long-lived link.

use crate::types::{Address, PeerId};

/// Introducers and networks are hashed to one byte, which adds nothing to a member's size. An occasional
/// collision is harmless.
const GROUPS: usize = 256;

/// Group of the peer that first sent a member's record. 0: the member sent it itself, or it was loaded from
/// an earlier run.
pub(crate) fn introducer(member: &PeerId, from: &PeerId) -> u8 {
    if member == from { 0 } else { 1 + (from.prefix() % (GROUPS as u64 - 1)) as u8 }
}

/// Hashes the network part of an address to one byte. 0 for a member without an address.
fn network(address: Option<&Address>) -> u8 {
    let Some(address) = address else { return 0 };
    // FNV-1a, folded.
    let mixed = network_text(address.as_str()).bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    (mixed >> 32 ^ mixed) as u8
}

/// The network part of an address: 16 bits of IPv4, 32 of IPv6, the last two labels of a name. All
/// single-label host names share one unnamed network.
fn network_text(address: &str) -> &str {
    let until_nth =
        |text: &'static str, host: &str, n| host.match_indices(text).nth(n).map_or(host.len(), |(at, _)| at);
    if let Some(host) = address.strip_prefix('[') {
        return &host[..until_nth(":", host, 1)];
    }
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    if host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return &host[..until_nth(".", host, 1)];
    }
    let end = host.rmatch_indices('.').nth(1).map_or(0, |(at, _)| at + 1);
    if host.contains('.') { &host[end..] } else { "" }
}

/// The sizes of the groups in a full member table, which decide whether a newcomer is admitted and which
/// group loses a member for it.
#[derive(Debug)]
pub(crate) struct EvictionQuota {
    /// The number of members for each introducer.
    introducers: [u16; GROUPS],
    /// The number of members in each network, among those of the most frequent introducer only.
    networks: [u16; GROUPS],
    top_introducer: u8,
    /// The most frequent network among the members of `top_introducer`.
    top_network: u8,
}

impl EvictionQuota {
    /// Counts members, each by introducer and first address.
    pub(crate) fn of<'a>(members: impl Iterator<Item = (u8, Option<&'a Address>)> + Clone) -> Self {
        let mut introducers = [0; GROUPS];
        let mut networks = [0; GROUPS];
        members.clone().for_each(|(introducer, _)| introducers[usize::from(introducer)] += 1);
        let top_introducer = largest_group(&introducers);
        for (_, address) in members.filter(|(introducer, _)| *introducer == top_introducer) {
            networks[usize::from(network(address))] += 1;
        }
        Self { introducers, networks, top_introducer, top_network: largest_group(&networks) }
    }

    /// Whether a member may be evicted for a newcomer with this introducer and address. That is so if the
    /// newcomer's group would still be smaller than the largest group is now.
    pub(crate) fn admits(&self, introducer: u8, address: Option<&Address>) -> bool {
        let stays_smaller = |counts: &[u16; GROUPS], group: u8, largest: u8| {
            counts[usize::from(group)] + 1 < counts[usize::from(largest)]
        };
        stays_smaller(&self.introducers, introducer, self.top_introducer)
            || introducer == self.top_introducer
                && stays_smaller(&self.networks, network(address), self.top_network)
    }

    /// Whether a member is in the group that evictions come from.
    pub(crate) fn is_evictable(&self, introducer: u8, address: Option<&Address>) -> bool {
        introducer == self.top_introducer && network(address) == self.top_network
    }
}

fn largest_group(counts: &[u16; GROUPS]) -> u8 {
    (0..=u8::MAX).max_by_key(|group| counts[usize::from(*group)]).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_one_network_are_one_group() {
        for (one, other, same) in [
            ("10.1.2.3:7450", "10.1.200.3:9", true),
            ("10.1.2.3:7450", "10.2.2.3:7450", false),
            ("[2001:db8::1]:1", "[2001:db8:5::2]:1", true),
            ("[2001:db8::1]:1", "[2001:db9::1]:1", false),
            ("a.peers.example.org:1", "b.example.org:2", true),
            ("a.example.org:1", "a.example.net:1", false),
            ("b.example.org:1", "example.org:1", true),
            ("one:1", "other:2", true),
        ] {
            let of = |text: &str| network(Some(&Address::new(text)));
            assert_eq!(of(one) == of(other), same, "{one} {other}");
        }
    }

    #[test]
    fn the_largest_group_is_evicted_from_until_all_are_equal() {
        let addresses: Vec<Address> =
            (0..40).map(|at| Address::new(format!("10.{}.0.1:1", at % 4))).collect();
        // One introducer has 30, ten others have one each.
        let introducers: Vec<u8> = (0..40_u8).map(|at| if at < 30 { 1 } else { at }).collect();
        let quota = EvictionQuota::of(introducers.iter().copied().zip(addresses.iter().map(Some)));
        assert!(quota.admits(30, None) && quota.admits(99, None));
        assert!(!quota.admits(1, Some(&addresses[0])), "its own most frequent network has no room");
        assert!(quota.admits(1, Some(&Address::new("192.0.2.1:1"))));
        let giving_way =
            introducers.iter().zip(&addresses).filter(|(by, at)| quota.is_evictable(**by, Some(*at)));
        assert_eq!(giving_way.count(), 8);
        let even = EvictionQuota::of((0..40).map(|at| (at, None)));
        assert!(!even.admits(99, None), "equal groups evict no member");
    }
}
