//! Small groups overwrite padding. It is never reported as damage, never hides damage, and never stays in a
//! sealed segment.

use std::path::PathBuf;
use std::sync::Arc;

use super::faulty_disk::{Failure, FaultyDisk, Image, assert_intact, read_position, settings};
use super::{Transaction, files_with_extension, open, persist, transaction};
use crate::folder::Call;
use crate::log::change::Change;
use crate::log::name::SEGMENT;
use crate::log::padding::{FILLER, SMALL_GROUPS_MIN};
use crate::log::record::Record;
use crate::operation::WriteOperation;
use crate::room::MIB;
use crate::{Store, check};

/// Nearly a page, so that a power failure can tear it.
fn order(number: u64) -> Transaction {
    transaction(number, 1_000_000 + number, vec![number as u8; 3000])
}

/// A store that has written many small groups and then the first order, and the path of its open segment.
fn start_on(capacity_bytes: u64, reports_capacity: bool) -> (Arc<FaultyDisk>, Store, PathBuf) {
    let disk = FaultyDisk::empty(0);
    let store = disk.open(&settings(100)).expect("the store opens");
    store.compact().expect("idle");
    disk.control(|controls| {
        controls.capacity_bytes = Some(capacity_bytes);
        controls.reports_capacity = reports_capacity;
    });
    for _ in 0..SMALL_GROUPS_MIN {
        let records = vec![Record::Change(Change::AcceptExpired(1))];
        store.shared.write(WriteOperation::Append(records)).expect("durable");
    }
    assert_eq!(persist(&store, order(1)), Ok(1));
    let segment = files_with_extension(disk.path(), SEGMENT).pop().expect("a segment");
    (disk, store, segment)
}

fn start_padded() -> (Arc<FaultyDisk>, Store, PathBuf) {
    let (disk, store, segment) = start_on(1024 * MIB, true);
    assert!(has_padding(&disk.synced_image()));
    (disk, store, segment)
}

fn has_padding(image: &Image) -> bool {
    image.names(".log").iter().any(|name| image.0[name].ends_with(&[FILLER; 64]))
}

#[track_caller]
fn assert_recovers(image: &Image, orders: u64) {
    let directory = image.restore();
    let (store, _) = open(directory.path());
    assert!((1..=orders).all(|number| read_position(&store, &order(number)) == Some(number)));
    assert_eq!((store.stats().damaged, store.stats().is_damage_uncounted), (0, false));
    store.compact().expect("compacted");
    store.close();
    assert_intact(directory.path());
}

#[test]
fn padding_is_no_damage_after_a_kill_unless_it_stands_in_place_of_a_record() {
    let (disk, store, segment) = start_padded();
    let before = std::fs::read(&segment).expect("readable");
    assert_eq!(persist(&store, order(2)), Ok(2));
    assert_eq!(std::fs::read(&segment).expect("readable").len(), before.len());
    let killed = Image::read(disk.path()).restore();
    store.close();
    let report = crate::repair(killed.path()).expect("repaired");
    assert!(!report.has_loss() && report.notes.is_empty() && report.transactions == 2, "{report:?}");

    std::fs::write(segment, before).expect("written");
    assert!(!check(disk.path()).expect("checked").faults.is_empty());
}

#[test]
fn a_seal_and_a_stop_remove_the_padding_durably() {
    let (disk, store, _) = start_padded();
    store.shared.write(WriteOperation::Seal).expect("sealed");
    assert!(!has_padding(&disk.synced_image()));
    store.close();

    let (disk, store, _) = start_padded();
    store.close();
    assert!(!has_padding(&disk.synced_image()));
}

#[test]
fn no_power_failure_or_failed_sync_in_the_padding_loses_what_was_acknowledged() {
    let (disk, store, _) = start_padded();
    for number in 2..=4 {
        disk.control(|controls| controls.image_label = Some(number as usize - 1));
        disk.set_failures((number == 4).then(|| Failure { times: 1, ..Failure::of(Call::Sync, ".log") }));
        assert_eq!(persist(&store, order(number)), Ok(number));
    }
    disk.control(|controls| controls.image_label = Some(4));
    store.close();
    for (orders, image) in disk.control(|controls| std::mem::take(&mut controls.images)) {
        assert_recovers(&image, orders as u64);
    }
}

#[test]
fn a_nearly_full_disk_takes_groups_without_padding() {
    for (capacity_bytes, reports_capacity) in [(12 * MIB, true), (100_000, false)] {
        let (disk, store, _) = start_on(capacity_bytes, reports_capacity);
        assert!(!has_padding(&disk.synced_image()));
        store.close();
    }
}

#[test]
fn a_deleted_segment_is_written_back_without_padding() {
    let (disk, store, segment) = start_padded();
    std::fs::remove_file(segment).expect("removed");
    assert_eq!(persist(&store, order(2)), Ok(2));
    store.close();
    assert!(!has_padding(&disk.synced_image()));
    assert_recovers(&disk.synced_image(), 2);
}
