//! Finds and counts the transactions that match a subscriber's filter, from the labels of each segment and without reading a record.

use std::collections::hash_map::Entry;

use foldhash::HashMap;
use roaring::RoaringTreemap;
use sorcha_peer_core::delivery::{CursorState, Run, SequenceRun, SkippedNumbers};
use sorcha_peer_core::register::RegisterId;
use sorcha_registers::wildcard::matches_any;

use super::entry::{RegisterKey, Row};
use super::part::Part;
use super::table::Table;
use super::table_format::LabelRow;
use super::view::View;
use crate::error::StoreError;
use crate::filter::CursorFilter;

/// With more labels than this in a table, a pattern is matched only against those of the rows that are read. A reader would otherwise match
/// all of them for each of its batches (guess: as many as a scan reads rows at a time).
const LABELS_AT_ONCE_MAX: u32 = 1024;

/// A filter whose names are resolved to registers.
pub(crate) struct Matcher<'a> {
    filter: &'a CursorFilter,
    named: Vec<RegisterKey>,
}

/// The labels of one table that match.
struct MatchingLabels {
    /// By the index of a label.
    is_match: Vec<bool>,
    /// The rows that have one of them.
    rows: u64,
}

/// What has been concluded from the labels of one table, each when a row first named it.
struct LabelCache<'a, T> {
    table: &'a Table,
    known: HashMap<u32, T>,
}

impl<'a, T: Copy> LabelCache<'a, T> {
    fn new(table: &'a Table) -> Self {
        Self { table, known: HashMap::default() }
    }

    fn get(
        &mut self,
        index: u32,
        conclude: impl FnOnce(&LabelRow) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        Ok(match self.known.entry(index) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(unknown) => *unknown.insert(conclude(&self.table.label_row(index)?)?),
        })
    }
}

impl<'a> Matcher<'a> {
    /// A name means the private register that `private_id` finds for it, and otherwise the open one.
    pub(crate) fn exact(filter: &'a CursorFilter, private_id: impl Fn(&str) -> Option<RegisterId>) -> Self {
        let resolve =
            |name: &String| private_id(name).map_or_else(|| open_register(name), RegisterKey::private);
        Self { filter, named: filter.registers.iter().map(resolve).collect() }
    }

    /// A name means both: transactions that were stored under it before a private register took it stay readable.
    pub(crate) fn wide(filter: &'a CursorFilter, private_id: impl Fn(&str) -> Option<RegisterId>) -> Self {
        let mut matcher = Self::exact(filter, private_id);
        matcher.named.extend(filter.registers.iter().map(|name| open_register(name)));
        matcher
    }

    /// Whether a table's index finds the labels that may match.
    fn is_by_name(&self) -> bool {
        !self.filter.matches_all_registers() && self.filter.patterns.is_empty()
    }

    fn matches(&self, table: &Table, label: &LabelRow) -> Result<bool, StoreError> {
        Ok(self.filter.matches_origin(&label.origin)
            && (self.filter.matches_all_registers()
                || self.named.contains(&label.register)
                || !self.filter.patterns.is_empty()
                    && matches_any(&self.filter.patterns, &table.name_of(label)?)))
    }

    fn labels(&self, table: &Table) -> Result<MatchingLabels, StoreError> {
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
                if self.matches(table, &label)?
                    && !std::mem::replace(&mut matching.is_match[index as usize], true)
                {
                    matching.rows += label.fingerprint.count;
                }
            }
        }
        Ok(matching)
    }

    /// The number of matching transactions that a cursor has not acknowledged.
    pub(crate) fn count_unacknowledged(&self, view: &View, cursor: &CursorState) -> Result<u64, StoreError> {
        let mut count = 0;
        for part in view.parts().iter().filter(|part| part.last > cursor.position) {
            let unread = unacknowledged(&part.held, cursor);
            let (Some(first), Some(last)) = (unread.min(), unread.max()) else { continue };
            let (table, labels) = (part.table(), self.labels(part.table())?);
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
        Ok(count)
    }

    /// The first `limit` matching positions of a run, ascending; or with `is_backward` the last ones, descending.
    pub(crate) fn find(
        &self,
        view: &View,
        (mut from, mut to): Run,
        limit: usize,
        is_backward: bool,
    ) -> Result<Vec<u64>, StoreError> {
        let (mut parts, mut found): (Vec<&Part>, Vec<u64>) =
            (view.parts().iter().map(|part| &**part).collect(), Vec::new());
        if is_backward {
            parts.reverse();
        }
        for part in parts {
            if !holds_any(part, (from, to)) {
                continue;
            }
            found.extend(self.find_in(part, (from, to), limit, is_backward)?);
            found.sort_unstable_by(|one, other| if is_backward { other.cmp(one) } else { one.cmp(other) });
            found.truncate(limit);
            // Other parts may still have positions in between, whose records were replaced.
            if let Some(last) = found.last().filter(|_| found.len() == limit) {
                *if is_backward { &mut from } else { &mut to } = *last;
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
        is_backward: bool,
    ) -> Result<Vec<u64>, StoreError> {
        let (table, mut found) = (part.table(), Vec::new());
        let is_cheap = self.is_by_name() || table.label_count() <= LABELS_AT_ONCE_MAX;
        let (labels, mut cache) = (is_cheap.then(|| self.labels(table)).transpose()?, LabelCache::new(table));
        let limit = labels.as_ref().map_or(limit, |labels| limit.min(labels.rows as usize));
        let mut steps = Table::scan_steps(table.slots(from, to));
        while found.len() < limit
            && let Some(slots) = if is_backward { steps.next_back() } else { steps.next() }
        {
            for (row, label) in table.rows(slots)? {
                let is_match = match &labels {
                    Some(labels) => labels.is_match[label as usize],
                    None => cache.get(label, |label| self.matches(table, label))?,
                };
                found.extend((is_match && part.held.contains(row.position)).then_some(row.position));
            }
        }
        Ok(found)
    }

    /// The sequence numbers of the open transactions in a run that the filter leaves out because of their register.
    pub(crate) fn skipped_numbers(&self, view: &View, (from, to): Run) -> Result<SkippedNumbers, StoreError> {
        let mut skipped = SkippedNumbers::default();
        if self.filter.matches_all_registers() {
            return Ok(skipped);
        }
        for part in view.open_parts().filter(|part| holds_any(part, (from, to))) {
            let table = part.table();
            if table.header.has_runs && from <= part.first && part.last <= to && self.labels(table)?.rows == 0
            {
                let runs = table.sequence_runs()?.into_iter();
                runs.filter(|run| self.filter.matches_origin(&run.origin))
                    .for_each(|run| skipped.numbers.add(run));
                skipped.has_reconciled |= table.header.has_reconciled;
                continue;
            }
            let origin_if_skipped = |label: &LabelRow| {
                let is_skipped = !label.register.is_private
                    && self.filter.matches_origin(&label.origin)
                    && !self.matches(table, label)?;
                Ok(is_skipped.then_some((label.origin, label.incarnation)))
            };
            let mut cache = LabelCache::new(table);
            for slots in Table::scan_steps(table.slots(from, to)) {
                for (Row { sequence, is_reconciled, .. }, label) in table.rows(slots)? {
                    if let Some((origin, incarnation)) = cache.get(label, origin_if_skipped)? {
                        skipped.numbers.add(SequenceRun {
                            origin,
                            incarnation,
                            from: sequence,
                            to: sequence,
                        });
                        skipped.has_reconciled |= is_reconciled;
                    }
                }
            }
        }
        Ok(skipped)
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
    for (from, to) in &cursor.ahead {
        rest.remove_range(*from..=*to);
    }
    rest
}
