//! Damaged transactions never reach a reader: they are removed, fetched from other peers, and return to their positions.

use redb::ReadableTable;

use super::super::schema::{CERTIFICATES, CURSORS, LOG, PEER_RECORDS, SEGMENTS, TREES};
use super::repair::{edit_database, signed};
use super::*;
use crate::{CursorState, LogItem};

const LARGE: usize = 300_000;

/// Creates a store with small transactions, and one with a large body at position 4.
fn filled(directory: &Path) -> Vec<Transaction> {
    let body = |number: u64| match number {
        4 => (0..LARGE).map(|at| (at / 7) as u8).collect(),
        _ => format!("pay {number} to Ann").into_bytes(),
    };
    let held: Vec<_> = (1..=8).map(|number| transaction(number, number, body(number))).collect();
    let held = signed(&held);
    let (store, _) = open(directory);
    for (number, transaction) in (1..).zip(&held) {
        assert_eq!(persist(&store, transaction.clone()), Ok(number));
    }
    store.close();
    held
}

/// Changes the last byte of `part` in a row of the log.
fn damage_row(directory: &Path, position: u64, part: &[u8]) {
    edit_database(directory, |txn| {
        let mut log = txn.open_table(LOG)?;
        let mut row = log.get(position)?.expect("there").value().to_vec();
        let at = row.windows(part.len()).position(|window| window == part).expect("in the row");
        row[at + part.len() - 1] ^= 4;
        log.insert(position, row.as_slice())?;
        Ok(())
    });
}

/// Opens a store whose other peers have all these transactions.
fn open_with_peers(directory: &Path, held: &[Transaction]) -> Store {
    let (store, _) = open(directory);
    let (others, to) = (held.to_vec(), store.clone());
    store.on_damaged_transaction(move |id| {
        let asked = others.iter().find(|(envelope, _)| envelope.id() == id).expect("one of them");
        drop(submit(&to, asked.clone(), ""));
    });
    store
}

fn assert_whole(store: &Store, held: &[Transaction]) {
    for (position, (envelope, body)) in (1..).zip(held) {
        let id = envelope.id();
        let stored = store.transaction(&id).expect("readable").expect("held");
        assert_eq!((stored.position, &stored.envelope), (position, envelope));
        assert!(store.body(&id).expect("readable").as_ref() == Some(body.bytes()), "{position}");
    }
}

#[test]
fn every_reader_gets_a_damaged_transaction_as_it_was() {
    type Damage = fn(&Path, &[Transaction]);
    type Read = fn(&Store, &Transaction) -> bool;
    let (small, large) = (2_usize, 4_usize);
    let damages: [(usize, &str, Damage); 4] = [
        (small, "body", |directory, _| damage_row(directory, 2, b"pay 2")),
        (small, "register", |directory, _| damage_row(directory, 2, b"orders")),
        (small, "signature", |directory, held| damage_row(directory, 2, held[1].0.signature())),
        (large, "body", |directory, _| {
            edit_database(directory, |txn| {
                let mut segments = txn.open_table(SEGMENTS)?;
                let mut part = segments.get((4, 2))?.expect("there").value().to_vec();
                part[77] ^= 1;
                segments.insert((4, 2), part.as_slice())?;
                Ok(())
            });
        }),
    ];
    let reads: [(&str, Read); 5] = [
        ("a whole body", |store, (envelope, body)| {
            store.body(&envelope.id()).expect("readable").as_ref() == Some(body.bytes())
        }),
        ("parts of a body", |store, (envelope, body)| {
            let part =
                |start| store.body_part(&envelope.id(), start, 100_000).expect("readable").expect("held");
            let parts = (0..LARGE as u64).step_by(100_000).flat_map(part).collect::<Vec<u8>>();
            parts == **body.bytes()
        }),
        ("deliveries", |store, (envelope, _)| {
            let arrivals = store.log_after(0, 100).expect("readable");
            let held = arrivals.iter().filter_map(|arrival| match arrival {
                LogItem::Transaction(stored) => Some(stored),
                _ => None,
            });
            let held: Vec<_> = held.collect();
            held.len() == 8 && held.iter().any(|stored| stored.envelope == *envelope)
        }),
        ("chunks for other peers", |store, (envelope, body)| {
            // Other peers are told that it is not here until it returns.
            durability::eventually(|| store.chunk(&envelope.id(), 0).expect("readable").is_some());
            let (data, ..) = store.chunk(&envelope.id(), 0).expect("readable").expect("there");
            body.bytes().starts_with(&data)
        }),
        ("transactions for other peers", |store, (envelope, _)| {
            let read = || store.transactions(&[envelope.id()], 4096).expect("readable").remove(0);
            durability::eventually(|| read().is_some());
            read().is_some_and(|stored| stored.envelope == *envelope)
        }),
    ];
    let whole = tempfile::tempdir().expect("a directory");
    let held = filled(whole.path());
    for (number, what, damage) in damages {
        for (how, read) in reads {
            let directory = tempfile::tempdir().expect("a directory");
            std::fs::copy(whole.path().join("store.redb"), directory.path().join("store.redb"))
                .expect("copied");
            damage(directory.path(), &held);
            let store = open_with_peers(directory.path(), &held);
            assert!(read(&store, &held[number - 1]), "{how} after damage to the {what} of {number}");
            assert_whole(&store, &held);
            // The writer updates the statistics after a transaction has become readable.
            store.close();
            let stats = store.stats();
            assert_eq!(
                (stats.damaged, stats.damaged_missing, stats.transactions),
                (1, 0, 8),
                "{how}, {what}"
            );
            assert_eq!(
                check(directory.path()).expect("checked").faults,
                [],
                "{how} after damage to the {what}"
            );
        }
    }
}

#[test]
fn a_damaged_chunk_tree_or_a_missing_row_is_restored() {
    type Edit = fn(&redb::WriteTransaction) -> Result<(), redb::Error>;
    let edits: [Edit; 2] = [
        |txn| {
            let mut trees = txn.open_table(TREES)?;
            let mut nodes = trees.get((4, 0, 0))?.expect("there").value().to_vec();
            nodes[40] ^= 1;
            trees.insert((4, 0, 0), nodes.as_slice())?;
            Ok(())
        },
        |txn| {
            txn.open_table(LOG)?.remove(4)?;
            Ok(())
        },
    ];
    for edit in edits {
        let directory = tempfile::tempdir().expect("a directory");
        let held = filled(directory.path());
        edit_database(directory.path(), edit);
        let store = open_with_peers(directory.path(), &held);
        let part = store.body_part(&held[3].0.id(), 10, 7).expect("readable").expect("held");
        assert!(part == held[3].1.bytes()[10..17]);
        assert_whole(&store, &held);
        store.close();
        assert_eq!((store.stats().damaged, store.stats().damaged_missing), (1, 0));
        let faults = check(directory.path()).expect("checked").faults;
        // The size of a missing row is not known.
        assert!(faults.iter().all(|fault| fault.message.contains("the store says")), "{faults:?}");
    }
}

#[test]
fn a_transaction_that_no_peer_sends_is_reported_and_returns_under_a_new_position() {
    let directory = tempfile::tempdir().expect("a directory");
    let held = filled(directory.path());
    damage_row(directory.path(), 2, b"pay 2");
    let (store, _) = open(directory.path());
    let id = held[1].0.id();
    let message = store.transaction(&id).expect_err("it is missing").to_string();
    assert!(message.contains(&format!("transaction {id} was damaged on the disk of this peer")), "{message}");
    let gone: Vec<_> = store.log_after(0, 100).expect("readable");
    let gone = gone.iter().filter(|arrival| matches!(arrival, LogItem::Removed { from: 2, to: 2 })).count();
    assert_eq!((gone, store.stats().damaged_missing), (1, 1));
    assert_eq!(store.contains(&[id]), Ok(vec![false]));
    assert_eq!(persist(&store, held[1].clone()), Ok(9), "a reader was told of a gap");
    assert_eq!(store.stats().damaged_missing, 0);
    store.close();
    assert_eq!(check(directory.path()).expect("checked").faults, []);
}

#[test]
fn a_read_is_repeated_if_a_missing_transaction_returns_after_its_snapshot() {
    let directory = tempfile::tempdir().expect("a directory");
    let held = filled(directory.path());
    damage_row(directory.path(), 2, b"pay 2");
    let (store, _) = open(directory.path());
    assert!(store.transactions(&[held[1].0.id()], 4096).expect("readable")[0].is_none());
    let is_found = store.shared.read(|snapshot| {
        assert_eq!(persist(&store, held[1].clone()), Ok(2));
        Ok(snapshot.open_table(LOG)?.get(2)?.is_some())
    });
    assert_eq!(is_found, Ok(true), "a subscriber would skip the transaction");
    store.close();
}

#[test]
fn the_remains_of_a_transaction_without_other_holders_are_kept() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let one = small(1);
    submit(&store, one.clone(), "key").recv_timeout(TIMEOUT).expect("an answer").expect("durable");
    store.close();
    damage_row(directory.path(), 1, b"body");
    let (store, recovered) = open(directory.path());
    assert_eq!(recovered.outbox, 1);
    assert!(store.transaction(&one.0.id()).is_err());
    store.close();
    let kept = std::fs::read(directory.path().join("damaged").join(one.0.id().to_string())).expect("kept");
    assert_eq!(kept, b"bod} 1");
}

#[test]
fn rows_without_a_checksum_are_verified_otherwise() {
    let directory = tempfile::tempdir().expect("a directory");
    let held = filled(directory.path());
    // As the first programs of this format wrote them.
    edit_database(directory.path(), |txn| {
        let mut log = txn.open_table(LOG)?;
        for position in 1..=8 {
            let row = log.get(position)?.expect("there").value().to_vec();
            log.insert(position, &row[..row.len() - 9])?;
        }
        Ok(())
    });
    let store = open_with_peers(directory.path(), &held);
    assert_whole(&store, &held);
    assert_eq!(store.stats().damaged, 0);
    store.close();
    damage_row(directory.path(), 2, b"pay 2");
    damage_row(directory.path(), 3, b"orders");
    damage_row(directory.path(), 5, held[4].0.signature());
    let store = open_with_peers(directory.path(), &held);
    let ids: Vec<_> = held.iter().map(|(envelope, _)| envelope.id()).collect();
    durability::eventually(|| store.transactions(&ids, 4096).expect("readable").iter().all(Option::is_some));
    assert_whole(&store, &held);
    assert_eq!(store.stats().damaged, 3);
    store.close();
}

#[test]
fn a_damaged_certificate_is_restored_from_its_copy_at_the_next_start() {
    let directory = tempfile::tempdir().expect("a directory");
    let held = filled(directory.path());
    edit_database(directory.path(), |txn| {
        let mut certificates = txn.open_table(CERTIFICATES)?;
        let (digest, mut der) = {
            let first = certificates.first()?.expect("there");
            (*first.0.value(), first.1.value().to_vec())
        };
        der[50] ^= 1;
        certificates.insert(&digest, der.as_slice())?;
        Ok(())
    });
    let (store, _) = open(directory.path());
    assert_whole(&store, &held);
    assert_eq!(store.stats().damaged, 0);
    store.close();
    assert_eq!(check(directory.path()).expect("checked").faults, []);
}

#[tokio::test]
async fn a_damaged_cursor_starts_again_and_a_damaged_record_is_dropped() {
    let directory = tempfile::tempdir().expect("a directory");
    filled(directory.path());
    let (store, _) = open(directory.path());
    let state = CursorState { position: 3, ahead: vec![(5, 6)] };
    for name in ["billing", "stock"] {
        store.advance_cursor(name, state.clone()).await.expect("durable");
    }
    store.save_record(record("a", 1));
    store.save_record(record("b", 1));
    store.close();
    edit_database(directory.path(), |txn| {
        txn.open_table(CURSORS)?.insert("billing", 7)?;
        let mut records = txn.open_table(PEER_RECORDS)?;
        let mut row = records.get(record("a", 1).peer.as_bytes())?.expect("there").value().to_vec();
        let address = row.windows(4).position(|window| window == b"7450").expect("its address");
        row[address] ^= 1;
        records.insert(record("a", 1).peer.as_bytes(), row.as_slice())?;
        Ok(())
    });
    let (store, recovered) = open(directory.path());
    assert_eq!(recovered.records, [record("b", 1)]);
    assert_eq!(store.cursor_state("billing"), Ok(Some(CursorState::default())), "nothing is skipped");
    assert_eq!(store.cursor_state("stock"), Ok(Some(state)));
    store.acknowledge("billing", 1).await.expect("durable");
    assert_eq!(store.cursor("billing"), Ok(Some(1)));
    store.close();
}
