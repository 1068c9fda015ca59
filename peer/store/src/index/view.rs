//! A `View` is the whole index of the log: the list of its [`Part`]s, each of which covers one segment or a
//! stretch of the open segment. This file has the changes to that list, and the queries over several parts.
//!
//! A reader clones the view, which is cheap, and then needs no lock, because the writer copies whatever a
//! reader shares before changing it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use roaring::RoaringTreemap;
use sorcha_peer_core::register::{RegisterId, RegisterUpdate, TransactionNumber};
use sorcha_peer_core::types::{PeerId, WallTime};

use super::entry::{Entries, Entry, RegisterKey};
use super::part::{LabelReader, Part};
use super::table::{Order, Table};
use super::table_format::{LabelRow, Times, Totals};
use crate::error::StoreError;
use crate::log::name::FileName;
use crate::log::record::{Transaction, Visibility};
use crate::log::segment::{Extent, Segment};

/// Records that are at most this far apart are read with one call (guess: reading the gap costs as much as
/// another call).
const READ_GAP_BYTES_MAX: u32 = 8 * 1024;
/// The most bytes that such a combined read covers.
const READ_BYTES_MAX: u32 = 1024 * 1024;

/// The positions of the transactions that some segments keep.
pub(crate) struct KeptPositions {
    pub(crate) held: RoaringTreemap,
    pub(crate) set_aside: RoaringTreemap,
}

impl KeptPositions {
    pub(crate) fn into_all(self) -> RoaringTreemap {
        self.held | self.set_aside
    }
}

/// The transactions that a register's new declarations affect, each list sorted by position.
#[derive(Default)]
pub(crate) struct AffectedEntries {
    /// Held transactions that are no longer allowed.
    pub(crate) invalid: Vec<Entry>,
    /// Set-aside transactions that are allowed again.
    pub(crate) valid: Vec<Entry>,
}

#[derive(Clone, Default)]
pub(crate) struct View(Arc<Vec<Arc<Part>>>);

impl View {
    pub(crate) fn new(parts: Vec<Part>) -> Self {
        Self(Arc::new(parts.into_iter().map(Arc::new).collect()))
    }

    fn part_mut(&mut self, index: usize) -> &mut Part {
        Arc::make_mut(&mut Arc::make_mut(&mut self.0)[index])
    }

    /// The part that takes the next records of the open segment. Starts a new part if the last one belongs to
    /// another segment, or already has `entries_max` transactions or keys.
    fn last_part(&mut self, segment: &Arc<Segment>, entries_max: usize) -> &mut Part {
        let has_room = |entries: &Entries| entries.transactions.len().max(entries.keys.len()) < entries_max;
        let can_append =
            |last: &Arc<Part>| last.segment.name == segment.name && last.entries().is_some_and(has_room);
        if !self.0.last().is_some_and(can_append) {
            Arc::make_mut(&mut self.0).push(Arc::new(Part::empty(Arc::clone(segment))));
        }
        self.part_mut(self.0.len() - 1)
    }

    pub(crate) fn append(
        &mut self,
        segment: &Arc<Segment>,
        entries_max: usize,
        entry: Entry,
        visibility: Visibility,
    ) {
        self.last_part(segment, entries_max).append(entry, visibility);
    }

    /// The entries of the last part, to which the caller adds what is not a transaction, such as idempotency
    /// keys.
    pub(crate) fn last_entries(&mut self, segment: &Arc<Segment>, entries_max: usize) -> &mut Entries {
        self.last_part(segment, entries_max).entries_mut()
    }

    /// Removes a transaction. Returns the visibility that it had, or `None` if it is not in the store.
    pub(crate) fn remove(&mut self, entry: &Entry) -> Option<Visibility> {
        let index = self.index_of(entry.row.position)?;
        Some(self.part_mut(index).remove(entry))
    }

    pub(crate) fn set_aside(&mut self, entry: &Entry) -> bool {
        let Some(index) = self.index_of(entry.row.position) else { return false };
        self.part_mut(index).move_aside(entry.row.position)
    }

    /// Replaces the parts of `segments` with `new`. If those parts have changed since the view `expected` was
    /// taken, does nothing and returns `false`.
    pub(crate) fn replace(&mut self, expected: &Self, segments: &[FileName], new: Vec<Part>) -> bool {
        let old = expected.parts_of(segments);
        let current = self.parts_of(segments);
        if !old.map(Arc::as_ptr).eq(current.map(Arc::as_ptr)) {
            return false;
        }
        let parts = Arc::make_mut(&mut self.0);
        parts.retain(|part| !segments.contains(&part.segment.name));
        for part in new {
            let index = parts.partition_point(|other| other.segment.name < part.segment.name);
            parts.insert(index, Arc::new(part));
        }
        true
    }

    /// Sets a part's lower bound for the publication time of its open transactions. Does nothing if the part
    /// has changed since the caller got it.
    pub(crate) fn set_oldest_open(&mut self, part: &Arc<Part>, oldest: WallTime) {
        if let Some(index) = self.0.iter().position(|other| Arc::ptr_eq(other, part)) {
            self.part_mut(index).times.oldest_open = oldest;
        }
    }
}

impl View {
    pub(crate) fn parts(&self) -> &[Arc<Part>] {
        &self.0
    }

    pub(crate) fn parts_of<'a>(&'a self, segments: &'a [FileName]) -> impl Iterator<Item = &'a Arc<Part>> {
        self.0.iter().filter(|part| segments.contains(&part.segment.name))
    }

    pub(crate) fn kept_in(&self, segments: &[FileName]) -> KeptPositions {
        let mut held = RoaringTreemap::new();
        let mut set_aside = RoaringTreemap::new();
        for part in self.parts_of(segments) {
            held |= &part.held;
            set_aside |= &part.set_aside;
        }
        KeptPositions { held, set_aside }
    }

    /// The index of the part that keeps a position. Searches from both ends in turn, because most reads are
    /// of the newest parts, and retention removes from the oldest.
    fn index_of(&self, position: u64) -> Option<usize> {
        let count = self.0.len();
        let mut indices = (0..count).map(|step| if step % 2 == 0 { count - 1 - step / 2 } else { step / 2 });
        indices.find(|index| self.0[*index].keeps(position))
    }

    /// The part with the transaction at a position, which may be set aside.
    pub(crate) fn part_at(&self, position: u64) -> Option<&Part> {
        Some(&self.0[self.index_of(position)?])
    }

    pub(crate) fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        self.0.iter().for_each(|part| totals.merge(&part.totals));
        totals
    }

    /// The parts that have transactions of open registers. They need not belong to the open segment.
    pub(crate) fn open_parts(&self) -> impl Iterator<Item = &Arc<Part>> {
        self.0.iter().filter(|part| part.totals.open.count > 0)
    }

    /// The publication time of the oldest transaction in an open register.
    pub(crate) fn oldest_open(&self) -> Option<WallTime> {
        self.open_parts().map(|part| part.times.oldest_open).min()
    }

    /// Reads the transactions at ascending positions. Skips positions that have none.
    pub(crate) fn read(&self, positions: &[u64]) -> Result<Vec<Transaction>, StoreError> {
        self.read_with(positions, |segment, extent, frame| Transaction::decode(segment, extent, &frame))
    }

    /// Like [`Self::read`], but passes the frame of each transaction to `decode`, which must verify it.
    pub(crate) fn read_with<T>(
        &self,
        positions: &[u64],
        decode: impl Fn(&Arc<Segment>, Extent, Bytes) -> Result<T, StoreError>,
    ) -> Result<Vec<T>, StoreError> {
        let mut located: Vec<(&Arc<Segment>, Extent)> = Vec::new();
        let mut last: Option<&Part> = None;
        for position in positions {
            last = last.filter(|part| part.keeps(*position)).or_else(|| self.part_at(*position));
            if let Some(part) = last {
                located.push((&part.segment, part.row(*position)?.extent));
            }
        }
        let mut transactions = Vec::with_capacity(located.len());
        // Read each series of records that lie near each other with one call.
        let mut rest = &located[..];
        while let Some((segment, first)) = rest.first() {
            let (near, later) = rest.split_at(count_near(rest));
            let (_, last) = near[near.len() - 1];
            let bytes = segment.read(first.offset.into(), (last.end() - first.offset) as usize);
            for (_, extent) in near {
                let start = (extent.offset - first.offset) as usize;
                let frame = match &bytes {
                    Ok(bytes) => bytes.slice(start..start + extent.bytes as usize),
                    // The combined read failed, but the unreadable page may lie between the records. Try this
                    // record alone.
                    Err(_) => segment.read(extent.offset.into(), extent.bytes as usize)?,
                };
                transactions.push(decode(segment, *extent, frame)?);
            }
            rest = later;
        }
        Ok(transactions)
    }

    /// The first `limit` entries of a set of positions, by publication time and id.
    pub(crate) fn oldest_among(
        &self,
        positions: &RoaringTreemap,
        limit: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        let mut parts: Vec<&Arc<Part>> =
            self.0.iter().filter(|part| positions.range_cardinality(part.first..=part.last) > 0).collect();
        parts.sort_by_key(|part| part.times.oldest);
        let mut oldest: Vec<Entry> = Vec::new();
        for part in parts {
            // Once the list is full, a part that begins after its last entry cannot change it.
            if oldest.len() == limit
                && oldest.last().is_none_or(|last| last.row.key.published < part.times.oldest)
            {
                break;
            }
            let wanted = (&part.held | &part.set_aside) & positions;
            oldest.extend(part.entries_among(&wanted)?);
            oldest.sort_by_key(|entry| entry.row.key);
            oldest.truncate(limit);
        }
        Ok(oldest)
    }

    /// The highest number of each origin among the held transactions of a private register.
    pub(crate) fn highest_numbers(
        &self,
        register: RegisterId,
    ) -> Result<BTreeMap<PeerId, TransactionNumber>, StoreError> {
        let mut highest: BTreeMap<PeerId, TransactionNumber> = BTreeMap::new();
        let mut raise = |origin, number: TransactionNumber| {
            let known = highest.entry(origin).or_default();
            *known = number.max(*known);
        };
        for part in self.parts() {
            let labels = part.labels_of(RegisterKey::private(register))?;
            if part.is_whole() {
                for label in &labels {
                    raise(label.origin, highest_number(label));
                }
            } else {
                let held = read_register(part, &labels, |position| part.held.contains(position))?;
                for entry in held {
                    raise(entry.label.origin, entry.number());
                }
            }
        }
        Ok(highest)
    }

    /// Finds the transactions that a register's new declarations affect.
    pub(crate) fn changed_by(&self, update: &RegisterUpdate) -> Result<AffectedEntries, StoreError> {
        let mut invalid = Vec::new();
        let mut valid = Vec::new();
        for part in self.parts() {
            let labels = part.labels_of(RegisterKey::private(update.id))?;
            // Skip the rows if the part has nothing to restore, and even its highest numbers are allowed.
            if part.set_aside.is_empty()
                && labels.iter().all(|label| update.allows(&label.origin, highest_number(label)))
            {
                continue;
            }
            for entry in read_register(part, &labels, |position| part.keeps(position))? {
                let is_held = part.held.contains(entry.row.position);
                let is_allowed = update.allows(&entry.label.origin, entry.number());
                if is_held && !is_allowed {
                    invalid.push(entry);
                } else if !is_held && is_allowed {
                    valid.push(entry);
                }
            }
        }
        invalid.sort_by_key(|entry| entry.row.position);
        valid.sort_by_key(|entry| entry.row.position);
        Ok(AffectedEntries { invalid, valid })
    }

    /// All transactions of a private register, also those that are set aside.
    pub(crate) fn entries_of_private(&self, register: RegisterId) -> Result<Vec<Entry>, StoreError> {
        let mut entries = Vec::new();
        for part in self.parts() {
            let labels = part.labels_of(RegisterKey::private(register))?;
            entries.extend(read_register(part, &labels, |position| part.keeps(position))?);
        }
        Ok(entries)
    }

    /// Finds the private registers that have a held transaction which their saved declarations do not allow.
    pub(crate) fn find_invalid(
        &self,
        saved: &BTreeMap<RegisterId, RegisterUpdate>,
    ) -> Result<BTreeSet<RegisterId>, StoreError> {
        let mut found = BTreeSet::new();
        for part in self.parts().iter().filter(|part| part.totals.private_bytes > 0) {
            let labels = part.table().label_rows(part.table().private_labels()?)?;
            for labels in labels.chunk_by(|one, next| one.register == next.register) {
                let Some(update) = saved.get(&labels[0].register.id) else { continue };
                // If each label's highest number is allowed, all are. Otherwise check the held entries,
                // because that number may belong to a transaction that was set aside or removed.
                if labels.iter().any(|label| !update.allows(&label.origin, highest_number(label))) {
                    let held = read_register(part, labels, |position| part.held.contains(position))?;
                    let is_invalid = |entry: &Entry| !update.allows(&entry.label.origin, entry.number());
                    found.extend(held.iter().any(is_invalid).then_some(update.id));
                }
            }
        }
        Ok(found)
    }

    /// A removal leaves a part's `times.oldest_open` unchanged, so that bound may be too early. Returns each
    /// such part with the exact time. Checks only parts whose bound is at most `removed_until`.
    pub(crate) fn find_oldest_open(
        &self,
        removed_until: WallTime,
    ) -> Result<Vec<(Arc<Part>, WallTime)>, StoreError> {
        let mut found = Vec::new();
        // A part in memory may have changed even if all its rows are held: when a transaction is published
        // again with a later date, its entry is replaced in place.
        let may_have_changed = |part: &Part| !part.is_whole() || part.entries().is_some();
        for part in
            self.open_parts().filter(|part| part.times.oldest_open <= removed_until && may_have_changed(part))
        {
            let first =
                part.next_row(Order::Time, &mut part.open_ranks()?, |position| part.held.contains(position))?;
            let oldest = first.map_or(Times::NEVER, |first| first.row.key.published);
            if oldest > part.times.oldest_open {
                found.push((Arc::clone(part), oldest));
            }
        }
        Ok(found)
    }
}

/// The entries of a private register that a part keeps, highest position first. `is_wanted` does not filter
/// them. It only lets the read skip a part that has nothing set aside and no transaction of a wanted origin.
pub(crate) fn read_newest_first(
    part: &Part,
    register: RegisterId,
    is_wanted: impl Fn(&PeerId) -> bool,
) -> Result<Vec<Entry>, StoreError> {
    let labels = part.labels_of(RegisterKey::private(register))?;
    if part.set_aside.is_empty() && !labels.iter().any(|label| is_wanted(&label.origin)) {
        return Ok(Vec::new());
    }
    let mut entries = read_register(part, &labels, |position| part.keeps(position))?;
    entries.sort_by_key(|entry| std::cmp::Reverse(entry.row.position));
    Ok(entries)
}

/// How many of these records, from the first on, lie near enough to each other to be read with one call.
/// `records` must not be empty.
fn count_near(records: &[(&Arc<Segment>, Extent)]) -> usize {
    let (segment, first) = records[0];
    let is_near = |pair: &&[(&Arc<Segment>, Extent)]| {
        let (_, previous) = pair[0];
        let (next_segment, next) = pair[1];
        next_segment.name == segment.name
            && next.offset.checked_sub(previous.end()).is_some_and(|gap| gap <= READ_GAP_BYTES_MAX)
            && next.end() - first.offset <= READ_BYTES_MAX
    };
    1 + records.windows(2).take_while(is_near).count()
}

fn highest_number(label: &LabelRow) -> TransactionNumber {
    TransactionNumber { incarnation: label.incarnation, sequence: label.highest_sequence }
}

/// Reads the entries of the register that has these labels, and returns those whose position `is_wanted`.
fn read_register(
    part: &Part,
    labels: &[LabelRow],
    is_wanted: impl Fn(u64) -> bool,
) -> Result<Vec<Entry>, StoreError> {
    let mut ranks = Table::ranks_of(labels);
    let mut reader = LabelReader::default();
    let mut entries = Vec::new();
    while let Some(found) = part.next_row(Order::Register, &mut ranks, &is_wanted)? {
        entries.push(reader.entry(part.table(), found)?);
    }
    Ok(entries)
}
