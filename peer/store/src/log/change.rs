//! The log records that change the store's state without adding a transaction, encoded as Protocol Buffers. A
//! snapshot of the state is a series of the same changes.
//!
//! A change states an effect, such as the positions that retention has removed, and not the request that led
//! to it. Applying a change needs no index, and applying it twice does no harm.

use std::collections::BTreeMap;

use roaring::RoaringTreemap;
use sorcha_peer_core::types::TxId;

use super::range_record::RangesRecord;
use super::register_record::RegisterRecord;
use crate::filter::CursorFilter;

/// Wraps a `Change`, because Protocol Buffers can encode a `oneof` only as a field of a message.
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
    /// These positions leave the outbox, because other peers hold their transactions. Transactions among them
    /// that are set aside are also deleted.
    #[prost(message, tag = "5")]
    LeaveOutbox(PositionSet),
    #[prost(message, tag = "6")]
    SaveCursor(CursorRecord),
    #[prost(string, tag = "7")]
    DeleteCursor(String),
    #[prost(message, tag = "8")]
    SavePeer(PeerRecord),
    /// Deletes the record of the peer with this id.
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
    /// An encoded `ErasureConfirmations`, which replaces the earlier confirmations of the same register.
    #[prost(bytes = "vec", tag = "14")]
    SaveConfirmations(Vec<u8>),
    /// Lowers the floor to the Unix epoch, so that expired transactions are accepted again. The value is the
    /// time of the change, in Unix milliseconds.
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

    /// Returns an empty set if the bitmap cannot be decoded.
    pub(crate) fn decode_positions(&self) -> RoaringTreemap {
        RoaringTreemap::deserialize_from(&self.bitmap[..]).unwrap_or_default()
    }
}

/// The first record of a segment. Recovery compares it with the previous segment, to find out whether records
/// are missing at that segment's end.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SegmentBegin {
    #[prost(uint64, tag = "1")]
    pub(crate) head: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) previous_segment_bytes: u64,
}

/// Records a start of the peer. Positions jump forward at each start: those after `last_position`, up to
/// `head`, are never assigned.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RunBegin {
    #[prost(uint64, tag = "1")]
    pub(crate) incarnation: u64,
    /// The last position that was assigned before this start.
    #[prost(uint64, tag = "2")]
    pub(crate) last_position: u64,
    /// The position just before the first one that is assigned after this start.
    #[prost(uint64, tag = "3")]
    pub(crate) head: u64,
    /// The lifetime of idempotency keys. It is recorded so that `store repair` keeps the same keys as the
    /// peer.
    #[prost(uint64, tag = "4")]
    pub(crate) key_age_ms: u64,
    /// Transactions that enter the outbox because the previous content of the outbox was lost.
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
    /// The sequence numbers of the removed transactions. Older records lack this field.
    #[prost(message, optional, tag = "5")]
    pub(crate) ranges: Option<RangesRecord>,
}

/// The position of the last removed transaction of an origin in a register. It tells whether a subscriber
/// with a filter has missed anything.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RemovedLabel {
    /// Empty if the entry applies to every origin and register.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) origin: Vec<u8>,
    #[prost(string, tag = "2")]
    pub(crate) register: String,
    #[prost(bool, tag = "3")]
    pub(crate) is_private: bool,
    #[prost(uint64, tag = "4")]
    pub(crate) position: u64,
    /// The latest publication time among the removed transactions. Older records lack this field.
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
    /// The cursor has acknowledged every position up to this one.
    #[prost(uint64, tag = "2")]
    pub(crate) position: u64,
    /// The ranges of acknowledged positions beyond `position`, as pairs of first and last position.
    #[prost(uint64, repeated, tag = "3")]
    pub(crate) ahead: Vec<u64>,
    /// The cursor's new filter, or `None` if the filter is unchanged.
    #[prost(message, optional, tag = "4")]
    pub(crate) filter: Option<CursorFilter>,
    /// The tracks other than the first. `position` and `ahead` belong to the first track. Peers before 0.5.0
    /// ignore this field.
    #[prost(message, repeated, tag = "5")]
    pub(crate) tracks: Vec<TrackRecord>,
}

/// Positions that a cursor has acknowledged in one track, as in a [`CursorRecord`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TrackRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) position: u64,
    #[prost(uint64, repeated, tag = "3")]
    pub(crate) ahead: Vec<u64>,
}

/// An update of a cursor's replica. An update that gives the cursor a new identity also deletes its
/// positions.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ReplicaRecord {
    /// An encoded `CursorUpdate`.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) update: Vec<u8>,
    /// The replica's first track now has the sequence numbers of all transactions up to this position.
    #[prost(uint64, tag = "2")]
    pub(crate) exported_to: u64,
    /// The same for other tracks, by their ids.
    #[prost(btree_map = "uint64, uint64", tag = "3")]
    pub(crate) tracks_exported_to: BTreeMap<u64, u64>,
}

/// An order to erase transaction bodies. It is followed in the log by new records of the affected
/// transactions, which replace the records that have the bodies.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ErasureRecord {
    /// An encoded `SignedErasure`.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) erasure: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub(crate) received_unix_ms: u64,
}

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
    /// The positions in `set_aside` whose transactions this peer has published. They return to the outbox.
    #[prost(message, required, tag = "3")]
    pub(crate) returned: PositionSet,
}

/// The state of a store without its cursors, peers and registers.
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
    /// The jump of the positions at each start of the peer: `RunBegin::head` -> `RunBegin::last_position`.
    #[prost(btree_map = "uint64, uint64", tag = "5")]
    pub(crate) starts: BTreeMap<u64, u64>,
    /// Positions with a transaction that readers get.
    #[prost(message, required, tag = "6")]
    pub(crate) held: PositionSet,
    #[prost(message, required, tag = "7")]
    pub(crate) set_aside: PositionSet,
    /// Positions that are empty although no reader misses anything there, for example because the transaction
    /// was set aside.
    #[prost(message, required, tag = "8")]
    pub(crate) vacated: PositionSet,
    /// Positions whose transactions the disk has lost.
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
    /// A cursor records why it has parked a private transaction. That reason may quote the body, so a purge
    /// must search for it. This set has the numbers of the segments (not positions) that contain no such
    /// reason, and which a purge can skip. Older records lack this field.
    #[prost(message, optional, tag = "24")]
    pub(crate) without_reasons: Option<PositionSet>,
    /// The sequence numbers that retention has removed. Older records lack this field.
    #[prost(message, optional, tag = "25")]
    pub(crate) removed_ranges: Option<RangesRecord>,
}

/// An update of the list of missing transactions. A loss is *settled* when the transaction is fetched again,
/// recovered, or given up by an administrator. The position of one that was given up stays in
/// `Summary::lost`, because readers must still be told of the gap.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct LossRecord {
    /// The positions of the transactions that become missing.
    #[prost(message, required, tag = "1")]
    pub(crate) missing: PositionSet,
    /// Positions whose loss was found after the peer had stopped. No reader has been told of a gap there, so
    /// the transactions can return to these positions.
    #[prost(message, required, tag = "2")]
    pub(crate) unseen: PositionSet,
    /// Lost positions whose transactions no other peer was known to hold.
    #[prost(message, required, tag = "3")]
    pub(crate) from_outbox: PositionSet,
    #[prost(message, repeated, tag = "4")]
    pub(crate) ids: Vec<LostId>,
    /// For each cursor, the lost positions that it had acknowledged before the loss.
    #[prost(btree_map = "string, message", tag = "5")]
    pub(crate) acknowledged: BTreeMap<String, PositionSet>,
    /// Whether an unknown number of further transactions may be lost, or `None` if that is unchanged.
    #[prost(bool, optional, tag = "6")]
    pub(crate) is_uncounted: Option<bool>,
    /// Positions that no longer count as missing.
    #[prost(message, required, tag = "7")]
    pub(crate) settled: PositionSet,
}

impl From<LossRecord> for Change {
    // Store format 7 has no kind of change for this list, so it is a field of `Restore`.
    fn from(losses: LossRecord) -> Self {
        Self::Restore(Box::new(Summary { losses: Some(losses), ..Summary::default() }))
    }
}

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
