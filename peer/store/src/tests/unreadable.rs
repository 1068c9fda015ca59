//! Databases that do not open: the peer starts with everything that their pages and the journal still contain, and reports the rest as lost.

use std::path::PathBuf;

use super::super::faulty_disk::Image;
use super::super::files::{DATABASE_FILE, JOURNAL_FILE};
use super::repair::signed;
use super::*;
use crate::{read_stats, repair};

/// A state directory with the files of a store that was not closed.
fn directory_with(image: &Image) -> tempfile::TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    for (file, content) in [DATABASE_FILE, JOURNAL_FILE].iter().zip(image) {
        std::fs::write(directory.path().join(file), content).expect("written");
    }
    directory
}

fn damage(file: &Path, part: &[u8]) {
    let mut content = std::fs::read(file).expect("readable");
    let at = content.windows(part.len()).position(|window| window == part).expect("it is there");
    content[at] ^= 1;
    std::fs::write(file, content).expect("written");
}

fn damaged_files(directory: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(directory).expect("readable").map(|file| file.expect("readable").path());
    let mut aside: Vec<_> = files.filter(|file| file.to_string_lossy().contains(".damaged-")).collect();
    aside.sort();
    aside
}

#[test]
fn one_changed_bit_in_the_journal_costs_one_group() {
    let disk = FaultyDisk::default();
    let (store, _) = open_on(&disk);
    let order = |number| transaction(number, number, format!("order {number:03}."));
    for number in 1..=100 {
        assert_eq!(persist(&store, order(number)), Ok(number));
    }
    let image = disk.durable();
    store.close();
    for position in [1, 40, 99] {
        let directory = directory_with(&image);
        damage(&directory.path().join(JOURNAL_FILE), format!("order {position:03}.").as_bytes());
        let report = repair(directory.path()).expect("repaired");
        let lost: Vec<_> = report.lost.iter().map(|lost| lost.position).collect();
        assert_eq!((report.transactions, lost), (99, vec![position]), "{report:?}");
        assert!(report.journal_set_aside.expect("kept").is_file());
        assert_eq!(check(directory.path()).expect("checked").faults, []);
        let (store, recovered) = open(directory.path());
        assert_eq!(recovered.transactions, 99);
        let places = [position + 1, 100].map(|number| store.transaction(&order(number).0.id()));
        let places = places.map(|found| found.expect("readable").expect("held").position);
        assert_eq!(places, [position + 1, 100], "each keeps its position");
        store.close();
    }
}

#[test]
fn the_signed_transactions_of_a_damaged_group_are_kept() {
    let disk = FaultyDisk::default();
    let (store, _) = open_on(&disk);
    let held: Vec<_> =
        (1..=20).map(|number| transaction(number, number, format!("pay {number:03}"))).collect();
    let held = signed(&held);
    persist(&store, held[0].clone()).expect("durable");
    let answers: Vec<_> =
        held[1..].iter().map(|transaction| submit(&store, transaction.clone(), "")).collect();
    for answer in answers {
        answer.recv_timeout(TIMEOUT).expect("an answer").expect("durable");
    }
    let directory = directory_with(&disk.durable());
    store.close();
    damage(&directory.path().join(JOURNAL_FILE), b"pay 010");
    let report = repair(directory.path()).expect("repaired");
    assert_eq!((report.transactions, report.lost_count()), (19, 1), "{report:?}");
    assert_eq!(report.lost[0].position, 10);
    assert_eq!(check(directory.path()).expect("checked").faults, []);
}

#[test]
fn a_truncated_database_keeps_its_remaining_transactions_and_the_peer_starts() {
    let whole = tempfile::tempdir().expect("a directory");
    let (store, _) = open(whole.path());
    let size = |number| if number % 40 == 0 { 150_000 } else { 1000 };
    let held: Vec<_> =
        (1..=400).map(|number| transaction(number, number, vec![number as u8; size(number)])).collect();
    // One at a time: the entries of a large group would all lie behind its bodies, at the end of the file.
    for transaction in &held {
        persist(&store, transaction.clone()).expect("durable");
    }
    store.close();
    let content = std::fs::read(whole.path().join(DATABASE_FILE)).expect("readable");
    let mut found = Vec::new();
    for part in [9, 6, 3, 0] {
        let directory = tempfile::tempdir().expect("a directory");
        let left = &content[..content.len() * part / 10];
        std::fs::write(directory.path().join(DATABASE_FILE), left).expect("written");
        let (store, recovered) = open(directory.path());
        found.push(recovered.transactions);
        for (envelope, body) in &held {
            if store.contains(&[envelope.id()]) == Ok(vec![true]) {
                assert!(store.body(&envelope.id()).expect("readable").as_ref() == Some(body.bytes()));
            }
        }
        persist(&store, small(1000)).expect("it accepts");
        store.close();
        let aside = damaged_files(directory.path());
        assert!(std::fs::read(&aside[0]).expect("kept") == left, "unchanged: {aside:?}");
        assert_eq!(check(directory.path()).expect("checked").faults, []);
    }
    assert!(found.is_sorted_by(|more, less| more >= less) && found[0] > 300 && found[1] > 100, "{found:?}");
    assert_eq!(found[3], 0);
}

#[test]
fn the_groups_of_the_journal_survive_a_lost_database() {
    let disk = FaultyDisk::default();
    let (store, _) = open_on(&disk);
    for number in 1..=9 {
        submit(&store, small(number), "").recv_timeout(TIMEOUT).expect("an answer").expect("durable");
    }
    let directory = directory_with(&disk.durable());
    store.close();
    let database = directory.path().join(DATABASE_FILE);
    std::fs::write(&database, vec![0; 100_000]).expect("written");
    let (store, recovered) = open(directory.path());
    assert_eq!(recovered.transactions, 9);
    assert!(recovered.incarnation > 0);
    store.close();
}

#[test]
fn only_three_damaged_databases_are_kept() {
    let directory = tempfile::tempdir().expect("a directory");
    open(directory.path()).0.close();
    for _ in 0..6 {
        std::fs::write(directory.path().join(DATABASE_FILE), vec![0; 5000]).expect("written");
        open(directory.path()).0.close();
    }
    let names: Vec<_> = damaged_files(directory.path())
        .iter()
        .filter_map(|path| {
            path.file_name()?.to_str()?.strip_prefix("store.redb.damaged-")?.parse::<u32>().ok()
        })
        .collect();
    assert_eq!(names, [1, 5, 6], "the first and the last ones");
    assert_eq!(read_stats(directory.path()).expect("read").transactions, 0);
}

#[test]
fn a_file_of_another_program_is_not_changed() {
    let directory = tempfile::tempdir().expect("a directory");
    let text = "not a database at all".repeat(1000).into_bytes();
    std::fs::write(directory.path().join(DATABASE_FILE), &text).expect("written");
    let message = Store::open(&options(directory.path())).expect_err("refused").to_string();
    assert!(message.contains("store.redb is not a Sorcha store ("), "{message}");
    assert!(repair(directory.path()).is_err());
    assert!(std::fs::read(directory.path().join(DATABASE_FILE)).expect("readable") == text);
    assert_eq!(damaged_files(directory.path()), Vec::<PathBuf>::new());
}

#[test]
fn a_lost_outbox_is_rebuilt_from_recent_transactions_of_the_peer() {
    const DAY: u64 = 24 * 60 * 60 * 1000;
    let whole = tempfile::tempdir().expect("a directory");
    let (store, _) = open(whole.path());
    for (number, published) in [(1, DAY), (2, 3 * DAY), (3, 3 * DAY + 1), (4, 3 * DAY + 2)] {
        let answer = submit(&store, transaction(number, published, "an order"), "of a client");
        answer.recv_timeout(TIMEOUT).expect("an answer").expect("durable");
    }
    store.close();
    let mut content = std::fs::read(whole.path().join(DATABASE_FILE)).expect("readable");
    content[..4096].fill(0);
    for (own, expected) in [("origin", 3), ("another", 0)] {
        let directory = tempfile::tempdir().expect("a directory");
        std::fs::write(directory.path().join(DATABASE_FILE), &content).expect("written");
        let own = PeerId::of_uri(&format!("spiffe://test/test/{own}"));
        let options = StoreOptions { own, ..options(directory.path()) };
        let (store, recovered) = Store::open_counting(&options).expect("the store opens");
        assert_eq!((recovered.transactions, recovered.outbox), (4, expected));
        store.remove_from_outbox(vec![transaction(4, 3 * DAY + 2, "an order").0.key()]);
        store.close();
        let (store, recovered) = Store::open_counting(&options).expect("the store opens");
        assert_eq!(recovered.outbox, expected.saturating_sub(1), "it is rebuilt only once");
        store.close();
        assert_eq!(check(directory.path()).expect("checked").faults, []);
    }
}

#[test]
fn the_report_never_counts_more_lost_transactions_than_there_were() {
    const EACH: u64 = 200;
    let whole = tempfile::tempdir().expect("a directory");
    // The positions of each run begin at its time, far above those of the last one.
    for start in 0..3 {
        let (store, _) = Store::open(&options(whole.path())).expect("the store opens");
        for number in start * EACH..(start + 1) * EACH {
            submit(&store, transaction(number + 1, number + 1, vec![number as u8; 2000]), "");
        }
        store.close();
        // A repair separates the positions of two runs by the time between them, which is longer outside of tests.
        std::thread::sleep(Duration::from_millis(20));
    }
    let content = std::fs::read(whole.path().join(DATABASE_FILE)).expect("readable");
    for part in 1..20 {
        let directory = tempfile::tempdir().expect("a directory");
        let left = &content[..content.len() * part / 20];
        std::fs::write(directory.path().join(DATABASE_FILE), left).expect("written");
        let report = repair(directory.path()).expect("repaired");
        let (kept, lost) = (report.transactions, report.lost_count());
        assert!(kept + lost <= 3 * EACH && report.more_may_be_lost, "{kept} are kept, {lost} are lost");
    }
}
