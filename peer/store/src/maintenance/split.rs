//! Compacts a segment piece by piece, if the disk has no room for a full copy. The needed records at the
//! segment's end move to a new file with the same segment number, and the segment is truncated. A compaction
//! therefore needs only enough free space for one transaction. The pieces are joined once there is room.
//! The compactor calls `Cut::find`, `Cut::move_end` and `Cut::truncate`, in this order.
//!
//! A crash is harmless. It may leave the moved transactions in both files, and a start then uses the records
//! in the new file. It may also leave a segment without its table, which the next start rebuilds.

use std::collections::BTreeSet;
use std::io::ErrorKind;

use roaring::RoaringTreemap;

use super::install::install;
use super::rewrite::{read_needed_keys, write_copy};
use super::usage::SHARED_FRAMES_BYTES;
use crate::error::StoreError;
use crate::index::view::View;
use crate::log::name::{FileName, SEGMENT, TABLE};
use crate::log::record::IdempotencyKey;
use crate::log::scan::Scanned;
use crate::log::segment::Extent;
use crate::recovery::segment_scan::scan_segment;
use crate::shared::Shared;

/// How much longer the copy of a transaction may be, because it no longer shares the end of its signature
/// with other transactions. Guess.
const GROWTH_BYTES: u64 = 256;

/// The point at which a file is split: records before it stay, and needed records after it move.
#[derive(Clone, Copy)]
pub(super) struct Cut {
    name: FileName,
    /// The length to which the file is truncated.
    offset: u64,
    /// The free space that the copy of the needed records after `offset` requires.
    pub(super) copy_bytes: u64,
}

/// Reads the file's idempotency keys that have not expired, and that no other file with the same segment
/// number has.
fn read_own_keys(
    shared: &Shared,
    view: &View,
    name: FileName,
) -> Result<BTreeSet<IdempotencyKey>, StoreError> {
    let names = view.parts().iter().map(|part| part.segment.name);
    let others: Vec<FileName> = names.filter(|other| other.number == name.number && *other != name).collect();
    Ok(&read_needed_keys(shared, view, &[name])? - &read_needed_keys(shared, view, &others)?)
}

/// The positions of the transactions that a file keeps, each with the offset of its record.
fn read_kept(view: &View, name: FileName) -> Result<BTreeSet<(u64, u32)>, StoreError> {
    let mut kept = BTreeSet::new();
    for part in view.parts_of(&[name]) {
        part.scan_kept(|row, _| kept.extend([(row.position, row.extent.offset)]))?;
    }
    Ok(kept)
}

impl Cut {
    /// The earliest cut whose copy fits into `room_bytes`. If there is none, the cut that needs the least
    /// room.
    pub(super) fn find(shared: &Shared, name: FileName, room_bytes: u64) -> Result<Self, StoreError> {
        let view = shared.view();
        let kept = read_kept(&view, name)?;
        let keys: BTreeSet<_> = read_own_keys(shared, &view, name)?.iter().map(|key| key.digest).collect();
        let key_bytes = |digest: &[u8]| if keys.contains(digest) { IdempotencyKey::RECORD_BYTES } else { 0 };
        // The candidate cuts: the end offset of each record, with the needed bytes up to that offset.
        let mut candidates = vec![(0, 0)];
        let mut needed_bytes = 0;
        let length = shared.folder.length(&name.with_extension(SEGMENT))?;
        scan_segment(&shared.folder, name, length, |scanned| {
            // `bytes` is what the record adds to a copy. Of a removed transaction, only the key is copied.
            let (extent, bytes): (Option<Extent>, u64) = match scanned {
                Scanned::Transaction(found)
                    if kept.contains(&(found.record.position, found.extent.offset)) =>
                {
                    let bytes = u64::from(found.extent.bytes) + found.record.pieces_bytes(&found.header);
                    (Some(found.extent), bytes + GROWTH_BYTES)
                }
                Scanned::Transaction(found) => (Some(found.extent), key_bytes(&found.record.key_digest)),
                Scanned::IdempotencyKey(key) => (None, key_bytes(&key.digest)),
                Scanned::Change(_, extent) => (Some(*extent), 0),
                Scanned::GroupBegin(_) | Scanned::Damage(_) => (None, 0),
            };
            needed_bytes += bytes;
            if let Some(end) = extent.map(|extent| u64::from(extent.end()))
                && end < length
            {
                candidates.push((end, needed_bytes));
            }
        })?;
        let cut_at = |(offset, staying_bytes): &(u64, u64)| Self {
            name,
            offset: *offset,
            copy_bytes: needed_bytes - staying_bytes + SHARED_FRAMES_BYTES,
        };
        let first_fitting = candidates.partition_point(|candidate| cut_at(candidate).copy_bytes > room_bytes);
        Ok(cut_at(&candidates[first_fitting.min(candidates.len() - 1)]))
    }

    /// Copies the needed records after the cut into the new file `piece`, and updates the index.
    /// [`Self::truncate`] must follow.
    pub(super) fn move_end(self, shared: &Shared, piece: FileName) -> Result<(), StoreError> {
        let view = shared.view();
        let front = scan_segment(&shared.folder, self.name, self.offset, |_| ())?;
        // Start with all that the file keeps, and subtract what lies before the cut.
        let mut moved = read_kept(&view, self.name)?;
        let mut keys = read_own_keys(shared, &view, self.name)?;
        for entry in &front.entries.transactions {
            moved.remove(&(entry.row.position, entry.row.extent.offset));
        }
        for key in &front.entries.keys {
            keys.remove(key);
        }
        let positions: RoaringTreemap = moved.into_iter().map(|(position, _)| position).collect();
        write_copy(shared, piece, (view, &positions, keys), |table| {
            install(shared, &[self.name], [(piece, table), (self.name, front.build_table())], |_, _, _| ())
        })
    }

    /// Truncates the file at the cut. The caller may retry after an error.
    pub(super) fn truncate(self, shared: &Shared) -> Result<(), StoreError> {
        let folder = &shared.folder;
        if !shared.view().parts_of(&[self.name]).any(|part| part.table().is_written()) {
            // Remove the old table first: a start treats a segment as damaged if it is shorter than its table
            // says.
            folder.remove(&self.name.with_extension(TABLE))?;
            folder.sync()?;
        }
        if folder.is_displaced(&self.name.with_extension(SEGMENT)) {
            // Another program has removed the file. Opening it now would create an empty file in its place,
            // before `file_watch` has restored it.
            return Err(StoreError::io(
                &folder.path().join(self.name.with_extension(SEGMENT)),
                ErrorKind::NotFound.into(),
            ));
        }
        let file = folder.open_writer(&self.name.with_extension(SEGMENT))?;
        file.truncate(self.offset).and_then(|()| file.sync())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::parts::store_without_threads;

    #[test]
    fn a_cut_moves_as_many_transactions_as_fit() {
        let (_directory, shared) = store_without_threads(3);
        let (view, name) = shared.view_and_open_segment();
        let find = |room_bytes| Cut::find(&shared, name, room_bytes).expect("readable");
        let mut room_bytes = SHARED_FRAMES_BYTES;
        for position in [3, 2, 1] {
            let extent = view.part_at(position).expect("held").row(position).expect("readable").extent;
            room_bytes += u64::from(extent.bytes) + GROWTH_BYTES;
            assert_eq!(find(room_bytes).copy_bytes, room_bytes);
            assert!(find(room_bytes).offset <= u64::from(extent.offset));
            assert!(position == 3 || find(room_bytes - 1).offset == u64::from(extent.end()));
        }
    }
}
