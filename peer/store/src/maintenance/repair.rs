//! Repairs the files in which a read of the running store has met damage. A segment is scanned and gets a new table, which lacks the
//! damaged transactions; the lookup is made anew from the tables.

use std::sync::Arc;

use super::install::install;
use crate::damage::MISSING_MAX;
use crate::error::{StoreError, Suspect};
use crate::index::private_totals::PrivateTotals;
use crate::log::name::{FileName, SEGMENT};
use crate::operation::WriteOperation;
use crate::recovery::findings::Findings;
use crate::recovery::listing::LOOKUP_PREFIX;
use crate::recovery::lookup::{catch_up, path_of};
use crate::recovery::segment_scan::scan_segment;
use crate::report::FaultKind;
use crate::shared::Shared;

pub(super) fn repair(shared: &Shared, suspect: Suspect) -> Result<(), StoreError> {
    let Suspect::Segment(number) = suspect else { return rebuild_lookup(shared) };
    if shared.view_and_open_segment().1.number == number {
        shared.write(WriteOperation::Seal)?;
    }
    let mut names: Vec<FileName> = shared.view().parts().iter().map(|part| part.segment.name).collect();
    names.dedup();
    let repaired = names
        .into_iter()
        .filter(|name| name.number == number)
        .try_for_each(|name| repair_segment(shared, name));
    // Readers try again even if the segment is gone by now.
    repaired.inspect(|()| shared.tasks.next_generation())
}

fn repair_segment(shared: &Shared, name: FileName) -> Result<(), StoreError> {
    let (folder, mut findings) = (&shared.folder, Findings::default());
    let length = folder.list()?.get(&name.with_extension(SEGMENT)).copied();
    let scanned = scan_segment(folder, name, length.unwrap_or(0), |_| ())?;
    findings.add_damage(name, &scanned.damage, &scanned.incomplete);
    if findings.faults.is_empty() {
        let message =
            format!("a read of segment {} or its table has failed: the table is made anew", name.number);
        findings.add_fault(FaultKind::Index, message);
    }
    // The old table knows the ids of the lost transactions, so it is read before the new one takes its name.
    let (table, view) = (scanned.build_table(), shared.view());
    let (held, set_aside) = view.kept_in(&[name]);
    for position in ((held | set_aside) - &table.positions).iter().take(MISSING_MAX) {
        if let Some(Ok(row)) = view.part_at(position).map(|part| part.row(position)) {
            findings.add_id(name, &row);
        }
    }
    let table = table.write(folder, name).unwrap_or(table);
    install(shared, &[name], Some((name, table)), |contents, before, lost| {
        contents.is_private_stale |=
            !lost.is_empty() && before.parts_of(&[name]).any(|part| part.totals.private_bytes > 0);
        findings.add_lost(&lost, &contents.state.outbox);
        let returning = findings
            .lost_ids()
            .map(|(id, position)| (id, contents.state.positions.held.contains(position).then_some(position)));
        shared.damage.note_lost(returning, lost.len());
        contents.state.lose(&lost);
        shared.recent.lock().clear();
    })?;
    findings.keep_damaged_segments(folder);
    findings.log(folder.path());
    if !findings.lost.is_empty() {
        // For the snapshot. Without one the next start finds and reports the same loss again.
        let _sealed = shared.write(WriteOperation::Seal);
    }
    Ok(())
}

/// Counts the private registers again after a loss. That reads tables under the lock, which only this rare case may.
pub(super) fn count_private(shared: &Shared) -> Result<(), StoreError> {
    let mut contents = shared.contents.lock();
    if contents.is_private_stale {
        contents.private = PrivateTotals::count(&contents.view)?;
        contents.is_private_stale = false;
    }
    Ok(())
}

/// Makes a new lookup in another folder. Until it is done, only recent ids and keys are found.
fn rebuild_lookup(shared: &Shared) -> Result<(), StoreError> {
    let old = shared.lookup();
    tracing::warn!("{} is damaged: it is made anew from the log, and nothing is lost", old.path().display());
    let numbers = shared
        .folder
        .list()?
        .into_keys()
        .filter_map(|name| name.strip_prefix(LOOKUP_PREFIX)?.parse::<u64>().ok());
    let path = path_of(&shared.folder, numbers.max().unwrap_or(0) + 2);
    let (view, open) = shared.view_and_open_segment();
    let new = old.empty_copy(path.clone());
    let filled =
        catch_up(&new, &view, (open.number - 1, open.number), &shared.limits, shared.needed_in_lookup());
    filled.inspect_err(|_| drop(std::fs::remove_dir_all(&path)))?;
    {
        let _no_group_is_applied = shared.contents.lock();
        new.add_later(&old, open.number - 1);
        *shared.lookup.lock() = Arc::new(new);
    }
    shared.tasks.next_generation();
    let _removed_by_next_start = std::fs::remove_dir_all(old.path());
    Ok(())
}
