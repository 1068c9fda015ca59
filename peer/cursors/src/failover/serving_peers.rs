//! Parses and validates the setting `failover.peers`, which lists the *serving peers*: the peers between
//! which an application can fail over.
//!
//! The first `KEEPERS_MAX` of them are the keepers. An entry whose name contains `{ordinal}` stands for a
//! whole pool: `peer-{ordinal}` means `peer-0`, `peer-1` and so on.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use sorcha_peer_core::shared_key::{ORDINAL, SharedKey};
use sorcha_peer_core::types::PeerId;
use sorcha_text::excerpt;

/// The limit on keepers. Each keeper sends every change to every other, so the traffic grows with the square
/// of their number.
pub const KEEPERS_MAX: usize = 8;
/// `{ordinal}` stands for the numbers below this, which is more than the peers in any pool of the operator.
const ORDINALS_MAX: usize = 4_096;

#[derive(Debug, Clone, PartialEq, Eq)]
struct Keeper {
    id: PeerId,
    name: String,
    address: String,
}

/// The peers that serve the same applications.
#[derive(Debug)]
pub struct ServingPeers {
    /// A peer's URI without its name.
    network: String,
    /// The name and the address of each entry, sorted by name, so that the order in the file does not matter.
    entries: Vec<(String, String)>,
    /// The names of all entries, joined by commas, for [`SharedKey::peers`].
    names: Arc<str>,
    keepers: Vec<Keeper>,
    /// The ids of all serving peers. They are computed on first use, because the setting is read often and
    /// seldom changes.
    ids: OnceLock<BTreeSet<PeerId>>,
}

impl PartialEq for ServingPeers {
    fn eq(&self, other: &Self) -> bool {
        (&self.network, &self.entries) == (&other.network, &other.entries)
    }
}

impl Eq for ServingPeers {}

impl ServingPeers {
    /// `entries`: the name of each peer, and the address of its port for applications. The error says what to
    /// change.
    pub fn new(own_uri: &str, mut entries: Vec<(String, String)>) -> Result<Self, String> {
        entries.sort();
        entries.iter().try_for_each(|(name, address)| check_entry(name, address))?;
        let names = entries.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(",");
        if names.len() > SharedKey::PEERS_BYTES_MAX {
            let max = SharedKey::PEERS_BYTES_MAX;
            return Err(format!(
                "the names have {} bytes in total, but the limit is {max}: list fewer peers",
                names.len()
            ));
        }
        let (network, own_name) = own_uri.rsplit_once('/').unwrap_or_default();
        let network = network.to_owned();
        let names = names.into();
        let mut peers = Self { network, entries, names, keepers: Vec::new(), ids: OnceLock::new() };
        peers.keepers = peers.expand().take(KEEPERS_MAX).collect();
        // Check that this peer is listed: `duplicate_mark` returns `None` for a URI that matches none of the
        // names. The hash and the register do not matter for that, so they are left blank.
        if peers.shared_key([0; 16]).duplicate_mark(own_uri, "").is_none() {
            return Err(format!("this peer, '{own_name}', is not listed: add it"));
        }
        Ok(peers)
    }

    /// All serving peers, with `{ordinal}` filled in. The lowest ordinals come first, because scaling down
    /// removes those last.
    fn expand(&self) -> impl Iterator<Item = Keeper> {
        (0..ORDINALS_MAX).flat_map(move |ordinal| {
            let entries = self.entries.iter().filter(move |(name, _)| ordinal == 0 || name.contains(ORDINAL));
            entries.map(move |(name, address)| {
                let [name, address] = [name, address].map(|text| text.replace(ORDINAL, &ordinal.to_string()));
                Keeper { id: PeerId::of_uri(&format!("{}/{name}", self.network)), name, address }
            })
        })
    }

    /// Whether `peer` is a serving peer, whose idempotency keys are honoured.
    pub fn contains(&self, peer: &PeerId) -> bool {
        self.ids.get_or_init(|| self.expand().map(|peer| peer.id).collect()).contains(peer)
    }

    /// The keepers. Some may not exist, because a pool may have fewer peers.
    pub fn keepers(&self) -> impl Iterator<Item = PeerId> {
        self.keepers.iter().map(|keeper| keeper.id)
    }

    /// The name of a keeper, and the address of its port for applications.
    pub fn describe(&self, peer: &PeerId) -> Option<(&str, &str)> {
        let keeper = self.keepers.iter().find(|keeper| keeper.id == *peer)?;
        Some((&keeper.name, &keeper.address))
    }

    /// Builds the header field by which a retry at another serving peer is recognised as a duplicate. `hash`
    /// is that of the application's idempotency key.
    pub fn shared_key(&self, hash: [u8; 16]) -> SharedKey {
        SharedKey { hash, peers: Arc::clone(&self.names), submitted: None }
    }
}

fn check_entry(name: &str, address: &str) -> Result<(), String> {
    let plain = name.replacen(ORDINAL, "0", 1);
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "._-".contains(c);
    if plain.is_empty() || !plain.chars().all(is_allowed) {
        return Err(format!(
            "'{}' is not a valid peer name: use a-z 0-9 . _ -, and {ORDINAL} for a number",
            excerpt(name)
        ));
    }
    let plain = address.replace(ORDINAL, "0");
    let is_host = |host: &str| {
        !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:[]".contains(c))
    };
    match plain.rsplit_once(':') {
        Some((host, port)) if is_host(host) && port.parse::<u16>().is_ok() => Ok(()),
        _ => Err(format!("'{}' is not a valid address for peer '{name}': write HOST:PORT", excerpt(address))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peers(own: &str, entries: &[(&str, &str)]) -> Result<ServingPeers, String> {
        let entries = entries.iter().map(|(name, address)| ((*name).to_owned(), (*address).to_owned()));
        ServingPeers::new(&format!("spiffe://a.example/net/{own}"), entries.collect())
    }

    #[test]
    fn the_lowest_ordinals_of_a_pool_keep_cursors_and_all_share_keys() {
        let id = |name: &str| PeerId::of_uri(&format!("spiffe://a.example/net/{name}"));
        let pool =
            peers("p-20", &[("p-{ordinal}", "p-{ordinal}.svc:7453"), ("berlin", "[::1]:1")]).expect("valid");
        assert_eq!(pool.keepers().count(), KEEPERS_MAX);
        assert_eq!(pool.describe(&id("p-6")), Some(("p-6", "p-6.svc:7453")));
        assert_eq!(
            (pool.describe(&id("p-7")), pool.describe(&id("berlin"))),
            (None, Some(("berlin", "[::1]:1")))
        );
        assert!(pool.contains(&id("p-999")) && !pool.contains(&id("p-x-1")));
    }

    #[test]
    fn a_wrong_entry_is_named() {
        for (name, address, expected) in [
            ("a,b", "h:1", "not a valid peer name"),
            ("a", "https://h:1", "not a valid address"),
            ("a", "h", "not a valid address"),
            ("b", "h:1", "not listed"),
        ] {
            let error = peers("a", &[(name, address)]).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
    }
}
