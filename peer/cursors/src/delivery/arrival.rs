//! A stored transaction with its time of arrival, and what that time says about how it came.

use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::types::WallTime;

/// A transaction that arrives at least this long after its publication is assumed to have come by
/// reconciliation. Guess: pushes and announcements take a second or two.
pub(super) const RECONCILED_AFTER_MS: u64 = 5_000;

/// Whether a transaction that arrived at this time came by reconciliation.
pub fn is_reconciled(header: &Header, received: WallTime) -> bool {
    received.as_unix_ms().saturating_sub(header.published.as_unix_ms()) >= RECONCILED_AFTER_MS
}

/// A transaction in the store.
#[derive(Debug, Clone, Copy)]
pub struct Arrival<'a> {
    /// The transaction's position, from 1.
    pub position: u64,
    pub header: &'a Header,
    pub received: WallTime,
}
