//! Decodes and verifies a transaction in the `log` table of the old store formats 3 to 6. Larger bodies and
//! the signers' certificates lie in tables of their own, so the caller reads those and passes them to
//! `LogEntry::verify`.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use sorcha_peer_core::envelope::{Envelope, Header};
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_identity::verify::{SignatureCache, check_signature};

use super::checksum;

/// A transaction that was read and verified.
pub(crate) struct OldTransaction {
    pub(crate) position: u64,
    pub(crate) envelope: Arc<Envelope>,
    pub(crate) body: Arc<Body>,
    pub(crate) received: WallTime,
}

/// A row of the log. Fields of later versions are skipped.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct LogEntry {
    /// The header as it was signed.
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) signed: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) signature: Bytes,
    /// The SHA-256 of the certificate, which is its key in the table `certificates`.
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) certificate: Bytes,
    #[prost(uint64, tag = "4")]
    pub(super) received_unix_ms: u64,
    /// The body, if it is small. A larger body lies in the table `segments`.
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub(super) body: Option<Bytes>,
    /// When the transaction was published again with a new date, or 0 if it never was.
    #[prost(uint64, tag = "6")]
    pub(super) again_unix_ms: u64,
    /// See [`checksum`]; the first programs of this format wrote none.
    #[prost(fixed64, optional, tag = "15")]
    pub(super) checksum: Option<u64>,
}

impl LogEntry {
    /// Decodes the row at `position` and its header, and verifies its checksum where it has one.
    pub(super) fn read(position: u64, row: &[u8]) -> Option<(Self, Header)> {
        let entry = Self::decode(Bytes::copy_from_slice(row)).ok()?;
        let header = sorcha_peer_wire::decode_header(entry.signed.clone()).ok()?;
        let is_usable =
            entry.checksum.is_none() || checksum::verify(row, position) == checksum::RowCheck::Intact;
        is_usable.then_some((entry, header))
    }

    /// Assembles the transaction from this entry, its certificate and its body. Returns `None` if the body
    /// does not match the header. If the row has no checksum, the signature is verified too.
    pub(super) fn verify(
        self,
        position: u64,
        header: Header,
        certificate: Bytes,
        body: Bytes,
        signatures: &SignatureCache,
    ) -> Option<OldTransaction> {
        let body = Body::new(body);
        let again = published_again(self.again_unix_ms);
        let is_whole = body.root() == header.body_root && body.bytes().len() as u64 == header.body_bytes;
        let envelope = Envelope::published_again(header, self.signed, again, self.signature, certificate);
        let is_intact =
            is_whole && (self.checksum.is_some() || check_signature(signatures, &envelope).is_ok());
        let received = WallTime::from_unix_ms(self.received_unix_ms);
        is_intact.then(|| OldTransaction {
            position,
            envelope: Arc::new(envelope),
            body: Arc::new(body),
            received,
        })
    }
}

/// The time of a second publication as rows and the journal store it: 0 stands for none.
pub(super) fn published_again(unix_ms: u64) -> Option<WallTime> {
    (unix_ms > 0).then(|| WallTime::from_unix_ms(unix_ms))
}
