//! Collects the damage that a start, a check or a repair of the store has found, and the transactions that
//! were lost to it. The findings go to the log, the metrics and the report for the administrator.
//!
//! A loss from the outbox may be final, because no other peer is known to hold the transaction.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use roaring::RoaringTreemap;
use sorcha_peer_core::types::TxId;
use sorcha_peer_cursors::delivery::RunSet;

use super::segment_scan::ScannedSegment;
use crate::damaged_copies::{self, Loss};
use crate::folder::Folder;
use crate::index::entry::Row;
use crate::index::table::Table;
use crate::index::table_format::TableRow;
use crate::log::change::{LossRecord, LostId};
use crate::log::name::{FileName, SEGMENT};
use crate::report::{Fault, FaultKind, LISTED_MAX, LostTransaction, describe_lost};
use crate::state::losses::LOST_IDS_MAX;

/// The most faults that are logged. The same limit applies to ranges of lost positions, and to lost ids.
const LOGGED_MAX: usize = 20;
/// The most ids that are noted from damaged segments. The store remembers only [`LOST_IDS_MAX`] lost ids, but
/// a damaged record is no loss if retention had removed its transaction. Guess: twice as many leave room.
const DAMAGED_IDS_MAX: usize = 2 * LOST_IDS_MAX;

/// The paths under which damaged files are kept, so that their data can still be recovered.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct KeptFiles {
    /// The most valuable damaged segment, or the database of an imported store.
    pub(crate) data: Option<PathBuf>,
    /// The journal of that database.
    pub(crate) journal: Option<PathBuf>,
}

#[derive(Default)]
struct SegmentDamage {
    /// The positions of the damaged transactions that are known to be in this segment.
    positions: RoaringTreemap,
    has_read_errors: bool,
}

#[derive(Default)]
pub(crate) struct Findings {
    /// The first [`LISTED_MAX`] faults.
    pub(crate) faults: Vec<Fault>,
    pub(crate) faults_unlisted: u64,
    /// Observations that are unusual, but that a crash may explain.
    pub(crate) notes: Vec<String>,
    pub(crate) lost: RoaringTreemap,
    lost_from_outbox: RoaringTreemap,
    /// The ids of damaged transactions by position, as far as they are known. Retention may have removed some
    /// of them before.
    ids: BTreeMap<u64, TxId>,
    /// Whether an unknown number of transactions may be lost in addition to `lost`.
    pub(crate) more_may_be_lost: bool,
    damaged_segments: BTreeMap<FileName, SegmentDamage>,
    pub(crate) kept: KeptFiles,
    /// Whether to write a new snapshot, because the state differs from what the log says, or a copy of the
    /// last snapshot is missing.
    pub(crate) needs_snapshot: bool,
}

impl Findings {
    pub(crate) fn add_fault(&mut self, kind: FaultKind, message: String) {
        self.needs_snapshot = true;
        if self.faults.len() < LISTED_MAX {
            self.faults.push(Fault { kind, message });
        } else {
            self.faults_unlisted += 1;
        }
    }

    /// Adds a fault that may have cost any number of transactions.
    pub(crate) fn add_unknown_loss(&mut self, kind: FaultKind, message: String) {
        self.more_may_be_lost = true;
        self.add_fault(kind, message);
    }

    /// Adds a fault for each byte range in `damage`, and notes the ids of the scan's incomplete transactions.
    pub(crate) fn add_damage(&mut self, segment: FileName, damage: &[Range<u64>], scanned: &ScannedSegment) {
        for Range { start, end } in damage {
            let file = segment.with_extension(SEGMENT);
            self.add_fault(
                FaultKind::Envelope,
                format!("the {} bytes from byte {start} of {file} are not as they were written", end - start),
            );
            self.damaged_segments.entry(segment).or_default().has_read_errors |=
                !scanned.unreadable_pages.is_empty();
        }
        for row in &scanned.incomplete {
            self.add_id(segment, row);
        }
    }

    /// Reads the ids of damaged transactions from the old table of their segment, as far as that is intact.
    pub(crate) fn add_ids(&mut self, segment: FileName, table: &Table, positions: &RoaringTreemap) {
        for position in positions.iter().take(LOST_IDS_MAX) {
            if let Ok(TableRow { row, .. }) = table.row(table.slots(position, position).start) {
                self.add_id(segment, &row);
            }
        }
    }

    /// Notes that the transaction of this row lies damaged in a segment.
    pub(crate) fn add_id(&mut self, segment: FileName, row: &Row) {
        self.damaged_segments.entry(segment).or_default().positions.insert(row.position);
        if self.ids.len() < DAMAGED_IDS_MAX {
            self.ids.insert(row.position, row.key.id);
        }
    }

    /// Adds a lost transaction that an import could not read, or whose id is known only from a segment's
    /// outline.
    pub(crate) fn add_unreadable(&mut self, position: u64, id: Option<TxId>) {
        self.lost.insert(position);
        if let Some(id) = id
            && self.ids.len() < LOST_IDS_MAX
        {
            self.ids.insert(position, id);
        }
    }

    pub(crate) fn has_damage(&self) -> bool {
        !self.faults.is_empty() || !self.lost.is_empty()
    }

    pub(crate) fn extend(&mut self, later: Self) {
        later.faults.into_iter().for_each(|Fault { kind, message }| self.add_fault(kind, message));
        self.faults_unlisted += later.faults_unlisted;
        self.notes.extend(later.notes);
        self.add_lost(&later.lost, &later.lost_from_outbox);
        self.ids.extend(later.ids);
        self.more_may_be_lost |= later.more_may_be_lost;
        // Only an import keeps a journal, and an import always comes first.
        self.kept.data = self.kept.data.take().or(later.kept.data);
    }

    /// Adds lost positions. `outbox` is the outbox as it was before the loss.
    pub(crate) fn add_lost(&mut self, positions: &RoaringTreemap, outbox: &RoaringTreemap) {
        self.needs_snapshot |= !positions.is_empty();
        self.lost |= positions;
        self.lost_from_outbox |= positions & outbox;
    }

    pub(crate) fn lost_ids(&self) -> impl Iterator<Item = (TxId, u64)> {
        self.ids
            .iter()
            .filter(|(position, _)| self.lost.contains(**position))
            .map(|(position, id)| (*id, *position))
    }

    pub(crate) fn to_loss_record(&self) -> LossRecord {
        LossRecord {
            ids: self.lost_ids().map(LostId::from).collect(),
            is_uncounted: self.more_may_be_lost.then_some(true),
            ..LossRecord::default()
        }
    }

    /// The number of lost transactions, for the metrics. A loss of unknown size counts as at least one, so
    /// that alerts fire.
    pub(crate) fn lost_count(&self) -> u64 {
        self.lost.len().max(self.more_may_be_lost.into())
    }

    pub(crate) fn list_lost(&self) -> Vec<LostTransaction> {
        let describe = |position| {
            let is_only_copy = self.lost_from_outbox.contains(position);
            let holders = if is_only_copy { ", and no other peer is known to hold it" } else { "" };
            let id = self.ids.get(&position).map(TxId::to_string);
            LostTransaction { position, id, message: format!("its record is damaged or missing{holders}") }
        };
        self.lost.iter().take(LISTED_MAX).map(describe).collect()
    }

    /// If transactions were lost, links the damaged segments into the folder `damaged/`, so that their bytes
    /// survive compaction. Not all may be kept, so each is classified by whether it may have an *only copy*:
    /// a lost transaction of the outbox.
    pub(crate) fn keep_damaged_segments(&mut self, folder: &Folder) {
        if self.lost_count() == 0 {
            return;
        }
        let traced =
            self.damaged_segments.values().fold(RoaringTreemap::new(), |all, damage| all | &damage.positions);
        // A lost transaction that cannot be traced to a segment may be in any of them. If its id is unknown
        // too, it may have been the only copy: the record that added it to the outbox may also be lost.
        let may_be_only_copy =
            |position: u64| self.lost_from_outbox.contains(position) || !self.ids.contains_key(&position);
        let only_copy_may_be_anywhere =
            self.more_may_be_lost || (&self.lost - traced).iter().any(may_be_only_copy);
        let classify = |damage: &SegmentDamage| {
            let has_only_copy = !damage.positions.is_disjoint(&self.lost_from_outbox);
            if !has_only_copy && !only_copy_may_be_anywhere {
                Loss::HeldElsewhere
            } else if damage.has_read_errors {
                Loss::UnreadableOnlyCopy
            } else {
                Loss::OnlyCopy
            }
        };
        // Even if every segment may contain an only copy, prefer the segments that are known to contain one.
        let mut segments = Vec::from_iter(&self.damaged_segments);
        segments.sort_by_key(|(_, damage)| damage.positions.is_disjoint(&self.lost_from_outbox));
        let kept = damaged_copies::keep(
            folder,
            segments.iter().map(|(name, damage)| (classify(damage), **name)).collect(),
        );
        if !kept.is_empty() && kept.len() < segments.len() {
            self.notes.push(format!("{} of the {} damaged segments are kept", kept.len(), segments.len()));
        }
        self.kept.data = kept.into_iter().next();
    }

    pub(crate) fn log(&self, folder: &Path) {
        let folder = folder.display();
        let messages = self.faults.iter().map(|fault| &fault.message).take(LOGGED_MAX);
        messages.chain(&self.notes).for_each(|message| tracing::warn!("{folder}: {message}"));
        for LostTransaction { position, id, message } in
            self.list_lost().iter().filter(|lost| lost.id.is_some()).take(LOGGED_MAX)
        {
            tracing::warn!(
                "{folder}: lost transaction {} at position {position}: {message}",
                id.as_deref().unwrap_or_default()
            );
        }
        if self.lost_count() == 0 {
            return;
        }
        let runs: RunSet = self.lost.iter().collect();
        let describe =
            |(from, to): &(u64, u64)| if from == to { from.to_string() } else { format!("{from} to {to}") };
        let mut positions: Vec<String> = runs.iter().take(LOGGED_MAX).map(describe).collect();
        positions.extend((runs.len() > LOGGED_MAX).then(|| "and others".to_owned()));
        let positions =
            if runs.is_empty() { String::new() } else { format!(" (positions {})", positions.join(", ")) };
        let lost = describe_lost(self.lost.len(), self.more_may_be_lost);
        let kept = self
            .kept
            .data
            .as_ref()
            .map_or(String::new(), |kept| format!("; the damaged file is kept as {}", kept.display()));
        tracing::error!(
            "{folder} was damaged and is repaired: it has lost {lost}{positions}, and fetches from other peers what they hold{kept}"
        );
    }
}
