//! What the ledger of missed transactions needs to know of the core at one moment.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_peer_core::peer::Views;
use sorcha_peer_core::sequence::{Numbered, Series};
use sorcha_peer_core::types::{Now, PeerId, WallTime};
use sorcha_peer_core::view::{LinkedPeer, SeriesRetention, SyncState};

pub(super) type Retentions = BTreeMap<Series, SeriesRetention>;

/// A copy of the core's state, so that the ledger can run beside the main loop.
#[derive(Debug, Clone)]
pub struct Observation {
    /// The ledger gives up on a gap in the sequence numbers only while the phase is `Synced`.
    pub sync: SyncState,
    /// The series of sequence numbers that this peer holds with a retention.
    pub retentions: BTreeMap<Series, SeriesRetention>,
    /// The peers that the ledger asks what their retention has removed.
    pub linked: Vec<LinkedPeer>,
    /// The origins whose transactions are in quarantine. Those transactions may yet be accepted.
    pub quarantined: BTreeSet<PeerId>,
    /// The transactions that wait because they are dated in the future, and so do not count as missed. `None`
    /// if there are too many to list; the ledger then gives up on no gap.
    pub held_back: Option<Vec<Numbered>>,
    /// The latest that the true time can be: the wall clock, or the time of most linked peers if that is
    /// later. The ledger saves since when it expects transactions. If a fast clock has put such a time in the
    /// future, losses would go unnoticed, so the ledger lowers that time to this one.
    ///
    /// `None` while no linked peer has sent its time. The wall clock alone may be behind, and the ledger
    /// would then expect transactions from before this peer joined.
    pub latest_time: Option<WallTime>,
}

impl Observation {
    /// Observes the core.
    pub fn read(view: Views<'_>, now: Now) -> Self {
        Self {
            sync: view.sync_state(),
            retentions: view.retentions(),
            linked: view.linked_peers(),
            quarantined: view.quarantined_origins(),
            held_back: view.held_back_numbers(),
            latest_time: (view.clock().peers > 0).then(|| view.time_bounds(now).latest),
        }
    }
}
