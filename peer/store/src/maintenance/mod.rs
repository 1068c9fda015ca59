//! The store's maintenance thread. It does the work that would take too long for the writer. It writes
//! snapshots and indices, frees space (`compaction`), repairs files in which a read has met damage
//! (`repair`), and restores files that another program has deleted (`file_watch`). One round of this work is
//! a *pass*.
//!
//! It writes two kinds of index, the tables and the lookup. The lookup is written in sorted batches, called
//! *runs*, which are later merged with each other.
//!
//! The process may be killed at any moment. A new file therefore gets its final name only when it is
//! complete, and the files that it replaces are deleted afterwards.

mod compaction;
mod file_watch;
mod install;
mod repair;
mod rewrite;
mod split;
mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use self::compaction::Compactor;
use self::file_watch::FileWatch;
use self::install::install;
use self::repair::Repairer;
use crate::error::{StoreError, Suspect};
use crate::index::entry::Entries;
use crate::index::table::{SegmentFacts, Table};
use crate::log::name::{FileName, OUTLINE, SEGMENT};
use crate::room::Purpose;
use crate::shared::Shared;
use crate::state::snapshot::Snapshot;
use crate::tasks::Requests;

/// Time between two passes while nothing is due sooner (guess). Passes are needed even in an idle store,
/// because no record is written when an idempotency key expires.
const IDLE_INTERVAL: Duration = Duration::from_secs(600);
/// Pause after a failed pass. Guess: short, so that the thread soon notices when a full disk has room again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// After this many consecutive passes that meet damage, the thread pauses, so that it does not spin on a disk
/// that fails every read. Guess.
const REPAIRS_IN_A_ROW_MAX: usize = 16;
/// A table takes at least this many bytes for each transaction and each idempotency key.
const TABLE_ENTRY_BYTES_MIN: u64 = 64;

pub(crate) struct Maintenance {
    shared: Arc<Shared>,
    /// The segments before this one are covered by a snapshot, and may be rewritten.
    snapshot_segment: u64,
    /// The snapshot that the thread was asked to write and has not written yet.
    snapshot: Option<Snapshot>,
    /// The files in which a read has met damage, and which the next pass repairs.
    suspects: BTreeSet<Suspect>,
    compactor: Compactor,
    repairer: Repairer,
    file_watch: FileWatch,
    /// The segments before this one have no outline any more.
    first_outline: u64,
    /// The number of the last request that the thread has taken. A different number means a new request.
    last_request: u64,
    /// The number of the segment that was open when `update_lookup` last succeeded.
    lookup_checked_at: u64,
}

impl Maintenance {
    pub(crate) fn new(shared: Arc<Shared>, snapshot_segment: u64) -> Self {
        let suspects = BTreeSet::new();
        let compactor = Compactor::default();
        let lookup_checked_at = shared.contents.lock().open_segment.name.number;
        let repairer = Repairer::default();
        let file_watch = FileWatch::new(&shared);
        Self {
            shared,
            snapshot_segment,
            snapshot: None,
            suspects,
            compactor,
            repairer,
            file_watch,
            first_outline: 0,
            last_request: 0,
            lookup_checked_at,
        }
    }

    /// Runs until the store is closed.
    pub(crate) fn run(mut self) {
        let mut next_pass = Instant::now() + IDLE_INTERVAL;
        let mut has_failed = false;
        let mut damage_in_a_row = 0;
        loop {
            let requests = self.watch_files_until(next_pass);
            self.snapshot = requests.snapshot.or(self.snapshot.take());
            if self.shared.tasks.is_closed() {
                // This is the last chance to restore a deleted file: its bytes are gone once it is closed.
                self.file_watch.check(&self.shared, self.snapshot_segment);
                // A final snapshot leaves less of the log for the next start to replay.
                return drop(self.write_snapshot());
            }
            self.suspects.extend(requests.suspects);
            self.compactor.compacts_all |= requests.compacts_all;
            let result = self.pass();
            self.publish_warning();
            self.shared.measure_size();
            let fault = match result {
                Ok(due) => {
                    has_failed = false;
                    damage_in_a_row = 0;
                    next_pass = due.unwrap_or_else(|| Instant::now() + IDLE_INTERVAL);
                    // If more work is due at once, the callers keep waiting for a later pass.
                    if next_pass > Instant::now() {
                        self.shared.tasks.answer(requests.number, None);
                    }
                    continue;
                }
                // The pass has met damage: repair that file at once, without reporting a failure.
                Err(StoreError::Damaged { suspect, .. })
                    if damage_in_a_row < REPAIRS_IN_A_ROW_MAX && !self.repairer.is_postponed(suspect) =>
                {
                    self.suspects.insert(suspect);
                    damage_in_a_row += 1;
                    next_pass = Instant::now();
                    continue;
                }
                Err(error) => error.to_fault(),
            };
            *self.shared.counters.compaction_obstacle.lock() = Some(fault.to_string());
            // Log only the first of consecutive failures.
            if !has_failed && !self.shared.tasks.is_closed() {
                tracing::warn!(error = %fault, "the store could not index or compact its log: trying again");
            }
            has_failed = true;
            self.compactor.compacts_all = false;
            damage_in_a_row = 0;
            next_pass = Instant::now() + RETRY_INTERVAL;
            self.shared.tasks.answer(requests.number, Some(fault));
        }
    }

    /// Waits until a pass is requested or due, or the store is closed, and returns the requests. Meanwhile it
    /// periodically checks for deleted and truncated files.
    fn watch_files_until(&mut self, next_pass: Instant) -> Requests {
        loop {
            let mut requests = self.shared.tasks.take(next_pass.min(self.file_watch.next_check));
            let is_closed = self.shared.tasks.is_closed();
            let is_asked = self.last_request != requests.number;
            self.last_request = requests.number;
            if requests.checks_files || self.file_watch.next_check <= Instant::now() {
                requests.suspects.extend(self.file_watch.check(&self.shared, self.snapshot_segment));
                requests.suspects.extend(self.repairer.postponed());
                self.publish_warning();
            }
            if is_asked || is_closed || !requests.suspects.is_empty() || next_pass <= Instant::now() {
                return requests;
            }
        }
    }

    fn publish_warning(&self) {
        let warnings: Vec<String> =
            self.repairer.warning().into_iter().chain(self.file_watch.warning()).collect();
        self.shared.damage.set_warning(warnings.join("; "));
    }

    /// Does the work that is due, but at most one compaction. Returns the time at which more work is due, if
    /// any.
    fn pass(&mut self) -> Result<Option<Instant>, StoreError> {
        while let Some(suspect) = self.suspects.pop_first() {
            self.repairer.repair(&self.shared, suspect)?;
        }
        repair::recount_private_totals(&self.shared)?;
        // On a full disk these writes fail, and only compaction can make room. Their errors are therefore
        // returned after the compaction step.
        let snapshot_result = self.write_snapshot();
        let index_result = if snapshot_result.is_ok() {
            self.write_tables().and_then(|()| self.update_lookup())
        } else {
            Ok(())
        };
        let index_result = self.remove_outlines().and(self.shrink_lookup()).and(index_result);
        let may_seal = self.snapshot.is_none();
        let compaction_result = self.compactor.step(&self.shared, self.snapshot_segment, may_seal);
        snapshot_result?;
        let waits_for_room = match index_result {
            Err(error) if !error.is_lack_of_room() => return Err(error),
            Err(_) => true,
            Ok(()) => self.shared.counters.compaction_obstacle.lock().is_some(),
        };
        let compaction_due = compaction_result?;
        let retry_due = waits_for_room.then(|| Instant::now() + RETRY_INTERVAL);
        Ok([compaction_due, retry_due].into_iter().flatten().min())
    }

    fn write_snapshot(&mut self) -> Result<(), StoreError> {
        if let Some(snapshot) = &self.snapshot {
            snapshot.write(&self.shared.folder)?;
            self.snapshot_segment = snapshot.segment.number;
        }
        self.snapshot = None;
        Ok(())
    }

    /// Writes the tables of the sealed segments whose index is still only in memory. A segment that was just
    /// sealed has only `entries`, from which its table is built. Any other has a table, perhaps unwritten.
    fn write_tables(&self) -> Result<(), StoreError> {
        let (view, open) = self.shared.view_and_open_segment();
        let segments = view.parts().chunk_by(|one, next| one.segment.name == next.segment.name);
        for parts in segments.filter(|parts| parts[0].segment.name != open) {
            let name = parts[0].segment.name;
            let table = if parts[0].entries().is_some() {
                // Check for room first, to avoid building a table that cannot be written.
                let entries: u64 = parts.iter().map(|part| part.held.len() + part.key_count()).sum();
                self.shared.folder.room.check(Purpose::Index, entries * TABLE_ENTRY_BYTES_MIN)?;
                let bytes = self.shared.folder.length(&name.with_extension(SEGMENT))?;
                let entries = Entries::join(parts.iter().filter_map(|part| part.entries()));
                // If another program has truncated the segment, the table must still state the full length.
                // Otherwise the segment would appear complete.
                let ends = entries.transactions.iter().map(|entry| u64::from(entry.row.extent.end()));
                let bytes = ends.fold(bytes, u64::max);
                let facts = SegmentFacts { bytes, is_damaged: false, substitutes: BTreeMap::new() };
                Table::build(&entries, facts).write(&self.shared.folder, name)?
            } else if parts[0].table().is_written() {
                continue;
            } else {
                parts[0].table().write(&self.shared.folder, name)?
            };
            install(&self.shared, &[name], Some((name, table)), |_, _, _| ())?;
        }
        Ok(())
    }

    /// Removes the outlines that a snapshot has replaced, even if there was no room for their tables.
    fn remove_outlines(&mut self) -> Result<(), StoreError> {
        if self.first_outline < self.snapshot_segment {
            let is_replaced = |file: &&String| {
                FileName::parse(file, OUTLINE).is_some_and(|name| name.number < self.snapshot_segment)
            };
            self.shared
                .folder
                .list()?
                .keys()
                .filter(is_replaced)
                .try_for_each(|file| self.shared.folder.remove(file))?;
            self.first_outline = self.snapshot_segment;
        }
        Ok(())
    }

    /// After a segment was sealed, writes the lookup's in-memory entries as a run if there are enough of
    /// them, and does one step of merging.
    fn update_lookup(&mut self) -> Result<(), StoreError> {
        let lookup = self.shared.lookup();
        let (_, open) = self.shared.view_and_open_segment();
        if open.number > self.lookup_checked_at && lookup.recent_len() >= self.shared.limits.run_entries {
            let needed = self.shared.needed_in_lookup();
            lookup.write_run(open.number - 1, &needed)?;
            self.lookup_checked_at = open.number;
            lookup.merge_step(needed)?;
        }
        self.lookup_checked_at = open.number;
        Ok(())
    }

    /// Merges the whole lookup if most of its entries are stale, that is, belong to removed transactions or
    /// expired keys. While no new runs are written, nothing else drops these entries.
    fn shrink_lookup(&self) -> Result<(), StoreError> {
        let lookup = self.shared.lookup();
        let view = self.shared.view();
        let live_entries: u64 =
            view.parts().iter().map(|part| part.held.len() + part.set_aside.len() + part.key_count()).sum();
        let run_entries = self.shared.limits.run_entries as u64;
        // Tolerate twice as many stale entries as live ones, or only as many on a nearly full disk. The added
        // runs keep a small lookup from being merged often.
        let stale_entries_max = if self.shared.folder.room.is_nearly_full() {
            live_entries + run_entries / 2
        } else {
            2 * live_entries + 16 * run_entries
        };
        if lookup.tree_len() > live_entries + stale_entries_max {
            lookup.merge_all(self.shared.needed_in_lookup(), live_entries)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
