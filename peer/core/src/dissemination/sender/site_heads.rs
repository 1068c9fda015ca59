//! Chooses the links over which a transaction is sent to other sites (docs/internals/sites.md). To save
//! traffic between sites, usually only one peer of each site gets a push: its head, which spreads it there.
//! `to_sites` picks the heads, and `delegate` covers the sites to which the origin has no link.

use super::targets::Target;
use crate::dissemination::neighbours::Neighbour;
use crate::network::grid;
use crate::network::site::{SiteId, Sites};
use crate::types::{LinkId, TxId};

/// Chooses `heads` peers, on average, in each site that `foreign` has links to. For an open register, `heads`
/// grows from 1 to 3 as more pushes are lost (`LossEstimate::heads`). With 1.5, a site gets a second head for
/// half of the transactions. The origin of a private transaction always passes 1.
///
/// Live and dialable (`reachable`) peers come first, in an order that `grid::rank` changes with each
/// transaction. The round trip does not count, or a nearby peer that falsely claims a site would get all its
/// transactions.
pub(super) fn to_sites(tx: &TxId, heads: f64, foreign: &[Neighbour]) -> Vec<Target> {
    let mut ranked: Vec<&Neighbour> = foreign.iter().collect();
    ranked.sort_by_cached_key(|to| (to.site, !to.live, !to.reachable, grid::rank(tx, &to.peer)));
    let by_site = ranked.chunk_by(|one, other| one.site == other.site);
    let head_count = |site: SiteId| grid::heads(tx, site.0, heads);
    let best = by_site.flat_map(|peers| peers.iter().take(head_count(peers[0].site)));
    // A head in another site gets `rows` 1, and spreads the transaction in its whole site.
    best.map(|to| Target::head(to.link, 1)).collect()
}

/// If the origin has no live link to some sites, asks one exposed peer (see `Location::is_exposed`) to push
/// to them, by setting `onward` in its target. Only exposed peers have links to a site that cannot be
/// dialled.
///
/// Prefers a peer of the origin's own site (`local`), and then a peer that is among `targets` already.
pub(super) fn delegate(
    tx: &TxId,
    sites: &Sites,
    local: &[Neighbour],
    foreign: &[Neighbour],
    targets: &mut Vec<Target>,
) {
    let is_unreached = |site: &SiteId| !foreign.iter().any(|to| to.site == *site && to.live);
    let onward: Box<[SiteId]> = sites.others().map(|site| site.id).filter(is_unreached).collect();
    if onward.is_empty() {
        return;
    }
    let position = |link: LinkId| targets.iter().position(|target| target.link == link);
    let candidates = local.iter().map(|to| (false, to)).chain(foreign.iter().map(|to| (true, to)));
    let best = candidates
        .filter(|(_, to)| to.live && to.is_exposed)
        .min_by_key(|(is_foreign, to)| (*is_foreign, position(to.link).is_none(), grid::rank(tx, &to.peer)));
    let Some((is_foreign, to)) = best else { return };
    match position(to.link) {
        Some(at) => targets[at].onward = onward,
        None => targets.push(Target { link: to.link, head: is_foreign, rows: 1, onward }),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::network::site::{Location, Site};
    use crate::types::PeerId;

    fn neighbour(link: u64, site: u32, is_exposed: bool) -> Neighbour {
        let peer = PeerId::of_uri(&link.to_string());
        Neighbour { site: SiteId(site), is_exposed, ..Neighbour::answering(peer, LinkId(link), 1) }
    }

    #[test]
    fn each_site_gets_one_head_and_all_its_links_take_turns() {
        let foreign: Vec<Neighbour> = (0..6).map(|link| neighbour(link, link as u32 % 2, true)).collect();
        let mut used = BTreeSet::new();
        for byte in 0..40 {
            let links: Vec<u64> =
                to_sites(&TxId::from_bytes([byte; 32]), 1.0, &foreign).iter().map(|to| to.link.0).collect();
            assert_eq!(links.iter().map(|link| link % 2).collect::<Vec<_>>(), [0, 1]);
            used.extend(links);
        }
        assert_eq!(used.len(), 6);
    }

    #[test]
    fn a_site_without_a_link_is_left_to_an_exposed_peer() {
        let site = |id| (SiteId(id), Site { id: SiteId(id), members: 3, dialable: 3, exposed: 1 });
        let sites =
            Sites::new(&BTreeMap::from([1, 2, 3].map(site)), Location { site: SiteId(1), is_exposed: false });
        let tx = TxId::from_bytes([1; 32]);
        let foreign = [neighbour(5, 2, true)];
        for (is_local_exposed, expected) in [(true, 1), (false, 5)] {
            let mut targets = to_sites(&tx, 1.0, &foreign);
            delegate(
                &tx,
                &sites,
                &[neighbour(0, 1, false), neighbour(1, 1, is_local_exposed)],
                &foreign,
                &mut targets,
            );
            targets.retain(|target| !target.onward.is_empty());
            assert_eq!(
                (targets.len(), targets[0].link.0, &*targets[0].onward),
                (1, expected, &[SiteId(3)][..])
            );
        }
    }
}
