//! Idempotency keys live for the configured time by the store's clock, and are removed afterwards.

use std::sync::atomic::{AtomicU64, Ordering};

use sorcha_peer_core::shared_key::SharedKey;

use super::*;
use crate::log::record::key_accepted_at;

const KEY_AGE_MS: u64 = KEY_AGE.as_millis() as u64;

/// A store, and the time that its clock shows.
fn open_with_clock(directory: &Path) -> (Store, Arc<AtomicU64>) {
    let now = Arc::new(AtomicU64::new(1_000_000_000));
    let shown = Arc::clone(&now);
    let settings =
        Settings { clock: Arc::new(move || at(shown.load(Ordering::Relaxed))), ..small_settings() };
    (open_with(directory, &settings, None).expect("the store opens").0, now)
}

fn accept(store: &Store, number: u64, key: &str, now: &AtomicU64) {
    let answer = submit_at(store, small(number), key, at(now.load(Ordering::Relaxed)));
    answer.recv_timeout(TIMEOUT).expect("an answer comes").expect("durable");
}

#[test]
fn a_key_stands_for_its_first_transaction_for_the_configured_time() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, now) = open_with_clock(directory.path());
    accept(&store, 1, "order 1", &now);
    accept(&store, 2, "order 1", &now);
    assert_eq!(store.find_idempotency_key("order 1"), Ok(Some(small(1).0.id())), "the first keeps the key");
    assert_eq!(store.find_idempotency_key("order 2"), Ok(None));
    now.fetch_add(KEY_AGE_MS - 1, Ordering::Relaxed);
    assert_eq!(store.find_idempotency_key("order 1"), Ok(Some(small(1).0.id())));
    now.fetch_add(1, Ordering::Relaxed);
    assert_eq!(store.find_idempotency_key("order 1"), Ok(None));
    accept(&store, 3, "order 1", &now);
    assert_eq!(
        store.find_idempotency_key("order 1"),
        Ok(Some(small(3).0.id())),
        "an expired key is free again"
    );
    close_and_check(&store, directory.path());
}

#[test]
fn a_key_outlives_its_transaction_and_leaves_the_disk_once_it_has_expired() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, now) = open_with_clock(directory.path());
    for number in 1..=100 {
        accept(&store, number, &format!("order {number}"), &now);
    }
    store.remove_from_outbox((1..=100).map(|number| small(number).0.key()).collect());
    assert_eq!(retention::expire(&store, 2_000_000, u64::MAX, u64::MAX).0, 100);
    store.compact().expect("compacted");
    close_and_check(&store, directory.path());

    let (store, now) = open_with_clock(directory.path());
    for number in 1..=100 {
        assert_eq!(store.find_idempotency_key(&format!("order {number}")), Ok(Some(small(number).0.id())));
    }
    now.fetch_add(KEY_AGE_MS, Ordering::Relaxed);
    store.compact().expect("compacted");
    assert_eq!(
        files_with_extension(directory.path(), crate::log::name::SEGMENT).len(),
        1,
        "only the open segment"
    );
    close_and_check(&store, directory.path());
}

#[test]
fn one_clock_that_is_behind_does_not_shorten_the_life_of_a_shared_key() {
    let mut header = small(1).0.header().clone();
    for (published, submitted, accepted) in
        [(10, Some(80), 80), (80, Some(10), 80), (80, None, 80), (80, Some(500), 90)]
    {
        header.published = at(published);
        header.shared_key =
            Some(SharedKey { hash: [1; 16], peers: "a".into(), submitted: submitted.map(at) });
        assert_eq!(key_accepted_at(&header, at(90)), at(accepted));
    }
}

#[test]
fn the_shared_key_of_a_submission_lives_from_its_arrival_also_if_its_date_is_much_earlier() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, now) = open_with_clock(directory.path());
    let received_ms = now.load(Ordering::Relaxed);
    let sale = with_header(small(1), |header| {
        header.published = at(received_ms - KEY_AGE_MS / 2);
        header.shared_key = Some(SharedKey { hash: [1; 16], peers: "a".into(), submitted: None });
    });
    let id = sale.0.id();
    let answer = submit_at(&store, sale, "sale", at(received_ms));
    answer.recv_timeout(TIMEOUT).expect("an answer comes").expect("durable");
    now.fetch_add(KEY_AGE_MS - 1, Ordering::Relaxed);
    assert_eq!(store.find_idempotency_key("sale"), Ok(Some(id)));
    close_and_check(&store, directory.path());

    let (store, now) = open_with_clock(directory.path());
    now.fetch_add(KEY_AGE_MS - 1, Ordering::Relaxed);
    assert_eq!(store.find_idempotency_key("sale"), Ok(Some(id)));
    store.compact().expect("compacted");
    assert_eq!(store.find_idempotency_key("sale"), Ok(Some(id)));
    close_and_check(&store, directory.path());
}
