//! Decodes the payload of a frame in the journal (write-ahead log) of the old store formats 3 to 6. The
//! payload is a group of operations in Protocol Buffers. Each is turned into a `WriteOperation`, which an
//! import replays on the new store.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::envelope::{Envelope, SignedRecord, SyncKey};
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{PeerId, TxId, WallTime};

use super::checksum;
use super::log_entry::published_again;
use crate::log::change::CursorRecord;
use crate::log::register_record::RegisterRecord;
use crate::operation::WriteOperation;
use crate::state::cursors::read_state;
use crate::types::Source;

/// The payload of a frame.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct GroupRecord {
    #[prost(message, repeated, tag = "2")]
    pub(super) operations: Vec<OperationRecord>,
    /// The last position assigned before the group; the first programs of this format did not write it.
    #[prost(uint64, optional, tag = "3")]
    pub(super) head: Option<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct OperationRecord {
    #[prost(oneof = "OperationKind", tags = "1, 2, 3, 4, 5, 6, 7, 8")]
    kind: Option<OperationKind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum OperationKind {
    #[prost(message, tag = "1")]
    Persist(PersistRecord),
    #[prost(message, tag = "2")]
    Acknowledge(CursorRecord),
    /// Deletes the cursor with this name.
    #[prost(string, tag = "3")]
    DeleteCursor(String),
    /// An encoded `SignedRecord`.
    #[prost(bytes = "bytes", tag = "4")]
    SaveRecord(Bytes),
    /// Deletes the record of the peer with this id.
    #[prost(bytes = "bytes", tag = "5")]
    DeleteRecord(Bytes),
    /// Replaces the envelope of a stored transaction. The record has no body.
    #[prost(message, tag = "6")]
    Replace(PersistRecord),
    #[prost(message, tag = "7")]
    RemoveFromOutbox(RemoveFromOutboxRecord),
    #[prost(message, tag = "8")]
    SaveRegister(SaveRegisterRecord),
}

#[derive(Clone, PartialEq, prost::Message)]
struct SaveRegisterRecord {
    #[prost(message, optional, tag = "1")]
    register: Option<RegisterRecord>,
    /// The id of the peer that owns the store.
    #[prost(bytes = "bytes", tag = "2")]
    own: Bytes,
}

/// A transaction to store.
#[derive(Clone, PartialEq, prost::Message)]
struct PersistRecord {
    #[prost(bytes = "bytes", tag = "1")]
    signed: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    signature: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    certificate: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    body: Bytes,
    #[prost(string, tag = "5")]
    idempotency_key: String,
    #[prost(uint64, tag = "6")]
    received_unix_ms: u64,
    /// Whether another peer sent the transaction, as opposed to a client.
    #[prost(bool, tag = "7")]
    is_by_peer: bool,
    /// When the transaction was published again with a new date, or 0 if it never was.
    #[prost(uint64, tag = "8")]
    again_unix_ms: u64,
    /// Set in place of `certificate`: refers to the first certificate in the group that has this checksum.
    #[prost(fixed64, optional, tag = "9")]
    certificate_checksum: Option<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RemoveFromOutboxRecord {
    /// Publication time of each transaction.
    #[prost(uint64, repeated, tag = "1")]
    published_unix_ms: Vec<u64>,
    /// The ids, concatenated.
    #[prost(bytes = "bytes", tag = "2")]
    ids: Bytes,
}

impl PersistRecord {
    fn envelope(&self) -> Option<Arc<Envelope>> {
        let signed = self.signed.clone();
        let signature = self.signature.clone();
        let header = sorcha_peer_wire::decode_header(signed.clone()).ok()?;
        let again = published_again(self.again_unix_ms);
        Some(Arc::new(Envelope::published_again(header, signed, again, signature, self.certificate.clone())))
    }
}

/// Decodes the record of another peer, and verifies its checksum where it has one.
pub(super) fn read_peer(row: &[u8]) -> Option<SignedRecord> {
    let record = sorcha_peer_wire::decode_record_bytes(Bytes::copy_from_slice(row)).ok();
    // The checksum of a peer's record has the seed 0, because it does not depend on the row's key.
    record.filter(|_| checksum::verify(row, 0) != checksum::RowCheck::Damaged)
}

/// Decodes the operations of a group, with `None` in place of each that cannot be read. If a transaction
/// refers to a certificate that the group lacks, its certificate stays empty, so that its signature does not
/// verify.
pub(super) fn read_operations(records: Vec<OperationRecord>) -> Vec<Option<WriteOperation>> {
    let mut certificates: BTreeMap<u64, Bytes> = BTreeMap::new();
    let read = |record: OperationRecord| {
        let mut kind = record.kind?;
        if let OperationKind::Persist(PersistRecord { certificate, certificate_checksum, .. }) = &mut kind {
            if let Some(checksum) = certificate_checksum {
                *certificate = certificates.get(checksum).cloned().unwrap_or_default();
            } else {
                certificates.entry(checksum::compute(certificate, 0)).or_insert_with(|| certificate.clone());
            }
        }
        kind.into_operation()
    };
    records.into_iter().map(read).collect()
}

impl OperationKind {
    fn into_operation(self) -> Option<WriteOperation> {
        Some(match self {
            Self::Persist(record) => WriteOperation::Persist {
                envelope: record.envelope()?,
                body: Arc::new(Body::new(record.body)),
                source: if record.is_by_peer { Source::Peer } else { Source::Client(record.idempotency_key) },
                received: WallTime::from_unix_ms(record.received_unix_ms),
            },
            Self::Replace(record) => WriteOperation::Replace(record.envelope()?),
            Self::RemoveFromOutbox(RemoveFromOutboxRecord { published_unix_ms, ids }) => {
                let ids = ids.as_chunks().0.iter().map(|id| TxId::from_bytes(*id));
                let key = |(published, id)| SyncKey { published: WallTime::from_unix_ms(published), id };
                WriteOperation::RemoveFromOutbox(published_unix_ms.into_iter().zip(ids).map(key).collect())
            }
            Self::Acknowledge(record) => WriteOperation::Acknowledge {
                state: read_state(record.position, &record.ahead),
                name: record.name,
                filter: record.filter,
            },
            Self::SaveRegister(SaveRegisterRecord { register, own }) => WriteOperation::SaveRegister {
                update: Arc::new(register?.to_update()?),
                own: PeerId::from_slice(&own),
            },
            Self::DeleteCursor(name) => WriteOperation::DeleteCursor(name),
            Self::SaveRecord(record) => WriteOperation::SaveRecord(Arc::new(read_peer(&record)?)),
            Self::DeleteRecord(peer) => WriteOperation::DeleteRecord(PeerId::from_slice(&peer)?),
        })
    }
}
