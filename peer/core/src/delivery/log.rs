//! What a subscription reads from a peer's store: transactions in their order of arrival, and erasures.

use std::sync::Arc;

use bytes::Bytes;

use super::skipped::SkippedNumbers;
use crate::data::envelope::Envelope;
use crate::data::erasure::SignedErasure;
use crate::types::WallTime;

/// A position of the log, or a run of positions without transactions.
#[derive(Debug, Clone)]
pub enum LogItem {
    Transaction(StoredTransaction),
    /// Retention has removed the transactions at `from..=to`, or another store has assigned these positions.
    Removed {
        /// The first position.
        from: u64,
        /// The last position.
        to: u64,
    },
    /// The positions `from..=to` were never assigned, because a later run began after them, or their transactions were set aside. No
    /// reader misses a transaction.
    Unassigned {
        /// The first position.
        from: u64,
        /// The last position.
        to: u64,
    },
}

/// A transaction in the store.
#[derive(Debug, Clone)]
pub struct StoredTransaction {
    /// Position in the log, the order of arrival. Positions ascend, with gaps.
    pub position: u64,
    /// Header, signature and certificate.
    pub envelope: Arc<Envelope>,
    /// When the transaction arrived.
    pub received: WallTime,
    /// The body, where it is small.
    pub body: Option<Bytes>,
    /// Only the header is left.
    pub is_erased: bool,
}

/// A stretch of the log, of which a filter has left only some transactions.
#[derive(Debug)]
pub struct FilteredLog {
    /// The last position of the stretch. The filter matches nothing that was removed from it.
    pub to: u64,
    /// Those that may match, by position. A name in the filter matches both the open and the private register that have it.
    pub transactions: Vec<StoredTransaction>,
    /// The numbers of the others.
    pub skipped: SkippedNumbers,
}

/// An erasure in the store.
#[derive(Debug, Clone)]
pub struct StoredErasure {
    /// Verified when it arrived.
    pub signed: Arc<SignedErasure>,
    /// When it arrived.
    pub received: WallTime,
}
