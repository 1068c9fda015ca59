//! Removed transactions and erased bodies leave the disk, and what must stay survives that.

use super::retention::expire;
use super::*;
use crate::log::name::{SEGMENT, TABLE};

const SECRET: &str = "the text that must leave the disk";

/// A transaction with [`SECRET`] in its body, published at `number` ms. Every tenth body is large.
fn secret(number: u64) -> Transaction {
    transaction(number, number, SECRET.repeat(if number.is_multiple_of(10) { 1000 } else { 1 }))
}

pub(super) fn is_on_disk(directory: &Path, text: &str) -> bool {
    read_files(directory)
        .values()
        .any(|bytes| bytes.windows(text.len()).any(|window| window == text.as_bytes()))
}

fn assert_readable(store: &Store, transactions: &[Transaction]) {
    for (envelope, body) in transactions {
        assert!(store.body(&envelope.id()).expect("readable").as_ref() == Some(body.bytes()), "{envelope:?}");
    }
}

/// Stores 200 transactions, of which every second is older than 1,000 ms and a [`secret`]. Returns the
/// others.
fn fill_mixed(store: &Store) -> Vec<Transaction> {
    let all: Vec<_> = (1..=100).flat_map(|number| [secret(number), small(1000 + number)]).collect();
    persist_in_groups(store, &all);
    all.into_iter().skip(1).step_by(2).collect()
}

#[test]
fn segments_of_which_nothing_is_left_are_deleted_without_waiting() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut settings = small_settings();
    settings.limits.compaction_wait_min = Duration::from_secs(3600);
    let (store, _) = open_with(directory.path(), &settings, None).expect("the store opens");
    persist_in_groups(
        &store,
        &(1..=320).map(|number| transaction(number, number, SECRET)).collect::<Vec<_>>(),
    );
    store.compact().expect("the indices are written");
    let before = files_with_extension(directory.path(), SEGMENT);
    let bytes_before = store.stats().bytes;
    assert!(before.len() >= 6, "{before:?}");
    assert_eq!(expire(&store, 250, u64::MAX, u64::MAX).0, 249);
    wait_until("the old segments are deleted", || {
        before[..before.len() / 2].iter().all(|file| !file.exists())
    });
    wait_until("the statistics show it", || store.stats().bytes < bytes_before);
    store.close();
    let after = files_with_extension(directory.path(), SEGMENT);
    assert!(
        after.iter().all(|file| before.contains(file) || file > &before[before.len() - 1]),
        "none is rewritten: {after:?}"
    );
    let tables = files_with_extension(directory.path(), TABLE);
    assert!(tables.iter().all(|table| after.contains(&table.with_extension(SEGMENT))), "{tables:?}");
    close_and_check(&store, directory.path());
}

#[test]
fn expired_text_is_in_no_file_after_a_compaction() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        let kept = fill_mixed(&store);
        assert!(is_on_disk(directory.path(), SECRET));
        assert_eq!(expire(&store, 1000, u64::MAX, u64::MAX).0, 100);
        store.compact().expect("compacted");
        assert!(!is_on_disk(directory.path(), SECRET));
        assert_readable(&store, &kept);
        close_and_check(&store, directory.path());
    }
}

#[test]
fn expired_text_leaves_the_disk_of_an_idle_store_by_itself() {
    for mut settings in [usual_settings(), small_settings()] {
        let directory = tempfile::tempdir().expect("a directory");
        settings.limits.compaction_wait_min = Duration::from_millis(100);
        let (store, _) = open_with(directory.path(), &settings, None).expect("the store opens");
        let kept = fill_mixed(&store);
        store.compact().expect("the compaction of the start is over");
        expire(&store, 1000, u64::MAX, u64::MAX);
        wait_until("the text is in no file", || !is_on_disk(directory.path(), SECRET));
        assert_readable(&store, &kept);
        close_and_check(&store, directory.path());
    }
}

#[test]
fn expired_text_leaves_the_disk_by_a_repair_or_after_a_start() {
    for is_repaired in [true, false] {
        let directory = tempfile::tempdir().expect("a directory");
        let store = open_idle(directory.path());
        let kept = fill_mixed(&store);
        expire(&store, 1000, u64::MAX, u64::MAX);
        store.close();
        assert!(is_on_disk(directory.path(), SECRET));
        if is_repaired {
            let report = crate::repair(directory.path()).expect("repaired");
            assert_eq!((report.transactions, report.has_loss()), (100, false));
            assert!(!is_on_disk(directory.path(), SECRET));
        }
        let (store, _) = open(directory.path());
        wait_until("the text is in no file", || !is_on_disk(directory.path(), SECRET));
        assert_readable(&store, &kept);
        close_and_check(&store, directory.path());
    }
}

#[test]
fn an_erased_body_leaves_the_disk_and_its_header_stays() {
    for (open, number) in BOTH_SIZES.into_iter().flat_map(|open| [(open, 1), (open, 10)]) {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        let kept: Vec<_> = (100..200).map(small).collect();
        let register = id_of("example.org/erased");
        let erased = with_header(secret(number), |header| {
            header.register = "example.org/erased".to_owned();
            header.private = Some(register);
        });
        let id = erased.0.id();
        persist_in_groups(&store, &kept[..50]);
        assert_eq!(persist(&store, erased.clone()), Ok(51));
        persist_in_groups(&store, &kept[50..]);
        let erase = |register, id| wait(|reply| erase(&store, register, id, reply));
        assert!(
            !erase(id_of("example.org/other"), id) && !erase(register, kept[0].0.id()),
            "only its own register counts"
        );
        assert_eq!(
            [erase(register, id), erase(register, id), erase(register, small(9).0.id())],
            [true, false, false]
        );
        assert_eq!(persist(&store, erased.clone()), Ok(51), "another peer does not bring the body back");
        let segment = directory.path().join("damaged/1.log");
        let old_store = directory.path().join("store.redb.damaged-1");
        std::fs::create_dir(directory.path().join("damaged")).expect("a folder");
        for copy in [&segment, &old_store] {
            std::fs::write(copy, SECRET).expect("written");
        }
        assert!(
            store.purge().expect_err("an old store is left").to_string().contains("store.redb.damaged-1")
        );
        assert!(!segment.exists());
        std::fs::remove_file(old_store).expect("deleted");
        store.purge().expect("purged");
        assert!(!is_on_disk(directory.path(), SECRET));
        close_and_check(&store, directory.path());

        let (store, recovered) = open(directory.path());
        assert_eq!(recovered.erasures.erasures.len(), 4);
        assert!(store.erasure_of(register, &id).is_some());
        let stored = store.transaction(&id).expect("readable").expect("held");
        assert_eq!((stored.position, stored.envelope, stored.body), (51, erased.0, None));
        assert_eq!((store.body(&id), store.chunk(&id, 0)), (Ok(None), Ok(None)));
        let for_peer = store.transactions(&[id], u64::MAX).expect("readable").remove(0).expect("its header");
        assert!(for_peer.is_erased && for_peer.body.is_none());
        assert_readable(&store, &kept);
        store.close();
    }
}

#[test]
fn the_outbox_private_registers_and_idempotency_keys_survive_a_compaction() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        let mut own = Vec::new();
        let mut lasting = Vec::new();
        for round in 1..=10 {
            own.push(transaction(1000 + round, round, "not delivered"));
            lasting.push(private("test/archive", OTHER, round, round));
            submit(&store, own[own.len() - 1].clone(), &format!("own {round}"));
            submit(&store, secret(2000 + round), &format!("delivered {round}"));
            store.remove_from_outbox(vec![secret(2000 + round).0.key()]);
            persist_all(&store, &lasting[lasting.len() - 1..]);
            persist_all(&store, &(0..20).map(|number| secret(round * 20 + number)).collect::<Vec<_>>());
        }
        assert_eq!(expire(&store, 3000, u64::MAX, u64::MAX).0, 210);
        store.compact().expect("compacted");
        assert!(!is_on_disk(directory.path(), SECRET) && !is_on_disk(directory.path(), "delivered 1"));
        let assert_kept = |store: &Store| {
            assert_readable(store, &own);
            assert_readable(store, &lasting);
            assert!(list_outbox(store).iter().map(|item| item.key).eq(own.iter().map(|one| one.0.key())));
            for round in 1..=10 {
                let found =
                    store.find_idempotency_keys(&[&format!("own {round}"), &format!("delivered {round}")]);
                assert_eq!(
                    found,
                    Ok(vec![Some(own[round as usize - 1].0.id()), Some(secret(2000 + round).0.id())])
                );
            }
            close_and_check(store, directory.path());
        };
        assert_kept(&store);
        assert_kept(&open(directory.path()).0);
    }
}

#[test]
fn small_remainders_of_segments_do_not_pile_up() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open_small(directory.path());
    let lasting: Vec<_> = (4..44).map(|number| private("test/archive", OTHER, number, number)).collect();
    for (round, one) in (1..).zip(&lasting) {
        persist_all(&store, &[one.clone(), secret(round)]);
        expire(&store, round + 1, u64::MAX, u64::MAX);
        store.compact().expect("compacted");
    }
    let segments = files_with_extension(directory.path(), SEGMENT);
    assert!(segments.len() <= 4, "{segments:?}");
    assert!(files_with_extension(directory.path(), crate::log::name::SNAPSHOT).len() <= 4);
    assert_readable(&store, &lasting);
    close_and_check(&store, directory.path());
}
