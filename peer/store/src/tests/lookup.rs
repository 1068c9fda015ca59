//! The lookup: what its runs and merges keep, the room that they ask for, and what is left when they fail or
//! are interrupted.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::faulty_disk::temporary_directory;
use super::*;
use crate::index::lookup::{Lookup, Needed, Search};
use crate::log::record::IdempotencyKey;
use crate::room::{DiskSpace, Room};

fn open_lookup(directory: &Path) -> Lookup {
    let room = Arc::new(Room::new(directory, Box::new(|| None)));
    Lookup::open(1, directory.join("lookup"), CACHE, room).expect("the lookup opens")
}

/// Writes runs as a rebuild does, each with one id.
fn write_runs(lookup: &Lookup, count: u64) -> Needed {
    let needed = Needed { positions: (1..=count).collect(), ..Needed::default() };
    for number in 1..=count {
        lookup.add(number, [(small(number).0.id(), number)].into_iter(), std::iter::empty());
        lookup.write_run(number, &needed).expect("written");
    }
    needed
}

fn assert_reopens_with(directory: &Path, count: u64) {
    let lookup = open_lookup(directory);
    assert_eq!(lookup.covered(), count);
    for number in 1..=count {
        assert_eq!(lookup.position_of(&small(number).0.id(), Search::All).expect("readable"), Some(number));
    }
}

#[test]
fn a_merge_that_fails_leaves_no_files() {
    let directory = temporary_directory();
    let lookup = open_lookup(directory.path());
    let cancelled = Needed { is_cancelled: Arc::new(AtomicBool::new(true)), ..write_runs(&lookup, 10) };
    let names = || read_files(directory.path()).into_keys().collect::<Vec<_>>();
    let before = names();
    lookup.merge_all(cancelled.clone(), 10).expect_err("cancelled");
    lookup.merge_step(cancelled).expect_err("cancelled");
    assert_eq!(names(), before);
    drop(lookup);
    assert_reopens_with(directory.path(), 10);
}

#[test]
fn a_rebuild_that_is_interrupted_after_300_runs_keeps_them() {
    let directory = temporary_directory();
    write_runs(&open_lookup(directory.path()), 300);
    assert_reopens_with(directory.path(), 300);
}

/// Its number is also its position and the time of its acceptance.
fn numbered_key(number: u8) -> IdempotencyKey {
    let position = u64::from(number);
    IdempotencyKey {
        digest: [number; 16],
        accepted: at(position),
        id: TxId::from_bytes([number; 32]),
        position,
    }
}

/// Adds the segments 1 to 5, each with one id and one key.
fn add_five_segments(lookup: &Lookup) {
    for key in (1..=5).map(numbered_key) {
        lookup.add(key.position, std::iter::once((key.id, key.position)), std::iter::once(key));
    }
}

fn needed_from(first: u64) -> Needed {
    Needed { positions: (first..=5).collect(), keys_from: at(first), ..Needed::default() }
}

#[track_caller]
fn assert_finds_from(lookup: &Lookup, search: Search, first: u64) {
    for key in (1..=5).map(numbered_key) {
        let is_found = key.position >= first;
        assert_eq!(lookup.find_key(&key.digest, search).expect("readable"), is_found.then_some(key));
        assert_eq!(lookup.position_of(&key.id, search).expect("readable"), is_found.then_some(key.position));
    }
}

#[test]
fn runs_and_merges_keep_only_the_ids_and_keys_that_are_needed() {
    let directory = temporary_directory();
    let lookup = open_lookup(directory.path());
    add_five_segments(&lookup);
    assert_eq!((lookup.recent_len(), lookup.tree_len()), (10, 0));
    let copy = lookup.empty_copy(directory.path().join("copy"));
    copy.add_later(&lookup, 2);
    assert_finds_from(&copy, Search::All, 3);

    lookup.write_run(3, &needed_from(2)).expect("written");
    // One more entry says which segments the tree covers.
    assert_eq!((lookup.recent_len(), lookup.tree_len(), lookup.covered()), (4, 5, 3));
    assert_finds_from(&lookup, Search::All, 2);
    assert_finds_from(&lookup, Search::Recent, 4);
    lookup.write_run(5, &needed_from(2)).expect("written");
    lookup.merge_all(needed_from(4), 4).expect("merged");
    assert_finds_from(&lookup, Search::All, 4);
}

#[test]
fn ids_with_a_prefix_are_visited_until_the_caller_has_enough() {
    let directory = temporary_directory();
    let lookup = open_lookup(directory.path());
    add_five_segments(&lookup);
    lookup.write_run(4, &needed_from(1)).expect("written");
    let visit = |prefix: &[u8], limit: usize| {
        let mut positions = Vec::new();
        let add = |position: u64| {
            positions.push(position);
            Ok(positions.len() < limit)
        };
        lookup.visit_prefix(prefix, add).expect("readable");
        positions
    };
    assert_eq!((visit(&[], 1), visit(&[], 3)), (vec![5], vec![5, 1, 2]));
    assert_eq!((visit(&[2; 32], 9), visit(&[5], 9)), (vec![2], vec![5]));
}

#[test]
fn runs_and_merges_ask_for_room_by_the_number_of_their_entries() {
    let directory = temporary_directory();
    let free = Arc::new(AtomicU64::new(0));
    let measured = Arc::clone(&free);
    let gauge = move || Some(DiskSpace { size_bytes: 1 << 30, free_bytes: measured.load(Ordering::Relaxed) });
    let room = Arc::new(Room::new(directory.path(), Box::new(gauge)));
    // An import keeps no reserve, so the lookup may use every free byte.
    room.keep_for_import(0);
    let lookup = Lookup::open(1, directory.path().join("lookup"), CACHE, room).expect("the lookup opens");
    add_five_segments(&lookup);
    free.store(500, Ordering::Relaxed);
    assert!(lookup.write_run(5, &needed_from(1)).expect_err("refused").is_lack_of_room());
    free.store(600, Ordering::Relaxed);
    lookup.write_run(5, &needed_from(1)).expect("written");

    free.store(10, Ordering::Relaxed);
    assert!(lookup.merge_step(needed_from(1)).expect_err("refused").is_lack_of_room());
    free.store(1_000_000, Ordering::Relaxed);
    assert!(lookup.merge_all(needed_from(1), 500_000).expect_err("refused").is_lack_of_room());
    lookup.merge_all(needed_from(1), 10).expect("merged");
}
