//! A cached snapshot of the local peer's state: its identity, the peers that it knows, its bans and its
//! private registers. The bridge answers Sorcha's requests from this snapshot, without waiting for the peer.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use sorcha_client::Client;
use sorcha_proto::v1::{
    BanEntry, GetStatusRequest, ListBansRequest, ListPeersRequest, ListRegistersRequest, PeerInfo,
    RegisterInfo, Status,
};

use super::channel::{Channel, Topic, peer_uri, register_in};
use super::error::PeerError;
use super::notes::NoteEntry;

/// A peer that has not caught up so long after its start is probably offline.
const CATCH_UP_WAIT_MS: u64 = 10_000;

/// With fewer members, each member of a private register links to every other (docs/internals/registers.md).
const FULLY_LINKED_BELOW: usize = 24;

/// The private registers of one Sorcha register.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PrivateShare {
    /// Whether this peer is a member now.
    pub(crate) is_member: bool,
    /// SPIFFE URIs of the replicas that may submit, and of those that may only read.
    pub(crate) writers: BTreeSet<String>,
    pub(crate) readers: BTreeSet<String>,
    /// Whether what the home publishes reaches this peer.
    pub(crate) is_linked: bool,
    /// Whether this peer has got all dockets that another member held, since its start.
    pub(crate) is_caught_up: bool,
}

/// Whether the peer has got back from other peers what it had published before a restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum CatchUp {
    /// The bridge waits for the peer.
    #[default]
    Awaited,
    /// The peer has not caught up, but it has no peer to ask, or that takes too long to wait for.
    NotAwaited,
    Done,
}

impl CatchUp {
    fn of(status: &Status) -> Self {
        // A peer that knows no other says that it has caught up, even if it has just lost its disk.
        let knows_others = status.peers_known > 0;
        let is_alone = !knows_others && status.bootstrap.is_empty();
        if status.caught_up && knows_others {
            Self::Done
        } else if is_alone || status.uptime_ms > CATCH_UP_WAIT_MS {
            Self::NotAwaited
        } else {
            Self::Awaited
        }
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct PeerView {
    /// Of this bridge's peer; empty until it has answered.
    pub(crate) uri: String,
    /// The number of the peer's current start.
    pub(crate) incarnation: u64,
    /// Why the rest is out of date.
    pub(crate) error: Option<String>,
    pub(crate) catch_up: CatchUp,
    /// Retention has removed what was published before.
    pub(crate) floor_unix_ms: u64,
    pub(crate) peers: Vec<PeerInfo>,
    pub(crate) bans: Vec<BanEntry>,
    pub(crate) shares: BTreeMap<Channel, PrivateShare>,
}

impl PeerView {
    pub(crate) async fn read(client: &Client) -> Result<Self, PeerError> {
        let mut node = client.node();
        let status = node.get_status(GetStatusRequest {}).await?.into_inner();
        let registers = node.list_registers(ListRegistersRequest::default()).await?.into_inner().registers;
        Ok(Self {
            error: None,
            catch_up: CatchUp::of(&status),
            incarnation: status.incarnation,
            floor_unix_ms: status.floor_unix_ms,
            peers: node.list_peers(ListPeersRequest {}).await?.into_inner().peers,
            // An application's token may not list them.
            bans: node.list_bans(ListBansRequest {}).await.map_or_default(|bans| bans.into_inner().bans),
            shares: find_shares(&registers),
            uri: status.uri,
        })
    }

    /// What remains true while the peer does not answer.
    pub(crate) fn outdated(&self, error: &PeerError) -> Self {
        let peers = self.peers.iter().map(|peer| PeerInfo { linked: false, ..peer.clone() }).collect();
        Self { error: Some(error.to_string()), catch_up: CatchUp::Awaited, peers, ..self.clone() }
    }

    /// Whether the peer has got back what it had published before a restore.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.catch_up == CatchUp::Done
    }

    /// Whether the bridge has stopped waiting for the peer to catch up.
    pub(crate) fn is_settled(&self) -> bool {
        self.catch_up != CatchUp::Awaited
    }

    pub(crate) fn has_links(&self) -> bool {
        self.peers.iter().any(|peer| peer.linked)
    }

    /// Whether the peer has got back what it had published on a channel before a restore.
    pub(crate) fn has_caught_up_on(&self, channel: &Channel) -> bool {
        self.is_caught_up() && self.shares.get(channel).is_none_or(|share| share.is_caught_up)
    }

    /// Every channel on which this peer may hold messages about a register.
    pub(crate) fn channels_of(&self, register: &str) -> Vec<Channel> {
        let private = self.shares.keys().filter(|channel| channel.register == register).cloned();
        private.chain([Channel::open(register)]).collect()
    }

    /// Whether a peer is the home or a member of a private channel. Every peer has access to an open one.
    pub(crate) fn has_access(&self, channel: &Channel, uri: &str) -> bool {
        channel.private_home.as_deref() == Some(uri)
            || self
                .shares
                .get(channel)
                .is_none_or(|share| share.writers.contains(uri) || share.readers.contains(uri))
    }

    /// Whether a note is this bridge's own, on a channel to which its peer can still write.
    pub(crate) fn may_republish(&self, entry: &NoteEntry) -> bool {
        entry.origin == self.uri && self.shares.get(&entry.channel).is_none_or(|share| share.is_member)
    }

    /// Whether this peer may read a private register, and not submit to it.
    pub(crate) fn is_reader(&self, channel: &Channel) -> bool {
        self.shares.get(channel).is_some_and(|share| share.readers.contains(&self.uri))
    }

    /// A peer by its name or URI. One of the own organisation goes before a partner's of the same name.
    pub(crate) fn peer(&self, name_or_uri: &str) -> Option<&PeerInfo> {
        let uri = peer_uri(name_or_uri, &self.uri);
        let own = self.peers.iter().find(|peer| peer.uri == uri);
        own.or_else(|| self.peers.iter().find(|peer| peer.name == name_or_uri))
    }
}

/// Whether only the home, or the operator of its network, decides about a private register. Any peer could
/// create one of the same name.
pub(super) fn is_controlled_by(register: &RegisterInfo, home: &str) -> bool {
    let operator = peer_uri("operator", home);
    register.owners.iter().chain([&register.founder]).all(|owner| owner == home || *owner == operator)
}

fn find_shares(registers: &[RegisterInfo]) -> BTreeMap<Channel, PrivateShare> {
    let by_name: HashMap<&str, &RegisterInfo> =
        registers.iter().map(|register| (register.name.as_str(), register)).collect();
    let share = |dockets: &RegisterInfo| {
        let [home] = dockets.writers.as_slice() else { return None };
        let channel = Channel::private(register_in(&dockets.name)?, home);
        let find =
            |topic| by_name.get(channel.label(topic).as_str()).filter(|found| is_controlled_by(found, home));
        find(Topic::Dockets).filter(|found| found.name == dockets.name).and(find(Topic::Notes))?;
        let submitters =
            find(Topic::Submissions).filter(|found| found.is_member).map_or(&[][..], |found| &found.writers);
        let replicas = dockets.members.iter().filter(|member| *member != home).cloned();
        let (writers, readers) = replicas.partition(|member| submitters.contains(member));
        let is_linked = dockets.linked.contains(home)
            || dockets.members.len() >= FULLY_LINKED_BELOW && !dockets.linked.is_empty();
        let is_member = dockets.is_member;
        let is_caught_up = dockets.caught_up;
        Some((channel, PrivateShare { is_member, writers, readers, is_linked, is_caught_up }))
    };
    registers.iter().filter_map(share).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_that_knows_no_other_has_not_caught_up_and_is_not_awaited() {
        let status = |caught_up, peers_known| Status { caught_up, peers_known, ..Status::default() };
        assert_eq!(CatchUp::of(&status(true, 1)), CatchUp::Done);
        assert_eq!(CatchUp::of(&status(true, 0)), CatchUp::NotAwaited);
        assert_eq!(CatchUp::of(&status(false, 1)), CatchUp::Awaited);
    }

    #[test]
    fn private_registers_count_only_if_the_home_or_its_operator_controls_them() {
        let uri = |name: &str| format!("spiffe://example.org/net/{name}");
        let channel = Channel::private(&"0f6d".repeat(8), &uri("home"));
        let register = |topic, writer: &str| RegisterInfo {
            name: channel.label(topic),
            founder: uri("home"),
            owners: vec![uri("operator")],
            members: vec![uri("home"), uri("berlin"), uri("auditor")],
            writers: vec![uri(writer)],
            is_member: true,
            ..RegisterInfo::default()
        };
        let mut registers = [
            register(Topic::Dockets, "home"),
            register(Topic::Notes, "home"),
            register(Topic::Submissions, "berlin"),
        ];
        let expected = PrivateShare {
            is_member: true,
            writers: [uri("berlin")].into(),
            readers: [uri("auditor")].into(),
            ..PrivateShare::default()
        };
        assert_eq!(find_shares(&registers)[&channel], expected);
        registers[0].linked.push(uri("home"));
        assert!(find_shares(&registers)[&channel].is_linked);

        registers[2].owners.push(uri("berlin"));
        assert!(find_shares(&registers)[&channel].writers.is_empty());
        registers[1].founder = uri("berlin");
        assert!(find_shares(&registers).is_empty());
    }
}
