//! One part of the index. It has a row for each transaction that was written to a segment, or to a stretch of
//! it: in memory for the open segment, and in a table for a sealed one. A removal leaves the row, so the part
//! also has the positions that the store still keeps, in `held` and `set_aside`.
//!
//! Each position is kept by at most one part, the one with its current record. A part that a reader shares is
//! copied before it is changed.
//!
//! Reconciliation asks a part for the fingerprint of a range of ranks. To answer without reading every row,
//! the part subtracts two *running sums*: stored fingerprints of all rows before a given rank.

use std::collections::HashMap;
use std::collections::hash_map::Entry as MapEntry;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use roaring::RoaringTreemap;
use sorcha_peer_core::envelope::SyncKey;
use sorcha_peer_core::message::Fingerprint;
use sorcha_peer_core::types::{TxId, WallTime};

use super::entry::{Entries, Entry, Label, RegisterKey, Row};
use super::table::{Order, SegmentFacts, Table};
use super::table_format::{LabelRow, SUM_INTERVAL, TableRow, Times, Totals};
use crate::error::StoreError;
use crate::log::record::Visibility;
use crate::log::segment::Segment;

/// The entries of a part of the open segment. Their table is built when a query first needs them sorted.
#[derive(Default)]
struct MemoryRows {
    entries: Entries,
    table: OnceLock<Table>,
}

impl Clone for MemoryRows {
    // The table is not copied: a part is cloned only to be changed, which makes the table stale.
    fn clone(&self) -> Self {
        Self { entries: self.entries.clone(), table: OnceLock::new() }
    }
}

#[derive(Clone)]
enum Rows {
    Memory(Arc<MemoryRows>),
    Sealed(Arc<Table>),
}

#[derive(Clone)]
pub(crate) struct Part {
    pub(crate) segment: Arc<Segment>,
    rows: Rows,
    pub(crate) held: RoaringTreemap,
    pub(crate) set_aside: RoaringTreemap,
    /// The totals of the transactions that are held or set aside.
    pub(crate) totals: Totals,
    /// Bounds of the publication times. Removals do not narrow them, except for `oldest_open`.
    pub(crate) times: Times,
    /// The lowest position among the rows, including those of removed transactions.
    pub(crate) first: u64,
    /// The highest position among the rows, including those of removed transactions.
    pub(crate) last: u64,
    /// For each [`Order`], the fingerprint of the held rows before every `SUM_INTERVAL`th rank, computed on
    /// demand. The table's own sums cover all rows, so they are wrong once a transaction has been removed or
    /// set aside.
    held_sums: [OnceLock<Arc<[Fingerprint]>>; 2],
}

/// The lowest key of a publication time.
pub(crate) fn first_key_at(published: WallTime) -> SyncKey {
    SyncKey { published, id: TxId::default() }
}

impl Part {
    pub(super) fn empty(segment: Arc<Segment>) -> Self {
        Self {
            segment,
            rows: Rows::Memory(Arc::default()),
            held: RoaringTreemap::new(),
            set_aside: RoaringTreemap::new(),
            totals: Totals::default(),
            times: Times::EMPTY,
            first: u64::MAX,
            last: 0,
            held_sums: Default::default(),
        }
    }

    /// The part for the open segment, from the entries that a start has scanned. `held` and `set_aside` are
    /// the positions that no part has claimed yet; this part takes its own out of them.
    pub(crate) fn open(
        segment: Arc<Segment>,
        entries: Entries,
        held: &mut RoaringTreemap,
        set_aside: &mut RoaringTreemap,
    ) -> Self {
        let mut part = Self::empty(segment);
        for entry in &entries.transactions {
            part.extend_position_range(entry);
            if set_aside.remove(entry.row.position) {
                part.keep(entry, Visibility::SetAside);
            } else if held.remove(entry.row.position) {
                part.keep(entry, Visibility::Held);
            }
        }
        Self { rows: Rows::Memory(Arc::new(MemoryRows { entries, table: OnceLock::new() })), ..part }
    }

    /// The part for a sealed segment. `held` and `set_aside` are the positions that no part has claimed yet;
    /// this part takes its own out of them.
    pub(crate) fn sealed(
        segment: Arc<Segment>,
        table: &Arc<Table>,
        held: &mut RoaringTreemap,
        set_aside: &mut RoaringTreemap,
    ) -> Result<Self, StoreError> {
        let take = |from: &mut RoaringTreemap| {
            let mut taken = &table.positions & &*from;
            *from -= &taken;
            taken.optimize();
            taken
        };
        let mut part = Self {
            held: take(held),
            set_aside: take(set_aside),
            totals: table.totals(),
            times: table.times(),
            first: table.positions.min().unwrap_or(u64::MAX),
            last: table.positions.max().unwrap_or(0),
            rows: Rows::Sealed(Arc::clone(table)),
            ..Self::empty(segment)
        };
        // The table's totals and times include transactions that have been removed since.
        if !part.is_whole() {
            let mut totals = Totals::default();
            let mut times = Times::EMPTY;
            let private = table.private_labels()?;
            part.scan_kept(|row, label| {
                totals.add(&row, private.contains(&label));
                times.add(row.key.published, private.contains(&label));
            })?;
            part.totals = totals;
            part.times = times;
        }
        Ok(part)
    }

    fn extend_position_range(&mut self, Entry { row, .. }: &Entry) {
        self.first = self.first.min(row.position);
        self.last = self.last.max(row.position);
    }

    fn keep(&mut self, Entry { row, label }: &Entry, visibility: Visibility) {
        let positions = match visibility {
            Visibility::Held => &mut self.held,
            Visibility::SetAside => &mut self.set_aside,
        };
        positions.insert(row.position);
        self.totals.add(row, label.register.is_private);
        self.times.add(row.key.published, label.register.is_private);
    }

    /// The entries of a part in memory, for the caller to change. Discards the table and sums that were
    /// computed from them.
    pub(super) fn entries_mut(&mut self) -> &mut Entries {
        let Rows::Memory(rows) = &mut self.rows else { unreachable!("a sealed segment is not appended to") };
        let rows = Arc::make_mut(rows);
        rows.table = OnceLock::new();
        self.held_sums = Default::default();
        &mut rows.entries
    }

    pub(super) fn append(&mut self, entry: Entry, visibility: Visibility) {
        self.extend_position_range(&entry);
        self.keep(&entry, visibility);
        self.entries_mut().insert(entry);
    }

    /// Removes a transaction that this part [keeps](Self::keeps). Returns the visibility that it had.
    pub(super) fn remove(&mut self, Entry { row, label }: &Entry) -> Visibility {
        self.totals.remove(row, label.register.is_private);
        if self.totals.open.count == 0 {
            // Reset the bound, because a part of the open segment may get further open transactions.
            self.times.oldest_open = Times::NEVER;
        }
        self.held_sums = Default::default();
        if self.held.remove(row.position) {
            return Visibility::Held;
        }
        self.set_aside.remove(row.position);
        Visibility::SetAside
    }

    /// Sets a transaction aside. Returns whether it was held.
    pub(super) fn move_aside(&mut self, position: u64) -> bool {
        self.held_sums = Default::default();
        self.held.remove(position) && self.set_aside.insert(position)
    }

    /// Whether the current record of a position is here.
    pub(crate) fn keeps(&self, position: u64) -> bool {
        (self.first..=self.last).contains(&position)
            && (self.held.contains(position) || self.set_aside.contains(position))
    }

    /// Whether every row is held: no transaction of this part has been removed or set aside.
    pub(crate) fn is_whole(&self) -> bool {
        let row_count = match &self.rows {
            Rows::Memory(rows) => rows.entries.transactions.len() as u64,
            Rows::Sealed(table) => table.positions.len(),
        };
        self.held.len() == row_count
    }

    /// Returns `None` if the part is sealed.
    pub(crate) fn entries(&self) -> Option<&Entries> {
        if let Rows::Memory(rows) = &self.rows { Some(&rows.entries) } else { None }
    }

    /// The number of idempotency keys in this part, including expired ones.
    pub(crate) fn key_count(&self) -> u64 {
        self.entries().map_or_else(|| self.table().key_count(), |entries| entries.keys.len() as u64)
    }

    /// The part's table. For a part in memory, the first call after a change builds it.
    pub(crate) fn table(&self) -> &Table {
        match &self.rows {
            Rows::Memory(rows) => {
                rows.table.get_or_init(|| Table::build(&rows.entries, SegmentFacts::default()))
            }
            Rows::Sealed(table) => table,
        }
    }

    /// The row of a position that this part keeps.
    pub(crate) fn row(&self, position: u64) -> Result<Row, StoreError> {
        match &self.rows {
            Rows::Memory(rows) => Ok(memory_entry(rows, position).row),
            Rows::Sealed(table) => Ok(table.row(table.slots(position, position).start)?.row),
        }
    }

    /// The entry of a position that this part keeps.
    pub(crate) fn entry(&self, position: u64) -> Result<Entry, StoreError> {
        match &self.rows {
            Rows::Memory(rows) => Ok(memory_entry(rows, position).clone()),
            Rows::Sealed(table) => {
                let TableRow { row, label } = table.row(table.slots(position, position).start)?;
                Ok(Entry { row, label: Arc::new(table.label(label)?) })
            }
        }
    }

    /// The entries of positions that this part keeps.
    pub(crate) fn entries_among(&self, positions: &RoaringTreemap) -> Result<Vec<Entry>, StoreError> {
        let mut labels = LabelReader::default();
        let read = |position| match &self.rows {
            Rows::Memory(rows) => Ok(memory_entry(rows, position).clone()),
            Rows::Sealed(table) => labels.entry(table, table.row(table.slots(position, position).start)?),
        };
        positions.iter().map(read).collect()
    }

    /// Calls `visit` for each transaction that is held or set aside, with the index of its label.
    pub(crate) fn scan_kept(&self, mut visit: impl FnMut(Row, u32)) -> Result<(), StoreError> {
        let kept = &self.held | &self.set_aside;
        let (Some(first), Some(last)) = (kept.min(), kept.max()) else { return Ok(()) };
        self.table().scan(first, last, |row, label| {
            if kept.contains(row.position) {
                visit(row, label);
            }
        })
    }

    /// The labels of a register; empty if the part has none of its transactions.
    pub(crate) fn labels_of(&self, register: RegisterKey) -> Result<Vec<LabelRow>, StoreError> {
        let bytes = if register.is_private { self.totals.private_bytes } else { self.totals.open_bytes };
        if bytes == 0 {
            return Ok(Vec::new());
        }
        self.table().label_rows(self.table().labels_of(register)?)
    }

    /// The ranks of the open transactions in [`Order::Time`], without those before `times.oldest_open`, which
    /// have all been removed.
    pub(crate) fn open_ranks(&self) -> Result<Range<u32>, StoreError> {
        let table = self.table();
        let oldest = first_key_at(self.times.oldest_open);
        let ranks = table.ranks(Order::Time);
        Ok(if self.is_whole() {
            ranks
        } else {
            table.rank_of(Order::Time, ranks.clone(), oldest)?..ranks.end
        })
    }

    /// Finds the first row in `ranks` whose position `is_wanted`, and advances `ranks` past that row.
    pub(crate) fn next_row(
        &self,
        order: Order,
        ranks: &mut Range<u32>,
        is_wanted: impl Fn(u64) -> bool,
    ) -> Result<Option<TableRow>, StoreError> {
        for rank in ranks {
            let found = self.table().row_at(order, rank)?;
            if is_wanted(found.row.position) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The fingerprint of the held transactions among these ranks.
    pub(crate) fn fingerprint(&self, order: Order, ranks: Range<u32>) -> Result<Fingerprint, StoreError> {
        if ranks.len() <= SUM_INTERVAL as usize {
            return self.add_up(order, ranks);
        }
        let mut fingerprint = self.fingerprint_below(order, ranks.end)?;
        fingerprint.subtract(&self.fingerprint_below(order, ranks.start)?);
        Ok(fingerprint)
    }

    /// The fingerprint of the held transactions before `rank`: the nearest running sum plus the rows after
    /// it.
    fn fingerprint_below(&self, order: Order, rank: u32) -> Result<Fingerprint, StoreError> {
        let intervals = rank / SUM_INTERVAL;
        let mut fingerprint = if self.is_whole() {
            self.table().sum(order, intervals)?
        } else {
            self.held_sums(order)?[intervals as usize]
        };
        fingerprint.merge(&self.add_up(order, intervals * SUM_INTERVAL..rank)?);
        Ok(fingerprint)
    }

    /// Computes the fingerprint of the held transactions in `ranks` by reading every row.
    fn add_up(&self, order: Order, ranks: Range<u32>) -> Result<Fingerprint, StoreError> {
        let table = self.table();
        let mut fingerprint = Fingerprint::default();
        for slot in table.slots_in(order, ranks)? {
            let row = table.row(slot)?.row;
            if self.held.contains(row.position) {
                fingerprint.add(&row.key.id);
            }
        }
        Ok(fingerprint)
    }

    fn held_sums(&self, order: Order) -> Result<&[Fingerprint], StoreError> {
        let cell = &self.held_sums[order as usize];
        if let Some(sums) = cell.get() {
            return Ok(sums);
        }
        let table = self.table();
        // The id in each slot, or `None` if that transaction is not held.
        let mut ids = Vec::new();
        table.scan(0, u64::MAX, |row, _| ids.push(self.held.contains(row.position).then_some(row.key.id)))?;
        let mut sums = vec![Fingerprint::default()];
        let mut sum = Fingerprint::default();
        for slots in table.slots_in(order, table.ranks(order))?.as_chunks::<{ SUM_INTERVAL as usize }>().0 {
            slots.iter().filter_map(|slot| ids[*slot as usize]).for_each(|id| sum.add(&id));
            sums.push(sum);
        }
        Ok(cell.get_or_init(|| sums.into()))
    }
}

fn memory_entry(rows: &MemoryRows, position: u64) -> &Entry {
    &rows.entries.transactions[rows.entries.find(position).expect("a part has the rows that it keeps")]
}

/// Turns the rows of one table into entries, and reads each label once.
#[derive(Default)]
pub(crate) struct LabelReader(HashMap<u32, Arc<Label>>);

impl LabelReader {
    pub(crate) fn entry(
        &mut self,
        table: &Table,
        TableRow { row, label }: TableRow,
    ) -> Result<Entry, StoreError> {
        let label = match self.0.entry(label) {
            MapEntry::Occupied(known) => Arc::clone(known.get()),
            MapEntry::Vacant(unknown) => Arc::clone(unknown.insert(Arc::new(table.label(label)?))),
        };
        Ok(Entry { row, label })
    }
}
