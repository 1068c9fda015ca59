//! Named cursors: what a subscriber has acknowledged, and which transactions it wants.
//!
//! A cursor is a position up to which everything is acknowledged, and *runs* (inclusive ranges) of further
//! positions that were acknowledged out of order. Its *replica* has what does not depend on positions: the
//! *parked* transactions, which the subscriber kept failing to process, and, if other peers keep the cursor
//! too, its progress in sequence numbers.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sorcha_peer_core::delivery::CursorState;
use sorcha_peer_core::failover::{CursorReplica, Replicas};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::TxId;

use crate::filter::CursorFilter;
use crate::log::change::{Change, CursorRecord, ReplicaRecord};

/// Most cursors in a store; a further one is refused (guess: an application has a handful).
pub const CURSORS_MAX: usize = 8192;
/// Beyond this many replicas, those of deleted cursors are forgotten. A peer that has missed the deletion may
/// then bring such a cursor back.
const REPLICAS_MAX: usize = 2 * CURSORS_MAX;
/// `Cursors::skip` adds no run to a cursor that has this many, so that the subscriber's own acknowledgements
/// still fit. The cursor then delivers the returned transaction again.
const SKIPPED_RUNS_MAX: usize = 2048;

#[derive(Clone, Default, PartialEq)]
pub(crate) struct Cursor {
    pub(crate) state: CursorState,
    /// The filter of the cursor's last subscriber. Cursors of release 780105f have none.
    pub(crate) filter: Option<CursorFilter>,
}

impl Cursor {
    /// The record that saves this cursor with its filter.
    pub(crate) fn to_record(&self, name: &str) -> CursorRecord {
        CursorRecord { filter: self.filter.clone(), ..self.to_progress_record(name) }
    }

    /// The record that saves only the acknowledged positions. A filter may be long and seldom changes.
    pub(crate) fn to_progress_record(&self, name: &str) -> CursorRecord {
        CursorRecord {
            name: name.to_owned(),
            position: self.state.position,
            ahead: self.state.ahead.iter().flat_map(|(from, to)| [*from, *to]).collect(),
            filter: None,
        }
    }
}

/// The acknowledged positions in a record.
pub(crate) fn read_state(record: &CursorRecord) -> CursorState {
    let ahead = record.ahead.as_chunks().0.iter().map(|[from, to]| (*from, *to));
    let mut state = CursorState::at(record.position);
    ahead.filter(|(from, to)| from <= to).for_each(|run| state.add(run));
    state
}

#[derive(Default)]
pub(crate) struct Cursors {
    by_name: BTreeMap<String, Cursor>,
    replicas: Replicas,
    /// For each cursor, the position up to which its replica has the sequence numbers of the acknowledged
    /// transactions. See [`ReplicaRecord::exported_to`].
    exported_to: BTreeMap<String, u64>,
}

impl Cursors {
    pub(crate) fn get(&self, name: &str) -> Option<&Cursor> {
        self.by_name.get(name)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_name.len()
    }

    /// All cursors, by name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Cursor)> {
        self.by_name.iter()
    }

    pub(crate) fn replica(&self, name: &str) -> Option<&Arc<CursorReplica>> {
        self.replicas.get(name)
    }

    pub(crate) fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    pub(crate) fn exported_to(&self, name: &str) -> u64 {
        self.exported_to.get(name).copied().unwrap_or(0)
    }

    /// Adds the acknowledged positions of a record to its cursor, and creates the cursor if needed.
    pub(super) fn save(&mut self, record: &CursorRecord) {
        let cursor = self.by_name.entry(record.name.clone()).or_default();
        cursor.state.merge(&read_state(record));
        if record.filter.is_some() {
            cursor.filter.clone_from(&record.filter);
        }
    }

    /// Acknowledges the new position of a lost transaction that has returned. The cursor had acknowledged the
    /// transaction at its old position, and should not deliver it again.
    pub(super) fn skip(&mut self, name: &str, position: u64) {
        if let Some(cursor) =
            self.by_name.get_mut(name).filter(|cursor| cursor.state.ahead.len() < SKIPPED_RUNS_MAX)
        {
            cursor.state.add((position, position));
        }
    }

    /// Merges an update into a cursor's replica. The identity tells cursors of the same name apart: an update
    /// with a smaller identity is ignored, and one with a greater identity replaces the cursor.
    pub(super) fn merge_replica(&mut self, name: String, update: &CursorReplica, exported_to: u64) {
        match self.replica(&name).map(|present| present.identity.cmp(&update.identity)) {
            Some(Ordering::Greater) => return,
            Some(Ordering::Less) => self.delete(&name),
            Some(Ordering::Equal) | None => {}
        }
        self.exported_to.insert(name.clone(), self.exported_to(&name).max(exported_to));
        let replica =
            self.replicas.entry(name).or_insert_with(|| Arc::new(CursorReplica::empty(update.identity)));
        // Always allocate a new `Arc`, because readers detect a change by comparing pointers.
        let mut merged = CursorReplica::clone(replica);
        merged.merge(update);
        *replica = Arc::new(merged);
        if self.replicas.len() > REPLICAS_MAX
            && let Some((name, _)) = self.replicas.iter().find(|(_, replica)| replica.identity.is_deleted())
        {
            self.delete(&name.clone());
        }
    }

    /// Removes the reason (the text that says why a transaction was parked) from each parked transaction that
    /// is erased, because it may quote the body. Returns the registers that had such a reason.
    pub(super) fn erase_reasons(
        &mut self,
        is_erased: impl Fn(RegisterId, &TxId) -> bool,
    ) -> BTreeSet<RegisterId> {
        let mut registers = BTreeSet::new();
        for replica in self.replicas.values_mut() {
            let erased =
                replica.parked.with_private_reason().filter(|(register, id)| is_erased(*register, id));
            let found: Vec<RegisterId> = erased.map(|(register, _)| register).collect();
            if !found.is_empty() {
                let mut changed = CursorReplica::clone(replica);
                changed.parked.erase_reasons(&is_erased);
                *replica = Arc::new(changed);
                registers.extend(found);
            }
        }
        registers
    }

    pub(super) fn delete(&mut self, name: &str) {
        self.by_name.remove(name);
        self.replicas.remove(name);
        self.exported_to.remove(name);
    }

    /// The changes that rebuild these cursors from an empty state, for a snapshot.
    pub(super) fn to_changes(&self) -> impl Iterator<Item = Change> {
        let replicas = self.replicas.iter().map(|(name, replica)| ReplicaRecord {
            update: sorcha_peer_wire::encode_replica(name, replica),
            exported_to: self.exported_to(name),
        });
        let cursors = self.by_name.iter().map(|(name, cursor)| cursor.to_record(name));
        replicas.map(Change::MergeReplica).chain(cursors.map(Change::SaveCursor))
    }
}
