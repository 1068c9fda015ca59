//! The state beside the transactions: empty positions, losses, and what a snapshot keeps.

use super::*;
use crate::log::change::{Change, CursorRecord, LossRecord};
use crate::log::record::Placement;
use crate::state::State;
use crate::state::positions::Positions;
use crate::{CursorFilter, LogItem};

#[test]
fn a_gap_tells_removed_positions_from_skipped_and_vacated_ones() {
    let mut positions = Positions::default();
    positions.begin_run(10, 20);
    positions.begin_run(30, 30);
    positions.vacated = set_of([4, 5, 21]);
    assert_eq!((positions.run_head(), positions.head), (20, 30));
    assert_eq!([11, 12, 20, 21].map(|position| positions.is_foreign(position)), [false, true, true, false]);
    let describe = |item: LogItem| match item {
        LogItem::Removed { from, to } => format!("removed {from}-{to}"),
        LogItem::Unassigned { from, to } => format!("empty {from}-{to}"),
        LogItem::Transaction(_) => unreachable!("a gap has no transaction"),
    };
    for (gap, expected) in [
        ((3, 10), "removed 3-3, empty 4-5, removed 6-10"),
        ((11, 22), "empty 11-20, empty 21-21, removed 22-22"),
        ((10, 15), "removed 10-10, empty 11-15"),
        ((12, 20), "removed 12-20"),
    ] {
        let items: Vec<String> = positions.describe_gap(gap).into_iter().map(describe).collect();
        assert_eq!(items.join(", "), expected);
    }
    let cursor = CursorState { position: 2, ahead: [(7, 8)].into() };
    assert_eq!([2, 3, 22].map(|to| positions.count_unacknowledged(&cursor, to)), [0, 1, 5]);
}

#[test]
fn consecutive_transactions_end_at_the_first_empty_position() {
    let mut positions = Positions::default();
    positions.held.extend((3..=9).chain([11]));
    assert_eq!(Vec::from_iter(&positions.held), [3, 4, 5, 6, 7, 8, 9, 11]);
    for (after, limit, end) in [(1, 20, 1), (2, 20, 9), (2, 5, 5), (8, 9, 9), (9, 20, 9), (10, 20, 11)] {
        assert_eq!(positions.held_until(after, limit), end);
    }
}

#[test]
fn only_the_oldest_starts_are_forgotten() {
    let mut positions = Positions::default();
    for start in 0..=16_384 {
        positions.begin_run(10 * start, 10 * start + 5);
    }
    assert_eq!(positions.unassigned((0, u64::MAX)).next(), Some((11, 15)));
}

/// Has lost 2 and 3, of which the cursor `billing` had acknowledged 2. The outbox had 3 and 4, and 5 is set
/// aside.
fn state_with_losses() -> State {
    let mut state = State::default();
    for position in 1..=5 {
        let enters_outbox = matches!(position, 3 | 4);
        let is_set_aside = position == 5;
        state.add_transaction(position, Placement { enters_outbox, is_set_aside, moved_from: None });
    }
    let cursor = CursorRecord { name: "billing".to_owned(), position: 2, ..CursorRecord::default() };
    state.apply(&Change::SaveCursor(cursor));
    state.lose(&set_of([2, 3]));
    state.lose(&set_of([3]));
    state.losses.add_ids([(id(2), 2), (id(3), 3)].into_iter());
    state.losses.unseen.insert(2);
    state.losses.is_uncounted = true;
    state
}

#[test]
fn a_snapshot_restores_the_state_also_if_it_is_applied_twice() {
    let mut original = state_with_losses();
    let mut state = State::default();
    let (origin, number) = last(OTHER, 9);
    original.incarnation = 7;
    original.key_age_ms = 8;
    original.floor = at(9);
    original.is_outbox_lost = true;
    original.reasons.note_sealed(6);
    original.removed.add_label(origin, "news", false, 1, 0);
    original.removed.add_label(origin, "test/orders", true, 1, 0);
    original.removed.add_number(id_of("test/orders"), origin, number);
    original.removed.add_unknown(4);
    for _ in 0..2 {
        for change in original.to_changes() {
            state.apply(&change);
        }
        let State { positions, losses, removed, .. } = &state;
        assert_eq!(
            (state.incarnation, state.key_age_ms, state.floor, state.is_outbox_lost),
            (7, 8, at(9), true)
        );
        assert_eq!((positions.head, positions.kept()), (5, set_of([1, 4, 5])));
        assert_eq!((&positions.vacated, &positions.lost), (&set_of([5]), &set_of([2, 3])));
        assert_eq!((&state.outbox, &state.reasons.clean), (&set_of([4]), &set_of([6])));
        assert_eq!((&losses.unseen, &losses.from_outbox), (&set_of([2]), &set_of([3])));
        assert_eq!((losses.position_of(&id(3)), losses.is_uncounted), (Some(3), true));
        assert_eq!(removed.open_registers_of(origin), ["news"]);
        assert!(removed.numbers_of(id_of("test/orders")).into_iter().eq([(origin, number)]));
        assert_eq!([4, 5].map(|from| state.may_have_removed(from, &CursorFilter::default())), [true, false]);
    }
}

#[test]
fn an_uncounted_loss_outlasts_the_return_of_all_known_transactions() {
    let mut state = state_with_losses();
    assert_eq!([3, 4].map(|from| state.may_have_removed(from, &CursorFilter::default())), [true, false]);
    state.apply(&Change::from(LossRecord { settled: (&set_of([3])).into(), ..LossRecord::default() }));
    assert_eq!([2, 3].map(|number| state.losses.position_of(&id(number))), [Some(2), None]);
    state.add_transaction(6, Placement { moved_from: Some(2), ..Placement::default() });
    assert_eq!(*state.cursors.get("billing").expect("a cursor").positions.first.ahead, [(6, 6)]);
    assert!(state.losses.missing.is_empty() && state.losses.is_uncounted);
}
