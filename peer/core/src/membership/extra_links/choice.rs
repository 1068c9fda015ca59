//! Chooses the peers for each purpose of `ExtraLinks`. Each function returns its peers, the most important
//! first.

use std::collections::BTreeMap;

use sorcha_registers::trust_domain_of;

use crate::context::Context;
use crate::failure_domain::{FailureDomain, FailureDomains};
use crate::membership::directory::Directory;
use crate::network::grid;
use crate::network::site::SiteId;
use crate::types::PeerId;
use crate::types::bounds::GRID_PEERS_MIN;

/// Peers with all open registers that a partial peer links to: one may be down, and one behind.
const FULL_HOLDERS: usize = 3;
/// Peers outside a failure domain that this peer links to, so that they can hold copies: one may be down, and
/// one behind.
const OUTSIDE_HOLDERS: usize = 3;
/// Destinations that this peer links to: one may be down.
const DESTINATIONS: usize = 2;

/// The members of a private register that `me` links to, most important first: all of a small set; in a large
/// one those at distances 1, 2, 4, ... in both directions on the ring of ids, so that both ends want each
/// link. `set` is sorted and contains `me`.
pub(super) fn neighbours_in(set: &[PeerId], me: &PeerId) -> Vec<PeerId> {
    let own = set.partition_point(|peer| peer < me);
    let len = set.len();
    let distances = (1..=len / 2).filter(|distance| len < GRID_PEERS_MIN || distance.is_power_of_two());
    distances.flat_map(|distance| [set[(own + distance) % len], set[(own + len - distance) % len]]).collect()
}

/// The peers with all open registers that this peer should link to; empty if no peer is partial. With partial
/// peers, the grid alone connects neither the full peers to each other nor every partial peer to a full peer.
pub(super) fn full_holders(directory: &Directory, ctx: &Context) -> Vec<PeerId> {
    if !directory.has_partial_peers(ctx) {
        return Vec::new();
    }
    let full = directory
        .members
        .iter()
        .filter(|(_, member)| ctx.config.sharing.is_full_holder(&member.record.record));
    if ctx.config.holds.is_partial() {
        let mut full: Vec<_> = full.collect();
        // Peers with an address come first, and then the own organisation, because a partner may keep its
        // open registers to itself. `preference` differs from peer to peer, which spreads the links.
        full.sort_by_cached_key(|(peer, member)| {
            let is_partner = trust_domain_of(&member.record.record.uri) != trust_domain_of(&ctx.uri);
            (!member.is_reachable, is_partner, grid::preference(&ctx.me, peer))
        });
        return full.into_iter().take(FULL_HOLDERS).map(|(peer, _)| *peer).collect();
    }
    let mut full: Vec<PeerId> = full.map(|(peer, _)| *peer).chain([ctx.me]).collect();
    full.sort_unstable();
    neighbours_in(&full, &ctx.me)
}

/// Chooses up to `OUTSIDE_HOLDERS` of `peers` that are outside this peer's failure domain, from as many sites
/// as possible. Peers that hold all registers and can be dialled come first.
pub(super) fn outside_holders<'a>(
    domain: FailureDomain,
    peers: impl Iterator<Item = &'a PeerId>,
    directory: &Directory,
    ctx: &Context,
) -> Vec<PeerId> {
    let mut by_site: BTreeMap<SiteId, Vec<_>> = BTreeMap::new();
    for (peer, member) in peers.filter_map(|peer| Some((peer, directory.members.get(peer)?))) {
        let record = &member.record.record;
        if FailureDomains::between(&ctx.config, record).contains(domain) {
            let rank = (
                !ctx.config.sharing.is_full_holder(record),
                !directory.is_dialable(peer, &ctx.sites),
                grid::preference(&ctx.me, peer),
            );
            by_site.entry(member.location.site).or_default().push((rank, *peer));
        }
    }
    // Sorting by the position within the site takes the best peer of every site before the second best of
    // any.
    let mut ranked = Vec::new();
    for mut peers in by_site.into_values() {
        peers.sort_unstable();
        ranked.extend(peers.into_iter().take(OUTSIDE_HOLDERS).enumerate());
    }
    ranked.sort_unstable();
    ranked.into_iter().take(OUTSIDE_HOLDERS).map(|(_, (_, peer))| peer).collect()
}

/// Chooses up to `DESTINATIONS` of `peers` that are members now. Peers that can be dialled come first.
pub(super) fn choose_destinations(peers: &[PeerId], directory: &Directory, ctx: &Context) -> Vec<PeerId> {
    let mut members: Vec<PeerId> =
        peers.iter().copied().filter(|peer| directory.members.get(peer).is_some()).collect();
    members.sort_by_key(|peer| (!directory.is_dialable(peer, &ctx.sites), grid::preference(&ctx.me, peer)));
    members.truncate(DESTINATIONS);
    members
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn set(len: usize) -> Vec<PeerId> {
        let mut set: Vec<PeerId> = (0..len).map(|number| PeerId::of_uri(&number.to_string())).collect();
        set.sort_unstable();
        set
    }

    #[test]
    fn a_small_set_is_linked_fully_and_a_large_one_by_few_links_that_both_ends_want() {
        for len in [1, 2, 3, 10, 23, 24, 250] {
            let set = set(len);
            for me in &set {
                let wanted: BTreeSet<PeerId> = neighbours_in(&set, me).into_iter().collect();
                assert!(!wanted.contains(me));
                assert!(wanted.iter().all(|other| neighbours_in(&set, other).contains(me)));
                assert!(
                    if len < GRID_PEERS_MIN { wanted.len() == len - 1 } else { wanted.len() <= 14 },
                    "{len}"
                );
            }
        }
    }
}
