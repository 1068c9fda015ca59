//! The items that a subscription reads from a peer's store: transactions and erasures.
//!
//! The *log* is the store's list of transactions, by position.

use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::envelope::Envelope;
use sorcha_peer_core::erasure::SignedErasure;
use sorcha_peer_core::types::WallTime;

use super::skipped::SkippedNumbers;

/// One transaction of the log, or a range of positions without transactions.
#[derive(Debug, Clone)]
pub enum LogItem {
    Transaction(StoredTransaction),
    /// Retention has removed the transactions at `from..=to`, or another store has assigned these positions.
    Removed {
        from: u64,
        to: u64,
    },
    /// The positions `from..=to` were never assigned, because the store continued after them when it was
    /// opened, or their transactions were set aside. No subscriber misses a transaction.
    Unassigned {
        from: u64,
        to: u64,
    },
}

/// A transaction in the store.
#[derive(Debug, Clone)]
pub struct StoredTransaction {
    /// Position in the log. Positions ascend, with gaps.
    pub position: u64,
    pub envelope: Arc<Envelope>,
    /// When the transaction arrived.
    pub received: WallTime,
    /// The body, if it is small.
    pub body: Option<Bytes>,
    /// The body has been erased, and only the header is left.
    pub is_erased: bool,
}

/// A range of the log from which the store has selected the transactions that may match a filter.
#[derive(Debug)]
pub struct FilteredLog {
    /// The last position of the range. The filter matches none of the transactions that retention has removed
    /// from the range.
    pub to: u64,
    /// The transactions that may match, by position. A name in the filter matches both the open and the
    /// private register of that name.
    pub transactions: Vec<StoredTransaction>,
    /// The sequence numbers of the transactions that were left out.
    pub skipped: SkippedNumbers,
}

/// An erasure in the store.
#[derive(Debug, Clone)]
pub struct StoredErasure {
    /// The erasure, whose signature was verified when it arrived.
    pub signed: Arc<SignedErasure>,
    /// When it arrived.
    pub received: WallTime,
}
