//! The queries with which the API, failover and backups follow registers, the log and its cursors.

use roaring::RoaringTreemap;
use sorcha_peer_core::sequence::Numbered;

use super::retention::expire;
use super::*;
use crate::{CursorFilter, Direction, ScannedTransaction};

const ORDERS: &str = "test/orders";

#[test]
fn the_numbers_in_the_index_are_those_of_the_headers() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        save(&store, update(ORDERS, &[(OTHER, ALL)]));
        let make =
            |number| if number % 2 == 0 { private(ORDERS, OTHER, number, number) } else { small(number) };
        let all: Vec<Transaction> = (1..=80).map(make).collect();
        persist_in_groups(&store, &all);
        for (limit, is_by_register) in [(100, false), (12, false), (100, true)] {
            let number = |position: u64| {
                Numbered::new(position, all[position as usize - 1].0.header(), is_by_register)
            };
            let expected: Vec<_> = (8..=17).chain(60..=80).take(limit).map(number).collect();
            assert_eq!(store.numbers_in(&[(8, 17), (60, 99)], limit, is_by_register), Ok(expected));
        }
        store.close();
    }
}

#[test]
fn the_void_and_the_late_transactions_of_a_removed_writer_are_listed_newest_first() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        save(&store, update(ORDERS, &[(OWN, ALL), (OTHER, ALL)]));
        for (number, origin) in (1..=20).flat_map(|number| [(number, OWN), (number, OTHER)]) {
            let answer = submit_at(&store, private(ORDERS, origin, number, number), "", at(number));
            answer.recv_timeout(TIMEOUT).expect("an answer").expect("durable");
        }
        save(&store, update(ORDERS, &[(OWN, ALL), (OTHER, 17)]));
        let list = |removed_at: &[(PeerId, WallTime)], limit| -> Vec<(u64, bool)> {
            let removed_at = removed_at.iter().copied().collect();
            let found = store.transactions_of_removed_writers(id_of(ORDERS), &removed_at, limit);
            found.expect("readable").iter().map(|it| (it.received.as_unix_ms(), it.is_void)).collect()
        };
        let removal = [(PeerId::of_uri(OTHER), at(15))];
        assert_eq!(list(&removal, 10), [(20, true), (19, true), (18, true), (17, false), (16, false)]);
        assert_eq!(list(&removal, 1), [(20, true), (17, false)]);
        assert_eq!(list(&[], 10), [(20, true), (19, true), (18, true)]);
        store.close();
    }
}

#[test]
fn private_registers_are_found_by_name_after_a_restart_until_they_are_forgotten() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    for name in [ORDERS, "test/invoices"] {
        save(&store, update(name, &[]));
    }
    store.close();
    let (store, _) = open(directory.path());
    save(&store, update(ORDERS, &[(OWN, ALL)]));
    let names = store.private_names();
    assert_eq!(names.with_short_name("orders"), [ORDERS]);
    assert_eq!((names.founded(ORDERS), names.founded("other/orders")), (Some(at(1)), None));
    assert_eq!(store.private_id(ORDERS), Some(id_of(ORDERS)));

    save(&store, RegisterUpdate { declarations: Vec::new(), bases: Vec::new(), ..update(ORDERS, &[]) });
    assert_eq!((names.list(), store.private_id(ORDERS)), (vec!["test/invoices".to_owned()], None));
    store.close();
}

#[test]
fn a_backup_learns_the_remaining_positions_the_cursors_and_the_erasures() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    persist_all(&store, &[1, 2, 3, 4].map(small));
    assert_eq!(store.position_before_first(), Ok(0));
    expire(&store, 1_000_003, u64::MAX, u64::MAX);
    assert_eq!(store.position_before_first(), Ok(2));
    save(&store, update(ORDERS, &[(OTHER, ALL)]));
    let erased = [1, 2, 4].map(|number| private(ORDERS, OTHER, number, number).0);
    for envelope in &erased {
        wait(|reply| erase(&store, id_of(ORDERS), envelope.id(), reply));
    }
    assert_eq!(wait(|reply| store.persist_header(Arc::clone(&erased[0]), clock(), reply)), 5);
    block_on(store.acknowledge("billing", 3)).expect("durable");

    let held = RoaringTreemap::deserialize_from(&store.held_positions().expect("readable")[..]);
    assert_eq!(Vec::from_iter(held.expect("a treemap")), [3, 4, 5]);
    let cursor = CursorState::at(3);
    assert_eq!(store.cursor_states(), Ok(vec![("billing".to_owned(), cursor)]));
    let second: Vec<_> = store.erasures_after(1, 1).iter().map(|it| it.signed.erasure.ids[0]).collect();
    assert_eq!(second, [*erased[1].id().as_bytes()]);
    close_and_check(&store, directory.path());
}

#[test]
fn a_cursor_refuses_acknowledgements_that_add_up_to_too_many_runs() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let runs = 4096;
    persist_in_groups(&store, &(1..=2 * runs + 2).map(small).collect::<Vec<_>>());
    let acknowledge = |ahead| block_on(store.advance_cursor("billing", CursorState { position: 0, ahead }));
    assert_eq!(acknowledge((1..=runs).map(|run| (2 * run, 2 * run)).collect()), Ok(()));
    assert!(matches!(acknowledge([(2 * runs + 2, 2 * runs + 2)].into()), Err(StoreFault::Refused(_))));
    store.close();
}

#[test]
fn a_scan_reads_headers_and_bodies_in_both_directions() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        save(&store, update(ORDERS, &[(OTHER, ALL)]));
        let make = |number: u64| match number % 4 {
            0 => private(ORDERS, OTHER, number, number),
            1 => transaction(number, number, vec![number as u8; 5_000]),
            _ => small(number),
        };
        let all: Vec<Transaction> = (1..=80).map(make).collect();
        persist_in_groups(&store, &all);
        let everything = CursorFilter::default();
        for scanned in store.scan((1, 80), Direction::Ascending, &everything, 100).expect("readable") {
            let (envelope, body) = &all[scanned.position() as usize - 1];
            assert_eq!((scanned.id(), &scanned.header), (envelope.id(), envelope.header()));
            assert_eq!(store.scanned_body_part(&scanned, 0, 10_000), Ok(Some(body.bytes().clone())));
        }
        let orders = CursorFilter { registers: vec![ORDERS.to_owned()], ..CursorFilter::default() };
        let positions = |direction, filter| -> Vec<u64> {
            let batch = store.scan((9, 70), direction, filter, 3).expect("readable");
            batch.iter().map(ScannedTransaction::position).collect()
        };
        assert_eq!(positions(Direction::Ascending, &everything), [9, 10, 11]);
        assert_eq!(positions(Direction::Descending, &orders), [68, 64, 60]);
        assert_eq!(store.count_in((9, 99)), Ok(72));
        store.close();
    }
}
