//! Assigns peers to sites (docs/internals/sites.md).
//!
//! A transaction is sent to each other site only once. The site's head spreads it within the site as if it
//! had published the transaction itself. For that, each site has its own grid.
//!
//! Every peer derives the sites from the records of the peers that it knows. Two peers with the same records
//! therefore agree on the sites.

use std::collections::BTreeMap;

use crate::sha256::sha256;
use crate::types::{Address, PeerId};

/// The most sites. The limit is lower in a small network: twice the square root of the number of peers. With
/// more sites, an origin would have more links and pushes than in a single grid.
pub const SITES_MAX: usize = 256;
/// A network of any size may have this many sites, because even a small network has that many links.
const SITES_ALLOWED_MIN: usize = 8;
/// If more than a tenth of all peers are in sites whose peers cannot dial each other, one grid serves better.
/// Guess.
const UNLINKED_SHARE_DIVISOR: usize = 10;

/// Identifies a site. The default is the *pool*: the peers without a site, and those of the smallest sites if
/// there are too many.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SiteId(pub u32);

/// Whether an address is the name of a pod or Service, which as a rule resolves only in its own Kubernetes
/// cluster.
pub fn is_cluster_name(address: &Address) -> bool {
    address.as_str().contains(".svc.") || address.as_str().contains(".svc:")
}

/// Where a peer says that it is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Location {
    /// A hash of the peer's `site` setting (its label). In a cluster the trust domain is included, because
    /// two clusters may have the same label, or none.
    pub site: SiteId,
    /// The peer is *exposed*: it has an address that is not a cluster name, so peers of other sites can dial
    /// it.
    pub is_exposed: bool,
}

impl Location {
    /// From the fields of a record.
    pub fn of(uri: &str, label: &str, addresses: &[Address]) -> Self {
        let is_in_cluster = addresses.iter().any(is_cluster_name);
        let domain = uri.split('/').nth(2).filter(|_| is_in_cluster).unwrap_or_default();
        let is_exposed = !addresses.iter().all(is_cluster_name);
        if domain.is_empty() && label.is_empty() {
            return Self { site: SiteId::default(), is_exposed };
        }
        let hash = sha256(&[domain.as_bytes(), b"/", label.as_bytes()]);
        Self { site: SiteId(u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]])), is_exposed }
    }
}

/// The peers of one site.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Site {
    pub(crate) id: SiteId,
    pub(crate) members: usize,
    /// Members with any address.
    pub(crate) dialable: usize,
    /// Members that other sites can dial.
    pub(crate) exposed: usize,
}

impl Site {
    /// A site of one peer.
    pub(crate) fn of_peer(location: Location, is_dialable: bool) -> Self {
        Self {
            id: location.site,
            members: 1,
            dialable: is_dialable.into(),
            exposed: location.is_exposed.into(),
        }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.members += other.members;
        self.dialable += other.dialable;
        self.exposed += other.exposed;
    }

    pub(crate) fn subtract(&mut self, other: &Self) {
        self.members -= other.members;
        self.dialable -= other.dialable;
        self.exposed -= other.exposed;
    }

    /// Whether its members have no links among each other, so that no head can serve them.
    pub(crate) fn is_unlinked(&self) -> bool {
        self.dialable == 0 && self.members > 1
    }
}

/// The sites of the network, as this peer sees them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Sites {
    /// Sorted by id. Empty if the network is not split, and has one grid.
    all: Vec<Site>,
    /// The index of this peer's site.
    own: usize,
    /// Where this peer is.
    pub(crate) location: Location,
    pub(crate) seniority: Seniority,
}

/// Ranks the peers of this site that hold all open registers. `rank` is how many of them have run longer than
/// this peer, and `senior` is the one of those that has run longest. Only the peer of rank 0 fetches a
/// backlog from other sites at once (`sync/crossing.rs`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Seniority {
    pub(crate) rank: u32,
    pub(crate) senior: Option<PeerId>,
}

impl Sites {
    pub(crate) fn single(location: Location) -> Self {
        Self { location, ..Self::default() }
    }

    /// Derives the sites from `claimed`, which has every site that a record names, this peer's included. The
    /// network is *split* into sites if that saves copies of transactions, or if some peers can be dialled
    /// only inside their Kubernetes cluster. Otherwise it keeps one grid.
    pub(crate) fn new(claimed: &BTreeMap<SiteId, Site>, location: Location) -> Self {
        let peers: usize = claimed.values().map(|site| site.members).sum();
        let allowed = (2 * peers.isqrt()).clamp(SITES_ALLOWED_MIN, SITES_MAX);
        let mut all = Vec::new();
        let mut pool = Site::default();
        for site in claimed.values() {
            // If there are too many sites, those with at most 1/`allowed` of all peers are small and join the
            // pool. Fewer than `allowed` sites can be larger.
            let is_small = claimed.len() > allowed && site.members * allowed <= peers.max(allowed);
            // A site stays separate if some of its peers can be dialled only inside their cluster. In the
            // pool, peers outside that cluster would try to dial them.
            let must_stay = site.exposed < site.dialable && claimed.len() <= SITES_MAX;
            if site.id == pool.id || is_small && !must_stay { pool.add(site) } else { all.push(*site) }
        }
        // The pool has the lowest id, so it goes first.
        all.splice(..0, Some(pool).filter(|pool| pool.members > 0));
        let unlinked: usize = all.iter().filter(|site| site.is_unlinked()).map(|site| site.members).sum();
        let saves_copies =
            all.iter().any(|site| site.members > 1) && unlinked * UNLINKED_SHARE_DIVISOR <= peers;
        // One grid would wait for links to peers that only their own cluster can dial.
        let has_cluster_only = all.iter().any(|site| site.exposed < site.dialable);
        if all.len() < 2 || !(saves_copies || has_cluster_only) {
            return Self::single(location);
        }
        let own = all.binary_search_by_key(&location.site, |site| site.id).unwrap_or_default();
        Self { all, own, ..Self::single(location) }
    }

    /// Whether each site has a grid of its own.
    pub(crate) fn is_split(&self) -> bool {
        !self.all.is_empty()
    }

    /// The number of sites; 0 if the network is not split.
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn own(&self) -> Option<&Site> {
        self.all.get(self.own)
    }

    /// The index of the site that a peer belongs to, unless that is this peer's.
    pub(crate) fn foreign_index(&self, claimed: SiteId) -> Option<usize> {
        let first = self.all.first()?;
        // A site that is not listed belongs to the pool, which sorts first. Without a pool, it counts as this
        // peer's site.
        let unlisted = if first.id == SiteId::default() { 0 } else { self.own };
        let index = self.all.binary_search_by_key(&claimed, |site| site.id).unwrap_or(unlisted);
        (index != self.own).then_some(index)
    }

    /// The site that a peer belongs to, unless that is this peer's.
    pub(crate) fn foreign(&self, claimed: SiteId) -> Option<&Site> {
        self.foreign_index(claimed).map(|index| &self.all[index])
    }

    pub(crate) fn is_foreign(&self, location: Location) -> bool {
        self.foreign_index(location.site).is_some()
    }

    /// Whether this peer can expect to dial a peer. Within its own site any address will do. A peer of
    /// another site must be exposed.
    pub(crate) fn can_dial(&self, location: Location, has_address: bool) -> bool {
        location.is_exposed || has_address && !self.is_foreign(location)
    }

    /// Whether every member can expect to dial a peer. If not, some of them learn only from a newer record
    /// that it is alive.
    pub(crate) fn can_all_dial(&self, location: Location, has_address: bool) -> bool {
        location.is_exposed || has_address && !self.is_split()
    }

    /// The other sites, beginning with the one after this peer's.
    pub(crate) fn others(&self) -> impl Iterator<Item = &Site> {
        self.all.iter().skip(self.own + 1).chain(&self.all[..self.own])
    }

    /// Whether these are the same sites as before, as far as links are concerned.
    pub(crate) fn needs_same_links(&self, other: &Self) -> bool {
        let shape = |site: &Site| (site.id, site.exposed > 0);
        self.own == other.own && self.all.iter().map(shape).eq(other.all.iter().map(shape))
    }

    /// One of the sites that have an exposed peer, chosen by `lot` modulo their number.
    pub(crate) fn exposed_site(&self, lot: u64) -> Option<&Site> {
        let mut exposed = self.all.iter().filter(|site| site.exposed > 0);
        let count = exposed.clone().count() as u64;
        exposed.nth(lot.checked_rem(count)? as usize)
    }

    /// A member's addresses in the order in which this peer tries them. Cluster names of another site come
    /// last, but are still tried: a site is only a claim, and clusters may share their names.
    pub(crate) fn rank_addresses<'a>(
        &self,
        location: Location,
        addresses: &'a [Address],
    ) -> Vec<&'a Address> {
        let mut ranked: Vec<&Address> = addresses.iter().collect();
        if location.site != self.location.site {
            ranked.sort_by_key(|address| is_cluster_name(address));
        }
        ranked
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(list: &[&str]) -> Vec<Address> {
        list.iter().copied().map(Address::new).collect()
    }

    /// Sites by their members, dialable members and exposed members. This peer is in the first.
    fn sites(counts: impl IntoIterator<Item = [usize; 3]>) -> Sites {
        let site = |([members, dialable, exposed], id): ([usize; 3], u32)| {
            (SiteId(id), Site { id: SiteId(id), members, dialable, exposed })
        };
        Sites::new(
            &counts.into_iter().zip(1..).map(site).collect(),
            Location { site: SiteId(1), is_exposed: true },
        )
    }

    #[test]
    fn a_cluster_is_a_site_whatever_its_label() {
        let pod = addresses(&["p-0.p.ns.svc:7450"]);
        let public = addresses(&["p-0.p.ns.svc.cluster.local:7450", "p.example:443"]);
        let locate = |domain: &str, label, addresses| {
            Location::of(&format!("spiffe://{domain}/n/p"), label, addresses)
        };
        assert_eq!((locate("a", "", &pod).is_exposed, locate("a", "", &public).is_exposed), (false, true));
        assert_eq!(locate("a", "eu", &pod).site, locate("a", "eu", &public).site);
        assert_ne!(locate("a", "eu", &pod).site, locate("b", "eu", &pod).site);
        assert_eq!(locate("a", "eu", &public[1..]).site, locate("b", "eu", &[]).site);
        assert_eq!(locate("a", "", &public[1..]).site, SiteId::default());
        let ranked = Sites::single(locate("b", "", &pod)).rank_addresses(locate("a", "", &public), &public);
        assert_eq!(ranked, [&public[1], &public[0]]);
    }

    #[test]
    fn a_network_is_split_only_where_that_helps() {
        assert!(!sites([[30, 30, 30]]).is_split());
        assert!(sites([[2, 2, 2], [1, 0, 0]]).is_split());
        assert!(sites([[1, 1, 1], [1, 1, 0]]).is_split(), "a pod that is not exposed");
        assert!(!sites([[3, 3, 3], [3, 0, 0]]).is_split(), "an office whose machines cannot dial each other");
        assert_eq!(sites(vec![[2, 2, 1]; 20]).len(), 20, "many small clusters");
        for count in [2, 8, 9, 1_000] {
            assert!(!sites(vec![[1, 1, 1]; count]).is_split(), "{count} sites of one peer");
        }
    }

    #[test]
    fn too_many_small_sites_share_a_grid_beside_the_large_ones() {
        let split = sites([[100; 3]; 3].into_iter().chain([[1; 3]; 200]));
        assert_eq!(split.others().map(|site| site.members).collect::<Vec<_>>(), [100, 100, 200]);
        assert_eq!(split.foreign(SiteId(77)).map(|site| site.id), Some(SiteId::default()));
        assert_eq!(split.foreign(SiteId(1)), None);
    }
}
