//! The file `neighbours.json` in the state directory, which has the local addresses of the peers on this LAN.
//! With them, the peers link again after a restart even if the LAN blocks beacons and no other peer is
//! reachable.

use std::net::SocketAddr;
use std::path::Path;

use serde::{Deserialize, Serialize};
use sorcha_peer_core::types::PeerId;
use sorcha_state_file::{Format, OnDamage, OnFailedWrite, Policy, StateFile};

const NEIGHBOURS_FILE: &str = "neighbours.json";
const POLICY: Policy<Vec<SavedNeighbour>> = Policy {
    format: Format::PRETTY_JSON,
    mode: 0o600,
    on_damage: OnDamage::Ignore,
    on_failed_write: OnFailedWrite::Log(|error| {
        tracing::warn!(
            "the addresses of the peers on this LAN could not be saved for the next start: {error}"
        );
    }),
};

/// Peers with their local addresses. The core limits their number.
pub(crate) type Neighbours = Vec<(PeerId, SocketAddr)>;

/// An entry of [`NEIGHBOURS_FILE`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SavedNeighbour {
    peer: String,
    address: SocketAddr,
}

pub(super) fn open_file(state_directory: &Path) -> StateFile<Vec<SavedNeighbour>> {
    StateFile::new(state_directory.join(NEIGHBOURS_FILE), POLICY)
}

/// Skips entries with an invalid id.
pub(super) fn load(file: &StateFile<Vec<SavedNeighbour>>) -> Neighbours {
    let saved = file.load().unwrap_or_default();
    saved.into_iter().filter_map(|entry| Some((entry.peer.parse().ok()?, entry.address))).collect()
}

pub(super) fn to_saved(neighbours: &Neighbours) -> Vec<SavedNeighbour> {
    neighbours.iter().map(|&(peer, address)| SavedNeighbour { peer: peer.to_string(), address }).collect()
}

#[cfg(test)]
mod tests {
    use tokio::sync::watch;

    use super::*;

    #[tokio::test]
    async fn saved_neighbours_replace_a_damaged_file_and_are_loaded_again() {
        let state = tempfile::tempdir().unwrap();
        let file = open_file(state.path());
        assert!(load(&file).is_empty());
        std::fs::write(state.path().join(NEIGHBOURS_FILE), "damaged").unwrap();
        assert!(load(&file).is_empty());

        let till = (PeerId::of_uri("spiffe://acme/acme/till-2"), SocketAddr::from(([192, 168, 1, 12], 7450)));
        let (sender, latest) = watch::channel(Vec::new());
        sender.send_replace(vec![till]);
        drop(sender);
        file.save_changes(latest, to_saved).await;
        assert_eq!(load(&open_file(state.path())), [till]);
    }
}
