//! Predicts which peers would be cut off from all other sites if the network's only *public peer* failed. A
//! public peer is one that advertises a name or a public IP address.
//!
//! Each peer describes its `SparePaths`. A LAN stays connected if one of its peers has a link through NATs.

use std::collections::{BTreeMap, BTreeSet};

use super::{LinkView, PeerView};
use crate::network::address::AddressScope;
use crate::network::path::LinkPath;
use crate::types::{Address, PeerId, TransportKind};

/// The links that a peer keeps without the public peer. They do not reveal which links exist only for a
/// private register.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SparePaths {
    /// Whether the peer has a link through NATs.
    pub has_punched_link: bool,
    /// The URIs of the linked peers of its LAN that have the next id in each direction.
    pub neighbours: Vec<String>,
}

impl SparePaths {
    /// Describes the links of the peer `me`, which knows these `peers`.
    pub fn of(me: PeerId, peers: &[PeerView]) -> Self {
        let is_neighbour = |peer: &&PeerView| {
            peer.link.as_ref().is_some_and(is_within_lan) && !has_public_address(&peer.addresses)
        };
        let mut ring: Vec<&PeerView> = peers.iter().filter(is_neighbour).collect();
        // The ring begins after `me`, so its first entry has the next id, and its last the previous one.
        ring.sort_by_key(|peer| (peer.id < me, peer.id));
        let mut neighbours: Vec<String> =
            ring.first().into_iter().chain(ring.last()).map(|peer| peer.uri.clone()).collect();
        neighbours.dedup();
        let mut links = peers.iter().filter_map(|peer| peer.link.as_ref());
        Self { has_punched_link: links.any(|link| link.path == LinkPath::Punched), neighbours }
    }
}

/// Whether a link stays within a LAN or another private network.
pub fn is_within_lan(link: &LinkView) -> bool {
    let is_private = link.address.ip().and_then(AddressScope::of) == Some(AddressScope::Private);
    link.transport != TransportKind::Relayed
        && (link.path == LinkPath::Local || link.path == LinkPath::Direct && is_private)
}

/// Whether one of a peer's advertised addresses is a name or a public IP address.
pub fn has_public_address(addresses: &[Address]) -> bool {
    addresses
        .iter()
        .any(|address| address.ip().is_none_or(|ip| AddressScope::of(ip) == Some(AddressScope::Global)))
}

/// The URIs of the peers that would reach only their own LAN. `peers` has all connected peers except the
/// public peer, each with its paths if it has reported them.
///
/// A LAN with a peer that has not reported is left out. If there is only one LAN, none is listed, because
/// there is no other site to reach.
pub fn list_isolated<'a>(peers: &'a BTreeMap<String, Option<SparePaths>>) -> BTreeSet<&'a str> {
    let mut adjacent: BTreeMap<&'a str, Vec<&'a str>> = BTreeMap::new();
    for (uri, paths) in peers {
        let neighbours = paths.iter().flat_map(|paths| &paths.neighbours);
        for neighbour in neighbours.filter(|neighbour| peers.contains_key(*neighbour)) {
            adjacent.entry(uri.as_str()).or_default().push(neighbour.as_str());
            adjacent.entry(neighbour.as_str()).or_default().push(uri.as_str());
        }
    }
    let mut visited = BTreeSet::new();
    let mut isolated = BTreeSet::new();
    // Each connected group of neighbours is one LAN.
    for first in peers.keys() {
        let mut lan = Vec::new();
        let mut pending = vec![first.as_str()];
        while let Some(uri) = pending.pop() {
            if visited.insert(uri) {
                lan.push(uri);
                pending.extend(adjacent.get(uri).into_iter().flatten());
            }
        }
        let lacks_link = |uri: &&str| peers[*uri].as_ref().is_some_and(|paths| !paths.has_punched_link);
        if lan.len() < peers.len() && lan.iter().all(lacks_link) {
            isolated.extend(lan);
        }
    }
    isolated
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reported(uri: &str, has_punched_link: bool, neighbours: &[&str]) -> (String, Option<SparePaths>) {
        let neighbours = neighbours.iter().map(|uri| (*uri).to_owned()).collect();
        (uri.to_owned(), Some(SparePaths { has_punched_link, neighbours }))
    }

    #[test]
    fn a_shop_is_isolated_only_if_none_of_its_tills_has_a_link_through_nats() {
        let peers = BTreeMap::from([
            reported("berlin-1", false, &["berlin-2"]),
            reported("berlin-2", true, &["berlin-1"]),
            reported("oslo-1", false, &["oslo-2"]),
            ("oslo-2".to_owned(), None),
            reported("paris", true, &[]),
            reported("rome-1", false, &["rome-2"]),
            reported("rome-2", false, &[]),
        ]);
        assert_eq!(list_isolated(&peers), BTreeSet::from(["rome-1", "rome-2"]));
    }

    #[test]
    fn the_only_shop_is_not_listed() {
        let peers = BTreeMap::from([reported("till-1", false, &["till-2"]), reported("till-2", false, &[])]);
        assert!(list_isolated(&peers).is_empty());
    }
}
