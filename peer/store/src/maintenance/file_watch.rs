//! Detects files that another program deletes, moves or truncates while the store runs, as a clean-up job for
//! `*.log` does.
//!
//! A deleted file can be read for as long as it is open. The store therefore *holds* the most important
//! segments, which means that it keeps them open. A held file is *displaced* if its name is gone or leads to
//! another file. The store writes a displaced segment back by copying it from the open file.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crate::error::{StoreError, Suspect};
use crate::index::part::Part;
use crate::log::name::{FileName, SEGMENT, SNAPSHOT};
use crate::log::tail::TAIL_FILE;
use crate::operation::WriteOperation;
use crate::shared::Shared;
use crate::state::snapshot::COPIES;

/// Time between two checks (guess). A millisecond is added for each file of the store.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// The most segments that are held open (guess: 4 GB). Segments with transactions in the outbox come first,
/// then the newest.
const HELD_SEGMENTS_MAX: usize = 128;

pub(super) struct FileWatch {
    pub(super) next_check: Instant,
    /// How many files were written back since the start.
    written_back: u64,
    /// The warning to show while the folder cannot be listed, or a deleted segment cannot be written back.
    failure: Option<String>,
}

impl FileWatch {
    pub(super) fn new(shared: &Shared) -> Self {
        hold_segments(shared);
        Self { next_check: Instant::now() + CHECK_INTERVAL, written_back: 0, failure: None }
    }

    /// Writes back the deleted files that can still be read. Returns the other segments that are missing or
    /// too short, for repair. `snapshot_segment` is the segment that follows the last written snapshot.
    pub(super) fn check(&mut self, shared: &Shared, snapshot_segment: u64) -> BTreeSet<Suspect> {
        // Take the view of the index before listing the folder, so that a new segment cannot be in the view
        // but missing from the listing.
        let (view, open) = shared.view_and_open_segment();
        let mut suspects = BTreeSet::new();
        self.next_check = Instant::now() + CHECK_INTERVAL;
        let files = match shared.folder.list() {
            Ok(files) => files,
            Err(error) => {
                self.set_failure(Some(format!(
                    "the folder of the store cannot be listed ({error}): check the volume"
                )));
                return suspects;
            }
        };
        self.next_check += Duration::from_millis(files.len() as u64);
        let mut failure = None;
        for parts in view.parts().chunk_by(|one, next| one.segment.name == next.segment.name) {
            let last = &parts[parts.len() - 1];
            let name = parts[0].segment.name;
            let file = name.with_extension(SEGMENT);
            let expected = parts.iter().map(|part| expected_bytes(part)).max().unwrap_or(0);
            if files.get(&file).copied().unwrap_or(0) >= expected {
                continue;
            }
            // The file is missing or too short. A displaced file can be written back; any other needs a
            // repair.
            last.segment.hold();
            if !shared.folder.is_displaced(&file) {
                suspects.insert(Suspect::Segment(name.number));
            } else if let Err(error) = self.write_back(shared, name, name == open) {
                failure = Some(format!(
                    "another program has removed {file}, and it cannot be written back ({error}): fix that before the peer stops"
                ));
            }
        }
        self.set_failure(failure);
        // Sealing starts a new segment, which writes both a new snapshot and the file `tail`.
        let lacks_files = !files.contains_key(TAIL_FILE) || lacks_snapshot(&files, open, snapshot_segment);
        if lacks_files && shared.write(WriteOperation::Seal).is_ok() {
            self.note_written_back(shared, "a snapshot or the file `tail`");
        }
        hold_segments(shared);
        suspects
    }

    fn write_back(&mut self, shared: &Shared, name: FileName, is_open: bool) -> Result<(), StoreError> {
        // The writer appends nothing to a displaced segment. Sealing makes it move on to a new segment for
        // good.
        if is_open && !shared.tasks.is_closed() {
            shared.write(WriteOperation::Seal)?;
        }
        let file = name.with_extension(SEGMENT);
        shared.folder.write_back(&file)?;
        self.note_written_back(shared, &file);
        Ok(())
    }

    fn note_written_back(&mut self, shared: &Shared, file: &str) {
        self.written_back += 1;
        tracing::error!(
            "another program has removed {file} from {}, and the peer has written it back: exclude that folder from clean-up jobs",
            shared.folder.path().display()
        );
    }

    /// Sets or clears the failure. Only the first of consecutive failures is logged.
    fn set_failure(&mut self, failure: Option<String>) {
        if let Some(reason) = failure.as_ref().filter(|_| self.failure.is_none()) {
            tracing::error!("{reason}");
        }
        self.failure = failure;
    }

    pub(super) fn warning(&self) -> Option<String> {
        let written_back = || {
            format!(
                "another program has removed {} of the store's files, which the peer has written back: exclude the state directory from clean-up jobs",
                self.written_back
            )
        };
        self.failure.clone().or_else(|| (self.written_back > 0).then(written_back))
    }
}

/// The minimum length of the segment's file, according to this part of the index.
fn expected_bytes(part: &Part) -> u64 {
    let Some(entries) = part.entries() else { return part.table().header.segment_bytes };
    entries.transactions.last().map_or(0, |entry| u64::from(entry.row.extent.end())).max(entries.change_bytes)
}

/// Whether a copy of the last snapshot is gone, and no later snapshot is on its way.
fn lacks_snapshot(files: &BTreeMap<String, u64>, open: FileName, snapshot_segment: u64) -> bool {
    let is_gone = |revision| !files.contains_key(&FileName { revision, ..open }.with_extension(SNAPSHOT));
    // The first segment needs no snapshot, because no state precedes it.
    let should_exist = open.number == snapshot_segment && snapshot_segment > 1;
    should_exist && (0..COPIES).any(is_gone)
}

/// Holds the `HELD_SEGMENTS_MAX` most important sealed segments open, and releases the others.
fn hold_segments(shared: &Shared) {
    let contents = shared.contents.lock();
    let view = contents.view.clone();
    let outbox = contents.state.outbox.clone();
    drop(contents);
    // Segments whose index is still in memory are skipped. The writer holds each segment from its creation,
    // and it stays held until it has a table.
    let mut sealed: Vec<_> = view.parts().iter().rev().filter(|part| part.entries().is_none()).collect();
    // `false` sorts first, so segments with transactions of the outbox come first. `part.held` has the
    // positions that readers get, and is unrelated to held files.
    sealed.sort_by_cached_key(|part| part.held.is_disjoint(&outbox));
    for (index, part) in sealed.into_iter().enumerate() {
        if index < HELD_SEGMENTS_MAX {
            part.segment.hold();
        } else {
            shared.folder.release(&part.segment.name.with_extension(SEGMENT));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::parts::store_without_threads;

    #[test]
    fn only_a_copy_of_the_latest_snapshot_is_missed() {
        for (open, snapshot_segment, copies, is_missed) in
            [(1, 1, 0, false), (2, 2, 2, false), (2, 2, 1, true), (3, 2, 0, false)]
        {
            let open = FileName::new(7, open);
            let files =
                (0..copies).map(|revision| (FileName { revision, ..open }.with_extension(SNAPSHOT), 1));
            assert_eq!(lacks_snapshot(&files.collect(), open, snapshot_segment), is_missed);
        }
    }

    #[test]
    fn a_segment_that_lacks_one_byte_is_suspect() {
        let (_directory, shared) = store_without_threads(3);
        let mut watch = FileWatch::new(&shared);
        let began = Instant::now();
        assert!(watch.check(&shared, 1).is_empty() && watch.warning().is_none());
        assert!(watch.next_check > began + CHECK_INTERVAL);
        let (view, open) = shared.view_and_open_segment();
        let end = view.part_at(3).expect("held").row(3).expect("readable").extent.end();
        let file = shared.folder.open_writer(&open.with_extension(SEGMENT)).expect("opened");
        file.truncate(u64::from(end) - 1).expect("cut");
        assert_eq!(watch.check(&shared, 1), BTreeSet::from([Suspect::Segment(1)]));
    }
}
