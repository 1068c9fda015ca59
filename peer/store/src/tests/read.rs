//! Transactions, cursors and records are read back as they were stored, in this run and the next.

use sorcha_peer_core::event::RangeQuery;
use sorcha_peer_core::register::Selection;
use sorcha_peer_core::tree;
use sorcha_peer_core::types::bounds::CHUNK_BYTES;

use super::*;

#[test]
fn a_transaction_is_read_back_as_it_was_stored() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, recovered) = open(directory.path());
    assert!(recovered.incarnation > 0 && recovered.transactions == 0);
    let (envelope, body) = small(1);
    assert_eq!(persist(&store, (envelope.clone(), body.clone())), Ok(1));

    let stored = store.transaction(&envelope.id()).expect("readable").expect("held");
    assert_eq!((stored.position, &*stored.envelope), (1, &*envelope));
    assert_eq!(stored.received, WallTime::from_unix_ms(2_000_000));
    assert_eq!(store.body(&envelope.id()).expect("readable").as_ref(), Some(body.bytes()));
    assert_eq!(*store.head().borrow(), 1);
    let unknown = small(2).0.id();
    assert_eq!(store.contains(&[unknown, envelope.id()]), Ok(vec![false, true]));
    assert!(store.transaction(&unknown).expect("readable").is_none());
    assert_eq!(store.body(&unknown), Ok(None));
    assert_eq!(store.chunk(&unknown, 0), Ok(None));
    store.close();
}

#[test]
fn several_transactions_are_read_with_their_small_bodies() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let kept =
        [small(1), transaction(2, 1, vec![7; 4097]), transaction(3, 1, vec![7; 4096]), transaction(4, 1, "")];
    for one in &kept {
        persist(&store, one.clone()).expect("stored");
    }
    let ids = [kept[2].0.id(), small(9).0.id(), kept[1].0.id(), kept[3].0.id(), kept[0].0.id()];
    let found = store.transactions(&ids, 4096).expect("readable");
    let found: Vec<_> = found
        .into_iter()
        .map(|one| one.map(|one| (one.position, one.envelope.id(), one.body.map(|body| body.len()))))
        .collect();
    let expected = [
        Some((3, ids[0], Some(4096))),
        None,
        Some((2, ids[2], None)),
        Some((4, ids[3], Some(0))),
        Some((1, ids[4], Some(6))),
    ];
    assert_eq!(found, expected);
    store.close();
}

#[test]
fn positions_continue_after_a_restart_and_a_duplicate_keeps_its_first() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, first) = open(directory.path());
    for number in 1..=5 {
        assert_eq!(persist(&store, small(number)), Ok(number));
    }
    assert_eq!(persist(&store, small(2)), Ok(2));
    store.close();

    let (store, recovered) = open(directory.path());
    assert!(recovered.incarnation > first.incarnation && recovered.transactions == 5);
    assert_eq!(*store.head().borrow(), 5);
    assert_eq!(persist(&store, small(3)), Ok(3));
    assert_eq!(persist(&store, small(6)), Ok(6));
    let arrived: Vec<_> =
        store.transactions_after(3, 2).expect("readable").iter().map(|stored| stored.position).collect();
    assert_eq!(arrived, [4, 5]);
    assert!(store.transactions_after(6, 10).expect("readable").is_empty());
    assert!(store.transactions_after(u64::MAX, 10).expect("readable").is_empty());
    assert_eq!(store.stats().transactions, 6);
    store.close();
}

#[test]
fn bodies_of_every_size_are_read_back_whole_and_in_chunks() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        let piece = 64 * 1024;
        let sizes = [
            0,
            1,
            4096,
            4097,
            CHUNK_BYTES,
            CHUNK_BYTES + 1,
            piece - 1,
            piece,
            piece + 1,
            5 * piece,
            10 * 1024 * 1024,
        ];
        for (number, size) in (1..).zip(sizes) {
            let bytes: Vec<u8> = (0..size).map(|at| (at * 31 / 7) as u8).collect();
            let (envelope, body) = transaction(number, 1, bytes);
            persist(&store, (envelope.clone(), body.clone())).expect("stored");
            let id = envelope.id();
            assert!(store.body(&id).expect("readable").as_ref() == Some(body.bytes()), "{size} bytes");
            let count = tree::chunk_count(size as u64);
            for index in (0..count).step_by(7).chain([count - 1]) {
                let (data, proof, _) = store.chunk(&id, index as u32).expect("readable").expect("there");
                let root = envelope.header().body_root;
                assert!(
                    tree::verify(tree::leaf(&data), index, count, &proof, &root),
                    "{index} of {size} bytes"
                );
            }
            assert_eq!(store.chunk(&id, count as u32), Ok(None));
        }
        store.close();
    }
}

#[test]
fn a_body_that_is_not_as_long_as_its_header_says_is_refused() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let fault = persist(&store, (small(1).0, small(22).1)).expect_err("refused");
    assert!(fault.to_string().contains("has 7 bytes, its header says 6"), "{fault}");
    assert_eq!(persist(&store, small(2)), Ok(1));
    store.close();
}

#[test]
fn the_newest_record_of_each_peer_survives_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    for (name, sequence) in [("a", 1), ("a", 3), ("a", 2), ("b", 1), ("c", 1)] {
        store.save_record(record(name, sequence));
    }
    store.delete_record(record("b", 1).peer);
    store.close();
    let (store, recovered) = open(directory.path());
    let mut found = recovered.records;
    found.sort_by_key(|record| record.record.uri.clone());
    assert_eq!(found, [record("a", 3), record("c", 1)]);
    store.close();
}

#[tokio::test]
async fn a_cursor_moves_forward_only_and_never_past_the_head() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    for number in 1..=5 {
        persist(&store, small(number)).expect("stored");
    }
    assert_eq!(store.cursor("billing"), Ok(None));
    for (position, expected) in [(3, 3), (2, 3), (4, 4), (900, 5)] {
        store.acknowledge("billing", position).await.expect("durable");
        assert_eq!(store.cursor("billing"), Ok(Some(expected)));
    }
    store.close();
    let (store, _) = open(directory.path());
    assert_eq!(store.cursor("billing"), Ok(Some(5)));
    store.close();
}

#[tokio::test]
async fn a_closed_store_refuses_operations_and_reads() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let head = store.head();
    let waiting: Vec<_> = (1..=50).map(|number| submit(&store, small(number), "")).collect();
    store.close();
    for (answer, number) in waiting.iter().zip(1..) {
        assert_eq!(answer.recv(), Ok(Ok(number)), "operations in the queue are done before the store closes");
    }
    assert_eq!(*head.borrow(), 50);
    let refused = persist(&store, small(51)).expect_err("refused");
    assert_eq!(refused.to_string(), "the store failed: the store is closed: the peer is shutting down");
    assert!(store.acknowledge("billing", 1).await.is_err());
    assert!(store.transactions_after(0, 1).is_err());
    store.close();
}

#[test]
fn a_transaction_is_read_by_its_id_though_it_has_moved_or_left_since_it_was_listed() {
    const ORDERS: &str = "test/orders";
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open_small(directory.path());
    let all: Vec<_> = (1..=60).map(|number| private(ORDERS, OTHER, number, number)).collect();
    let ids: Vec<TxId> = all.iter().map(|(envelope, _)| envelope.id()).collect();
    save(&store, update(ORDERS, &[(OTHER, ALL)]));
    persist_in_groups(&store, &all);
    let selection = Selection { is_open: false, registers: vec![(id_of(ORDERS), at(0))] };
    let query = RangeQuery { ids_max: 100, ..ranges::EVERYTHING };
    store.inspect_ranges(&[query], Some(&selection)).expect("readable");
    assert_eq!(store.shared.listed.positions_of(&ids), (1..=60).map(Some).collect::<Vec<_>>());

    save(&store, update(ORDERS, &[(OTHER, 20)]));
    save(&store, update(ORDERS, &[(OTHER, 40)]));
    let found = store.transactions(&ids, 100).expect("readable");
    let positions: Vec<_> = found.iter().map(|found| found.as_ref().map(|found| found.position)).collect();
    assert_eq!(positions, (1..=20).chain(61..=80).map(Some).chain([None; 20]).collect::<Vec<_>>());
    store.close();
}

#[test]
fn a_pattern_finds_its_transactions_among_more_registers_than_are_matched_at_once() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let name = |number: u64| format!("{}/{number}", if number.is_multiple_of(3) { "orders" } else { "news" });
    let named = |number| with_header(small(number), |header| header.register = name(number));
    persist_in_groups(&store, &(1..=3000).map(named).collect::<Vec<_>>());
    store.shared.write(crate::operation::WriteOperation::Seal).expect("sealed");
    store.compact().expect("indexed");
    let filter = crate::CursorFilter { patterns: vec!["orders/*".to_owned()], ..Default::default() };
    let log = store.filtered_log_after(1500, 3000, 100, &filter, true).expect("readable").expect("no gap");
    let positions: Vec<u64> = log.transactions.iter().map(|stored| stored.position).collect();
    assert_eq!((positions, log.to), ((1503..=1800).step_by(3).collect(), 1800));
    store.close();
}
