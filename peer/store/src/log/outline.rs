//! The *outline* of a log segment is a second file that repeats the segment's state changes, and the position
//! and id of each of its transactions.
//!
//! Until a segment has an index table and a snapshot, only the outline can say what a damaged area contained.
//! With the outline, damage loses neither a cursor's acknowledgements nor a register's declarations, and a
//! lost transaction is recognised when another peer sends it again.
//!
//! The segment is synced once for each group, and then one frame is appended to the outline. The outline
//! itself is not synced, so a reader uses it only up to the first frame that fails verification.

use std::sync::Arc;

use prost::Message as _;
use sorcha_peer_core::types::TxId;

use super::change::{Change, ChangeRecord};
use super::frame::{Framing, Kind, OVERHEAD_BYTES, PlaceInGroup};
use super::name::{FileName, OUTLINE};
use super::record::{Placement, Record};
use super::segment::Extent;
use crate::folder::{FileWriter, Folder};

/// The outline's entry for one record. Either `change` is set, or the fields of a transaction are.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct OutlineItem {
    /// The offset of the record in the segment.
    #[prost(uint64, tag = "1")]
    pub(crate) offset: u64,
    #[prost(message, optional, boxed, tag = "2")]
    change: Option<Box<ChangeRecord>>,
    #[prost(uint64, tag = "3")]
    pub(crate) position: u64,
    #[prost(bytes = "vec", tag = "4")]
    id: Vec<u8>,
    #[prost(bool, tag = "5")]
    enters_outbox: bool,
    #[prost(bool, tag = "6")]
    is_set_aside: bool,
    #[prost(uint64, optional, tag = "7")]
    moved_from: Option<u64>,
}

impl OutlineItem {
    /// Returns `None` for records that the outline leaves out: idempotency keys, and the descriptions of
    /// other peers, which those peers send again anyway.
    fn of_record(record: &Record, extent: Extent) -> Option<Self> {
        let item = Self { offset: extent.offset.into(), ..Self::default() };
        match record {
            Record::IdempotencyKey(_) | Record::Change(Change::SavePeer(_)) => None,
            Record::Change(change) => {
                Some(Self { change: Some(Box::new(ChangeRecord { change: Some(change.clone()) })), ..item })
            }
            Record::Transaction(transaction) => {
                let Placement { enters_outbox, is_set_aside, moved_from } = transaction.placement;
                let position = transaction.position;
                let id = transaction.envelope.id().as_bytes().to_vec();
                Some(Self { position, id, enters_outbox, is_set_aside, moved_from, ..item })
            }
        }
    }

    pub(crate) fn as_change(&self) -> Option<&Change> {
        self.change.as_ref()?.change.as_ref()
    }

    /// Returns `None` if the item is a change.
    pub(crate) fn transaction_id(&self) -> Option<TxId> {
        TxId::from_slice(&self.id)
    }

    pub(crate) fn placement(&self) -> Placement {
        let Self { enters_outbox, is_set_aside, moved_from, .. } = *self;
        Placement { enters_outbox, is_set_aside, moved_from }
    }
}

/// The content of one frame of the outline: the items of one group of records.
#[derive(Clone, PartialEq, prost::Message)]
struct OutlineGroup {
    /// The length of the segment after this group was written.
    #[prost(uint64, tag = "1")]
    segment_bytes: u64,
    #[prost(message, repeated, tag = "2")]
    items: Vec<OutlineItem>,
}

/// The intact beginning of an outline.
#[derive(Default)]
pub(crate) struct Outline {
    /// Sorted by offset.
    pub(crate) items: Vec<OutlineItem>,
    /// The length of the intact part of the outline's file.
    file_bytes: u64,
}

/// The seed differs from the segment's, so that a frame of one file never verifies in the other.
fn framing_of(name: FileName) -> Framing {
    Framing { seed: !name.seed() }
}

impl Outline {
    /// Reads the groups within the first `segment_bytes` of a segment. An outline that is missing or
    /// unreadable is empty.
    pub(crate) fn read(folder: &Folder, name: FileName, segment_bytes: u64) -> Self {
        let bytes = folder.read_file(&name.with_extension(OUTLINE)).unwrap_or_default();
        let framing = framing_of(name);
        let mut outline = Self::default();
        let group_at = |offset: u64| {
            let rest = &bytes[offset as usize..];
            let frame = rest.get(..framing.header(offset, rest)?.bytes)?;
            framing.verify(offset, frame)?;
            let group = OutlineGroup::decode(&frame[OVERHEAD_BYTES..]).ok()?;
            (group.segment_bytes <= segment_bytes).then_some((group.items, frame.len() as u64))
        };
        while let Some((items, frame_bytes)) = group_at(outline.file_bytes) {
            outline.items.extend(items);
            outline.file_bytes += frame_bytes;
        }
        outline
    }
}

/// Appends to an outline. Errors are not reported, because the store works without an outline.
pub(crate) struct OutlineWriter {
    /// `None` after an error. The outline then ends there, because a later change must not be applied without
    /// the earlier ones.
    file: Option<FileWriter>,
    framing: Framing,
    file_bytes: u64,
}

impl OutlineWriter {
    /// Continues the outline of a segment that is `segment_bytes` long. Cuts off what the outline says about
    /// bytes beyond that length.
    pub(crate) fn resume(folder: &Arc<Folder>, name: FileName, segment_bytes: u64) -> Self {
        let file_name = name.with_extension(OUTLINE);
        let file_bytes = Outline::read(folder, name, segment_bytes).file_bytes;
        let file = folder.open_writer(&file_name).and_then(|file| file.truncate(file_bytes).map(|()| file));
        // If the truncation fails, delete the outline: its stale end would describe other records than those
        // that the segment gets next.
        let file = file.inspect_err(|_| drop(folder.remove(&file_name))).ok();
        Self { file, framing: framing_of(name), file_bytes }
    }

    /// Adds a group of records that has been synced. `extents` says where each record lies, and
    /// `segment_bytes` is the segment's new length.
    pub(crate) fn append(&mut self, records: &[Record], extents: &[Extent], segment_bytes: u64) {
        let mut items = Vec::with_capacity(records.len());
        for (record, extent) in records.iter().zip(extents) {
            items.extend(OutlineItem::of_record(record, *extent));
        }
        if items.is_empty() {
            return;
        }
        let group = OutlineGroup { segment_bytes, items };
        let mut frame = Vec::with_capacity(OVERHEAD_BYTES + group.encoded_len());
        self.framing.append(&mut frame, self.file_bytes, Kind::Change, PlaceInGroup::First, |content| {
            group.encode(content).expect("a vector has room");
        });
        if let Some(file) = &self.file
            && file.write(self.file_bytes, &frame).is_err()
        {
            self.file = None;
        }
        self.file_bytes += frame.len() as u64;
    }
}
