//! Reads a *table*, the index file of one segment. A table never changes, so it lists all transactions of its
//! segment, including those that have been removed since.
//!
//! A table is a header followed by `Section`s, which are arrays of fixed-width items. The rows are stored by
//! position. For each [`Order`], a further section lists their slots, so a rank leads to a slot, and the slot
//! to a row. Each row has the index of its label.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use prost::Message as _;
use roaring::RoaringTreemap;
use sorcha_peer_core::envelope::SyncKey;
use sorcha_peer_core::message::Fingerprint;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_cursors::delivery::SequenceRun;

use super::entry::{Entries, Label, RegisterKey, Row};
use super::pages::{ID_BYTES, Pages};
use super::table_builder;
use super::table_format::{
    Item, LabelRow, SECTIONS, SUM_INTERVAL, Section, TableHeader, TableRow, Times, Totals,
};
use crate::error::{StoreError, Suspect};
use crate::folder::Folder;
use crate::log::name::{FileName, TABLE};
use crate::log::record::IdempotencyKey;

/// The header follows the table's id and the header's length.
const HEADER_START: usize = ID_BYTES + u32::BYTES;
/// Items that a scan reads at a time: 70 KiB of rows.
const SCAN_ITEMS: u32 = 1024;

/// An order of a table's transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    /// The open transactions by publication time and id.
    Time,
    /// All transactions by register, publication time and id.
    Register,
}

impl Order {
    /// The section that lists the slots in this order.
    fn slots(self) -> Section {
        if self == Self::Time { Section::ByTime } else { Section::ByRegister }
    }
}

/// What a table records about its segment besides the entries.
#[derive(Default)]
pub(crate) struct SegmentFacts {
    /// The length of the segment's file.
    pub(crate) bytes: u64,
    pub(crate) is_damaged: bool,
    /// For each certificate or shared part of a signature whose first copy in the segment is damaged: that
    /// copy's offset, and the offset of an intact copy.
    pub(crate) substitutes: BTreeMap<u32, u32>,
}

pub(crate) struct Table {
    pages: Pages,
    pub(crate) header: TableHeader,
    sections_start: usize,
    pub(crate) positions: RoaringTreemap,
}

impl Table {
    pub(crate) fn build(entries: &Entries, facts: SegmentFacts) -> Self {
        let SegmentFacts { bytes, is_damaged, substitutes } = facts;
        let header = TableHeader { segment_bytes: bytes, is_damaged, substitutes, ..TableHeader::default() };
        let table = Self::from_pages(Pages::new(table_builder::build(entries, header)));
        table.ok().flatten().expect("a table that was just built can be read")
    }

    pub(crate) fn open(folder: &Arc<Folder>, name: FileName) -> Result<Self, StoreError> {
        Self::from_pages(Pages::open(folder, name)?)?.ok_or_else(|| {
            let path = folder.path().join(name.with_extension(TABLE));
            StoreError::damaged(Suspect::Segment(name.number), &path, "its header cannot be read")
        })
    }

    /// Returns `None` if the header is malformed.
    fn from_pages(pages: Pages) -> Result<Option<Self>, StoreError> {
        let header_bytes = u32::read(&pages.read(ID_BYTES..HEADER_START)?);
        let sections_start = HEADER_START + header_bytes as usize;
        let header = TableHeader::decode(&pages.read(HEADER_START..sections_start)?[..]).ok();
        let header = header.filter(|header| {
            header.section_ends.len() == SECTIONS && header.open.len() == Fingerprint::BYTES
        });
        Ok(header.map(|mut header| {
            let positions = std::mem::take(&mut header.positions).decode_positions();
            Self { pages, header, sections_start, positions }
        }))
    }

    /// Writes the table of a segment, and returns one that reads the file.
    pub(crate) fn write(&self, folder: &Arc<Folder>, name: FileName) -> Result<Self, StoreError> {
        let pages = self.pages.write(folder, name, self.content_bytes())?;
        let header = self.header.clone();
        let positions = self.positions.clone();
        Ok(Self { pages, header, sections_start: self.sections_start, positions })
    }

    pub(crate) fn is_written(&self) -> bool {
        matches!(self.pages, Pages::File(_))
    }

    /// Verifies the checksum of every page of this table, and returns whether `other` has the same content.
    pub(crate) fn verify_equal(&self, other: &Self) -> Result<bool, StoreError> {
        self.pages.read(0..self.content_bytes())?;
        Ok(self.pages.id() == other.pages.id())
    }

    pub(crate) fn totals(&self) -> Totals {
        let TableHeader { open, open_bytes, private_bytes, .. } = &self.header;
        Totals { open: Fingerprint::read(open), open_bytes: *open_bytes, private_bytes: *private_bytes }
    }

    pub(crate) fn times(&self) -> Times {
        Times {
            oldest: WallTime::from_unix_ms(self.header.oldest_unix_ms),
            oldest_open: WallTime::from_unix_ms(self.header.oldest_open_unix_ms),
            newest: WallTime::from_unix_ms(self.header.newest_unix_ms),
        }
    }

    /// The length of the whole table, which ends with its last section.
    fn content_bytes(&self) -> usize {
        self.section(Section::Certificates).end
    }

    fn section(&self, section: Section) -> Range<usize> {
        let end_of = |index: usize| self.sections_start + self.header.section_ends[index] as usize;
        let index = section as usize;
        let start = index.checked_sub(1).map_or(self.sections_start, end_of);
        start..end_of(index)
    }

    fn count<T: Item>(&self, section: Section) -> u32 {
        (self.section(section).len() / T::BYTES) as u32
    }

    fn item<T: Item>(&self, section: Section, index: u32) -> Result<T, StoreError> {
        let start = self.section(section).start + index as usize * T::BYTES;
        Ok(T::read(&self.pages.read(start..start + T::BYTES)?))
    }

    fn items<T: Item>(&self, section: Section, indices: Range<u32>) -> Result<Vec<T>, StoreError> {
        let at = |index: u32| self.section(section).start + index as usize * T::BYTES;
        Ok(self.pages.read(at(indices.start)..at(indices.end))?.chunks_exact(T::BYTES).map(T::read).collect())
    }

    fn all<T: Item>(&self, section: Section) -> Result<Vec<T>, StoreError> {
        self.items(section, 0..self.count::<T>(section))
    }

    pub(crate) fn keys(&self) -> Result<Vec<IdempotencyKey>, StoreError> {
        self.all(Section::Keys)
    }

    pub(crate) fn key_count(&self) -> u64 {
        self.count::<IdempotencyKey>(Section::Keys).into()
    }

    /// A hash of each certificate in the segment.
    pub(crate) fn certificates(&self) -> Result<Vec<u64>, StoreError> {
        self.all(Section::Certificates)
    }

    /// The ranges of sequence numbers of the open transactions. Empty unless `header.has_runs` is set.
    pub(crate) fn sequence_runs(&self) -> Result<Vec<SequenceRun>, StoreError> {
        self.all(Section::Runs)
    }
}

impl Table {
    pub(crate) fn row(&self, slot: u32) -> Result<TableRow, StoreError> {
        self.item(Section::Rows, slot)
    }

    /// The slots of the positions `from..=to`.
    pub(crate) fn slots(&self, from: u64, to: u64) -> Range<u32> {
        // The bitmap's own `rank` counts the positions up to and including its argument.
        let start = from.checked_sub(1).map_or(0, |before| self.positions.rank(before));
        let end = self.positions.rank(to);
        start as u32..end as u32
    }

    /// Divides slots into the ranges that a scan reads at a time.
    pub(crate) fn scan_steps(slots: Range<u32>) -> impl DoubleEndedIterator<Item = Range<u32>> {
        slots.clone().step_by(SCAN_ITEMS as usize).map(move |start| start..slots.end.min(start + SCAN_ITEMS))
    }

    pub(crate) fn rows(&self, slots: Range<u32>) -> Result<Vec<TableRow>, StoreError> {
        self.items(Section::Rows, slots)
    }

    /// Calls `visit` for the rows of the positions `from..=to`.
    pub(crate) fn scan(&self, from: u64, to: u64, mut visit: impl FnMut(Row, u32)) -> Result<(), StoreError> {
        for slots in Self::scan_steps(self.slots(from, to)) {
            self.rows(slots)?.into_iter().for_each(|TableRow { row, label }| visit(row, label));
        }
        Ok(())
    }
}

impl Table {
    pub(crate) fn ranks(&self, order: Order) -> Range<u32> {
        0..self.count::<u32>(order.slots())
    }

    pub(crate) fn slots_in(&self, order: Order, ranks: Range<u32>) -> Result<Vec<u32>, StoreError> {
        self.items(order.slots(), ranks)
    }

    pub(crate) fn row_at(&self, order: Order, rank: u32) -> Result<TableRow, StoreError> {
        self.row(self.item(order.slots(), rank)?)
    }

    /// The first rank in `ranks` whose key is at least `key`, or `ranks.end` if there is none. The ranks must
    /// be sorted by key, so in [`Order::Register`] they must belong to one register.
    pub(crate) fn rank_of(&self, order: Order, ranks: Range<u32>, key: SyncKey) -> Result<u32, StoreError> {
        let is_below = |rank| Ok(self.row_at(order, rank)?.row.key < key);
        // Most segments lie wholly on one side of a key.
        if ranks.is_empty() || !is_below(ranks.start)? {
            return Ok(ranks.start);
        }
        if is_below(ranks.end - 1)? { Ok(ranks.end) } else { partition_point(ranks, is_below) }
    }

    /// The stored fingerprint of the first `intervals` times [`SUM_INTERVAL`] ranks.
    pub(crate) fn sum(&self, order: Order, intervals: u32) -> Result<Fingerprint, StoreError> {
        assert!(intervals * SUM_INTERVAL <= self.ranks(order).end);
        self.item(if order == Order::Time { Section::TimeSums } else { Section::RegisterSums }, intervals)
    }
}

impl Table {
    pub(crate) fn label_count(&self) -> u32 {
        self.count::<LabelRow>(Section::Labels)
    }

    pub(crate) fn label_row(&self, index: u32) -> Result<LabelRow, StoreError> {
        self.item(Section::Labels, index)
    }

    pub(crate) fn label_rows(&self, indices: Range<u32>) -> Result<Vec<LabelRow>, StoreError> {
        self.items(Section::Labels, indices)
    }

    pub(crate) fn name_of(&self, label: &LabelRow) -> Result<String, StoreError> {
        let start = self.section(Section::Names).start;
        let name = self.pages.read(start + label.name.start as usize..start + label.name.end as usize)?;
        Ok(String::from_utf8_lossy(&name).into_owned())
    }

    pub(crate) fn label(&self, index: u32) -> Result<Label, StoreError> {
        let row = self.label_row(index)?;
        Ok(Label {
            name: self.name_of(&row)?,
            register: row.register,
            origin: row.origin,
            incarnation: row.incarnation,
        })
    }

    /// Finds by binary search the first label at or after `from` whose register satisfies `is_reached`.
    fn first_label_where(
        &self,
        from: u32,
        is_reached: impl Fn(RegisterKey) -> bool,
    ) -> Result<u32, StoreError> {
        let is_before = |index| Ok(!is_reached(self.label_row(index)?.register));
        partition_point(from..self.label_count(), is_before)
    }

    /// The indices of a register's labels.
    pub(crate) fn labels_of(&self, register: RegisterKey) -> Result<Range<u32>, StoreError> {
        let first = self.first_label_where(0, |other| other >= register)?;
        Ok(first..self.first_label_where(first, |other| other > register)?)
    }

    /// The indices of the labels of all private registers. They come after the open ones.
    pub(crate) fn private_labels(&self) -> Result<Range<u32>, StoreError> {
        let count = self.label_count();
        let first = if self.header.private_bytes == 0 {
            count
        } else {
            self.first_label_where(0, |other| other.is_private)?
        };
        Ok(first..count)
    }

    /// The ranks in [`Order::Register`] of the register that has these labels.
    pub(crate) fn ranks_of(labels: &[LabelRow]) -> Range<u32> {
        let end = labels.last().map_or(0, |last| last.preceding + last.fingerprint.count as u32);
        labels.first().map_or(0, |first| first.preceding)..end
    }
}

/// The first index for which `is_before` is false.
fn partition_point(
    mut indices: Range<u32>,
    is_before: impl Fn(u32) -> Result<bool, StoreError>,
) -> Result<u32, StoreError> {
    while !indices.is_empty() {
        let middle = indices.start.midpoint(indices.end);
        if is_before(middle)? {
            indices.start = middle + 1;
        } else {
            indices.end = middle;
        }
    }
    Ok(indices.start)
}
