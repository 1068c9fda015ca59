//! Finds the peers and partners that this peer misses, and the peers that refuse it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sorcha_peer_core::ban::{BAN_NOTICE, Ban, BannedBy, Subject};
use sorcha_peer_core::presence::PresenceRules;
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_core::view::{PeerView, StatusView};
use sorcha_peer_net::transport::ConnectionError;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_node::partners::Partners;
use sorcha_peer_node::registers::ShutOut;
use sorcha_registers::trust_domain_of;
use tokio::time::Instant;

use crate::error::ApiError;
use crate::manage::members::count;
use crate::problems::facts::{AwayPeer, NetworkFacts, OtherSpelling};
use crate::state::LocalApi;
use crate::store_reads::read_store;

/// With more known peers than this, they are listed only once in `SAMPLE_INTERVAL`. Both are guesses.
const CHEAP_PEERS_MAX: usize = 256;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(30);
/// Peers that are reported as away; further ones appear when these have returned. Guess: more than people
/// read.
const AWAY_MAX: usize = 64;
/// Without a roster, nothing says whether a lost peer should return, so it is reported only for this time.
/// Guess: an administrator has seen it by then.
const LOST_REPORTED_MS: u64 = 7 * 86_400_000;

/// The last sample.
#[derive(Debug, Default)]
pub(super) struct NetworkSampler {
    sampled_at: Option<Instant>,
    facts: NetworkFacts,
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
            let mut facts = survey.summarize(&self.facts.away);
            facts.away = count_lacking(api, facts.away).await?;
            *self = Self { sampled_at: Some(Instant::now()), facts };
        }
        Ok(self.facts.clone())
    }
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
            peer.lacks = count(store, peer.since_unix_ms, u64::MAX).unwrap_or(0);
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
}

impl<'a> Survey<'a> {
    async fn take(
        node: &'a NodeHandle,
        partners: &'a Partners,
        status: &'a StatusView,
    ) -> Result<Self, ApiError> {
        let peers = node.network().peers().await?.into_iter().map(|known| known.peer).collect();
        let bans = if status.bans == 0 { Vec::new() } else { node.network().bans(None).await? };
        Ok(Self { node, partners, status, rules: partners.presence_rules(status), peers, bans })
    }

    fn summarize(&self, away_before: &[AwayPeer]) -> NetworkFacts {
        let bootstrap_errors = self.status.bootstrap.iter().map(|address| &address.last_error);
        let mut errors =
            bootstrap_errors.chain(self.peers.iter().filter_map(|peer| peer.last_error.as_ref()));
        let dial_error = errors.find(|error| !error.is_empty()).cloned();
        let has_other_time = |peer: &&PeerView| {
            self.rules.may_reveal_link(peer)
                && peer.link.as_ref().is_some_and(|link| link.clock_fault.is_some())
        };
        let dialable = self.peers.iter().filter(|peer| peer.link.is_some() && !peer.addresses.is_empty());
        NetworkFacts {
            away: self.list_away(away_before),
            unlinked_partners: self.list_unlinked_partners(),
            banned_by: self.list_banning_peers(),
            automatic_bans: self.bans.iter().filter(|ban| ban.by == BannedBy::Evidence).cloned().collect(),
            differing_clocks: self.peers.iter().filter(has_other_time).map(|peer| peer.uri.clone()).collect(),
            dialable: dialable
                .filter(|peer| self.rules.may_reveal_link(peer))
                .map(|peer| peer.uri.clone())
                .collect(),
            is_certificate_refused: dial_error
                .as_deref()
                .is_some_and(ConnectionError::describes_refusal_by_remote),
            dial_error,
            other_spellings: self.list_other_spellings(),
        }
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
        let expects_link = self.rules.is_full_mesh && (peer.link.is_some() || !peer.addresses.is_empty());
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
        self.list_expected_absent().into_iter().take(AWAY_MAX).map(describe).collect()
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
        let oldest = self.rules.now.as_unix_ms().saturating_sub(LOST_REPORTED_MS);
        let lost = departures.into_iter().filter(|(_, it)| it.is_lost && it.at.as_unix_ms() >= oldest);
        let missing = self.peers.iter().filter(|peer| self.is_missing(peer));
        lost.map(|(uri, departure)| (uri, departure.at.as_unix_ms()))
            .chain(missing.map(|peer| (peer.uri.clone(), peer.last_seen.map_or(0, WallTime::as_unix_ms))))
            .collect()
    }

    /// A partner is a trust domain with a root in `ca.crt`, or with a line in the file `partners`.
    fn list_unlinked_partners(&self) -> BTreeSet<String> {
        let mut partners = self.partners.trust_domains();
        if let Some(tls) = &self.node.registers().settings().tls {
            partners.extend(tls.current().bundle.trust_domains().map(str::to_owned));
        }
        partners.remove(trust_domain_of(&self.node.identity().uri));
        for peer in self.peers.iter().filter(|peer| !self.is_missing(peer)) {
            partners.remove(trust_domain_of(&peer.uri));
        }
        partners
    }

    fn list_banning_peers(&self) -> Vec<String> {
        let has_banned = |peer: &&PeerView| {
            self.is_missing(peer) && peer.last_error.as_ref().is_some_and(|error| error.contains(BAN_NOTICE))
        };
        let known: Vec<String> = self.peers.iter().filter(has_banned).map(|peer| peer.uri.clone()).collect();
        if !known.is_empty() || self.status.peers_linked > 0 {
            return known;
        }
        let refusing = self.status.bootstrap.iter().filter(|it| it.last_error.contains(BAN_NOTICE));
        refusing.map(|it| it.address.to_string()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
