//! Frees the space of transactions that have left the store.
//!
//! A segment of which nothing is needed is deleted. Retention removes the oldest transactions first, so that is the usual case. A segment
//! whose remainder must stay is rewritten: the outbox, registers with a longer retention, or idempotency keys. It waits for that in
//! proportion to the remainder, so that little is written for each removed byte, and still no removed byte stays longer than an hour.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use roaring::RoaringTreemap;
use sorcha_peer_core::types::WallTime;

use super::install::install;
use crate::error::StoreError;
use crate::folder::UNFINISHED_SUFFIX;
use crate::index::entry::{Entries, EntryMaker};
use crate::index::part::Part;
use crate::index::table::{SegmentFacts, Table};
use crate::index::view::View;
use crate::limits::RESERVE_BYTES;
use crate::log::frame::OVERHEAD_BYTES;
use crate::log::name::{FileName, SEGMENT, TABLE};
use crate::log::record::{IdempotencyKey, Placement, Record, Transaction};
use crate::log::writer::SegmentWriter;
use crate::operation::WriteOperation;
use crate::shared::Shared;

/// A segment waits one second for each so many bytes that its rewriting copies (guess: 1.4 GB a day for each retention age).
const COPIED_BYTES_PER_SECOND: u64 = 16 * 1024;
/// Leaves time within the hour for retention and for the rewriting itself.
const WAIT_MAX: Duration = Duration::from_secs(45 * 60);
/// Transactions that are read and written at a time.
const COPY_TRANSACTIONS: usize = 512;
/// A segment that is rewritten takes in the one before it if that is at most twice as large, or has at most this size. So small segments do
/// not pile up, and a byte is copied only a few times for that.
const SMALL_SEGMENT_BYTES: u64 = 64 * 1024;
const KEY_BYTES: u64 = (OVERHEAD_BYTES + IdempotencyKey::BYTES) as u64;

/// How the files with one segment number are used. There are two after a crash during a compaction.
#[derive(Default)]
struct Usage {
    names: Vec<FileName>,
    /// Transactions and idempotency keys that are needed, and their bytes.
    entries: u64,
    needed_bytes: u64,
    /// Of transactions that have left the store, or have a later record.
    removed_bytes: u64,
    /// Of changes that a snapshot covers, and of expired keys.
    obsolete_bytes: u64,
    is_damaged: bool,
}

impl Usage {
    fn of(parts: &[Arc<Part>], keys_from: WallTime) -> Self {
        let mut usage = Self::default();
        for part in parts {
            let (transaction_bytes, change_bytes, keys, newest_key) = if let Some(entries) = part.entries() {
                let newest_key = entries.keys.last().map(|key| key.accepted).unwrap_or_default();
                (entries.transaction_bytes, entries.change_bytes, entries.keys.len() as u64, newest_key)
            } else {
                let (table, header) = (part.table(), &part.table().header);
                usage.is_damaged |= header.is_damaged;
                (
                    header.transaction_bytes,
                    header.change_bytes,
                    table.key_count(),
                    WallTime::from_unix_ms(header.newest_key_unix_ms),
                )
            };
            let needed_keys = if newest_key >= keys_from { keys } else { 0 };
            usage.names.push(part.segment.name);
            usage.entries += (part.held.len() + part.set_aside.len()).max(needed_keys);
            usage.needed_bytes += part.totals.bytes() + needed_keys * KEY_BYTES;
            usage.removed_bytes += transaction_bytes - part.totals.bytes();
            usage.obsolete_bytes += change_bytes + (keys - needed_keys) * KEY_BYTES;
        }
        usage.names.dedup();
        usage
    }

    fn number(&self) -> u64 {
        self.names[0].number
    }

    fn garbage_bytes(&self) -> u64 {
        self.removed_bytes + self.obsolete_bytes
    }
}

#[derive(Default)]
pub(super) struct Compactor {
    /// No segment waits, until none has removed bytes.
    pub(super) compacts_all: bool,
    /// Since when each segment has had bytes to free, by number.
    waiting_since: BTreeMap<u64, Instant>,
    /// Segments that are no longer used, and could not be deleted yet.
    undeleted: Vec<FileName>,
}

impl Compactor {
    /// Deletes the segments that are not needed, and rewrites one that is due. Only segments before `snapshot_segment` are touched; for a later
    /// one it seals the open segment if it `may_seal`. Returns when the next step is due.
    pub(super) fn step(
        &mut self,
        shared: &Shared,
        snapshot_segment: u64,
        may_seal: bool,
    ) -> Result<Option<Instant>, StoreError> {
        self.undeleted.retain(|name| delete(shared, &[*name]).is_err());
        let (now, keys_from, (view, open)) =
            (Instant::now(), shared.keys_from(), shared.view_and_open_segment());
        let segments = view.parts().chunk_by(|one, next| one.segment.name.number == next.segment.name.number);
        let mut segments: Vec<Usage> = segments.map(|parts| Usage::of(parts, keys_from)).collect();
        drop(view);
        // The reason of a parked transaction that a purge has found counts as a removed byte.
        let with_reasons = shared.contents.lock().state.reasons.to_rewrite.clone();
        for usage in &mut segments {
            usage.removed_bytes += u64::from(usage.names.iter().any(|name| with_reasons.contains(name)));
        }
        for unneeded in
            segments.extract_if(.., |usage| usage.entries == 0 && usage.number() < snapshot_segment)
        {
            install(shared, &unneeded.names, None, |_, _, _| ())?;
            self.delete_unused(shared, &unneeded.names)?;
        }

        let is_worth_it = |usage: &Usage| {
            let is_mostly_obsolete =
                usage.number() < open.number && usage.obsolete_bytes > usage.needed_bytes;
            usage.removed_bytes > 0 || usage.is_damaged || usage.names.len() > 1 || is_mostly_obsolete
        };
        let since =
            |usage: &Usage| (usage.number(), self.waiting_since.get(&usage.number()).copied().unwrap_or(now));
        self.waiting_since = segments.iter().filter(|usage| is_worth_it(usage)).map(since).collect();
        let free_bytes = shared.folder.space().map_or(u64::MAX, |space| space.free_bytes);
        let lacks_room = |usage: &Usage| usage.removed_bytes > 0 && usage.needed_bytes >= free_bytes / 2;
        let is_blocked = !self.undeleted.is_empty() || segments.iter().any(lacks_room);
        shared.counters.is_compaction_blocked.store(is_blocked, Ordering::SeqCst);
        let waiting = segments.iter().enumerate().filter_map(|(index, usage)| {
            let since = *self.waiting_since.get(&usage.number())?;
            let is_short_of_space = free_bytes < 2 * RESERVE_BYTES + shared.limits.segment_bytes
                && usage.garbage_bytes() >= usage.needed_bytes / 2;
            let wait = Duration::from_secs(usage.needed_bytes / COPIED_BYTES_PER_SECOND)
                .min(WAIT_MAX)
                .max(shared.limits.compaction_wait_min);
            let is_urgent = self.compacts_all || usage.is_damaged || is_short_of_space;
            // Without room it waits until retention has removed more of it.
            (usage.needed_bytes < free_bytes / 2)
                .then_some((if is_urgent { since } else { since + wait }, index))
        });
        let Some((due, index)) = waiting.min() else {
            self.compacts_all = false;
            return Ok(None);
        };
        if due > now {
            return Ok(Some(due));
        }
        let usage = &segments[index];
        if usage.number() >= snapshot_segment {
            // The seal asks for a snapshot. One that is asked for already is written by the next pass.
            if may_seal && !shared.tasks.has_snapshot() {
                shared.write(WriteOperation::Seal)?;
            }
        } else {
            let inputs = choose_inputs(shared, &segments[..=index], free_bytes / 2);
            rewrite(shared, &inputs)?;
            self.waiting_since.remove(&usage.number());
            self.delete_unused(shared, &inputs)?;
        }
        Ok(Some(now))
    }

    fn delete_unused(&mut self, shared: &Shared, names: &[FileName]) -> Result<(), StoreError> {
        delete(shared, names).inspect_err(|_| self.undeleted.extend(names))
    }
}

/// The files of the last of these segments, and of the small ones before it.
fn choose_inputs(shared: &Shared, segments: &[Usage], room_bytes: u64) -> Vec<FileName> {
    let (mut names, mut bytes, mut entries) = (Vec::new(), 0, 0);
    for usage in segments.iter().rev() {
        let fits = usage.needed_bytes <= SMALL_SEGMENT_BYTES.max(2 * bytes)
            && bytes + usage.needed_bytes <= shared.limits.segment_bytes.min(room_bytes)
            && entries + usage.entries <= shared.limits.segment_entries as u64;
        if !names.is_empty() && !fits {
            break;
        }
        names.extend(&usage.names);
        (bytes, entries) = (bytes + usage.needed_bytes, entries + usage.entries);
    }
    names.sort_unstable();
    names
}

/// Writes what is needed of adjacent segments into one, which takes the place of the last.
fn rewrite(shared: &Shared, inputs: &[FileName]) -> Result<(), StoreError> {
    let last = inputs[inputs.len() - 1];
    let (folder, name) = (&shared.folder, FileName { revision: last.revision + 1, ..last });
    let (file, unfinished) = (name.with_extension(SEGMENT), name.with_extension(SEGMENT) + UNFINISHED_SUFFIX);
    let mut writer = SegmentWriter::new(folder.create(&unfinished)?, name, 0);
    let copied = copy_needed(shared, inputs, &mut writer).and_then(|entries| {
        writer.seal()?;
        folder.finish(&file)?;
        folder.sync()?;
        let table = Table::build(&entries, SegmentFacts { bytes: writer.len(), ..SegmentFacts::default() });
        install(shared, inputs, Some((name, table.write(folder, name).unwrap_or(table))), |_, _, _| ())
    });
    // Where this fails too, the next start deals with the files.
    copied.inspect_err(|_| drop(folder.remove(&unfinished).and_then(|()| delete(shared, &[name]))))
}

/// Appends the transactions that some segments keep, and their idempotency keys that have not expired.
fn copy_needed(
    shared: &Shared,
    inputs: &[FileName],
    writer: &mut SegmentWriter,
) -> Result<Entries, StoreError> {
    let contents = shared.contents.lock();
    let (view, outbox): (View, RoaringTreemap) = (contents.view.clone(), contents.state.outbox.clone());
    drop(contents);
    let (held, set_aside) = view.kept_in(inputs);
    let (mut entries, mut maker) = (Entries::default(), EntryMaker::default());
    for positions in (held | &set_aside).iter().collect::<Vec<u64>>().chunks(COPY_TRANSACTIONS) {
        if shared.tasks.is_closed() {
            return Err(StoreError::Closed);
        }
        let place = |stored: Transaction| {
            // A start reads these only if it has no snapshot.
            let (enters_outbox, is_set_aside) =
                (outbox.contains(stored.position), set_aside.contains(stored.position));
            Record::Transaction(Transaction {
                placement: Placement { enters_outbox, is_set_aside, moved_from: None },
                ..stored
            })
        };
        let records: Vec<Record> = view.read(positions)?.into_iter().map(place).collect();
        for (record, extent) in records.iter().zip(writer.append(&records)?) {
            if let Record::Transaction(transaction) = record {
                entries.add_certificate(transaction.envelope.certificate());
                entries.insert(maker.written(transaction, extent));
            }
        }
    }
    let keys_from = shared.keys_from();
    for part in view.parts_of(inputs) {
        entries.keys.extend(part.table().keys()?.into_iter().filter(|key| key.accepted >= keys_from));
    }
    entries.keys.sort_unstable();
    entries.keys.dedup();
    writer.append(&entries.keys.iter().copied().map(Record::IdempotencyKey).collect::<Vec<_>>())?;
    Ok(entries)
}

fn delete(shared: &Shared, segments: &[FileName]) -> Result<(), StoreError> {
    for name in segments {
        shared.folder.remove(&name.with_extension(SEGMENT))?;
        shared.folder.remove(&name.with_extension(TABLE))?;
    }
    shared.folder.sync()
}
