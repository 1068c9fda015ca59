//! Groups that are answered before the database has synced them are recovered from the journal, or reported as lost.

use sha2::{Digest as _, Sha256};
use sorcha_stopwatch::Stopwatch;

use super::super::schema::{JOURNAL_BLOCK_BYTES, JOURNAL_OPERATION_BYTES_MAX};
use super::*;

/// Commits groups of one transaction each. Returns the synced content of the disk.
fn journaled(groups: u64) -> [Vec<u8>; 2] {
    let disk = FaultyDisk::default();
    let (store, _) = open_on(&disk);
    for number in 1..=groups {
        assert_eq!(persist(&store, small(number)), Ok(number));
    }
    let image = disk.durable();
    store.close();
    image
}

fn try_open(image: [Vec<u8>; 2]) -> Result<(Store, RecoveredState), OpenError> {
    let disk = FaultyDisk::with_content(image);
    let path = Path::new("disk");
    Store::open_files(Box::new(disk), path, &options(path), Box::new(clock))
}

fn held(image: [Vec<u8>; 2]) -> u64 {
    let (store, recovered) = try_open(image).expect("opens");
    store.close();
    recovered.transactions
}

/// The offsets of all frames.
fn frames(journal: &[u8]) -> Vec<usize> {
    (0..journal.len()).step_by(4096).filter(|at| journal[*at..*at + 16] != [0; 16]).collect()
}

#[test]
fn groups_are_recovered_from_the_journal() {
    let [database, journal] = journaled(3);
    assert_eq!(frames(&journal).len(), 3);
    assert_eq!(held([database.clone(), Vec::new()]), 0, "none of it was in the database");
    assert_eq!(held([database, journal]), 3);
}

#[test]
fn frames_of_earlier_programs_are_read() {
    let [database, mut journal] = journaled(3);
    for at in frames(&journal) {
        let carried = u64::from_le_bytes(*journal[at + 32..].first_chunk().expect("a header"));
        let digest = Sha256::digest(&journal[at + 16..at + 40 + carried as usize]);
        journal[at..at + 16].copy_from_slice(&digest[..16]);
    }
    assert_eq!(held([database, journal]), 3);
}

#[test]
fn frames_are_found_in_every_block() {
    let [database, mut journal] = journaled(3);
    journal.splice(..0, vec![0; JOURNAL_BLOCK_BYTES as usize]);
    assert_eq!(held([database, journal]), 3);
}

#[test]
fn every_kind_of_operation_is_recovered() {
    let disk = FaultyDisk::default();
    let (store, _) = open_on(&disk);
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    let answer = submit(&store, small(1), "key");
    assert_eq!(answer.recv_timeout(TIMEOUT).expect("an answer"), Ok(1));
    for number in 2..=9 {
        assert_eq!(persist(&store, small(number)), Ok(number));
    }
    let state = CursorState { position: 2, ahead: vec![(4, 5), (7, 7)] };
    runtime.block_on(store.advance_cursor("kept", state.clone())).expect("durable");
    runtime.block_on(store.advance_cursor("deleted", state.clone())).expect("durable");
    assert_eq!(runtime.block_on(store.delete_cursor("deleted")), Ok(true));
    store.save_record(record("here", 4));
    store.save_record(record("gone", 4));
    store.delete_record(PeerId::of_uri("spiffe://test/test/gone"));
    assert_eq!(persist(&store, small(10)), Ok(10));
    let left = FaultyDisk::with_content(disk.durable());
    store.close();
    let (store, recovered) = open_on(&left);
    assert_eq!(recovered.transactions, 10);
    let records: Vec<_> =
        recovered.records.iter().map(|record| (record.peer, record.record.sequence)).collect();
    assert_eq!(records, [(PeerId::of_uri("spiffe://test/test/here"), 4)]);
    assert_eq!(store.find_idempotency_key("key"), Ok(Some(small(1).0.id())));
    assert_eq!(store.cursor_state("kept"), Ok(Some(state)));
    assert_eq!(store.cursor_state("deleted"), Ok(None));
    store.close();
    assert_eq!(check_disk(&left), Vec::<String>::new());
}

#[test]
fn a_removal_from_the_outbox_survives_a_crash() {
    let disk = FaultyDisk::default();
    let (store, _) = open_on(&disk);
    assert_eq!(submit(&store, small(1), "key").recv_timeout(TIMEOUT).expect("an answer"), Ok(1));
    let commits = store.stats().commits;
    store.remove_from_outbox(vec![small(1).0.key()]);
    durability::eventually(|| store.stats().commits > commits);
    let (reopened, recovered) = try_open(disk.durable()).expect("opens");
    assert_eq!((recovered.transactions, recovered.outbox), (1, 0));
    reopened.close();
    store.close();
}

#[test]
fn a_damaged_last_frame_is_ignored_and_an_earlier_one_is_reported() {
    let [database, journal] = journaled(3);
    let frames = frames(&journal);
    let mut cut = journal.clone();
    cut[frames[2] + 60] ^= 1;
    assert_eq!(held([database.clone(), cut]), 2);
    let mut hole = journal.clone();
    hole[frames[1] + 60] ^= 1;
    let message = try_open([database.clone(), hole]).expect_err("refused").to_string();
    assert!(message.contains("the journal continues with group 3, the store ends with group 1"), "{message}");
    let mut hole = journal;
    hole[frames[0] + 60] ^= 1;
    let message = try_open([database, hole]).expect_err("refused").to_string();
    assert!(message.contains("the journal continues with group 2, the store ends with group 0"), "{message}");
}

#[test]
fn frames_of_another_store_are_ignored() {
    let [database, _] = journaled(1);
    let [_, journal] = journaled(3);
    assert_eq!(held([database, journal]), 0);
}

#[test]
fn half_a_block_of_the_journal_is_reused_after_the_database_has_synced() {
    let disk = FaultyDisk::default();
    let (store, _) = open_on(&disk);
    for number in 1..=4 {
        let eighth = vec![number as u8; JOURNAL_BLOCK_BYTES as usize / 8];
        assert_eq!(persist(&store, transaction(number, number, eighth)), Ok(number));
    }
    let begin = Stopwatch::start();
    durability::eventually(|| held([disk.durable()[0].clone(), Vec::new()]) == 4);
    assert!(begin.elapsed_without_load() < Duration::from_secs(14), "an emptier journal waits at least 15 s");
    // The writer reads the size again when it has seen the end of the checkpoint.
    durability::eventually(|| store.stats().bytes == disk.taken());
    assert_eq!(persist(&store, small(5)), Ok(5));
    let [database, mut journal] = disk.durable();
    journal.truncate(4096);
    assert_eq!(held([database, journal]), 5, "the next frame overwrites the first one");
    store.close();
}

#[test]
fn a_few_small_groups_do_not_sync_the_database() {
    let disk = FaultyDisk::default();
    let (store, _) = open_on(&disk);
    assert_eq!(persist(&store, small(1)), Ok(1));
    let syncs = disk.syncs();
    std::thread::sleep(Duration::from_secs(2));
    assert_eq!(disk.syncs(), syncs);
    store.close();
}

#[test]
fn an_operation_without_a_waiting_caller_causes_no_sync() {
    let disk = FaultyDisk::default();
    let (store, _) = open_on(&disk);
    let (commits, syncs) = (store.stats().commits, disk.syncs());
    store.save_record(record("here", 4));
    durability::eventually(|| store.stats().commits > commits);
    std::thread::sleep(Duration::from_millis(1500));
    assert_eq!(disk.syncs(), syncs);
    store.close();
    let (store, recovered) = open_on(&disk);
    assert_eq!(recovered.records.len(), 1, "a close keeps it");
    store.close();
}

#[test]
fn large_groups_are_synced_in_the_database() {
    let disk = FaultyDisk::default();
    let (store, _) = open_on(&disk);
    let large = transaction(1, 1, vec![1; JOURNAL_OPERATION_BYTES_MAX]);
    assert_eq!(persist(&store, large), Ok(1));
    assert_eq!(frames(&disk.durable()[1]), [0; 0]);
    assert_eq!(persist(&store, small(2)), Ok(2));
    assert_eq!(persist(&store, transaction(3, 3, vec![3; JOURNAL_OPERATION_BYTES_MAX])), Ok(3));
    let [database, _] = disk.durable();
    store.close();
    assert_eq!(held([database, Vec::new()]), 3, "it has synced the groups before it too");
}

#[test]
fn a_group_has_each_certificate_twice_at_most() {
    let disk = FaultyDisk::default();
    let (store, _) = open_on(&disk);
    // The certificate depends on the number modulo 3.
    let transactions = [3, 6, 9, 1, 4, 12, 7, 2].map(small);
    let gathering = store.gather();
    let answers = transactions.clone().map(|transaction| submit(&store, transaction, ""));
    drop(gathering);
    assert!(answers.iter().all(|answer| matches!(answer.recv_timeout(TIMEOUT), Ok(Ok(_)))));
    let image = disk.durable();
    store.close();
    let copies = image[1].windows(12).filter(|bytes| bytes == b"certificate ").count();
    assert!(copies == 5 || frames(&image[1]).len() > 1, "{copies} copies");
    let (store, _) = try_open(image).expect("opens");
    for (envelope, _) in transactions {
        let stored = store.transaction(&envelope.id()).expect("readable");
        assert_eq!(stored.map(|stored| stored.envelope), Some(envelope));
    }
    store.close();
}

#[test]
fn no_transaction_is_lost_when_the_database_cannot_grow() {
    let disk = FaultyDisk::default();
    let (store, _) = open_on(&disk);
    let taken = disk.taken();
    disk.set_faults(|faults| faults.capacity = Some(taken));
    let mut accepted = 0;
    durability::eventually(|| match persist(&store, small(accepted + 1)) {
        Ok(_) => {
            accepted += 1;
            false
        }
        Err(fault) => {
            assert!(matches!(fault, StoreFault::Full(_)), "{fault}");
            true
        }
    });
    assert!(accepted > 0);
    let ids: Vec<_> = (1..=accepted).map(|number| small(number).0.id()).collect();
    assert_eq!(store.contains(&ids), Ok(vec![true; ids.len()]), "reads go on");
    assert_eq!(held(disk.durable()), accepted);
    disk.set_faults(|faults| faults.capacity = None);
    durability::eventually(|| persist(&store, small(accepted + 1)).is_ok());
    store.close();
    assert_eq!(held(disk.durable()), accepted + 1);
    assert_eq!(check_disk(&disk), Vec::<String>::new());
}
