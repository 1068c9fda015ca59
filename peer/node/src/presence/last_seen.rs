//! Remembers when each member was last connected, and which members are away, across restarts.

use std::collections::BTreeMap;
use std::path::Path;

use sorcha_peer_core::presence::{LinksOfOthers, MemberStates, PresenceRules};
use sorcha_peer_core::view::PeerView;
use sorcha_state_file::{FileError, Format, OnDamage, OnFailedWrite, Policy, StateFile};

/// When each member was last connected, Unix time in milliseconds.
const LAST_SEEN_FILE: &str = "last-seen.json";
/// The members that are away, each with the incarnation that it had then.
const AWAY_FILE: &str = "away.json";
/// The policy of both files.
const POLICY: Policy<NumbersByMember> = Policy {
    format: Format::JSON,
    mode: 0o600,
    on_damage: OnDamage::Ignore,
    on_failed_write: OnFailedWrite::Log(|error| {
        tracing::warn!("cannot save when members were last connected: {error}");
    }),
};

/// A number for the name of each member.
type NumbersByMember = BTreeMap<String, u64>;

/// The states of the members, and when each was last connected. All times are Unix times in milliseconds.
#[derive(Debug)]
pub(crate) struct LastSeen {
    states: MemberStates,
    last_connected: NumbersByMember,
    last_connected_file: StateFile<NumbersByMember>,
    away_file: StateFile<NumbersByMember>,
}

impl LastSeen {
    pub(super) fn load(directory: &Path) -> Self {
        let last_connected_file = StateFile::new(directory.join(LAST_SEEN_FILE), POLICY);
        let away_file = StateFile::new(directory.join(AWAY_FILE), POLICY);
        let states = MemberStates { connected: BTreeMap::new(), away: away_file.load().unwrap_or_default() };
        Self {
            states,
            last_connected: last_connected_file.load().unwrap_or_default(),
            last_connected_file,
            away_file,
        }
    }

    /// Writes what has changed. A crash loses only the changes since the last call.
    pub(super) fn save(&self) -> Result<(), FileError> {
        self.last_connected_file.save_if_changed(&self.last_connected)?;
        self.away_file.save_if_changed(&self.states.away)
    }

    /// Records which members are connected now. Returns whether one has come or gone.
    pub(super) fn update(
        &mut self,
        rules: &PresenceRules,
        peers: &[PeerView],
        links: &LinksOfOthers,
    ) -> bool {
        let states = rules.decide(peers, links, &self.states);
        let has_changed = states.connected.keys().ne(self.states.connected.keys());
        self.last_connected
            .extend(states.connected.keys().map(|name| (name.clone(), rules.now.as_unix_ms())));
        self.states = states;
        has_changed
    }

    /// `None` if the member is away.
    pub(crate) fn connected_since(&self, name: &str) -> Option<u64> {
        self.states.connected.get(name).copied()
    }

    /// `None` if this peer has never seen the member connected.
    pub(crate) fn last_connected(&self, name: &str) -> Option<u64> {
        self.last_connected.get(name).copied()
    }
}
