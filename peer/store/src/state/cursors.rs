//! Named cursors: what a subscriber has acknowledged, and which transactions it wants.
//!
//! Progress is a position up to which everything is acknowledged, and the runs `ahead` of it that were
//! acknowledged out of order. A cursor has one such progress, called a track, for each filter with which it
//! was read. Its `first` track is stored apart from the `further` ones.
//!
//! The cursor's replica has the `history` of those filters, and the parked transactions. If other peers keep
//! the cursor too, the replica also has the progress in sequence numbers.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::TxId;
use sorcha_peer_cursors::delivery::CursorState;
use sorcha_peer_cursors::failover::{CursorReplica, EarlierTrack, Replicas, TrackId, TrackPositions};

use crate::filter::CursorFilter;
use crate::log::change::{Change, CursorRecord, ReplicaRecord, TrackRecord};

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
    pub(crate) positions: TrackPositions,
    /// The filter of the cursor's last subscriber. Older records lack it.
    pub(crate) filter: Option<CursorFilter>,
}

impl Cursor {
    /// The record that turns `before` into this cursor. It leaves out the filter and the further tracks if
    /// they have not changed, because they may be long.
    pub(crate) fn to_record(&self, name: &str, before: Option<&Self>) -> CursorRecord {
        let list_bounds =
            |state: &CursorState| state.ahead.iter().flat_map(|(from, to)| [*from, *to]).collect();
        let changed = self.positions.further.iter().filter(|(track, state)| {
            before.is_none_or(|before| before.positions.further.get(track) != Some(state))
        });
        let to_track = |(track, state): (&TrackId, &CursorState)| TrackRecord {
            id: track.0,
            position: state.position,
            ahead: list_bounds(state),
        };
        let has_new_filter = before.is_none_or(|before| before.filter != self.filter);
        CursorRecord {
            name: name.to_owned(),
            position: self.positions.first.position,
            ahead: list_bounds(&self.positions.first),
            filter: has_new_filter.then(|| self.filter.clone()).flatten(),
            tracks: changed.map(to_track).collect(),
        }
    }
}

/// Decodes one track of a record. `bounds` has the first and the last position of each run, in turn.
pub(crate) fn read_state(position: u64, bounds: &[u64]) -> CursorState {
    let ahead = bounds.as_chunks().0.iter().map(|[from, to]| (*from, *to));
    let mut state = CursorState::at(position);
    ahead.filter(|(from, to)| from <= to).for_each(|run| state.add(run));
    state
}

pub(crate) fn to_replica_record(
    name: &str,
    update: &CursorReplica,
    mut exported_to: BTreeMap<TrackId, u64>,
) -> ReplicaRecord {
    ReplicaRecord {
        update: sorcha_peer_wire::encode_replica(name, update),
        exported_to: exported_to.remove(&TrackId::FIRST).unwrap_or(0),
        tracks_exported_to: exported_to.into_iter().map(|(track, position)| (track.0, position)).collect(),
    }
}

/// A track's key in `Losses`, such as "orders 2". No cursor has a space in its name.
pub(super) fn name_track(cursor: &str, track: TrackId) -> String {
    if track == TrackId::FIRST { cursor.to_owned() } else { format!("{cursor} {}", track.0) }
}

/// Reads what [`name_track`] has written.
pub(super) fn parse_track_name(name: &str) -> (&str, TrackId) {
    let parsed =
        name.split_once(' ').and_then(|(cursor, track)| Some((cursor, TrackId(track.parse().ok()?))));
    parsed.unwrap_or((name, TrackId::FIRST))
}

#[derive(Default)]
pub(crate) struct Cursors {
    by_name: BTreeMap<String, Cursor>,
    replicas: Replicas,
    /// For each track, the position up to which the replica has the sequence numbers of the acknowledged
    /// transactions. See [`ReplicaRecord::exported_to`].
    exported_to: BTreeMap<String, BTreeMap<TrackId, u64>>,
}

impl Cursors {
    pub(crate) fn get(&self, name: &str) -> Option<&Cursor> {
        self.by_name.get(name)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_name.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Cursor)> {
        self.by_name.iter()
    }

    pub(crate) fn replica(&self, name: &str) -> Option<&Arc<CursorReplica>> {
        self.replicas.get(name)
    }

    pub(crate) fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    pub(crate) fn exported_to(&self, name: &str) -> BTreeMap<TrackId, u64> {
        self.exported_to.get(name).cloned().unwrap_or_default()
    }

    /// The acknowledged positions under the filter of a cursor's last subscriber.
    pub(crate) fn current_state(&self, name: &str) -> Option<CursorState> {
        let track = self.replica(name).map_or(TrackId::FIRST, |replica| replica.history.current_track());
        Some(self.get(name)?.positions.get(track))
    }

    /// The acknowledged positions under the other filters of a cursor.
    pub(crate) fn earlier_tracks(&self, name: &str) -> Vec<EarlierTrack> {
        let found = self.get(name).zip(self.replica(name));
        found.map_or_default(|(cursor, replica)| replica.history.earlier_tracks(&cursor.positions))
    }

    /// Adds the acknowledged positions of a record to its cursor, and creates the cursor if needed.
    pub(super) fn save(&mut self, record: &CursorRecord) {
        let cursor = self.by_name.entry(record.name.clone()).or_default();
        cursor.positions.first.merge(&read_state(record.position, &record.ahead));
        for track in &record.tracks {
            cursor.positions.get_mut(TrackId(track.id)).merge(&read_state(track.position, &track.ahead));
        }
        if record.filter.is_some() {
            cursor.filter.clone_from(&record.filter);
        }
    }

    /// Acknowledges the new position of a lost transaction that has returned. The cursor had acknowledged the
    /// transaction at its old position, and should not deliver it again.
    pub(super) fn skip(&mut self, track_name: &str, position: u64) {
        let (name, track) = parse_track_name(track_name);
        let state = self.by_name.get_mut(name).map(|cursor| cursor.positions.get_mut(track));
        if let Some(state) = state.filter(|state| state.ahead.len() < SKIPPED_RUNS_MAX) {
            state.add((position, position));
        }
    }

    /// Merges an update into a cursor's replica. The identity tells cursors of the same name apart: an update
    /// with a smaller identity is ignored, and one with a greater identity replaces the cursor.
    pub(super) fn merge_replica(&mut self, name: &str, update: &CursorReplica, record: &ReplicaRecord) {
        match self.replica(name).map(|present| present.identity.cmp(&update.identity)) {
            Some(Ordering::Greater) => return,
            Some(Ordering::Less) => self.delete(name),
            Some(Ordering::Equal) | None => {}
        }
        let exported_to = self.exported_to.entry(name.to_owned()).or_default();
        let further = record.tracks_exported_to.iter().map(|(id, position)| (TrackId(*id), *position));
        for (track, position) in further.chain([(TrackId::FIRST, record.exported_to)]) {
            let known = exported_to.entry(track).or_default();
            *known = position.max(*known);
        }
        let replica = self
            .replicas
            .entry(name.to_owned())
            .or_insert_with(|| Arc::new(CursorReplica::empty(update.identity)));
        // Always allocate a new `Arc`, because readers detect a change by comparing pointers.
        let mut merged = CursorReplica::clone(replica);
        merged.merge(update);
        if merged.history != replica.history {
            // The history may have forgotten its oldest filter.
            let is_known = |track: &TrackId| merged.history.tracks().any(|known| known == *track);
            exported_to.retain(|track, _| is_known(track));
            if let Some(cursor) = self.by_name.get_mut(name) {
                cursor.positions.further.retain(|track, _| is_known(track));
            }
        }
        *replica = Arc::new(merged);
        if self.replicas.len() > REPLICAS_MAX
            && let Some((name, _)) = self.replicas.iter().find(|(_, replica)| replica.identity.is_deleted())
        {
            self.delete(&name.clone());
        }
    }

    /// Removes the reason from each parked transaction that is erased, because it may quote the body. Returns
    /// the registers that had such a reason.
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
        let replicas = self
            .replicas
            .iter()
            .map(|(name, replica)| to_replica_record(name, replica, self.exported_to(name)));
        let cursors = self.by_name.iter().map(|(name, cursor)| cursor.to_record(name, None));
        replicas.map(Change::MergeReplica).chain(cursors.map(Change::SaveCursor))
    }
}
