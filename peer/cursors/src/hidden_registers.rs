//! Keeps a cursor from skipping transactions of private registers that are hidden in this peer's copy of its
//! filters.
//!
//! A cursor remembers its earlier filters, and holds back the transactions that only those select. The peers
//! that store the cursor, its *keepers*, exchange this history. A keeper that is not a member of a private
//! register gets each filter without that register. A member that has heard only from that keeper would then
//! skip the register's transactions.
//!
//! Each filter therefore carries the number of its private registers. A filter that lists fewer is
//! *incomplete*, and is *widened*: treated as if it selected all private registers.

use sorcha_peer_core::failover::{CursorReplica, FilterHistory, FilterUse, RegisterLabel, Selection};
use sorcha_peer_core::types::WallTime;

use crate::storage::StoreView;

/// The pattern that matches every private register, whose full name is `domain/name`.
const ALL_PRIVATE: &str = "*/*";

fn is_incomplete(filter: &FilterUse) -> bool {
    filter.selection.labels.values().flatten().count() < filter.private_count as usize
}

fn widen_incomplete(history: &FilterHistory) -> FilterHistory {
    let mut widened = history.clone();
    for filter in widened.uses.values_mut().filter(|filter| is_incomplete(filter)) {
        filter.selection.labels.insert(RegisterLabel::Pattern(ALL_PRIVATE.to_owned()), None);
    }
    widened
}

/// The earlier filters whose transactions the cursor holds back: [`FilterHistory::protected`], with
/// incomplete filters widened.
pub(crate) fn find_protected(history: &FilterHistory) -> Vec<Selection> {
    widen_incomplete(history).protected()
}

/// All filters of a cursor, with incomplete ones widened. An empty list means that the filters are unknown.
///
/// The list is empty if this peer was not sent the filter of the keeper that claimed the cursor. That keeper
/// may be a non-member, which does not count the private registers that it does not know.
pub(crate) fn list_selections(replica: &CursorReplica) -> Vec<Selection> {
    if replica.filter.is_none() {
        return Vec::new();
    }
    widen_incomplete(&replica.history).uses.into_values().map(|filter| filter.selection).collect()
}

/// Returns the replica's history for a subscriber that claims the cursor with `selection`.
///
/// A keeper cannot count a private register that it does not know, for example on a new disk. The history
/// then shows no private register, although the replica's filter is hidden because of one. If `selection`
/// names none either, the subscriber has dropped that register, so the current filter is incomplete.
pub(crate) fn count_unknown_register(replica: &CursorReplica, selection: &Selection) -> FilterHistory {
    let names_private = |selection: &Selection| selection.labels.values().any(Option::is_some);
    let is_filter_hidden = replica.claim.is_some() && replica.filter.is_none();
    let mut history = replica.history.clone();
    if is_filter_hidden
        && !names_private(selection)
        && let Some(current) = history.current_mut().filter(|current| !names_private(&current.selection))
    {
        current.private_count = current.private_count.max(1);
    }
    history
}

/// Returns the history with `selection` as its current filter. Unlike [`FilterHistory::adopt`], it never
/// mistakes an incomplete filter for `selection` because their visible registers are the same.
pub(crate) fn adopt_selection(
    history: &FilterHistory,
    selection: &Selection,
    author: u64,
    now: WallTime,
    store: &dyn StoreView,
) -> FilterHistory {
    let mut widened = widen_incomplete(history);
    widened.adopt(selection, author, now);
    // The widening serves only the comparison, so the other filters are copied from the original history.
    let uses = widened.uses.into_iter().map(|(id, filter)| match history.uses.get(&id) {
        Some(known) if !filter.selection.is_equivalent(selection) => (id, known.clone()),
        _ => (id, identify_private_registers(filter, store)),
    });
    FilterHistory { creator: widened.creator, uses: uses.collect() }
}

/// Gives the filter the ids and the number of the private registers that this peer knows. The keeper that
/// added the filter may not have known them, and a register without its id stays hidden even from members.
fn identify_private_registers(mut filter: FilterUse, store: &dyn StoreView) -> FilterUse {
    let mut count = 0;
    for (label, id) in filter.selection.labels.iter_mut().filter(|(_, id)| id.is_some()) {
        if let Some(known) = store.private_id(label.text()) {
            *id = Some(known);
            count += 1;
        }
    }
    FilterUse { private_count: filter.private_count.max(count), ..filter }
}

/// Merges two histories like [`FilterHistory::merge`]. If two keepers began them independently, each keeper
/// may have skipped the other's hidden registers. A filter's `passed` is the time at which it last began to
/// skip the transactions of other filters. These times therefore come from a merge of the widened histories.
pub(crate) fn merge_histories(history: &mut FilterHistory, other: &FilterHistory) {
    let mut widened = widen_incomplete(history);
    widened.merge(&widen_incomplete(other));
    history.merge(other);
    for (id, filter) in &mut history.uses {
        filter.passed =
            filter.passed.max(widened.uses.get(id).map_or(0, |widened_filter| widened_filter.passed));
    }
}

#[cfg(test)]
mod tests {
    use sorcha_peer_core::register::RegisterId;
    use sorcha_peer_core::types::PeerId;

    use super::*;

    const NOW: WallTime = WallTime::CLOCK_SET_MIN;
    const PRIVATE: &str = "shop.test/pay";

    fn select_orders() -> Selection {
        Selection { labels: [(RegisterLabel::Name("orders".into()), None)].into(), ..Selection::default() }
    }

    /// A history that `author` has begun with a filter that names so many private registers.
    fn begin_history(author: u64, selection: &Selection, private_count: u32) -> FilterHistory {
        let mut history = FilterHistory::default();
        history.adopt(selection, author, NOW);
        for filter in history.uses.values_mut() {
            filter.private_count = private_count;
        }
        history
    }

    #[test]
    fn a_private_register_that_a_non_member_has_left_out_of_an_earlier_filter_is_held_back() {
        for (private_count, is_held_back) in [(0, false), (1, true)] {
            let mut history = begin_history(1, &select_orders(), private_count);
            history.adopt(&Selection::default(), 1, NOW);
            let protected = find_protected(&history);
            let selects_private = |earlier: &Selection| earlier.matches(&PeerId::of_uri("origin"), PRIVATE);
            assert_eq!(protected.iter().any(selects_private), is_held_back);
        }
    }

    #[test]
    fn a_cursor_that_was_created_twice_has_a_gap_in_a_register_that_was_hidden_at_the_merge() {
        let mut complete = select_orders();
        complete.labels.insert(RegisterLabel::Name(PRIVATE.into()), Some(RegisterId([7; 16])));
        let mut history = begin_history(2, &select_orders(), 0);
        merge_histories(&mut history, &begin_history(1, &select_orders(), 1));
        // A member sends the same filter later, with its private register.
        merge_histories(&mut history, &begin_history(1, &complete, 1));
        assert!(history.has_missed(&complete));
    }
}
