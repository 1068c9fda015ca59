//! The positions of the log. After each start of the peer they continue far above the head, so that no
//! position is assigned twice, even by a store that was restored from a copy.
//!
//! This module knows which positions have a transaction, and tells a reader why the others are empty. An
//! *unassigned* position was skipped at a start. A *vacated* position had a transaction that was set aside or
//! has moved elsewhere. Any other empty position had a transaction that was *removed* or lost. Only in that
//! last case has the reader missed anything, unless the reader got its position from another store.

use std::collections::BTreeMap;

use roaring::RoaringTreemap;
use sorcha_peer_cursors::delivery::{CursorState, Run, RunSet};

use crate::log::change::Summary;
use crate::log::record::Visibility;
use crate::types::LogItem;

/// Most starts that are remembered (guess: enough for years). When the oldest is dropped, the positions that
/// it skipped count as removed.
const STARTS_MAX: usize = 16_384;

#[derive(Default)]
pub(crate) struct Positions {
    pub(crate) head: u64,
    pub(crate) held: RoaringTreemap,
    /// Positions with a transaction that is set aside. It may become valid again.
    pub(crate) set_aside: RoaringTreemap,
    /// Empty positions at which a reader misses nothing. The transaction was set aside, or was lost and then
    /// stored again at a new position, or was never acknowledged before a crash.
    pub(crate) vacated: RoaringTreemap,
    /// Positions whose transactions the disk has lost, and which have not been stored again. Unlike in
    /// `Losses::missing`, a position stays here after an administrator has accepted the loss.
    pub(crate) lost: RoaringTreemap,
    /// The jump of each start. If the last position before a start was 50, and the first after it is 901, the
    /// key is 900 and the value 50. The positions `value + 1..=key` are unassigned.
    starts: BTreeMap<u64, u64>,
}

/// The positions of a set after `position`, ascending.
pub(crate) fn after(set: &RoaringTreemap, position: u64) -> impl Iterator<Item = u64> {
    let mut positions = set.iter();
    positions.advance_to(position.saturating_add(1));
    positions
}

/// The positions of a set up to `position`, descending.
pub(crate) fn up_to(set: &RoaringTreemap, position: u64) -> impl Iterator<Item = u64> {
    let mut positions = set.iter();
    positions.advance_back_to(position);
    positions.rev()
}

impl Positions {
    pub(crate) fn raise_head(&mut self, position: u64) {
        self.head = self.head.max(position);
    }

    pub(super) fn add(&mut self, position: u64, visibility: Visibility) {
        self.raise_head(position);
        self.lost.remove(position);
        match visibility {
            Visibility::Held => {
                self.held.insert(position);
            }
            Visibility::SetAside => {
                self.vacate(position);
                self.set_aside.insert(position);
            }
        }
    }

    /// Empties a position whose transaction has moved or is hidden, so that readers do not report it as
    /// missed.
    pub(super) fn vacate(&mut self, position: u64) {
        self.held.remove(position);
        self.set_aside.remove(position);
        self.lost.remove(position);
        self.vacated.insert(position);
    }

    /// Sets aside the held transactions among these positions.
    pub(super) fn move_aside(&mut self, positions: &RoaringTreemap) {
        let moved = positions & &self.held;
        self.held -= &moved;
        self.vacated |= &moved;
        self.set_aside |= moved;
    }

    /// Notes a start of the peer, at which the head jumps from `last` to `head`.
    pub(crate) fn begin_run(&mut self, last: u64, head: u64) {
        self.raise_head(head);
        if last < head {
            self.starts.insert(head, last);
        }
        if self.starts.len() > STARTS_MAX {
            self.starts.pop_first();
        }
    }

    /// The position before the first one of the peer's last run; 0 if no start has jumped.
    pub(crate) fn run_head(&self) -> u64 {
        self.starts.last_key_value().map_or(0, |(head, _)| *head)
    }

    pub(super) fn restore(&mut self, summary: &Summary) {
        self.raise_head(summary.head);
        self.held |= summary.held.decode_positions();
        self.set_aside |= summary.set_aside.decode_positions();
        self.vacated |= summary.vacated.decode_positions();
        self.lost |= summary.lost.decode_positions();
        self.starts.extend(&summary.starts);
    }

    pub(super) fn to_summary(&self) -> Summary {
        Summary {
            head: self.head,
            starts: self.starts.clone(),
            held: (&self.held).into(),
            set_aside: (&self.set_aside).into(),
            vacated: (&self.vacated).into(),
            lost: (&self.lost).into(),
            ..Summary::default()
        }
    }

    /// The positions whose records the log must keep.
    pub(crate) fn kept(&self) -> RoaringTreemap {
        &self.held | &self.set_aside
    }

    /// The position before the first transaction: a reader that starts there gets everything.
    pub(crate) fn before_oldest(&self) -> u64 {
        self.held.min().map_or(self.head, |first| first.saturating_sub(1))
    }

    /// The last position of the unbroken sequence of held transactions after `position`, but at most `limit`.
    /// Returns `position` if the next position is empty. Uses a binary search.
    pub(crate) fn held_until(&self, position: u64, limit: u64) -> u64 {
        let mut low = position;
        let mut high = limit;
        while low < high {
            let middle = high - (high - low) / 2;
            if self.held.contains_range(position + 1..=middle) {
                low = middle;
            } else {
                high = middle - 1;
            }
        }
        low
    }

    /// The runs within `from..=to` that were never assigned. The first one may begin before `from`, the last
    /// one end after `to`.
    pub(crate) fn unassigned(&self, (from, to): Run) -> impl Iterator<Item = Run> {
        let starts = self.starts.range(from..).take_while(move |(_, last)| **last < to);
        starts.map(|(head, last)| (last + 1, *head))
    }

    /// Whether a reader that continues at `position` got its place from another store: the position before it
    /// was never assigned here.
    pub(crate) fn is_foreign(&self, position: u64) -> bool {
        let next_run = self.unassigned((position, u64::MAX)).next();
        next_run.is_some_and(|(first, last)| (first + 1..=last).contains(&position))
    }

    /// Describes positions without transactions to a reader that has read everything before `from`.
    pub(crate) fn describe_gap(&self, (from, to): Run) -> Vec<LogItem> {
        // A reader within an unassigned run has its position from another store, and misses what that store
        // held.
        let mut harmless: Vec<Run> =
            self.unassigned((from, to)).filter(|(first, _)| *first >= from).collect();
        let vacated: RunSet = after(&self.vacated, from - 1).take_while(|position| *position <= to).collect();
        harmless.extend(vacated.iter());
        harmless.sort_unstable();
        let mut items = Vec::new();
        let mut next = from;
        for (first, last) in harmless {
            if first > next {
                items.push(LogItem::Removed { from: next, to: first - 1 });
            }
            if last >= next {
                // Vacated positions are reported as unassigned too, because the reader misses nothing in
                // either case.
                items.push(LogItem::Unassigned { from: first.max(next), to: last.min(to) });
                next = last.saturating_add(1);
            }
        }
        if next <= to {
            items.push(LogItem::Removed { from: next, to });
        }
        items
    }

    /// Counts the positions up to `to` that a cursor has not acknowledged. Unassigned and vacated positions
    /// do not count; removed ones do.
    pub(crate) fn count_unacknowledged(&self, state: &CursorState, to: u64) -> u64 {
        let from = state.position.saturating_add(1);
        if from > to {
            return 0;
        }
        let run = (from, to);
        // Treat the unassigned positions as acknowledged.
        let mut state = state.clone();
        self.unassigned(run).for_each(|unassigned| state.add(unassigned));
        let count = |(from, to): Run| to - from + 1 - self.vacated.range_cardinality(from..=to);
        state.lacks(run).into_iter().map(count).sum()
    }
}
