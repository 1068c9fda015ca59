//! The folder of a store, the copies of damaged segments, and the errors of the file system.

use std::cell::Cell;

use rustix::io::Errno;

use super::*;
use crate::damaged_copies::{DAMAGED_DIRECTORY, Loss, keep};
use crate::error::{StoreError, Suspect, catch_panic};
use crate::folder::{ignore_missing, sync_directory};
use crate::log::name::{FileName, SEGMENT};
use crate::read_retries::ReadRetries;

fn failure(errno: Errno) -> StoreError {
    StoreError::io(Path::new("file"), errno.into())
}

#[test]
fn a_deleted_file_is_not_released_before_it_is_written_back() {
    let directory = temporary_directory();
    let folder = folder_with_room(directory.path(), MIB);
    let path = directory.path().join("file");
    let content = b"three".repeat(300_000);
    folder.write_file("file", &content).expect("written");
    folder.reader("file".to_owned()).hold();
    std::fs::remove_file(&path).expect("removed");
    folder.release("file");
    assert!(folder.is_displaced("file"));

    folder.write_back("file").expect("written");
    assert!(!folder.is_displaced("file") && folder.read_file("file").expect("readable") == content);
    folder.release("file");
    std::fs::remove_file(&path).expect("removed");
    assert_eq!((folder.is_displaced("file"), folder.length("file").ok()), (false, Some(0)));
}

#[test]
fn a_writer_notices_that_its_file_is_short_moved_or_replaced() {
    let directory = temporary_directory();
    let folder = folder_with_room(directory.path(), MIB);
    let path = directory.path().join("file");
    let writer = folder.create("file").expect("created");
    writer.write(0, b"three").expect("written");
    assert!(writer.is_in_place(5) && !writer.is_in_place(6));
    std::fs::rename(&path, directory.path().join("moved")).expect("moved");
    assert!(!writer.is_in_place(5));
    std::fs::write(&path, b"three").expect("written");
    assert!(!writer.is_in_place(5));
}

#[test]
fn the_cache_keeps_a_block_only_if_it_fits() {
    let directory = temporary_directory();
    let reader = Arc::new(Folder::new(directory.path().to_owned(), MIB, None)).reader("file".to_owned());
    for (offset, length, is_kept) in [(0, 1000, true), (1, 2 << 20, false)] {
        reader.cached(offset, || Ok(vec![0_u8; length].into())).expect("loaded");
        assert_eq!(reader.cached(offset, || Err(StoreError::Closed)).is_ok(), is_kept);
    }
    assert_eq!(reader.path(), directory.path().join("file"));
}

#[test]
fn only_a_removal_ignores_a_missing_file() {
    assert!(ignore_missing(Err(Errno::NOENT.into())).is_ok());
    assert!(ignore_missing(Err(Errno::ACCESS.into())).is_err());
    assert!(sync_directory(&temporary_directory().path().join("absent")).is_err());
}

#[test]
fn an_error_of_the_system_is_classified_and_gets_its_advice() {
    for (errno, is_damage, advice) in [
        (Errno::IO, true, "check the disk"),
        (Errno::BADMSG, true, "check the disk"),
        (Errno::NOENT, true, "could not be opened"),
        (Errno::MFILE, false, "could not be opened"),
        (Errno::ACCESS, false, "grant this user write access"),
        (Errno::NOSPC, false, "free some"),
        (Errno::DQUOT, false, "free some"),
    ] {
        let message = failure(errno).to_open_error(Path::new("state")).to_string();
        assert!(message.contains(advice), "{message}");
        assert_eq!(failure(errno).is_lack_of_room(), advice == "free some");
        let fault = failure(errno).blame(Suspect::Lookup).to_fault().to_string();
        assert_eq!(fault.contains("the peer is repairing it"), is_damage, "{fault}");
    }
    assert_eq!(catch_panic::<u8>(|| panic!("a bad page")), Err("a bad page".to_owned()));
}

#[test]
fn a_start_whose_first_write_lacks_room_advises_to_start_again() {
    let refused = StoreError::Refused(failure(Errno::NOSPC).to_fault());
    let message = refused.to_open_error(Path::new("state")).to_string();
    assert!(message.contains("free some and start again") && !message.contains("accepting"), "{message}");
}

#[test]
fn naming_the_folder_of_the_store_points_to_the_directory_around_it() {
    let directory = temporary_directory();
    let describe = |path: &Path| OpenError::Missing(path.to_owned()).to_string();
    let folder = directory.path().join(STORE_FOLDER);
    assert!(
        describe(directory.path()).ends_with("that has run") && describe(&folder).ends_with("that has run")
    );
    std::fs::create_dir(&folder).expect("created");
    assert!(describe(&folder).ends_with("around it"));
}

#[test]
fn only_unreadable_pages_are_read_again_and_only_with_patience() {
    for (errno, patience, expected) in
        [(Errno::IO, Duration::MAX, 3), (Errno::IO, Duration::ZERO, 1), (Errno::MFILE, Duration::MAX, 1)]
    {
        let retries = ReadRetries::default();
        let attempts = Cell::new(0);
        retries.set_patience(patience);
        let result = retries
            .run(|| if attempts.replace(attempts.get() + 1) < 2 { Err(failure(errno)) } else { Ok(()) });
        assert_eq!((attempts.get(), result.is_ok()), (expected, expected == 3));
    }
}

#[test]
fn damaged_segments_are_kept_by_their_value_and_the_room() {
    use Loss::{HeldElsewhere, OnlyCopy, UnreadableOnlyCopy};
    for (losses, room_bytes, expected) in [
        ([HeldElsewhere; 5], MIB, vec![1, 4, 5]),
        ([OnlyCopy; 5], 3999, vec![1, 2, 3]),
        ([OnlyCopy; 5], 4000, vec![1, 2, 3, 4]),
        ([OnlyCopy, OnlyCopy, OnlyCopy, OnlyCopy, UnreadableOnlyCopy], 0, vec![1, 2, 3, 5]),
        ([HeldElsewhere, OnlyCopy, OnlyCopy, OnlyCopy, HeldElsewhere], MIB, vec![2, 3, 4]),
    ] {
        let directory = temporary_directory();
        let folder = folder_with_room(&directory.path().join(STORE_FOLDER), room_bytes);
        std::fs::create_dir(folder.path()).expect("created");
        let file = |number: u64| FileName::new(7, number).with_extension(SEGMENT);
        for (number, loss) in (1..).zip(losses) {
            folder.write_file(&file(number), &[0; 100]).expect("written");
            keep(&folder, vec![(loss, FileName::new(7, number))]);
        }
        let damaged = directory.path().join(DAMAGED_DIRECTORY);
        let kept: Vec<u64> = (1..=5).filter(|number| damaged.join(file(*number)).exists()).collect();
        assert_eq!(kept, expected, "{losses:?}");
    }
}
