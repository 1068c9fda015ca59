//! Converts a cursor's progress between positions, which are valid only at this peer, and sequence numbers,
//! which are valid at every keeper. The *export* adds the numbers of acknowledged positions to the replica.
//! The *import* acknowledges the positions whose numbers are in the replica.
//!
//! For example, an origin's transaction number 7 lies at position 40 here, and at position 95 at another
//! keeper. When the subscriber acknowledges 40, this peer exports number 7, and the other keeper imports 95.
//!
//! The export must miss no acknowledged position. The import only saves work and corrects the reported lag,
//! because a subscription also checks each delivery against the replica.
//!
//! A *pass* takes every track through the `Stage`s: one step of the export, and then one of the import. The
//! caller starts it with `begin`, reports each finished read or write to `resume`, and calls `advance` until
//! that returns the result.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::sequence::Numbered;

use crate::delivery::{CursorState, Run};
use crate::effects::{Context, ReadPurpose, WritePurpose};
use crate::failover::{
    CursorChange, CursorIdentity, CursorReplica, Replicas, ReplicatedCursor, TrackId, TrackNumbers,
};
use crate::removed_positions::{find_passable, find_passed_numbers};
use crate::storage::{LogData, LogRead};

/// Transactions in one step of an export. Guess: some milliseconds.
const EXPORT_STEP: usize = 16_384;
/// Transactions in one step of an import. The import stops after a full step in which nothing can be
/// acknowledged. Guess: peers receive transactions in nearly the same order.
const IMPORT_STEP: usize = 2_048;
/// Tracks that are converted at the same time, so that their writes share a commit.
const ACTIVE_MAX: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct Pass {
    pub(crate) has_more_to_export: bool,
    pub(crate) has_more_to_import: bool,
    pub(crate) fault: Option<StoreFault>,
}

/// What the last complete import has covered. No import is needed until the replica changes, or the log grows
/// beyond `head`.
#[derive(Debug)]
struct CompleteImport {
    replica: Arc<CursorReplica>,
    head: u64,
}

/// One step of an import, which compares the unacknowledged transactions in `after + 1..=head` with a
/// replica.
#[derive(Debug)]
struct ImportStep {
    replica: Arc<CursorReplica>,
    after: u64,
    head: u64,
}

/// A track that the pass has not begun.
#[derive(Debug)]
struct DueTrack {
    name: Arc<str>,
    track: TrackId,
    imports: bool,
}

/// How far one track has been converted.
#[derive(Debug)]
struct TrackConversion {
    identity: CursorIdentity,
    track: TrackId,
    /// The positions whose numbers are in the replica.
    exported: CursorState,
    imported: Option<CompleteImport>,
    /// The position after which the import in progress continues; 0 if none is in progress.
    import_after: u64,
    /// Whether this pass imports.
    imports: bool,
}

/// The read or write that the conversion of a track waits for.
#[derive(Debug)]
enum Stage {
    /// Reads the numbers of these newly acknowledged positions.
    ExportRead(Vec<Run>),
    /// Writes the numbers. The value is what counts as exported once the write is durable.
    ExportWrite(CursorState),
    /// Reads the numbers of the transactions of this step.
    ImportRead(ImportStep),
    /// Writes the positions that the import has acknowledged.
    ImportWrite,
}

#[derive(Debug, Default)]
pub(crate) struct Translation {
    tracks: BTreeMap<(Arc<str>, TrackId), TrackConversion>,
    due: VecDeque<DueTrack>,
    /// The tracks that wait for a read or a write.
    active: BTreeMap<(Arc<str>, TrackId), Stage>,
    /// The result so far of the pass in progress.
    pass: Option<Pass>,
}

impl Translation {
    pub(crate) fn is_running(&self) -> bool {
        self.pass.is_some()
    }

    /// Begins a pass; the previous one must have ended. `imports` says for each cursor's name whether the
    /// pass also imports.
    pub(crate) fn begin(&mut self, replicas: &Replicas, imports: impl Fn(&str) -> bool) {
        self.tracks.retain(|(name, track), known| {
            replicas.get(&**name).is_some_and(|replica| {
                replica.identity == known.identity && replica.history.tracks().any(|other| other == *track)
            })
        });
        self.due.clear();
        for (name, replica) in replicas {
            let imports = imports(name);
            let name: Arc<str> = name.as_str().into();
            // The track `START` has the transactions before the cursor's start. It has nothing to import if
            // the cursor starts at the earliest transaction, for which `started_unix_ms` is 0.
            let has_progress = |track| track != TrackId::START || replica.identity.started_unix_ms > 0;
            self.due.extend(replica.history.tracks().map(|track| DueTrack {
                name: Arc::clone(&name),
                track,
                imports: imports && has_progress(track),
            }));
        }
        self.pass = Some(Pass::default());
    }

    /// Begins to convert further tracks, up to `ACTIVE_MAX` at a time. Returns the result of the pass when
    /// it has ended.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>) -> Option<Pass> {
        while self.active.len() < ACTIVE_MAX
            && let Some(DueTrack { name, track, imports }) = self.due.pop_front()
        {
            let Some(cursor) = cx.store.replicated_cursor(&name) else { continue };
            let conversion = self
                .tracks
                .entry((Arc::clone(&name), track))
                .or_insert_with(|| TrackConversion::new(&cursor, track));
            if conversion.identity != cursor.replica.identity {
                *conversion = TrackConversion::new(&cursor, track);
            }
            conversion.imports = imports;
            let stage = conversion
                .begin_export(cx, &name, &cursor.positions.get(track))
                .or_else(|| conversion.begin_import(cx, &name));
            self.active.extend(stage.map(|stage| ((name, track), stage)));
        }
        self.pass.take_if(|_| self.active.is_empty())
    }

    /// Continues with a track whose operation has ended. `result` is `Ok(Some(..))` for a read, and
    /// `Ok(None)` for a write.
    pub(crate) fn resume(
        &mut self,
        cx: &mut Context<'_>,
        name: Arc<str>,
        track: TrackId,
        result: Result<Option<LogData>, StoreFault>,
    ) {
        let key = (Arc::clone(&name), track);
        let stage = self.active.remove(&key).expect("an active track waits for the operation");
        let conversion = self.tracks.get_mut(&key).expect("an active track has a conversion");
        let pass = self.pass.as_mut().expect("a pass ends only when all its operations have");
        let numbers = match result {
            Ok(data) => data.map_or_default(LogData::into_numbers),
            Err(fault) => {
                conversion.imported = None;
                conversion.import_after = 0;
                pass.fault = Some(fault);
                return;
            }
        };
        let next = match stage {
            Stage::ExportRead(runs) => {
                pass.has_more_to_export |= numbers.len() == EXPORT_STEP;
                Some(conversion.export(cx, &name, &runs, numbers))
            }
            Stage::ExportWrite(exported) => {
                conversion.exported = exported;
                conversion.begin_import(cx, &name)
            }
            Stage::ImportRead(step) => {
                let stage = conversion.import(cx, &name, step, &numbers);
                pass.has_more_to_import |= conversion.import_after > 0;
                stage
            }
            Stage::ImportWrite => None,
        };
        self.active.extend(next.map(|stage| ((name, track), stage)));
    }
}

impl TrackConversion {
    fn new(cursor: &ReplicatedCursor, track: TrackId) -> Self {
        let exported = CursorState::at(cursor.exported_to.get(&track).copied().unwrap_or(0));
        let identity = cursor.replica.identity;
        Self { identity, track, exported, imported: None, import_after: 0, imports: false }
    }

    /// Requests the numbers of the acknowledged positions that are not exported yet. `None` if there are
    /// none.
    fn begin_export(&self, cx: &mut Context<'_>, name: &Arc<str>, state: &CursorState) -> Option<Stage> {
        let acknowledged = [(1, state.position)].into_iter().chain(state.ahead.iter().copied());
        let runs: Vec<Run> = acknowledged.flat_map(|run| self.exported.lacks(run)).collect();
        if runs.is_empty() {
            return None;
        }
        cx.read(
            name,
            LogRead::Numbers { runs: runs.clone(), limit: EXPORT_STEP },
            ReadPurpose::Translation(self.track),
        );
        Some(Stage::ExportRead(runs))
    }

    /// Writes the numbers that were read for `runs` to the replica.
    fn export(&self, cx: &mut Context<'_>, name: &Arc<str>, runs: &[Run], numbers: Vec<Numbered>) -> Stage {
        // A read that has reached its limit covers the runs only up to its last transaction.
        let stopped_at = numbers.get(EXPORT_STEP - 1).map_or(u64::MAX, |last| last.position);
        let mut exported = self.exported.clone();
        for &(from, to) in runs {
            exported.add((from, to.min(stopped_at)));
        }
        let mut update = CursorReplica::empty(self.identity);
        let mut passed =
            TrackNumbers { acknowledged: numbers.into_iter().collect(), ..TrackNumbers::default() };
        if let Some(replica) = cx.store.replica(name).filter(|replica| replica.identity == self.identity) {
            // The cursor may also have passed transactions that retention has removed.
            passed.missed = find_passed_numbers(cx.store, &replica, self.track, &exported, runs);
            // A filter may name a private register that was created after the subscription began. Add its id
            // to the filters in `history`, because other keepers ignore its numbers until they have that id.
            let mut history = replica.history.clone();
            history.identify_private_registers(|register| cx.store.private_id(register));
            if history != replica.history {
                update.history = history;
            }
        }
        update.add_numbers(self.track, &passed);
        let change = CursorChange { track: self.track, exported_to: exported.position, ..update.into() };
        cx.write(name, change.into(), WritePurpose::Translation(self.track));
        Stage::ExportWrite(exported)
    }

    /// Requests the numbers of the next unacknowledged transactions. `None` if this pass does not import, the
    /// cursor was replaced, or nothing has changed since the last import.
    fn begin_import(&self, cx: &mut Context<'_>, name: &Arc<str>) -> Option<Stage> {
        if !self.imports {
            return None;
        }
        let cursor = cx.store.replicated_cursor(name);
        let ReplicatedCursor { replica, positions, .. } =
            cursor.filter(|cursor| cursor.replica.identity == self.identity)?;
        let head = cx.store.head();
        // The replica changes with each acknowledgement, but only in its current track.
        let is_unchanged = |last: &Arc<CursorReplica>| {
            Arc::ptr_eq(last, &replica)
                || self.track != replica.history.current_track()
                    && last.numbers(self.track) == replica.numbers(self.track)
        };
        if self.imported.as_ref().is_some_and(|last| head <= last.head && is_unchanged(&last.replica)) {
            return None;
        }
        let state = positions.get(self.track);
        let after = state.position.max(self.import_after);
        cx.read(
            name,
            LogRead::Numbers { runs: state.lacks((after + 1, head)), limit: IMPORT_STEP },
            ReadPurpose::Translation(self.track),
        );
        Some(Stage::ImportRead(ImportStep { replica, after, head }))
    }

    /// Acknowledges the positions that the replica covers. `None` if there are none, so that nothing is
    /// written.
    fn import(
        &mut self,
        cx: &mut Context<'_>,
        name: &Arc<str>,
        step: ImportStep,
        numbers: &[Numbered],
    ) -> Option<Stage> {
        let ImportStep { replica, after, head } = step;
        // `None` unless the step is full, which means that the read has reached its limit.
        let step_end = numbers.get(IMPORT_STEP - 1).map(|last| last.position);
        let mut runs =
            find_passable(cx.store, &replica, self.track, after, step_end.unwrap_or(head), numbers);
        // Drop the runs that are acknowledged here already.
        if let Some(cursor) = cx.store.replicated_cursor(name) {
            let state = cursor.positions.get(self.track);
            runs = runs.iter().copied().filter(|run| !state.lacks(*run).is_empty()).collect();
        }
        let continue_after = step_end.filter(|_| !runs.is_empty());
        // A full step has not reached the end of the log, so new transactions cannot change its result.
        let head = if numbers.len() == IMPORT_STEP { u64::MAX } else { head };
        // An import of several steps is not remembered as complete, because the replica may have changed
        // since its earlier steps.
        let is_only_step = self.import_after == 0 && continue_after.is_none();
        self.imported = is_only_step.then_some(CompleteImport { replica, head });
        self.import_after = continue_after.unwrap_or(0);
        if runs.is_empty() {
            return None;
        }
        // The store adds these runs to what the cursor has acknowledged, so position 0 takes nothing back.
        let positions = CursorState { position: 0, ahead: runs };
        let change =
            CursorChange { track: self.track, positions, ..CursorReplica::empty(self.identity).into() };
        cx.write(name, change.into(), WritePurpose::Translation(self.track));
        Some(Stage::ImportWrite)
    }
}
