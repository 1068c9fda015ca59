//! The store remembers the sequence numbers of what retention has removed.

use sorcha_peer_core::sequence::Series;
use sorcha_peer_cursors::delivery::Run;

use super::*;
use crate::log::change::{Change, Removal, RemovedLabel};
use crate::state::State;

/// The series, numbers and positions of each range.
fn list_ranges(store: &Store) -> Vec<(Series, Run, Run)> {
    store.removed_ranges().iter().map(|it| (it.stream.series, it.numbers, it.positions)).collect()
}

#[test]
fn removed_numbers_outlast_restarts_and_compaction() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (mut store, _) = open(directory.path());
        persist_all(&store, &[2, 1, 3, 5, 6, 7].map(small));
        assert_eq!(retention::expire(&store, 1_000_007, u64::MAX, u64::MAX).0, 5);
        for _ in 0..2 {
            close_and_check(&store, directory.path());
            store = open(directory.path()).0;
            assert_eq!(
                list_ranges(&store),
                [(Series::AllOpen, (1, 3), (1, 3)), (Series::AllOpen, (5, 6), (4, 5))]
            );
            assert_eq!((store.last_unnumbered(), store.kept_from()[&None]), (0, at(1_000_007)));
            store.compact().expect("compacted");
        }
        store.close();
    }
}

#[test]
fn the_highest_number_is_found_behind_lower_ones_that_arrived_later() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open_small(directory.path());
    let transactions: Vec<_> = (1..=100).rev().chain([101]).map(small).collect();
    persist_in_groups(&store, &transactions);
    for (position, expected) in [(100, 100), (101, 101), (102, 101)] {
        let highest = store.highest_numbers_until(position, 1).expect("readable");
        assert_eq!(highest.values().next().map(|it| it.sequence), Some(expected));
    }
    store.close();
}

#[test]
fn a_held_number_is_found_behind_segments_that_have_only_higher_ones() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open_small(directory.path());
    let transactions: Vec<_> = (3..=100).chain([1]).map(small).collect();
    persist_in_groups(&store, &transactions);
    let highest = store.highest_numbers_until(u64::MAX, 1).expect("readable");
    let stream = *highest.keys().next().expect("one stream");
    let held = store.held_numbers_up_to(&[(stream, 2)].into()).expect("readable");
    assert_eq!(held.get(&stream).map(|numbers| numbers.lacks((1, 3))), Some(vec![(2, 3)]));
    store.close();
}

#[test]
fn a_partial_peer_remembers_the_numbers_within_each_register() {
    let directory = tempfile::tempdir().expect("a directory");
    let settings = Settings { is_partial: true, ..usual_settings() };
    let (store, _) = open_with(directory.path(), &settings, None).expect("opened");
    let order = |number: u64| with_header(small(10 * number), |header| header.register_sequence = number);
    persist_all(&store, &[1, 2, 3, 5, 6, 8].map(order));
    for before in [1_000_040, 1_000_090] {
        assert_eq!(retention::expire(&store, before, u64::MAX, u64::MAX).0, 3);
    }
    let orders = Series::Open(RegisterId::of_open("orders"));
    assert_eq!(
        list_ranges(&store),
        [(orders, (1, 3), (1, 3)), (orders, (5, 6), (4, 5)), (orders, (8, 8), (6, 6))]
    );
    store.close();
}

#[test]
fn leaving_a_private_register_forgets_its_removed_numbers() {
    let directory = tempfile::tempdir().expect("a directory");
    let name = "test/orders";
    let (store, _) = open(directory.path());
    save(&store, update(name, &[(OWN, 2)]));
    persist_all(&store, &[1, 2].map(|number| private(name, OWN, number, 1_000)));
    assert_eq!(expire_private(&store, name, 2_000).0, 2);
    assert_eq!(list_ranges(&store), [(Series::Private(id_of(name)), (1, 2), (1, 2))]);
    save(&store, RegisterUpdate { participation: Participation::Left, ..update(name, &[(OWN, 2)]) });
    assert_eq!((list_ranges(&store), store.last_unnumbered()), (Vec::new(), 2));
    store.close();
}

#[test]
fn what_an_earlier_version_has_removed_counts_as_unnumbered() {
    let mut original = State::default();
    let mut restored = State::default();
    let origin = PeerId::of_uri(OWN).as_bytes().to_vec();
    let labels = vec![RemovedLabel { origin, position: 9, ..RemovedLabel::default() }];
    original.apply(&Change::Remove(Box::new(Removal { labels, ..Removal::default() })));
    for change in original.to_changes() {
        restored.apply(&change);
    }
    assert_eq!(restored.removed.last_unnumbered(), 9);
}
