//! A cursor as one peer stores it, and a change to it. Both combine the replica with positions, which are valid only at that peer.

use std::sync::Arc;

use super::replica::CursorReplica;
use crate::delivery::CursorState;

/// A change of a cursor that has a replica. Nothing of it applies if a cursor of a greater identity has taken the name.
#[derive(Debug, Clone, Default)]
pub struct CursorChange {
    /// Is merged into the replica. A greater identity replaces the cursor.
    pub update: CursorReplica,
    /// The position of the cursor, if this change creates it.
    pub start: u64,
    /// Are acknowledged.
    pub positions: CursorState,
    /// With `update`, the replica has the numbers of all transactions up to this position.
    pub exported_to: u64,
}

impl From<CursorReplica> for CursorChange {
    fn from(update: CursorReplica) -> Self {
        Self { update, ..Self::default() }
    }
}

/// A cursor that has a replica, at one moment.
#[derive(Debug, Clone)]
pub struct ReplicatedCursor {
    /// What does not depend on positions.
    pub replica: Arc<CursorReplica>,
    /// The acknowledged positions.
    pub state: CursorState,
    /// See [`CursorChange::exported_to`].
    pub exported_to: u64,
}
