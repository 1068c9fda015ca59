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
    let private =
        selection.labels.iter().filter(|(label, id)| id.is_some() && store.private_id(label.text()) == **id);
    let private_count = private.count() as u32;
    // The widening serves only the comparison, so the other filters are copied from the original history.
    let uses = widened.uses.into_iter().map(|(id, filter)| match history.uses.get(&id) {
        Some(known) if !filter.selection.is_equivalent(selection) => (id, known.clone()),
        Some(_) => (id, filter),
        None => (id, FilterUse { private_count, ..filter }),
    });
    FilterHistory { creator: widened.creator, uses: uses.collect() }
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
