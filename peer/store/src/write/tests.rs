//! Groups and the end of the log, and a store in which a test takes the place of the writer thread.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use super::appender::{Appender, Written};
use super::group::Group;
use super::publish::publish;
use crate::folder::Folder;
use crate::limits::Limits;
use crate::log::change::Change;
use crate::log::name::{FileName, SEGMENT};
use crate::log::record::{Record, Transaction};
use crate::operation::WriteOperation;
use crate::recovery::listing::Listing;
use crate::room::{DiskSpace, MIB, Purpose, Room};
use crate::shared::Shared;
use crate::tests::parts::{open_record, private_record, store_without_threads};

/// An empty store without threads, to which the test appends. Its queue refuses every operation.
pub(crate) struct ManualStore {
    pub(crate) shared: Arc<Shared>,
    appender: Appender,
    room_bytes: Arc<AtomicU64>,
    pub(crate) directory: tempfile::TempDir,
}

impl ManualStore {
    /// A run of its lookup has six entries, which is three transactions with their keys.
    pub(crate) fn empty() -> Self {
        let (directory, mut shared) = store_without_threads(0);
        let room_bytes = Arc::new(AtomicU64::new(100 * MIB));
        let free = Arc::clone(&room_bytes);
        let gauge = move || Some(DiskSpace { size_bytes: 1 << 40, free_bytes: free.load(Ordering::Relaxed) });
        let mut folder = Folder::new(shared.folder.path().to_owned(), MIB, None);
        folder.room = Arc::new(Room::new(&directory.path().join("absent"), Box::new(gauge)));
        // An import keeps no reserve, so every free byte is room.
        folder.room.keep_for_import(0);
        shared.folder = Arc::new(folder);
        shared.limits.run_entries = 6;
        Self { appender: resume(&shared), shared: Arc::new(shared), room_bytes, directory }
    }

    /// A store with a sealed segment of so many open transactions for each count.
    pub(crate) fn with_sealed(counts: &[u64]) -> Self {
        let mut store = Self::empty();
        for count in counts {
            let head = *store.shared.head.borrow();
            store.add((head + 1..=head + count).map(open_record));
            store.seal();
        }
        store
    }

    pub(crate) fn set_room(&self, bytes: u64) {
        self.room_bytes.store(bytes, Ordering::Relaxed);
        assert_eq!(self.shared.folder.room.bytes_for(Purpose::Transactions), bytes);
    }

    pub(crate) fn add(&mut self, transactions: impl IntoIterator<Item = Transaction>) {
        self.commit(transactions.into_iter().map(Record::Transaction).collect());
    }

    pub(crate) fn apply(&mut self, change: Change) {
        self.commit(vec![Record::Change(change)]);
    }

    fn commit(&mut self, records: Vec<Record>) -> Written {
        let written = self.appender.commit(&self.shared, &records).expect("durable");
        publish(&self.shared, &Group { records, ..Group::default() }, &written);
        self.appender.write_tail(&self.shared);
        written
    }

    /// Seals the open segment and writes the snapshot, but not the table.
    pub(crate) fn seal(&mut self) {
        self.appender.begin_segment(&self.shared).expect("sealed");
        let snapshot = self.shared.tasks.take(Instant::now()).snapshot.expect("requested");
        snapshot.write(&self.shared.folder).expect("written");
    }

    pub(crate) fn name(&self, number: u64) -> FileName {
        FileName { number, ..self.shared.view_and_open_segment().1 }
    }

    pub(crate) fn path(&self, number: u64, extension: &str) -> PathBuf {
        self.shared.folder.path().join(self.name(number).with_extension(extension))
    }

    pub(crate) fn list_files(&self) -> Listing {
        Listing::read(&self.shared.folder, self.directory.path()).expect("listed")
    }

    /// Changes a byte in the record of a transaction.
    pub(crate) fn damage(&self, position: u64) {
        let view = self.shared.view();
        let part = view.part_at(position).expect("held");
        let path = self.path(part.segment.name.number, SEGMENT);
        let extent = part.row(position).expect("readable").extent;
        let mut bytes = std::fs::read(&path).expect("read");
        bytes[(extent.offset + extent.bytes / 2) as usize] ^= 0xff;
        std::fs::write(path, bytes).expect("written");
    }
}

fn measure_open_segment(shared: &Shared) -> u64 {
    shared.folder.length(&shared.view_and_open_segment().1.with_extension(SEGMENT)).expect("listed")
}

fn resume(shared: &Shared) -> Appender {
    let length = measure_open_segment(shared);
    Appender::resume(&shared.folder, &shared.contents.lock(), length).expect("resumed")
}

#[test]
fn a_segment_is_full_by_its_bytes_or_its_entries_also_after_a_restart() {
    let mut store = ManualStore::with_sealed(&[1]);
    assert!(!store.appender.has_entries());
    store.add([2, 3].map(open_record));
    store.commit(vec![Record::IdempotencyKey(open_record(9).idempotency_key().expect("a key"))]);
    let bytes = measure_open_segment(&store.shared);
    for appender in [&store.appender, &resume(&store.shared)] {
        let is_full = |(segment_bytes, segment_entries)| {
            appender.is_full(&Limits { segment_bytes, segment_entries, ..Limits::default() })
        };
        assert_eq!([(bytes + 1, 4), (bytes, 4), (bytes + 1, 3)].map(is_full), [false, true, true]);
        assert!(appender.has_entries());
        assert_eq!(appender.newest_sealed(), open_record(1).envelope.key().published);
    }
}

#[test]
fn the_bytes_of_changes_are_counted_for_compaction() {
    let mut store = ManualStore::with_sealed(&[1]);
    let before = measure_open_segment(&store.shared);
    let written = store.commit(vec![Record::Change(Change::AcceptExpired(1))]);
    assert_eq!(before + written.bytes, measure_open_segment(&store.shared));
    assert!((1..=written.bytes).contains(&written.change_bytes));
    let view = store.shared.view();
    let entries = view.parts().last().expect("a part").entries().expect("in memory");
    assert_eq!(entries.change_bytes, before + written.change_bytes);
}

#[test]
fn a_seal_asks_for_a_check_of_the_files_only_if_the_segment_is_gone() {
    for is_deleted in [false, true] {
        let mut store = ManualStore::empty();
        if is_deleted {
            std::fs::remove_file(store.path(1, SEGMENT)).expect("removed");
        }
        store.appender.begin_segment(&store.shared).expect("sealed");
        assert_eq!(store.shared.tasks.take(Instant::now()).checks_files, is_deleted);
    }
}

#[test]
fn an_operation_conflicts_only_with_a_group_that_concerns_it() {
    let [first, second, private] =
        [open_record(1), open_record(2), private_record(3, false)].map(|record| record.envelope);
    let register = private.header().private;
    let operations = [
        WriteOperation::RemoveFromOutbox(vec![first.key()]),
        WriteOperation::Replace(first),
        WriteOperation::RemoveFromOutbox(vec![second.key()]),
        WriteOperation::Replace(private),
        WriteOperation::Replace(second),
    ];
    let conflicts = |group: &Group| operations.each_ref().map(|operation| group.conflicts_with(operation));
    let mut group = Group::after(0);
    assert!(!group.conflicts_with(&WriteOperation::Seal));
    group.add_transaction(open_record(1), None);
    assert_eq!(conflicts(&group), [true, true, false, false, false]);
    group.footprint.saved_registers.extend(register);
    assert_eq!(conflicts(&group), [true, true, true, true, false]);
    group.is_closed = true;
    assert_eq!(conflicts(&group), [true; 5]);
}

#[test]
fn subscribers_are_woken_and_served_from_memory_only_for_new_transactions() {
    let mut store = ManualStore::empty();
    store.add([open_record(1)]);
    store.apply(Change::Lose((&(2..=4).collect::<roaring::RoaringTreemap>()).into()));
    let shared = Arc::clone(&store.shared);
    let head = store.shared.head.subscribe();
    let is_in_memory = |position: u64| shared.recent.lock().after(position - 1, 1).is_some();
    assert!(!is_in_memory(1), "there was no subscriber");

    store.add([3, 4].map(open_record));
    assert_eq!((shared.damage.returned(), is_in_memory(4)), (2, false));
    publish(&shared, &Group { is_closed: true, ..Group::default() }, &Written::default());
    assert!(!head.has_changed().expect("open"));

    store.add([open_record(5), private_record(6, true)]);
    assert!(head.has_changed().expect("open"));
    assert_eq!([5, 6].map(is_in_memory), [true, false]);
    publish(&shared, &Group { is_closed: true, ..Group::default() }, &Written::default());
    assert!(!is_in_memory(5), "such a group may have changed any transaction");
}
