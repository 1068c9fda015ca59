//! What reconciliation remembers about the transactions that this peer has requested on one link.

use crate::data::register::RegisterId;
use crate::types::{PeerId, Time};

/// The origin of a transaction and its private register; `None` stands for all open registers.
pub(crate) type Series = (PeerId, Option<RegisterId>);

/// The state of downloads on one link. Each array has the value for open registers, and then that for private ones.
#[derive(Debug, Default)]
pub(crate) struct LinkDownloads {
    /// When a requested transaction or a chunk last arrived. Later requests wait behind those at the remote peer.
    pub(crate) served_at: Time,
    /// The series of the last requested transaction that arrived.
    pub(crate) last_series: [Option<Series>; 2],
    /// Until then, no round looks at a backlog again that is on its way.
    pub(crate) paused_until: [Time; 2],
    /// Transactions a second in the last download.
    pub(crate) rate: Option<f64>,
}
