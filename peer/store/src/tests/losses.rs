//! What the disk has lost counts as missing until it returns or the loss is accepted, and no cursor gets
//! twice what it had acknowledged.

use sorcha_peer_cursors::failover::TrackId;

use super::faulty_disk::{PAGE_BYTES, read_position, settings, temporary_directory};
use super::*;
use crate::{LogItem, repair};

/// Damages the store in a state directory.
type Damage = fn(&Path);

fn order(number: u64) -> Transaction {
    transaction(number, number, vec![number as u8; 500])
}

fn start(directory: &Path, segment_entries: usize) -> Store {
    open_with(directory, &settings(segment_entries), None).expect("the store opens").0
}

/// A stopped store with 40 orders of two runs. The cursor `done` has acknowledged all of them, and `new`
/// none.
fn store_orders(segment_entries: usize) -> tempfile::TempDir {
    let directory = temporary_directory();
    for last in [20, 40] {
        let store = start(directory.path(), segment_entries);
        (last - 19..=last).for_each(|number| assert_eq!(persist(&store, order(number)), Ok(number)));
        block_on(store.acknowledge("done", last)).expect("durable");
        block_on(store.acknowledge("new", 0)).expect("durable");
        store.compact().expect("indexed");
        store.close();
    }
    directory
}

fn change_first_segment(directory: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let path = files_with_extension(directory, "log").remove(0);
    let mut bytes = std::fs::read(&path).expect("readable");
    change(&mut bytes);
    std::fs::write(path, bytes).expect("written");
}

fn cut_first_segment(directory: &Path) {
    change_first_segment(directory, |bytes| bytes.truncate(bytes.len() / 2));
}

fn remove_all(directory: &Path, extension: &str) {
    for path in files_with_extension(directory, extension) {
        std::fs::remove_file(path).expect("removed");
    }
}

fn fetch_orders(store: &Store) {
    persist_all(store, &(1..=40).rev().map(order).collect::<Vec<_>>());
}

fn count_behind(store: &Store, cursor: &str) -> u64 {
    store.cursor_lags(Some(cursor)).expect("readable")[0].behind
}

fn read_missing(store: &Store) -> (u64, bool) {
    (store.stats().damaged_missing, store.stats().is_damage_uncounted)
}

#[test]
fn lost_transactions_are_missing_until_they_return_and_are_not_delivered_twice() {
    let damages: [Damage; 4] = [
        cut_first_segment,
        |directory| change_first_segment(directory, |bytes| *bytes = vec![0; 5000]),
        |directory| remove_all(directory, "log"),
        |directory| {
            cut_first_segment(directory);
            assert!(repair(directory).expect("repaired").missing > 0);
        },
    ];
    for (segment_entries, restarts) in [(100, 0), (100, 2), (15, 0), (15, 2)] {
        for (number, damage) in damages.iter().enumerate() {
            let directory = store_orders(segment_entries);
            let case = (segment_entries, restarts, number);
            damage(directory.path());
            (0..restarts).for_each(|_| start(directory.path(), segment_entries).close());
            let store = start(directory.path(), segment_entries);
            let lost = 40 - store.stats().transactions;
            assert_eq!((lost > 0, read_missing(&store)), (true, (lost, false)), "{case:?}");
            fetch_orders(&store);
            // A reader of an earlier run may have passed the empty positions.
            assert_eq!(*store.head().borrow(), if restarts == 0 { 40 } else { 40 + lost }, "{case:?}");
            store.close();
            let store = start(directory.path(), segment_entries);
            assert_eq!(read_missing(&store), (0, false), "{case:?}");
            assert_eq!(["done", "new"].map(|cursor| count_behind(&store, cursor)), [0, 40], "{case:?}");
            store.close();
        }
    }
}

#[test]
fn a_cursor_that_has_acknowledged_only_the_gap_gets_the_transactions_later() {
    let directory = store_orders(100);
    let store = start(directory.path(), 100);
    block_on(store.acknowledge("recreated", 40)).expect("durable");
    store.close();
    cut_first_segment(directory.path());
    let store = start(directory.path(), 100);
    let lost = store.stats().damaged_missing;
    assert!(matches!(
        store.log_after(0, 100).expect("readable").last(),
        Some(LogItem::Removed { to: 40, .. })
    ));
    block_on(store.delete_cursor("recreated")).expect("durable");
    for cursor in ["new", "recreated"] {
        block_on(store.acknowledge(cursor, 40)).expect("durable");
    }
    fetch_orders(&store);
    assert_eq!(["done", "new", "recreated"].map(|cursor| count_behind(&store, cursor)), [0, lost, lost]);
    assert!(
        store.is_repeat_for("done", TrackId::FIRST, 41) && !store.is_repeat_for("new", TrackId::FIRST, 41)
    );
    store.close();
}

#[test]
fn a_segment_that_is_lost_with_its_table_is_recognised_by_the_lookup() {
    let directory = store_orders(15);
    remove_all(directory.path(), "index");
    cut_first_segment(directory.path());
    let store = start(directory.path(), 15);
    assert!(store.stats().damaged_missing > 0);
    fetch_orders(&store);
    assert_eq!((read_missing(&store), count_behind(&store, "done")), ((0, false), 0));
    store.close();
}

#[test]
fn a_loss_counts_across_restarts_until_it_is_accepted() {
    let damages: [(Damage, bool); 3] = [
        (|directory| remove_all(directory, "outline"), false),
        (|directory| std::fs::remove_file(directory.join("store/tail")).expect("removed"), true),
        (|directory| std::fs::remove_dir_all(directory.join("store")).expect("removed"), true),
    ];
    for (damage, is_uncounted) in damages {
        let directory = store_orders(100);
        cut_first_segment(directory.path());
        damage(directory.path());
        start(directory.path(), 100).close();
        let store = start(directory.path(), 100);
        let counted = if is_uncounted { 0 } else { 40 - store.stats().transactions };
        persist(&store, order(41)).expect("durable");
        assert_eq!(read_missing(&store), (counted, is_uncounted));
        block_on(store.accept_loss()).expect("durable");
        store.close();
        let store = start(directory.path(), 100);
        assert_eq!(read_missing(&store), (0, false));
        store.close();
    }
}

#[test]
fn a_segment_that_is_put_back_yields_its_transactions() {
    for segment_entries in [15, 100] {
        let directory = store_orders(segment_entries);
        let path = files_with_extension(directory.path(), "log").remove(0);
        let away = directory.path().join("away");
        std::fs::rename(&path, &away).expect("moved");
        open_idle(directory.path()).close();
        std::fs::rename(&away, &path).expect("moved");
        let store = open_idle(directory.path());
        assert!((1..=40).all(|number| read_position(&store, &order(number)).is_some()));
        assert_eq!((read_missing(&store), count_behind(&store, "done")), ((0, false), 0));
        close_and_check(&store, directory.path());
    }
}

#[test]
fn neighbouring_pages_do_not_cost_all_transactions_of_a_certificate() {
    for (count, pages) in [(40, 2), (300, 16)] {
        let directory = temporary_directory();
        let store = start(directory.path(), 1000);
        (1..=count).for_each(|number| assert_eq!(persist(&store, order(number)), Ok(number)));
        store.close();
        change_first_segment(directory.path(), |bytes| bytes[..pages * PAGE_BYTES].fill(0));
        let lost = repair(directory.path()).expect("repaired").lost.len();
        assert!((1..=pages * PAGE_BYTES / 600 + 1).contains(&lost), "{lost} of {count}");
    }
}

#[test]
fn a_cut_does_not_bring_back_a_removed_writer() {
    let directory = store_orders(100);
    let register = "test/orders";
    let store = start(directory.path(), 100);
    save(&store, update(register, &[(OTHER, 1)]));
    store.close();
    cut_first_segment(directory.path());
    let store = start(directory.path(), 100);
    assert_eq!(store.registers_after("", 1).expect("readable")[0].last_valid, [last(OTHER, 1)]);
    store.close();
}
