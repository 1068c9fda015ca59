//! The state that the driver passes to `Peer::new`: mostly what it has read from the store.

use core::net::SocketAddr;

use crate::data::erasure::StoredErasures;
use crate::data::register::StoredRegister;
use crate::membership::KnownRecords;
use crate::network::ban::Ban;
use crate::network::path::PunchedPath;
use crate::retention::KnownHolder;
use crate::types::{PeerId, WallTime};

/// The inputs that differ from one start to the next.
#[derive(Debug, Clone, Default)]
pub struct Start {
    /// Number of this start, see [`crate::config::next_incarnation`]; durable before the core is created.
    pub incarnation: u64,
    /// For the random generator: from entropy in the real peer, from the scenario in the simulator.
    pub seed: u64,
    /// The records of other peers, kept from earlier runs and already verified.
    pub known: KnownRecords,
    /// The last [`Output::SaveNeighbours`](crate::Output::SaveNeighbours) of an earlier run.
    pub neighbours: Vec<(PeerId, SocketAddr)>,
    /// The last [`Output::SavePunchedPaths`](crate::Output::SavePunchedPaths) of an earlier run.
    pub punched_paths: Vec<PunchedPath>,
    /// The last [`Output::SaveHolders`](crate::Output::SaveHolders) of an earlier run.
    pub holders: Vec<KnownHolder>,
    /// The last [`Output::SaveCountedTime`](crate::Output::SaveCountedTime) of an earlier run. With `None`,
    /// the peer counts from its wall clock.
    pub counted_time: Option<WallTime>,
    /// Number of transactions in the store.
    pub held: u64,
    /// Number of stored transactions that are not known to be delivered, see
    /// [`Output::ListOutbox`](crate::Output::ListOutbox).
    pub outbox: u64,
    /// Retention has removed the open transactions that were published before this time.
    pub floor: WallTime,
    /// Bans that are configured, and those kept from earlier runs.
    pub bans: Vec<Ban>,
    pub registers: Vec<StoredRegister>,
    pub erasures: StoredErasures,
    /// When [`Input::AcceptExpired`](crate::Input::AcceptExpired) last came. Transactions that expired before
    /// that time, under an earlier retention, are accepted again.
    pub accepts_expired_before: WallTime,
}
