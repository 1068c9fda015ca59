//! The account of the disk's room, and the limits that follow from the size of the disk.

use std::sync::atomic::{AtomicU64, Ordering};

use super::*;
use crate::room::RESERVE_FILE;

const SLACK: u64 = 128 * KIB;

/// The room of a store with snapshots of 2 MiB and segments of 16 MiB, and the free bytes that its disk
/// reports.
fn room_in(folder: &Path, store_bytes: u64, free_bytes: u64) -> (Room, Arc<AtomicU64>) {
    let free = Arc::new(AtomicU64::new(free_bytes));
    let reported = Arc::clone(&free);
    let gauge = move || Some(DiskSpace { size_bytes: 1 << 40, free_bytes: reported.load(Ordering::Relaxed) });
    let room = Room::new(folder, Box::new(gauge));
    room.note_snapshot_size(2 * MIB);
    room.measure_store(16 * MIB, || store_bytes);
    (room, free)
}

/// As [`room_in`], where the reserve file cannot be created.
fn room_without_file(store_bytes: u64, free_bytes: u64) -> (Room, Arc<AtomicU64>) {
    room_in(&temporary_directory().path().join("absent"), store_bytes, free_bytes)
}

#[test]
fn each_purpose_leaves_room_for_the_more_important_ones() {
    let purposes = [Purpose::Transactions, Purpose::Index, Purpose::Records, Purpose::Compaction];
    for (store, free, reserve, transactions, index) in
        [(40, 100, 19, 74, 78), (4, 20, 7, 3, 10), (40, 10, 7, 0, 0)]
    {
        let (room, _) = room_without_file(store * MIB, free * MIB);
        assert_eq!(room.reserve_bytes(), reserve * MIB);
        let expected = [transactions * MIB, index * MIB, (free - reserve) * MIB - SLACK, free * MIB - SLACK];
        for (purpose, bytes) in purposes.into_iter().zip(expected) {
            assert!(room.check(purpose, bytes).is_ok(), "{purpose:?} in {free} MiB");
            assert!(room.check(purpose, bytes + 1).expect_err("too much").is_lack_of_room());
        }
        room.keep_for_import(MIB);
        assert_eq!(purposes.map(|purpose| room.bytes_for(purpose) / MIB), [free, free - 1, free, free - 1]);
    }
}

#[test]
fn a_write_that_ends_while_the_store_is_measured_still_grows_the_reserve() {
    let (room, _) = room_without_file(4 * MIB, 100 * MIB);
    room.measure_store(16 * MIB, || {
        drop(room.lend(MIB));
        4 * MIB
    });
    assert_eq!(room.reserve_bytes(), 8 * MIB);
}

#[test]
fn a_disk_is_full_below_a_megabyte_or_until_a_refused_write_fits() {
    let (room, free) = room_without_file(40 * MIB, 100 * MIB);
    let judge = |bytes: u64| {
        free.store(26 * MIB + bytes, Ordering::Relaxed);
        assert_eq!(room.bytes_for(Purpose::Transactions), bytes);
        (room.is_nearly_full(), room.is_full())
    };
    assert_eq!(
        [23 * MIB, 23 * MIB - 1, MIB, MIB - 1].map(judge),
        [(false, false), (true, false), (true, false), (true, true)]
    );
    assert!(room.check(Purpose::Transactions, 50 * MIB).is_err());
    assert_eq!([50 * MIB - 1, 50 * MIB].map(judge), [(true, true), (false, false)]);
}

#[test]
fn every_write_is_tried_on_a_disk_that_reports_no_space() {
    let directory = temporary_directory();
    let room = Room::new(directory.path(), Box::new(|| None));
    assert!(room.check(Purpose::Transactions, u64::MAX).is_ok());
    assert_eq!((room.last_transaction_bytes(), room.is_nearly_full()), (None, false));
    assert_eq!(DiskSpace::at(Path::new("/proc")), None);
    assert!(DiskSpace::at(Path::new(".")).is_some());
}

#[test]
fn a_running_compaction_takes_no_room_from_other_writes() {
    let (room, free) = room_without_file(4 * MIB, 100 * MIB);
    let available = |free_mib: u64| {
        free.store(free_mib * MIB, Ordering::Relaxed);
        (room.bytes_for(Purpose::Compaction) + SLACK) / MIB
    };
    let compaction = room.lend_to_compaction(10 * MIB);
    assert_eq!([100, 90, 85].map(available), [100, 100, 95]);
    drop(room.lend(2 * MIB));
    assert_eq!((available(90), room.reserve_bytes()), (98, 7 * MIB));
    drop(compaction);
    assert_eq!((available(90), room.reserve_bytes()), (90, 9 * MIB), "the reserve grows with the store");
}

#[test]
fn the_reserve_is_given_up_only_for_a_write_that_has_no_other_room() {
    for (is_compaction, needed) in [(false, MIB + SLACK), (true, 2 * MIB + SLACK)] {
        let directory = temporary_directory();
        let (room, free) = room_in(directory.path(), 0, 100 * MIB);
        let file = directory.path().join(RESERVE_FILE);
        for lacking in [0, 1] {
            free.store(needed - lacking, Ordering::Relaxed);
            let loan = if is_compaction { room.lend_to_compaction(MIB) } else { room.lend(MIB) };
            assert_eq!(file.exists(), lacking == 0);
            drop(loan);
            assert!(file.exists());
        }
        std::fs::remove_file(file).expect("removed");
        free.store(8 * MIB, Ordering::Relaxed);
        assert_eq!(room.bytes_for(Purpose::Compaction), 8 * MIB - SLACK, "a deleted reserve is noticed");
    }
}

#[test]
fn a_small_disk_gets_small_segments_and_a_large_transaction_its_own() {
    for (disk, segment, largest_shared) in
        [(MIB, 256 * KIB, 512 * KIB), (128 * MIB, 2 * MIB, 2 * MIB), (1 << 40, 32 * MIB, 32 * MIB)]
    {
        let limits = Limits::default().on_disk_of(disk);
        assert_eq!(limits.segment_bytes, segment);
        assert!(!limits.needs_own_segment(largest_shared) && limits.needs_own_segment(largest_shared + 1));
    }
}

#[test]
fn a_lack_of_room_asks_for_a_compaction_if_that_can_free_bytes() {
    let (_directory, mut shared) = store_without_threads(0);
    shared.folder = folder_with_room(shared.folder.path(), MIB);
    for (wanted, reclaimable, requests) in [(MIB, 1, 0), (MIB + 1, 0, 0), (MIB + 1, 1, 1)] {
        shared.counters.reclaimable_bytes.store(reclaimable, Ordering::Relaxed);
        shared.measure_room(wanted);
        assert_eq!(shared.tasks.take(Instant::now()).number, requests);
    }
}
