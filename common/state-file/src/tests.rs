//! Tests each policy on real files.

use std::cell::Cell;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use std::time::Duration;

use tokio::sync::watch;

use crate::file::FILE_BYTES_MAX;
use crate::{Format, OnDamage, OnFailedWrite, Policy, StateFile};

thread_local! {
    /// The number of faults that the policies have logged on this thread.
    static LOGGED: Cell<usize> = const { Cell::new(0) };
}

fn count_log_line<Fault>(_: &Fault) {
    LOGGED.set(LOGGED.get() + 1);
}

fn open(path: &Path, on_damage: OnDamage, on_failed_write: OnFailedWrite) -> StateFile<u32> {
    StateFile::new(path.to_owned(), Policy { format: Format::JSON, mode: 0o640, on_damage, on_failed_write })
}

/// Makes writes to `path` fail, even for root: a directory takes the name of the temporary file.
fn block_writes(path: &Path) -> impl FnOnce() + use<> {
    let temporary = path.with_added_extension(format!("{}.new", std::process::id()));
    fs::create_dir(&temporary).unwrap();
    move || fs::remove_dir(temporary).unwrap()
}

#[test]
fn a_saved_value_has_the_declared_mode_and_is_loaded_again() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("number.json");
    let file = open(&path, OnDamage::Log(count_log_line), OnFailedWrite::ReturnError);
    assert_eq!(file.load(), None);
    assert_eq!(LOGGED.get(), 0, "a missing file is not damaged");
    file.save(&7).unwrap();
    assert_eq!(file.load(), Some(7));
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o640);
}

#[test]
fn a_damaged_file_counts_as_missing_and_is_logged_or_set_aside_as_declared() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("number.json");
    let load = |on_damage| open(&path, on_damage, OnFailedWrite::ReturnError).load();
    fs::write(&path, "seven").unwrap();
    assert_eq!(load(OnDamage::Ignore), None);
    assert_eq!(load(OnDamage::Log(count_log_line)), None);
    assert_eq!(LOGGED.get(), 1);
    assert_eq!(load(OnDamage::SetAside(count_log_line)), None);
    assert_eq!(LOGGED.get(), 2);
    assert!(!path.exists());
    assert_eq!(fs::read(directory.path().join("number.json.unreadable")).unwrap(), b"seven");
}

#[test]
fn a_file_that_cannot_be_reached_is_logged() {
    let directory = tempfile::tempdir().unwrap();
    // Unlike missing permissions, a loop of links also stops root.
    let path = directory.path().join("loop");
    std::os::unix::fs::symlink(&path, &path).unwrap();
    assert_eq!(open(&path, OnDamage::Log(count_log_line), OnFailedWrite::ReturnError).load(), None);
    assert_eq!(LOGGED.get(), 1);
}

#[test]
fn an_oversized_file_counts_as_damaged() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("large");
    fs::File::create(&path).unwrap().set_len(FILE_BYTES_MAX + 1).unwrap();
    let policy = Policy {
        format: Format::BYTES,
        mode: 0o600,
        on_damage: OnDamage::Log(count_log_line),
        on_failed_write: OnFailedWrite::ReturnError,
    };
    assert!(StateFile::new(path, policy).load().is_none());
    assert_eq!(LOGGED.get(), 1);
}

#[test]
fn a_failed_write_keeps_or_deletes_the_earlier_content_as_declared() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("number.json");
    fs::write(&path, "7").unwrap();
    let _unblock = block_writes(&path);
    for (on_failed_write, content) in [
        (OnFailedWrite::ReturnError, Some(7)),
        (OnFailedWrite::Log(count_log_line), Some(7)),
        (OnFailedWrite::Delete, None),
    ] {
        let file = open(&path, OnDamage::Ignore, on_failed_write);
        assert!(file.save(&8).is_err());
        assert_eq!(file.load(), content);
    }
    assert_eq!(LOGGED.get(), 1);
}

#[test]
fn an_unchanged_value_is_written_again_only_after_a_failed_write() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("number.json");
    let inode = || fs::metadata(&path).unwrap().ino();
    let file = open(&path, OnDamage::Ignore, OnFailedWrite::ReturnError);
    file.save_if_changed(&7).unwrap();
    let first = inode();
    file.save_if_changed(&7).unwrap();
    assert_eq!(inode(), first);

    let unblock = block_writes(&path);
    assert!(file.save_if_changed(&8).is_err());
    unblock();
    file.save_if_changed(&7).unwrap();
    assert_ne!(inode(), first);
}

#[tokio::test(start_paused = true)]
async fn a_change_that_cannot_be_written_is_retried() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("number.json");
    let delay = Duration::from_secs(10);
    let file = open(&path, OnDamage::Ignore, OnFailedWrite::Retry { delay, log: count_log_line });
    let unblock = block_writes(&path);
    let number = watch::Sender::new(0);
    let saving = tokio::spawn(file.clone().save_changes(number.subscribe(), u32::clone));
    number.send_replace(7);
    // The paused clock stands still until the write on the blocking thread has failed.
    tokio::time::sleep(delay / 2).await;
    assert_eq!(file.load(), None);
    unblock();
    drop(number);
    saving.await.unwrap();
    assert_eq!(file.load(), Some(7));
}
