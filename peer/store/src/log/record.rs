//! The records of the log, and the encoding of transactions and idempotency keys.
//!
//! A transaction's record contains its header, and its body if that is small. A large body lies right before
//! the record, in frames called *pieces*, as does its *chunk tree*, the Merkle tree that proves each chunk.
//! The certificate lies in a shared frame. So, often, does the signature end.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use sorcha_peer_core::envelope::{Envelope, Header};
use sorcha_peer_core::tree::{self, Body};
use sorcha_peer_core::types::bounds::PUSH_BODY_BYTES_MAX;
use sorcha_peer_core::types::{Hash, TxId, WallTime};

use super::change::Change;
use super::frame::{Kind, OVERHEAD_BYTES};
use super::segment::{Extent, Pieces, Segment, framed_bytes};
use crate::error::StoreError;
use crate::types::StoredTransaction;

const HASH_BYTES: u64 = 32;
/// The disk space that a transaction takes besides header, signature and body: its frame and its rows in the
/// indices (measured).
const TRANSACTION_OVERHEAD_BYTES: u64 = 160;

#[derive(Clone)]
pub(crate) enum Record {
    Transaction(Transaction),
    /// A key whose transaction is in another record, or no longer in the store.
    IdempotencyKey(IdempotencyKey),
    Change(Change),
}

impl Record {
    /// The approximate size of the record in the log.
    pub(crate) fn estimate_bytes(&self) -> u64 {
        match self {
            Self::Transaction(Transaction { envelope, body, .. }) => {
                let body_bytes =
                    if matches!(body, StoredBody::Erased) { 0 } else { envelope.header().body_bytes };
                counted_bytes(envelope.signed().len(), envelope.signature().len(), body_bytes).into()
            }
            Self::IdempotencyKey(_) => IdempotencyKey::RECORD_BYTES,
            Self::Change(change) => (OVERHEAD_BYTES + change.encoded_len()) as u64,
        }
    }
}

/// A transaction at a position. A later record for the same position replaces it.
#[derive(Clone)]
pub(crate) struct Transaction {
    pub(crate) position: u64,
    pub(crate) envelope: Arc<Envelope>,
    pub(crate) received: WallTime,
    pub(crate) body: StoredBody,
    pub(crate) placement: Placement,
    /// The digest of the transaction's idempotency key. It is in the same record, so that a crash never
    /// leaves the transaction without its key or the key without its transaction.
    pub(crate) key: Option<KeyDigest>,
}

/// The changes of the store's state that a transaction's record causes, besides adding the transaction.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Placement {
    pub(crate) enters_outbox: bool,
    pub(crate) is_set_aside: bool,
    /// The transaction's previous position, if this record moves it to a new one.
    pub(crate) moved_from: Option<u64>,
}

impl Placement {
    pub(crate) fn visibility(self) -> Visibility {
        if self.is_set_aside { Visibility::SetAside } else { Visibility::Held }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Visibility {
    Held,
    SetAside,
}

#[derive(Clone)]
pub(crate) enum StoredBody {
    /// A body that is small enough to be sent to other peers with its header. It lies in the transaction's
    /// record, so one read gets both.
    Small(Bytes),
    /// A large body that is not written yet.
    Unwritten(Arc<Body>),
    /// A large body and its chunk tree in the log. They are read on demand.
    Pieces {
        body: Pieces,
        tree: Pieces,
    },
    Erased,
}

impl From<Arc<Body>> for StoredBody {
    fn from(body: Arc<Body>) -> Self {
        if body.bytes().len() <= PUSH_BODY_BYTES_MAX {
            Self::Small(body.bytes().clone())
        } else {
            Self::Unwritten(body)
        }
    }
}

/// The first bytes of the SHA-256 of an idempotency key. The key itself is not stored, because it may be
/// personal data and outlives its transaction.
pub(crate) type KeyDigest = [u8; 16];

pub(crate) fn digest_key(key: &str) -> KeyDigest {
    *Sha256::digest(key).first_chunk().expect("SHA-256 has 32 bytes")
}

/// The time at which the lifetime of a transaction's idempotency key begins. That is usually `received`. But
/// if the client may retry at other peers, the header carries the key (`shared_key`), and may arrive long
/// after the key was used. The header's time then counts, if it is earlier than `received`.
pub(crate) fn key_accepted_at(header: &Header, received: WallTime) -> WallTime {
    let Some(key) = &header.shared_key else { return received };
    // Of publication and submission time, take the later, so that one clock that is behind does not make the
    // key expire early.
    received.min(header.published.max(key.submitted.unwrap_or_default()))
}

/// An idempotency key, and the transaction that was accepted under it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct IdempotencyKey {
    pub(crate) digest: KeyDigest,
    pub(crate) accepted: WallTime,
    pub(crate) id: TxId,
    /// The position of the transaction, or 0 if it is not known.
    pub(crate) position: u64,
}

impl IdempotencyKey {
    pub(crate) const BYTES: usize = 64;
    /// The size of a key in the log when it has a record of its own.
    pub(crate) const RECORD_BYTES: u64 = (OVERHEAD_BYTES + Self::BYTES) as u64;
    /// The size of such a record together with the key's entries in the segment's index table and in the
    /// lookup.
    pub(crate) const DISK_BYTES: u64 = 220;

    pub(crate) fn to_bytes(self) -> Vec<u8> {
        let accepted = self.accepted.as_unix_ms().to_le_bytes();
        let position = self.position.to_le_bytes();
        [&self.digest[..], &accepted, self.id.as_bytes(), &position].concat()
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (digest, rest) = bytes.split_first_chunk()?;
        let (accepted, rest) = rest.split_first_chunk()?;
        let (id, position) = rest.split_first_chunk()?;
        Some(Self {
            digest: *digest,
            accepted: WallTime::from_unix_ms(u64::from_le_bytes(*accepted)),
            id: TxId::from_bytes(*id),
            position: u64::from_le_bytes(position.try_into().ok()?),
        })
    }
}

/// The content of a frame of [`Kind::Transaction`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TransactionRecord {
    #[prost(fixed64, tag = "1")]
    pub(crate) position: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) received_unix_ms: u64,
    /// The header as it was signed.
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) signed: Bytes,
    /// The signature, without the shared end if `signature_end` is set.
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) signature: Bytes,
    /// The offset of the frame with the shared end of the signature.
    #[prost(uint32, optional, tag = "5")]
    pub(crate) signature_end: Option<u32>,
    /// The offset of the frame with the certificate.
    #[prost(uint32, tag = "6")]
    pub(crate) certificate: u32,
    /// `None` if the body lies in pieces, or is erased.
    #[prost(bytes = "bytes", optional, tag = "7")]
    pub(crate) body: Option<Bytes>,
    /// When the transaction was republished, or 0 if it never was.
    #[prost(uint64, tag = "8")]
    pub(crate) again_unix_ms: u64,
    #[prost(bool, tag = "9")]
    pub(crate) enters_outbox: bool,
    #[prost(bool, tag = "10")]
    pub(crate) is_set_aside: bool,
    #[prost(uint64, optional, tag = "11")]
    pub(crate) moved_from: Option<u64>,
    /// The `KeyDigest` of the idempotency key. Empty if the transaction has no key.
    #[prost(bytes = "bytes", tag = "12")]
    pub(crate) key_digest: Bytes,
    #[prost(bool, tag = "13")]
    pub(crate) is_erased: bool,
}

impl TransactionRecord {
    /// Decodes the content of a frame, and the transaction header in it. Returns `None` if either is
    /// malformed, or if the body's length differs from that in the header.
    pub(crate) fn parse(content: Bytes) -> Option<(Self, Header)> {
        let record = Self::decode(content).ok()?;
        let header = sorcha_peer_wire::decode_header(record.signed.clone()).ok()?;
        let is_complete = record.body.as_ref().is_none_or(|body| body.len() as u64 == header.body_bytes);
        is_complete.then_some((record, header))
    }

    /// When the transaction was republished, if it was.
    pub(crate) fn again(&self) -> Option<WallTime> {
        (self.again_unix_ms > 0).then(|| WallTime::from_unix_ms(self.again_unix_ms))
    }

    pub(crate) fn placement(&self) -> Placement {
        let Self { enters_outbox, is_set_aside, moved_from, .. } = *self;
        Placement { enters_outbox, is_set_aside, moved_from }
    }

    /// Bytes of the frames of pieces that precede this record.
    pub(crate) fn pieces_bytes(&self, header: &Header) -> u64 {
        let has_pieces = self.body.is_none() && !self.is_erased;
        if has_pieces {
            framed_bytes(header.body_bytes) + framed_bytes(tree_bytes(header.body_bytes))
        } else {
            0
        }
    }
}

/// The size of a transaction as the limit `retention.bytes` counts it. The size does not depend on where the
/// transaction is written, or on which frames it shares.
pub(crate) fn counted_bytes(signed_bytes: usize, signature_bytes: usize, body_bytes: u64) -> u32 {
    let envelope_bytes = (signed_bytes + signature_bytes) as u64;
    (TRANSACTION_OVERHEAD_BYTES + envelope_bytes + body_bytes + tree_bytes(body_bytes)) as u32
}

/// The number of nodes in each level of a body's chunk tree, leaves first. The root is left out: the header
/// has it.
fn tree_levels(body_bytes: u64) -> impl Iterator<Item = u64> {
    let levels = std::iter::successors(Some(tree::chunk_count(body_bytes)), |nodes| Some(nodes.div_ceil(2)));
    levels.take_while(|nodes| *nodes > 1)
}

fn tree_bytes(body_bytes: u64) -> u64 {
    tree_levels(body_bytes).sum::<u64>() * HASH_BYTES
}

/// The stored form of a body's chunk tree: its levels, one after another.
pub(crate) fn encode_tree(body: &Body) -> Vec<u8> {
    let mut levels = tree::levels(body.leaves().to_vec());
    levels.pop();
    levels.iter().flatten().flat_map(|node| *node.as_bytes()).collect()
}

impl From<Transaction> for StoredTransaction {
    fn from(Transaction { position, envelope, received, body, .. }: Transaction) -> Self {
        Self {
            position,
            envelope,
            received,
            is_erased: matches!(body, StoredBody::Erased),
            body: if let StoredBody::Small(body) = body { Some(body) } else { None },
        }
    }
}

impl Transaction {
    /// Verifies and decodes the frame that was read at `extent`.
    pub(crate) fn decode(segment: &Arc<Segment>, extent: Extent, frame: &Bytes) -> Result<Self, StoreError> {
        let offset = u64::from(extent.offset);
        let damaged = || segment.damaged_at(offset);
        let content = segment.content(offset, frame, Kind::Transaction)?;
        let (record, header) = TransactionRecord::parse(content).ok_or_else(damaged)?;
        let body = match &record.body {
            Some(body) => StoredBody::Small(body.clone()),
            None if record.is_erased => StoredBody::Erased,
            None => {
                let pieces =
                    |offset, content_bytes| Pieces { segment: Arc::clone(segment), offset, content_bytes };
                let first = offset.checked_sub(record.pieces_bytes(&header)).ok_or_else(damaged)?;
                StoredBody::Pieces {
                    body: pieces(first, header.body_bytes),
                    tree: pieces(first + framed_bytes(header.body_bytes), tree_bytes(header.body_bytes)),
                }
            }
        };
        let signature = match record.signature_end {
            Some(end) => {
                [record.signature.clone(), segment.read_shared(end, Kind::SignatureEnd)?].concat().into()
            }
            None => record.signature.clone(),
        };
        let again = record.again();
        let certificate = segment.read_shared(record.certificate, Kind::Certificate)?;
        Ok(Self {
            position: record.position,
            received: WallTime::from_unix_ms(record.received_unix_ms),
            envelope: Arc::new(Envelope::published_again(
                header,
                record.signed,
                again,
                signature,
                certificate,
            )),
            body,
            // The placement and the key took effect when the record was first written. They are left empty,
            // so that writing this transaction again does not repeat those effects.
            placement: Placement::default(),
            key: None,
        })
    }

    /// Reads at most `length` bytes of the body from `start`, and no bytes beyond the body's end. Returns
    /// `None` if the body is erased.
    pub(crate) fn read_body(&self, start: u64, length: u64) -> Result<Option<Bytes>, StoreError> {
        let body_bytes = self.envelope.header().body_bytes;
        let end = start.saturating_add(length).min(body_bytes);
        let start = start.min(body_bytes);
        Ok(match &self.body {
            StoredBody::Small(body) => Some(body.slice(start as usize..end as usize)),
            StoredBody::Unwritten(body) => Some(body.bytes().slice(start as usize..end as usize)),
            StoredBody::Pieces { body, .. } => Some(body.read(start..end)?),
            StoredBody::Erased => None,
        })
    }

    /// Reads the Merkle proof of a chunk. The proof is empty unless the body lies in pieces in the log.
    pub(crate) fn read_proof(&self, chunk: u64) -> Result<Vec<Hash>, StoreError> {
        let StoredBody::Pieces { body, tree: nodes } = &self.body else { return Ok(Vec::new()) };
        let read_node = |(level, node): (u32, u64)| {
            let nodes_below: u64 = tree_levels(body.content_bytes).take(level as usize).sum();
            let start = (nodes_below + node) * HASH_BYTES;
            Ok(Hash::from_slice(&nodes.read(start..start + HASH_BYTES)?).expect("32 bytes were read"))
        };
        tree::proof_nodes(chunk, tree::chunk_count(body.content_bytes)).into_iter().map(read_node).collect()
    }

    pub(crate) fn idempotency_key(&self) -> Option<IdempotencyKey> {
        let id = self.envelope.id();
        let position = self.position;
        let accepted = key_accepted_at(self.envelope.header(), self.received);
        self.key.map(|digest| IdempotencyKey { digest, accepted, id, position })
    }
}
