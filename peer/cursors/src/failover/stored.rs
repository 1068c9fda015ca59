//! A cursor as one peer stores it, and a change to it. Both combine the replica, which is valid at every
//! peer, with positions, which are valid only at this peer.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::replica::CursorReplica;
use super::tracks::{TrackId, TrackPositions};
use crate::delivery::CursorState;

/// A change to a cursor that has a replica. The store ignores the whole change if a cursor with a greater
/// identity has taken the name (see `CursorIdentity`).
#[derive(Debug, Clone, Default)]
pub struct CursorChange {
    /// The update that is merged into the replica. If its identity is greater, it replaces the cursor.
    pub update: CursorReplica,
    /// The position of the cursor, if this change creates it.
    pub start: u64,
    /// The track to which `positions` and `exported_to` apply.
    pub track: TrackId,
    /// The positions to acknowledge.
    pub positions: CursorState,
    /// With `update`, the replica has the numbers of all transactions up to this position.
    pub exported_to: u64,
}

impl From<CursorReplica> for CursorChange {
    fn from(update: CursorReplica) -> Self {
        Self { update, ..Self::default() }
    }
}

/// A snapshot of a cursor that has a replica.
#[derive(Debug, Clone)]
pub struct ReplicatedCursor {
    pub replica: Arc<CursorReplica>,
    pub positions: TrackPositions,
    /// For each track, the replica has the numbers of all transactions up to this position.
    pub exported_to: BTreeMap<TrackId, u64>,
}
