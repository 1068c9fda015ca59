//! The progress of a cursor under each of its filters.
//!
//! A cursor also *passes* the transactions that its filter excludes, because each of them would otherwise
//! split the progress. So the progress is true only of the transactions that this filter selects, and each
//! filter gets a track of its own. A transaction is done once it is passed in the track of a filter that
//! selects it.
//!
//! Say that a cursor has read `orders`, and now reads `orders` and `refunds`. The new track begins at the
//! cursor's start. The subscriber gets all refunds, but not the orders that the first track has passed.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_peer_core::register::RegisterId;

use super::numbers::AcknowledgedNumbers;
use crate::delivery::CursorState;

/// Names a track of one cursor, and is the same at all peers. A later filter's track has the id of that
/// filter.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TrackId(pub u64);

impl TrackId {
    /// The track of the first filter. Peers before 0.5.0 know no other, and use it for all filters.
    pub const FIRST: Self = Self(0);
    /// What lies before the cursor's start. It counts for every filter.
    pub const START: Self = Self(1);
}

/// One track in sequence numbers, which are valid at every peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrackNumbers {
    /// The numbers of the transactions that were acknowledged, or that the filter excludes.
    pub acknowledged: AcknowledgedNumbers,
    /// The numbers of transactions that the cursor has passed after retention had removed them. No peer
    /// reports a gap for these numbers again, but their transactions are delivered if they return, for
    /// example from a backup.
    pub missed: AcknowledgedNumbers,
}

impl TrackNumbers {
    /// Whether the track has no number.
    pub fn is_empty(&self) -> bool {
        self.acknowledged.is_empty() && self.missed.is_empty()
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.acknowledged.merge(&other.acknowledged);
        self.missed.merge(&other.missed);
    }

    pub(super) fn private_registers(&self) -> impl Iterator<Item = RegisterId> {
        self.acknowledged.private_registers().chain(self.missed.private_registers())
    }

    pub(super) fn limited_to(&self, shared: &BTreeSet<RegisterId>) -> Self {
        Self { acknowledged: self.acknowledged.limited_to(shared), missed: self.missed.limited_to(shared) }
    }
}

impl From<AcknowledgedNumbers> for TrackNumbers {
    fn from(acknowledged: AcknowledgedNumbers) -> Self {
        Self { acknowledged, missed: AcknowledgedNumbers::default() }
    }
}

/// All tracks of a cursor in positions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrackPositions {
    /// The track [`TrackId::FIRST`].
    pub first: CursorState,
    /// The other tracks. A cursor of a release before 0.5.0 lacks [`TrackId::START`].
    pub further: BTreeMap<TrackId, CursorState>,
}

impl TrackPositions {
    /// A new cursor, which starts after this position.
    pub fn starting_at(position: u64) -> Self {
        let start = CursorState::at(position);
        Self { first: start.clone(), further: [(TrackId::START, start)].into() }
    }

    /// The positions that a track has passed. Each track includes those before the cursor's start.
    pub fn get(&self, track: TrackId) -> CursorState {
        if track == TrackId::FIRST {
            return self.first.clone();
        }
        let mut state = self.further.get(&track).cloned().unwrap_or_default();
        if let Some(start) = self.further.get(&TrackId::START) {
            state.merge(start);
        }
        state
    }

    /// A track for a change. It is created if it does not exist.
    pub fn get_mut(&mut self, track: TrackId) -> &mut CursorState {
        if track == TrackId::FIRST { &mut self.first } else { self.further.entry(track).or_default() }
    }

    /// The tracks that have positions.
    pub fn tracks(&self) -> impl Iterator<Item = TrackId> {
        [TrackId::FIRST].into_iter().chain(self.further.keys().copied())
    }
}
