//! Remembers, across restarts, the peers that have fallen silent. The core forgets such a peer after a
//! minute, and a network without a roster has no other list of its peers. A peer that restarts during a
//! partition would take its side for the whole network, and its backup for current.

use std::collections::BTreeMap;

use sorcha_peer_core::view::PeerView;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_system::clock::wall_now;
use sorcha_state_file::{Format, OnDamage, OnFailedWrite, Policy, StateFile};
use tokio::task::spawn_blocking;

/// When each peer was lost, as Unix time in milliseconds, by URI.
type LossTimes = BTreeMap<String, u64>;

/// The [`LossTimes`], in the state directory.
const STATE_FILE: &str = "lost-peers.json";
const POLICY: Policy<LossTimes> = Policy {
    format: Format::JSON,
    mode: 0o600,
    on_damage: OnDamage::Ignore,
    on_failed_write: OnFailedWrite::ReturnError,
};
/// Nothing says whether a lost peer should return, so it is remembered only for this time. Guess: an
/// administrator has seen it by then.
const REMEMBERED_MS: u64 = 7 * 86_400_000;
/// Beyond so many peers, those lost first are forgotten. Guess: more than an administrator looks after.
const PEERS_MAX: usize = 256;

/// The peers that were lost in this run or an earlier one, and have not returned.
#[derive(Debug, Default)]
pub(super) struct LostPeers {
    pub(super) since_unix_ms: LossTimes,
    has_changed: bool,
}

impl LostPeers {
    /// Combines the saved peers with the departures of this run. `known` are the core's present peers.
    pub(super) async fn read(node: &NodeHandle, known: &[PeerView]) -> Self {
        let file = open_file(node);
        let saved = spawn_blocking(move || file.load()).await.ok().flatten().unwrap_or_default();
        let mut lost = saved.clone();
        for peer in known {
            lost.remove(&peer.uri);
        }
        for (uri, departure) in node.history().departures() {
            if departure.is_lost {
                lost.insert(uri, departure.at.as_unix_ms());
            } else {
                lost.remove(&uri);
            }
        }
        let oldest = wall_now().as_unix_ms().saturating_sub(REMEMBERED_MS);
        let mut recent: Vec<(String, u64)> = lost.into_iter().filter(|(_, since)| *since >= oldest).collect();
        recent.sort_by_key(|(_, since)| *since);
        let since_unix_ms: LossTimes = recent.into_iter().rev().take(PEERS_MAX).collect();
        Self { has_changed: since_unix_ms != saved, since_unix_ms }
    }

    /// Saves the peers if they have changed.
    pub(super) async fn save(&self, node: &NodeHandle) {
        if !self.has_changed {
            return;
        }
        let file = open_file(node);
        let lost = self.since_unix_ms.clone();
        // The next check tries again, and a full disk is a problem of its own.
        if let Ok(Err(error)) = spawn_blocking(move || file.save(&lost)).await {
            tracing::debug!("cannot save which peers are away: {error}");
        }
    }
}

fn open_file(node: &NodeHandle) -> StateFile<LossTimes> {
    StateFile::new(node.state_directory().join(STATE_FILE), POLICY)
}
