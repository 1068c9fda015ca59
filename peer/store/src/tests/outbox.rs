//! The outbox: transactions that no other peer is known to hold are listed, skipped by retention, and can be
//! published again.

use sorcha_peer_core::envelope::SyncKey;

use super::*;

/// Submits `count` transactions of clients, published at 1, 2, ... ms.
fn submitted(store: &Store, count: u64) -> Vec<Transaction> {
    let all: Vec<_> = (1..=count).map(|number| transaction(number, number, "body")).collect();
    let answers: Vec<_> = all.iter().map(|one| submit(store, one.clone(), &one.0.id().to_string())).collect();
    for answer in answers {
        answer.recv_timeout(TIMEOUT).expect("an answer").expect("durable");
    }
    all
}

fn list(store: &Store, limit: usize) -> (Vec<SyncKey>, u64) {
    let (sender, receiver) = mpsc::sync_channel(1);
    store.list_outbox(limit, Box::new(move |result| drop(sender.send(result))));
    let list = receiver.recv_timeout(TIMEOUT).expect("an answer").expect("readable");
    (list.oldest.iter().map(|item| item.key).collect(), list.len)
}

fn replace(store: &Store, envelope: &Envelope, at: u64) -> Arc<Envelope> {
    let (again, replaced) = try_replace(store, envelope, at);
    replaced.expect("durable");
    again
}

fn try_replace(store: &Store, envelope: &Envelope, at: u64) -> (Arc<Envelope>, Result<u64, StoreFault>) {
    let again = published_again(envelope, at);
    let (sender, receiver) = mpsc::sync_channel(1);
    store.replace(again.clone(), Box::new(move |result| drop(sender.send(result))));
    (again, receiver.recv_timeout(TIMEOUT).expect("an answer"))
}

#[test]
fn a_removed_transaction_is_not_replaced() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let (envelope, _) = transaction(1, 5, "gone");
    let (_, replaced) = try_replace(&store, &envelope, 10);
    assert!(matches!(replaced, Err(StoreFault::Refused(_))), "{replaced:?}");
    store.close();
}

fn keys(transactions: &[Transaction]) -> Vec<SyncKey> {
    transactions.iter().map(|(envelope, _)| envelope.key()).collect()
}

#[test]
fn a_transaction_is_listed_across_restarts_until_another_peer_holds_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let all = submitted(&store, 10);
    persist(&store, transaction(99, 5, "of another peer")).expect("durable");
    assert_eq!(list(&store, 3), (keys(&all[..3]), 10));
    store.remove_from_outbox(keys(&all[..4]));
    assert_eq!(list(&store, 99), (keys(&all[4..]), 6), "after all earlier operations");
    store.close();
    let (store, recovered) = open(directory.path());
    assert_eq!((recovered.outbox, recovered.transactions), (6, 11));
    assert_eq!(list(&store, 99), (keys(&all[4..]), 6));
    store.close();
    assert_eq!(check(directory.path()).expect("checked").faults, []);
}

#[test]
fn a_transaction_published_again_has_its_new_time_and_its_old_id_and_position() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = open_idle(directory.path());
    let all = submitted(&store, 5);
    let again = replace(&store, &all[1].0, 900);
    let holds = |store: &Store| {
        let stored = store.transaction(&all[1].0.id()).expect("readable").expect("held");
        assert_eq!((stored.position, &stored.envelope), (2, &again));
        assert_eq!(store.body(&again.id()).expect("readable").as_ref(), Some(all[1].1.bytes()));
        let expected =
            [keys(&[all[0].clone(), all[2].clone(), all[3].clone(), all[4].clone()]), vec![again.key()]];
        assert_eq!(list(store, 9), (expected.concat(), 5));
    };
    holds(&store);
    // The earlier version, from another peer, changes nothing.
    persist(&store, all[1].clone()).expect("durable");
    holds(&store);
    let crashed = copy_state(directory.path());
    close_and_check(&store, directory.path());
    let (store, _) = open(crashed.path());
    holds(&store);
    persist(&store, (replace(&store, &all[2].0, 950), all[2].1.clone())).expect("durable");
    close_and_check(&store, crashed.path());
}

#[test]
fn retention_skips_the_outbox_and_removes_a_transaction_once_another_peer_holds_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let count = crate::write::retention::STEP_TRANSACTIONS_MAX as u64 + 100;
    let all = submitted(&store, count);
    let others: Vec<_> =
        (1..=100).map(|number| transaction(count + number, number * 50, "of another peer")).collect();
    persist_all(&store, &others);
    let expire = || retention::expire(&store, 2 * count, u64::MAX, u64::MAX).0;
    assert_eq!(expire(), 100);
    assert_eq!(store.stats().transactions, count);
    store.remove_from_outbox(keys(&all[10..]));
    assert_eq!(list(&store, 99), (keys(&all[..10]), 10));
    assert_eq!((expire(), store.stats().transactions), (count - 10, 10));
    assert_eq!(expire(), 0);
    close_and_check(&store, directory.path());
}
