//! Builds the log record that says which transactions retention has removed.
//!
//! Besides their positions, the record keeps their registers and their sequence numbers. From these, a
//! subscriber can later be told whether it has missed anything.

use std::collections::BTreeMap;

use roaring::RoaringTreemap;
use sorcha_peer_core::sequence::Numbered;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_cursors::{EvictedRanges, RemovedRange};

use crate::index::entry::{Entry, Label};
use crate::index::view::View;
use crate::log::change::Removal;
use crate::log::range_record::RangesRecord;
use crate::state::removed::Removed;

/// The record of removing `expired`, and of accepting nothing older than `floor` from now on. `visible` is
/// `expired` without the transactions that were set aside, which no reader misses.
pub(super) fn describe_removal(
    view: &View,
    expired: &[Entry],
    visible: &[&Entry],
    floor: WallTime,
    is_partial: bool,
) -> Removal {
    let positions: RoaringTreemap = expired.iter().map(|entry| entry.row.position).collect();
    let mut removed = Removed::default();
    for entry in visible {
        let label = &entry.label;
        let published = entry.row.key.published.as_unix_ms();
        removed.add_label(
            label.origin,
            &label.name,
            label.register.is_private,
            entry.row.position,
            published,
        );
        if label.register.is_private {
            removed.add_number(label.register.id, label.origin, entry.number());
        }
    }
    Removal {
        positions: (&positions).into(),
        floor_unix_ms: floor.as_unix_ms(),
        labels: removed.labels(),
        numbers: removed.numbers(),
        ranges: Some(record_ranges(view, visible, is_partial)),
    }
}

/// Describes the sequence numbers of removed transactions as ranges, in the numbering that this peer's
/// cursors use. A peer that holds only some open registers (`is_partial`) numbers open transactions within
/// their register.
fn record_ranges(view: &View, entries: &[&Entry], is_partial: bool) -> RangesRecord {
    let to_range = |entry: &Entry, numbered: Numbered| {
        RemovedRange::new(numbered, &entry.label.name, entry.row.key.published)
    };
    let mut ranges = Vec::new();
    let mut by_label = BTreeMap::<&Label, Vec<&Entry>>::new();
    for &entry in entries {
        if is_partial && entry.private_register().is_none() {
            by_label.entry(&entry.label).or_default().push(entry);
        } else {
            ranges.push(to_range(entry, entry.to_numbered()));
        }
    }
    for mut entries in by_label.into_values() {
        entries.sort_unstable_by_key(|entry| entry.row.sequence);
        let numbers = read_register_numbers(view, &entries);
        ranges.extend(entries.into_iter().zip(numbers).map(|(entry, numbered)| to_range(entry, numbered)));
    }
    RemovedRange::join_all(&mut ranges);
    // These two describe ranges that the store has forgotten. Only a snapshot sets them.
    let evicted = EvictedRanges::default();
    let last_unnumbered = 0;
    RangesRecord::new(&ranges, evicted, last_unnumbered)
}

/// Returns each transaction's sequence number within its open register. `entries` must have one label, and be
/// in ascending order.
///
/// The index lacks these numbers, so they are read from the log. If five entries begin with number 10 and end
/// with 14, the three in between need not be read. Otherwise each half is handled in the same way. Damage
/// must not stop retention, so an unreadable record gets the number that the index has.
fn read_register_numbers(view: &View, entries: &[&Entry]) -> Vec<Numbered> {
    let is_by_register = true;
    let read = |entry: &&Entry| match view.read(&[entry.row.position]).as_deref() {
        Ok([stored]) => Numbered::new(stored.position, stored.envelope.header(), is_by_register),
        _ => entry.to_numbered(),
    };
    let [first, _, .., last] = entries else { return entries.iter().map(read).collect() };
    let first = read(first);
    let last = read(last);
    if first.stream == last.stream
        && last.sequence.checked_sub(first.sequence) == Some(entries.len() as u64 - 1)
    {
        let numbers = entries.iter().zip(first.sequence..=last.sequence);
        return numbers
            .map(|(entry, sequence)| Numbered { position: entry.row.position, sequence, ..first })
            .collect();
    }
    let (earlier, later) = entries.split_at(entries.len() / 2);
    [read_register_numbers(view, earlier), read_register_numbers(view, later)].concat()
}
