//! The data types of the store's interface.
//!
//! A register is a named series of transactions; open ones are for every peer, private ones for their members. A private transaction is
//! "set aside" (hidden) while its register does not allow it. A group is a batch of writes that is made durable together.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use sorcha_peer_core::delivery::CursorState;
pub use sorcha_peer_core::delivery::{FilteredLog, LogItem, StoredErasure, StoredTransaction};
use sorcha_peer_core::envelope::SignedRecord;
use sorcha_peer_core::erasure::StoredErasures;
pub use sorcha_peer_core::failover::{CursorChange, ReplicatedCursor};
use sorcha_peer_core::register::{RegisterId, StoredRegister};
use sorcha_peer_core::types::{Hash, PeerId, WallTime};

/// Settings of a store.
#[derive(Debug, Clone)]
pub struct StoreOptions {
    /// The state directory. It is created where it is missing, and locked while the store is open.
    pub directory: PathBuf,
    /// The peer of the store.
    pub own: PeerId,
    /// Memory for cached parts of the indices.
    pub cache_bytes_max: u64,
    /// The peer holds only some open registers, so its cursors use the numbers within each register.
    pub is_partial: bool,
    /// How long an idempotency key stands for its first transaction.
    pub idempotency_key_age: Duration,
}

/// What a store contains when it is opened.
#[derive(Debug)]
pub struct RecoveredState {
    /// Number of this run, already durable: higher than that of any earlier run.
    pub incarnation: u64,
    /// Records of other peers.
    pub records: Vec<Arc<SignedRecord>>,
    /// Private registers, by id. Transactions that are set aside count for `has_transactions`.
    pub registers: Vec<StoredRegister>,
    /// Number of transactions.
    pub transactions: u64,
    /// Number of transactions submitted here that no other peer is known to hold.
    pub outbox: u64,
    /// Retention has removed all open transactions published before this time.
    pub floor: WallTime,
    /// The erasures of private registers.
    pub erasures: StoredErasures,
    /// When [`Store::accept_expired`](crate::Store::accept_expired) was last called.
    pub accepts_expired_before: WallTime,
}

/// The sender of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// A client with this idempotency key; empty: without one.
    Client(String),
    /// Another peer. No client waits, so the transaction may wait longer for its group.
    Peer,
    /// As `Peer`, for a transaction whose idempotency key counts here too.
    ServingPeer(String),
}

impl Source {
    pub(crate) fn is_client(&self) -> bool {
        matches!(self, Self::Client(_))
    }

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
    /// Whether retention has removed such transactions.
    pub has_gap: bool,
    /// Acknowledged transactions after the first unacknowledged position.
    pub ahead: u64,
    /// Transactions that are parked or being retried.
    pub parked: u32,
    /// The peer that has claimed it last, if other peers keep it too.
    pub server: Option<PeerId>,
}

/// A chunk of a body, its proof, and the transaction's register if that is private.
pub type StoredChunk = (Bytes, Vec<Hash>, Option<RegisterId>);

/// Statistics of an open store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StoreStats {
    /// Number of transactions.
    pub transactions: u64,
    /// Those of open registers.
    pub open_transactions: u64,
    /// Size of its files on the disk.
    pub bytes: u64,
    /// Groups committed since the start.
    pub commits: u64,
    /// Total duration of all commits, microseconds.
    pub commits_us: u64,
    /// Bytes that the transactions take in the log, with an estimate for the indices; `retention.bytes` limits those of open ones.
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
    /// Transactions since the start whose idempotency key stood for another one: a retry at another peer overtook the first attempt.
    pub overtaken_keys: u64,
    /// Transactions that were found damaged since the start.
    pub damaged: u64,
    /// Damaged transactions that other peers have not sent again, also of earlier runs, until the loss is accepted.
    pub damaged_missing: u64,
    /// More may be lost than `damaged_missing` counts: a start could not tell how much, and the loss is not accepted yet.
    pub is_damage_uncounted: bool,
}
