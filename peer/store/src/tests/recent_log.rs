//! The end of the log in memory says what the disk says, or nothing.

use super::retention::expire;
use super::*;
use crate::LogItem;

fn describe(items: Vec<LogItem>) -> Vec<String> {
    let describe = |item| match item {
        LogItem::Transaction(it) => {
            format!("{} {} {:?} {:?}", it.position, it.envelope.id(), it.received, it.body)
        }
        gap => format!("{gap:?}"),
    };
    items.into_iter().map(describe).collect()
}

/// The positions up to 9 after which a reader is served from memory.
fn served_from_memory(store: &Store) -> Vec<u64> {
    let is_served = |position: &u64| {
        let Some(recent) = store.recent_log_after(*position, 2) else { return false };
        assert_eq!(describe(recent), describe(store.log_after(*position, 2).expect("readable")));
        true
    };
    (0..10).filter(is_served).collect()
}

#[test]
fn subscribers_get_new_transactions_from_memory_until_one_is_removed() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = open_idle(directory.path());
    assert_eq!(persist(&store, small(1)), Ok(1));
    assert_eq!(served_from_memory(&store), [0; 0], "there is no subscriber");
    let _subscriber = store.head();
    assert_eq!(persist(&store, small(2)), Ok(2));
    assert_eq!(persist(&store, transaction(3, 1_000_003, vec![3; 5_000])), Ok(3));
    assert_eq!(persist(&store, small(4)), Ok(4));
    assert_eq!(served_from_memory(&store), [1, 2, 3]);
    assert_eq!(expire(&store, 1_000_003, u64::MAX, u64::MAX).0, 2);
    assert_eq!(served_from_memory(&store), [0; 0]);
    assert_eq!(persist(&store, small(5)), Ok(5));
    assert_eq!(served_from_memory(&store), [4]);
    store.close();
}
