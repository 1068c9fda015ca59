//! Decides whether a cursor may silently pass positions whose transactions retention has removed, or has to
//! report a gap.
//!
//! Say that retention has removed position 7 here, which held an origin's number 3. If the replica shows that
//! number 3 was acknowledged at another keeper, the cursor passes position 7 without a gap.
//!
//! A removed transaction is *owed* in a track if the track's filter may select it and no keeper has passed
//! its number there. Its position then stays unacknowledged, and may become a gap when this peer serves the
//! cursor.

use std::slice;

use sorcha_peer_core::sequence::Numbered;

use crate::delivery::{CursorState, Run, RunSet};
use crate::failover::{AcknowledgedNumbers, CursorReplica, ReplicatedCursor, Selection, TrackId};
use crate::hidden_registers::list_selections;
use crate::removed_ranges::{RemovedRange, RemovedRanges};
use crate::start_times::read_start_times;
use crate::storage::StoreView;

fn overlap(one: Run, other: Run) -> bool {
    one.0 <= other.1 && other.0 <= one.1
}

/// Whether one of the filters may select a transaction of the range. An empty list means that the cursor's
/// filters are unknown, as with an older stored cursor, so the cursor may want anything.
fn is_wanted(range: &RemovedRange, selections: &[Selection]) -> bool {
    selections.is_empty() || selections.iter().any(|selection| range.may_match(selection))
}

/// Whether no transaction of a removed range needs a gap in a track.
fn is_passed(replica: &CursorReplica, track: TrackId, range: &RemovedRange) -> bool {
    replica.has_passed(track, &range.stream, range.numbers) && !was_republished_in_vain(replica, track, range)
}

/// Whether a range needs a gap although it counts as missed before the cursor's start. That happens if its
/// origin republished it after the start, and it expired again before a subscriber acknowledged it.
fn was_republished_in_vain(replica: &CursorReplica, track: TrackId, range: &RemovedRange) -> bool {
    let covers = |numbers: &AcknowledgedNumbers| numbers.covers_range(&range.stream, range.numbers);
    let start = || read_start_times(&replica.first).remove(&range.stream.private());
    replica.numbers(TrackId::START).is_some_and(|before_start| covers(&before_start.missed))
        && start().is_some_and(|start| range.published >= start)
        && !replica.numbers_from_start(track).any(|numbers| covers(&numbers.acknowledged))
}

/// The runs that overlap `within` and may have an owed transaction, in any order.
fn find_owed(
    removed: &RemovedRanges,
    replica: &CursorReplica,
    track: TrackId,
    selections: &[Selection],
    within: Run,
) -> impl Iterator<Item = Run> {
    // At its size limit, the store has evicted the oldest ranges and forgotten their numbers. They count as
    // owed unless all were published before the cursor's start.
    let evicted = removed.evicted();
    let owes_evicted = within.0 <= evicted.position
        && read_start_times(&replica.first).get(&None).is_none_or(|start| evicted.published >= *start);
    let owed = removed.iter().filter(move |range| {
        overlap(range.positions, within) && is_wanted(range, selections) && !is_passed(replica, track, range)
    });
    owed.map(|range| range.positions).chain(owes_evicted.then_some((1, evicted.position)))
}

/// Whether the sequence numbers prove that a subscriber with this filter misses nothing in a run of removed
/// positions.
pub(crate) fn is_settled(
    store: &dyn StoreView,
    replica: &CursorReplica,
    track: TrackId,
    selection: &Selection,
    run: Run,
) -> bool {
    let removed = store.removed_ranges();
    store.last_unnumbered() < run.0
        && run.1 <= removed.last_position()
        && find_owed(&removed, replica, track, slice::from_ref(selection), run).next().is_none()
}

/// Whether a cursor has an owed transaction at or before `last_position` that was published before this time.
pub(crate) fn owes_old_transaction(
    store: &dyn StoreView,
    cursor: &ReplicatedCursor,
    last_position: u64,
    before_unix_ms: u64,
) -> bool {
    let track = cursor.replica.history.current_track();
    let state = cursor.positions.get(track);
    let selections = list_selections(&cursor.replica, track);
    store.removed_ranges().iter().any(|range| {
        range.positions.0 <= last_position
            && range.published.as_unix_ms() < before_unix_ms
            && !state.lacks(range.positions).is_empty()
            && is_wanted(range, &selections)
            && !is_passed(&cursor.replica, track, range)
    })
}

/// The start position of a track that this peer learns of from another keeper. It is `earliest`, or just
/// before the first owed transaction if that lies earlier.
pub(crate) fn find_replica_start(
    store: &dyn StoreView,
    replica: &CursorReplica,
    track: TrackId,
    earliest: u64,
) -> u64 {
    let removed = store.removed_ranges();
    let selections = list_selections(replica, track);
    let owed = find_owed(&removed, replica, track, &selections, (1, earliest));
    owed.map(|(first, _)| first.saturating_sub(1)).fold(earliest, u64::min)
}

/// The positions in `after + 1..=end` that this peer may acknowledge in an import. A stored transaction
/// qualifies if the replica has acknowledged its number. An empty position qualifies only if no removed
/// transaction is owed there. `held` must list all stored transactions in that range that are not
/// acknowledged here, by position.
pub(crate) fn find_passable(
    store: &dyn StoreView,
    replica: &CursorReplica,
    track: TrackId,
    mut after: u64,
    end: u64,
    held: &[Numbered],
) -> RunSet {
    let removed = store.removed_ranges();
    let last_unnumbered = store.last_unnumbered();
    let none = AcknowledgedNumbers::default();
    let acknowledged = replica.numbers(track).map_or(&none, |numbers| &numbers.acknowledged);
    if removed.last_position() <= after {
        return acknowledged.find_positions(after, held);
    }
    let selections = list_selections(replica, track);
    let owed: RunSet = find_owed(&removed, replica, track, &selections, (after + 1, end)).collect();
    // Cuts a run down to the positions for which the store knows the numbers of all removed transactions.
    let numbered_part = |(from, to): Run| (from.max(last_unnumbered + 1), to.min(removed.last_position()));
    let mut runs = Vec::new();
    for &Numbered { position, stream, sequence } in held {
        let is_acknowledged = acknowledged.covers_range(&stream, (sequence, sequence));
        if after + 1 < position {
            // Positions whose numbers the store does not know, such as those of older removals, are passed
            // only before an acknowledged transaction.
            let empty = (after + 1, position - 1);
            runs.extend(owed.lacks(if is_acknowledged { empty } else { numbered_part(empty) }));
        }
        runs.extend(is_acknowledged.then_some((position, position)));
        after = position;
    }
    runs.extend(owed.lacks(numbered_part((after + 1, end))));
    runs.into_iter().collect()
}

/// The numbers of removed transactions that the cursor has now passed, for the replica's `missed` set. `runs`
/// are the newly acknowledged positions, ascending, and `passed` includes them. A removed range counts only
/// once all its positions are passed.
pub(crate) fn find_passed_numbers(
    store: &dyn StoreView,
    replica: &CursorReplica,
    track: TrackId,
    passed: &CursorState,
    runs: &[Run],
) -> AcknowledgedNumbers {
    let removed = store.removed_ranges();
    let mut numbers = AcknowledgedNumbers::default();
    if runs.first().is_none_or(|(first, _)| *first > removed.last_position()) {
        return numbers;
    }
    let selections = list_selections(replica, track);
    let kept_from = store.kept_from();
    for range in removed.iter() {
        let next_run = runs.get(runs.partition_point(|(_, to)| *to < range.positions.0));
        // A restore or a longer retention can bring removed transactions back, at new positions.
        let cannot_return =
            || kept_from.get(&range.stream.private()).is_some_and(|from| range.published < *from);
        // This peer also passes unwanted ranges when it imports progress. They are left out, because a keeper
        // before 0.5.0 may still deliver them under a wider filter.
        if next_run.is_some_and(|run| overlap(*run, range.positions))
            && is_wanted(range, &selections)
            && cannot_return()
            && passed.lacks(range.positions).is_empty()
        {
            numbers.add(range.stream, &[range.numbers]);
        }
    }
    numbers
}

#[cfg(test)]
mod tests {
    use sorcha_peer_core::sequence::{Series, Stream};
    use sorcha_peer_core::types::{PeerId, WallTime};

    use super::*;
    use crate::START_TIMES_ORIGIN;
    use crate::failover::TrackNumbers;

    #[test]
    fn a_transaction_that_is_republished_after_the_start_of_a_cursor_is_owed_until_it_is_acknowledged() {
        let stream = Stream { incarnation: 1, origin: PeerId::of_uri("till"), series: Series::AllOpen };
        let start_times = Stream { incarnation: 0, origin: START_TIMES_ORIGIN, ..stream };
        let mut left_out = TrackNumbers::default();
        left_out.acknowledged.add(start_times, &[(1_000, u64::MAX)]);
        left_out.missed.add(stream, &[(7, 7)]);
        let mut replica = CursorReplica::default();
        replica.add_numbers(TrackId::FIRST, &left_out);
        replica.add_numbers(TrackId::START, &left_out);
        let is_owed = |replica: &CursorReplica, published_ms| {
            let numbered = Numbered { position: 3, stream, sequence: 7 };
            let mut removed = RemovedRanges::default();
            removed.add(&[RemovedRange::new(numbered, "orders", WallTime::from_unix_ms(published_ms))]);
            find_owed(&removed, replica, TrackId::FIRST, &[], (1, 3)).next().is_some()
        };
        assert!(!is_owed(&replica, 999));
        assert!(is_owed(&replica, 1_000));
        replica.first.acknowledged.add(stream, &[(7, 7)]);
        assert!(!is_owed(&replica, 1_000));
    }
}
