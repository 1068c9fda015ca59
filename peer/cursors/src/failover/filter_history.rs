//! Remembers the filters with which a cursor was read, and which track has the progress under each of them. A
//! track also passes the transactions that its filter excludes, so another filter normally needs a track of
//! its own.
//!
//! The first track can belong to several filters: peers before 0.5.0 use it for every filter, and two peers
//! can create one cursor independently. It may then have passed, under one filter, transactions that another
//! one selects. For example, a subscriber of `orders` passes the refunds that a subscriber of `refunds` has
//! not got yet. The history records that in [`FilterUse::passed`], and the next subscriber of those
//! transactions gets a gap.
//!
//! A subscription calls [`FilterHistory::adopt`] to get its track, and [`FilterHistory::has_missed`] to learn
//! whether it begins with such a gap. Changes are ordered by *stamps*: Unix times in milliseconds, each of
//! which is higher than all stamps that the history already has.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::WallTime;

use super::selection::{RegisterLabel, Selection};
use super::tracks::{TrackId, TrackPositions};
use crate::delivery::CursorState;

/// The limit on remembered filters. Beyond it, the filter that was adopted longest ago is forgotten, with
/// its track.
pub(super) const USES_MAX: usize = 16;
/// The limit on the encoded size of a history, which has to fit into one message. The oldest filters are
/// not sent if they exceed it.
const BYTES_MAX: usize = 16 * 1024;
/// An upper bound of the encoded size of a `FilterUse`, without its labels and origins.
const USE_BYTES: usize = 58;
/// An upper bound of the encoded size of a label or an origin, without the label's text.
const ITEM_BYTES: usize = 36;
/// The pattern that matches every private register, whose full name is `domain/name`.
const ALL_PRIVATE: &str = "*/*";

/// One filter of a cursor. Each stamp only grows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FilterUse {
    pub selection: Selection,
    /// How many private registers the filter names, including those that are hidden from this peer's
    /// `selection`.
    pub private_count: u32,
    /// `false`: the filter's progress is in the first track.
    pub has_own_track: bool,
    /// When the cursor last changed to this filter.
    pub adopted: u64,
    /// When the first track, with this filter, last began to pass transactions that another filter selects;
    /// 0: never.
    pub passed: u64,
    /// Subscribers with this filter have acknowledged a gap for everything that was passed up to this stamp.
    pub reported: u64,
}

impl FilterUse {
    /// Whether `selection` has all private registers of the filter. A peer is not told of those of which it
    /// is no member, nor of those that the sender did not know.
    fn is_complete(&self) -> bool {
        count_private(&self.selection) >= self.private_count
    }

    /// All that the filter may select. An incomplete filter may select any private register.
    pub fn widened(&self) -> Selection {
        let mut widened = self.selection.clone();
        if !self.is_complete() {
            widened.labels.insert(RegisterLabel::Pattern(ALL_PRIVATE.to_owned()), None);
        }
        widened
    }

    /// Replaces the ids of private registers that the peer which added the filter did not know. Such a
    /// register is hidden even from its members. `find_id` looks a register up by its name.
    fn identify_private_registers(&mut self, find_id: impl Fn(&str) -> Option<RegisterId>) {
        for (label, id) in self.selection.labels.iter_mut().filter(|(_, id)| id.is_some()) {
            *id = find_id(label.text()).max(*id);
        }
        self.private_count = self.private_count.max(count_private(&self.selection));
    }

    fn track(&self, id: u64) -> TrackId {
        if self.has_own_track { TrackId(id) } else { TrackId::FIRST }
    }

    fn encoded_bytes_max(&self) -> usize {
        let Selection { labels, origins } = &self.selection;
        let texts: usize = labels.keys().map(|label| label.text().len()).sum();
        USE_BYTES + texts + ITEM_BYTES * (labels.len() + origins.len())
    }
}

fn count_private(selection: &Selection) -> u32 {
    selection.labels.values().flatten().count() as u32
}

/// What a cursor has passed at one peer under a filter that it no longer uses.
#[derive(Debug, Clone)]
pub struct EarlierTrack {
    pub track: TrackId,
    /// Only the transactions that this selects count as passed.
    pub selection: Selection,
    pub state: CursorState,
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

    /// The track of the filter that was adopted last.
    pub fn current_track(&self) -> TrackId {
        self.filters().max_by_key(|(_, filter)| filter.adopted).map_or(TrackId::FIRST, |(track, _)| track)
    }

    /// Each filter with its track.
    pub fn filters(&self) -> impl Iterator<Item = (TrackId, &FilterUse)> {
        self.uses.iter().map(|(id, filter)| (filter.track(*id), filter))
    }

    /// All tracks of the cursor.
    pub fn tracks(&self) -> impl Iterator<Item = TrackId> {
        let own = self.filters().map(|(track, _)| track).filter(|track| *track != TrackId::FIRST);
        [TrackId::FIRST, TrackId::START].into_iter().chain(own)
    }

    /// The tracks other than the current one, once for each of their filters that selects anything.
    pub fn earlier_tracks(&self, positions: &TrackPositions) -> Vec<EarlierTrack> {
        let current = self.current_track();
        self.filters()
            .filter(|(track, filter)| *track != current && !filter.selection.labels.is_empty())
            .map(|(track, filter)| EarlierTrack {
                track,
                selection: filter.selection.clone(),
                state: positions.get(track),
            })
            .collect()
    }

    fn filters_of_first_track(&self) -> impl Iterator<Item = &FilterUse> {
        self.uses.values().filter(|filter| !filter.has_own_track)
    }

    /// Whether a subscriber with `selection` may continue the track of `filter`. Both must select the same.
    /// In the first track, `selection` must also cover every other filter of that track, or the subscriber
    /// would pass transactions that those filters want.
    fn may_continue(&self, filter: &FilterUse, selection: &Selection) -> bool {
        let is_covered = |other: &FilterUse| {
            other.is_complete() && (*selection == other.selection || selection.covers(&other.selection))
        };
        filter.is_complete()
            && filter.selection.is_equivalent(selection)
            && (filter.has_own_track || self.filters_of_first_track().all(is_covered))
    }

    /// The current track, if a subscriber with this filter may continue it.
    pub fn find_track(&self, selection: &Selection) -> Option<TrackId> {
        let is_adopted = self.current().is_none_or(|current| self.may_continue(current, selection));
        is_adopted.then(|| self.current_track())
    }

    /// The current time as a stamp, raised if necessary above all stamps in the history.
    fn next_stamp(&self, now: WallTime) -> u64 {
        let stamps = self.uses.values().map(|filter| filter.adopted.max(filter.passed).saturating_add(1));
        stamps.fold(now.as_unix_ms(), u64::max)
    }

    /// Makes this the current filter. Nothing changes if the subscriber may continue the current track.
    /// Otherwise the cursor returns to an earlier filter whose track it may continue, or else adds the filter
    /// with a new track. `author` differs between peers, and between the starts of a peer.
    pub fn adopt(&mut self, selection: &Selection, author: u64, now: WallTime) {
        let is_first = self.uses.is_empty();
        if is_first {
            self.creator = author;
        } else if self.find_track(selection).is_some() {
            return;
        }
        let adopted = self.next_stamp(now);
        let known = self.uses.iter().filter(|(_, filter)| self.may_continue(filter, selection));
        if let Some(id) = known.max_by_key(|(_, filter)| filter.adopted).map(|(id, _)| *id) {
            self.uses.entry(id).and_modify(|known| known.adopted = adopted);
            return;
        }
        let filter = FilterUse {
            selection: selection.clone(),
            private_count: count_private(selection),
            has_own_track: !is_first,
            adopted,
            passed: 0,
            // The new filter owes a gap only if the first track has passed transactions that it selects.
            reported: if self.widened().has_missed(selection) { 0 } else { self.last_passed() },
        };
        // The filter's id. `author` keeps apart the filters that two peers adopt with the same stamp.
        self.uses.insert(adopted ^ author, filter);
        self.forget_excess();
    }

    /// Gives the filters the ids of the private registers that `find_id` knows by now.
    pub fn identify_private_registers(&mut self, find_id: impl Fn(&str) -> Option<RegisterId>) {
        for filter in self.uses.values_mut() {
            filter.identify_private_registers(&find_id);
        }
    }

    /// The history with each filter [widened](FilterUse::widened).
    #[must_use]
    pub fn widened(&self) -> Self {
        let mut widened = self.clone();
        for filter in widened.uses.values_mut() {
            filter.selection = filter.widened();
        }
        widened
    }

    /// Records that a subscriber with the current filter has acknowledged the gap.
    pub fn mark_reported(&mut self) {
        let stamp = self.last_passed();
        if let Some(current) = self.current_mut() {
            current.reported = stamp;
        }
    }

    /// The highest stamp in [`FilterUse::passed`].
    pub fn last_passed(&self) -> u64 {
        self.uses.values().map(|filter| filter.passed).max().unwrap_or(0)
    }

    /// Whether a subscriber with this filter must get a gap, because the first track may have passed
    /// transactions that both this filter and one of the track's filters select.
    pub fn has_missed(&self, selection: &Selection) -> bool {
        let mut passing = self.uses.values().filter(|filter| filter.passed > 0);
        passing.any(|passing| selection.labels.keys().any(|label| self.has_passed(passing, selection, label)))
    }

    /// Whether a subscriber with `selection` must get a gap for `label` (say `refunds`), because the first
    /// track was read with the filter `passing` (say `orders`). That is so if `passing` excludes some refunds
    /// that another filter of the first track wanted, unless a subscriber has acknowledged the gap.
    fn has_passed(&self, passing: &FilterUse, selection: &Selection, label: &RegisterLabel) -> bool {
        let covers = |filter: &FilterUse| filter.selection.covers_label(label, &selection.origins);
        let was_wanted = |FilterUse { selection: earlier, .. }: &FilterUse| {
            let mut overlapping = earlier.labels.keys().filter(|wanted| wanted.overlaps(label));
            earlier.shares_origin(selection)
                && overlapping.any(|wanted| !passing.selection.covers_label(wanted, &earlier.origins))
        };
        let is_reported =
            self.uses.values().any(|filter| filter.reported >= passing.passed && covers(filter));
        !covers(passing) && !is_reported && self.filters_of_first_track().any(was_wanted)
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
            own.has_own_track |= theirs.has_own_track;
            own.adopted = own.adopted.max(theirs.adopted);
            own.passed = own.passed.max(theirs.passed);
            own.reported = own.reported.max(theirs.reported);
        }
        self.forget_excess();
    }

    /// Sets `passed` for each filter of the first track that does not cover all of `other`'s filters of that
    /// track. A peer that created the cursor again, for example on a new disk, did not know those filters.
    fn mark_passed_unless_aware(&mut self, other: &Self, stamp: u64) {
        for own in self.uses.values_mut().filter(|own| !own.has_own_track) {
            if other.filters_of_first_track().any(|theirs| !own.selection.covers(&theirs.selection)) {
                own.passed = stamp;
            }
        }
    }

    fn forget_excess(&mut self) {
        while self.uses.len() > USES_MAX
            && let Some((&oldest, _)) = self.uses.iter().min_by_key(|(_, filter)| filter.adopted)
        {
            self.uses.remove(&oldest);
        }
    }

    pub(super) fn encoded_bytes_max(&self) -> usize {
        self.uses.values().map(FilterUse::encoded_bytes_max).sum()
    }

    pub(super) fn private_registers(&self) -> impl Iterator<Item = RegisterId> {
        self.uses.values().flat_map(|filter| filter.selection.labels.values().flatten().copied())
    }

    /// A copy of the history for a peer that may learn of only the private registers in `shared`.
    pub(super) fn limited_to(&self, shared: &BTreeSet<RegisterId>) -> Self {
        let mut latest: Vec<(&u64, &FilterUse)> = self.uses.iter().collect();
        latest.sort_by_key(|(_, filter)| Reverse(filter.adopted));
        let mut limited = Self::default();
        for (id, filter) in latest {
            if limited.encoded_bytes_max() + filter.encoded_bytes_max() <= BYTES_MAX {
                limited.creator = self.creator;
                limited.uses.insert(*id, filter.clone());
            }
        }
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
            history.adopt(&select(filter), author << 60, NOW);
        }
        history
    }

    /// A history as a peer before 0.5.0 writes it.
    fn history_with_one_track(filters: &[&str]) -> FilterHistory {
        let mut history = history(1, filters);
        for filter in history.uses.values_mut() {
            filter.has_own_track = false;
        }
        history
    }

    #[test]
    fn each_filter_has_one_track_and_returns_to_it() {
        let mut history = FilterHistory::default();
        let tracks =
            ["orders", "orders refunds", "o* orders", "refunds orders", "o*", "orders"].map(|filter| {
                history.adopt(&select(filter), 1 << 60, NOW);
                history.current_track()
            });
        assert_eq!(tracks, [TrackId::FIRST, tracks[1], tracks[2], tracks[1], tracks[2], TrackId::FIRST]);
        assert_eq!(history.tracks().collect::<BTreeSet<_>>().len(), 4);
    }

    #[test]
    fn a_first_track_of_several_filters_continues_only_under_a_filter_that_covers_them() {
        for (filter, continues) in [("orders", false), ("orders refunds", true), ("*", false)] {
            let mut history = history_with_one_track(&["orders refunds", "orders"]);
            history.adopt(&select(filter), 1, NOW);
            assert_eq!(history.current_track() == TrackId::FIRST, continues, "{filter}");
        }
    }

    #[test]
    fn a_filter_with_a_hidden_register_is_not_mistaken_for_its_visible_part() {
        let mut complete = select("orders");
        complete.labels.insert(RegisterLabel::Name("shop.test/pay".into()), Some(RegisterId([0; 16])));
        let mut history = FilterHistory::default();
        history.adopt(&complete, 1, NOW);
        assert_eq!(history.limited_to(&BTreeSet::new()).find_track(&select("orders")), None);

        let id = RegisterId([7; 16]);
        history.identify_private_registers(|_| Some(id));
        assert_eq!(history.limited_to(&[id].into()).find_track(&complete), Some(TrackId::FIRST));
    }

    #[test]
    fn long_filters_are_remembered_although_only_the_latest_fits_into_a_message() {
        let list = |count: usize| (0..count).map(|number| number.to_string()).collect::<Vec<_>>().join(" ");
        let history = history(1, &[&list(300), &list(301)]);
        let sent = history.limited_to(&BTreeSet::new());
        assert_eq!((history.uses.len(), sent.uses.len()), (2, 1));
        assert_eq!(sent.current(), history.current());
    }

    #[test]
    fn passed_transactions_are_reported_once_to_each_filter_that_selects_them() {
        let mut history = history_with_one_track(&["orders refunds invoices", "invoices"]);
        assert!(!history.has_missed(&select("orders")));
        history.current_mut().expect("there are two").passed = NOW.as_unix_ms() + 9;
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
