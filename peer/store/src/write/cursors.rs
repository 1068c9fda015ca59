//! Turns the operations on cursors into log records, and adds them to the group.
//!
//! A replica's *identity* tells a cursor from others that have had its name: the greater identity replaces
//! the lesser.

use std::sync::Arc;

use prost::Message as _;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_cursors::delivery::CursorState;
use sorcha_peer_cursors::failover::{CursorReplica, TrackId, TrackPositions};

use super::group::Group;
use crate::filter::CursorFilter;
use crate::log::change::Change;
use crate::shared::Shared;
use crate::state::cursors::{CURSORS_MAX, Cursor, to_replica_record};
use crate::types::CursorChange;

/// Most runs that a cursor may have acknowledged out of order. They take 64 KiB, and are twice what a
/// subscription holds back.
const CURSOR_RUNS_MAX: usize = 4096;
/// An export that does not change the replica is recorded only once it has advanced by this many positions.
/// This bounds the positions that must be read again after a restart.
const UNRECORDED_EXPORT_MAX: u64 = 4096;

pub(super) struct CursorPlanner<'a> {
    pub(super) shared: &'a Shared,
    pub(super) group: &'a mut Group,
}

impl CursorPlanner<'_> {
    /// Returns the cursor, including the changes of this group. Fails if the cursor does not exist and the
    /// limit of cursors is reached.
    fn find(&self, name: &str) -> Result<Option<Cursor>, StoreFault> {
        let contents = self.shared.contents.lock();
        let stored = &contents.state.cursors;
        let planned = &self.group.footprint.cursors;
        let found = planned.get(name).or_else(|| stored.get(name)).cloned();
        let count = || stored.len() + planned.keys().filter(|name| stored.get(name).is_none()).count();
        if found.is_none() && count() >= CURSORS_MAX {
            return Err(StoreFault::Refused(format!(
                "cursor '{name}' would exceed the limit of {CURSORS_MAX} cursors per peer: delete one that is not needed (sorcha-peer cursors delete NAME, or DELETE /v1/cursors/NAME), or subscribe with one that exists"
            )));
        }
        Ok(found)
    }

    /// Adds acknowledged positions to a cursor, but none beyond the last assigned position. Otherwise the
    /// cursor would skip transactions that are yet to arrive.
    fn add_positions(&self, state: &mut CursorState, acknowledged: &CursorState) {
        let head = self.group.head;
        state.add_up_to(acknowledged.position.min(head));
        acknowledged.ahead.iter().for_each(|(from, to)| state.add((*from, (*to).min(head))));
    }

    /// Adds the record of a cursor to the group, unless the cursor is the same as `before`.
    fn save(&mut self, name: &str, before: Option<&Cursor>, cursor: Cursor) {
        if before != Some(&cursor) {
            self.group.add_change(Change::SaveCursor(cursor.to_record(name, before)));
            self.group.footprint.cursors.insert(name.to_owned(), cursor);
        }
    }

    /// Adds acknowledged positions to the first track of a cursor, and creates the cursor where it does not
    /// exist. No position is taken back.
    pub(super) fn acknowledge(
        &mut self,
        name: &str,
        acknowledged: &CursorState,
        filter: Option<&CursorFilter>,
    ) -> Result<(), StoreFault> {
        let before = self.find(name)?;
        let mut cursor = before.clone().unwrap_or_default();
        self.add_positions(&mut cursor.positions.first, acknowledged);
        if cursor.positions.first.ahead.len() > CURSOR_RUNS_MAX {
            return Err(StoreFault::Refused(format!(
                "cursor '{name}' has more than {CURSOR_RUNS_MAX} separate runs acknowledged: acknowledge in the order of delivery"
            )));
        }
        cursor.filter = filter.cloned().or(cursor.filter);
        self.save(name, before.as_ref(), cursor);
        Ok(())
    }

    /// Merges the change's `update` into a cursor's replica, and adds its `positions` to one `track`. A new
    /// cursor begins after `start`. Returns false, and changes nothing, if a cursor with a greater identity
    /// has taken the name.
    pub(super) fn change(&mut self, name: &str, change: &CursorChange) -> Result<bool, StoreFault> {
        let CursorChange { update, start, track, positions, exported_to } = change;
        let stored = self.shared.contents.lock().state.cursors.replica(name).cloned();
        let present = self.group.footprint.replicas.get(name).cloned().or(stored);
        let identity = present.as_ref().map(|replica| replica.identity);
        if identity > Some(update.identity) {
            return Ok(false);
        }
        let is_replaced = identity.is_some_and(|identity| identity != update.identity);
        let before =
            if update.identity.is_deleted() { None } else { self.find(name)?.filter(|_| !is_replaced) };
        let replica = self.merge(name, present, update, *track, *exported_to);
        // Let no further operation join the group, because it could still see the replaced cursor.
        self.group.is_closed |= is_replaced;
        if update.identity.is_deleted() {
            return Ok(true);
        }
        let new = || Cursor { positions: TrackPositions::starting_at(*start), filter: None };
        let mut cursor = before.clone().unwrap_or_else(new);
        let state = cursor.positions.get_mut(*track);
        self.add_positions(state, positions);
        // Surplus runs are dropped. Their transactions are delivered again, unless the caller adds their
        // numbers to the replica.
        state.ahead.truncate(CURSOR_RUNS_MAX);
        let filter =
            replica.filter.as_ref().and_then(|filter| CursorFilter::decode(filter.encoded.clone()).ok());
        cursor.filter = filter.or(cursor.filter);
        self.save(name, before.as_ref(), cursor);
        Ok(true)
    }

    /// Merges `update` into the `present` replica and returns the result. Adds a record if the replica
    /// changes, or if `exported_to`, the position up to which `track` is exported, has advanced far enough.
    ///
    /// This record must precede the record of the cursor's positions, which may acknowledge transactions that
    /// the update parks.
    fn merge(
        &mut self,
        name: &str,
        present: Option<Arc<CursorReplica>>,
        update: &CursorReplica,
        track: TrackId,
        exported_to: u64,
    ) -> Arc<CursorReplica> {
        let is_update_empty = *update == CursorReplica::empty(update.identity);
        let recorded =
            self.shared.contents.lock().state.cursors.exported_to(name).get(&track).copied().unwrap_or(0);
        let is_export_due = exported_to.saturating_sub(recorded) >= UNRECORDED_EXPORT_MAX;
        if let Some(present) = &present
            && present.identity == update.identity
            && is_update_empty
            && !is_export_due
        {
            return Arc::clone(present);
        }
        // The reason why a transaction was parked may quote its body. A consumer, another peer or a backup
        // may supply such a reason after the body was erased, so it is removed here.
        let update = &mut update.clone();
        update
            .parked
            .erase_reasons(|register, id| self.shared.contents.lock().state.forbids_body(register, id));
        let mut merged = present.as_deref().cloned().unwrap_or_else(|| CursorReplica::empty(update.identity));
        merged.merge(update);
        let merged = Arc::new(merged);
        if is_export_due || present.as_ref() != Some(&merged) {
            let record = to_replica_record(name, update, [(track, exported_to)].into());
            // Write the record twice if losing it would make the cursor skip a transaction, so that one
            // flipped bit cannot cause that. `history` has the filters with which the cursor was read.
            let is_critical = present.is_none_or(|old| {
                old.identity != merged.identity
                    || old.parked != merged.parked
                    || old.history != merged.history
            });
            if is_critical {
                self.group.add_change(Change::MergeReplica(record.clone()));
            }
            self.group.add_change(Change::MergeReplica(record));
            self.group.footprint.replicas.insert(name.to_owned(), Arc::clone(&merged));
        }
        merged
    }

    /// Deletes a cursor. Returns whether it existed.
    pub(super) fn delete(&mut self, name: &str) -> bool {
        let existed = self.shared.contents.lock().state.cursors.get(name).is_some();
        if existed {
            self.group.add_change(Change::DeleteCursor(name.to_owned()));
            self.group.is_closed = true;
        }
        existed
    }
}
