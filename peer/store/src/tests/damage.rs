//! Damage to each kind of file, in each way, of a stopped or a running store: only transactions whose bytes
//! were hit are missing, the store says which, no reader gets wrong bytes, and what another peer sends is
//! stored again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use sorcha_peer_core::types::TxId;
use sorcha_peer_core::types::bounds::{CHUNK_BYTES, PUSH_BODY_BYTES_MAX};

use super::faulty_disk::{
    Failure, FaultyDisk, Image, PAGE_BYTES, assert_intact, read_position, seeds, settings,
    temporary_directory,
};
use super::{
    TIMEOUT, Transaction, open, options, persist, persist_all, small, submit, transaction, wait_until,
};
use crate::directory::STORE_FOLDER;
use crate::folder::{Call, Folder};
use crate::log::name::{FileName, SEGMENT};
use crate::log::scan::{Scanned, scan};
use crate::open::Settings;
use crate::operation::WriteOperation;
use crate::{CursorState, LogItem, RepairReport, Store, check, repair};

const SEGMENT_ENTRIES: usize = 12;
/// Two sealed segments, and an open one.
const TRANSACTIONS: u64 = 33;
/// The position of a transaction with two chunks.
const LARGE: u64 = 8;
const CURSOR: u64 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Target {
    OpenSegment,
    SealedSegment,
    Table,
    Snapshot,
    BothSnapshots,
    Tail,
    Outline,
    Lookup,
    Format,
    Marker,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    ChangedBit,
    ZeroedPage,
    Cut,
    Missing,
    UnreadablePage,
}

/// What meets the damage first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Finder {
    StartAfterKill,
    RepairAfterStop,
    RunningStore,
}

/// A store with transactions, idempotency keys and a cursor.
struct Fixture {
    /// By position.
    transactions: BTreeMap<u64, Transaction>,
    /// The file and the bytes of each, with its body.
    places: BTreeMap<u64, (String, Range<usize>)>,
    killed: Image,
    stopped: Image,
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().expect("a name")
}

/// Where the transactions of a store lie, by position.
fn find_places(directory: &Path) -> BTreeMap<u64, (String, Range<usize>)> {
    let folder = Arc::new(Folder::new(directory.join(STORE_FOLDER), 0, None));
    let mut places = BTreeMap::new();
    for (file, length) in folder.list().expect("listed") {
        let Some(name) = FileName::parse(&file, SEGMENT) else { continue };
        let scanned = scan(&folder, name, length, |scanned| {
            if let Scanned::Transaction(found) = scanned {
                let start = found.extent.offset as usize - found.record.pieces_bytes(&found.header) as usize;
                let place = (format!("{STORE_FOLDER}/{file}"), start..found.extent.end() as usize);
                places.insert(found.record.position, place);
            }
        });
        scanned.expect("scanned");
    }
    places
}

fn flip_bit(directory: &Path, file: &str, offset: usize) {
    let mut bytes = std::fs::read(directory.join(file)).expect("readable");
    bytes[offset] ^= 4;
    std::fs::write(directory.join(file), bytes).expect("written");
}

impl Fixture {
    fn new() -> Self {
        let disk = FaultyDisk::empty(0);
        let mut transactions = BTreeMap::new();
        let store = disk.open(&settings(SEGMENT_ENTRIES)).expect("the store opens");
        for number in 1..=TRANSACTIONS {
            let size = match number {
                LARGE => CHUNK_BYTES + 1,
                _ if number % 12 == 5 => PUSH_BODY_BYTES_MAX + 1,
                _ => 700,
            };
            let one = transaction(number, number, vec![number as u8; size]);
            let answer = submit(&store, one.clone(), &format!("key {number}")).recv_timeout(TIMEOUT);
            assert_eq!(answer, Ok(Ok(number)));
            transactions.insert(number, one);
            if number == CURSOR {
                let name = "billing".to_owned();
                let state = CursorState::at(CURSOR);
                store
                    .shared
                    .write(WriteOperation::Acknowledge { name, state, filter: None })
                    .expect("durable");
            }
        }
        store.compact().expect("indexed");
        let killed = Image::read(disk.path());
        store.close();
        Self { transactions, places: find_places(disk.path()), killed, stopped: Image::read(disk.path()) }
    }

    /// The stopped store with one changed bit in the middle of a transaction.
    fn with_damage_at(&self, position: u64) -> Arc<FaultyDisk> {
        let directory = self.stopped.restore();
        let (file, bytes) = &self.places[&position];
        flip_bit(directory.path(), file, bytes.start.midpoint(bytes.end));
        FaultyDisk::over(directory, 0)
    }

    /// Damages files. Returns the positions of the transactions whose bytes it has hit.
    fn damage(&self, disk: &FaultyDisk, target: Target, way: Way, rng: &mut StdRng) -> BTreeSet<u64> {
        let image = Image::read(disk.path());
        let mut hit = BTreeSet::new();
        let mut files = image.names(match target {
            Target::OpenSegment | Target::SealedSegment => ".log",
            Target::Table => ".index",
            Target::Snapshot | Target::BothSnapshots => ".snapshot",
            Target::Tail => "/tail",
            Target::Outline => ".outline",
            Target::Lookup => "/lookup-",
            Target::Format => "/format-",
            Target::Marker => "store.redb",
        });
        match target {
            Target::BothSnapshots => {}
            Target::OpenSegment => files = files.split_off(files.len() - 1),
            Target::SealedSegment => files = vec![files.remove(rng.random_range(0..files.len() - 1))],
            _ => files = vec![files.remove(rng.random_range(0..files.len()))],
        }
        for file in files {
            let old = &image.0[&file];
            let path = disk.path().join(&file);
            let mut new = old.clone();
            let offset = rng.random_range(0..old.len().max(1));
            let page =
                offset / PAGE_BYTES * PAGE_BYTES..old.len().min((offset + 1).next_multiple_of(PAGE_BYTES));
            match way {
                Way::ChangedBit => new[offset] ^= 1 << rng.random_range(0..8),
                Way::ZeroedPage | Way::UnreadablePage => new[page.clone()].fill(0),
                Way::Cut => new.truncate(offset),
                Way::Missing => new.clear(),
            }
            let is_hit = |(name, bytes): &(String, Range<usize>)| {
                *name == file && new.get(bytes.clone()) != old.get(bytes.clone())
            };
            hit.extend(self.places.iter().filter(|(_, place)| is_hit(place)).map(|(position, _)| *position));
            match way {
                Way::Missing => std::fs::remove_file(path).expect("removed"),
                Way::UnreadablePage => {
                    let bytes = page.start as u64..page.end as u64;
                    disk.set_failures([Failure { bytes, ..Failure::of(Call::Read, file_name(&file)) }]);
                }
                _ => std::fs::write(path, new).expect("written"),
            }
        }
        hit
    }

    /// The original positions of the transactions that a store lacks.
    fn find_missing(&self, store: &Store) -> BTreeSet<u64> {
        let is_missing = |position: &u64| read_position(store, &self.transactions[position]).is_none();
        self.transactions.keys().copied().filter(is_missing).collect()
    }

    /// Reads everything, and stores again what is missing, as other peers would send it. Returns the original
    /// positions of that.
    fn read_and_restore(&self, store: &Store) -> BTreeSet<u64> {
        let missing = self.find_missing(store);
        for (position, one) in &self.transactions {
            let key = store.find_idempotency_keys(&[&format!("key {position}")]).expect("readable")[0];
            assert!(!missing.contains(position) || key.is_none(), "the key of {position} outlives its loss");
            assert!(key.is_none_or(|id| id == one.0.id()));
        }
        for position in &missing {
            let one = &self.transactions[position];
            let answer = submit(store, one.clone(), &format!("key {position}")).recv_timeout(TIMEOUT);
            let restored = answer.expect("an answer comes").expect("durable");
            assert_eq!(restored, *position, "no reader was told of a gap");
            assert_eq!(read_position(store, one), Some(restored));
        }
        missing
    }

    /// Opens a store, and notes the ids for which it asks other peers.
    fn start(disk: &Arc<FaultyDisk>, distrusts_indices: bool) -> (Store, Arc<Mutex<BTreeSet<TxId>>>) {
        let store =
            disk.open(&Settings { distrusts_indices, ..settings(SEGMENT_ENTRIES) }).expect("the store opens");
        let asked = Arc::new(Mutex::new(BTreeSet::new()));
        let noted = Arc::clone(&asked);
        store.on_damaged_transaction(move |id| noted.lock().extend([id]));
        (store, asked)
    }

    fn run_case(&self, (target, way, finder): (Target, Way, Finder), rng: &mut StdRng) {
        let image = if finder == Finder::StartAfterKill { &self.killed } else { &self.stopped };
        let disk = FaultyDisk::over(image.restore(), 0);
        let running = (finder == Finder::RunningStore).then(|| Self::start(&disk, false));
        if let Some((store, _)) = &running {
            store.compact().expect("idle");
        }
        let hit = self.damage(&disk, target, way, rng);
        // Only `tail` says where the log ends. The snapshots are not needed while the log has all its
        // segments.
        let cannot_tell = target == Target::Tail;

        // The commands read the real disk, so a start stands in for them where that does not fail.
        let is_repaired = finder == Finder::RepairAfterStop && way != Way::UnreadablePage;
        if is_repaired {
            assert_check_names(disk.path(), &hit);
            let report = repair(disk.path()).expect("repaired");
            assert_eq!(
                (lost_positions(&report), report.more_may_be_lost),
                (hit.clone(), cannot_tell),
                "{report:?}"
            );
            assert_nothing_to_repair(disk.path(), TRANSACTIONS - hit.len() as u64);
        }
        let (store, asked) =
            running.unwrap_or_else(|| Self::start(&disk, finder == Finder::RepairAfterStop && !is_repaired));
        let at_start = store.stats().damaged;
        let missing = self.read_and_restore(&store);
        let stats = store.stats();
        assert_eq!(stats.damaged - at_start, asked.lock().len() as u64, "other peers are asked for each");
        if finder == Finder::RunningStore {
            // It still reads a removed file that it has open.
            assert!(missing.is_subset(&hit), "{missing:?} are missing, and {hit:?} were hit");
            assert_eq!(stats.damaged, missing.len() as u64);
        } else {
            assert_eq!(missing, hit);
            assert_eq!(stats.is_damage_uncounted, cannot_tell);
            assert_eq!(
                stats.damaged,
                if is_repaired { 0 } else { (hit.len() as u64).max(cannot_tell.into()) }
            );
        }
        assert_eq!((stats.damaged_missing, store.cursor("billing")), (0, Ok(Some(CURSOR))));
        wait_until("a compaction succeeds", || store.compact().is_ok());
        store.close();

        disk.set_failures([]);
        let report = repair(disk.path()).expect("repaired");
        let is_written_back = (way, finder) == (Way::Missing, Finder::RunningStore);
        let unnoticed = if is_written_back { BTreeSet::new() } else { &hit - &missing };
        assert_eq!(lost_positions(&report), unnoticed, "{report:?}");
        assert!(!report.more_may_be_lost || cannot_tell && finder == Finder::RunningStore, "{report:?}");
        let (store, _) = Self::start(&disk, false);
        assert_eq!(self.read_and_restore(&store), lost_positions(&report));
        assert!(persist(&store, small(100)).expect("durable") > TRANSACTIONS);
        store.close();
        assert_nothing_to_repair(disk.path(), TRANSACTIONS + 1);
    }
}

fn lost_positions(report: &RepairReport) -> BTreeSet<u64> {
    report.lost.iter().map(|lost| lost.position).collect()
}

/// Asserts that a check names exactly these positions as lost, and changes nothing.
#[track_caller]
fn assert_check_names(directory: &Path, positions: &BTreeSet<u64>) {
    let before = Image::read(directory);
    let faults = check(directory).expect("checked").faults;
    let named = faults.iter().filter_map(|fault| {
        fault.message.split_once(" is lost")?.0.rsplit_once(" at position ")?.1.parse::<u64>().ok()
    });
    assert_eq!(named.collect::<BTreeSet<_>>(), *positions, "{faults:?}");
    assert!(Image::read(directory) == before, "the check has changed the store");
}

#[track_caller]
fn assert_nothing_to_repair(directory: &Path, transactions: u64) {
    let report = repair(directory).expect("repaired");
    assert!(
        !report.has_loss() && report.notes.is_empty() && report.transactions == transactions,
        "{report:?}"
    );
}

/// Damages these kinds of files in each way that applies to them.
fn run_cases(targets: &[Target], ways: &[Way]) {
    let fixture = Fixture::new();
    let mut failed = Vec::new();
    let finders = [Finder::StartAfterKill, Finder::RepairAfterStop, Finder::RunningStore];
    let damages = targets.iter().flat_map(|target| ways.iter().map(|way| (*target, *way)));
    let cases: Vec<_> =
        damages.flat_map(|(target, way)| finders.map(|finder| (target, way, finder))).collect();
    for seed in seeds(2) {
        for (number, case) in (0..).zip(&cases) {
            let name = format!("seed {seed}, {case:?}");
            let mut rng = StdRng::seed_from_u64((seed << 16) + number);
            // The message of a panic has the name of its thread.
            std::thread::scope(|scope| {
                let thread = std::thread::Builder::new().name(name.clone());
                let thread =
                    thread.spawn_scoped(scope, || fixture.run_case(*case, &mut rng)).expect("a thread");
                failed.extend(thread.join().is_err().then_some(name));
            });
        }
    }
    assert!(failed.is_empty(), "{failed:#?}");
}

const WAYS: [Way; 5] = [Way::ChangedBit, Way::ZeroedPage, Way::Cut, Way::Missing, Way::UnreadablePage];
/// The ways that need no failing call.
const CHANGES: &[Way] = WAYS.split_at(4).0;

#[test]
fn a_damaged_segment_costs_only_the_transactions_that_were_hit() {
    run_cases(&[Target::OpenSegment, Target::SealedSegment], &WAYS);
}

#[test]
fn a_damaged_table_snapshot_or_tail_costs_no_transaction() {
    run_cases(&[Target::Table, Target::Snapshot, Target::Tail, Target::Outline], &WAYS);
    run_cases(&[Target::BothSnapshots], CHANGES);
}

#[test]
fn a_damaged_lookup_marker_or_format_file_costs_no_transaction() {
    run_cases(&[Target::Lookup, Target::Marker], CHANGES);
    // It is empty.
    run_cases(&[Target::Format], &[Way::Missing]);
}

#[test]
fn every_reader_waits_for_a_damaged_transaction_and_gets_it_at_its_position() {
    type Read = fn(&Store, &Transaction) -> bool;
    let reads: [(u64, Read); 5] = [
        (2, |store, (envelope, _)| store.transaction(&envelope.id()).expect("readable").is_some()),
        (2, |store, _| store.transactions_after(0, 100).expect("readable").len() as u64 == TRANSACTIONS),
        (30, |store, _| {
            let items = store.log_after(0, 100).expect("readable");
            items.len() as u64 == TRANSACTIONS
                && items.iter().all(|item| matches!(item, LogItem::Transaction(_)))
        }),
        (LARGE, |store, (envelope, body)| {
            store.body(&envelope.id()).expect("readable").as_ref() == Some(body.bytes())
        }),
        (LARGE, |store, (envelope, body)| {
            store.body_part(&envelope.id(), 10, 7).expect("readable") == Some(body.bytes().slice(10..17))
        }),
    ];
    let fixture = Fixture::new();
    let mut patient = settings(SEGMENT_ENTRIES);
    patient.limits.refetch_wait = TIMEOUT;
    for (position, read) in reads {
        let disk = FaultyDisk::over(fixture.stopped.restore(), 0);
        let one = &fixture.transactions[&position];
        let store = disk.open(&patient).expect("the store opens");
        let (file, bytes) = &fixture.places[&position];
        flip_bit(disk.path(), file, bytes.start.midpoint(bytes.end));
        let other_peer = store.clone();
        let sent = one.clone();
        store.on_damaged_transaction(move |_| drop(submit(&other_peer, sent.clone(), "")));
        assert!(read(&store, one), "position {position}");
        assert_eq!(read_position(&store, one), Some(position));
        store.compact().expect("compacted");
        store.close();
        assert_eq!((store.stats().damaged, store.stats().damaged_missing), (1, 0));
        assert_intact(disk.path());
    }
}

#[test]
fn a_transaction_that_no_peer_sends_is_reported_and_returns_under_a_new_position() {
    let fixture = Fixture::new();
    let disk = fixture.with_damage_at(2);
    let one = &fixture.transactions[&2];
    let store = Fixture::start(&disk, false).0;
    let id = one.0.id();
    let message = store.transaction(&id).expect_err("it is missing").to_string();
    assert!(message.contains(&format!("transaction {id} was damaged on the disk of this peer")), "{message}");
    let items = store.log_after(0, 100).expect("readable");
    assert!(matches!(items[1], LogItem::Removed { from: 2, to: 2 }), "{:?}", items[1]);
    assert_eq!(store.stats().damaged_missing, 1);
    assert_eq!(persist(&store, one.clone()), Ok(TRANSACTIONS + 1), "a reader was told of a gap");
    store.compact().expect("compacted");
    store.close();
    assert_eq!(store.stats().damaged_missing, 0);
    assert_intact(disk.path());
}

#[test]
fn a_repair_names_a_lost_only_copy_and_keeps_its_damaged_segment() {
    let fixture = Fixture::new();
    let disk = fixture.with_damage_at(2);
    let damaged = std::fs::read(disk.path().join(&fixture.places[&2].0)).expect("readable");
    let report = repair(disk.path()).expect("repaired");
    let [lost] = report.lost.as_slice() else { panic!("{report:?}") };
    assert_eq!((lost.position, &lost.id), (2, &Some(fixture.transactions[&2].0.id().to_string())));
    assert!(lost.message.contains("no other peer is known to hold it"), "{}", lost.message);
    assert!(std::fs::read(report.set_aside.expect("kept")).expect("readable") == damaged);
}

#[test]
fn a_damaged_certificate_is_read_from_its_copy() {
    let fixture = Fixture::new();
    for position in [1, TRANSACTIONS] {
        let directory = fixture.stopped.restore();
        let file = &fixture.places[&position].0;
        let first = fixture.stopped.0[file].windows(11).position(|window| window == b"certificate");
        flip_bit(directory.path(), file, first.expect("a certificate"));
        let (store, _) = open(directory.path());
        assert_eq!(fixture.find_missing(&store), BTreeSet::new());
        store.compact().expect("compacted");
        store.close();
        assert_eq!(store.stats().damaged, 0);
        assert_intact(directory.path());
    }
}

#[test]
fn an_unreadable_page_costs_its_transaction_even_if_it_had_only_zeros() {
    for byte in [1, 0] {
        let all = [small(1), transaction(2, 2, vec![byte; 3 * PAGE_BYTES]), small(3)];
        let disk = FaultyDisk::empty(0);
        let store = disk.open(&settings(all.len())).expect("the store opens");
        persist_all(&store, &all);
        store.close();
        let (file, bytes) = &find_places(disk.path())[&2];
        let page = (bytes.start + 100).next_multiple_of(PAGE_BYTES) as u64;
        disk.set_failures([Failure { bytes: page..page + 1, ..Failure::of(Call::Read, file_name(file)) }]);
        let (store, _) = Fixture::start(&disk, false);
        assert_eq!(all.each_ref().map(|one| read_position(&store, one)), [Some(1), None, Some(3)]);
        store.compact().expect("compacted");
        store.close();
        assert_eq!(store.stats().damaged, 1);
        assert_intact(disk.path());
    }
}

#[test]
fn a_file_that_cannot_be_read_at_all_stops_the_start_and_is_not_given_up() {
    let fixture = Fixture::new();
    for name in [file_name(&fixture.places[&TRANSACTIONS].0), ".snapshot"] {
        let disk = FaultyDisk::over(fixture.killed.restore(), 0);
        disk.set_failures([Failure::of(Call::Read, name)]);
        for distrusts_indices in [false, true] {
            let refusal =
                disk.open(&Settings { distrusts_indices, ..settings(SEGMENT_ENTRIES) }).expect_err("refused");
            assert!(refusal.to_string().contains("check the disk and try again"), "{refusal}");
            assert!(Image::read(disk.path()) == fixture.killed, "the store was changed");
        }
        assert_nothing_to_repair(disk.path(), TRANSACTIONS);
    }
}

#[test]
fn a_loss_at_the_end_of_the_log_after_a_kill_is_reported() {
    // With the positions of a real start, which are far from 1.
    let directory = temporary_directory();
    let (store, _) = Store::open(&options(directory.path())).expect("the store opens");
    let positions: Vec<u64> =
        (1..=50).map(|number| persist(&store, small(number)).expect("durable")).collect();
    let killed = Image::read(directory.path());
    let places = find_places(directory.path());
    store.close();
    let (file, last) = &places[&positions[49]];
    for kept in [0, 25, 49] {
        let mut image = killed.clone();
        let bytes = image.0.get_mut(file).expect("the segment");
        match kept {
            0 => drop(image.0.remove(file)),
            25 => bytes.truncate(places[&positions[25]].1.start),
            _ => bytes[last.end - 1] ^= 1,
        }
        let repaired = image.restore();
        let started = image.restore();
        let lost: BTreeSet<u64> = positions[kept..].iter().copied().collect();
        assert_check_names(repaired.path(), &lost);
        let report = repair(repaired.path()).expect("repaired");
        assert_eq!((report.transactions, lost_positions(&report)), (kept as u64, lost));
        let (store, _) = open(started.path());
        assert_eq!(store.stats().damaged, 50 - kept as u64);
        assert!(
            persist(&store, small(51)).expect("durable") > positions[49],
            "no position is assigned twice"
        );
        store.close();
    }
}

#[test]
fn without_snapshots_and_the_first_segment_the_repair_says_that_it_cannot_tell() {
    let fixture = Fixture::new();
    let mut image = fixture.stopped.clone();
    image.0.retain(|name, _| !name.ends_with(".snapshot") && *name != fixture.places[&1].0);
    let directory = image.restore();
    let report = repair(directory.path()).expect("repaired");
    let kept = TRANSACTIONS - SEGMENT_ENTRIES as u64;
    assert_eq!((report.more_may_be_lost, report.transactions), (true, kept));
    assert_nothing_to_repair(directory.path(), kept);
}

#[test]
fn an_interrupted_rebuild_of_the_tables_continues_where_it_stopped() {
    let fixture = Fixture::new();
    let mut image = fixture.stopped.clone();
    image.0.retain(|name, _| Path::new(name).extension().is_none_or(|extension| extension != "index"));
    let disk = FaultyDisk::over(image.restore(), 0);
    let [first, second] = [1, 20].map(|position| file_name(&fixture.places[&position].0));
    disk.set_failures([Failure::of(Call::Read, second)]);
    disk.open(&settings(SEGMENT_ENTRIES)).expect_err("it stops at the second segment");
    disk.set_failures([]);
    disk.control(|controls| controls.files_read.clear());
    let (store, _) = Fixture::start(&disk, false);
    let read = disk.control(|controls| [first, second].map(|file| controls.files_read.contains(file)));
    assert_eq!(read, [false, true]);
    assert_eq!(fixture.find_missing(&store), BTreeSet::new());
    store.close();
}
