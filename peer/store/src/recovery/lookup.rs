//! Fills the lookup from the segments' own indices. A start adds what the lookup had not written to disk yet,
//! and a repair rebuilds all of it.
//!
//! The lookup collects entries in memory, and writes them to disk in sorted batches, called *runs*. It
//! *covers* a segment once that segment's entries are on disk.

use std::path::PathBuf;

use super::listing::LOOKUP_PREFIX;
use crate::error::StoreError;
use crate::folder::Folder;
use crate::index::lookup::{Lookup, Needed};
use crate::index::view::View;
use crate::limits::Limits;

/// A run that is written during a rebuild is this many times as long as usual (guess: 30 MB of memory).
const RUN_FACTOR: usize = 4;

pub(crate) fn path_of(folder: &Folder, number: u64) -> PathBuf {
    folder.path().join(format!("{LOOKUP_PREFIX}{number}"))
}

/// Adds the segments that the lookup does not cover yet, up to and including `last_segment`. The entries of
/// segments before `open_segment` may be written as runs; if that fails, they stay in memory.
pub(crate) fn catch_up(
    lookup: &Lookup,
    view: &View,
    last_segment: u64,
    open_segment: u64,
    limits: &Limits,
    needed: Needed,
) -> Result<(), StoreError> {
    let covered = lookup.covered();
    let mut runs = 0;
    let mut may_write = true;
    let segments = view.parts().chunk_by(|one, next| one.segment.name.number == next.segment.name.number);
    for parts in segments {
        let number = parts[0].segment.name.number;
        if number <= covered || number > last_segment {
            continue;
        }
        for part in parts {
            let mut ids = Vec::new();
            let keys = if let Some(entries) = part.entries() {
                let rows = entries.transactions.iter().map(|entry| entry.row);
                ids.extend(rows.filter(|row| part.keeps(row.position)).map(|row| (row.key.id, row.position)));
                entries.keys.clone()
            } else {
                part.scan_kept(|row, _| ids.push((row.key.id, row.position)))?;
                part.table().keys()?
            };
            lookup.add(
                number,
                ids.into_iter(),
                keys.into_iter().filter(|key| key.accepted >= needed.keys_from),
            );
        }
        if may_write && number < open_segment && lookup.recent_len() >= RUN_FACTOR * limits.run_entries {
            match lookup.write_run(number, &needed) {
                Ok(()) => runs += 1,
                Err(error) => {
                    may_write = false;
                    tracing::warn!(%error, "the index of ids cannot be written, and stays in memory");
                }
            }
        }
    }
    // Merge the new runs, so that a search need not read each of them.
    if runs > 1
        && let Err(error) = lookup.merge_all(needed, lookup.tree_len())
    {
        tracing::warn!(%error, "the index of ids could not be merged");
    }
    Ok(())
}
