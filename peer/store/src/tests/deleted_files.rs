//! Another program deletes, moves or empties the files of a running store: what is confirmed afterwards is
//! durable, and what can still be read is saved.

use super::faulty_disk::{Failure, FaultyDisk, read_position, settings};
use super::*;
use crate::folder::Call;

/// A store that has just started, with two sealed segments and an open one.
fn start() -> (Arc<FaultyDisk>, Store) {
    let disk = FaultyDisk::empty(0);
    let store = disk.open(&settings(4)).expect("the store opens");
    (1..=10).for_each(|number| assert_eq!(persist(&store, small(number)), Ok(number)));
    store.close();
    let store = disk.open(&settings(4)).expect("the store opens");
    store.compact().expect("idle");
    (disk, store)
}

fn clean_up(disk: &FaultyDisk, extension: &str, job: fn(&Path)) {
    for path in files_with_extension(disk.path(), extension) {
        job(&path);
    }
}

fn delete(path: &Path) {
    std::fs::remove_file(path).expect("removed");
}

fn empty(path: &Path) {
    std::fs::write(path, "").expect("written");
}

fn rotate(path: &Path) {
    std::fs::rename(path, path.with_extension("log.1")).expect("moved");
    empty(path);
}

#[track_caller]
fn assert_holds(directory: &Path, mut numbers: std::ops::RangeInclusive<u64>, missing: u64) {
    let (store, _) = open(directory);
    assert!(numbers.all(|number| read_position(&store, &small(number)) == Some(number)));
    assert_eq!((store.stats().damaged_missing, store.stats().is_damage_uncounted), (missing, false));
    store.close();
}

#[test]
fn deleted_or_rotated_segments_are_written_back_with_the_next_write_or_at_a_stop() {
    for (job, last) in [(delete as fn(&Path), 10), (delete, 11), (rotate, 10), (rotate, 11)] {
        let (disk, store) = start();
        clean_up(&disk, "log", job);
        assert_eq!(persist(&store, small(last)), Ok(last));
        assert_eq!(read_position(&store, &small(1)), Some(1));
        store.close();
        assert_holds(disk.synced_image().restore().path(), 1..=last, 0);
    }
}

#[test]
fn an_idle_store_notices_deleted_files_and_saves_them_once_it_can() {
    let (disk, store) = start();
    disk.set_failures([Failure::of(Call::Write, ".log.new")]);
    for extension in ["log", "snapshot", "index", "outline"] {
        clean_up(&disk, extension, delete);
    }
    delete(&disk.path().join("store/tail"));
    wait_until("it is reported", || store.disk_warning().contains("cannot be written back"));
    disk.set_failures([]);
    wait_until("they are saved", || store.disk_warning().contains("has written back"));
    store.compact().expect("idle");
    assert_holds(disk.synced_image().restore().path(), 1..=10, 0);
    store.close();
}

#[test]
fn emptied_segments_are_reported_as_lost_and_later_transactions_are_durable() {
    let (disk, store) = start();
    assert_eq!(persist(&store, small(11)), Ok(11));
    clean_up(&disk, "log", empty);
    (12..=20).for_each(|number| assert_eq!(persist(&store, small(number)), Ok(number)));
    wait_until("the loss is reported", || store.stats().damaged_missing == 11);
    store.close();
    assert_holds(disk.path(), 12..=20, 11);
}

#[test]
fn a_store_refuses_transactions_while_its_folder_is_away() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = open_idle(directory.path());
    let [here, away] = ["store", "away"].map(|name| directory.path().join(name));
    assert_eq!(persist(&store, small(1)), Ok(1));
    std::fs::rename(&here, &away).expect("moved");
    persist(&store, small(2)).expect_err("refused");
    std::fs::rename(&away, &here).expect("moved");
    assert_eq!(persist(&store, small(2)), Ok(2));
    store.close();
    assert_holds(directory.path(), 1..=2, 0);
}
