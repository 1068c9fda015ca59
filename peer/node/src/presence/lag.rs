//! Finds how many transactions another peer lacks, by comparing the counts in its report with this peer's
//! store.
//!
//! Counts give only a lower bound: two peers with 100 transactions each look equal, even if each lacks one
//! that the other holds.

use std::collections::BTreeMap;

use sorcha_peer_core::event::{RangeQuery, StoreFault};
use sorcha_peer_core::message::SyncBound;
use sorcha_peer_core::register::{RegisterId, Selection};
use sorcha_peer_core::types::WallTime;
use sorcha_peer_store::Store;
use sorcha_proto::v1;

/// Private registers with a count in one report (`report.proto`). They take a quarter of a frame.
pub(super) const COUNTED_REGISTERS_MAX: usize = 512;

/// For each private register with a limited retention, the time from which this peer keeps it.
pub(super) type Cutoffs = BTreeMap<RegisterId, WallTime>;

/// How the store of another peer differs from that of this peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReportedLag {
    /// Transactions of open registers that the other peer lacks, if it is meant to hold them all.
    pub open: u64,
    /// Transactions that it lacks in the private registers that both peers share.
    pub private: u64,
    /// Transactions that this peer lacks, by private register. `None` stands for all open registers.
    pub lacking_here: BTreeMap<Option<RegisterId>, u64>,
}

/// What this peer knew when it asked for reports.
#[derive(Debug, Clone)]
pub(super) struct Baseline {
    /// Later transactions may have been on their way to the other peer when it answered.
    pub(super) asked_at: WallTime,
    pub(super) open_transactions: u64,
    pub(super) cutoffs: Cutoffs,
}

impl Baseline {
    /// Blocks the thread. Neither peer lacks what its retention may have removed.
    pub(super) fn compare(&self, store: &Store, report: &v1::Report) -> Result<ReportedLag, StoreFault> {
        let expected = self.open_transactions.saturating_sub(count_open(store, 0, report.floor_unix_ms)?);
        let mut lag =
            ReportedLag { open: expected.saturating_sub(report.transactions), ..ReportedLag::default() };
        let stats = store.stats();
        if report.floor_unix_ms >= stats.floor.as_unix_ms() {
            lag.lacking_here.insert(None, report.transactions.saturating_sub(stats.open_transactions));
        }
        for reported in report.registers.iter().take(COUNTED_REGISTERS_MAX) {
            let Ok(id) = reported.id[..].try_into().map(RegisterId) else { continue };
            let from = WallTime::from_unix_ms(reported.from_unix_ms);
            let held = count_private(store, vec![(id, from)])?;
            if held > reported.transactions {
                let on_their_way = count_private(store, vec![(id, from.max(self.asked_at))])?;
                lag.private += (held - reported.transactions).saturating_sub(on_their_way);
            } else if self.cutoffs.get(&id).is_none_or(|cutoff| *cutoff <= from) {
                lag.lacking_here.insert(Some(id), reported.transactions - held);
            }
        }
        lag.lacking_here.retain(|_, lacking| *lacking > 0);
        Ok(lag)
    }
}

/// The transactions of open registers that were published from one time up to another.
pub fn count_open(store: &Store, from_unix_ms: u64, until_unix_ms: u64) -> Result<u64, StoreFault> {
    if until_unix_ms <= from_unix_ms {
        return Ok(0);
    }
    let bound = |unix_ms| SyncBound { published: WallTime::from_unix_ms(unix_ms), ..SyncBound::MIN };
    count_range(store, bound(from_unix_ms), bound(until_unix_ms), None)
}

/// The transactions of these private registers, each from its time of publication on.
pub fn count_private(store: &Store, registers: Vec<(RegisterId, WallTime)>) -> Result<u64, StoreFault> {
    count_range(store, SyncBound::MIN, SyncBound::MAX, Some(&Selection { is_open: false, registers }))
}

fn count_range(
    store: &Store,
    lower: SyncBound,
    upper: SyncBound,
    selection: Option<&Selection>,
) -> Result<u64, StoreFault> {
    let query = RangeQuery { lower, upper, ids_max: 1, parts: 0, unless: None };
    Ok(store.inspect_ranges(&[query], selection)?.iter().map(|range| range.fingerprint.count).sum())
}
