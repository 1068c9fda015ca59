//! Transactions that are answered before the database has them behave like all others: in reads, as duplicates, and after faults.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use redb::{TableDefinition, TableHandle as _};
use sorcha_peer_core::register::StoredAs;
use sorcha_stopwatch::Stopwatch;

use super::super::backlog::APPLY_FROM;
use super::super::schema::OUTBOX;
use super::durability::eventually;
use super::*;
use crate::StoredTransaction;

fn persist_with_key(store: &Store, number: u64) -> Result<u64, StoreFault> {
    submit(store, small(number), &format!("key {number}")).recv_timeout(TIMEOUT).expect("an answer")
}

fn has_backlog(store: &Store) -> bool {
    !store.shared.backlog.lock().is_empty()
}

/// A store with transaction 1 in the database, and 2 and 3 in the backlog.
fn store_with_backlog(disk: &FaultyDisk) -> Store {
    let (store, _) = open_on(disk);
    for number in 1..=3 {
        assert_eq!(persist_with_key(&store, number), Ok(number));
    }
    assert!(has_backlog(&store));
    store
}

#[test]
fn idempotency_keys_are_found_without_applying_the_backlog() {
    let store = store_with_backlog(&FaultyDisk::default());
    let (keys, found) =
        (["key 1", "key 3", "key 4"], vec![Some(small(1).0.id()), Some(small(3).0.id()), None]);
    assert_eq!(store.find_idempotency_keys(&keys).as_ref(), Ok(&found));
    assert!(has_backlog(&store));
    assert_eq!(store.contains(&[small(3).0.id()]), Ok(vec![true]));
    assert!(!has_backlog(&store));
    assert_eq!(store.find_idempotency_keys(&keys), Ok(found));
    store.close();
}

#[test]
fn reads_by_id_leave_the_backlog_alone_and_agree_with_the_database() {
    let store = store_with_backlog(&FaultyDisk::default());
    let ids = [3, 2].map(|number| small(number).0.id());
    let read = || {
        let fields = |stored: Option<StoredTransaction>| {
            stored.map(|it| (it.position, it.envelope, it.received, it.body))
        };
        let for_peer =
            |bytes_max| store.transactions(&ids, bytes_max).expect("readable").into_iter().map(fields);
        (
            ids.map(|id| store.transaction(&id).map(fields)),
            for_peer(5).chain(for_peer(6)).collect::<Vec<_>>(),
            [(0, usize::MAX), (2, 3), (6, 1), (99, 1)]
                .map(|(start, length)| store.body_part(&ids[0], start, length)),
            store.presence(&ids),
        )
    };
    let from_backlog = read();
    assert!(has_backlog(&store));
    let mixed = store.presence(&[1, 3, 4].map(|number| small(number).0.id()));
    assert_eq!(mixed, Ok(vec![StoredAs::Open, StoredAs::Open, StoredAs::Absent]));
    assert!(!has_backlog(&store));
    assert_eq!(from_backlog, read());
    store.close();
}

#[test]
fn a_duplicate_keeps_its_position_and_the_statistics_were_exact() {
    for duplicate in [1, 3] {
        let store = store_with_backlog(&FaultyDisk::default());
        assert_eq!(persist(&store, transaction(4, 7, vec![4; 1000])), Ok(4));
        let totals = || {
            let stats = store.stats();
            (stats.transactions, stats.open_transactions, stats.live_bytes, stats.oldest)
        };
        let predicted = totals();
        assert_eq!(persist(&store, small(duplicate)), Ok(duplicate));
        assert_eq!(totals(), predicted);
        store.close();
    }
}

#[test]
fn the_writer_applies_a_full_backlog() {
    let store = store_with_backlog(&FaultyDisk::default());
    let began = Stopwatch::start();
    let gathering = store.gather();
    let answers: Vec<_> =
        (4..=APPLY_FROM as u64 + 1).map(|number| submit(&store, small(number), "")).collect();
    drop(gathering);
    assert!(answers.iter().all(|answer| matches!(answer.recv_timeout(TIMEOUT), Ok(Ok(_)))));
    eventually(|| !has_backlog(&store));
    assert!(
        began.elapsed_without_load() < Duration::from_secs(14),
        "a checkpoint applies it after 15 s at the earliest"
    );
    store.close();
}

#[test]
fn the_backlog_is_stored_once_after_the_database_was_reopened() {
    let disk = FaultyDisk::default();
    let store = store_with_backlog(&disk);
    disk.set_faults(|faults| faults.failing_syncs = 1);
    assert_eq!(persist_with_key(&store, 4), Ok(4));
    assert_eq!(persist_with_key(&store, 5), Ok(5));
    store.close();
    assert_eq!(check_disk(&disk), [""; 0]);
    let [database, _] = disk.durable();
    let (store, recovered) = open_on(&FaultyDisk::with_content([database, Vec::new()]));
    assert_eq!((recovered.transactions, recovered.outbox), (5, 5), "a closed store needs no journal");
    store.close();
}

#[test]
fn a_backlog_that_fails_to_be_applied_is_replayed_from_the_journal() {
    let store = store_with_backlog(&FaultyDisk::default());
    let mut writes = store.shared.database.lock_writes();
    let txn = writes.take().expect("open");
    txn.delete_table(OUTBOX).expect("deleted");
    txn.open_table(TableDefinition::<u8, u8>::new(OUTBOX.name())).expect("a table of the wrong type");
    writes.keep(txn);
    drop(writes);
    let ids = [1, 2, 3].map(|number| small(number).0.id());
    assert!(store.contains(&ids).is_err());
    eventually(|| store.contains(&ids).inspect(|held| assert_eq!(*held, [true; 3])).is_ok());
    assert_eq!(persist_with_key(&store, 4), Ok(4));
    store.close();
}

#[test]
fn every_answered_transaction_is_found_by_a_concurrent_reader_and_after_a_power_failure() {
    // More than the store needs to begin buffering ids.
    const COUNT: u64 = 2000;
    let (disk, mut rng) = (FaultyDisk::default(), StdRng::seed_from_u64(38));
    let (store, _) = open_on(&disk);
    let assert_is_found = |store: &Store, number: u64| {
        let id = small(number).0.id();
        assert_eq!(store.find_idempotency_key(&format!("key {number}")), Ok(Some(id)));
        assert_eq!(store.transaction(&id).map(|stored| Some(stored?.position)), Ok(Some(number)));
        assert_eq!(store.contains(&[id]), Ok(vec![true]));
    };
    std::thread::scope(|scope| {
        let (answered, to_read) = mpsc::sync_channel(1);
        scope.spawn(|| to_read.into_iter().for_each(|number| assert_is_found(&store, number)));
        let mut last = 0;
        while last < COUNT {
            let burst = last + 1..=COUNT.min(last + rng.random_range(1..40));
            let answers: Vec<_> =
                burst.clone().map(|number| submit(&store, small(number), &format!("key {number}"))).collect();
            for (number, answer) in burst.zip(answers) {
                assert_eq!(answer.recv_timeout(TIMEOUT), Ok(Ok(number)));
                last = number;
            }
            if rng.random_bool(0.3) {
                answered.send(last).expect("the reader has found all");
            }
        }
    });
    let left = FaultyDisk::with_content(disk.after_power_failure(1));
    store.close();
    for disk in [left, disk] {
        let (store, recovered) = open_on(&disk);
        assert_eq!((recovered.transactions, recovered.outbox), (COUNT, COUNT));
        (1..=COUNT).for_each(|number| assert_is_found(&store, number));
        store.close();
        assert_eq!(check_disk(&disk).first(), None);
    }
}
