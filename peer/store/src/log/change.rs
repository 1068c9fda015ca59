//! The records that change the store's state without adding a transaction, in Protocol Buffers.
//!
//! A change states an effect, such as the positions that retention has removed, and not the request that led to it. Applying it needs no
//! index, and applying it twice does no harm.

use std::collections::BTreeMap;

use roaring::RoaringTreemap;
use sorcha_peer_core::types::TxId;

use super::range_record::RangesRecord;
use super::register_record::RegisterRecord;
use crate::filter::CursorFilter;

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ChangeRecord {
    #[prost(oneof = "Change", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15")]
    pub(crate) change: Option<Change>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Change {
    #[prost(message, tag = "1")]
    BeginSegment(SegmentBegin),
    #[prost(message, tag = "2")]
    BeginRun(RunBegin),
    #[prost(message, boxed, tag = "3")]
    Remove(Box<Removal>),
    /// The disk has lost the transactions at these positions.
    #[prost(message, tag = "4")]
    Lose(PositionSet),
    /// Other peers hold the transactions at these positions. Those that are set aside are also deleted.
    #[prost(message, tag = "5")]
    LeaveOutbox(PositionSet),
    #[prost(message, tag = "6")]
    SaveCursor(CursorRecord),
    #[prost(string, tag = "7")]
    DeleteCursor(String),
    #[prost(message, tag = "8")]
    SavePeer(PeerRecord),
    /// The id of a peer.
    #[prost(bytes = "vec", tag = "9")]
    DeletePeer(Vec<u8>),
    #[prost(message, boxed, tag = "10")]
    SaveRegister(Box<RegisterChange>),
    /// Adds the state of a snapshot, or of an imported store.
    #[prost(message, boxed, tag = "11")]
    Restore(Box<Summary>),
    #[prost(message, tag = "12")]
    MergeReplica(ReplicaRecord),
    #[prost(message, tag = "13")]
    SaveErasure(ErasureRecord),
    /// An encoded `ErasureConfirmations`, which replaces that of its register.
    #[prost(bytes = "vec", tag = "14")]
    SaveConfirmations(Vec<u8>),
    /// Lowers the floor to the epoch. The time of that, in milliseconds.
    #[prost(uint64, tag = "15")]
    AcceptExpired(u64),
}

/// Positions, as a Roaring bitmap in its portable format.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PositionSet {
    #[prost(bytes = "vec", tag = "1")]
    bitmap: Vec<u8>,
}

impl From<&RoaringTreemap> for PositionSet {
    fn from(positions: &RoaringTreemap) -> Self {
        let mut positions = positions.clone();
        let mut bitmap = Vec::new();
        positions.optimize();
        positions.serialize_into(&mut bitmap).expect("a vector has room");
        Self { bitmap }
    }
}

impl PositionSet {
    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.bitmap
    }

    pub(crate) fn decode_positions(&self) -> RoaringTreemap {
        RoaringTreemap::deserialize_from(&self.bitmap[..]).unwrap_or_default()
    }
}

/// The first record of a segment. It shows what is missing at the end of the one before.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SegmentBegin {
    /// The last assigned position.
    #[prost(uint64, tag = "1")]
    pub(crate) head: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) previous_segment_bytes: u64,
}

/// A start of the peer.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RunBegin {
    #[prost(uint64, tag = "1")]
    pub(crate) incarnation: u64,
    /// The last position that was assigned before.
    #[prost(uint64, tag = "2")]
    pub(crate) last_position: u64,
    /// The position before the first one of this run.
    #[prost(uint64, tag = "3")]
    pub(crate) head: u64,
    /// The lifetime of idempotency keys, so that `store repair` keeps the same ones.
    #[prost(uint64, tag = "4")]
    pub(crate) key_age_ms: u64,
    /// Transactions that enter the outbox because it was lost.
    #[prost(message, required, tag = "5")]
    pub(crate) outbox: PositionSet,
}

/// What retention has removed.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Removal {
    #[prost(message, required, tag = "1")]
    pub(crate) positions: PositionSet,
    /// The new floor.
    #[prost(uint64, tag = "2")]
    pub(crate) floor_unix_ms: u64,
    #[prost(message, repeated, tag = "3")]
    pub(crate) labels: Vec<RemovedLabel>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) numbers: Vec<RemovedNumber>,
    /// Version 0.2.0 writes none.
    #[prost(message, optional, tag = "5")]
    pub(crate) ranges: Option<RangesRecord>,
}

/// The position of the last removed transaction of an origin in a register.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RemovedLabel {
    /// Empty: any origin and register.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) origin: Vec<u8>,
    #[prost(string, tag = "2")]
    pub(crate) register: String,
    #[prost(bool, tag = "3")]
    pub(crate) is_private: bool,
    #[prost(uint64, tag = "4")]
    pub(crate) position: u64,
    /// The latest time of publication. Version 0.2.0 writes none.
    #[prost(uint64, tag = "5")]
    pub(crate) published_unix_ms: u64,
}

/// The highest number among the removed transactions of an origin in a private register.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RemovedNumber {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) register: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) origin: Vec<u8>,
    #[prost(uint64, tag = "3")]
    pub(crate) incarnation: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) sequence: u64,
}

/// Positions that a cursor has acknowledged, in addition to the earlier ones.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CursorRecord {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(uint64, tag = "2")]
    pub(crate) position: u64,
    /// First and last position of each run beyond `position`.
    #[prost(uint64, repeated, tag = "3")]
    pub(crate) ahead: Vec<u64>,
    /// Set where it changes.
    #[prost(message, optional, tag = "4")]
    pub(crate) filter: Option<CursorFilter>,
}

/// An update of what a cursor has beside positions. One of a new identity also deletes the positions.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ReplicaRecord {
    /// An encoded `CursorUpdate`.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) update: Vec<u8>,
    /// The replica now has the numbers of all transactions up to this position.
    #[prost(uint64, tag = "2")]
    pub(crate) exported_to: u64,
}

/// An erasure. The records of the transactions that it replaces follow.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ErasureRecord {
    /// An encoded `SignedErasure`.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) erasure: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub(crate) received_unix_ms: u64,
}

/// What another peer says about itself.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PeerRecord {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) peer: Vec<u8>,
    /// An encoded `SignedRecord`.
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) record: Vec<u8>,
}

/// New declarations of a private register, and the transactions that they do not allow.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RegisterChange {
    #[prost(message, required, tag = "1")]
    pub(crate) register: RegisterRecord,
    #[prost(message, required, tag = "2")]
    pub(crate) set_aside: PositionSet,
    /// Those of them that this peer has published. They return to the outbox.
    #[prost(message, required, tag = "3")]
    pub(crate) returned: PositionSet,
}

/// The state of a store without its cursors, peers and registers. The fields are those of `State` and its parts.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Summary {
    #[prost(uint64, tag = "1")]
    pub(crate) head: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) incarnation: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) floor_unix_ms: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) key_age_ms: u64,
    #[prost(btree_map = "uint64, uint64", tag = "5")]
    pub(crate) starts: BTreeMap<u64, u64>,
    #[prost(message, required, tag = "6")]
    pub(crate) held: PositionSet,
    #[prost(message, required, tag = "7")]
    pub(crate) set_aside: PositionSet,
    #[prost(message, required, tag = "8")]
    pub(crate) vacated: PositionSet,
    #[prost(message, required, tag = "9")]
    pub(crate) lost: PositionSet,
    #[prost(message, required, tag = "10")]
    pub(crate) outbox: PositionSet,
    #[prost(bool, tag = "11")]
    pub(crate) is_outbox_lost: bool,
    #[prost(message, repeated, tag = "12")]
    pub(crate) removed_labels: Vec<RemovedLabel>,
    #[prost(message, repeated, tag = "13")]
    pub(crate) removed_numbers: Vec<RemovedNumber>,
    #[prost(message, optional, tag = "19")]
    pub(crate) losses: Option<LossRecord>,
    /// The numbers of the segments that have no reason of a parked private transaction. Version 0.2.0 writes none.
    #[prost(message, optional, tag = "24")]
    pub(crate) without_reasons: Option<PositionSet>,
    /// Version 0.2.0 writes none.
    #[prost(message, optional, tag = "25")]
    pub(crate) removed_ranges: Option<RangesRecord>,
}

/// Adds to the state's `Losses`, whose fields it has, or settles some.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct LossRecord {
    #[prost(message, required, tag = "1")]
    pub(crate) missing: PositionSet,
    #[prost(message, required, tag = "2")]
    pub(crate) unseen: PositionSet,
    #[prost(message, required, tag = "3")]
    pub(crate) from_outbox: PositionSet,
    #[prost(message, repeated, tag = "4")]
    pub(crate) ids: Vec<LostId>,
    #[prost(btree_map = "string, message", tag = "5")]
    pub(crate) acknowledged: BTreeMap<String, PositionSet>,
    /// Set where it changes.
    #[prost(bool, optional, tag = "6")]
    pub(crate) is_uncounted: Option<bool>,
    /// These no longer count as missing.
    #[prost(message, required, tag = "7")]
    pub(crate) settled: PositionSet,
}

impl From<LossRecord> for Change {
    // Version 0.2.0 ignores an unknown field, but would take an unknown kind of change for damage.
    fn from(losses: LossRecord) -> Self {
        Self::Restore(Box::new(Summary { losses: Some(losses), ..Summary::default() }))
    }
}

/// A missing transaction, and the position that it had.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct LostId {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) id: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub(crate) position: u64,
}

impl From<(TxId, u64)> for LostId {
    fn from((id, position): (TxId, u64)) -> Self {
        Self { id: id.as_bytes().to_vec(), position }
    }
}
