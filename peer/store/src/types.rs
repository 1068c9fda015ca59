//! The data types of the store's interface.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use sorcha_peer_core::envelope::SignedRecord;
use sorcha_peer_core::erasure::StoredErasures;
use sorcha_peer_core::register::{RegisterId, StoredRegister};
use sorcha_peer_core::types::{Hash, PeerId, WallTime};
use sorcha_peer_cursors::delivery::CursorState;
pub use sorcha_peer_cursors::delivery::{FilteredLog, LogItem, StoredErasure, StoredTransaction};
pub use sorcha_peer_cursors::failover::{CursorChange, ReplicatedCursor};

/// Settings of a store.
#[derive(Debug, Clone)]
pub struct StoreOptions {
    /// The state directory. It is created where it is missing, and locked while the store is open.
    pub directory: PathBuf,
    /// The id of the peer that owns the store.
    pub own: PeerId,
    /// Memory for cached parts of the indices.
    pub cache_bytes_max: u64,
    /// The peer holds only some open registers, so its cursors use the numbers within each register.
    pub is_partial: bool,
    /// How long a retry with the same idempotency key gets the key's first transaction.
    pub idempotency_key_age: Duration,
}

/// What a store contains when it is opened.
#[derive(Debug)]
pub struct RecoveredState {
    /// Number of this run, already durable: higher than that of any earlier run.
    pub incarnation: u64,
    /// Records of other peers.
    pub records: Vec<Arc<SignedRecord>>,
    /// The private registers, sorted by id. Transactions that are set aside count for `has_transactions`.
    pub registers: Vec<StoredRegister>,
    /// Number of transactions.
    pub transactions: u64,
    /// Number of transactions in the outbox.
    pub outbox: u64,
    /// Retention has removed all open transactions published before this time.
    pub floor: WallTime,
    /// The erasures of private registers.
    pub erasures: StoredErasures,
    /// When [`Store::accept_expired`](crate::Store::accept_expired) was last called. The core ignores what
    /// declarations say has expired before this time.
    pub accepts_expired_before: WallTime,
}

/// The sender of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// A client of this peer. The string is its idempotency key, and is empty if the client gave none. A new
    /// transaction from a client enters the outbox.
    Client(String),
    /// Another peer.
    Peer,
    /// Another peer that serves the same applications as this one. The string is the transaction's
    /// idempotency key, which counts at this peer too.
    ServingPeer(String),
}

impl Source {
    pub(crate) fn is_client(&self) -> bool {
        matches!(self, Self::Client(_))
    }

    /// The idempotency key to store with the transaction; empty if there is none.
    pub(crate) fn idempotency_key(&self) -> &str {
        match self {
            Self::Client(key) | Self::ServingPeer(key) => key,
            Self::Peer => "",
        }
    }
}

/// A cursor and the number of its undelivered transactions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CursorLag {
    /// The name of the cursor.
    pub name: String,
    /// The positions that its subscriber has acknowledged.
    pub state: CursorState,
    /// Unacknowledged transactions that match the filter of its subscriber.
    pub behind: u64,
    /// Whether retention has removed unacknowledged transactions that may match the filter.
    pub has_gap: bool,
    /// Acknowledged transactions after the first unacknowledged position.
    pub ahead: u64,
    /// Transactions that are parked or being retried.
    pub parked: u32,
    /// The peer that last claimed the right to serve the cursor, if other peers keep the cursor too.
    pub server: Option<PeerId>,
}

/// A chunk of a body, its proof, and the transaction's register if that is private.
pub type StoredChunk = (Bytes, Vec<Hash>, Option<RegisterId>);

/// Statistics of an open store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StoreStats {
    /// Number of transactions.
    pub transactions: u64,
    /// How many of these transactions are in open registers.
    pub open_transactions: u64,
    /// Size of the store's files on the disk.
    pub bytes: u64,
    /// Groups committed since the start.
    pub commits: u64,
    /// Total duration of all commits, microseconds.
    pub commits_us: u64,
    /// Bytes that the transactions take in the log, with an estimate for the indices; `retention.bytes`
    /// limits those of open ones.
    pub live_bytes: u64,
    /// Bytes that the idempotency keys take at most. They are not part of `live_bytes`.
    pub key_bytes: u64,
    /// Bytes of removed transactions and outdated records that wait for a compaction.
    pub reclaimable_bytes: u64,
    /// Room that the store keeps for a start and one compaction. It is not part of `bytes`.
    pub reserve_bytes: u64,
    /// Retention has removed all open transactions published before this time; the epoch: none.
    pub floor: WallTime,
    /// Publication time of the oldest open transaction.
    pub oldest: Option<WallTime>,
    /// Transactions that retention has removed since the start.
    pub removed: u64,
    /// Transactions since the start whose idempotency key already belonged to another transaction. This
    /// happens when a client's retry at another peer overtakes its first attempt.
    pub overtaken_keys: u64,
    /// Transactions that were found damaged since the start.
    pub damaged: u64,
    /// Damaged transactions that other peers have not sent again, including those of earlier runs. They count
    /// until the loss is accepted.
    pub damaged_missing: u64,
    /// More may be lost than `damaged_missing` counts: a start could not tell how much, and the loss is not
    /// accepted yet.
    pub is_damage_uncounted: bool,
}

/// Whose transactions a search considers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Publisher {
    /// Those of every peer.
    Any,
    /// Those published under this peer's name, also by an earlier machine.
    ThisPeer,
}
