//! The two signed values that peers exchange: a transaction's envelope and a peer's record.
//!
//! `peer/wire` decodes each once. The signed bytes are kept beside the decoded form, and are stored and
//! relayed verbatim.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::keeping::Keeping;
use crate::data::headers::Headers;
use crate::data::register::{RegisterId, TransactionNumber};
use crate::data::shared_key::SharedKey;
use crate::data::tree;
use crate::network::site::Location;
use crate::sha256::sha256;
use crate::types::bounds::CHUNKS_PUSHED_MAX;
use crate::types::{AGAIN_DOMAIN, Address, Hash, NodeId, PeerId, TX_DOMAIN, TxId, WallTime};

/// What the origin signs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    /// Network id; envelopes of another network are refused.
    pub network: String,
    /// The peer that published it.
    pub origin: PeerId,
    /// The origin's incarnation: later starts have higher ones.
    pub incarnation: u64,
    /// From 1 in each incarnation, without gaps. All open registers are numbered together, each private one
    /// by itself.
    pub sequence: u64,
    /// Label of the open register it belongs to, or the full name of the private one.
    pub register: String,
    /// The id of the register, if it is private.
    pub private: Option<RegisterId>,
    /// As `sequence`, within one open register. Peers that hold only some open registers deliver in this
    /// order. 0: not numbered, or of a private register.
    pub register_sequence: u64,
    /// When the origin accepted it. It was published at the same time, unless no peer was reachable.
    pub published: WallTime,
    pub body_bytes: u64,
    /// Root of the Merkle tree over the body's chunks, against which each chunk is verified.
    pub body_root: Hash,
    /// The hashed idempotency key, if the submission may be retried at other peers.
    pub shared_key: Option<SharedKey>,
    /// What the application has attached, such as a content type.
    pub headers: Headers,
}

impl Header {
    /// The id of its register, open or private.
    pub fn register_id(&self) -> RegisterId {
        self.private.unwrap_or_else(|| RegisterId::of_open(&self.register))
    }

    /// The number of chunks of its body.
    pub fn chunk_count(&self) -> u32 {
        tree::chunk_count(self.body_bytes) as u32
    }

    /// Whether its body has so few chunks that they can follow a push without a request.
    pub fn has_few_chunks(&self) -> bool {
        self.chunk_count() <= CHUNKS_PUSHED_MAX
    }

    /// Incarnation and sequence.
    pub fn number(&self) -> TransactionNumber {
        TransactionNumber { incarnation: self.incarnation, sequence: self.sequence }
    }
}

/// A header with its signed bytes and signature: an envelope without the certificate.
#[derive(Debug, PartialEq, Eq)]
struct Signed {
    id: TxId,
    header: Header,
    bytes: Bytes,
    /// When it was republished, if it was.
    again: Option<WallTime>,
    signature: Bytes,
}

impl Signed {
    fn key(&self) -> SyncKey {
        SyncKey { published: self.again.unwrap_or(self.header.published), id: self.id }
    }
}

/// A header with the bytes that were signed and their proof.
#[derive(Debug, Clone)]
pub struct Envelope {
    signed: Arc<Signed>,
    certificate: Bytes,
    /// SHA-256 of the certificate, computed on first use.
    digest: OnceLock<Hash>,
}

impl PartialEq for Envelope {
    fn eq(&self, other: &Self) -> bool {
        self.signed == other.signed && self.certificate == other.certificate
    }
}

impl Eq for Envelope {}

impl Envelope {
    /// `signed` is the encoded header; `header` is its decoded form.
    pub fn new(header: Header, signed: Bytes, signature: Bytes, certificate: Bytes) -> Self {
        Self::published_again(header, signed, None, signature, certificate)
    }

    /// Creates an envelope that its origin republished at `again`, because no peer had stored it before it
    /// became too old for their retention. Its age counts from `again`; its id does not change.
    pub fn published_again(
        header: Header,
        signed: Bytes,
        again: Option<WallTime>,
        signature: Bytes,
        certificate: Bytes,
    ) -> Self {
        let signed = Signed { id: TxId::of_header(&signed), header, bytes: signed, again, signature };
        Self { signed: Arc::new(signed), certificate, digest: OnceLock::new() }
    }

    /// Hash of the signed bytes.
    pub fn id(&self) -> TxId {
        self.signed.id
    }

    /// The decoded header.
    pub fn header(&self) -> &Header {
        &self.signed.header
    }

    /// The encoded header, as sent on the wire.
    pub fn signed(&self) -> &Bytes {
        &self.signed.bytes
    }

    /// When it was republished, if it was.
    pub fn again(&self) -> Option<WallTime> {
        self.signed.again
    }

    /// The origin's signature: either ECDSA P-256 over [`signed_message`] in ASN.1 DER, or a batch signature
    /// that covers several transactions.
    pub fn signature(&self) -> &Bytes {
        &self.signed.signature
    }

    /// The origin's certificate, DER.
    pub fn certificate(&self) -> &Bytes {
        &self.certificate
    }

    /// SHA-256 of the certificate.
    pub fn certificate_digest(&self) -> &Hash {
        self.digest.get_or_init(|| certificate_digest(&self.certificate))
    }

    /// Takes the digest of the certificate from `look_up`, unless it is cached already.
    pub(crate) fn cache_certificate_digest(&self, look_up: impl FnOnce(&Bytes) -> Hash) {
        self.digest.get_or_init(|| look_up(&self.certificate));
    }

    /// Sets the cached digest of the certificate, so that it is not computed again.
    #[must_use]
    pub fn with_certificate_digest(self, digest: Hash) -> Self {
        Self { digest: digest.into(), ..self }
    }

    /// Its sort key for reconciliation.
    pub fn key(&self) -> SyncKey {
        self.signed.key()
    }

    /// This envelope with its certificate by reference; `digest` is the certificate's SHA-256. Nothing is
    /// copied.
    pub fn referring(&self, digest: Hash) -> Referring {
        Referring { signed: self.signed.clone(), digest }
    }
}

/// An envelope that names its certificate by SHA-256 (a *reference*) instead of carrying it. It cannot be
/// verified, stored or delivered until a peer that knows the certificate turns it into an [`Envelope`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Referring {
    signed: Arc<Signed>,
    digest: Hash,
}

impl Referring {
    /// As [`Envelope::new`].
    pub fn new(header: Header, signed: Bytes, signature: Bytes, digest: Hash) -> Self {
        Envelope::new(header, signed, signature, Bytes::new()).referring(digest)
    }

    /// Hash of the signed bytes.
    pub fn id(&self) -> TxId {
        self.signed.id
    }

    /// The header, which is not verified yet.
    pub(crate) fn header(&self) -> &Header {
        &self.signed.header
    }

    /// SHA-256 of the certificate.
    pub fn digest(&self) -> &Hash {
        &self.digest
    }

    /// Builds the full envelope. The caller must have checked the certificate against the digest.
    pub fn with(&self, certificate: Bytes) -> Envelope {
        Envelope { signed: self.signed.clone(), certificate, digest: self.digest.into() }
    }
}

/// The message that the origin signs: the encoded header, and the time of republication if there is one. For
/// a transaction that was not republished, its SHA-256 is the id.
pub fn signed_message(signed: &[u8], again: Option<WallTime>) -> Vec<u8> {
    match again {
        None => [TX_DOMAIN, signed].concat(),
        Some(again) => [AGAIN_DOMAIN, &again.as_unix_ms().to_be_bytes(), signed].concat(),
    }
}

/// A transaction's digest in a batch signature: the SHA-256 of [`signed_message`].
pub fn signed_digest(signed: &[u8], again: Option<WallTime>) -> Hash {
    Hash::from_bytes(sha256(&[&signed_message(signed, again)]))
}

/// The SHA-256 of a certificate (DER), by which a [`Referring`] names it.
pub fn certificate_digest(certificate: &[u8]) -> Hash {
    Hash::from_bytes(sha256(&[certificate]))
}

/// An envelope as it travels between peers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Carried {
    /// With its certificate.
    Whole(Arc<Envelope>),
    /// With its certificate by reference.
    Referring(Referring),
}

impl Carried {
    fn signed_part(&self) -> &Signed {
        match self {
            Self::Whole(envelope) => &envelope.signed,
            Self::Referring(referring) => &referring.signed,
        }
    }

    /// Hash of the signed bytes.
    pub fn id(&self) -> TxId {
        self.signed_part().id
    }

    /// The decoded header.
    pub fn header(&self) -> &Header {
        &self.signed_part().header
    }

    /// The encoded header, as sent on the wire.
    pub fn signed(&self) -> &Bytes {
        &self.signed_part().bytes
    }

    /// When it was republished, if it was.
    pub fn again(&self) -> Option<WallTime> {
        self.signed_part().again
    }

    /// As [`Envelope::signature`].
    pub fn signature(&self) -> &Bytes {
        &self.signed_part().signature
    }

    /// Its sort key for reconciliation.
    pub fn key(&self) -> SyncKey {
        self.signed_part().key()
    }
}

impl From<Arc<Envelope>> for Carried {
    fn from(envelope: Arc<Envelope>) -> Self {
        Self::Whole(envelope)
    }
}

/// The order of reconciliation: publication time, then id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SyncKey {
    /// When it was last published.
    pub published: WallTime,
    pub id: TxId,
}

/// A peer's description of itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// SPIFFE URI.
    pub uri: String,
    /// The peer's incarnation: later starts have higher ones.
    pub incarnation: u64,
    /// Orders the records of one incarnation: a record with a higher number replaces one with a lower number.
    /// It is about the wall time of the signature, in ms.
    pub sequence: u64,
    /// Where it can be dialled, best first; empty if it cannot be dialled.
    pub addresses: Vec<Address>,
    /// The configured label for its location.
    pub site: String,
    /// The configured label for its zone within the site.
    pub zone: String,
    /// The machine that it runs on, if that is configured.
    pub node: Option<NodeId>,
    /// The peer is leaving; other peers should forget it.
    pub leaving: bool,
    /// Program and version.
    pub software: String,
    /// The peer holds only some of the open registers.
    pub is_partial: bool,
    /// The peer has detected its addresses, and none is a public IPv4 address. Some members may be unable to
    /// dial a LAN address or an IPv6 address.
    pub is_partly_reachable: bool,
    /// How long the peer keeps transactions. Older records lack this field.
    pub keeping: Option<Keeping>,
}

impl Record {
    /// The id of the peer that the record describes.
    pub fn peer(&self) -> PeerId {
        PeerId::of_uri(&self.uri)
    }

    /// Whether the peer says that it is handing its transactions over.
    pub fn is_draining(&self) -> bool {
        self.keeping.is_some_and(|keeping| keeping.is_draining)
    }

    /// Where the peer says that it is.
    pub fn location(&self) -> Location {
        Location::of(&self.uri, &self.site, &self.addresses)
    }

    /// Whether this replaces `other` of the same peer.
    pub fn is_newer_than(&self, other: &Self) -> bool {
        (self.incarnation, self.sequence) > (other.incarnation, other.sequence)
    }
}

/// A record with the bytes that were signed and their proof.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedRecord {
    /// Cached: SHA-256 of the record's URI.
    pub peer: PeerId,
    /// The decoded record.
    pub record: Record,
    /// The encoded record, as sent on the wire.
    pub signed: Bytes,
    /// ECDSA P-256 over domain and signed bytes, ASN.1 DER.
    pub signature: Bytes,
    /// The peer's certificate, DER.
    pub certificate: Bytes,
}

impl SignedRecord {
    /// Whether this is only a periodic renewal of `old`: nothing but the sequence has changed, and by at
    /// least the refresh interval.
    pub(crate) fn only_renews(&self, old: &Self, refresh_ms: u64) -> bool {
        let new = &self.record;
        let before = &old.record;
        let later = new.sequence.saturating_sub(before.sequence) >= refresh_ms;
        let as_before = Record { sequence: new.sequence, ..before.clone() };
        later && *new == as_before && self.certificate == old.certificate
    }
}

/// Identifies one version of a peer's record: SHA-256 of (peer, incarnation, sequence), the numbers as 8
/// bytes little-endian each. The digest in a `RecordsRequest` is the sum of these marks.
pub fn mark(peer: &PeerId, record: &Record) -> TxId {
    let numbers = [record.incarnation.to_le_bytes(), record.sequence.to_le_bytes()];
    TxId::from_bytes(sha256(&[peer.as_bytes(), &numbers[0], &numbers[1]]))
}
