//! What the ledger of missed transactions needs of the store: look-ups in memory, and reads that its caller
//! performs.

use std::collections::BTreeMap;
use std::sync::Arc;

use sorcha_peer_core::register::{RegisterId, TransactionNumber};
use sorcha_peer_core::sequence::{Numbered, Stream};
use sorcha_peer_core::types::{PeerId, WallTime};

use crate::delivery::{CursorState, Run};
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
    /// The sequence numbers of the transactions that retention has removed. They still count as arrived.
    fn removed_ranges(&self) -> Arc<RemovedRanges>;
    /// When the latest removed transaction of each origin in each open register was published. These times
    /// are reported to a remote peer that holds only some of the open registers.
    fn last_removed_open(&self) -> Vec<(PeerId, RegisterId, WallTime)>;
    /// The last position whose transaction may be gone without its number being in [`Self::removed_ranges`],
    /// or 0, for example after this peer has left a private register. Up to this position, an absent number
    /// does not prove that the transaction never arrived.
    fn last_unnumbered(&self) -> u64;
    /// The retention limit of the open registers (`None`) and of each private one, as a publication time.
    fn kept_from(&self) -> BTreeMap<Option<RegisterId>, WallTime>;
    /// When the oldest open transaction that the store holds was published.
    fn oldest_open(&self) -> Option<WallTime>;
    /// The last number of an origin that a private register allows; `None` if it allows no transaction of
    /// that origin. Later numbers are void, so they do not count as missed.
    fn last_valid(&self, register: RegisterId, origin: PeerId) -> Option<TransactionNumber>;
}

/// A read of the store's index. Each variant returns the [`LedgerData`] of the same name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LedgerRead {
    /// Finds the highest number that has arrived up to `position`, for the `limit` newest streams. The ledger
    /// starts its search for gaps from these numbers, and compares other peers' reports with them.
    Summary { position: u64, limit: usize },
    /// Lists the first `limit` transactions in this inclusive range of positions. The ledger follows the log
    /// with this read to find gaps between sequence numbers.
    Arrivals { positions: Run, limit: usize },
    /// Lists the numbers that the store holds of each stream, up to the given number. A transaction that
    /// another peer reports as removed is not missed if this peer still holds it.
    Held(BTreeMap<Stream, u64>),
}

/// The result of a [`LedgerRead`].
#[derive(Debug)]
pub enum LedgerData {
    Summary {
        /// The highest number of each stream, even if retention has removed that transaction.
        highest: BTreeMap<Stream, DatedNumber>,
        /// When this peer received the last of the transactions that it still holds up to `position`.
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
