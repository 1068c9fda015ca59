//! *Padding* is filler after the last record of the log's open segment. Later groups overwrite it, so that
//! the file does not grow with each group.
//!
//! The sync of a file that has grown must also write its length and its new blocks to the file system's
//! metadata. An overwrite saves that. Space from `fallocate` saves less, because the first write to each of
//! its blocks still changes metadata.
//!
//! A sealed segment has no padding. After a crash, the next start cuts the padding off like any other
//! incomplete end of the log.

use std::ops::Range;

use crate::error::StoreError;
use crate::folder::{FileReader, FileWriter};

/// The most padding that a segment has (measured: twice as much is no faster).
pub(crate) const PADDING_BYTES_MAX: u64 = 128 * 1024;
/// Padded bytes are written twice, which pays only for groups up to this size (guess).
const SMALL_GROUP_BYTES_MAX: u64 = 16 * 1024;
/// Padding begins after this many small groups in a row (guess).
pub(crate) const SMALL_GROUPS_MIN: u64 = 256;
/// The byte that padding consists of. It differs from what a damaged disk usually returns, which is all zeros
/// or all ones.
pub(crate) const FILLER: u8 = 0x5c;
const PAGE_BYTES: usize = 4096;

#[derive(Default)]
pub(super) struct Padding {
    small_groups_in_a_row: u64,
    end: u64,
    /// The file may have padding now, or after a power failure.
    may_be_on_disk: bool,
    /// No more padding may be added. A later segment may exist, and a start would then report padding in this
    /// segment as damage.
    is_finished: bool,
}

impl Padding {
    /// Called with the byte range of a group that was just written. Adds padding after the group if the
    /// previous padding is used up and enough small groups have come in a row.
    pub(super) fn extend(&mut self, file: &FileWriter, group: Range<u64>) -> Result<(), StoreError> {
        let is_small = group.end - group.start <= SMALL_GROUP_BYTES_MAX;
        self.small_groups_in_a_row = if is_small { self.small_groups_in_a_row + 1 } else { 0 };
        if self.is_finished || self.small_groups_in_a_row < SMALL_GROUPS_MIN || group.end <= self.end {
            return Ok(());
        }
        self.end = group.end;
        self.may_be_on_disk = true;
        // Write page by page. Linux caches a larger write as one unit (a folio), and would count all of it as
        // dirty whenever a group overwrites a part of it.
        for _ in 0..PADDING_BYTES_MAX / PAGE_BYTES as u64 {
            let rest_of_page = &[FILLER; PAGE_BYTES][self.end as usize % PAGE_BYTES..];
            file.write(self.end, rest_of_page)?;
            self.end += rest_of_page.len() as u64;
        }
        Ok(())
    }

    /// Called when a failed group is cut off the file, which also removes the padding. The retry gets no
    /// padding, because the disk may be full.
    pub(super) fn reset(&mut self) {
        self.small_groups_in_a_row = 0;
        self.end = 0;
    }

    /// Durably cuts off the padding after the records, and adds none from now on.
    pub(super) fn finish(&mut self, file: &FileWriter, records_end: u64) -> Result<(), StoreError> {
        self.is_finished = true;
        // If another program has shortened the file, `truncate` would extend it again and hide that.
        if self.may_be_on_disk && file.length()? >= records_end {
            file.truncate(records_end)?;
            file.sync()?;
        }
        self.may_be_on_disk = false;
        Ok(())
    }
}

/// Whether these bytes of a segment are readable, and nothing but padding.
pub(crate) fn is_padding(file: &FileReader, range: &Range<u64>) -> bool {
    let length = range.end - range.start;
    length <= PADDING_BYTES_MAX
        && file.read(range.start, length as usize).is_ok_and(|bytes| bytes.iter().all(|byte| *byte == FILLER))
}
