//! Compaction: frees the disk space of transactions that have left the store.
//!
//! A segment that contains nothing needed is deleted. This is the usual case, because retention removes the
//! oldest transactions first.
//!
//! A segment is rewritten if a part of it must stay: transactions in the outbox, registers with a longer
//! retention, or idempotency keys. The more must stay, the longer the rewrite is delayed. This limits write
//! amplification, and still no removed byte stays on disk for more than an hour, unless the rewrite fails or
//! is blocked, for example by a lack of disk space.
//!
//! On a full disk a rewrite that frees enough starts at once, and any other has only the shortest delay. If
//! there is no room to copy all that must stay, the segment is compacted piece by piece (`split`). It then
//! consists of several files, until a later rewrite joins them.
//!
//! A segment's bytes are *needed*, *removed* (transactions that have left the store) or *obsolete* (expired
//! idempotency keys, and state changes that a snapshot replaces). Removed and obsolete bytes are its
//! *garbage*.
//!
//! The maintenance thread calls `Compactor::step`. It asks `schedule` which segments are due, and passes one
//! to `compact`, which rewrites the segment whole (`replace`) or in pieces (`split`).

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::install::install;
use super::rewrite::{delete, rewrite};
use super::split::Cut;
use super::usage::{Usage, estimate_copy_bytes};
use crate::error::StoreError;
use crate::log::name::{FileName, SEGMENT};
use crate::operation::WriteOperation;
use crate::room::{MIB, Purpose};
use crate::shared::Shared;

/// A rewrite is delayed by one second for every this many bytes that it would copy. Guess: that is 1.4 GB of
/// copying a day for each retention age.
const COPIED_BYTES_PER_SECOND: u64 = 16 * 1024;
/// The longest delay of a rewrite. It leaves time within the hour for retention and for the rewrite itself.
const WAIT_MAX: Duration = Duration::from_secs(45 * 60);
/// A rewrite also merges in the preceding segment if that segment's needed bytes are at most this many, or at
/// most twice those collected so far. Small segments thus do not pile up, and merging copies each byte only a
/// few times.
const SMALL_SEGMENT_BYTES: u64 = 64 * 1024;
/// On a full disk, a segment is rewritten at once if that copies at most this many bytes for each byte that
/// it frees. Guess.
const FULL_DISK_COST_MAX: u64 = 32;
/// How long a disk still counts as full after it last was, so that compaction does not stop at the first free
/// megabytes. Guess.
const FULL_DISK_COOLDOWN: Duration = Duration::from_secs(120);
/// On a full disk, the open segment is rewritten once it has this many bytes of old cursor changes and
/// expired keys. It must be sealed first, which costs a snapshot.
const OPEN_OBSOLETE_BYTES_MIN: u64 = 512 * 1024;
/// As `OPEN_OBSOLETE_BYTES_MIN`, for a sealed segment.
const SEALED_OBSOLETE_BYTES_MIN: u64 = 16 * 1024;

enum Attempt {
    Progressed,
    /// The segment cannot be compacted now. The text says why, and what the administrator can do.
    Blocked(String),
}

/// An attempt to split a file that has failed for lack of room.
#[derive(Clone, Copy)]
struct FailedSplit {
    /// The file's needed bytes at that time. If they change, the split is worth another attempt.
    needed_bytes: u64,
    /// The free bytes that the split requires.
    copy_bytes: u64,
}

#[derive(Default)]
pub(super) struct Compactor {
    /// While this is set, every pending compaction is due at once. It is cleared when none is left.
    pub(super) compacts_all: bool,
    /// Since when each segment has been waiting for its compaction, by segment number.
    waiting_since: BTreeMap<u64, Instant>,
    full_until: Option<Instant>,
    /// Segments that are no longer used, and could not be deleted yet.
    undeleted: Vec<FileName>,
    /// A split that has moved the end of a file, but has not yet succeeded in truncating that file.
    pending_cut: Option<Cut>,
    failed_splits: BTreeMap<FileName, FailedSplit>,
    /// A size limit for the next copy: half of the last copy, if that ran out of space although the disk
    /// reported enough, as happens under a quota.
    copy_bytes_max: Option<u64>,
}

impl Compactor {
    /// Deletes the segments that are not needed, and compacts one segment that is due. Returns when the next
    /// step is due.
    ///
    /// Only segments before `snapshot_segment` are changed, because a snapshot of the store's state covers
    /// them. If a later segment is due and `may_seal` is set, this seals the open segment, which leads to a
    /// new snapshot. The caller clears `may_seal` while an earlier snapshot is still unwritten.
    pub(super) fn step(
        &mut self,
        shared: &Shared,
        snapshot_segment: u64,
        may_seal: bool,
    ) -> Result<Option<Instant>, StoreError> {
        self.undeleted.retain(|name| delete(shared, &[*name]).is_err());
        self.finish_cut(shared)?;
        let now = Instant::now();
        let (mut segments, open_segment) = measure_segments(shared);
        for unneeded in
            segments.extract_if(.., |usage| usage.entries == 0 && usage.number() < snapshot_segment)
        {
            // `None`: take the segment out of the index without a replacement.
            install(shared, &unneeded.names, None, |_, _, _| ())?;
            self.delete_unused(shared, &unneeded.names)?;
        }

        let room_bytes = shared.folder.room.bytes_for(Purpose::Compaction);
        let room_bytes = room_bytes.min(self.copy_bytes_max.take().unwrap_or(u64::MAX));
        let waiting = self.schedule(shared, &segments, open_segment, now);
        let mut obstacle =
            self.undeleted.first().map(|name| format!("{} cannot be deleted", name.with_extension(SEGMENT)));
        for (_, index) in waiting.iter().filter(|(due, _)| *due <= now) {
            let usage = &segments[*index];
            if usage.number() >= snapshot_segment {
                // Sealing requests a snapshot. If one is already requested, the next pass writes it.
                if may_seal && !shared.tasks.has_snapshot() {
                    shared.write(WriteOperation::Seal)?;
                }
                return Ok(Some(now));
            }
            match self.compact(shared, &segments[..=*index], room_bytes)? {
                Attempt::Progressed => return Ok(Some(now)),
                Attempt::Blocked(reason) => {
                    let is_worth_reporting = usage.removed_bytes > 0 || usage.is_damaged;
                    obstacle = obstacle.or(is_worth_reporting.then_some(reason));
                }
            }
        }
        // `compacts_all` stays set while a compaction is blocked, so that its obstacle keeps being reported.
        self.compacts_all &= obstacle.is_some();
        *shared.counters.compaction_obstacle.lock() = obstacle;
        Ok(waiting.into_iter().map(|(due, _)| due).find(|due| *due > now))
    }

    /// Finds the segments that are worth compacting: those with removed bytes, damage, several files or many
    /// obsolete bytes. Returns each one's due time and index in `segments`, the earliest first.
    ///
    /// A segment waits in proportion to its needed bytes: with 16 MiB of them, about 17 minutes. It is due at
    /// once if it is damaged, if `compacts_all` is set, or if its rewrite helps a full or nearly full disk.
    fn schedule(
        &mut self,
        shared: &Shared,
        segments: &[Usage],
        open_segment: u64,
        now: Instant,
    ) -> Vec<(Instant, usize)> {
        if shared.folder.room.is_full() {
            self.full_until = Some(now + FULL_DISK_COOLDOWN);
        }
        let is_full = self.full_until > Some(now);
        let is_nearly_full = shared.folder.room.is_nearly_full();
        let was_waiting_since = std::mem::take(&mut self.waiting_since);
        let mut waiting = Vec::new();
        for (index, usage) in segments.iter().enumerate() {
            let is_sealed = usage.number() < open_segment;
            let obsolete_bytes_min =
                if is_sealed { SEALED_OBSOLETE_BYTES_MIN } else { OPEN_OBSOLETE_BYTES_MIN };
            let is_cheap = usage.garbage_bytes() >= usage.needed_bytes / FULL_DISK_COST_MAX;
            let is_mostly_obsolete = is_sealed && usage.obsolete_bytes > usage.needed_bytes;
            let relieves_full_disk = is_full && is_cheap;
            let has_many_obsolete =
                is_mostly_obsolete || (relieves_full_disk && usage.obsolete_bytes >= obsolete_bytes_min);
            let is_in_pieces = usage.names.len() > 1;
            let is_worth_compacting =
                usage.removed_bytes > 0 || usage.is_damaged || is_in_pieces || has_many_obsolete;
            if !is_worth_compacting {
                continue;
            }
            let averts_full_disk = is_nearly_full && usage.garbage_bytes() >= usage.needed_bytes / 2;
            let is_urgent = self.compacts_all || usage.is_damaged || relieves_full_disk || averts_full_disk;
            let seconds = if is_full { 0 } else { usage.needed_bytes / COPIED_BYTES_PER_SECOND };
            let wait = Duration::from_secs(seconds).min(WAIT_MAX).max(shared.limits.compaction_wait_min);
            let since = was_waiting_since.get(&usage.number()).copied().unwrap_or(now);
            self.waiting_since.insert(usage.number(), since);
            waiting.push((if is_urgent { since } else { since + wait }, index));
        }
        self.failed_splits.retain(|name, _| self.waiting_since.contains_key(&name.number));
        let bytes = waiting.iter().map(|(_, index)| segments[*index].garbage_bytes()).sum();
        shared.counters.reclaimable_bytes.store(bytes, Ordering::Relaxed);
        waiting.sort_unstable();
        waiting
    }

    /// Rewrites the last of `segments`, or as much of it as fits into `room_bytes`. Small segments before it
    /// may be merged into the copy.
    fn compact(
        &mut self,
        shared: &Shared,
        segments: &[Usage],
        room_bytes: u64,
    ) -> Result<Attempt, StoreError> {
        let usage = &segments[segments.len() - 1];
        let last = usage.names[usage.names.len() - 1];
        let output = FileName { revision: last.revision + 1, ..last };
        let (inputs, copy_bytes) = choose_inputs(shared, segments, room_bytes);
        // Deleting a file that has another hard link frees nothing, so its copy must not use the disk space
        // that the store keeps in reserve. Such a file must not be truncated either.
        if let Some(file) = find_linked(shared, usage)
            && copy_bytes > room_bytes.min(shared.folder.room.bytes_for(Purpose::Transactions) / 2)
        {
            return Ok(Attempt::Blocked(format!(
                "{file} has a second name (a hard link), in damaged/ or in a copy of the store: move that copy to another disk"
            )));
        }
        if copy_bytes > room_bytes {
            return self.split(shared, usage, output, room_bytes);
        }
        self.replace(shared, &inputs, output, copy_bytes)?;
        self.waiting_since.remove(&usage.number());
        Ok(Attempt::Progressed)
    }

    /// Moves the end of one of the segment's files to `output`, and truncates that file. If no file can be
    /// split within `room_bytes`, reports how much space is missing.
    fn split(
        &mut self,
        shared: &Shared,
        segment: &Usage,
        output: FileName,
        room_bytes: u64,
    ) -> Result<Attempt, StoreError> {
        let mut copy_bytes_min = estimate_copy_bytes(segment.needed_bytes);
        for name in &segment.names {
            let file =
                Usage::of(&shared.view().parts_of(&[*name]).cloned().collect::<Vec<_>>(), shared.keys_from());
            if file.garbage_bytes() == 0 && !file.is_damaged {
                continue;
            }
            // Skip the scan of a file whose last split has failed, if it would fail again.
            if let Some(failed) = self.failed_splits.get(name)
                && failed.needed_bytes == file.needed_bytes
                && failed.copy_bytes > room_bytes
            {
                copy_bytes_min = copy_bytes_min.min(failed.copy_bytes);
                continue;
            }
            let cut = Cut::find(shared, *name, room_bytes)?;
            if cut.copy_bytes > room_bytes {
                self.failed_splits.insert(
                    *name,
                    FailedSplit { needed_bytes: file.needed_bytes, copy_bytes: cut.copy_bytes },
                );
                copy_bytes_min = copy_bytes_min.min(cut.copy_bytes);
                continue;
            }
            // While the loan is held, the copy may use the disk space that the store keeps in reserve.
            let _loan = shared.folder.room.lend_to_compaction(cut.copy_bytes);
            cut.move_end(shared, output).inspect_err(|error| self.note_failure(error, cut.copy_bytes))?;
            self.pending_cut = Some(cut);
            return self.finish_cut(shared).map(|()| Attempt::Progressed);
        }
        Ok(Attempt::Blocked(format!(
            "there is no room to rewrite a file of the store: free {} MiB on its disk",
            copy_bytes_min.saturating_sub(room_bytes).div_ceil(MIB)
        )))
    }

    /// Rewrites `inputs` into `output`, and then deletes them.
    fn replace(
        &mut self,
        shared: &Shared,
        inputs: &[FileName],
        output: FileName,
        copy_bytes: u64,
    ) -> Result<(), StoreError> {
        let _loan = shared.folder.room.lend_to_compaction(copy_bytes);
        rewrite(shared, inputs, output).inspect_err(|error| self.note_failure(error, copy_bytes))?;
        self.delete_unused(shared, inputs)
    }

    /// If a copy has failed for lack of room, limits the next copy to half its size.
    fn note_failure(&mut self, error: &StoreError, copy_bytes: u64) {
        self.copy_bytes_max = error.is_lack_of_room().then_some(copy_bytes / 2);
    }

    /// Truncates the file whose end a split has moved, if there is one. After an error, the next step
    /// retries.
    fn finish_cut(&mut self, shared: &Shared) -> Result<(), StoreError> {
        self.pending_cut.map_or(Ok(()), |cut| cut.truncate(shared))?;
        self.pending_cut = None;
        Ok(())
    }

    /// Deletes files that the index no longer uses. After an error, the next step retries.
    fn delete_unused(&mut self, shared: &Shared, names: &[FileName]) -> Result<(), StoreError> {
        delete(shared, names).inspect_err(|_| self.undeleted.extend(names))
    }
}

/// Returns the usage of each segment in the order of the log, and the number of the open segment.
fn measure_segments(shared: &Shared) -> (Vec<Usage>, u64) {
    let keys_from = shared.keys_from();
    let (view, open) = shared.view_and_open_segment();
    let segments = view.parts().chunk_by(|one, next| one.segment.name.number == next.segment.name.number);
    let mut segments: Vec<Usage> = segments.map(|parts| Usage::of(parts, keys_from)).collect();
    drop(view);
    // The reason why a transaction was parked can quote the body, so it must leave the disk when the body is
    // erased. A segment that may have such a reason gets one removed byte, so that it is rewritten.
    let with_reasons = shared.contents.lock().state.reasons.to_rewrite.clone();
    for usage in &mut segments {
        usage.removed_bytes += u64::from(usage.names.iter().any(|name| with_reasons.contains(name)));
    }
    (segments, open.number)
}

/// Chooses the files to rewrite together: those of the last of `segments`, and those of the small segments
/// just before it. Returns them with the estimated size of their copy.
fn choose_inputs(shared: &Shared, segments: &[Usage], room_bytes: u64) -> (Vec<FileName>, u64) {
    let mut names = Vec::new();
    let mut bytes = 0;
    let mut entries = 0;
    for usage in segments.iter().rev() {
        let joined_bytes = bytes + usage.needed_bytes;
        let is_small = usage.needed_bytes <= SMALL_SEGMENT_BYTES.max(2 * bytes);
        let fits_one_segment = joined_bytes <= shared.limits.segment_bytes
            && entries + usage.entries <= shared.limits.segment_entries as u64;
        let fits_on_disk = estimate_copy_bytes(joined_bytes) <= room_bytes / 2;
        let may_join = is_small && fits_one_segment && fits_on_disk && find_linked(shared, usage).is_none();
        if !names.is_empty() && !may_join {
            break;
        }
        names.extend(&usage.names);
        bytes = joined_bytes;
        entries += usage.entries;
    }
    names.sort_unstable();
    (names, estimate_copy_bytes(bytes))
}

/// A file of this segment that has another hard link.
fn find_linked(shared: &Shared, usage: &Usage) -> Option<String> {
    usage
        .names
        .iter()
        .map(|name| name.with_extension(SEGMENT))
        .find(|file| shared.folder.has_other_link(file))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::parts::{KIB, folder_with_room, store_without_threads};
    use crate::write::tests::ManualStore;

    const AMPLE: u64 = 100 * MIB;
    const NEARLY_FULL: u64 = 4 * MIB;
    const FULL: u64 = 0;

    fn segment(number: u64, needed_bytes: u64) -> Usage {
        Usage { names: vec![FileName::new(7, number)], needed_bytes, entries: 3, ..Usage::default() }
    }

    #[test]
    fn a_rewrite_takes_in_earlier_segments_while_they_are_small_and_fit() {
        let (_directory, mut shared) = store_without_threads(0);
        shared.limits.segment_bytes = MIB;
        shared.limits.segment_entries = 9;
        let room_for_two = 2 * estimate_copy_bytes(30);
        for (sizes, room_bytes, left_out) in [
            (vec![64 * KIB, 1], AMPLE, 0),
            (vec![1, 64 * KIB + 1, 1], AMPLE, 2),
            (vec![200 * KIB, 100 * KIB], AMPLE, 0),
            (vec![200 * KIB + 1, 100 * KIB], AMPLE, 1),
            (vec![1, 2, MIB - 2], AMPLE, 1),
            (vec![1, 1, 1, 1], AMPLE, 1),
            (vec![10, 20], room_for_two, 0),
            (vec![10, 20], room_for_two - 1, 1),
        ] {
            let segments: Vec<Usage> =
                (1..).zip(&sizes).map(|(number, bytes)| segment(number, *bytes)).collect();
            let names: Vec<FileName> = segments.iter().skip(left_out).map(|usage| usage.names[0]).collect();
            let copy_bytes = estimate_copy_bytes(sizes.iter().skip(left_out).sum());
            assert_eq!(choose_inputs(&shared, &segments, room_bytes), (names, copy_bytes), "{sizes:?}");
        }
    }

    #[test]
    fn a_segment_waits_in_proportion_to_its_remainder_unless_the_disk_is_full() {
        let (_directory, mut shared) = store_without_threads(0);
        let now = Instant::now();
        let sealed = 1;
        let open = 2;
        // The needed, removed and obsolete KiB of a segment, and the seconds that it waits.
        for case @ (room_bytes, number, [needed, removed, obsolete], seconds) in [
            (AMPLE, sealed, [16, 1, 0], Some(60)),
            (AMPLE, sealed, [3200, 3200, 0], Some(200)),
            (AMPLE, sealed, [64_000, 1, 0], Some(2700)),
            (AMPLE, sealed, [3200, 0, 3200], None),
            (AMPLE, sealed, [3200, 0, 3201], Some(200)),
            (AMPLE, open, [3200, 0, 3201], None),
            (NEARLY_FULL, sealed, [3200, 1000, 599], Some(200)),
            (NEARLY_FULL, sealed, [3200, 1000, 600], Some(0)),
            (FULL, sealed, [3200, 99, 0], Some(60)),
            (FULL, sealed, [3200, 100, 0], Some(0)),
            (FULL, sealed, [3200, 0, 99], None),
            (FULL, sealed, [100, 0, 15], None),
            (FULL, sealed, [100, 0, 16], Some(0)),
            (FULL, open, [100, 0, 511], None),
            (FULL, open, [100, 0, 512], Some(0)),
        ] {
            shared.folder = folder_with_room(shared.folder.path(), room_bytes);
            let usage = Usage {
                removed_bytes: removed * KIB,
                obsolete_bytes: obsolete * KIB,
                ..segment(number, needed * KIB)
            };
            let waiting = Compactor::default().schedule(&shared, &[usage], open, now);
            assert_eq!(
                waiting.first().map(|(due, _)| due.duration_since(now).as_secs()),
                seconds,
                "{case:?}"
            );
        }
    }

    #[test]
    fn damage_never_waits_and_the_hurry_of_a_full_disk_ends() {
        let (_directory, mut shared) = store_without_threads(0);
        let start = Instant::now();
        let mut compactor = Compactor::default();
        let mut segments = [1, 2, 3].map(|number| segment(number, KIB));
        segments[0].names.push(FileName { revision: 1, ..FileName::new(7, 1) });
        segments[1].removed_bytes = KIB;
        segments[2].is_damaged = true;
        let later = start + shared.limits.compaction_wait_min;
        for (room_bytes, elapsed, expected) in [
            (FULL, Duration::ZERO, [(start, 1), (start, 2), (later, 0)]),
            (AMPLE, FULL_DISK_COOLDOWN / 2, [(start, 1), (start, 2), (later, 0)]),
            (AMPLE, FULL_DISK_COOLDOWN, [(start, 2), (later, 0), (later, 1)]),
        ] {
            shared.folder = folder_with_room(shared.folder.path(), room_bytes);
            assert_eq!(compactor.schedule(&shared, &segments, 4, start + elapsed), expected);
        }
    }

    #[test]
    fn a_split_that_lacked_room_is_tried_again_once_the_room_or_the_remainder_has_changed() {
        for (removed_since, lacking_mib, is_split) in [(0, 4, false), (1, 4, true), (0, 0, true)] {
            let store = ManualStore::with_sealed(&[3]);
            let mut compactor = Compactor::default();
            let shared = &store.shared;
            let name = store.name(1);
            let usage = Usage { names: vec![name], ..segment(1, AMPLE) };
            let output = FileName { revision: 1, ..name };
            assert!(matches!(compactor.split(shared, &usage, output, 0), Ok(Attempt::Blocked(_))));
            let FailedSplit { needed_bytes, copy_bytes: room_bytes } = compactor.failed_splits[&name];
            compactor.failed_splits.insert(
                name,
                FailedSplit {
                    needed_bytes: needed_bytes + removed_since,
                    copy_bytes: room_bytes + lacking_mib * MIB,
                },
            );
            match compactor.split(shared, &usage, output, room_bytes).expect("no error") {
                Attempt::Progressed => assert!(is_split),
                Attempt::Blocked(reason) => assert!(!is_split && reason.contains("free 4 MiB"), "{reason}"),
            }
            assert_eq!(shared.view().read(&[1, 2, 3]).expect("readable").len(), 3);
        }
    }

    #[test]
    fn the_next_copy_is_half_as_large_only_after_a_lack_of_room() {
        let mut compactor = Compactor::default();
        compactor
            .note_failure(&StoreError::io("copy".as_ref(), std::io::ErrorKind::QuotaExceeded.into()), 100);
        assert_eq!(compactor.copy_bytes_max, Some(50));
        compactor.note_failure(&StoreError::Closed, 100);
        assert_eq!(compactor.copy_bytes_max, None);
    }
}
