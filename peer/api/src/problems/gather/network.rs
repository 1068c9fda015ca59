//! Finds the peers and partners that this peer misses, and the peers that refuse it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use sorcha_peer_core::address::AddressScope;
use sorcha_peer_core::ban::{Ban, BannedBy, Subject};
use sorcha_peer_core::event::RemoteRefusal;
use sorcha_peer_core::presence::PresenceRules;
use sorcha_peer_core::types::{PeerId, TransportKind, WallTime};
use sorcha_peer_core::view::isolation::{has_public_address, is_within_lan};
use sorcha_peer_core::view::{BootstrapView, PeerView, StatusView};
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_node::partners::Partners;
use sorcha_peer_node::presence::lag::count_open;
use sorcha_peer_node::registers::ShutOut;
use sorcha_registers::trust_domain_of;
use tokio::time::Instant;

use super::lost_peers::LostPeers;
use crate::error::ApiError;
use crate::problems::facts::{AwayPeer, NetworkFacts, OtherSpelling};
use crate::state::LocalApi;
use crate::store_reads::read_store;

/// With more known peers than this, they are listed only once in `SAMPLE_INTERVAL`. Both are guesses.
const CHEAP_PEERS_MAX: usize = 256;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(30);
/// Peers that are reported as away; further ones appear when these have returned. Guess: more than people
/// read.
const AWAY_MAX: usize = 64;

/// The last sample.
#[derive(Debug, Default)]
pub(super) struct NetworkSampler {
    sampled_at: Option<Instant>,
    facts: NetworkFacts,
    /// The public IP address of the last link to each peer that is known or away, by URI.
    last_ips: BTreeMap<String, IpAddr>,
}

impl NetworkSampler {
    pub(super) async fn sample(
        &mut self,
        api: &LocalApi,
        status: &StatusView,
    ) -> Result<NetworkFacts, ApiError> {
        let is_cheap = status.peers_known <= CHEAP_PEERS_MAX;
        if is_cheap || self.sampled_at.is_none_or(|at| at.elapsed() >= SAMPLE_INTERVAL) {
            let survey = Survey::take(&api.node, &api.partners, status).await?;
            survey.lost.save(&api.node).await;
            let mut facts = survey.summarize(&self.facts.away);
            facts.away = count_lacking(api, facts.away).await?;
            self.update_last_ips(&survey.peers, &facts.away);
            facts.silent_sites = list_silent_sites(&self.last_ips, &facts.away);
            api.away
                .send_replace(facts.away.iter().map(|peer| (peer.uri.clone(), peer.since_unix_ms)).collect());
            self.sampled_at = Some(Instant::now());
            self.facts = facts;
        }
        Ok(self.facts.clone())
    }

    fn update_last_ips(&mut self, peers: &[PeerView], away: &[AwayPeer]) {
        let mut earlier = std::mem::take(&mut self.last_ips);
        let uris = peers.iter().map(|peer| &peer.uri).chain(away.iter().map(|peer| &peer.uri));
        self.last_ips = uris.filter_map(|uri| earlier.remove_entry(uri)).collect();
        for peer in peers {
            if let Some(ip) = peer.link.as_ref().and_then(|link| link.address.ip())
                && AddressScope::of(ip) == Some(AddressScope::Global)
            {
                self.last_ips.insert(peer.uri.clone(), ip);
            }
        }
    }
}

/// The peers of each IP address whose peers are all away, if it has several.
fn list_silent_sites(last_ips: &BTreeMap<String, IpAddr>, away: &[AwayPeer]) -> Vec<Vec<String>> {
    let mut sites: BTreeMap<IpAddr, Vec<String>> = BTreeMap::new();
    for (uri, ip) in last_ips {
        sites.entry(*ip).or_default().push(uri.clone());
    }
    let is_away = |uri: &String| away.iter().any(|peer| peer.uri == *uri);
    sites.into_values().filter(|uris| uris.len() > 1 && uris.iter().all(is_away)).collect()
}

/// The failed bootstrap address that says most about this peer's line: one that has worked, or else a public
/// one. An invitation also lists the LAN addresses of the inviting machine, which fail from every other site.
fn choose_failed_address(bootstrap: &[BootstrapView]) -> Option<&BootstrapView> {
    let failed = bootstrap.iter().filter(|view| !view.last_error.is_empty());
    failed.min_by_key(|view| {
        (view.peer.is_none(), view.address.ip().and_then(AddressScope::of) == Some(AddressScope::Private))
    })
}

/// The peers of this peer's trust domain, by whether it can reach them.
#[derive(Debug, Default)]
pub(crate) struct Attendance {
    /// This peer counts too.
    pub(crate) present: usize,
    /// The URIs of the peers that should be there, each with the time since when it is away; 0: unknown.
    pub(crate) away: BTreeMap<String, u64>,
}

/// Finds the peers that are away now, by the same rules as the problem `PeerAway`.
pub(crate) async fn take_attendance(node: &NodeHandle, partners: &Partners) -> Result<Attendance, ApiError> {
    let status = node.status().await?;
    let survey = Survey::take(node, partners, &status).await?;
    let away = survey.list_expected_absent();
    let own_domain = trust_domain_of(&node.identity().uri);
    let is_present = |peer: &&PeerView| {
        trust_domain_of(&peer.uri) == own_domain && !survey.is_missing(peer) && !away.contains_key(&peer.uri)
    };
    let present = 1 + survey.peers.iter().filter(is_present).count();
    Ok(Attendance { present, away })
}

async fn count_lacking(api: &LocalApi, mut away: Vec<AwayPeer>) -> Result<Vec<AwayPeer>, ApiError> {
    if away.is_empty() {
        return Ok(away);
    }
    read_store(api.node.store(), move |store| {
        for peer in away.iter_mut().filter(|peer| peer.since_unix_ms > 0 && !peer.is_partial) {
            // The peer is away even if the store cannot be read.
            peer.lacks = count_open(store, peer.since_unix_ms, u64::MAX).unwrap_or(0);
        }
        Ok(away)
    })
    .await
}

/// `None` if the two values are equal, or name different places.
fn compare_spelling(setting: &'static str, own: &str, other: &str, peer_uri: &str) -> Option<OtherSpelling> {
    if own == other {
        return None;
    }
    let plain = simplify_label(own);
    (!plain.is_empty() && plain == simplify_label(other)).then(|| OtherSpelling {
        setting,
        plain,
        own: own.to_owned(),
        other: other.to_owned(),
        peer_uri: peer_uri.to_owned(),
    })
}

/// The letters and digits in lower case. Numbers stay apart, because `hall-1-12` and `hall-11-2` are two
/// places.
fn simplify_label(label: &str) -> String {
    let mut plain = String::new();
    for word in label.to_lowercase().split(|letter: char| !letter.is_alphanumeric()) {
        if plain.ends_with(char::is_numeric) && word.starts_with(char::is_numeric) {
            plain.push('-');
        }
        plain.push_str(word);
    }
    plain
}

/// What the core knows about other peers at one moment.
struct Survey<'a> {
    node: &'a NodeHandle,
    partners: &'a Partners,
    status: &'a StatusView,
    rules: PresenceRules,
    peers: Vec<PeerView>,
    bans: Vec<Ban>,
    /// Empty in a network with a roster, which lists the absent members itself.
    lost: LostPeers,
}

impl<'a> Survey<'a> {
    async fn take(
        node: &'a NodeHandle,
        partners: &'a Partners,
        status: &'a StatusView,
    ) -> Result<Self, ApiError> {
        let peers: Vec<PeerView> =
            node.network().peers().await?.into_iter().map(|known| known.peer).collect();
        let bans = if status.bans == 0 { Vec::new() } else { node.network().bans(None).await? };
        let has_roster = !node.network().members().members.is_empty();
        let lost = if has_roster { LostPeers::default() } else { LostPeers::read(node, &peers).await };
        Ok(Self { node, partners, status, rules: partners.presence_rules(status), peers, bans, lost })
    }

    fn summarize(&self, away_before: &[AwayPeer]) -> NetworkFacts {
        let failed = choose_failed_address(&self.status.bootstrap);
        let of_peers = self.peers.iter().filter_map(|peer| Some((peer.last_error.as_ref()?, peer.refusal)));
        let mut errors = failed.map(|view| (&view.last_error, view.refusal)).into_iter().chain(of_peers);
        let (dial_error, refusal) = errors.find(|(error, _)| !error.is_empty()).unzip();
        let intercepted = failed.filter(|view| view.is_web_server);
        let has_other_time = |peer: &&PeerView| {
            self.rules.may_reveal_link(peer)
                && peer.link.as_ref().is_some_and(|link| link.clock_fault.is_some())
        };
        let dialable = self.peers.iter().filter(|peer| peer.link.is_some() && !peer.addresses.is_empty());
        let reaches_only_lan = self.reaches_only_lan();
        let mut away = self.list_away(away_before);
        if reaches_only_lan {
            // This peer cannot tell whether the peers behind other NATs are running.
            let hidden: BTreeSet<&String> = self
                .peers
                .iter()
                .filter(|peer| peer.link.is_none() && !peer.is_dialable())
                .map(|peer| &peer.uri)
                .collect();
            away.retain(|peer| !hidden.contains(&peer.uri));
        }
        NetworkFacts {
            away,
            too_old: self.status.too_old.clone(),
            unlinked_partners: self.list_unlinked_partners(),
            banned_by: self.list_banning_peers(),
            automatic_bans: self.bans.iter().filter(|ban| ban.by == BannedBy::Evidence).cloned().collect(),
            reaches_only_partial_peers: self.peers.iter().all(|peer| peer.link.is_none() || peer.is_partial),
            differing_clocks: self.peers.iter().filter(has_other_time).map(|peer| peer.uri.clone()).collect(),
            dialable: dialable
                .filter(|peer| self.rules.may_reveal_link(peer))
                .map(|peer| peer.uri.clone())
                .collect(),
            is_certificate_refused: refusal.flatten() == Some(RemoteRefusal::Certificate),
            dial_error: dial_error.cloned(),
            intercepted_address: intercepted.map(|view| view.address.to_string()),
            reaches_only_lan,
            silent_sites: Vec::new(),
            other_spellings: self.list_other_spellings(),
        }
    }

    /// Whether this peer relies on its internet line, and has links only to the peers of its LAN. In a
    /// network that is private as a whole, no bootstrap address is a name or a public address.
    fn reaches_only_lan(&self) -> bool {
        let links = self.peers.iter().filter_map(|peer| Some((peer, peer.link.as_ref()?)));
        let mut direct = links.filter(|(_, link)| link.transport != TransportKind::Relayed).peekable();
        let is_public = |view: &BootstrapView| has_public_address(std::slice::from_ref(&view.address));
        !has_public_address(&self.status.addresses)
            && self.status.bootstrap.iter().any(|view| is_public(view) && view.failures > 0)
            && direct.peek().is_some()
            && direct.all(|(peer, link)| is_within_lan(link) && !has_public_address(&peer.addresses))
    }

    fn list_other_spellings(&self) -> Vec<OtherSpelling> {
        let own = self.node.identity();
        let site =
            self.peers.iter().find_map(|peer| compare_spelling("site", &own.site, &peer.site, &peer.uri));
        let zone =
            self.peers.iter().find_map(|peer| compare_spelling("zone", &own.zone, &peer.zone, &peer.uri));
        site.into_iter().chain(zone).collect()
    }

    /// Whether a known peer should have a working link to this one, and has none. In a large network, or
    /// between two peers behind NATs, a missing link means nothing. Such a peer counts as away once the core
    /// has forgotten it.
    fn is_missing(&self, peer: &PeerView) -> bool {
        let expects_link = self.rules.is_full_mesh && (peer.link.is_some() || peer.is_dialable());
        self.status.peers_linked == 0 || (expects_link && !self.rules.is_reachable(peer))
    }

    /// The absent peers of the own trust domain, except those that are shut out or banned.
    fn list_expected_absent(&self) -> BTreeMap<String, u64> {
        let own_domain = trust_domain_of(&self.node.identity().uri);
        let shut_out = ShutOut::at(self.node);
        let banned: BTreeSet<Subject> = self.bans.iter().map(|ban| ban.subject).collect();
        let expected = self.list_absent().into_iter().filter(|(uri, _)| {
            trust_domain_of(uri) == own_domain
                && !shut_out.excludes(uri)
                && !banned.contains(&Subject::Peer(PeerId::of_uri(uri)))
        });
        expected.collect()
    }

    fn list_away(&self, before: &[AwayPeer]) -> Vec<AwayPeer> {
        // An earlier sample knows more about a peer that the core has forgotten since.
        let describe = |(uri, since_unix_ms): (String, u64)| {
            before.iter().find(|peer| peer.uri == uri).cloned().unwrap_or_else(|| {
                let is_partial = self.peers.iter().any(|peer| peer.is_partial && peer.uri == uri);
                AwayPeer { uri, since_unix_ms, is_partial, lacks: 0 }
            })
        };
        let mut absent = self.list_expected_absent();
        let closing = before.iter().filter(|earlier| self.is_link_closing(&earlier.uri));
        absent.extend(closing.map(|earlier| (earlier.uri.clone(), earlier.since_unix_ms)));
        absent.into_iter().take(AWAY_MAX).map(describe).collect()
    }

    /// While the core closes the first link to a peer, it shows that peer like one that it has yet to dial.
    fn is_link_closing(&self, uri: &str) -> bool {
        let is_closing = |peer: &PeerView| {
            peer.link.is_none() && peer.last_seen.is_none() && peer.is_dialable() && !peer.is_banned
        };
        self.rules.is_full_mesh
            && self.node.network().members().members.is_empty()
            && self.peers.iter().any(|peer| peer.uri == uri && is_closing(peer))
    }

    /// The URIs of the peers that are gone without having left the network, each with the time since when.
    fn list_absent(&self) -> BTreeMap<String, u64> {
        let roster = self.node.network().members();
        let departures = self.node.history().departures();
        if !roster.members.is_empty() {
            let unobservable = self.rules.list_unobservable(&self.peers);
            let away = roster.members.iter().filter(|member| {
                member.state == "away"
                    && !unobservable.contains(member.uri.as_str())
                    && departures.get(&member.uri).is_none_or(|departure| departure.is_lost)
            });
            return away.map(|member| (member.uri.clone(), member.since_unix_ms)).collect();
        }
        let lost = self.lost.since_unix_ms.clone().into_iter();
        let missing = self.peers.iter().filter(|peer| self.is_missing(peer));
        lost.chain(missing.map(|peer| (peer.uri.clone(), peer.last_seen.map_or(0, WallTime::as_unix_ms))))
            .collect()
    }

    /// A partner is a trust domain with a root in `ca.crt`, or with a line in the file `partners`.
    fn list_unlinked_partners(&self) -> BTreeSet<String> {
        let mut partners = self.partners.trust_domains();
        let tls = &self.node.registers().settings().tls;
        partners.extend(tls.current().bundle.trust_domains().map(str::to_owned));
        partners.remove(trust_domain_of(&self.node.identity().uri));
        for peer in self.peers.iter().filter(|peer| !self.is_missing(peer)) {
            partners.remove(trust_domain_of(&peer.uri));
        }
        partners
    }

    fn list_banning_peers(&self) -> Vec<String> {
        let has_banned = |peer: &&PeerView| self.is_missing(peer) && peer.refusal == Some(RemoteRefusal::Ban);
        let known: Vec<String> = self.peers.iter().filter(has_banned).map(|peer| peer.uri.clone()).collect();
        if !known.is_empty() || self.status.peers_linked > 0 {
            return known;
        }
        let refusing = self.status.bootstrap.iter().filter(|view| view.refusal == Some(RemoteRefusal::Ban));
        refusing.map(|view| view.address.to_string()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_public_address_of_the_office_is_quoted_unless_its_lan_address_has_worked() {
        let mut bootstrap = ["192.168.1.10:7450", "203.0.113.2:7450"].map(|address| BootstrapView {
            address: sorcha_peer_core::types::Address::new(address),
            peer: None,
            failures: 1,
            last_error: "timed out".to_owned(),
            first_error: "timed out".to_owned(),
            untrusted_uri: None,
            is_web_server: false,
            refusal: None,
        });
        assert_eq!(choose_failed_address(&bootstrap).unwrap().address.as_str(), "203.0.113.2:7450");
        bootstrap[0].peer = Some(PeerId::of_uri("office"));
        assert_eq!(choose_failed_address(&bootstrap).unwrap().address.as_str(), "192.168.1.10:7450");
    }

    #[test]
    fn a_site_is_silent_only_if_all_its_peers_are_away() {
        let last_ips = [("berlin-1", 1), ("berlin-2", 1), ("paris-1", 2), ("paris-2", 2), ("rome", 3)]
            .map(|(uri, host)| (uri.to_owned(), IpAddr::from([203, 0, 113, host])));
        let away = ["berlin-1", "berlin-2", "paris-1", "rome"]
            .map(|uri| AwayPeer { uri: uri.to_owned(), ..AwayPeer::default() });
        assert_eq!(list_silent_sites(&last_ips.into(), &away), [["berlin-1", "berlin-2"]]);
    }

    #[test]
    fn only_case_spaces_and_punctuation_make_another_spelling() {
        for (own, other, expected) in [
            ("berlin", "Berlin", true),
            ("new-york", "New York ", true),
            ("shop1", "shop_1", true),
            ("berlin", "berlin", false),
            ("shop-1", "shop-2", false),
            ("hall-1-12", "hall-11-2", false),
            ("", "-", false),
        ] {
            assert_eq!(compare_spelling("site", own, other, "").is_some(), expected, "{own} and {other}");
        }
    }
}
