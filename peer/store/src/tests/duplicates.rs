//! A transaction is found by its id and keeps its position, whether the lookup has that id in memory or on
//! the disk.

use super::*;

/// Several runs of the lookup with [`small_settings`].
const COUNT: u64 = 400;

fn filled(directory: &Path) -> Store {
    let (store, _) = open_small(directory);
    persist_in_groups(&store, &(1..=COUNT).map(small).collect::<Vec<_>>());
    store.compact().expect("the indices are written");
    store
}

/// Submits transactions for one group, and returns their positions.
fn persist_together(store: &Store, numbers: impl Iterator<Item = u64>) -> Vec<u64> {
    let gathering = store.gather();
    let answers: Vec<_> = numbers.map(|number| submit(store, small(number), "")).collect();
    drop(gathering);
    answers.iter().map(|answer| answer.recv_timeout(TIMEOUT).expect("an answer").expect("durable")).collect()
}

#[test]
fn a_transaction_that_comes_again_keeps_its_position() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = filled(directory.path());
    assert!(persist_together(&store, 1..=COUNT).into_iter().eq(1..=COUNT));
    assert_eq!(persist_together(&store, [COUNT + 1; 2].into_iter()), [COUNT + 1; 2]);
    store.close();
    let (store, _) = open_small(directory.path());
    assert!(persist_together(&store, 1..=COUNT + 1).into_iter().eq(1..=COUNT + 1));
    for id in (1..=COUNT).map(|number| small(number).0.id()) {
        assert_eq!(store.ids_with_prefix(&id.as_bytes()[..6]), Ok(vec![id]));
    }
    close_and_check(&store, directory.path());
}

#[test]
fn the_first_publication_is_recognised_after_a_later_one() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = filled(directory.path());
    let (first, body) = small(5_000);
    assert_eq!(persist(&store, (published_again(&first, 5_000_000), Arc::clone(&body))), Ok(COUNT + 1));
    persist_in_groups(&store, &(COUNT + 2..2 * COUNT).map(small).collect::<Vec<_>>());
    store.compact().expect("the indices are written");
    assert_eq!(persist(&store, (first, body)), Ok(COUNT + 1));
    close_and_check(&store, directory.path());
}

#[test]
fn a_later_publication_replaces_one_in_an_old_segment() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = filled(directory.path());
    let (first, body) = small(1);
    let again = published_again(&first, 5_000_000);
    assert_eq!(persist(&store, (Arc::clone(&again), body)), Ok(1));
    assert_eq!(store.transaction(&first.id()).expect("readable").expect("held").envelope, again);
    close_and_check(&store, directory.path());
}

#[test]
fn a_later_publication_of_the_oldest_transaction_raises_the_oldest_time() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = open_idle(directory.path());
    persist_all(&store, &[transaction(1, 10, "body"), transaction(2, 20, "body")]);
    wait(|reply| store.replace(published_again(&transaction(1, 10, "body").0, 30), reply));
    assert_eq!(store.stats().oldest, Some(at(20)));
    store.close();
}
