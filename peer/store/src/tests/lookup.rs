//! The lookup after a merge that has failed, and after a long rebuild that was interrupted.

use std::sync::atomic::AtomicBool;

use super::faulty_disk::temporary_directory;
use super::*;
use crate::index::lookup::{Lookup, Needed};
use crate::room::Room;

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
        assert_eq!(lookup.position_of(&small(number).0.id(), true).expect("readable"), Some(number));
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
