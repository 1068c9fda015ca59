//! Allows for the private registers that are hidden in this peer's copy of a cursor's filters.
//!
//! The keepers exchange the history of a cursor's filters. A keeper that is not a member of a private
//! register gets each filter without that register, and so does a member that has heard only from that
//! keeper.
//!
//! Each filter therefore carries the number of its private registers. A filter that lists fewer is
//! *incomplete*. No subscriber continues its track. Where a keeper asks what the filter may select, the
//! filter is *widened*: treated as if it selected all private registers.

use crate::failover::{CursorReplica, FilterHistory, Selection, TrackId};

/// The filters of a track, widened. An empty list means that the track may want any transaction.
///
/// The list is empty if this peer was not sent the filter of the cursor's server (`replica.filter`). The
/// history alone cannot be trusted then: before 0.5.0, a keeper leaves the private registers that it does not
/// know out of `private_count`.
pub(crate) fn list_selections(replica: &CursorReplica, track: TrackId) -> Vec<Selection> {
    let filters = replica.history.filters().filter(|(own, _)| *own == track && replica.filter.is_some());
    filters.map(|(_, filter)| filter.widened()).collect()
}

/// Returns the replica's history for a subscriber that claims the cursor with `selection`.
///
/// Say that the last subscriber read `acme/orders` at a keeper before 0.5.0, which did not know that register
/// and so did not count it. This peer then has a claim without a filter, and a history without a private
/// register. If `selection` names no private register either, the subscriber has dropped `acme/orders`. The
/// current filter is marked as incomplete, so that the subscriber gets a new track.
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

/// Merges two histories like [`FilterHistory::merge`]. If two keepers began them independently, each keeper
/// may have skipped the other's hidden registers. A filter's `passed` is the time at which it last began to
/// skip the transactions of other filters. These times therefore come from a merge of the widened histories.
pub(crate) fn merge_histories(history: &mut FilterHistory, other: &FilterHistory) {
    let mut widened = history.widened();
    widened.merge(&other.widened());
    history.merge(other);
    for (id, filter) in &mut history.uses {
        filter.passed =
            filter.passed.max(widened.uses.get(id).map_or(0, |widened_filter| widened_filter.passed));
    }
}

#[cfg(test)]
mod tests {
    use crate::failover::RegisterLabel;
    use sorcha_peer_core::register::RegisterId;
    use sorcha_peer_core::types::WallTime;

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
