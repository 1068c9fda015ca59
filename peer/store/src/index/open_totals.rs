//! The totals (count, bytes, last publication) of each open register over all segments of the log.
//!
//! The totals are counted from the index when a reader first asks for them, so that they do not slow down a
//! start. From then on, the store's writer updates them with each added or removed transaction.

use std::sync::Arc;

use foldhash::HashMap;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::WallTime;

use super::entry::{Entry, Row};
use super::part::Part;
use super::table::Table;
use super::view::View;
use crate::error::StoreError;

/// The most open registers that are listed; they take about 10 MB. A limit is needed because any publisher
/// can invent registers. Further ones are left out.
pub const OPEN_REGISTERS_MAX: usize = 100_000;
/// The most changes that are queued while a count runs; they take 23 MB. With more, the count is discarded
/// and the next reader counts again (guess: seconds of the highest load).
const PENDING_CHANGES_MAX: usize = 262_144;

/// What the store holds of one open register.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OpenTotal {
    pub transactions: u64,
    /// The size of the transactions, as `retention.bytes` counts it.
    pub bytes: u64,
    /// The latest publication time. Removals do not lower it. That rarely matters: retention removes a
    /// register's newest transaction last, unless an older one waits in the outbox.
    pub last_published: WallTime,
}

impl OpenTotal {
    fn of_row(row: &Row) -> Self {
        Self { transactions: 1, bytes: row.bytes.into(), last_published: row.key.published }
    }

    fn merge(&mut self, other: Self) {
        self.transactions += other.transactions;
        self.bytes += other.bytes;
        self.last_published = self.last_published.max(other.last_published);
    }
}

/// The open registers of which the store holds a transaction.
#[derive(Debug, Clone)]
pub struct OpenRegisterList {
    /// The name and total of each register, in no particular order.
    pub registers: Vec<(Arc<str>, OpenTotal)>,
    /// Registers beyond [`OPEN_REGISTERS_MAX`] were left out. The totals of the listed ones are still exact.
    pub is_incomplete: bool,
}

#[derive(Clone, Copy)]
pub(crate) enum EntryChange {
    Added,
    Removed,
}

#[derive(Default)]
pub(crate) struct OpenTotals {
    registers: HashMap<RegisterId, (Arc<str>, OpenTotal)>,
    is_incomplete: bool,
}

impl OpenTotals {
    pub(crate) fn count(view: &View) -> Result<Self, StoreError> {
        let mut totals = Self::default();
        for part in view.open_parts() {
            totals.add_part(part)?;
        }
        Ok(totals)
    }

    fn add_part(&mut self, part: &Part) -> Result<(), StoreError> {
        let table = part.table();
        let mut by_label = vec![OpenTotal::default(); table.label_count() as usize];
        part.scan_kept(|row, label| by_label[label as usize].merge(OpenTotal::of_row(&row)))?;
        // The labels of open registers come before those of private ones. Read them in batches.
        for indices in Table::scan_steps(0..table.private_labels()?.start) {
            for (index, label) in indices.clone().zip(table.label_rows(indices)?) {
                let added = by_label[index as usize];
                if let Some((_, total)) = self.registers.get_mut(&label.register.id) {
                    total.merge(added);
                } else if added.transactions > 0 {
                    self.insert(label.register.id, &table.name_of(&label)?, added);
                }
            }
        }
        Ok(())
    }

    /// Adds a register unless the list is full. Once any register has been left out, none is added any more,
    /// because its earlier transactions might be missing from its total.
    fn insert(&mut self, register: RegisterId, name: &str, total: OpenTotal) {
        self.is_incomplete |= self.registers.len() >= OPEN_REGISTERS_MAX;
        if !self.is_incomplete {
            self.registers.insert(register, (name.into(), total));
        }
    }

    fn apply(&mut self, Entry { row, label }: &Entry, change: EntryChange) {
        let register = label.register.id;
        match (change, self.registers.get_mut(&register)) {
            (EntryChange::Added, Some((_, total))) => total.merge(OpenTotal::of_row(row)),
            (EntryChange::Added, None) => self.insert(register, &label.name, OpenTotal::of_row(row)),
            (EntryChange::Removed, Some((_, total))) if total.transactions > 1 => {
                total.transactions -= 1;
                total.bytes = total.bytes.saturating_sub(row.bytes.into());
            }
            // The register has lost its last transaction, or was never listed.
            (EntryChange::Removed, _) => drop(self.registers.remove(&register)),
        }
    }

    /// Whether retention has made room for many of the registers that were left out.
    fn needs_recount(&self) -> bool {
        self.is_incomplete && self.registers.len() < OPEN_REGISTERS_MAX / 2
    }

    pub(crate) fn list(&self) -> OpenRegisterList {
        OpenRegisterList {
            registers: self.registers.values().cloned().collect(),
            is_incomplete: self.is_incomplete,
        }
    }
}

pub(crate) enum OpenTotalsCache {
    /// No reader has asked yet, or the last count was discarded.
    Empty,
    /// A reader is counting a snapshot of the index without a lock. These changes have happened since the
    /// snapshot, and are applied when the count ends.
    Counting(Vec<(Entry, EntryChange)>),
    Current(OpenTotals),
}

impl OpenTotalsCache {
    pub(crate) fn apply(&mut self, entry: &Entry, change: EntryChange) {
        match self {
            Self::Empty => {}
            Self::Counting(pending) if pending.len() < PENDING_CHANGES_MAX => {
                pending.push((entry.clone(), change));
            }
            Self::Counting(_) => *self = Self::Empty,
            Self::Current(totals) => totals.apply(entry, change),
        }
    }

    /// Returns `None` if the caller has to count the totals first.
    pub(crate) fn list(&self) -> Option<OpenRegisterList> {
        match self {
            Self::Current(totals) if !totals.needs_recount() => Some(totals.list()),
            _ => None,
        }
    }

    /// Keeps the result of a count, unless the cache was emptied meanwhile. Only one count may run at a time.
    pub(crate) fn finish_count(&mut self, mut totals: OpenTotals) {
        let Self::Counting(pending) = &*self else { return };
        for (entry, change) in pending {
            totals.apply(entry, *change);
        }
        *self = Self::Current(totals);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registers_beyond_the_limit_are_left_out_until_a_recount_has_room_for_them() {
        let mut totals = OpenTotals::default();
        let id = |number: usize| RegisterId((number as u128).to_le_bytes());
        for number in 0..=OPEN_REGISTERS_MAX {
            totals.insert(id(number), "", OpenTotal::default());
        }
        assert_eq!(totals.registers.len(), OPEN_REGISTERS_MAX);
        assert!(totals.is_incomplete && !totals.needs_recount());
        totals.registers.clear();
        totals.insert(id(OPEN_REGISTERS_MAX), "", OpenTotal::default());
        assert!(totals.registers.is_empty() && totals.needs_recount());
    }
}
