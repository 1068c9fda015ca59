//! Private registers: declarations, setting aside and restoring, retention, and all of it after a crash or a
//! repair.

use sorcha_peer_core::register::StoredRegister;

use super::*;
use crate::write::retention::STEP_TRANSACTIONS_MAX;
use crate::{CursorFilter, LogItem, read_stats};

const ORDERS: &str = "test/orders";

fn item((envelope, _): &Transaction, is_returned: bool) -> OutboxItem {
    OutboxItem { key: envelope.key(), private: envelope.header().private, is_returned }
}

/// The positions of the log's transactions. Asserts that a reader is told of no gap.
fn positions(store: &Store) -> Vec<u64> {
    let position = |item: LogItem| match item {
        LogItem::Transaction(stored) => Some(stored.position),
        LogItem::Unassigned { .. } => None,
        LogItem::Removed { from, to } => panic!("a gap from {from} to {to}"),
    };
    store.log_after(0, 100).expect("readable").into_iter().filter_map(position).collect()
}

/// Stores three transactions of this peer, then three of another. Of each origin the first stays valid.
fn remove_writers(store: &Store) -> Vec<Transaction> {
    let of = |origin: &'static str| (1..=3).map(move |number| private(ORDERS, origin, number, number));
    let all: Vec<Transaction> = of(OWN).chain(of(OTHER)).collect();
    save(store, update(ORDERS, &[(OWN, ALL), (OTHER, ALL)]));
    persist_all(store, &all);
    save(store, update(ORDERS, &[(OWN, 1), (OTHER, 1)]));
    all
}

/// Asserts the state after [`remove_writers`].
fn assert_set_aside(store: &Store, all: &[Transaction]) {
    let ids: Vec<_> = all.iter().map(|(envelope, _)| envelope.id()).collect();
    let held = StoredAs::Private(id_of(ORDERS));
    let absent = StoredAs::Absent;
    assert_eq!(store.presence(&ids), Ok(vec![held, absent, absent, held, absent, absent]));
    assert_eq!(store.count_private(&[id_of(ORDERS)]), Ok(vec![2]));
    assert_eq!((store.stats().transactions, store.stats().open_transactions), (2, 0));
    assert_eq!((store.body(&ids[2]), store.chunk(&ids[2], 0)), (Ok(None), Ok(None)));
    assert_eq!(positions(store), [1, 4]);
    assert_eq!(count_unacknowledged(store, CursorState::default()), 2);
    assert_eq!(list_outbox(store), [item(&all[1], true), item(&all[2], true)]);
    let (_, body) = store.returned_transaction(&ids[2]).expect("readable").expect("returned");
    assert_eq!(body.len(), 200_000);
    assert!(store.returned_transaction(&ids[5]).expect("readable").is_none(), "of another peer");
}

#[test]
fn transactions_of_a_removed_writer_are_set_aside_and_restored_as_new_arrivals() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        let all = remove_writers(&store);
        assert_set_aside(&store, &all);
        assert!(matches!(persist(&store, all[5].clone()), Err(StoreFault::Refused(_))));
        close_and_check(&store, directory.path());
        let stats = read_stats(directory.path()).expect("read");
        assert_eq!((stats.registers, stats.private_transactions, stats.set_aside_transactions), (1, 2, 4));

        let (store, recovered) = open(directory.path());
        let declarations = update(ORDERS, &[]).declarations;
        assert_eq!(
            recovered.registers,
            [StoredRegister {
                reports: Bytes::new(),
                declarations,
                bases: vec![Basis::Own],
                has_transactions: true,
                participation: Participation::Declared,
                has_invalid: false,
                ignored_expiry: at(7),
            }]
        );
        store.remove_from_outbox(vec![all[1].0.key()]);
        save(&store, update(ORDERS, &[(OWN, ALL), (OTHER, ALL)]));
        assert_eq!(positions(&store), [1, 4, 7, 8, 9], "the one that left the outbox is deleted");
        assert_eq!(list_outbox(&store), [item(&all[2], false)]);
        let (_, _, register) = store.chunk(&all[2].0.id(), 5).expect("readable").expect("restored");
        assert_eq!(register, Some(id_of(ORDERS)));
        close_and_check(&store, directory.path());
    }
}

#[test]
fn a_start_reports_a_transaction_that_was_stored_without_its_declaration() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        save(&store, update(ORDERS, &[(OWN, ALL), (OTHER, 1)]));
        persist_all(&store, &[private(ORDERS, OTHER, 1, 1), private(ORDERS, OTHER, 2, 2)]);
        close_and_check(&store, directory.path());
        for has_invalid in [true, false] {
            let (store, recovered) = open(directory.path());
            assert_eq!(recovered.registers[0].has_invalid, has_invalid);
            save(&store, update(ORDERS, &[(OWN, ALL), (OTHER, 1)]));
            close_and_check(&store, directory.path());
        }
    }
}

#[test]
fn a_forgotten_register_sets_all_aside_also_two_transactions_of_one_number() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    save(&store, update(ORDERS, &[(OTHER, ALL)]));
    persist_all(&store, &[private(ORDERS, OTHER, 1, 5), private(ORDERS, OTHER, 1, 6)]);
    save(
        &store,
        RegisterUpdate {
            id: id_of(ORDERS),
            participation: Participation::Declared,
            declarations: Vec::new(),
            bases: Vec::new(),
            reports: Bytes::new(),
            last_valid: Vec::new(),
            ignored_expiry: at(0),
        },
    );
    close_and_check(&store, directory.path());
    let (store, recovered) = open(directory.path());
    assert_eq!((recovered.transactions, recovered.registers.len()), (0, 0));
    store.close();
}

#[test]
fn setting_aside_and_restoring_survive_a_crash() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = open_idle(directory.path());
    let all = remove_writers(&store);
    let copy = copy_state(directory.path());
    let (crashed, recovered) = open(copy.path());
    assert_eq!(recovered.registers.len(), 1);
    assert_set_aside(&crashed, &all);
    crashed.close();
    // The deletion is not awaited, and yet no later position may depend on whether it survives.
    store.remove_from_outbox(vec![all[1].0.key()]);
    save(&store, update(ORDERS, &[(OWN, ALL), (OTHER, ALL)]));
    let copy = copy_state(directory.path());
    let (crashed, _) = open(copy.path());
    assert_eq!(positions(&crashed), positions(&store));
    crashed.close();
    store.close();
}

#[test]
fn private_transactions_expire_only_by_the_time_of_their_register() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        let count = STEP_TRANSACTIONS_MAX as u64 + 20;
        let all: Vec<_> = (1..=count).map(|number| private(ORDERS, OTHER, number, number)).collect();
        persist_in_groups(&store, &all);
        let own = private(ORDERS, OWN, 1, 1);
        submit(&store, own.clone(), "key");
        persist_all(&store, &[transaction(1, 1, "open"), transaction(2, 2, "open")]);
        assert_eq!(retention::expire(&store, 0, 10_000, u64::MAX).0, 0, "private bytes do not count");
        assert_eq!(retention::expire(&store, 1 << 40, 0, u64::MAX).0, 2);
        for (envelope, _) in &all[..3] {
            assert!(store.transaction(&envelope.id()).expect("its certificate is kept").is_some());
        }
        save(&store, update(ORDERS, &[(OWN, ALL), (OTHER, count - 5)]));
        assert_eq!(expire_private(&store, ORDERS, count + 1), (count - 5, 2));
        assert_eq!(list_outbox(&store), [item(&own, false)]);
        let mut expected = vec![last(OWN, 1), last(OTHER, count - 5)];
        expected.sort_unstable();
        assert_eq!(store.last_numbers(id_of(ORDERS)), Ok(expected));
        store.remove_from_outbox(vec![own.0.key()]);
        assert_eq!(expire_private(&store, ORDERS, count + 1), (1, 1));
        assert_eq!(store.stats().live_bytes, 0);
        store.compact().expect("compacted");
        close_and_check(&store, directory.path());
        assert_eq!(read_stats(directory.path()).expect("read").certificates, 0);
    }
}

#[test]
fn a_private_transaction_is_published_again() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let (envelope, body) = private(ORDERS, OWN, 1, 5);
    submit(&store, (envelope.clone(), body.clone()), "key");
    let header = envelope.header().clone();
    let signed = envelope.signed().clone();
    let signature = Bytes::from_static(b"again");
    let certificate = Bytes::from_static(b"renewed");
    let again = Arc::new(Envelope::published_again(header, signed, Some(at(50)), signature, certificate));
    assert_eq!(wait(|reply| store.replace(again.clone(), reply)), 1);
    assert_eq!(list_outbox(&store), [item(&(again, body), false)]);
    close_and_check(&store, directory.path());
}

#[test]
fn an_open_transaction_under_a_private_name_counts_for_neither_lag_nor_gaps() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    save(&store, update(ORDERS, &[(OTHER, ALL)]));
    let namesake = with_header(transaction(1, 1, "open"), |header| ORDERS.clone_into(&mut header.register));
    persist_all(&store, &[namesake, private(ORDERS, OTHER, 1, 1), private(ORDERS, OTHER, 2, 2)]);
    let filter = CursorFilter { registers: vec![ORDERS.to_owned()], ..CursorFilter::default() };
    block_on(store.start_cursor("billing", 0, filter.clone())).expect("durable");
    let behind = || store.cursor_lags(None).expect("readable")[0].behind;
    assert_eq!(behind(), 2);
    save(&store, update(ORDERS, &[(OTHER, 1)]));
    assert_eq!(behind(), 1);
    retention::expire(&store, 10, u64::MAX, u64::MAX);
    assert_eq!(store.may_have_removed(1, &filter), Ok(false));
    expire_private(&store, ORDERS, 10);
    assert_eq!(store.may_have_removed(1, &filter), Ok(true));
    store.close();
}

#[test]
fn a_repair_keeps_declarations_and_transactions_set_aside() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        let all = remove_writers(&store);
        store.close();
        assert_eq!(crate::repair(directory.path()).expect("repaired").transactions, 2);
        let (store, recovered) = open(directory.path());
        assert_eq!(recovered.registers.len(), 1);
        assert_set_aside(&store, &all);
        close_and_check(&store, directory.path());
    }
}

#[test]
fn many_transactions_become_valid_again_in_groups_of_one_segment() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open_small(directory.path());
    let limits = small_settings().limits;
    let count = 3 * limits.segment_entries as u64;
    let all: Vec<_> = (4..4 + count).map(|number| private(ORDERS, OTHER, number, number)).collect();
    save(&store, update(ORDERS, &[(OTHER, ALL)]));
    persist_in_groups(&store, &all);
    save(&store, update(ORDERS, &[(OTHER, 0)]));
    let commits = store.stats().commits;

    save(&store, update(ORDERS, &[(OTHER, ALL)]));
    assert!(store.stats().commits >= commits + 4, "three groups, and the declarations");
    assert_eq!(store.count_private(&[id_of(ORDERS)]), Ok(vec![count]));
    close_and_check(&store, directory.path());
}
