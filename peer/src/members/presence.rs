//! Tracks which members of the roster (the member list of a network without an operator) are connected, and since when the others are away.
//! `upkeep` updates it from this peer's links and those that linked peers report, and publishes the result for the APIs.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_peer_core::view::PeerView;
use sorcha_pki::SpiffeId;
use sorcha_pki::files::{read_optional, write};
use sorcha_proto::v1;
use sorcha_roster::Roster;

use super::files::{MemberFiles, MembersError};
use crate::presence::{Presence, name_of};

/// When each member was last connected, Unix time in milliseconds.
const LAST_SEEN_FILE: &str = "last-seen.json";

/// For each linked member, the names of the members that it is linked to.
pub(super) type LinksOfOthers = BTreeMap<String, BTreeSet<String>>;

/// When each member was last connected. It outlasts restarts.
#[derive(Debug, Default)]
pub(super) struct LastSeen {
    by_name: BTreeMap<String, u64>,
    saved: BTreeMap<String, u64>,
    /// Connected members, each with the time since when.
    connected: BTreeMap<String, u64>,
    /// Members that a linked peer has named since the start.
    named_by_others: BTreeSet<String>,
}

impl LastSeen {
    pub(super) fn load(files: &MemberFiles) -> Self {
        let text = read_optional(&files.directory.join(LAST_SEEN_FILE)).unwrap_or_default();
        let by_name: BTreeMap<String, u64> = serde_json::from_slice(&text).unwrap_or_default();
        Self { saved: by_name.clone(), by_name, ..Self::default() }
    }

    /// Writes the times if they have changed. A crash loses only the changes since the last call.
    pub(super) fn save(&mut self, files: &MemberFiles) -> Result<(), MembersError> {
        if self.saved != self.by_name {
            let text = serde_json::to_vec(&self.by_name).expect("names and numbers are JSON");
            write(&files.directory.join(LAST_SEEN_FILE), &text, 0o600)?;
            self.saved.clone_from(&self.by_name);
        }
        Ok(())
    }

    /// Notes which members are connected now: to this peer, or to one that is linked to it.
    pub(super) fn update(&mut self, peers: &[PeerView], presence: &Presence, others: &LinksOfOthers) {
        let now_unix_ms = presence.now.as_unix_ms();
        let answering = peers.iter().filter(|peer| presence.answers(peer));
        let named: BTreeSet<&String> =
            answering.filter_map(|peer| others.get(name_of(&peer.uri))).flatten().collect();
        let mut connected = BTreeMap::new();
        for peer in peers {
            let name = name_of(&peer.uri).to_owned();
            if named.contains(&name) {
                self.named_by_others.insert(name.clone());
            }
            // In a small network no peer gives up a link, so a member that others no longer name is gone.
            let was_dropped = presence.is_full_mesh && self.named_by_others.contains(&name);
            if presence.answers(peer) || named.contains(&name) || (presence.is_there(peer) && !was_dropped) {
                let link_since = peer.link.as_ref().map(|link| link.since.as_unix_ms());
                let since = self.connected.get(&name).copied().or(link_since).unwrap_or(now_unix_ms);
                connected.insert(name.clone(), since);
                self.by_name.insert(name, now_unix_ms);
            }
        }
        self.connected = connected;
    }

    /// The members with their states.
    pub(super) fn view(&self, roster: &Roster, own: &SpiffeId) -> v1::MembersResponse {
        let issuers: Vec<&str> = roster.active_issuers().map(|issuer| issuer.peer.as_str()).collect();
        let member = |(name, member): (&str, &sorcha_roster::Member)| {
            let admitted = member.since.as_millisecond().max(0) as u64;
            let last_seen = self.by_name.get(name).copied().unwrap_or(admitted);
            let (state, since_unix_ms) = match (&member.certificate, self.connected.get(name)) {
                (None, _) => ("removed", admitted),
                (Some(_), _) if name == own.peer() => ("this peer", admitted),
                (Some(_), Some(since)) => ("connected", *since),
                (Some(_), None) => ("away", last_seen),
            };
            v1::MemberInfo {
                name: name.to_owned(),
                uri: format!("spiffe://{}/{}/{name}", own.trust_domain(), own.network()),
                state: state.to_owned(),
                since_unix_ms,
                issuer: issuers.contains(&name),
                certificate_not_after_unix_ms: member
                    .certificate
                    .as_ref()
                    .map_or(0, |certificate| certificate.not_after.as_millisecond().max(0) as u64),
                ..v1::MemberInfo::default()
            }
        };
        let members = roster.members().into_iter().map(member).collect();
        let warning = match issuers.as_slice() {
            [only] => format!(
                "only {only} issues certificates: if it is lost, the network needs the recovery code; run `sorcha-peer promote` on another peer"
            ),
            _ => String::new(),
        };
        v1::MembersResponse { members, warning }
    }
}
