//! Finds and counts the transactions that match a subscriber's filter, using only the index.
//!
//! A filter selects by origin and register, which are both in a transaction's label. In a table, many rows
//! share one label. The filter is therefore evaluated once for each label, and not for each row.
//!
//! The entries of the open segment, which are in memory, are matched one by one. That is quicker than sorting
//! them into a table.

use roaring::RoaringTreemap;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_cursors::delivery::{CursorState, Run, SkippedNumbers};
use sorcha_registers::wildcard::matches_any;

use super::entry::{Entry, RegisterKey};
use super::part::Part;
use super::skipped_runs::SkippedRuns;
use super::table::Table;
use super::table_format::{LabelRow, TableRow};
use super::view::View;
use crate::error::StoreError;
use crate::filter::CursorFilter;

/// A search matches all labels of a table in advance if there are at most this many. With more, it matches a
/// label only when it reads a row with that label, because each batch of a subscriber would repeat the work
/// (guess: as many as a scan reads rows at a time).
const LABELS_AT_ONCE_MAX: u32 = 1024;

/// The order in which a search goes through the positions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// The oldest first.
    Ascending,
    /// The newest first.
    Descending,
}

/// A filter whose names are resolved to registers.
pub(crate) struct Matcher<'a> {
    filter: &'a CursorFilter,
    /// The registers that the filter names exactly, without a pattern.
    named: Vec<RegisterKey>,
}

/// The transactions that a cursor has not acknowledged under its filter.
pub(crate) struct UnreadCounts {
    /// Those that the subscriber will get.
    pub(crate) waiting: u64,
    /// Those that the cursor has acknowledged under an earlier filter.
    pub(crate) passed_earlier: u64,
}

/// The labels of one table that match.
struct MatchingLabels {
    /// By the index of a label.
    is_match: Vec<bool>,
    /// The number of rows that have a matching label.
    rows: u64,
}

/// Caches a value for each label of one table. The value is computed when the first row with that label is
/// read.
struct LabelCache<'a, T> {
    table: &'a Table,
    /// By the index of a label.
    known: Vec<Option<T>>,
}

impl<'a, T: Copy> LabelCache<'a, T> {
    fn new(table: &'a Table) -> Self {
        Self { table, known: vec![None; table.label_count() as usize] }
    }

    fn get(
        &mut self,
        index: u32,
        compute: impl FnOnce(&LabelRow) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        match &mut self.known[index as usize] {
            Some(known) => Ok(*known),
            unknown => Ok(*unknown.insert(compute(&self.table.label_row(index)?)?)),
        }
    }
}

impl<'a> Matcher<'a> {
    /// Resolves each name to the private register that `private_id` finds for it, or else to the open
    /// register of that name.
    pub(crate) fn exact(filter: &'a CursorFilter, private_id: impl Fn(&str) -> Option<RegisterId>) -> Self {
        let resolve =
            |name: &String| private_id(name).map_or_else(|| open_register(name), RegisterKey::private);
        Self { filter, named: filter.registers.iter().map(resolve).collect() }
    }

    /// Resolves each name to both its private and its open register. Transactions that were stored under a
    /// name before a private register took that name then stay readable. Reads use this, and their caller
    /// filters the result again; counts use `exact`.
    pub(crate) fn wide(filter: &'a CursorFilter, private_id: impl Fn(&str) -> Option<RegisterId>) -> Self {
        let mut matcher = Self::exact(filter, private_id);
        matcher.named.extend(filter.registers.iter().map(|name| open_register(name)));
        matcher
    }

    /// Whether the filter only names registers exactly. The candidate labels can then be found by binary
    /// search.
    fn is_by_name(&self) -> bool {
        !self.filter.matches_all_registers() && self.filter.patterns.is_empty()
    }

    /// Whether a label with this origin and register matches. Returns `None` if the caller must still match
    /// the register's name against the patterns.
    fn matches_key(&self, origin: &PeerId, register: RegisterKey) -> Option<bool> {
        if !self.filter.matches_origin(origin) {
            return Some(false);
        }
        let is_match = self.filter.matches_all_registers() || self.named.contains(&register);
        (is_match || self.filter.patterns.is_empty()).then_some(is_match)
    }

    fn matches(&self, table: &Table, label: &LabelRow) -> Result<bool, StoreError> {
        match self.matches_key(&label.origin, label.register) {
            Some(is_match) => Ok(is_match),
            None => Ok(matches_any(&self.filter.patterns, &table.name_of(label)?)),
        }
    }

    fn matches_entry(&self, Entry { label, .. }: &Entry) -> bool {
        self.matches_key(&label.origin, label.register)
            .unwrap_or_else(|| matches_any(&self.filter.patterns, &label.name))
    }

    /// The positions of the matching entries within `run`, including removed ones. Returns `None` if the part
    /// is sealed, and so has no entries in memory.
    fn match_entries(&self, part: &Part, run: Run) -> Option<impl Iterator<Item = u64>> {
        let matching = part.entries()?.within(run).iter().filter(|entry| self.matches_entry(entry));
        Some(matching.map(|entry| entry.row.position))
    }

    fn match_labels(&self, table: &Table) -> Result<MatchingLabels, StoreError> {
        let mut matching = MatchingLabels { is_match: vec![false; table.label_count() as usize], rows: 0 };
        let mut candidates = Vec::new();
        if self.is_by_name() {
            for register in &self.named {
                candidates.push(table.labels_of(*register)?);
            }
        } else {
            candidates.extend(Table::scan_steps(0..table.label_count()));
        }
        for indices in candidates {
            for (index, label) in indices.clone().zip(table.label_rows(indices)?) {
                // A filter may name a register twice, and its labels must count only once.
                let is_counted = &mut matching.is_match[index as usize];
                if self.matches(table, &label)? && !*is_counted {
                    *is_counted = true;
                    matching.rows += label.fingerprint.count;
                }
            }
        }
        Ok(matching)
    }

    /// The matching ones among these positions of a part.
    fn select(&self, part: &Part, among: &RoaringTreemap) -> Result<RoaringTreemap, StoreError> {
        let (Some(first), Some(last)) = (among.min(), among.max()) else { return Ok(RoaringTreemap::new()) };
        let found = self.find_in(part, (first, last), usize::MAX, Direction::Ascending)?;
        Ok(found.into_iter().filter(|position| among.contains(*position)).collect())
    }

    /// Counts the matching transactions that a cursor has not acknowledged. `earlier` has the cursor's other
    /// filters, each with the positions that it has passed.
    pub(crate) fn count_unacknowledged(
        &self,
        view: &View,
        cursor: &CursorState,
        earlier: &[(Matcher<'_>, &CursorState)],
    ) -> Result<UnreadCounts, StoreError> {
        let mut count = 0;
        let mut passed_earlier = 0;
        for part in view.parts().iter().filter(|part| part.last > cursor.position) {
            let mut unread = unacknowledged(&part.held, cursor);
            for (matcher, state) in earlier {
                let acknowledged_earlier = &unread - unacknowledged(&unread, state);
                let passed = matcher.select(part, &acknowledged_earlier)?;
                passed_earlier += passed.len();
                unread -= passed;
            }
            let (Some(first), Some(last)) = (unread.min(), unread.max()) else { continue };
            if let Some(matching) = self.match_entries(part, (first, last)) {
                count += matching.filter(|position| unread.contains(*position)).count() as u64;
                continue;
            }
            let table = part.table();
            let labels = self.match_labels(table)?;
            // If all rows match, none match, or all are unread, the count needs no scan of the rows.
            if labels.rows == table.positions.len() {
                count += unread.len();
            } else if labels.rows == 0 || unread.len() == table.positions.len() {
                count += labels.rows;
            } else {
                table.scan(first, last, |row, label| {
                    count += u64::from(labels.is_match[label as usize] && unread.contains(row.position));
                })?;
            }
        }
        Ok(UnreadCounts { waiting: count, passed_earlier })
    }

    /// The first `limit` matching positions in `from..=to`, in the given direction.
    pub(crate) fn find(
        &self,
        view: &View,
        (mut from, mut to): Run,
        limit: usize,
        direction: Direction,
    ) -> Result<Vec<u64>, StoreError> {
        let mut parts: Vec<&Part> = view.parts().iter().map(|part| &**part).collect();
        let mut found: Vec<u64> = Vec::new();
        if matches!(direction, Direction::Descending) {
            parts.reverse();
        }
        for part in parts {
            if !holds_any(part, (from, to)) {
                continue;
            }
            found.extend(self.find_in(part, (from, to), limit, direction)?);
            found.sort_unstable_by(|one, other| match direction {
                Direction::Ascending => one.cmp(other),
                Direction::Descending => other.cmp(one),
            });
            found.truncate(limit);
            // Parts can overlap, because a record that replaces an older one keeps the old position. The
            // search therefore cannot stop at the limit, and narrows the range instead.
            if let Some(last) = found.last().filter(|_| found.len() == limit) {
                match direction {
                    Direction::Ascending => to = *last,
                    Direction::Descending => from = *last,
                }
            }
        }
        Ok(found)
    }

    /// At least the first or last `limit` matching positions of a part, in any order.
    fn find_in(
        &self,
        part: &Part,
        (from, to): Run,
        limit: usize,
        direction: Direction,
    ) -> Result<Vec<u64>, StoreError> {
        if let Some(matching) = self.match_entries(part, (from, to)) {
            return Ok(matching.filter(|position| part.held.contains(*position)).collect());
        }
        let table = part.table();
        let mut found = Vec::new();
        let is_cheap = self.is_by_name() || table.label_count() <= LABELS_AT_ONCE_MAX;
        let labels = is_cheap.then(|| self.match_labels(table)).transpose()?;
        let mut cache = LabelCache::new(table);
        let limit = labels.as_ref().map_or(limit, |labels| limit.min(labels.rows as usize));
        let mut steps = Table::scan_steps(table.slots(from, to));
        let mut next_step = || match direction {
            Direction::Ascending => steps.next(),
            Direction::Descending => steps.next_back(),
        };
        while found.len() < limit
            && let Some(slots) = next_step()
        {
            for TableRow { row, label } in table.rows(slots)? {
                let is_match = match &labels {
                    Some(labels) => labels.is_match[label as usize],
                    None => cache.get(label, |label| self.matches(table, label))?,
                };
                found.extend((is_match && part.held.contains(row.position)).then_some(row.position));
            }
        }
        Ok(found)
    }

    /// The sequence numbers of the open transactions in `from..=to` that the filter skips because of their
    /// register. All open registers share one series of numbers, so the skipped numbers would otherwise look
    /// like missing transactions.
    pub(crate) fn skipped_numbers(&self, view: &View, (from, to): Run) -> Result<SkippedNumbers, StoreError> {
        if self.filter.matches_all_registers() {
            return Ok(SkippedNumbers::default());
        }
        let mut runs = SkippedRuns::default();
        for part in view.open_parts().filter(|part| holds_any(part, (from, to))) {
            let Some(entries) = part.entries() else {
                self.add_skipped_of_table(part, (from, to), &mut runs)?;
                continue;
            };
            for entry @ Entry { row, label } in entries.within((from, to)) {
                if self.is_numbered_with(&label.origin, label.register) && !self.matches_entry(entry) {
                    let series = runs.series_of(label.origin, label.incarnation);
                    runs.add_row(series, row);
                }
            }
        }
        Ok(runs.finish())
    }

    fn add_skipped_of_table(
        &self,
        part: &Part,
        (from, to): Run,
        runs: &mut SkippedRuns,
    ) -> Result<(), StoreError> {
        let table = part.table();
        // If the filter skips the whole table, use the ranges of sequence numbers that it has stored.
        let covers_part = from <= part.first && part.last <= to;
        if table.header.has_runs && covers_part && self.match_labels(table)?.rows == 0 {
            let all = table.sequence_runs()?.into_iter();
            runs.add_runs(
                all.filter(|run| self.filter.matches_origin(&run.origin)),
                table.header.has_reconciled,
            );
            return Ok(());
        }
        let mut cache = LabelCache::new(table);
        for slots in Table::scan_steps(table.slots(from, to)) {
            for TableRow { row, label } in table.rows(slots)? {
                let series_if_skipped = |label: &LabelRow| {
                    let is_skipped = self.is_numbered_with(&label.origin, label.register)
                        && !self.matches(table, label)?;
                    Ok(is_skipped.then(|| runs.series_of(label.origin, label.incarnation)))
                };
                if let Some(series) = cache.get(label, series_if_skipped)? {
                    runs.add_row(series, &row);
                }
            }
        }
        Ok(())
    }

    /// Whether the transactions of this origin and register are numbered in the same series as transactions
    /// that the filter may want.
    fn is_numbered_with(&self, origin: &PeerId, register: RegisterKey) -> bool {
        !register.is_private && self.filter.matches_origin(origin)
    }
}

fn open_register(name: &str) -> RegisterKey {
    RegisterKey { is_private: false, id: RegisterId::of_open(name) }
}

fn holds_any(part: &Part, (from, to): Run) -> bool {
    part.first <= to && from <= part.last && part.held.range_cardinality(from..=to) > 0
}

/// The positions of a set that a cursor has not acknowledged.
fn unacknowledged(positions: &RoaringTreemap, cursor: &CursorState) -> RoaringTreemap {
    let mut rest = positions.clone();
    rest.remove_range(..=cursor.position);
    for (from, to) in cursor.ahead.iter() {
        rest.remove_range(*from..=*to);
    }
    rest
}
