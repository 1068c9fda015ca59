//! Copies what is needed of segments into a new file of the log.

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

/// What is copied: the transactions that a view has at some positions, and idempotency keys.
type CopiedRecords<'a> = (View, &'a RoaringTreemap, BTreeSet<IdempotencyKey>);

/// Writes what is needed of some files into a new one, which takes their place. The caller deletes them.
pub(super) fn rewrite(shared: &Shared, inputs: &[FileName], name: FileName) -> Result<(), StoreError> {
    let view = shared.view();
    let (held, set_aside) = view.kept_in(inputs);
    let keys = read_needed_keys(shared, &view, inputs)?;
    write_copy(shared, name, (view, &(held | set_aside), keys), |table| {
        install(shared, inputs, Some((name, table)), |_, _, _| ())
    })
}

/// The idempotency keys of some files that have not expired.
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

/// Makes a new file durable, and hands its table to `install`. The next pass writes that table, when the old files have made room.
pub(super) fn write_copy(
    shared: &Shared,
    name: FileName,
    records: CopiedRecords<'_>,
    install: impl FnOnce(Table) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let folder = &shared.folder;
    let file = name.with_extension(SEGMENT);
    let unfinished = name.with_extension(SEGMENT) + UNFINISHED_SUFFIX;
    let mut writer = SegmentWriter::new(folder.create(&unfinished)?, name, 0);
    let copied = append_records(shared, records, &mut writer).and_then(|entries| {
        writer.seal()?;
        folder.finish(&file)?;
        folder.sync()?;
        install(Table::build(&entries, SegmentFacts { bytes: writer.len(), ..SegmentFacts::default() }))
    });
    // Where this fails too, the next start deals with the files.
    copied.inspect_err(|_| drop(folder.remove(&unfinished).and_then(|()| delete(shared, &[name]))))
}

fn append_records(
    shared: &Shared,
    (view, positions, mut keys): CopiedRecords<'_>,
    writer: &mut SegmentWriter,
) -> Result<Entries, StoreError> {
    let outbox = shared.contents.lock().state.outbox.clone();
    let set_aside: RoaringTreemap = view.parts().iter().flat_map(|part| &part.set_aside).collect();
    let digests: BTreeMap<_, _> = keys.iter().map(|key| (key.position, key.digest)).collect();
    let mut entries = Entries { keys: keys.iter().copied().collect(), ..Entries::default() };
    let mut maker = EntryMaker::default();
    for positions in positions.iter().collect::<Vec<u64>>().chunks(COPY_TRANSACTIONS) {
        if shared.tasks.is_closed() {
            return Err(StoreError::Closed);
        }
        let place = |stored: Transaction| {
            // A start reads these only if it has no snapshot.
            let enters_outbox = outbox.contains(stored.position);
            let is_set_aside = set_aside.contains(stored.position);
            let placement = Placement { enters_outbox, is_set_aside, moved_from: None };
            // A key stays in the record of its transaction. A record of its own would make the copy larger than the original.
            let mut copy = Transaction { placement, key: digests.get(&stored.position).copied(), ..stored };
            copy.key = copy.idempotency_key().filter(|key| keys.remove(key)).map(|key| key.digest);
            Record::Transaction(copy)
        };
        let records: Vec<Record> = view.read(positions)?.into_iter().map(place).collect();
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

pub(super) fn delete(shared: &Shared, segments: &[FileName]) -> Result<(), StoreError> {
    for name in segments {
        shared.folder.remove(&name.with_extension(SEGMENT))?;
        shared.folder.remove(&name.with_extension(TABLE))?;
    }
    shared.folder.sync()
}
