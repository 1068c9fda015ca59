//! The sequence numbers of transactions that retention removed from all peers before this one got them.
//! `absences` finds them; the status and subscriptions report them.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use sorcha_peer_core::delivery::{Run, RunSet, Series};
use sorcha_peer_core::failover::Stream;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::PeerId;
use tokio::sync::Notify;

/// One series of sequence numbers: private register (`None`: all open registers), origin and incarnation.
pub(crate) type SeriesId = (Option<RegisterId>, PeerId, u64);

#[derive(Debug, Default)]
struct MissedNumbers {
    /// Gaps between signed transactions.
    gaps: BTreeMap<SeriesId, Vec<Run>>,
    /// Rests on the word of other peers. These runs may overlap each other and the gaps.
    reported: BTreeMap<Stream, Vec<Run>>,
    count: u64,
}

impl MissedNumbers {
    fn count_distinct(&self) -> u64 {
        let mut all = self.reported.clone();
        for (&(private, origin, incarnation), runs) in &self.gaps {
            let series = private.map_or(Series::AllOpen, Series::Private);
            all.entry(Stream { incarnation, origin, series }).or_default().extend(runs);
        }
        let counts = all.into_values().map(|runs| runs.into_iter().collect::<RunSet>().count_numbers());
        counts.fold(0, u64::saturating_add)
    }
}

/// The removed sequence numbers of each series, as inclusive ranges. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct RemovedWhileAway {
    numbers: Arc<Mutex<MissedNumbers>>,
    warned: Arc<Notify>,
}

impl RemovedWhileAway {
    /// The number of removed transactions.
    pub fn count(&self) -> u64 {
        self.numbers.lock().count
    }

    /// Whether all these sequence numbers of an origin's open transactions were removed.
    pub fn covers(&self, origin: &PeerId, incarnation: u64, (from, to): Run) -> bool {
        let removed = self.numbers.lock();
        let runs = removed.gaps.get(&(None, *origin, incarnation));
        runs.is_some_and(|runs| runs.iter().any(|(first, last)| *first <= from && to <= *last))
    }

    /// Replaces the gaps that this peer has found in its log.
    pub(crate) fn set(&self, gaps: BTreeMap<SeriesId, Vec<Run>>) {
        self.update(|numbers| numbers.gaps = gaps);
    }

    /// Replaces the numbers that other peers have reported. They are only counted.
    pub(crate) fn set_reported(&self, reported: BTreeMap<Stream, Vec<Run>>) {
        self.update(|numbers| numbers.reported = reported);
    }

    /// Waits until the count has grown since the last call.
    pub(crate) async fn wait_for_warning(&self) {
        self.warned.notified().await;
    }

    /// Warns if there are more numbers than before.
    fn update(&self, change: impl FnOnce(&mut MissedNumbers)) {
        let mut numbers = self.numbers.lock();
        change(&mut numbers);
        let removed = numbers.count_distinct();
        if removed > std::mem::replace(&mut numbers.count, removed) {
            self.warned.notify_one();
            tracing::warn!(removed, "retention removed transactions from all peers before this one got them");
        }
    }
}
