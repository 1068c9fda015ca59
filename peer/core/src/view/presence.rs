//! Decides which other peers to report as connected. It uses this peer's own links and dial attempts, and the
//! links that other peers report. A peer that stops responding is reported as away even before its link times
//! out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::network::path::LinkPath;
use crate::types::{TransportKind, WallTime};
use crate::view::{PeerView, StatusView};

/// How late the answer to a ping may be, beyond two round trips. Guess: longer than a busy machine stalls.
const PONG_DELAY_MAX: Duration = Duration::from_secs(1);

/// For each linked member, the names of the members that it is linked to.
pub type LinksOfOthers = BTreeMap<String, BTreeSet<String>>;

/// Which other members are connected and which are away, by name. Used in networks whose members are listed
/// in a signed roster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberStates {
    /// Since when each connected member has been connected, as Unix time in milliseconds.
    pub connected: BTreeMap<String, u64>,
    /// For each member that is away, its incarnation, by which a restart is recognised.
    pub away: BTreeMap<String, u64>,
}

/// The facts about this peer's network that the decisions depend on, at one moment.
#[derive(Debug, Clone, Copy)]
pub struct PresenceRules {
    /// `discovery.heartbeatInterval`: a link that is silent for this long is pinged.
    heartbeat: Duration,
    /// Whether the network is so small that peers keep every link that is possible.
    pub is_full_mesh: bool,
    /// Whether this peer is or was a member of a private register.
    pub has_private_registers: bool,
    /// The wall clock.
    pub now: WallTime,
}

impl PresenceRules {
    /// The rules of a peer with this status. `heartbeat`: its `discovery.heartbeatInterval`.
    pub fn new(status: &StatusView, heartbeat: Duration, now: WallTime) -> Self {
        let has_private_registers = status.registers.held + status.registers.removed > 0;
        Self { heartbeat, is_full_mesh: status.rows <= 1 && status.sites == 1, has_private_registers, now }
    }

    /// Whether the peer is linked and answers pings.
    pub fn is_responsive(&self, peer: &PeerView) -> bool {
        peer.link.as_ref().is_some_and(|link| {
            link.silence <= self.heartbeat + PONG_DELAY_MAX + 2 * link.rtt.unwrap_or_default()
        })
    }

    /// Whether this peer may tell other peers about its link to `peer`. A link that exists only because both
    /// are members of a private register would reveal that membership.
    ///
    /// A relayed link is therefore never revealed. If this peer has private registers, it reveals only the
    /// direct links of a full mesh, which would exist anyway.
    pub fn may_reveal_link(&self, peer: &PeerView) -> bool {
        peer.link.as_ref().is_some_and(|link| {
            let is_expected = self.is_full_mesh && link.path == LinkPath::Direct;
            link.transport != TransportKind::Relayed && (is_expected || !self.has_private_registers)
        })
    }

    /// Whether the peer answers pings. A peer without a link counts as reachable unless a dial has failed, or
    /// it has lost its link in a full mesh.
    pub fn is_reachable(&self, peer: &PeerView) -> bool {
        if peer.link.is_some() {
            return self.is_responsive(peer);
        }
        let has_lost_link = self.is_full_mesh && peer.last_seen.is_some();
        peer.last_error.is_none() && !has_lost_link
    }

    /// The URIs of the peers whose state this peer cannot know. There are such peers only while all its
    /// unrelayed links are shortcuts (see `network/path.rs`). An unlinked peer without an address may then be
    /// several hops away, where no linked member reports it.
    pub fn list_unobservable<'a>(&self, peers: &'a [PeerView]) -> BTreeSet<&'a str> {
        let links =
            peers.iter().filter(|peer| self.is_responsive(peer)).filter_map(|peer| peer.link.as_ref());
        let paths: BTreeSet<LinkPath> =
            links.filter(|link| link.transport != TransportKind::Relayed).map(|link| link.path).collect();
        if paths.is_empty() || paths.contains(&LinkPath::Direct) {
            return BTreeSet::new();
        }
        let hidden = peers.iter().filter(|peer| peer.link.is_none() && !peer.is_dialable());
        hidden.map(|peer| peer.uri.as_str()).collect()
    }

    /// The names of the linked members that this peer announces to other members.
    pub fn list_announced_links(&self, peers: &[PeerView]) -> Vec<String> {
        let announced = peers.iter().filter(|peer| self.is_responsive(peer) && self.may_reveal_link(peer));
        announced.map(|peer| name_of(&peer.uri).to_owned()).collect()
    }

    /// Decides which members are connected, either to this peer or to a peer that is linked to this peer.
    /// `previous` is the last decision.
    pub fn decide(
        &self,
        peers: &[PeerView],
        links_of_others: &LinksOfOthers,
        previous: &MemberStates,
    ) -> MemberStates {
        let responsive = peers.iter().filter(|peer| self.is_responsive(peer));
        let announced: BTreeSet<&String> =
            responsive.filter_map(|peer| links_of_others.get(name_of(&peer.uri))).flatten().collect();
        let mut states = MemberStates::default();
        for peer in peers {
            let name = name_of(&peer.uri).to_owned();
            // In a small network peers keep every possible link, so a member that none of them announces is
            // away. In a large one it counts as connected until something says otherwise.
            let is_presumed_connected = !self.is_full_mesh
                && self.is_reachable(peer)
                && previous.away.get(&name) != Some(&peer.incarnation);
            if self.is_responsive(peer) || announced.contains(&name) || is_presumed_connected {
                let since = peer.link.as_ref().map_or(self.now, |link| link.since).as_unix_ms();
                let since = previous.connected.get(&name).copied().unwrap_or(since);
                states.connected.insert(name, since);
            } else {
                states.away.insert(name, peer.incarnation);
            }
        }
        states
    }
}

/// The last part of a SPIFFE URI.
pub fn name_of(uri: &str) -> &str {
    uri.rsplit('/').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use crate::types::{Address, LinkId, PeerId};
    use crate::view::LinkView;

    use super::*;

    const LINKED_MS: u64 = 1_000;
    const NOW_MS: u64 = 9_000;
    const SMALL: PresenceRules = PresenceRules {
        heartbeat: Duration::from_secs(2),
        is_full_mesh: true,
        has_private_registers: false,
        now: WallTime::from_unix_ms(NOW_MS),
    };
    const LARGE: PresenceRules = PresenceRules { is_full_mesh: false, ..SMALL };

    fn unlinked(name: &str) -> PeerView {
        let uri = format!("spiffe://example.org/net/{name}");
        PeerView {
            id: PeerId::of_uri(&uri),
            uri,
            row: 0,
            incarnation: 1,
            addresses: Vec::new(),
            site: String::new(),
            zone: String::new(),
            software: String::new(),
            is_partial: false,
            link: None,
            detour: None,
            last_seen: None,
            last_error: None,
            refusal: None,
            points: 0,
            is_banned: false,
        }
    }

    /// A peer with a round trip of 100 ms.
    fn linked(name: &str, transport: TransportKind, silence_ms: u64) -> PeerView {
        let link = LinkView {
            link: LinkId(1),
            dialled: true,
            address: Address::new("127.0.0.1:7450"),
            transport,
            path: LinkPath::Direct,
            rtt: Some(Duration::from_millis(100)),
            since: WallTime::from_unix_ms(LINKED_MS),
            clock_fault: None,
            silence: Duration::from_millis(silence_ms),
        };
        PeerView { link: Some(link), ..unlinked(name) }
    }

    fn by_name(entries: &[(&str, u64)]) -> BTreeMap<String, u64> {
        entries.iter().map(|(name, value)| ((*name).to_owned(), *value)).collect()
    }

    #[test]
    fn a_linked_peer_is_away_once_its_answer_to_a_ping_is_overdue() {
        assert!(SMALL.is_reachable(&linked("bob", TransportKind::Stream, 3_200)));
        assert!(!SMALL.is_reachable(&linked("bob", TransportKind::Stream, 3_201)));
    }

    #[test]
    fn an_unlinked_peer_is_away_after_a_failed_dial_or_a_lost_link_in_a_full_mesh() {
        let unreachable = PeerView { last_error: Some("connection refused".to_owned()), ..unlinked("bob") };
        let lost = PeerView { last_seen: Some(WallTime::from_unix_ms(LINKED_MS)), ..unlinked("bob") };
        let peers = [unlinked("bob"), unreachable, lost];
        assert_eq!(peers.each_ref().map(|peer| SMALL.is_reachable(peer)), [true, false, false]);
        assert_eq!(peers.each_ref().map(|peer| LARGE.is_reachable(peer)), [true, false, true]);
    }

    #[test]
    fn an_unlinked_member_is_connected_while_a_responsive_member_announces_it() {
        let links = LinksOfOthers::from([("bob".to_owned(), BTreeSet::from(["carol".to_owned()]))]);
        let decide = |silence_ms| {
            let peers =
                [linked("bob", TransportKind::Stream, silence_ms), unlinked("carol"), unlinked("dave")];
            SMALL.decide(&peers, &links, &MemberStates::default())
        };
        assert_eq!(decide(0).connected, by_name(&[("bob", LINKED_MS), ("carol", NOW_MS)]));
        assert_eq!(decide(0).away, by_name(&[("dave", 1)]));
        assert_eq!(decide(60_000).away, by_name(&[("bob", 1), ("carol", 1), ("dave", 1)]));
    }

    #[test]
    fn a_distant_shop_is_unobservable_while_only_shortcuts_work() {
        let mut paris = linked("paris", TransportKind::Stream, 0);
        paris.link.as_mut().unwrap().path = LinkPath::Punched;
        let office = PeerView { addresses: vec![Address::new("203.0.113.7:7450")], ..unlinked("office") };
        let mut peers = [office, unlinked("rome"), paris];
        assert_eq!(SMALL.list_unobservable(&peers), BTreeSet::from(["spiffe://example.org/net/rome"]));
        assert!(SMALL.list_unobservable(&peers[..2]).is_empty(), "a peer without links misses all others");
        peers[0] = linked("office", TransportKind::Stream, 0);
        assert!(SMALL.list_unobservable(&peers).is_empty());
    }

    #[test]
    fn a_new_link_keeps_the_time_since_when_a_member_is_connected() {
        let previous = MemberStates { connected: by_name(&[("bob", 5)]), ..MemberStates::default() };
        let peers = [linked("bob", TransportKind::Stream, 0)];
        assert_eq!(SMALL.decide(&peers, &LinksOfOthers::new(), &previous), previous);
    }

    #[test]
    fn in_a_large_network_an_unlinked_member_stays_away_until_it_restarts() {
        let away = MemberStates { away: by_name(&[("bob", 1)]), ..MemberStates::default() };
        let decide = |peer| LARGE.decide(&[peer], &LinksOfOthers::new(), &away);
        assert_eq!(decide(unlinked("bob")), away);
        let restarted = PeerView { incarnation: 2, ..unlinked("bob") };
        assert_eq!(decide(restarted).connected, by_name(&[("bob", NOW_MS)]));
    }

    #[test]
    fn links_that_may_reveal_a_private_register_are_not_announced() {
        let peers = [
            linked("bob", TransportKind::Stream, 0),
            linked("carol", TransportKind::Relayed, 0),
            linked("dave", TransportKind::Stream, 60_000),
        ];
        let with_registers = |rules| PresenceRules { has_private_registers: true, ..rules };
        assert_eq!(LARGE.list_announced_links(&peers), ["bob"]);
        assert_eq!(with_registers(SMALL).list_announced_links(&peers), ["bob"]);
        assert_eq!(with_registers(LARGE).list_announced_links(&peers), [""; 0]);
    }
}
