//! The file `punched-paths.json` in the state directory, which has the addresses of this peer's last links
//! through NATs. With them, the peer reopens those links after a restart even if no peer can introduce it.

use std::net::SocketAddr;
use std::path::Path;

use serde::{Deserialize, Serialize};
use sorcha_peer_core::path::{LinkEnds, PunchedPath};
use sorcha_peer_core::types::WallTime;
use sorcha_state_file::{Format, OnDamage, OnFailedWrite, Policy, StateFile};

const PATHS_FILE: &str = "punched-paths.json";
const POLICY: Policy<Vec<SavedPath>> = Policy {
    format: Format::PRETTY_JSON,
    mode: 0o600,
    on_damage: OnDamage::Ignore,
    on_failed_write: OnFailedWrite::Log(|error| {
        tracing::warn!(
            "the addresses of the links through NATs could not be saved for the next start: {error}"
        );
    }),
};

/// One path for each peer. The core limits their number.
pub(crate) type PunchedPaths = Vec<PunchedPath>;

/// An entry of [`PATHS_FILE`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SavedPath {
    peer: String,
    local: SocketAddr,
    remote: SocketAddr,
    is_client: bool,
    clock_ahead_ms: i64,
    last_seen_unix_ms: u64,
}

pub(super) fn open_file(state_directory: &Path) -> StateFile<Vec<SavedPath>> {
    StateFile::new(state_directory.join(PATHS_FILE), POLICY)
}

/// Skips entries with an invalid id.
pub(super) fn load(file: &StateFile<Vec<SavedPath>>) -> PunchedPaths {
    let read = |saved: SavedPath| {
        Some(PunchedPath {
            peer: saved.peer.parse().ok()?,
            ends: LinkEnds { local: saved.local, remote: saved.remote },
            is_client: saved.is_client,
            clock_ahead_ms: saved.clock_ahead_ms,
            last_seen: WallTime::from_unix_ms(saved.last_seen_unix_ms),
        })
    };
    file.load().unwrap_or_default().into_iter().filter_map(read).collect()
}

pub(super) fn to_saved(paths: &PunchedPaths) -> Vec<SavedPath> {
    let write = |path: &PunchedPath| SavedPath {
        peer: path.peer.to_string(),
        local: path.ends.local,
        remote: path.ends.remote,
        is_client: path.is_client,
        clock_ahead_ms: path.clock_ahead_ms,
        last_seen_unix_ms: path.last_seen.as_unix_ms(),
    };
    paths.iter().map(write).collect()
}
