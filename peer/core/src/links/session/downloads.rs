//! What reconciliation remembers about downloading a backlog over one link. Several linked peers usually
//! offer the same backlog, and `sync/sources.rs` uses this state to download it only once.
//!
//! A `PerKind` has one value for the open registers, and one for the private ones.

use crate::data::register::PerKind;
use crate::data::sequence::Counter;
use crate::types::Time;

#[derive(Debug, Default)]
pub(crate) struct LinkDownloads {
    /// When a requested transaction or a chunk last arrived. The remote peer serves requests in order, so a
    /// later request may still be waiting its turn.
    pub(crate) served_at: Time,
    /// The series of the last requested transaction that arrived. It shows whether this link offers the same
    /// backlog as a download on another link.
    pub(crate) last_counter: PerKind<Option<Counter>>,
    /// Until this time, no round runs on this link if it would only find a backlog that is being downloaded
    /// already.
    pub(crate) paused_until: PerKind<Time>,
    /// The rate of the last download, in transactions per second.
    pub(crate) rate: Option<f64>,
}
