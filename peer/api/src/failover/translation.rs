//! Converts between the positions of a cursor at this peer and the sequence numbers in its replica.
//!
//! The *export* adds the numbers of acknowledged positions, and must miss none. The *import* acknowledges the positions of numbers that
//! other keepers have sent. It only saves work and corrects the lag: a subscription checks each delivery against the replica too.

use std::collections::HashMap;
use std::sync::Arc;

use sorcha_peer_core::failover::{CursorIdentity, CursorReplica, Numbered, Replicas};
use sorcha_peer_store::{CursorChange, CursorState, ReplicatedCursor, Run};

use super::keeper::Keeper;
use crate::error::ApiError;
use crate::store_reads::read_store;

/// Transactions in one step of an export (guess: some milliseconds, so that heartbeats are not delayed).
const EXPORT_STEP: usize = 16_384;
/// An import stops after so many transactions in a row that are not acknowledged. Guess: peers receive in nearly the same order.
const IMPORT_STEP: usize = 2_048;

/// How far one cursor has been converted.
#[derive(Debug)]
struct Converted {
    identity: CursorIdentity,
    exported: CursorState,
    /// The replica when an import last ended, and the last position that could change its result.
    imported: Option<(Arc<CursorReplica>, u64)>,
    /// Where the import in progress continues.
    import_after: u64,
}

/// The state of all cursors.
#[derive(Debug, Default)]
pub(super) struct Translation(HashMap<String, Converted>);

/// What a step has left to do.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Remaining {
    pub(super) export: bool,
    pub(super) import: bool,
}

impl Translation {
    /// Takes one step for a cursor.
    pub(super) async fn step(
        &mut self,
        keeper: &Keeper,
        name: &str,
        imports: bool,
    ) -> Result<Remaining, ApiError> {
        let Some(cursor) = keeper.node.store().replicated_cursor(name) else {
            return Ok(Remaining::default());
        };
        let identity = cursor.replica.identity;
        let new = || {
            let exported = CursorState { position: cursor.exported_to, ahead: Vec::new() };
            Converted { identity, exported, imported: None, import_after: 0 }
        };
        let converted = self.0.entry(name.to_owned()).or_insert_with(new);
        if converted.identity != identity {
            *converted = new();
        }
        let export = converted.export(keeper, name, &cursor).await?;
        let import = imports
            && !keeper.has_claimed(name, &cursor.replica)
            && converted.import(keeper, name, cursor).await?;
        Ok(Remaining { export, import })
    }

    /// Forgets deleted cursors.
    pub(super) fn retain(&mut self, replicas: &Replicas) {
        self.0.retain(|name, _| replicas.get(name).is_some_and(|replica| !replica.identity.is_deleted()));
    }
}

async fn read_numbers(keeper: &Keeper, runs: Vec<Run>, limit: usize) -> Result<Vec<Numbered>, ApiError> {
    let is_by_register = keeper.node.is_partial();
    read_store(keeper.node.store(), move |store| store.numbers_in(&runs, limit, is_by_register)).await
}

impl Converted {
    /// Returns whether more is left.
    async fn export(
        &mut self,
        keeper: &Keeper,
        name: &str,
        cursor: &ReplicatedCursor,
    ) -> Result<bool, ApiError> {
        let acknowledged = [(1, cursor.state.position)].into_iter().chain(cursor.state.ahead.iter().copied());
        let runs: Vec<Run> = acknowledged.flat_map(|run| self.exported.lacks(run)).collect();
        if runs.is_empty() {
            return Ok(false);
        }
        let numbers = read_numbers(keeper, runs.clone(), EXPORT_STEP).await?;
        let stopped_at = numbers.get(EXPORT_STEP - 1).map(|last| last.position);
        let mut exported = self.exported.clone();
        for (from, to) in runs {
            exported.add((from, to.min(stopped_at.unwrap_or(to))));
        }
        let update = CursorReplica {
            acknowledged: numbers.into_iter().collect(),
            ..CursorReplica::empty(self.identity)
        };
        let change = CursorChange { exported_to: exported.position, ..update.into() };
        keeper.write(name, change).await?;
        self.exported = exported;
        Ok(stopped_at.is_some())
    }

    /// Returns whether more is left.
    async fn import(
        &mut self,
        keeper: &Keeper,
        name: &str,
        cursor: ReplicatedCursor,
    ) -> Result<bool, ApiError> {
        let ReplicatedCursor { replica, state, .. } = cursor;
        let head = *keeper.node.store().head().borrow();
        if self
            .imported
            .as_ref()
            .is_some_and(|(last, last_head)| Arc::ptr_eq(last, &replica) && head <= *last_head)
        {
            return Ok(false);
        }
        let (is_first_step, after) =
            (self.import_after == 0, state.position.max(std::mem::take(&mut self.import_after)));
        let numbers = read_numbers(keeper, state.lacks((after + 1, head)), IMPORT_STEP).await?;
        let runs = replica.acknowledged.find_positions(after, &numbers);
        let stopped_at = numbers.get(IMPORT_STEP - 1).filter(|_| !runs.is_empty()).map(|last| last.position);
        if !runs.is_empty() {
            let positions = CursorState { position: 0, ahead: runs };
            let change = CursorChange { positions, ..CursorReplica::empty(self.identity).into() };
            keeper.write(name, change).await?;
        }
        let head = if numbers.len() == IMPORT_STEP { u64::MAX } else { head };
        // After several steps, the replica may have changed for the earlier ones.
        self.imported = (is_first_step && stopped_at.is_none()).then_some((replica, head));
        self.import_after = stopped_at.unwrap_or(0);
        Ok(stopped_at.is_some())
    }
}
