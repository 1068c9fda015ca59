//! Keeps the progress of a restore in the state directory, so that the restore can resume without writing to
//! the backup.

use sorcha_peer_node::handle::NodeHandle;
use sorcha_proto::v1::RestoreState;
use sorcha_state_file::{Format, OnDamage, OnFailedWrite, Policy, StateFile};
use tokio::task::spawn_blocking;

use crate::error::{ApiError, ErrorKind};

/// An encoded [`RestoreState`], in the state directory.
const STATE_FILE: &str = "restore-state";
const POLICY: Policy<RestoreState> = Policy {
    format: Format::PROTOBUF,
    mode: 0o600,
    on_damage: OnDamage::Ignore,
    on_failed_write: OnFailedWrite::ReturnError,
};

fn open_file(node: &NodeHandle) -> StateFile<RestoreState> {
    StateFile::new(node.state_directory().join(STATE_FILE), POLICY)
}

/// The saved state. It is empty if the file is missing, is damaged or belongs to another store, and the
/// restore then starts again.
pub(crate) async fn read(node: &NodeHandle) -> RestoreState {
    let file = open_file(node);
    let saved = spawn_blocking(move || file.load()).await.ok().flatten();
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
    let file = open_file(node);
    let position = *node.store().head().borrow();
    let writing = spawn_blocking(move || file.save(&RestoreState { position, ..state }));
    writing.await.map_err(|_| ApiError::draining())?.map_err(|error| {
        ApiError::new(ErrorKind::Unavailable, format!("the peer cannot save the restore's progress: {error}"))
    })
}
