//! Remembers when each member was last connected, and which members are away, across restarts.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use sorcha_peer_core::presence::{LinksOfOthers, MemberStates, PresenceRules};
use sorcha_peer_core::view::PeerView;
use sorcha_pki::files::{FileError, read_optional, write};

/// When each member was last connected, Unix time in milliseconds.
const LAST_SEEN_FILE: &str = "last-seen.json";
/// The members that are away, each with the incarnation that it had then.
const AWAY_FILE: &str = "away.json";

/// A JSON file with a number for each member.
#[derive(Debug)]
struct MemberNumbersFile {
    path: PathBuf,
    saved: BTreeMap<String, u64>,
}

impl MemberNumbersFile {
    /// A missing or damaged file counts as empty.
    fn load(path: PathBuf) -> Self {
        let text = read_optional(&path).unwrap_or_default();
        Self { path, saved: serde_json::from_slice(&text).unwrap_or_default() }
    }

    fn save_if_changed(&mut self, numbers: &BTreeMap<String, u64>) -> Result<(), FileError> {
        if self.saved != *numbers {
            write(&self.path, &serde_json::to_vec(numbers).expect("names and numbers are JSON"), 0o600)?;
            self.saved.clone_from(numbers);
        }
        Ok(())
    }
}

/// The states of the members, and when each was last connected. All times are Unix times in milliseconds.
#[derive(Debug)]
pub(crate) struct LastSeen {
    states: MemberStates,
    last_connected: BTreeMap<String, u64>,
    last_connected_file: MemberNumbersFile,
    away_file: MemberNumbersFile,
}

impl LastSeen {
    pub(super) fn load(directory: &Path) -> Self {
        let last_connected_file = MemberNumbersFile::load(directory.join(LAST_SEEN_FILE));
        let away_file = MemberNumbersFile::load(directory.join(AWAY_FILE));
        let states = MemberStates { connected: BTreeMap::new(), away: away_file.saved.clone() };
        Self { states, last_connected: last_connected_file.saved.clone(), last_connected_file, away_file }
    }

    /// Writes what has changed. A crash loses only the changes since the last call.
    pub(super) fn save(&mut self) -> Result<(), FileError> {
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
