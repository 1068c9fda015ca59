//! What the measurements need of a running product.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;

use crate::arrivals::Arrivals;
use crate::cases::Case;
use crate::orders::Order;

/// Servers on the sites of a case.
pub(crate) trait System: Sync {
    /// Creates the case's registers or streams, and subscribes to them at the receiving server.
    fn subscribe(&self, case: &Case, arrivals: &Arc<Arrivals>) -> Result<()>;

    /// Submits an order, and waits until the sending server has stored it. Returns the id under which it will
    /// arrive.
    fn submit(&self, register: &str, order: &Order) -> Result<String>;

    /// Submits an order with `ack=1`. Returns whether it was confirmed within `limit`.
    fn confirm(&self, register: &str, order: &Order, limit: Duration) -> Result<bool>;

    /// `None` for a product without these metrics.
    fn read_counters(&self) -> Result<Option<Counters>>;

    /// Writes what the servers say about themselves into files whose names start with `label`, and copies
    /// their logs.
    fn save_state(&self, directory: &Path, label: &str) -> Result<()>;
}

/// Metrics of the peers.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counters {
    /// Of the sender.
    pub(crate) links: u64,
    /// Transactions in the sender's outbox.
    pub(crate) outbox: u64,
    /// Transactions that the sender has signed again.
    pub(crate) republished: u64,
    /// Transactions that the receiver has stored.
    pub(crate) stored: u64,
    /// Of the frames that the receiver has got.
    pub(crate) frame_bytes: u64,
    /// Of all peers.
    pub(crate) duplicates: u64,
}
