//! Frees the space of transactions that have left the store.
//!
//! A segment of which nothing is needed is deleted. Retention removes the oldest transactions first, so that is the usual case. A segment
//! whose remainder must stay is rewritten: the outbox, registers with a longer retention, or idempotency keys. It waits for that in
//! proportion to the remainder, so that little is written for each removed byte, and still no removed byte stays longer than an hour.
//! On a full disk it does not wait, and is `split` if there is no room for its whole remainder.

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

/// A segment waits one second for each so many bytes that its rewriting copies (guess: 1.4 GB a day for each retention age).
const COPIED_BYTES_PER_SECOND: u64 = 16 * 1024;
/// Leaves time within the hour for retention and for the rewriting itself.
const WAIT_MAX: Duration = Duration::from_secs(45 * 60);
/// A segment that is rewritten takes in the one before it if that is at most twice as large, or has at most this size. So small segments do
/// not pile up, and a byte is copied only a few times for that.
const SMALL_SEGMENT_BYTES: u64 = 64 * 1024;
/// On a full disk a segment is rewritten at once if that copies at most so many bytes for each that it frees (guess).
const FULL_DISK_COST_MAX: u64 = 32;
/// A disk counts as full for so long after it was, so that compaction does not stop at the first free megabytes (guess).
const FULL_DISK_HURRY: Duration = Duration::from_secs(120);
/// On a full disk a segment is rewritten for so many bytes of old cursors and keys: an open one, which costs a snapshot, and a sealed one.
const OPEN_OBSOLETE_BYTES_MIN: u64 = 512 * 1024;
const SEALED_OBSOLETE_BYTES_MIN: u64 = 16 * 1024;

/// The result of an attempt to compact a segment.
enum Attempt {
    Progressed,
    /// Why it cannot be compacted now, and what the administrator can do.
    Blocked(String),
}

#[derive(Default)]
pub(super) struct Compactor {
    /// No segment waits, until none has removed bytes.
    pub(super) compacts_all: bool,
    /// Since when each segment has had bytes to free, by number.
    waiting_since: BTreeMap<u64, Instant>,
    /// Until when the disk counts as full.
    hurries_until: Option<Instant>,
    /// Segments that are no longer used, and could not be deleted yet.
    undeleted: Vec<FileName>,
    /// A segment whose end is no longer used, and could not be cut off yet.
    uncut: Option<Cut>,
    /// For files that could not be split, their needed bytes at that time and the room that a split takes. It saves reading them again.
    unsplit: BTreeMap<FileName, (u64, u64)>,
    /// Half of the last copy, if that has not fitted although the disk reported room for it, as under a quota.
    copy_bytes_max: Option<u64>,
}

impl Compactor {
    /// Deletes the segments that are not needed, and compacts one that is due. Only segments before `snapshot_segment` are touched; for a later
    /// one it seals the open segment if it `may_seal`. Returns when the next step is due.
    pub(super) fn step(
        &mut self,
        shared: &Shared,
        snapshot_segment: u64,
        may_seal: bool,
    ) -> Result<Option<Instant>, StoreError> {
        self.undeleted.retain(|name| delete(shared, &[*name]).is_err());
        self.finish_cut(shared)?;
        let now = Instant::now();
        let keys_from = shared.keys_from();
        let (view, open) = shared.view_and_open_segment();
        let segments = view.parts().chunk_by(|one, next| one.segment.name.number == next.segment.name.number);
        let mut segments: Vec<Usage> = segments.map(|parts| Usage::of(parts, keys_from)).collect();
        drop(view);
        // The reason of a parked transaction that a purge has found counts as a removed byte.
        let with_reasons = shared.contents.lock().state.reasons.to_rewrite.clone();
        for usage in &mut segments {
            usage.removed_bytes += u64::from(usage.names.iter().any(|name| with_reasons.contains(name)));
        }
        for unneeded in
            segments.extract_if(.., |usage| usage.entries == 0 && usage.number() < snapshot_segment)
        {
            install(shared, &unneeded.names, None, |_, _, _| ())?;
            self.delete_unused(shared, &unneeded.names)?;
        }

        let room_bytes = shared.folder.room.bytes_for(Purpose::Compaction);
        let room_bytes = room_bytes.min(self.copy_bytes_max.take().unwrap_or(u64::MAX));
        let waiting = self.schedule(shared, &segments, open.number, now);
        let mut obstacle =
            self.undeleted.first().map(|name| format!("{} cannot be deleted", name.with_extension(SEGMENT)));
        for (_, index) in waiting.iter().filter(|(due, _)| *due <= now) {
            let usage = &segments[*index];
            if usage.number() >= snapshot_segment {
                // The seal asks for a snapshot. One that is asked for already is written by the next pass.
                if may_seal && !shared.tasks.has_snapshot() {
                    shared.write(WriteOperation::Seal)?;
                }
                return Ok(Some(now));
            }
            match self.compact(shared, &segments[..=*index], room_bytes)? {
                Attempt::Progressed => return Ok(Some(now)),
                Attempt::Blocked(reason) => {
                    obstacle = obstacle.or((usage.removed_bytes > 0 || usage.is_damaged).then_some(reason));
                }
            }
        }
        // What is blocked stays due, so that the obstacle is reported until it is gone.
        self.compacts_all &= obstacle.is_some();
        *shared.counters.compaction_obstacle.lock() = obstacle;
        Ok(waiting.into_iter().map(|(due, _)| due).find(|due| *due > now))
    }

    /// The indices of the segments that are worth a compaction, by the time at which it is due.
    fn schedule(
        &mut self,
        shared: &Shared,
        segments: &[Usage],
        open_segment: u64,
        now: Instant,
    ) -> Vec<(Instant, usize)> {
        if shared.folder.room.is_full() {
            self.hurries_until = Some(now + FULL_DISK_HURRY);
        }
        let is_full = self.hurries_until > Some(now);
        let is_nearly_full = shared.folder.room.is_nearly_full();
        let earlier = std::mem::take(&mut self.waiting_since);
        let mut waiting = Vec::new();
        for (index, usage) in segments.iter().enumerate() {
            let is_sealed = usage.number() < open_segment;
            let obsolete_bytes_min =
                if is_sealed { SEALED_OBSOLETE_BYTES_MIN } else { OPEN_OBSOLETE_BYTES_MIN };
            let is_cheap = usage.garbage_bytes() >= usage.needed_bytes / FULL_DISK_COST_MAX;
            let has_obsolete = is_sealed && usage.obsolete_bytes > usage.needed_bytes
                || is_full && is_cheap && usage.obsolete_bytes >= obsolete_bytes_min;
            if !(usage.removed_bytes > 0 || usage.is_damaged || usage.names.len() > 1 || has_obsolete) {
                continue;
            }
            let is_urgent = self.compacts_all
                || usage.is_damaged
                || is_full && is_cheap
                || is_nearly_full && usage.garbage_bytes() >= usage.needed_bytes / 2;
            let seconds = if is_full { 0 } else { usage.needed_bytes / COPIED_BYTES_PER_SECOND };
            let wait = Duration::from_secs(seconds).min(WAIT_MAX).max(shared.limits.compaction_wait_min);
            let since = earlier.get(&usage.number()).copied().unwrap_or(now);
            self.waiting_since.insert(usage.number(), since);
            waiting.push((if is_urgent { since } else { since + wait }, index));
        }
        self.unsplit.retain(|name, _| self.waiting_since.contains_key(&name.number));
        let bytes = waiting.iter().map(|(_, index)| segments[*index].garbage_bytes()).sum();
        shared.counters.reclaimable_bytes.store(bytes, Ordering::Relaxed);
        waiting.sort_unstable();
        waiting
    }

    /// Rewrites the last of these segments, or as much of it as fits into `room_bytes`.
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
        // Deleting such a file frees nothing, so its copy may not come out of the reserve. Nor may the file be cut.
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

    /// Moves the end of one of a segment's files to `output`.
    fn split(
        &mut self,
        shared: &Shared,
        segment: &Usage,
        output: FileName,
        room_bytes: u64,
    ) -> Result<Attempt, StoreError> {
        let mut least_bytes = estimate_copy_bytes(segment.needed_bytes);
        for name in &segment.names {
            let file =
                Usage::of(&shared.view().parts_of(&[*name]).cloned().collect::<Vec<_>>(), shared.keys_from());
            if file.garbage_bytes() == 0 && !file.is_damaged {
                continue;
            }
            let known = self.unsplit.get(name).filter(|(needed_bytes, _)| *needed_bytes == file.needed_bytes);
            if let Some((_, copy_bytes)) = known.filter(|(_, copy_bytes)| *copy_bytes > room_bytes) {
                least_bytes = least_bytes.min(*copy_bytes);
                continue;
            }
            let cut = Cut::find(shared, *name, room_bytes)?;
            if cut.copy_bytes > room_bytes {
                self.unsplit.insert(*name, (file.needed_bytes, cut.copy_bytes));
                least_bytes = least_bytes.min(cut.copy_bytes);
                continue;
            }
            let _loan = shared.folder.room.lend_to_compaction(cut.copy_bytes);
            cut.move_end(shared, output).inspect_err(|error| self.note_failure(error, cut.copy_bytes))?;
            self.uncut = Some(cut);
            return self.finish_cut(shared).map(|()| Attempt::Progressed);
        }
        Ok(Attempt::Blocked(format!(
            "there is no room to rewrite a file of the store: free {} MiB on its disk",
            least_bytes.saturating_sub(room_bytes).div_ceil(MIB)
        )))
    }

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

    fn note_failure(&mut self, error: &StoreError, copy_bytes: u64) {
        self.copy_bytes_max = error.is_lack_of_room().then_some(copy_bytes / 2);
    }

    fn finish_cut(&mut self, shared: &Shared) -> Result<(), StoreError> {
        self.uncut.map_or(Ok(()), |cut| cut.truncate(shared))?;
        self.uncut = None;
        Ok(())
    }

    fn delete_unused(&mut self, shared: &Shared, names: &[FileName]) -> Result<(), StoreError> {
        delete(shared, names).inspect_err(|_| self.undeleted.extend(names))
    }
}

/// The files of the last of these segments, and of the small ones before it; and the room for their copy.
fn choose_inputs(shared: &Shared, segments: &[Usage], room_bytes: u64) -> (Vec<FileName>, u64) {
    let mut names = Vec::new();
    let mut bytes = 0;
    let mut entries = 0;
    for usage in segments.iter().rev() {
        let fits = usage.needed_bytes <= SMALL_SEGMENT_BYTES.max(2 * bytes)
            && bytes + usage.needed_bytes <= shared.limits.segment_bytes
            && estimate_copy_bytes(bytes + usage.needed_bytes) <= room_bytes / 2
            && find_linked(shared, usage).is_none()
            && entries + usage.entries <= shared.limits.segment_entries as u64;
        if !names.is_empty() && !fits {
            break;
        }
        names.extend(&usage.names);
        bytes = bytes + usage.needed_bytes;
        entries = entries + usage.entries;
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
            (AMPLE, FULL_DISK_HURRY / 2, [(start, 1), (start, 2), (later, 0)]),
            (AMPLE, FULL_DISK_HURRY, [(start, 2), (later, 0), (later, 1)]),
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
            let (needed_bytes, room_bytes) = compactor.unsplit[&name];
            compactor.unsplit.insert(name, (needed_bytes + removed_since, room_bytes + lacking_mib * MIB));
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
