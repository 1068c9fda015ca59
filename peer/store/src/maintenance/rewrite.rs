//! The copying step of compaction: writes what is still needed of some segments into a new file, and builds
//! that file's table.
//!
//! Needed are the transactions that the store still keeps, including those that are set aside, and the
//! idempotency keys that have not expired. Records of state changes, such as a cursor's progress, are not
//! copied, because compaction rewrites only segments that a snapshot of the state covers.

use std::collections::{BTreeMap, BTreeSet};

use roaring::RoaringTreemap;

use super::install::install;
use crate::error::StoreError;
use crate::folder::UNFINISHED_SUFFIX;
use crate::index::entry::{Entries, EntryMaker};
use crate::index::table::{SegmentFacts, Table};
use crate::index::view::View;
use crate::log::name::{FileName, SEGMENT, TABLE};
use crate::log::record::{IdempotencyKey, Placement, Record, Transaction};
use crate::log::writer::SegmentWriter;
use crate::shared::Shared;

/// Transactions that are read and written at a time.
const COPY_TRANSACTIONS: usize = 512;

/// What to copy: a view of the index to read from, the positions of the transactions, and the idempotency
/// keys.
type CopiedRecords<'a> = (View, &'a RoaringTreemap, BTreeSet<IdempotencyKey>);

/// Copies what is needed of `inputs` into the new file `name`, which replaces them in the index. The caller
/// deletes the inputs.
pub(super) fn rewrite(shared: &Shared, inputs: &[FileName], name: FileName) -> Result<(), StoreError> {
    let view = shared.view();
    let positions = view.kept_in(inputs).into_all();
    let keys = read_needed_keys(shared, &view, inputs)?;
    write_copy(shared, name, (view, &positions, keys), |table| {
        install(shared, inputs, Some((name, table)), |_, _, _| ())
    })
}

/// Reads the idempotency keys in these files that have not expired.
pub(super) fn read_needed_keys(
    shared: &Shared,
    view: &View,
    names: &[FileName],
) -> Result<BTreeSet<IdempotencyKey>, StoreError> {
    let mut keys = BTreeSet::new();
    let keys_from = shared.keys_from();
    for part in view.parts_of(names) {
        keys.extend(part.table().keys()?.into_iter().filter(|key| key.accepted >= keys_from));
    }
    Ok(keys)
}

/// Writes and syncs the new file `name`, and hands its table to `use_table`. The table stays in memory: the
/// maintenance thread writes it later, when deleting the old files has made room.
pub(super) fn write_copy(
    shared: &Shared,
    name: FileName,
    records: CopiedRecords<'_>,
    use_table: impl FnOnce(Table) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let folder = &shared.folder;
    let file = name.with_extension(SEGMENT);
    let unfinished = name.with_extension(SEGMENT) + UNFINISHED_SUFFIX;
    let mut writer = SegmentWriter::new(folder.create(&unfinished)?, name, 0);
    let copied = append_records(shared, records, &mut writer).and_then(|entries| {
        writer.seal()?;
        folder.finish(&file)?;
        folder.sync()?;
        use_table(Table::build(&entries, SegmentFacts { bytes: writer.len(), ..SegmentFacts::default() }))
    });
    // After an error, remove the new file. If that fails too, the next start deals with it.
    copied.inspect_err(|_| drop(folder.remove(&unfinished).and_then(|()| delete(shared, &[name]))))
}

/// Appends the transactions, and then the keys that no transaction's record carries. Returns the index
/// entries of the copy.
fn append_records(
    shared: &Shared,
    (view, positions, mut keys): CopiedRecords<'_>,
    writer: &mut SegmentWriter,
) -> Result<Entries, StoreError> {
    let outbox = shared.contents.lock().state.outbox.clone();
    let set_aside: RoaringTreemap = view.parts().iter().flat_map(|part| &part.set_aside).collect();
    let digest_by_position: BTreeMap<_, _> = keys.iter().map(|key| (key.position, key.digest)).collect();
    let mut entries = Entries { keys: keys.iter().copied().collect(), ..Entries::default() };
    let mut maker = EntryMaker::default();
    for positions in positions.iter().collect::<Vec<u64>>().chunks(COPY_TRANSACTIONS) {
        if shared.tasks.is_closed() {
            return Err(StoreError::Closed);
        }
        let to_record = |stored: Transaction| {
            // A start uses these flags only if it finds no snapshot of the store's state.
            let enters_outbox = outbox.contains(stored.position);
            let is_set_aside = set_aside.contains(stored.position);
            let placement = Placement { enters_outbox, is_set_aside, moved_from: None };
            // A key stays in the record of its transaction, because a separate record would make the copy
            // larger than the original.
            let key = digest_by_position.get(&stored.position).copied();
            let mut copy = Transaction { placement, key, ..stored };
            // The record stores only the key's digest, and implies the key's time and id. If those match, the
            // key leaves `keys`. Otherwise it stays there, and gets a record of its own below.
            copy.key = copy.idempotency_key().filter(|key| keys.remove(key)).map(|key| key.digest);
            Record::Transaction(copy)
        };
        let records: Vec<Record> = view.read(positions)?.into_iter().map(to_record).collect();
        for (record, extent) in records.iter().zip(writer.append(&records)?) {
            if let Record::Transaction(transaction) = record {
                entries.add_certificate(transaction.envelope.certificate());
                entries.insert(maker.written(transaction, extent));
            }
        }
    }
    writer.append(&keys.into_iter().map(Record::IdempotencyKey).collect::<Vec<_>>())?;
    Ok(entries)
}

/// Deletes these segments with their tables, and syncs the folder.
pub(super) fn delete(shared: &Shared, segments: &[FileName]) -> Result<(), StoreError> {
    for name in segments {
        shared.folder.remove(&name.with_extension(SEGMENT))?;
        shared.folder.remove(&name.with_extension(TABLE))?;
    }
    shared.folder.sync()
}
