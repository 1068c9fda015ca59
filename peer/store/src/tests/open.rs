//! Opening: errors that name the problem, and a store that was not closed.

use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::log::name::SEGMENT;
use crate::{read_stats, repair};

fn refused(directory: &Path) -> String {
    Store::open(&options(directory)).expect_err("refused").to_string()
}

#[test]
fn the_directory_is_created_for_this_user_only() {
    let parent = tempfile::tempdir().expect("a directory");
    let directory = parent.path().join("a/b");
    let (store, _) = open(&directory);
    let mode = |path: &Path| std::fs::metadata(path).expect("there").permissions().mode() & 0o777;
    assert_eq!(mode(&directory), 0o700);
    assert_eq!(mode(&directory.join(STORE_FOLDER)), 0o700);
    assert_eq!(mode(&files_with_extension(&directory, SEGMENT)[0]), 0o600);
    store.close();
}

#[test]
fn a_path_that_is_no_directory_is_refused() {
    let parent = tempfile::tempdir().expect("a directory");
    let file = parent.path().join("file");
    std::fs::write(&file, "text").expect("written");
    for path in [file.clone(), file.join("below")] {
        let message = refused(&path);
        let expected = format!("the state directory {} is not a directory: name", path.display());
        assert!(message.starts_with(&expected), "{message}");
    }
}

#[test]
fn a_directory_that_cannot_be_created_is_refused() {
    let message = refused(Path::new("/proc/self/sorcha"));
    assert!(message.starts_with("the state directory /proc/self/sorcha is not writable ("), "{message}");
}

#[test]
fn a_store_in_use_is_refused_with_its_process_and_opens_after_a_close() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, first) = open(directory.path());
    let message = refused(directory.path());
    let process = std::process::id();
    assert!(message.contains(&format!("is in use by process {process}: stop that peer first")), "{message}");
    assert!(check(directory.path()).is_err());
    store.close();
    let (again, recovered) = open(directory.path());
    assert!(recovered.incarnation > first.incarnation, "each start has a number of its own");
    again.close();
}

#[test]
fn a_check_of_a_directory_without_a_store_says_so() {
    let directory = tempfile::tempdir().expect("a directory");
    let message = check(directory.path()).expect_err("nothing there").to_string();
    assert!(message.starts_with("there is no store in "), "{message}");
}

#[test]
fn a_store_of_a_newer_version_is_refused_by_every_command_and_left_unchanged() {
    let directory = tempfile::tempdir().expect("a directory");
    let directory = directory.path();
    open(directory).0.close();
    let folder = directory.join(STORE_FOLDER);
    std::fs::rename(folder.join("format-7"), folder.join("format-8")).expect("renamed");
    let before = read_files(&folder);
    for message in [
        refused(directory),
        check(directory).expect_err("refused").to_string(),
        read_stats(directory).expect_err("refused").to_string(),
        repair(directory).expect_err("refused").to_string(),
    ] {
        assert!(
            message.contains("has format 8, this program reads formats up to 7: run the newer"),
            "{message}"
        );
    }
    assert!(read_files(&folder) == before, "the store was changed");
}

#[test]
fn a_store_that_was_not_closed_is_checked_and_opened() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = open_idle(directory.path());
    for number in 1..=10 {
        persist(&store, small(number)).expect("durable");
    }
    let copy = copy_state(directory.path());
    let before = read_files(&copy.path().join(STORE_FOLDER));
    let report = check(copy.path()).expect("checked");
    assert_eq!((report.transactions, report.faults), (10, vec![]));
    assert!(read_files(&copy.path().join(STORE_FOLDER)) == before, "a check changes nothing");
    let (left, recovered) = open(copy.path());
    assert_eq!(recovered.transactions, 10);
    left.close();
    store.close();
}
