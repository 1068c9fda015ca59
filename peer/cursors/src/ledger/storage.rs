//! What the ledger of missed transactions needs of the store: look-ups in memory, and reads that its caller
//! performs.
//!
//! A *position* is a transaction's place in this peer's log. A *stream* is one series of sequence numbers of
//! one start of a publishing peer (an *origin*).

use std::collections::BTreeMap;
use std::sync::Arc;

use sorcha_peer_core::delivery::{CursorState, Run};
use sorcha_peer_core::failover::{Numbered, Stream};
use sorcha_peer_core::register::{RegisterId, TransactionNumber};
use sorcha_peer_core::types::{PeerId, WallTime};

use crate::removed_ranges::RemovedRanges;

/// A sequence number and its publication time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct DatedNumber {
    pub sequence: u64,
    pub published: WallTime,
}

/// The state that a store has in memory. No method blocks.
pub trait LedgerStore {
    /// The last position of the log.
    fn head(&self) -> u64;
    /// The numbers of the transactions that retention has removed.
    fn removed_ranges(&self) -> Arc<RemovedRanges>;
    /// When the latest removed transaction of each origin in each open register was published.
    fn last_removed_open(&self) -> Vec<(PeerId, RegisterId, WallTime)>;
    /// The last position whose transaction may be gone without being in [`Self::removed_ranges`], or 0.
    fn last_unnumbered(&self) -> u64;
    /// The time from which the store keeps the open registers (`None`) and each private one.
    fn kept_from(&self) -> BTreeMap<Option<RegisterId>, WallTime>;
    /// When the oldest open transaction that the store holds was published.
    fn oldest_open(&self) -> Option<WallTime>;
    /// The last valid number of an origin in a private register; `None` if it has none.
    fn last_valid(&self, register: RegisterId, origin: PeerId) -> Option<TransactionNumber>;
}

/// A read of the store's index. Each variant returns the [`LedgerData`] of the same name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LedgerRead {
    /// Sums up what has arrived up to a position, for the `limit` newest streams.
    Summary { position: u64, limit: usize },
    /// Lists the first `limit` transactions at these positions.
    Arrivals { positions: Run, limit: usize },
    /// Lists the numbers that the store holds of each stream, up to the given number.
    Held(BTreeMap<Stream, u64>),
}

/// The result of a [`LedgerRead`].
#[derive(Debug)]
pub enum LedgerData {
    Summary {
        /// The highest number of each stream, even if retention has removed that transaction.
        highest: BTreeMap<Stream, DatedNumber>,
        /// When this peer received the last transaction up to the position that it still holds.
        last_received: Option<WallTime>,
    },
    /// The number and the publication time of each transaction.
    Arrivals(Vec<(Numbered, WallTime)>),
    /// Each `CursorState` serves as a set of numbers.
    Held(BTreeMap<Stream, CursorState>),
}

impl LedgerData {
    pub(super) fn into_summary(self) -> (BTreeMap<Stream, DatedNumber>, Option<WallTime>) {
        let Self::Summary { highest, last_received } = self else { panic!("a summary was requested") };
        (highest, last_received)
    }

    pub(super) fn into_arrivals(self) -> Vec<(Numbered, WallTime)> {
        let Self::Arrivals(arrivals) = self else { panic!("arrivals were requested") };
        arrivals
    }

    pub(super) fn into_held(self) -> BTreeMap<Stream, CursorState> {
        let Self::Held(held) = self else { panic!("held numbers were requested") };
        held
    }
}
