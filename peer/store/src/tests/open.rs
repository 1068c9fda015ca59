//! Opening: errors that name the problem, migration of earlier formats, and repair of damage.

use std::os::unix::fs::PermissionsExt;

use super::super::files::{DATABASE_FILE, JOURNAL_FILE};
use super::super::schema::{
    META, META_FORMAT, META_GROUP, META_STORE, NEW_IDS, NUMBERS, PRIVATE_ORDER, REGISTERS,
};
use super::*;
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
    assert_eq!(mode(&directory.join(DATABASE_FILE)), 0o600);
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
fn a_store_of_a_newer_version_is_refused_unchanged() {
    let directory = tempfile::tempdir().expect("a directory");
    open(directory.path()).0.close();
    let file = directory.path().join(DATABASE_FILE);
    let database = redb::Database::open(&file).expect("opens");
    let txn = database.begin_write().expect("begins");
    txn.open_table(META).expect("opens").insert(META_FORMAT, 7).expect("written");
    txn.commit().expect("durable");
    drop(database);
    let before = std::fs::read(&file).expect("readable");
    let message = refused(directory.path());
    assert!(message.contains("has format 7, this program reads formats up to 6: run the newer"), "{message}");
    assert!(check(directory.path()).expect_err("refused").to_string().contains("has format 7"));
    let unchanged = std::fs::read(&file).expect("readable").len() == before.len();
    assert!(unchanged);
}

#[test]
fn stores_of_formats_1_and_2_are_refused_by_every_command_and_left_unchanged() {
    for format in [1, 2] {
        let directory = tempfile::tempdir().expect("a directory");
        let directory = directory.path();
        let (store, _) = open(directory);
        assert_eq!(persist(&store, small(1)), Ok(1));
        store.close();
        // These formats have no journal.
        super::repair::edit_database(directory, |txn| {
            let mut meta = txn.open_table(META)?;
            meta.remove(META_STORE)?;
            meta.remove(META_GROUP)?;
            meta.insert(META_FORMAT, format)?;
            Ok(())
        });
        std::fs::remove_file(directory.join(JOURNAL_FILE)).expect("removed");
        let state = || {
            let files = std::fs::read_dir(directory).expect("readable").count();
            (files, std::fs::read(directory.join(DATABASE_FILE)).expect("readable"))
        };
        let before = state();
        let expected =
            format!("has format {format}, this program reads formats 3 to 6: run sorcha-peer 0.1.0");
        for message in [
            refused(directory),
            check(directory).expect_err("refused").to_string(),
            read_stats(directory).expect_err("refused").to_string(),
            repair(directory).expect_err("refused").to_string(),
        ] {
            assert!(message.contains(&expected), "{message}");
        }
        assert!(state() == before, "the store of format {format} was changed");
    }
}

#[test]
fn stores_of_formats_3_to_5_are_migrated_with_the_groups_in_their_journals() {
    migrate_with_journal(3);
    migrate_with_journal(4);
    migrate_with_journal(5);
}

fn migrate_with_journal(format: u64) {
    let disk = FaultyDisk::default();
    let (store, _) = open_on(&disk);
    for number in 1..=3 {
        persist(&store, small(number)).expect("durable");
    }
    let [database, journal] = disk.durable();
    store.close();
    let directory = tempfile::tempdir().expect("a directory");
    std::fs::write(directory.path().join(DATABASE_FILE), database).expect("written");
    std::fs::write(directory.path().join(JOURNAL_FILE), journal).expect("written");
    super::repair::edit_database(directory.path(), |txn| {
        assert!(format == 5 || txn.delete_table(NEW_IDS)?);
        if format == 3 {
            assert!(
                txn.delete_table(REGISTERS)?
                    && txn.delete_table(NUMBERS)?
                    && txn.delete_table(PRIVATE_ORDER.totals)?
            );
        }
        txn.open_table(META)?.insert(META_FORMAT, format)?;
        Ok(())
    });
    let report = check(directory.path()).expect("checked");
    assert_eq!((report.format, report.transactions, report.faults), (format, 3, vec![]));
    let (store, recovered) = open(directory.path());
    assert_eq!((recovered.transactions, store.stats().open_transactions), (3, 3));
    store.close();
    let report = check(directory.path()).expect("checked");
    assert_eq!((report.format, report.transactions, report.faults), (6, 3, vec![]));
}

#[test]
fn a_database_of_another_program_is_refused() {
    let directory = tempfile::tempdir().expect("a directory");
    let other: redb::TableDefinition<'_, u64, u64> = redb::TableDefinition::new("other");
    let database = redb::Database::create(directory.path().join(DATABASE_FILE)).expect("made");
    let txn = database.begin_write().expect("begins");
    txn.open_table(other).expect("opens");
    txn.commit().expect("durable");
    drop(database);
    let message = refused(directory.path());
    assert!(message.contains("is not a Sorcha store (it is a database of another program)"), "{message}");
}

#[test]
fn a_check_reports_damage_and_the_next_start_repairs_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    for number in 1..=200 {
        submit(&store, transaction(number, number, vec![number as u8; 3000]), "");
    }
    store.close();
    assert_eq!(check(directory.path()).expect("checked").faults, []);
    let file = directory.path().join(DATABASE_FILE);
    let whole = std::fs::read(&file).expect("readable");
    // Damage one body, which consists of equal bytes.
    let hit = whole.windows(64).position(|window| window == [100; 64]).expect("a body is in the file");
    let mut damaged = whole.clone();
    damaged[hit + 10] ^= 1;
    let half = &whole[..whole.len() / 2];
    for (content, least) in [(&damaged[..], 199), (half, 1)] {
        let copy = tempfile::tempdir().expect("a directory");
        for directory in [directory.path(), copy.path()] {
            std::fs::write(directory.join(DATABASE_FILE), content).expect("written");
        }
        assert!(!check(directory.path()).expect("checked").faults.is_empty());
        let report = repair(copy.path()).expect("repaired");
        let (kept, lost) = (report.transactions, report.lost_count());
        assert!((least..200).contains(&kept), "{kept} are kept");
        let is_complete = kept + lost == 200 || kept + lost < 200 && report.more_may_be_lost;
        assert!(is_complete, "{kept} are kept, {} are said to be lost", report.lost_text());
        assert_eq!(report.more_may_be_lost, content.len() == half.len());
        let (store, recovered) = open(directory.path());
        assert_eq!((recovered.transactions, store.stats().damaged), (kept, lost.max(1)));
        store.close();
        assert_eq!(check(directory.path()).expect("checked").faults, []);
    }
    std::fs::write(&file, whole).expect("written");
    let (store, recovered) = open(directory.path());
    assert_eq!(recovered.transactions, 200);
    store.close();
}

#[test]
fn a_store_that_was_not_closed_is_checked_and_opened() {
    let disk = FaultyDisk::default();
    let (store, _) = open_on(&disk);
    for number in 1..=10 {
        persist(&store, small(number)).expect("durable");
    }
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join(DATABASE_FILE);
    let [database, journal] = disk.durable();
    std::fs::write(&file, database).expect("written");
    std::fs::write(directory.path().join(JOURNAL_FILE), journal).expect("written");
    let before = std::fs::read(&file).expect("readable");
    let report = check(directory.path()).expect("checked");
    assert_eq!((report.transactions, report.faults), (10, vec![]));
    assert!(std::fs::read(&file).expect("readable") == before, "a check changes nothing");
    let (left, recovered) = open(directory.path());
    assert_eq!(recovered.transactions, 10);
    left.close();
    store.close();
}

#[test]
fn a_check_of_a_directory_without_a_store_says_so() {
    let directory = tempfile::tempdir().expect("a directory");
    let message = check(directory.path()).expect_err("nothing there").to_string();
    assert!(message.starts_with("there is no store in "), "{message}");
}
