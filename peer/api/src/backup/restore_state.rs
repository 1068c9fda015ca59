//! Keeps the progress of a restore in the state directory, so that the restore can resume without writing to
//! the backup.

use std::path::PathBuf;

use prost::Message as _;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_pki::files;
use sorcha_proto::v1::RestoreState;

use crate::error::{ApiError, ErrorKind};

/// An encoded [`RestoreState`], in the state directory.
const STATE_FILE: &str = "restore-state";

fn find_file(node: &NodeHandle) -> Option<PathBuf> {
    node.state_directory().map(|directory| directory.join(STATE_FILE))
}

/// The saved state. It is empty if the file is missing, is damaged or belongs to another store, and the
/// restore then starts again.
pub(crate) async fn read(node: &NodeHandle) -> RestoreState {
    let Some(file) = find_file(node) else { return RestoreState::default() };
    let content = tokio::fs::read(file).await.unwrap_or_default();
    let saved = RestoreState::decode(content.as_slice()).ok();
    let mut state = saved.filter(|state| node.store().has_assigned(state.position)).unwrap_or_default();
    let stats = node.store().stats();
    // The disk may have lost transactions of these packs since.
    if stats.damaged_missing > 0 || stats.is_damage_uncounted {
        state.packs.clear();
    }
    state
}

/// Replaces the saved state.
pub(crate) async fn save(node: &NodeHandle, state: RestoreState) -> Result<(), ApiError> {
    let Some(file) = find_file(node) else { return Ok(()) };
    let position = *node.store().head().borrow();
    let content = RestoreState { position, ..state }.encode_to_vec();
    let writing = tokio::task::spawn_blocking(move || files::write(&file, &content, 0o600));
    writing.await.map_err(|_| ApiError::draining())?.map_err(|error| {
        ApiError::new(ErrorKind::Unavailable, format!("the peer cannot save the restore's progress: {error}"))
    })
}
