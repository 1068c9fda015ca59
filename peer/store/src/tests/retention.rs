//! Retention removes the oldest transactions in bounded steps, and leaves indices, cursors and statistics
//! correct.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use sorcha_peer_core::event::{RangeDetail, RangeQuery, RetentionStep};
use sorcha_peer_core::message::{Fingerprint, SyncBound};

use super::*;
use crate::LogItem;
use crate::write::retention::STEP_TRANSACTIONS_MAX;

/// Runs one step.
pub(super) fn step(
    store: &Store,
    before: u64,
    bytes_max: u64,
    keep_from: u64,
) -> Result<RetentionStep, StoreFault> {
    let (sender, receiver) = mpsc::sync_channel(1);
    let reply = Box::new(move |result| drop(sender.send(result)));
    let before = at(before);
    let keep_from = at(keep_from);
    store.apply_retention(
        RetentionLimits { before, bytes_max, keep_from, ..RetentionLimits::default() },
        Vec::new(),
        reply,
    );
    receiver.recv_timeout(TIMEOUT).expect("an answer comes")
}

/// Runs all steps. Returns the number of removed transactions, the floor, and the number of steps.
pub(super) fn expire(store: &Store, before: u64, bytes_max: u64, keep_from: u64) -> (u64, u64, usize) {
    let mut removed = 0;
    let mut steps = 0;
    loop {
        let expired = step(store, before, bytes_max, keep_from).expect("durable");
        removed += expired.removed;
        steps += 1;
        if !expired.more {
            return (removed, expired.floor.as_unix_ms(), steps);
        }
    }
}

const NO_BOUND: u64 = u64::MAX;

#[test]
fn older_transactions_are_removed_from_every_index() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        let mut rng = StdRng::seed_from_u64(7);
        let mut held = Vec::new();
        for number in 1..=600_u64 {
            let size = [10, 4096, 5000, 70_000][rng.random_range(0..4)];
            let transaction = transaction(number, 1_000 + rng.random_range(0..500), vec![number as u8; size]);
            let answer = submit(&store, transaction.clone(), &format!("key {number}"));
            if number.is_multiple_of(16) {
                answer.recv_timeout(TIMEOUT).expect("an answer").expect("durable");
            }
            held.push(transaction);
        }
        persist(&store, small(9_999)).expect("durable");
        assert_eq!(expire(&store, 1_500, NO_BOUND, 1_000), (0, 1_000, 1));
        store.remove_from_outbox(held.iter().map(|(envelope, _)| envelope.key()).collect());
        for floor in [1_100, 1_101, 1_350, 1_500] {
            let (removed, found, _) = expire(&store, floor, NO_BOUND, NO_BOUND);
            let published =
                |(envelope, _): &(Arc<Envelope>, Arc<Body>)| envelope.header().published.as_unix_ms();
            let (gone, kept): (Vec<_>, Vec<_>) = held.into_iter().partition(|it| published(it) < floor);
            assert_eq!((removed, found), (gone.len() as u64, floor));
            for (envelope, _) in &gone {
                assert!(store.transaction(&envelope.id()).expect("readable").is_none());
                assert!(store.body(&envelope.id()).expect("readable").is_none());
            }
            let mut sum = Fingerprint::default();
            sum.add(&small(9_999).0.id());
            for (envelope, body) in &kept {
                assert_eq!(store.body(&envelope.id()).expect("readable").as_ref(), Some(body.bytes()));
                sum.add(&envelope.id());
            }
            let all = RangeQuery {
                lower: SyncBound::MIN,
                upper: SyncBound::MAX,
                ids_max: 10_000,
                parts: 2,
                unless: None,
            };
            let view = store.inspect_ranges(&[all], None).expect("readable").remove(0);
            assert_eq!(view.fingerprint, sum, "the range index matches the remaining transactions");
            let RangeDetail::Ids(ids) = view.detail else { panic!("they are listed") };
            assert_eq!(ids.len(), kept.len() + 1);
            assert_eq!(store.stats().transactions, kept.len() as u64 + 1);
            held = kept;
        }
        store.close();
        assert_eq!(check(directory.path()).expect("checked").faults, []);
        let (store, recovered) = open(directory.path());
        assert_eq!((recovered.transactions, recovered.floor), (1, at(1_500)), "the floor is durable");
        store.close();
    }
}

#[test]
fn steps_are_bounded_and_other_operations_run_between_them() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        let step_max = STEP_TRANSACTIONS_MAX as u64;
        let count = 2 * STEP_TRANSACTIONS_MAX as u64 + 100;
        persist_in_groups(
            &store,
            &(1..=count).map(|number| transaction(number, number, "body")).collect::<Vec<_>>(),
        );
        let first = step(&store, 10_000, NO_BOUND, NO_BOUND).expect("durable");
        assert_eq!(first, RetentionStep { floor: at(10_000), removed: step_max, more: true });
        assert_eq!(persist(&store, transaction(20_000, 20_000, "body")), Ok(count + 1));
        let (removed, _, steps) = expire(&store, 10_000, NO_BOUND, NO_BOUND);
        assert_eq!((removed, steps), (count - step_max, 2));
        assert_eq!(store.stats().removed, count);
        store.close();
        assert_eq!(check(directory.path()).expect("checked").faults, []);
    }
}

#[test]
fn transactions_from_keep_from_on_are_kept() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    for number in 1..=10 {
        persist(&store, transaction(number, number * 10, vec![1; 1000])).expect("durable");
    }
    assert_eq!(expire(&store, 1_000, 0, 50), (4, 50, 1), "published at 10 to 40; 50 stays");
    assert_eq!(store.stats().oldest, Some(at(50)));
    assert_eq!(expire(&store, 0, NO_BOUND, 0), (0, 50, 1), "a floor never moves back");
    store.close();
}

#[test]
fn the_limit_of_bytes_removes_the_oldest_whole_milliseconds() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        for number in 1..=100 {
            persist(&store, transaction(number, number / 10, vec![number as u8; 10_000])).expect("durable");
        }
        let full = store.stats().live_bytes;
        assert!((1_000_000..1_200_000).contains(&full), "{full}");
        let (removed, floor, _) = expire(&store, 0, full / 2, NO_BOUND);
        assert_eq!((removed, floor), (59, 6), "nine of the first millisecond and ten of each later one");
        assert!(store.stats().live_bytes <= full / 2);
        store.close();
        assert_eq!(check(directory.path()).expect("checked").faults, []);
    }
}

#[test]
fn readers_of_the_log_get_a_gap_for_removed_transactions() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    // They arrive in another order than they were published.
    for (number, published) in [(1, 10), (2, 90), (3, 11), (4, 12), (5, 80), (6, 13)] {
        persist(&store, transaction(number, published, "body")).expect("durable");
    }
    let read = |position, limit| {
        let items = store.log_after(position, limit).expect("readable").into_iter();
        let items = items.map(|item| match item {
            LogItem::Transaction(stored) => (stored.position, stored.position, true),
            LogItem::Removed { from, to } | LogItem::Unassigned { from, to } => (from, to, false),
        });
        items.collect::<Vec<_>>()
    };
    assert_eq!(read(4, 9), [(5, 5, true), (6, 6, true)]);
    expire(&store, 50, NO_BOUND, NO_BOUND);
    let all = [(1, 1, false), (2, 2, true), (3, 4, false), (5, 5, true), (6, 6, false)];
    assert_eq!(read(0, 9), all);
    assert_eq!(read(0, 1), all[..2], "nothing beyond the limit");
    assert_eq!(read(3, 9), [(4, 4, false), (5, 5, true), (6, 6, false)]);
    assert_eq!(read(6, 9), []);
    expire(&store, 1_000, NO_BOUND, NO_BOUND);
    assert_eq!(read(2, 9), [(3, 6, false)], "also where no transaction is left");
    store.close();
    let (store, _) = open(directory.path());
    assert_eq!(*store.head().borrow(), 6, "positions are not assigned twice");
    assert_eq!(persist(&store, transaction(7, 2_000, "body")), Ok(7));
    store.close();
    assert_eq!(check(directory.path()).expect("checked").faults, []);
}

#[test]
fn a_certificate_is_removed_with_its_last_transaction() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let day = 86_400_000;
    for number in 1..=9 {
        // Numbers with the same remainder modulo 3 share a certificate and a day.
        persist(&store, transaction(number, (number % 3 + 1) * day, "body")).expect("durable");
    }
    expire(&store, 2 * day, NO_BOUND, NO_BOUND);
    store.compact().expect("compacted");
    store.close();
    let found = check(directory.path()).expect("checked");
    assert_eq!((found.transactions, found.certificates, found.faults), (6, 2, vec![]));
}

#[test]
fn the_floor_moves_back_after_the_clock_was_ahead() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let expire = |before: u64, floor_max: u64| {
        let (sender, receiver) = mpsc::sync_channel(1);
        let limits =
            RetentionLimits { before: at(before), floor_max: at(floor_max), ..RetentionLimits::default() };
        store.apply_retention(limits, Vec::new(), Box::new(move |result| drop(sender.send(result))));
        receiver.recv_timeout(TIMEOUT).expect("an answer comes").expect("durable").floor.as_unix_ms()
    };
    persist(&store, transaction(1, 1, "old")).expect("durable");
    assert_eq!(expire(9_000, u64::MAX), 9_000);
    assert_eq!(expire(10, u64::MAX), 9_000, "it does not move back by itself");
    assert_eq!(expire(10, 500), 500);
    assert_eq!(expire(0, 1_000), 500, "it does not rise by itself");
    store.close();
    let (store, recovered) = open(directory.path());
    assert_eq!(recovered.floor, at(500));
    store.close();
}

#[test]
fn the_oldest_time_is_that_of_the_next_transaction_after_all_were_removed() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = open_idle(directory.path());
    persist(&store, transaction(1, 10, "body")).expect("durable");
    assert_eq!((expire(&store, 20, NO_BOUND, NO_BOUND).0, store.stats().oldest), (1, None));
    persist(&store, transaction(2, 30, "body")).expect("durable");
    assert_eq!(store.stats().oldest, Some(at(30)));
    store.close();
}

#[test]
fn accepting_expired_transactions_lowers_the_floor_also_after_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    persist_all(&store, &[1, 2, 3].map(small));
    assert_eq!(expire(&store, 1_000_003, NO_BOUND, NO_BOUND).0, 2);
    wait(|reply| store.accept_expired(clock(), reply));
    store.close();
    let (store, recovered) = open(directory.path());
    assert_eq!((recovered.floor, recovered.accepts_expired_before), (at(0), clock()));
    close_and_check(&store, directory.path());
}
