//! Positions across restarts, new disks and restored copies: none is assigned twice, and a reader is told of
//! every gap.

use super::*;
use crate::LogItem;

/// Opens a store as a peer does.
fn start(directory: &Path) -> Store {
    Store::open(&options(directory)).expect("the store opens").0
}

/// The positions and gaps that a reader at this position gets.
fn read(store: &Store, after: u64) -> (Vec<u64>, Vec<(u64, u64)>) {
    let mut positions = Vec::new();
    let mut gaps = Vec::new();
    for item in store.log_after(after, 100).expect("readable") {
        match item {
            LogItem::Transaction(stored) => positions.push(stored.position),
            LogItem::Removed { from, to } => gaps.push((from, to)),
            LogItem::Unassigned { .. } => {}
        }
    }
    (positions, gaps)
}

fn add(store: &Store, numbers: std::ops::RangeInclusive<u64>) -> Vec<u64> {
    numbers.map(|number| persist(store, small(number)).expect("durable")).collect()
}

#[test]
fn a_restart_is_no_gap_and_does_not_count_as_lag() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = start(directory.path());
    assert_eq!(read(&store, 0), (vec![], vec![]), "nothing is missing in a new store");
    let mut all = add(&store, 1..=3);
    store.close();
    let store = start(directory.path());
    all.extend(add(&store, 4..=5));
    store.close();
    let store = start(directory.path());
    assert!(all.is_sorted() && all[0] > 1_700_000_000_000_000 && all[4] < 1 << 53, "{all:?}");
    assert_eq!(read(&store, 0), (all.clone(), vec![]));
    assert_eq!(read(&store, all[1]), (all[2..].to_vec(), vec![]));
    assert_eq!(read(&store, *store.head().borrow()), (vec![], vec![]));
    assert_eq!(store.position_before_oldest(), Ok(all[0] - 1));
    let unread = |position| count_unacknowledged(&store, CursorState::at(position));
    assert_eq!((unread(0), unread(all[1]), unread(all[4])), (5, 3, 0));
    let with_run = CursorState { position: all[0], ahead: [(all[2], all[3])].into() };
    assert_eq!(count_unacknowledged(&store, with_run), 2);
    let around = store.transactions_around(all[3], 3, 9).expect("readable");
    assert_eq!(around.iter().map(|stored| stored.position).collect::<Vec<_>>(), all[1..]);
    store.close();
}

#[test]
fn a_reader_of_an_earlier_disk_gets_a_gap_and_then_everything() {
    let old = tempfile::tempdir().expect("a directory");
    let new = tempfile::tempdir().expect("a directory");
    let store = start(old.path());
    let last = add(&store, 1..=5)[4];
    store.close();
    let store = start(new.path());
    let again = add(&store, 1..=9);
    let begin = again[0] - 1;
    assert!(begin > last);
    assert_eq!(read(&store, last), (again.clone(), vec![(last + 1, begin)]));
    // A position of a store whose positions began with 1.
    assert_eq!(read(&store, 780), (again, vec![(781, begin)]));
    store.close();
}

#[test]
fn a_reader_of_a_restored_copy_misses_nothing() {
    let disk = tempfile::tempdir().expect("a directory");
    let store = start(disk.path());
    let early = add(&store, 1..=3);
    store.close();
    let copy = copy_state(disk.path());
    let store = start(disk.path());
    let read_to = add(&store, 4..=6)[1];
    store.close();
    // Other peers send the transactions that the copy lacks, and more.
    let store = start(copy.path());
    let again = add(&store, 4..=8);
    assert!(again[0] > read_to);
    assert_eq!(read(&store, read_to), (again.clone(), vec![(read_to + 1, again[0] - 1)]));
    assert_eq!(read(&store, early[1]), ([&early[2..], &again].concat(), vec![]), "it had not read further");
    store.close();
}

#[test]
fn a_store_whose_positions_began_with_1_continues_them() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    assert_eq!(add(&store, 1..=5), [1, 2, 3, 4, 5]);
    store.close();
    let store = start(directory.path());
    let more = add(&store, 6..=7);
    assert_eq!(read(&store, 3), ([&[4, 5], &more[..]].concat(), vec![]));
    assert_eq!(read(&store, 5), (more, vec![]));
    store.close();
    assert_eq!(check(directory.path()).expect("checked").faults, []);
}

#[test]
fn copies_of_a_store_that_once_had_a_wrong_clock_share_no_position() {
    let now = sorcha_peer_system::clock::wall_now().as_unix_ms();
    let year = 365 * 86_400_000;
    let unset = 60_000;
    for (first, later) in [(now + year, now), (unset, now), (unset, unset), (now, unset), (now, now - 5000)] {
        let run = |directory: &Path, clock, numbers| {
            let (store, _) = Store::open_at(&options(directory), Some(at(clock))).expect("the store opens");
            let positions = add(&store, numbers);
            store.close();
            (store, positions)
        };
        let disk = tempfile::tempdir().expect("a directory");
        run(disk.path(), first, 1..=2);
        let copy = copy_state(disk.path());
        let (_, given) = run(disk.path(), later, 3..=4);
        let (restored, _) = run(copy.path(), later, 5..=8);
        assert!(!given.iter().any(|position| restored.has_assigned(*position)), "{first}, then {later}");
    }
}
