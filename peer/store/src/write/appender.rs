//! Writes the end of the log: appends each group of records to the open segment, and begins the next segment
//! when the open one is full.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use sorcha_peer_core::types::WallTime;

use crate::contents::Contents;
use crate::error::StoreError;
use crate::folder::{FileWriter, Folder};
use crate::index::entry::{Entry, EntryMaker};
use crate::limits::Limits;
use crate::log::change::{Change, SegmentBegin};
use crate::log::name::{FileName, SEGMENT};
use crate::log::outline::OutlineWriter;
use crate::log::padding::PADDING_BYTES_MAX;
use crate::log::record::Record;
use crate::log::segment::Segment;
use crate::log::tail::{TAIL_FILE, Tail};
use crate::log::writer::SegmentWriter;
use crate::shared::Shared;
use crate::state::snapshot::Snapshot;

/// No group is appended to a segment beyond this size, because offsets in a segment have 32 bits. A segment
/// gets this long only if beginning the next one keeps failing.
const SEGMENT_BYTES_MAX: u64 = 1 << 31;

/// Describes what a durable group has added to the open segment.
#[derive(Default)]
pub(super) struct Written {
    /// The index entry of each transaction, in the order of the records.
    pub(super) entries: Vec<Entry>,
    /// The size of the records that change the state, as opposed to transactions and idempotency keys.
    pub(super) change_bytes: u64,
    /// By how much the segment has grown.
    pub(super) bytes: u64,
}

/// Owns the open segment, for the writer thread.
pub(crate) struct Appender {
    name: FileName,
    writer: SegmentWriter,
    outline: OutlineWriter,
    maker: EntryMaker,
    /// The number of transactions and separately written idempotency keys in the open segment.
    entries: usize,
    /// The latest publication time of the transactions in the log.
    newest: WallTime,
    /// The latest publication time of the transactions in the sealed segments.
    newest_sealed: WallTime,
    /// The file `tail`, which notes where the log ends, so that a start notices a truncated log.
    tail: FileWriter,
    /// The last group has failed. Further failures are not logged until a group succeeds.
    is_failing: bool,
}

impl Appender {
    /// Continues the open segment after its first `length` bytes, and cuts off what follows.
    pub(crate) fn resume(folder: &Arc<Folder>, contents: &Contents, length: u64) -> Result<Self, StoreError> {
        let name = contents.open_segment.name;
        let file = folder.open_writer(&name.with_extension(SEGMENT))?;
        let tail = folder.open_writer(TAIL_FILE)?;
        file.truncate(length)?;
        // A killed peer may have written records without syncing them. They are about to be acknowledged, so
        // sync them now.
        file.sync()?;
        folder.sync()?;
        let mut entries = 0;
        let mut newest = WallTime::default();
        let mut newest_sealed = WallTime::default();
        for part in contents.view.parts() {
            newest = newest.max(part.times.newest);
            match part.entries().filter(|_| part.segment.name == name) {
                Some(open) => entries += open.transactions.len().max(open.keys.len()),
                None => newest_sealed = newest_sealed.max(part.times.newest),
            }
        }
        let writer = SegmentWriter::new(file, name, length);
        // Keep the file open, so that it can be restored if another program deletes it.
        contents.open_segment.hold();
        Ok(Self {
            name,
            writer,
            outline: OutlineWriter::resume(folder, name, length),
            maker: EntryMaker::default(),
            entries,
            newest,
            newest_sealed,
            tail,
            is_failing: false,
        })
    }

    /// The latest publication time in the sealed segments. A transaction that was published later cannot be
    /// in any of them.
    pub(super) fn newest_sealed(&self) -> WallTime {
        self.newest_sealed
    }

    /// Whether the open segment has a transaction or an idempotency key.
    pub(super) fn has_entries(&self) -> bool {
        self.entries > 0
    }

    pub(super) fn is_full(&self, limits: &Limits) -> bool {
        self.writer.len() >= limits.segment_bytes || self.entries >= limits.segment_entries
    }

    /// Appends records and syncs them. After an error it tries once more, which may succeed because it writes
    /// every page again.
    pub(super) fn commit(&mut self, shared: &Shared, records: &[Record]) -> Result<Written, StoreError> {
        // If another program has deleted or truncated the open segment, a write to it would not be durable,
        // so begin a new segment. The maintenance thread saves what is left of the old one.
        if !self.writer.is_in_place() {
            self.begin_segment(shared)?;
        }
        let length_before = self.writer.len();
        if length_before > SEGMENT_BYTES_MAX {
            return Err(StoreError::io(
                self.name.with_extension(SEGMENT).as_ref(),
                io::ErrorKind::FileTooLarge.into(),
            ));
        }
        // Padding is filler after the last record. It makes syncs cheaper, but takes disk space.
        self.writer.may_pad = length_before + PADDING_BYTES_MAX <= shared.limits.segment_bytes
            && !shared.folder.room.is_nearly_full();
        let committed = self.writer.commit(records).or_else(|error| {
            if !self.is_failing {
                tracing::warn!(%error, "a write to the store has failed");
            }
            self.writer.commit(records)
        });
        self.is_failing = committed.is_err();
        let extents = committed?;
        self.outline.append(records, &extents, self.writer.len());
        let mut written = Written {
            entries: Vec::with_capacity(records.len()),
            change_bytes: 0,
            bytes: self.writer.len() - length_before,
        };
        for (record, extent) in records.iter().zip(extents) {
            match record {
                Record::Transaction(transaction) => {
                    self.newest = self.newest.max(transaction.envelope.key().published);
                    written.entries.push(self.maker.written(transaction, extent));
                }
                Record::IdempotencyKey(_) => self.entries += 1,
                Record::Change(_) => written.change_bytes += u64::from(extent.bytes),
            }
        }
        self.entries += written.entries.len();
        Ok(written)
    }

    /// Writes the current end of the log to the file `tail`, without a sync.
    pub(crate) fn write_tail(&self, shared: &Shared) {
        let contents = shared.contents.lock();
        let tail = Tail {
            store: self.name.store,
            segment: self.name.number,
            segment_bytes: self.writer.len(),
            head: contents.state.positions.head,
            run_head: contents.state.positions.run_head(),
            incarnation: contents.state.incarnation,
        };
        drop(contents);
        // An error is ignored: with an outdated `tail`, a start merely detects less damage.
        let _written = self.tail.write(0, &tail.encode());
    }

    /// Writes the file `tail` anew if another program has deleted it.
    pub(super) fn reopen_tail(&mut self, shared: &Shared) -> Result<(), StoreError> {
        if !self.tail.is_in_place(0) {
            self.tail = shared.folder.open_writer(TAIL_FILE)?;
            self.write_tail(shared);
            self.tail.sync()?;
        }
        Ok(())
    }

    /// Seals the open segment and begins the next. The maintenance thread then writes the sealed segment's
    /// index table, and the snapshot of the state.
    pub(super) fn begin_segment(&mut self, shared: &Shared) -> Result<(), StoreError> {
        let is_in_place = self.writer.is_in_place();
        if is_in_place {
            self.writer.seal()?;
        } else {
            // The maintenance thread writes a deleted file back in its full length, which should not include
            // padding.
            self.try_to_remove_padding();
        }
        self.reopen_tail(shared)?;
        let name = FileName::new(self.name.store, self.name.number + 1);
        let begin = SegmentBegin { head: *shared.head.borrow(), previous_segment_bytes: self.writer.len() };
        let file_name = name.with_extension(SEGMENT);
        let mut writer = SegmentWriter::new(shared.folder.create(&file_name)?, name, 0);
        let begun =
            writer.commit(&[Record::Change(Change::BeginSegment(begin))]).and_then(|_| shared.folder.sync());
        begun.inspect_err(|_| drop(shared.folder.remove(&file_name)))?;

        let segment = Segment::new(&shared.folder, name, BTreeMap::new());
        segment.hold();
        self.outline = OutlineWriter::resume(&shared.folder, name, 0);
        let mut contents = shared.contents.lock();
        contents.view.last_entries(&segment, shared.limits.part_entries).change_bytes += writer.len();
        contents.open_segment = segment;
        // Note whether a purge must search the sealed segment for the reasons of parked transactions, which
        // may quote erased bodies.
        contents.state.reasons.note_sealed(self.name.number);
        let snapshot = Snapshot::new(name, &contents.state);
        drop(contents);
        self.name = name;
        self.writer = writer;
        self.maker = EntryMaker::default();
        self.entries = 0;
        self.newest_sealed = self.newest;
        self.write_tail(shared);
        shared.tasks.request(|requests| {
            requests.snapshot = Some(snapshot);
            requests.checks_files |= !is_in_place;
        });
        Ok(())
    }

    fn try_to_remove_padding(&mut self) {
        if let Err(error) = self.writer.remove_padding() {
            tracing::debug!(%error, "could not remove the padding at the end of a log segment");
        }
    }

    /// Removes the padding and syncs the file `tail`. Errors are only logged.
    pub(super) fn close(&mut self) {
        self.try_to_remove_padding();
        if let Err(error) = self.tail.sync() {
            tracing::debug!(%error, "could not sync the file `tail`, which records the end of the log");
        }
    }
}
