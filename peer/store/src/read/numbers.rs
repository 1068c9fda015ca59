//! Finds the sequence numbers of stored transactions. Positions are valid only at this peer, so cursors that
//! fail over to other peers record their progress in sequence numbers. The numbers also reveal missed
//! transactions.
//!
//! An origin numbers each private register by itself, and all open registers together. The index has these
//! numbers. The header of an open transaction also has a number within its register, which the index lacks.

use std::collections::BTreeMap;
use std::sync::Arc;

use roaring::RoaringTreemap;
use sorcha_peer_core::sequence::{Numbered, Series, Stream};
use sorcha_peer_core::types::WallTime;
use sorcha_peer_cursors::delivery::{CursorState, Run};
use sorcha_peer_cursors::ledger::DatedNumber;

use crate::error::StoreError;
use crate::index::entry::Entry;
use crate::index::part::Part;
use crate::index::table_format::LabelRow;
use crate::index::view::View;
use crate::shared::Shared;
use crate::state::positions::after;

/// The numbers of the first `limit` transactions in these ascending runs. With `is_by_register`, open
/// transactions are numbered within their register.
pub(crate) fn read_numbers(
    shared: &Shared,
    runs: &[Run],
    limit: usize,
    is_by_register: bool,
) -> Result<Vec<Numbered>, StoreError> {
    let (view, positions) = find_positions(shared, runs, limit)?;
    if is_by_register {
        // The index lacks the numbers within open registers, so the headers must be read from the log.
        let transactions = view.read(&positions)?;
        return Ok(transactions
            .iter()
            .map(|stored| Numbered::new(stored.position, stored.envelope.header(), true))
            .collect());
    }
    Ok(read_entries(&view, &positions)?.iter().map(Entry::to_numbered).collect())
}

/// The numbers and publication times of the first `limit` transactions in a run. Reads only the index.
pub(crate) fn read_dated(
    shared: &Shared,
    run: Run,
    limit: usize,
) -> Result<Vec<(Numbered, WallTime)>, StoreError> {
    let (view, positions) = find_positions(shared, &[run], limit)?;
    let entries = read_entries(&view, &positions)?;
    Ok(entries.iter().map(|entry| (entry.to_numbered(), entry.row.key.published)).collect())
}

/// The highest number of each stream, for at most `limit` streams.
struct HighestNumbers {
    by_stream: BTreeMap<Stream, DatedNumber>,
    limit: usize,
}

impl HighestNumbers {
    fn raise(&mut self, stream: Stream, number: DatedNumber) {
        self.by_stream.entry(stream).and_modify(|known| *known = number.max(*known)).or_insert(number);
        // Streams sort by incarnation, so this drops the oldest stream.
        if self.by_stream.len() > self.limit {
            self.by_stream.pop_first();
        }
    }

    /// Adds the transactions that a part of the index has at or before `position`.
    fn add_part(&mut self, part: &Part, position: u64) -> Result<(), StoreError> {
        if part.last < position {
            // The whole part counts, so each label's highest number is enough. The index lacks the time of
            // that number. The label's oldest time stands in, which can only make a later gap look older.
            for label in part.table().label_rows(0..part.table().label_count())? {
                let number = DatedNumber { sequence: label.highest_sequence, published: label.oldest };
                self.raise(stream_of(&label), number);
            }
        } else {
            let earlier: RoaringTreemap = part.held.iter().take_while(|held| *held <= position).collect();
            for entry in part.entries_among(&earlier)? {
                let number = DatedNumber { sequence: entry.row.sequence, published: entry.row.key.published };
                self.raise(entry.to_numbered().stream, number);
            }
        }
        Ok(())
    }
}

/// For each of the `limit` newest streams, the highest number that has arrived up to `position`. It is either
/// still stored, or among the ranges of numbers that the store remembers of removed transactions.
///
/// Older records of removals lack such ranges. `last_unnumbered` is the last position at which a transaction
/// may have been removed without a range.
pub(crate) fn read_highest(
    shared: &Shared,
    position: u64,
    last_unnumbered: u64,
    limit: usize,
) -> Result<BTreeMap<Stream, DatedNumber>, StoreError> {
    let contents = shared.contents.lock();
    let view = contents.view.clone();
    let removed = Arc::clone(&contents.state.removed.ranges);
    drop(contents);
    let mut highest = HighestNumbers { by_stream: BTreeMap::new(), limit };
    for range in removed.iter() {
        let (first_position, last_position) = range.positions;
        // A range that extends beyond `position` counts in full: its numbers are consecutive, so none of them
        // was missed. A range that ends by `last_unnumbered` is ignored, because a higher number of its
        // stream may be gone without a record.
        if first_position <= position && last_position > last_unnumbered {
            let (_, sequence) = range.numbers;
            highest.raise(range.stream, DatedNumber { sequence, published: range.published });
        }
    }
    for part in view.parts().iter().filter(|part| part.first <= position) {
        highest.add_part(part, position)?;
    }
    Ok(highest.by_stream)
}

/// For each stream in `last_numbers`, the numbers that the store keeps, up to the number given there.
/// `CursorState` serves as a set of numbers. A republished transaction can arrive long after those with
/// higher numbers, so every part of the index that has one of the streams is read.
pub(crate) fn read_held(
    shared: &Shared,
    last_numbers: &BTreeMap<Stream, u64>,
) -> Result<BTreeMap<Stream, CursorState>, StoreError> {
    let view = shared.view();
    let mut held = BTreeMap::<Stream, CursorState>::new();
    for part in view.parts() {
        let labels = part.table().label_rows(0..part.table().label_count())?;
        if !labels.iter().any(|label| last_numbers.contains_key(&stream_of(label))) {
            continue;
        }
        part.scan_kept(|row, label| {
            let Some(stream) = labels.get(label as usize).map(stream_of) else { return };
            if last_numbers.get(&stream).is_some_and(|last| row.sequence <= *last) {
                held.entry(stream).or_default().add((row.sequence, row.sequence));
            }
        })?;
    }
    Ok(held)
}

fn stream_of(label: &LabelRow) -> Stream {
    let series = if label.register.is_private { Series::Private(label.register.id) } else { Series::AllOpen };
    Stream { incarnation: label.incarnation, origin: label.origin, series }
}

/// The positions of the first `limit` transactions in these ascending runs, and a view that has them.
fn find_positions(shared: &Shared, runs: &[Run], limit: usize) -> Result<(View, Vec<u64>), StoreError> {
    let contents = shared.contents.lock();
    let view = contents.view.clone();
    let held = &contents.state.positions.held;
    let within =
        |&(from, to): &Run| after(held, from.saturating_sub(1)).take_while(move |position| *position <= to);
    let positions: Vec<u64> = runs.iter().flat_map(within).take(limit).collect();
    drop(contents);
    // A damaged transaction may return to its position, so that position must not be reported as empty
    // meanwhile.
    let end = positions.last().filter(|_| positions.len() == limit).map_or(u64::MAX, |last| *last);
    runs.iter().try_for_each(|(from, to)| shared.damage.check_gap((*from, end.min(*to))))?;
    Ok((view, positions))
}

/// The index entries at ascending positions.
fn read_entries(view: &View, positions: &[u64]) -> Result<Vec<Entry>, StoreError> {
    let (Some(first), Some(last)) = (positions.first(), positions.last()) else { return Ok(Vec::new()) };
    let wanted: RoaringTreemap = positions.iter().collect();
    let mut found: Vec<Entry> = Vec::with_capacity(positions.len());
    for part in view.parts().iter().filter(|part| part.first <= *last && part.last >= *first) {
        found.extend(part.entries_among(&(&wanted & &part.held))?);
    }
    found.sort_unstable_by_key(|entry| entry.row.position);
    Ok(found)
}
