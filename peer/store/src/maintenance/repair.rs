//! Repairs the files in which a read of the running store has met damage. A damaged segment is scanned and
//! gets a new table, which omits the damaged transactions. A damaged lookup is rebuilt from the tables.
//!
//! A disk's read error may be temporary. The repair of a segment with unreadable pages is therefore postponed
//! until each of those pages has failed in every scan for minutes. Meanwhile, only reads of those pages fail.
//! After the repair, the omitted transactions count as lost, and the peer requests them from other peers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use sorcha_peer_core::event::StoreFault;

use super::install::install;
use crate::error::{StoreError, Suspect, is_unreadable};
use crate::index::open_totals::OpenTotalsCache;
use crate::index::private_totals::PrivateTotals;
use crate::log::name::{FileName, SEGMENT};
use crate::operation::WriteOperation;
use crate::recovery::findings::Findings;
use crate::recovery::listing::LOOKUP_PREFIX;
use crate::recovery::lookup::{catch_up, path_of};
use crate::recovery::segment_scan::{ScannedSegment, scan_segment};
use crate::report::FaultKind;
use crate::shared::Shared;

/// How often a segment with unreadable pages is scanned within `Limits::read_patience`: once every 5 s.
const SCANS_PER_PATIENCE: u32 = 36;

/// A segment that the disk could not read in full.
struct PostponedRepair {
    next_scan: Instant,
    /// For each unreadable page, by offset: since when it has failed in every scan.
    failing_since: BTreeMap<u64, Instant>,
}

#[derive(Default)]
pub(super) struct Repairer {
    postponed: BTreeMap<FileName, PostponedRepair>,
}

impl Repairer {
    /// Repairs the suspect files, or postpones the repair. If the writer is still appending to the suspect
    /// segment, that segment is sealed first.
    pub(super) fn repair(&mut self, shared: &Shared, suspect: Suspect) -> Result<(), StoreError> {
        let Suspect::Segment(number) = suspect else { return rebuild_lookup(shared) };
        if shared.view_and_open_segment().1.number == number {
            shared.write(WriteOperation::Seal)?;
        }
        let mut names: Vec<FileName> = shared.view().parts().iter().map(|part| part.segment.name).collect();
        names.dedup();
        self.postponed.retain(|name, _| names.contains(name));
        for name in names.into_iter().filter(|name| name.number == number) {
            if let Some(scanned) = self.scan(shared, name)? {
                repair_segment(shared, name, &scanned)?;
            }
        }
        if !self.is_postponed(suspect) {
            // Wake the readers that wait for this repair. They retry even if the segment is gone by now.
            shared.tasks.next_generation();
        }
        Ok(())
    }

    /// Scans a segment. Returns `None` if its repair is postponed, because the disk fails to read pages and
    /// that failure is not yet known to be permanent.
    fn scan(&mut self, shared: &Shared, name: FileName) -> Result<Option<ScannedSegment>, StoreError> {
        let now = Instant::now();
        let patience = shared.limits.read_patience;
        let file = name.with_extension(SEGMENT);
        if self.postponed.get(&name).is_some_and(|postponed| now < postponed.next_scan) {
            return Ok(None);
        }
        let scanned = match scan_segment(&shared.folder, name, shared.folder.length(&file)?, |_| ()) {
            // If nothing of the file can be read, keep postponing: a whole file is never written off as lost.
            Err(StoreError::Io { error, .. }) if is_unreadable(&error) => None,
            scanned => Some(scanned?),
        };
        let last_attempt = self.postponed.remove(&name);
        let first_failed_at = |page| {
            last_attempt
                .as_ref()
                .and_then(|postponed| postponed.failing_since.get(page))
                .map_or(now, |since| *since)
        };
        let pages = scanned.iter().flat_map(|scanned| &scanned.unreadable_pages);
        let failing_since: BTreeMap<u64, Instant> =
            pages.map(|page| (*page, first_failed_at(page))).collect();
        let is_permanent = || {
            failing_since.values().all(|since| now - *since >= patience) && probe_disk_accepts_writes(shared)
        };
        if scanned.is_some() && (failing_since.is_empty() || is_permanent()) {
            return Ok(scanned);
        }
        if last_attempt.is_none() {
            tracing::warn!("{}", describe_unreadable(name));
        }
        let next_scan = Instant::now() + patience / SCANS_PER_PATIENCE;
        self.postponed.insert(name, PostponedRepair { next_scan, failing_since });
        Ok(None)
    }

    pub(super) fn is_postponed(&self, suspect: Suspect) -> bool {
        self.postponed().any(|postponed| postponed == suspect)
    }

    pub(super) fn postponed(&self) -> impl Iterator<Item = Suspect> {
        self.postponed.keys().map(|name| Suspect::Segment(name.number))
    }

    pub(super) fn warning(&self) -> Option<String> {
        self.postponed.keys().next().copied().map(describe_unreadable)
    }
}

fn describe_unreadable(name: FileName) -> String {
    format!(
        "the disk fails to read segment {} of the store, and the peer keeps trying: check the disk",
        name.number
    )
}

/// Tests whether the disk accepts writes, by sealing the open segment. If writes fail too, the whole volume
/// is unavailable and no page counts as lost, however long that lasts. The pages that can still be read then
/// come from the system's cache.
fn probe_disk_accepts_writes(shared: &Shared) -> bool {
    !matches!(shared.write(WriteOperation::Seal), Err(StoreError::Refused(StoreFault::Failed(_))))
}

/// Replaces the segment's table with one built from the scan, and records the transactions that are lost.
fn repair_segment(shared: &Shared, name: FileName, scanned: &ScannedSegment) -> Result<(), StoreError> {
    let folder = &shared.folder;
    let mut findings = Findings::default();
    findings.add_damage(name, &scanned.damage, scanned);
    if findings.faults.is_empty() {
        let message =
            format!("a read of segment {} or its table has failed: the table is rebuilt", name.number);
        findings.add_fault(FaultKind::Index, message);
    }
    // The old table knows the ids of the lost transactions, so it is read before the new one takes its name.
    let table = scanned.build_table();
    let view = shared.view();
    for position in view.kept_in(&[name]).into_all() - &table.positions {
        if let Some(Ok(row)) = view.part_at(position).map(|part| part.row(position)) {
            findings.add_id(name, &row);
        }
    }
    let table = table.write(folder, name).unwrap_or(table);
    install(shared, &[name], Some((name, table)), |contents, old_view, lost| {
        // The totals of the registers may include lost transactions, so they must be counted again.
        contents.open_totals = OpenTotalsCache::Empty;
        contents.is_private_stale |=
            !lost.is_empty() && old_view.parts_of(&[name]).any(|part| part.totals.private_bytes > 0);
        findings.add_lost(&lost, &contents.state.outbox);
        // Make readers wait at the lost positions, so that the transactions can return there.
        shared.damage.reserve(&(&lost & &contents.state.positions.held));
        contents.state.lose(&lost);
        contents.state.losses.add_ids(findings.lost_ids());
        // Ask other peers for the lost transactions.
        shared.damage.note_lost(findings.lost_ids().map(|(id, _)| id), lost.len());
        // The cache of the newest transactions may still have lost ones.
        shared.recent.lock().clear();
    })?;
    // If transactions are lost, keep the file in `damaged/`, because compaction will replace it.
    findings.keep_damaged_segments(folder);
    findings.log(folder.path());
    if !findings.lost.is_empty() {
        // Sealing requests a snapshot, which persists the loss. Without one, the next start would find and
        // report the same loss again.
        let _sealed = shared.write(WriteOperation::Seal);
    }
    Ok(())
}

/// Recounts the totals of the private registers if a loss has made them stale. This reads tables while
/// holding the lock on the contents, which is acceptable only because it is rare.
pub(super) fn recount_private_totals(shared: &Shared) -> Result<(), StoreError> {
    let mut contents = shared.contents.lock();
    if contents.is_private_stale {
        contents.private = PrivateTotals::count(&contents.view)?;
        contents.is_private_stale = false;
    }
    Ok(())
}

/// Builds a new lookup in another folder, and replaces the damaged one. Until that is done, only recent ids
/// and keys are found.
fn rebuild_lookup(shared: &Shared) -> Result<(), StoreError> {
    let old = shared.lookup();
    tracing::warn!("{} is damaged: it is rebuilt from the log, and nothing is lost", old.path().display());
    let numbers = shared
        .folder
        .list()?
        .into_keys()
        .filter_map(|name| name.strip_prefix(LOOKUP_PREFIX)?.parse::<u64>().ok());
    // The new number exceeds all others, and is never 1, which a start gives to the first lookup.
    let path = path_of(&shared.folder, numbers.max().unwrap_or(0) + 2);
    let (view, open) = shared.view_and_open_segment();
    let new = old.empty_copy(path.clone());
    // Fill in the sealed segments. The entries of later segments are copied from the old lookup below.
    let filled =
        catch_up(&new, &view, open.number - 1, open.number, &shared.limits, shared.needed_in_lookup());
    filled.inspect_err(|_| drop(std::fs::remove_dir_all(&path)))?;
    {
        // The lock keeps the writer from adding entries to the old lookup during the swap.
        let _no_group_is_applied = shared.contents.lock();
        new.add_later(&old, open.number - 1);
        *shared.lookup.lock() = Arc::new(new);
    }
    shared.tasks.next_generation();
    let _removed_by_next_start = std::fs::remove_dir_all(old.path());
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::write::tests::ManualStore;

    #[test]
    fn a_postponed_segment_is_scanned_again_only_when_that_is_due() {
        let store = ManualStore::with_sealed(&[1]);
        let mut repairer = Repairer::default();
        for (seconds, is_due) in [(3600, false), (0, true)] {
            let next_scan = Instant::now() + Duration::from_secs(seconds);
            repairer
                .postponed
                .insert(store.name(1), PostponedRepair { next_scan, failing_since: BTreeMap::new() });
            assert_eq!(repairer.scan(&store.shared, store.name(1)).expect("readable").is_some(), is_due);
            assert_eq!(
                [1, 2].map(|number| repairer.is_postponed(Suspect::Segment(number))),
                [!is_due, false]
            );
            assert_eq!(repairer.warning().map(|text| text.contains("segment 1 ")), (!is_due).then_some(true));
        }
    }
}
