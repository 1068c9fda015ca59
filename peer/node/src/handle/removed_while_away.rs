//! The sequence numbers of transactions that retention removed from all peers before this one got them. `absences` finds them; the status
//! and subscriptions report them.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use sorcha_peer_core::delivery::Run;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::PeerId;

/// One series of sequence numbers: private register (`None`: all open registers), origin and incarnation.
pub(crate) type SeriesId = (Option<RegisterId>, PeerId, u64);

/// The removed sequence numbers of each series, as inclusive ranges. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct RemovedWhileAway(Arc<Mutex<BTreeMap<SeriesId, Vec<Run>>>>);

impl RemovedWhileAway {
    /// The number of removed transactions.
    pub fn count(&self) -> u64 {
        self.0.lock().values().flatten().map(|(from, to)| to - from + 1).fold(0, u64::saturating_add)
    }

    /// Whether all these sequence numbers of an origin's open transactions were removed.
    pub fn covers(&self, origin: &PeerId, incarnation: u64, (from, to): Run) -> bool {
        let removed = self.0.lock();
        let runs = removed.get(&(None, *origin, incarnation));
        runs.is_some_and(|runs| runs.iter().any(|(first, last)| *first <= from && to <= *last))
    }

    /// Replaces the numbers, and warns if there are more than before.
    pub(crate) fn set(&self, numbers: BTreeMap<SeriesId, Vec<Run>>) {
        let before = self.count();
        *self.0.lock() = numbers;
        let removed = self.count();
        if removed > before {
            tracing::warn!(removed, "retention removed transactions from all peers before this one got them");
        }
    }
}
