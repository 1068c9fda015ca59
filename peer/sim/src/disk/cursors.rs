//! The cursors on a simulated disk. A *cursor* is a subscriber's stored progress, as positions in this disk's
//! log. Its *replica* is the part that does not depend on positions, and that other peers may keep too.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::TxId;
use sorcha_peer_cursors::CursorWrite;
use sorcha_peer_cursors::delivery::CursorState;
use sorcha_peer_cursors::failover::{
    CursorChange, CursorReplica, FilterHistory, Replicas, ReplicatedCursor, TrackId, TrackPositions,
};

use crate::queue::Micros;

/// The real store records an export that does not change the replica only once it has advanced by this many
/// positions.
const UNRECORDED_EXPORT_MAX: u64 = 4096;

/// The part of a cursor that is valid on one disk only.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredCursor {
    /// The acknowledged positions.
    pub positions: TrackPositions,
    /// The encoded filter of the last subscriber.
    pub filter: Option<Bytes>,
    /// The virtual time of its creation, by which the checker tells it from an earlier cursor of its name.
    pub created_at: Micros,
}

/// What a write to a cursor needs to know of the rest of the store.
pub(super) struct Surroundings<'a> {
    /// The last position of the log. No later position can be acknowledged.
    pub(super) head: u64,
    pub(super) time: Micros,
    /// Whether the body of a transaction must not be stored.
    pub(super) forbids_body: &'a dyn Fn(RegisterId, &TxId) -> bool,
}

/// All cursors and replicas, by name.
#[derive(Debug, Clone, Default)]
pub struct Cursors {
    by_name: BTreeMap<String, StoredCursor>,
    replicas: Replicas,
    /// Each track of a replica has the sequence numbers of all acknowledged transactions up to this position.
    exported_to: BTreeMap<String, BTreeMap<TrackId, u64>>,
}

impl Cursors {
    /// The cursor with this name.
    pub fn get(&self, name: &str) -> Option<&StoredCursor> {
        self.by_name.get(name)
    }

    /// The names of all cursors.
    pub fn names(&self) -> Vec<String> {
        self.by_name.keys().cloned().collect()
    }

    /// All replicas, also those of deleted cursors.
    pub fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    /// The replica of a cursor. Each change makes a new allocation.
    pub fn replica(&self, name: &str) -> Option<Arc<CursorReplica>> {
        self.replicas.get(name).cloned()
    }

    /// A cursor with its replica, if both exist.
    pub fn replicated(&self, name: &str) -> Option<ReplicatedCursor> {
        let replica = self.replica(name)?;
        let cursor = self.get(name)?;
        let exported_to = self.exported_to.get(name).cloned().unwrap_or_default();
        Some(ReplicatedCursor { replica, positions: cursor.positions.clone(), exported_to })
    }

    fn exported_to(&self, name: &str, track: TrackId) -> u64 {
        self.exported_to.get(name).and_then(|tracks| tracks.get(&track)).copied().unwrap_or(0)
    }

    /// Applies a write. Returns false if another cursor has replaced the one for which the write was made.
    pub(super) fn write(&mut self, name: &str, write: &CursorWrite, store: &Surroundings<'_>) -> bool {
        match write {
            CursorWrite::Change(change) => return self.change(name, change, store),
            CursorWrite::Open { position, filter } => {
                let cursor = self.acknowledge(name, None, TrackId::FIRST, &CursorState::at(*position), store);
                cursor.filter = Some(filter.clone());
            }
            CursorWrite::Acknowledge(positions) => {
                self.acknowledge(name, None, TrackId::FIRST, positions, store);
            }
            CursorWrite::Delete => {
                if self.by_name.remove(name).is_some() {
                    self.replicas.remove(name);
                    self.exported_to.remove(name);
                }
            }
        }
        true
    }

    /// Adds acknowledged positions to a cursor, which is created at `start` if it does not exist.
    fn acknowledge(
        &mut self,
        name: &str,
        start: Option<u64>,
        track: TrackId,
        positions: &CursorState,
        store: &Surroundings<'_>,
    ) -> &mut StoredCursor {
        let new = || StoredCursor {
            positions: start.map_or_default(TrackPositions::starting_at),
            created_at: store.time,
            ..StoredCursor::default()
        };
        let cursor = self.by_name.entry(name.to_owned()).or_insert_with(new);
        let state = cursor.positions.get_mut(track);
        state.add_up_to(positions.position.min(store.head));
        for (from, to) in positions.ahead.iter() {
            state.add((*from, store.head.min(*to)));
        }
        cursor
    }

    fn change(&mut self, name: &str, change: &CursorChange, store: &Surroundings<'_>) -> bool {
        let CursorChange { update, start, track, positions, exported_to } = change;
        let identity = self.replicas.get(name).map(|present| present.identity);
        if identity > Some(update.identity) {
            return false;
        }
        let is_export_due =
            exported_to.saturating_sub(self.exported_to(name, *track)) >= UNRECORDED_EXPORT_MAX;
        if identity.is_some_and(|identity| identity != update.identity) {
            self.by_name.remove(name);
            self.exported_to.remove(name);
        }
        let is_empty = identity == Some(update.identity) && *update == CursorReplica::empty(update.identity);
        let has_changed = !is_empty && self.merge(name, update, store);
        if has_changed || is_export_due {
            let position = self.exported_to(name, *track).max(*exported_to);
            self.exported_to.entry(name.to_owned()).or_default().insert(*track, position);
        }
        if update.identity.is_deleted() {
            return true;
        }
        let filter = self.replicas[name].filter.as_ref().map(|filter| filter.encoded.clone());
        let cursor = self.acknowledge(name, Some(*start), *track, positions, store);
        cursor.filter = filter.or(cursor.filter.take());
        true
    }

    /// Merges an update into a replica. Returns whether the replica has changed.
    fn merge(&mut self, name: &str, update: &CursorReplica, store: &Surroundings<'_>) -> bool {
        let mut update = update.clone();
        update.parked.erase_reasons(store.forbids_body);
        let present = self.replicas.get(name).map(Arc::as_ref);
        let mut merged = present.cloned().unwrap_or_else(|| CursorReplica::empty(update.identity));
        merged.merge(&update);
        let has_changed = present != Some(&merged);
        if has_changed {
            self.replicas.insert(name.to_owned(), Arc::new(merged));
        }
        has_changed
    }

    /// Removes the reason why a transaction was parked if its body is forbidden, because the reason may quote
    /// the body.
    pub(super) fn erase_reasons(&mut self, forbids_body: &dyn Fn(RegisterId, &TxId) -> bool) {
        for replica in self.replicas.values_mut() {
            if replica.parked.with_private_reason().any(|(register, id)| forbids_body(register, id)) {
                let mut changed = CursorReplica::clone(replica);
                changed.parked.erase_reasons(forbids_body);
                *replica = Arc::new(changed);
            }
        }
    }
}

/// With the injected fault of a forgotten filter history: the write without that history.
pub(super) fn drop_filter_history(write: &mut CursorWrite) {
    if let CursorWrite::Change(change) = write {
        change.update.history = FilterHistory::default();
    }
}

/// With the injected fault of a cursor that passes what is held back: the write with its holes closed.
pub(super) fn close_holes(write: &mut CursorWrite) {
    if let CursorWrite::Acknowledge(state) = write
        && let Some((_, last)) = state.ahead.iter().last().copied()
    {
        state.add_up_to(last);
    }
}
