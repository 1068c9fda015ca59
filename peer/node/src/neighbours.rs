//! Loads and saves `neighbours.json` in the state directory: the local addresses of the peers on this LAN.
//! With them, the peers link again after a restart even if the LAN blocks beacons and no other peer is
//! reachable.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use sorcha_peer_core::types::PeerId;
use sorcha_pki::files;
use tokio::sync::watch;

const NEIGHBOURS_FILE: &str = "neighbours.json";

/// Peers with their local addresses. The core limits their number.
pub(crate) type Neighbours = Vec<(PeerId, SocketAddr)>;

/// An entry of [`NEIGHBOURS_FILE`].
#[derive(Serialize, Deserialize)]
struct SavedNeighbour {
    peer: String,
    address: SocketAddr,
}

/// A missing or damaged file counts as empty, because the peer learns the addresses again.
pub(crate) fn load_saved(state: &Path) -> Neighbours {
    let text = files::read_optional(&state.join(NEIGHBOURS_FILE)).unwrap_or_default();
    let saved: Vec<SavedNeighbour> = serde_json::from_slice(&text).unwrap_or_default();
    saved.into_iter().filter_map(|saved| Some((saved.peer.parse().ok()?, saved.address))).collect()
}

/// Saves the neighbours after each change, until their sender is dropped.
pub(crate) async fn save_changes(state: PathBuf, mut latest: watch::Receiver<Neighbours>) {
    while latest.changed().await.is_ok() {
        let path = state.join(NEIGHBOURS_FILE);
        let text = encode(&latest.borrow_and_update());
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || files::write(&path, &text, 0o600)).await {
            tracing::warn!(
                "the addresses of the peers on this LAN could not be saved for the next start: {error}"
            );
        }
    }
}

fn encode(neighbours: &[(PeerId, SocketAddr)]) -> Vec<u8> {
    let saved = neighbours.iter().map(|&(peer, address)| SavedNeighbour { peer: peer.to_string(), address });
    serde_json::to_vec_pretty(&saved.collect::<Vec<_>>()).expect("ids and addresses are JSON")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn saved_neighbours_replace_a_damaged_file_and_are_loaded_again() {
        let state = tempfile::tempdir().unwrap();
        assert!(load_saved(state.path()).is_empty());
        std::fs::write(state.path().join(NEIGHBOURS_FILE), "damaged").unwrap();
        assert!(load_saved(state.path()).is_empty());

        let till = (PeerId::of_uri("spiffe://acme/acme/till-2"), SocketAddr::from(([192, 168, 1, 12], 7450)));
        let (sender, latest) = watch::channel(Vec::new());
        sender.send_replace(vec![till]);
        drop(sender);
        save_changes(state.path().to_owned(), latest).await;
        assert_eq!(load_saved(state.path()), [till]);
    }
}
