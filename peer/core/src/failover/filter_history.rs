//! Remembers the filters with which a cursor (a subscriber's stored progress) was read, so that the cursor
//! never silently *passes* (skips) transactions that an earlier filter selects.
//!
//! Say that a cursor reads `orders`, and a second job uses its name for `refunds`. The cursor then holds the
//! orders back instead of passing them. If it has to pass them after all, for example because it has held
//! back too many, it records that here, and the next subscriber of `orders` gets a *gap*: a notice that it
//! has missed transactions.
//!
//! Events are ordered by *stamps*: Unix times in milliseconds, each of which is higher than all stamps that
//! the history already has.

use std::collections::{BTreeMap, BTreeSet};

use super::selection::{RegisterLabel, Selection};
use crate::data::register::RegisterId;
use crate::types::WallTime;

/// The limit on remembered filters. Beyond it, the filter that was adopted longest ago is forgotten.
const USES_MAX: usize = 16;
/// The limit on the encoded size of a history, which has to fit into one message. Old filters are forgotten
/// to meet it.
const BYTES_MAX: usize = 16 * 1024;
/// An upper bound of the encoded size of a `FilterUse`, without its labels (names or patterns of registers)
/// and origins (publishing peers).
const USE_BYTES: usize = 56;
/// An upper bound of the encoded size of a label or an origin, without the label's text.
const ITEM_BYTES: usize = 36;

/// One filter of a cursor. Each stamp only grows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FilterUse {
    pub selection: Selection,
    /// How many private registers the filter names, including those that are hidden from this peer's
    /// `selection`.
    pub private_count: u32,
    /// When the cursor last changed to this filter.
    pub adopted: u64,
    /// When the cursor, with this filter, last began to pass transactions that another filter selects; 0:
    /// never.
    pub passed: u64,
    /// Subscribers with this filter have acknowledged a gap for everything that was passed up to this stamp.
    pub reported: u64,
}

/// The filters of one cursor.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FilterHistory {
    /// Identifies the peer and start that began the history, so that a merge can detect histories that were
    /// begun independently.
    pub creator: u64,
    /// The filters, by an arbitrary id that is the same at all peers.
    pub uses: BTreeMap<u64, FilterUse>,
}

impl FilterHistory {
    /// The filter that was adopted last.
    pub fn current(&self) -> Option<&FilterUse> {
        self.uses.values().max_by_key(|filter| filter.adopted)
    }

    /// Like [`Self::current`], for a change.
    pub fn current_mut(&mut self) -> Option<&mut FilterUse> {
        self.uses.values_mut().max_by_key(|filter| filter.adopted)
    }

    /// The current time as a stamp, raised if necessary above all stamps in the history.
    fn next_stamp(&self, now: WallTime) -> u64 {
        let stamps = self.uses.values().map(|filter| filter.adopted.max(filter.passed).saturating_add(1));
        stamps.fold(now.as_unix_ms(), u64::max)
    }

    /// Makes this the current filter. `author` differs between peers, and between the starts of a peer.
    pub fn adopt(&mut self, selection: &Selection, author: u64, now: WallTime) {
        match self.current() {
            Some(current) if current.selection.is_equivalent(selection) => return,
            Some(_) => {}
            None => self.creator = author,
        }
        let adopted = self.next_stamp(now);
        if let Some(known) = self.uses.values_mut().find(|filter| filter.selection.is_equivalent(selection)) {
            known.adopted = adopted;
            return;
        }
        // A new filter gets no gap for what was passed before it existed, unless an earlier filter had
        // selected those transactions too.
        let reported = if self.has_missed(selection) { 0 } else { self.last_passed() };
        self.uses.insert(
            // The filter's id. `author` keeps apart the filters that two peers adopt with the same stamp.
            adopted ^ author,
            FilterUse { selection: selection.clone(), private_count: 0, adopted, passed: 0, reported },
        );
        self.forget_excess();
    }

    /// The earlier filters whose transactions the cursor holds back. Empty once the cursor has begun to pass
    /// them.
    pub fn protected(&self) -> Vec<Selection> {
        let Some(current) = self.current().filter(|current| current.passed < current.adopted) else {
            return Vec::new();
        };
        let all = self.uses.values().map(|filter| &filter.selection);
        all.filter(|selection| !current.selection.covers(selection)).cloned().collect()
    }

    /// Records that the cursor no longer holds back the transactions of earlier filters.
    pub fn mark_passed(&mut self, now: WallTime) {
        let stamp = self.next_stamp(now);
        if let Some(current) = self.current_mut() {
            current.passed = stamp;
        }
    }

    /// Records that a subscriber with the current filter has acknowledged the gap.
    pub fn mark_reported(&mut self) {
        let stamp = self.last_passed();
        if let Some(current) = self.current_mut() {
            current.reported = stamp;
        }
    }

    fn last_passed(&self) -> u64 {
        self.uses.values().map(|filter| filter.passed).max().unwrap_or(0)
    }

    /// Whether a subscriber with this filter must get a gap, because the cursor may have passed transactions
    /// that both this filter and an earlier one select.
    pub fn has_missed(&self, selection: &Selection) -> bool {
        let mut passing = self.uses.values().filter(|filter| filter.passed > 0);
        passing.any(|passing| selection.labels.keys().any(|label| self.has_passed(passing, selection, label)))
    }

    /// Whether the cursor, while it had the filter `passing`, may have passed transactions of `label` that
    /// `selection` and a remembered filter select, and no gap has been acknowledged for them.
    fn has_passed(&self, passing: &FilterUse, selection: &Selection, label: &RegisterLabel) -> bool {
        let covers = |filter: &FilterUse| filter.selection.covers_label(label, &selection.origins);
        let was_wanted = |FilterUse { selection: earlier, .. }: &FilterUse| {
            let mut overlapping = earlier.labels.keys().filter(|wanted| wanted.overlaps(label));
            earlier.shares_origin(selection)
                && overlapping.any(|wanted| !passing.selection.covers_label(wanted, &earlier.origins))
        };
        let is_reported =
            self.uses.values().any(|filter| filter.reported >= passing.passed && covers(filter));
        !covers(passing) && !is_reported && self.uses.values().any(was_wanted)
    }

    /// Adds another peer's history of the same cursor.
    pub fn merge(&mut self, other: &Self) {
        if other.uses.is_empty() {
            return;
        }
        let mut other = other.clone();
        if self.uses.is_empty() {
            self.creator = other.creator;
        } else if self.creator != other.creator {
            // The two histories were begun independently. The stamp is higher than all stamps in both.
            let stamp = other.next_stamp(WallTime::from_unix_ms(self.next_stamp(WallTime::default())));
            other.mark_passed_unless_aware(self, stamp);
            self.mark_passed_unless_aware(&other, stamp);
            self.creator = self.creator.min(other.creator);
        }
        for (id, theirs) in other.uses {
            let own = self.uses.entry(id).or_insert_with(|| theirs.clone());
            own.selection.include(&theirs.selection);
            own.private_count = own.private_count.max(theirs.private_count);
            own.adopted = own.adopted.max(theirs.adopted);
            own.passed = own.passed.max(theirs.passed);
            own.reported = own.reported.max(theirs.reported);
        }
        self.forget_excess();
    }

    /// Marks each filter as having passed transactions unless it covers all filters of `other`. A peer that
    /// created the cursor again, for example on a new disk, did not know those filters and has held nothing
    /// back for them.
    fn mark_passed_unless_aware(&mut self, other: &Self, stamp: u64) {
        for own in self.uses.values_mut() {
            if other.uses.values().any(|theirs| !own.selection.covers(&theirs.selection)) {
                own.passed = stamp;
            }
        }
    }

    fn forget_excess(&mut self) {
        while (self.uses.len() > USES_MAX || self.uses.len() > 1 && self.encoded_bytes_max() > BYTES_MAX)
            && let Some((&oldest, _)) = self.uses.iter().min_by_key(|(_, filter)| filter.adopted)
        {
            self.uses.remove(&oldest);
        }
    }

    pub(super) fn encoded_bytes_max(&self) -> usize {
        let bytes = |FilterUse { selection, .. }: &FilterUse| {
            let texts: usize = selection.labels.keys().map(|label| label.text().len()).sum();
            USE_BYTES + texts + ITEM_BYTES * (selection.labels.len() + selection.origins.len())
        };
        self.uses.values().map(bytes).sum()
    }

    pub(super) fn private_registers(&self) -> impl Iterator<Item = RegisterId> {
        self.uses.values().flat_map(|filter| filter.selection.labels.values().flatten().copied())
    }

    /// A copy of the history for a peer that may learn of only the private registers in `shared`.
    pub(super) fn limited_to(&self, shared: &BTreeSet<RegisterId>) -> Self {
        // A history exceeds the limit only if its single filter does. It is then left out, so that the
        // progress still fits into a message.
        let mut limited = if self.encoded_bytes_max() > BYTES_MAX { Self::default() } else { self.clone() };
        for filter in limited.uses.values_mut() {
            filter.selection.labels.retain(|_, private| private.is_none_or(|id| shared.contains(&id)));
        }
        limited
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: WallTime = WallTime::CLOCK_SET_MIN;

    fn select(labels: &str) -> Selection {
        let label = |text: &str| {
            if text.contains('*') {
                RegisterLabel::Pattern(text.into())
            } else {
                RegisterLabel::Name(text.into())
            }
        };
        Selection {
            labels: labels.split(' ').map(|text| (label(text), None)).collect(),
            ..Selection::default()
        }
    }

    fn history(author: u64, filters: &[&str]) -> FilterHistory {
        let mut history = FilterHistory::default();
        for filter in filters {
            history.adopt(&select(filter), author, NOW);
        }
        history
    }

    #[test]
    fn only_a_filter_that_selects_less_holds_transactions_back() {
        assert_eq!(history(1, &["orders", "refunds"]).protected(), [select("orders")]);
        assert_eq!(history(1, &["orders-*", "orders-eu"]).protected(), [select("orders-*")]);
        assert_eq!(history(1, &["orders", "refunds orders"]).protected(), []);
        assert_eq!(history(1, &["orders-eu*", "orders-*"]).protected(), []);
    }

    #[test]
    fn passed_transactions_are_reported_once_to_each_filter_that_selects_them() {
        let mut history = history(1, &["orders refunds invoices", "invoices"]);
        assert!(!history.has_missed(&select("orders")));
        history.mark_passed(NOW);
        assert_eq!(history.protected(), []);
        for (filter, has_missed) in [
            ("invoices", false),
            ("invoices news", false),
            ("orders", true),
            ("orders news", false),
            ("r*", true),
        ] {
            history.adopt(&select(filter), 1, NOW);
            assert_eq!(history.has_missed(&select(filter)), has_missed, "{filter}");
            history.mark_reported();
            assert!(!history.has_missed(&select(filter)), "{filter}");
        }
    }

    #[test]
    fn a_cursor_that_was_created_twice_has_a_gap_only_if_the_filters_differ() {
        for (second, has_missed) in [("orders", false), ("refunds", true)] {
            let mut one = history(1, &["orders"]);
            let mut other = history(2, &[second]);
            one.merge(&other);
            other.merge(&history(1, &["orders"]));
            assert_eq!((one.has_missed(&select("orders")), &one), (has_missed, &other));
        }
    }
}
