//! Failing syncs, failing reads and a full disk: an answered transaction is durable, a refused one leaves
//! nothing behind, and the store accepts again as soon as the disk does.

use std::sync::{Arc, mpsc};

use rustix::io::Errno;
use sorcha_peer_core::event::{RetentionLimits, StoreFault};
use sorcha_peer_core::types::WallTime;

use super::faulty_disk::{Failure, FaultyDisk, Image, assert_intact, read_position, settings};
use super::{TIMEOUT, Transaction, open, persist, persist_all, small, submit, transaction, wait, wait_until};
use crate::folder::Call;
use crate::open::Settings;
use crate::{Source, Store};

const MIB: u64 = 1024 * 1024;
/// What transactions leave of the disk of a store of 2 MiB: 8 MiB, and room for a copy of the store.
const RESERVE_BYTES: u64 = 10 * MIB;

fn start(settings: &Settings) -> (Arc<FaultyDisk>, Store) {
    let disk = FaultyDisk::empty(0);
    let store = disk.open(settings).expect("the store opens");
    (disk, store)
}

/// Asserts that an image has exactly these transactions, from position 1 on, and no damage.
#[track_caller]
fn assert_holds(image: &Image, transactions: &[Transaction]) {
    let directory = image.restore();
    let (store, recovered) = open(directory.path());
    for (position, transaction) in (1..).zip(transactions) {
        assert_eq!(read_position(&store, transaction), Some(position));
    }
    store.close();
    assert_eq!((recovered.transactions, store.stats().damaged), (transactions.len() as u64, 0));
    assert_intact(directory.path());
}

fn large(number: u64) -> Transaction {
    transaction(number, number, vec![number as u8; 100_000])
}

#[test]
fn a_reply_comes_after_the_sync_of_its_group() {
    let (disk, store) = start(&settings(3));
    let all = (1..=8).map(small).collect::<Vec<_>>();
    for (count, (envelope, body)) in (1..).zip(all.clone()) {
        let (sender, answer) = mpsc::sync_channel(1);
        let disk = Arc::clone(&disk);
        let reply = Box::new(move |result| drop(sender.send((result, disk.synced_image()))));
        store.persist(envelope, body, Source::Peer, WallTime::default(), reply);
        let (result, image) = answer.recv_timeout(TIMEOUT).expect("an answer comes");
        assert_eq!(result, Ok(count as u64));
        assert_holds(&image, &all[..count]);
    }
    store.close();
}

#[test]
fn a_failed_sync_is_tried_again_once_and_then_refused() {
    let (disk, store) = start(&Settings::default());
    assert_eq!(persist(&store, small(1)), Ok(1));
    disk.set_failures([Failure { times: 1, ..Failure::of(Call::Sync, ".log") }]);
    assert_eq!(persist(&store, small(2)), Ok(2));
    assert_holds(&disk.synced_image(), &[small(1), small(2)]);

    disk.set_failures([Failure { times: 2, ..Failure::of(Call::Sync, ".log") }]);
    let fault = persist(&store, small(3)).expect_err("refused");
    assert!(matches!(fault, StoreFault::Failed(_)), "{fault}");
    assert_eq!(*store.head().borrow(), 2);
    assert_eq!(persist(&store, small(3)), Ok(3));
    assert_holds(&disk.synced_image(), &[small(1), small(2), small(3)]);
    store.close();
}

#[test]
fn a_probe_fails_as_long_as_the_disk_does_and_changes_nothing() {
    let (disk, store) = start(&Settings::default());
    let probe = || {
        let (sender, receiver) = mpsc::sync_channel(1);
        store.probe(Box::new(move |result| sender.send(result).expect("the test waits")));
        receiver.recv_timeout(TIMEOUT).expect("an answer")
    };
    assert_eq!(persist(&store, small(1)), Ok(1));
    disk.set_failures([Failure::of(Call::Sync, ".log")]);
    assert!(matches!(probe(), Err(StoreFault::Failed(_))));
    disk.set_failures([]);
    assert_eq!(probe(), Ok(0));
    assert_eq!(persist(&store, small(2)), Ok(2));
    assert_holds(&disk.synced_image(), &[small(1), small(2)]);
    store.close();
}

#[test]
fn a_refused_transaction_leaves_neither_its_key_nor_its_bytes() {
    for (refused, truncation_fails) in [(small(9), false), (large(9), false), (large(9), true)] {
        let (disk, store) = start(&settings(100));
        assert_eq!(persist(&store, small(1)), Ok(1));
        let truncation = truncation_fails.then(|| Failure::of(Call::Truncate, ".log"));
        disk.set_failures([Failure::of(Call::Sync, ".log")].into_iter().chain(truncation));
        submit(&store, refused.clone(), "key")
            .recv_timeout(TIMEOUT)
            .expect("an answer")
            .expect_err("refused");
        disk.set_failures([]);
        assert_eq!(persist(&store, small(2)), Ok(2));
        assert_eq!(read_position(&store, &refused), None);
        assert_eq!(store.find_idempotency_keys(&["key"]), Ok(vec![None]));
        assert_holds(&Image::read(disk.path()), &[small(1), small(2)]);
        assert_eq!(persist(&store, refused.clone()), Ok(3));
        assert_holds(&disk.synced_image(), &[small(1), small(2), refused]);
        store.close();
    }
}

#[test]
fn a_failing_call_for_any_kind_of_file_loses_nothing() {
    let full = Errno::NOSPC;
    let all = (1..=16).map(small).collect::<Vec<_>>();
    let mut cases = vec![(Call::Write, "tail", full), (Call::SyncFolder, "", Errno::IO)];
    for name in [".log", ".index", ".snapshot"] {
        cases.extend([(Call::Create, name, full), (Call::Write, name, full), (Call::Sync, name, Errno::IO)]);
    }
    cases.extend([(Call::Finish, ".index", full), (Call::Finish, ".snapshot", full)]);
    cases.push((Call::Remove, ".snapshot", Errno::IO));
    for (call, name, errno) in cases {
        let (disk, store) = start(&settings(3));
        let mut held = 0;
        let mut persist_up_to = |count: usize| {
            while held < count && persist(&store, all[held].clone()).is_ok() {
                held += 1;
            }
            (held, store.compact())
        };
        assert_eq!(persist_up_to(4), (4, Ok(())));
        disk.set_failures([Failure { errno, ..Failure::of(call, name) }]);
        let (accepted, _may_fail) = persist_up_to(12);
        assert!(disk.control(|controls| controls.failed_calls) > 0, "{call:?} {name}");
        let needs_log = name == ".log" && call != Call::Create;
        assert_eq!(accepted, if needs_log { 4 } else { 12 }, "{call:?} {name}");
        assert_holds(&disk.synced_image(), &all[..accepted]);
        disk.set_failures([]);
        assert_eq!(persist_up_to(16).0, 16, "{call:?} {name}");
        wait_until("a compaction succeeds", || store.compact().is_ok());
        assert_holds(&disk.synced_image(), &all);
        store.close();
    }
}

#[test]
fn a_compaction_that_fails_keeps_the_old_segment() {
    let calls = [Call::Create, Call::Write, Call::Sync].map(|call| (call, ".log.new"));
    for (call, name) in calls.into_iter().chain([(Call::Finish, ".log"), (Call::Remove, ".log")]) {
        let (disk, store) = start(&settings(6));
        (1..=7)
            .for_each(|number| assert_eq!(persist(&store, transaction(number, number, "body")), Ok(number)));
        disk.set_failures([Failure::of(call, name)]);
        expire(&store, 3).expect("durable");
        assert!(store.compact().is_err(), "{call:?}");
        let directory = disk.synced_image().restore();
        disk.set_failures([]);
        for store in [store, open(directory.path()).0] {
            wait_until("a compaction succeeds", || store.compact().is_ok());
            for number in 1..=7 {
                let position = read_position(&store, &transaction(number, number, "body"));
                assert_eq!(position, (number >= 3).then_some(number), "{call:?}");
            }
            store.close();
            assert_eq!(store.stats().damaged, 0, "{call:?}");
        }
        assert_intact(disk.path());
        assert_intact(directory.path());
    }
}

fn expire(store: &Store, before_ms: u64) -> Result<u64, StoreFault> {
    let before = WallTime::from_unix_ms(before_ms);
    let keep_from = WallTime::from_unix_ms(u64::MAX);
    let limits = RetentionLimits { before, bytes_max: u64::MAX, keep_from, ..RetentionLimits::default() };
    let (sender, answer) = mpsc::sync_channel(1);
    store.apply_retention(limits, Vec::new(), Box::new(move |result| drop(sender.send(result))));
    answer.recv_timeout(TIMEOUT).expect("an answer comes").map(|step| step.removed)
}

/// Fills a disk that has room for 2 MiB of transactions. Returns how many it has taken.
fn fill(reports_capacity: bool) -> (Arc<FaultyDisk>, Store, u64) {
    let (disk, store) = start(&settings(4));
    let capacity = 2 * MIB + if reports_capacity { RESERVE_BYTES } else { 0 };
    disk.control(|controls| {
        controls.capacity_bytes = Some(capacity);
        controls.reports_capacity = reports_capacity;
    });
    let refusal = (1..30).find_map(|number| Some((number - 1, persist(&store, large(number)).err()?)));
    let (held, fault) = refusal.expect("the disk fills up");
    assert!(matches!(fault, StoreFault::Full(_)), "{fault}");
    assert!(fault.to_string().contains("accepting again as soon as there is space"), "{fault}");
    assert!((18..=20).contains(&held), "{held} transactions fit");
    (disk, store, held)
}

#[test]
fn a_full_disk_refuses_writes_serves_reads_and_recovers() {
    for reports_capacity in [false, true] {
        let (disk, store, held) = fill(reports_capacity);
        (1..=held).for_each(|number| assert_eq!(read_position(&store, &large(number)), Some(number)));
        // This body does not fit beside 18 others, whatever the maintenance thread has freed since the first
        // refusal.
        let larger = transaction(held + 2, held + 2, vec![1_u8; 400_000]);
        assert!(matches!(persist(&store, larger.clone()), Err(StoreFault::Full(_))));
        assert_eq!(*store.head().borrow(), held);
        disk.control(|controls| controls.capacity_bytes = None);
        assert_eq!(persist(&store, large(held + 1)), Ok(held + 1));
        assert_eq!(persist(&store, larger), Ok(held + 2));
        store.close();
        assert_intact(disk.path());
    }
}

#[tokio::test]
async fn the_reserve_of_a_full_disk_takes_cursors_and_a_restart() {
    let (disk, store, held) = fill(true);
    // The maintenance thread may borrow from the reserve, or resize its file, at this moment.
    wait_until("the reserve is whole", || {
        let free_bytes = store.disk_space().expect("reported").free_bytes;
        free_bytes + store.stats().reserve_bytes > RESERVE_BYTES - MIB / 16
    });
    store.start_cursor("billing", 3, crate::CursorFilter::default()).await.expect("durable");
    store.close();
    let store = disk.open(&settings(4)).expect("the store opens");
    assert_eq!((store.cursor("billing"), store.stats().transactions), (Ok(Some(3)), held));
    store.close();
}

#[test]
fn a_full_disk_accepts_again_after_retention() {
    for reports_capacity in [false, true] {
        let (disk, store, held) = fill(reports_capacity);
        assert_eq!(expire(&store, 7), Ok(6));
        wait_until("the store accepts again", || persist(&store, large(held + 1)).is_ok());
        (7..=held + 1).for_each(|number| assert_eq!(read_position(&store, &large(number)), Some(number)));
        store.close();
        assert_intact(disk.path());
    }
}

#[test]
fn reads_that_fail_for_a_while_lose_nothing() {
    // EIO for a whole file may pass, and a lack of file descriptors says nothing about the file.
    for (errno, times) in [(Errno::IO, 1), (Errno::MFILE, u64::MAX), (Errno::IO, u64::MAX)] {
        let (disk, store) = start(&settings(2));
        (1..=3).for_each(|number| assert_eq!(persist(&store, large(number)), Ok(number)));
        store.compact().expect("indexed");
        disk.set_failures([Failure { errno, times, ..Failure::of(Call::Read, ".log") }]);
        assert_eq!(store.body(&large(1).0.id()).is_ok(), times == 1, "{errno}");
        assert_eq!(persist(&store, small(4)), Ok(4));
        disk.set_failures([]);
        (1..=3).for_each(|number| assert_eq!(read_position(&store, &large(number)), Some(number)));
        store.close();
        assert_eq!(store.stats().damaged, 0, "{errno}");
        assert_intact(disk.path());
    }
}

#[test]
fn a_segment_whose_length_cannot_be_read_is_not_taken_for_empty() {
    let (disk, store) = start(&settings(3));
    let all = (1..=8).map(small).collect::<Vec<_>>();
    persist_all(&store, &all);
    store.close();
    let segment = disk.path().join(&Image::read(disk.path()).names(".log")[0]);
    let elsewhere = disk.path().join("elsewhere");
    let content = std::fs::read(&segment).expect("read");
    std::fs::remove_file(&segment).expect("removed");
    std::os::unix::fs::symlink(&elsewhere, &segment).expect("linked");

    let error = disk.open(&settings(3)).map(drop).expect_err("the link leads nowhere").to_string();
    assert!(error.contains(&*segment.to_string_lossy()), "{error}");
    std::fs::write(&elsewhere, content).expect("written");
    assert_holds(&Image::read(disk.path()), &all);
}

#[test]
fn a_segment_that_could_not_be_deleted_is_deleted_later() {
    let (disk, store) = start(&settings(3));
    let all: Vec<_> = (1..=8).map(small).collect();
    persist_all(&store, &all);
    store.remove_from_outbox(all.iter().map(|(envelope, _)| envelope.key()).collect());
    store.compact().expect("compacted");
    let first = Image::read(disk.path()).names(".log").remove(0);
    let name = first.rsplit('/').next().expect("a name");
    disk.set_failures([Failure { times: 1, ..Failure::of(Call::Remove, name) }]);
    let before = all[7].0.header().published;
    let keep_from = WallTime::from_unix_ms(u64::MAX);
    let limits = RetentionLimits { before, bytes_max: u64::MAX, keep_from, ..RetentionLimits::default() };
    assert_eq!(wait(|reply| store.apply_retention(limits, Vec::new(), reply)).removed, 7);
    store.compact().or_else(|_| store.compact()).and_then(|()| store.compact()).expect("compacted");
    assert_eq!(disk.control(|controls| controls.failed_calls), 1);
    assert!(!disk.path().join(first).exists());
    store.close();
}
