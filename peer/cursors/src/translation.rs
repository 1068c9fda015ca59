//! Converts between the positions of a cursor at this peer and the sequence numbers in its replica.
//!
//! The *export* adds the numbers of acknowledged positions, and must miss none. The *import* acknowledges the positions of numbers that
//! other keepers have sent. It only saves work and corrects the lag: a subscription checks each delivery against the replica too.
//!
//! A *pass* takes one step of each for every cursor.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use sorcha_peer_core::delivery::{CursorState, Run};
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::failover::{
    CursorChange, CursorIdentity, CursorReplica, Numbered, Replicas, ReplicatedCursor,
};

use crate::effects::{Context, ReadPurpose, WritePurpose};
use crate::removed_positions::{find_passable, find_passed_numbers};
use crate::storage::{LogData, LogRead};

/// Transactions in one step of an export. Guess: some milliseconds.
const EXPORT_STEP: usize = 16_384;
/// An import stops after so many transactions in a row that are not acknowledged. Guess: peers receive in nearly the same order.
const IMPORT_STEP: usize = 2_048;
/// Cursors that are converted at the same time, so that their writes share a commit.
const ACTIVE_MAX: usize = 16;

/// The result of a pass.
#[derive(Debug, Default)]
pub(crate) struct Pass {
    pub(crate) has_more_to_export: bool,
    pub(crate) has_more_to_import: bool,
    pub(crate) fault: Option<StoreFault>,
}

/// How far one cursor has been converted.
#[derive(Debug)]
struct Converted {
    identity: CursorIdentity,
    exported: CursorState,
    /// The replica when an import last ended, and the last position that could change its result.
    imported: Option<(Arc<CursorReplica>, u64)>,
    /// Where the import in progress continues.
    import_after: u64,
    /// Whether this pass imports.
    imports: bool,
}

/// What a cursor waits for.
#[derive(Debug)]
enum Stage {
    ExportRead(Vec<Run>),
    /// With what is exported once the write is durable.
    ExportWrite(CursorState),
    ImportRead {
        replica: Arc<CursorReplica>,
        after: u64,
        head: u64,
    },
    ImportWrite,
}

/// The state of all cursors.
#[derive(Debug, Default)]
pub(crate) struct Translation {
    cursors: BTreeMap<Arc<str>, Converted>,
    /// The cursors that the pass has not begun, each with whether it imports.
    due: VecDeque<(Arc<str>, bool)>,
    active: BTreeMap<Arc<str>, Stage>,
    pass: Option<Pass>,
}

impl Translation {
    pub(crate) fn is_running(&self) -> bool {
        self.pass.is_some()
    }

    /// Begins a pass. The last one must have ended.
    pub(crate) fn begin(&mut self, replicas: &Replicas, imports: impl Fn(&str) -> bool) {
        self.cursors
            .retain(|name, known| replicas.get(&**name).is_some_and(|it| it.identity == known.identity));
        self.due = replicas.keys().map(|name| (name.as_str().into(), imports(name))).collect();
        self.pass = Some(Pass::default());
    }

    /// Begins further cursors. Returns the result of the pass when it has ended.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>) -> Option<Pass> {
        while self.active.len() < ACTIVE_MAX
            && let Some((name, imports)) = self.due.pop_front()
        {
            let Some(cursor) = cx.store.replicated_cursor(&name) else { continue };
            let converted = self.cursors.entry(Arc::clone(&name)).or_insert_with(|| Converted::new(&cursor));
            if converted.identity != cursor.replica.identity {
                *converted = Converted::new(&cursor);
            }
            converted.imports = imports;
            let stage = converted
                .begin_export(cx, &name, &cursor.state)
                .or_else(|| converted.begin_import(cx, &name));
            self.active.extend(stage.map(|stage| (name, stage)));
        }
        self.pass.take_if(|_| self.active.is_empty())
    }

    /// Takes the result of a cursor's read, or with `None` that of its write.
    pub(crate) fn resume(
        &mut self,
        cx: &mut Context<'_>,
        name: Arc<str>,
        result: Result<Option<LogData>, StoreFault>,
    ) {
        let (Some(stage), Some(converted), Some(pass)) =
            (self.active.remove(&name), self.cursors.get_mut(&name), &mut self.pass)
        else {
            panic!("a pass ends only when all its operations have");
        };
        let numbers = match result {
            Ok(data) => data.map(LogData::into_numbers).unwrap_or_default(),
            Err(fault) => {
                converted.imported = None;
                converted.import_after = 0;
                pass.fault = Some(fault);
                return;
            }
        };
        let next = match stage {
            Stage::ExportRead(runs) => {
                pass.has_more_to_export |= numbers.len() == EXPORT_STEP;
                Some(converted.export(cx, &name, &runs, numbers))
            }
            Stage::ExportWrite(exported) => {
                converted.exported = exported;
                converted.begin_import(cx, &name)
            }
            Stage::ImportRead { replica, after, head } => {
                let stage = converted.import(cx, &name, replica, (after, head), &numbers);
                pass.has_more_to_import |= converted.import_after > 0;
                stage
            }
            Stage::ImportWrite => None,
        };
        self.active.extend(next.map(|stage| (name, stage)));
    }
}

impl Converted {
    fn new(cursor: &ReplicatedCursor) -> Self {
        let exported = CursorState { position: cursor.exported_to, ahead: Vec::new() };
        Self { identity: cursor.replica.identity, exported, imported: None, import_after: 0, imports: false }
    }

    fn begin_export(&self, cx: &mut Context<'_>, name: &Arc<str>, state: &CursorState) -> Option<Stage> {
        let acknowledged = [(1, state.position)].into_iter().chain(state.ahead.iter().copied());
        let runs: Vec<Run> = acknowledged.flat_map(|run| self.exported.lacks(run)).collect();
        if runs.is_empty() {
            return None;
        }
        cx.read(name, LogRead::Numbers { runs: runs.clone(), limit: EXPORT_STEP }, ReadPurpose::Translation);
        Some(Stage::ExportRead(runs))
    }

    fn export(&self, cx: &mut Context<'_>, name: &Arc<str>, runs: &[Run], numbers: Vec<Numbered>) -> Stage {
        let stopped_at = numbers.get(EXPORT_STEP - 1).map_or(u64::MAX, |last| last.position);
        let mut exported = self.exported.clone();
        for &(from, to) in runs {
            exported.add((from, to.min(stopped_at)));
        }
        let mut update = CursorReplica {
            acknowledged: numbers.into_iter().collect(),
            ..CursorReplica::empty(self.identity)
        };
        if let Some(replica) = cx.store.replica(name) {
            update.missed = find_passed_numbers(cx.store, &replica, &exported, runs);
        }
        let change = CursorChange { exported_to: exported.position, ..update.into() };
        cx.write(name, change.into(), WritePurpose::Translation);
        Stage::ExportWrite(exported)
    }

    fn begin_import(&self, cx: &mut Context<'_>, name: &Arc<str>) -> Option<Stage> {
        let cursor = self.imports.then(|| cx.store.replicated_cursor(name)).flatten();
        let ReplicatedCursor { replica, state, .. } =
            cursor.filter(|it| it.replica.identity == self.identity)?;
        let head = cx.store.head();
        if self
            .imported
            .as_ref()
            .is_some_and(|(last, last_head)| Arc::ptr_eq(last, &replica) && head <= *last_head)
        {
            return None;
        }
        let after = state.position.max(self.import_after);
        cx.read(
            name,
            LogRead::Numbers { runs: state.lacks((after + 1, head)), limit: IMPORT_STEP },
            ReadPurpose::Translation,
        );
        Some(Stage::ImportRead { replica, after, head })
    }

    fn import(
        &mut self,
        cx: &mut Context<'_>,
        name: &Arc<str>,
        replica: Arc<CursorReplica>,
        (after, head): (u64, u64),
        numbers: &[Numbered],
    ) -> Option<Stage> {
        let step_end = numbers.get(IMPORT_STEP - 1).map(|last| last.position);
        let mut runs = find_passable(cx.store, &replica, (after, step_end.unwrap_or(head)), numbers);
        if let Some(cursor) = cx.store.replicated_cursor(name) {
            runs.retain(|run| !cursor.state.lacks(*run).is_empty());
        }
        let stopped_at = step_end.filter(|_| !runs.is_empty());
        let head = if numbers.len() == IMPORT_STEP { u64::MAX } else { head };
        // After several steps, the replica may have changed for the earlier ones.
        self.imported = (self.import_after == 0 && stopped_at.is_none()).then_some((replica, head));
        self.import_after = stopped_at.unwrap_or(0);
        if runs.is_empty() {
            return None;
        }
        let positions = CursorState { position: 0, ahead: runs };
        let change = CursorChange { positions, ..CursorReplica::empty(self.identity).into() };
        cx.write(name, change.into(), WritePurpose::Translation);
        Some(Stage::ImportWrite)
    }
}
