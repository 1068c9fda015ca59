//! Tells the reader of a cursor what the cursor has passed outside this subscription: at other peers, before
//! a restore, or under its earlier filters.
//!
//! For example, a cursor's filter changes from `orders` to `orders` and `invoices`. The track of the new
//! filter begins at the cursor's start, so its reader meets transactions that the earlier track has passed.
//! The reader skips the orders among them, because the earlier filter selects those, and delivers the
//! invoices.

use std::collections::BTreeSet;
use std::sync::Arc;

use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::sequence::{Series, Stream};

use crate::delivery::{Run, StoredTransaction};
use crate::failover::{
    CursorReplica, EarlierTrack, FilterHistory, RegisterLabel, Selection, TrackId, TrackPositions,
};
use crate::removed_positions::is_settled;
use crate::storage::StoreView;

/// The stored cursor, as one subscription sees it.
#[derive(Debug)]
pub(crate) struct CursorView {
    name: Arc<str>,
    track: TrackId,
    /// The other tracks, when the subscription began.
    earlier: Vec<EarlierTrack>,
    /// The replica at the last [`Self::refresh`].
    replica: Arc<CursorReplica>,
}

impl CursorView {
    pub(crate) fn new(
        name: &Arc<str>,
        history: &FilterHistory,
        positions: &TrackPositions,
        store: &dyn StoreView,
    ) -> Self {
        Self {
            name: Arc::clone(name),
            track: history.current_track(),
            earlier: history.earlier_tracks(positions),
            replica: store.replica(name).unwrap_or_default(),
        }
    }

    /// Takes in what other peers have sent meanwhile.
    pub(crate) fn refresh(&mut self, store: &dyn StoreView) {
        if let Some(replica) = store.replica(&self.name) {
            self.replica = replica;
        }
    }

    /// Whether a transaction that the subscriber's filter selects needs no delivery.
    pub(crate) fn has_acknowledged(&self, stored: &StoredTransaction, store: &dyn StoreView) -> bool {
        let header = stored.envelope.header();
        // A repeat was acknowledged, lost by the disk, and received again at a new position.
        let is_repeat = |track| store.is_repeat_for(&self.name, track, stored.position);
        self.replica.has_acknowledged(self.track, header)
            || is_repeat(self.track)
            || self.earlier.iter().any(|earlier| {
                (earlier.state.has(stored.position) || is_repeat(earlier.track))
                    && earlier.selection.matches(&header.origin, &header.register)
            })
    }

    /// The highest sequence number of `series` that the track has passed below the number in `header`. The
    /// reader waits for no number up to it.
    pub(crate) fn last_before(&self, header: &Header, series: Series) -> Option<u64> {
        let numbers = self.replica.numbers_from_start(self.track);
        let sets = numbers.flat_map(|numbers| [&numbers.acknowledged, &numbers.missed]);
        sets.filter_map(|set| set.last_before(header, series)).max()
    }

    /// Whether the track has passed all these numbers at some peer.
    pub(crate) fn has_passed(&self, stream: &Stream, numbers: Run) -> bool {
        self.replica.has_passed(self.track, stream, numbers)
    }

    /// Splits a run into parts that each earlier track has passed either wholly or not at all, as
    /// [`Self::has_missed`] needs them.
    pub(crate) fn split(&self, run: Run) -> Vec<Run> {
        let (first, last) = run;
        let unpassed = self.earlier.iter().flat_map(|earlier| earlier.state.lacks(run));
        // A part ends just before each unpassed range, and with that range.
        let ends = unpassed.flat_map(|(from, to)| [from - 1, to]).chain([last]);
        let ends: BTreeSet<u64> = ends.filter(|end| *end >= first).collect();
        let mut next = first;
        ends.into_iter().map(|end| (std::mem::replace(&mut next, end.saturating_add(1)), end)).collect()
    }

    /// Whether a subscriber with this filter may have missed a transaction in a run of removed positions.
    pub(crate) fn has_missed(&self, selection: &Selection, run: Run, store: &dyn StoreView) -> bool {
        let replica = &self.replica;
        // The subscriber is not owed the registers of other tracks that have passed the whole run. Positions
        // show that at this peer, and the replica's sequence numbers (`is_settled`) at any peer.
        let by_position = self.earlier.iter().filter(|earlier| earlier.state.lacks(run).is_empty());
        let by_number = replica.history.filters().filter(|(track, filter)| {
            *track != self.track && is_settled(store, replica, *track, &filter.selection, run)
        });
        let passed: Vec<&Selection> = by_position
            .map(|earlier| &earlier.selection)
            .chain(by_number.map(|(_, filter)| &filter.selection))
            .collect();
        let owed = selection.without(&passed);
        let is_all_owed = owed.matches_all() && passed.is_empty();
        // A subscriber that is owed everything misses whatever was removed, so the store need not be asked.
        let may_have_lost_owed = || is_all_owed || store.may_have_removed(run.0, &owed, &passed);
        let was_delivered_elsewhere = || is_settled(store, replica, self.track, &owed, run);
        !owed.labels.is_empty() && may_have_lost_owed() && !was_delivered_elsewhere()
    }

    /// Narrows the filter for a read after `position`, by leaving out the open registers that earlier tracks
    /// have passed. Returns the last position to which the narrower filter applies, and that filter. `None`:
    /// the caller reads with the whole filter.
    ///
    /// A register with its own series of sequence numbers is never left out, because its numbers would seem
    /// to be missing. Every private register has its own, a pattern may match one, and at a partial peer
    /// every register has one.
    pub(crate) fn narrow(
        &self,
        selection: &Selection,
        position: u64,
        store: &dyn StoreView,
    ) -> Option<(u64, Selection)> {
        let ahead = || self.earlier.iter().filter(|earlier| earlier.state.position > position);
        let end = ahead().map(|earlier| earlier.state.position).min().filter(|_| !store.is_partial())?;
        let owed = selection.without(&ahead().map(|earlier| &earlier.selection).collect::<Vec<_>>());
        let mut narrowed = selection.clone();
        narrowed.labels.retain(|label, private| {
            owed.labels.contains_key(label) || private.is_some() || matches!(label, RegisterLabel::Pattern(_))
        });
        let is_narrower = !narrowed.labels.is_empty() && narrowed.labels.len() < selection.labels.len();
        is_narrower.then_some((end, narrowed))
    }
}
