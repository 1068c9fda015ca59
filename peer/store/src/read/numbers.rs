//! Finds the sequence numbers of stored transactions, for cursors that other peers keep too and to detect missed transactions.

use std::collections::BTreeMap;
use std::sync::Arc;

use roaring::RoaringTreemap;
use sorcha_peer_core::delivery::{CursorState, Run, Series};
use sorcha_peer_core::failover::{Numbered, Stream};
use sorcha_peer_core::types::WallTime;

use crate::error::StoreError;
use crate::index::entry::Entry;
use crate::index::table_format::LabelRow;
use crate::index::view::View;
use crate::shared::Shared;
use crate::state::positions::after;

/// A sequence number and its publication time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct DatedNumber {
    pub sequence: u64,
    pub published: WallTime,
}

/// See `Store::numbers_in`.
pub(crate) fn read_numbers(
    shared: &Shared,
    runs: &[Run],
    limit: usize,
    is_by_register: bool,
) -> Result<Vec<Numbered>, StoreError> {
    let (view, positions) = find_positions(shared, runs, limit)?;
    if is_by_register {
        // The index lacks the numbers within open registers.
        let stored = view.read(&positions)?;
        return Ok(stored.iter().map(|it| Numbered::new(it.position, it.envelope.header(), true)).collect());
    }
    Ok(read_entries(&view, &positions)?.iter().map(Entry::to_numbered).collect())
}

/// See `Store::dated_numbers_in`.
pub(crate) fn read_dated(
    shared: &Shared,
    run: Run,
    limit: usize,
) -> Result<Vec<(Numbered, WallTime)>, StoreError> {
    let (view, positions) = find_positions(shared, &[run], limit)?;
    let entries = read_entries(&view, &positions)?;
    Ok(entries.iter().map(|entry| (entry.to_numbered(), entry.row.key.published)).collect())
}

/// See `Store::highest_numbers_until`.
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
    let mut highest: BTreeMap<Stream, DatedNumber> = BTreeMap::new();
    let mut raise = |stream: Stream, sequence: u64, published: WallTime| {
        let number = DatedNumber { sequence, published };
        highest.entry(stream).and_modify(|known| *known = number.max(*known)).or_insert(number);
        if highest.len() > limit {
            highest.pop_first();
        }
    };
    // A range that ends before `last_unnumbered` may not be the last of its stream.
    for range in removed.iter().filter(|it| it.positions.0 <= position && it.positions.1 > last_unnumbered) {
        raise(range.stream, range.numbers.1, range.published);
    }
    for part in view.parts().iter().filter(|part| part.first <= position) {
        if part.last < position {
            for label in part.table().label_rows(0..part.table().label_count())? {
                raise(stream_of(&label), label.highest_sequence, label.oldest);
            }
        } else {
            let earlier: RoaringTreemap = part.held.iter().take_while(|held| *held <= position).collect();
            for entry in part.entries_among(&earlier)? {
                raise(entry.to_numbered().stream, entry.row.sequence, entry.row.key.published);
            }
        }
    }
    Ok(highest)
}

/// See `Store::held_numbers_up_to`.
pub(crate) fn read_held(
    shared: &Shared,
    mut last_numbers: BTreeMap<Stream, u64>,
) -> Result<BTreeMap<Stream, CursorState>, StoreError> {
    let view = shared.view();
    let mut held = BTreeMap::<Stream, CursorState>::new();
    for part in view.parts() {
        if last_numbers.is_empty() {
            break;
        }
        let labels = part.table().label_rows(0..part.table().label_count())?;
        if !labels.iter().any(|label| last_numbers.contains_key(&stream_of(label))) {
            continue;
        }
        let mut has_match: BTreeMap<Stream, bool> = BTreeMap::new();
        part.scan_kept(|row, label| {
            let Some(stream) = labels.get(label as usize).map(stream_of) else { return };
            let is_match = last_numbers.get(&stream).is_some_and(|last| row.sequence <= *last);
            *has_match.entry(stream).or_default() |= is_match;
            if is_match {
                held.entry(stream).or_default().add((row.sequence, row.sequence));
            }
        })?;
        last_numbers.retain(|stream, _| has_match.get(stream) != Some(&false));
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
    // A damaged transaction returns to its position, which must not count as empty meanwhile.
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
