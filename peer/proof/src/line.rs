//! Checks one line by itself: that its origin has signed the header, and that everything else in the line
//! agrees with that header.

use std::sync::Arc;

use sorcha_content::signed_line::{FormError, SignedLine};
use sorcha_peer_core::envelope::Envelope;
use sorcha_peer_core::sha256::sha256;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_identity::verify::offline::{OfflineVerifier, SignatureError};
use sorcha_peer_wire::decode_header;
use sorcha_pki::{SpiffeId, TrustBundle, VerifiedChain};

use crate::args::Pin;

/// Why a line is not valid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LineFault {
    #[error("there is no signature: write the file with `export --signed`")]
    Unsigned,
    #[error("this is not the form of a signed export: {0}")]
    Malformed(String),
    #[error("the signed header cannot be read")]
    UnreadableHeader,
    #[error(transparent)]
    Signature(#[from] SignatureError),
    #[error("{signer} has signed with the key {key}, which is not pinned")]
    NotPinned { signer: SpiffeId, key: String },
    #[error("the field `{0}` is not what the origin signed")]
    ChangedField(&'static str),
    #[error("the body is not what the origin signed")]
    ChangedBody,
    #[error("the body is absent, but a transaction of an open register cannot be erased")]
    OpenWithoutBody,
    #[error("an earlier line has the same number")]
    Repeated,
}

/// A line that is as its origin signed it.
pub(crate) struct ValidLine {
    pub(crate) envelope: Envelope,
    pub(crate) signer: Arc<VerifiedChain>,
    /// The SHA-256 of the signer's public key, in hexadecimal digits.
    pub(crate) key: String,
    pub(crate) has_body: bool,
}

pub(crate) struct LineChecker<'a> {
    signatures: OfflineVerifier,
    /// Empty: every key that a root has certified is accepted.
    pins: &'a [Pin],
}

impl<'a> LineChecker<'a> {
    pub(crate) fn new(roots: TrustBundle, pins: &'a [Pin]) -> Self {
        Self { signatures: OfflineVerifier::new(roots), pins }
    }

    pub(crate) fn check(&mut self, text: &str) -> Result<ValidLine, LineFault> {
        let (line, body) = SignedLine::parse(text).map_err(|error| match error {
            FormError::Unsigned => LineFault::Unsigned,
            FormError::Malformed(cause) => LineFault::Malformed(cause),
        })?;
        let envelope = read_envelope(&line)?;
        let signer = self.signatures.verify(&envelope)?;
        let key = hex::encode(sha256(&[signer.key.point()]));
        if !self.pins.is_empty() && !self.pins.iter().any(|pin| pin.matches(&signer.uri, &key)) {
            return Err(LineFault::NotPinned { signer: signer.uri.clone(), key });
        }
        if let Some(field) = find_changed_field(&line, &envelope, &signer.uri) {
            return Err(LineFault::ChangedField(field));
        }
        let header = envelope.header();
        let has_body = body.is_some();
        match body.map(|body| (body.len() as u64, Body::new(body).root())) {
            Some(found) if found != (header.body_bytes, header.body_root) => Err(LineFault::ChangedBody),
            None if header.private.is_none() => Err(LineFault::OpenWithoutBody),
            _ => Ok(ValidLine { envelope, signer, key, has_body }),
        }
    }
}

fn read_envelope(line: &SignedLine) -> Result<Envelope, LineFault> {
    let signed = line.signed_header.0.clone();
    let header = decode_header(signed.clone()).map_err(|_| LineFault::UnreadableHeader)?;
    let again = line.again_unix_ms.map(WallTime::from_unix_ms);
    Ok(Envelope::published_again(header, signed, again, line.signature.0.clone(), line.certificate.0.clone()))
}

/// The first readable field of a line that differs from the signed header.
fn find_changed_field(line: &SignedLine, envelope: &Envelope, signer: &SpiffeId) -> Option<&'static str> {
    let header = envelope.header();
    let headers = line.headers.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let comparisons = [
        ("id", line.id == hex::encode(envelope.id().as_bytes())),
        ("register", line.register == header.register),
        ("origin", line.origin == signer.as_str()),
        ("incarnation", line.incarnation == header.incarnation),
        ("sequence", line.sequence == header.sequence),
        ("publishedUnixMs", line.published_unix_ms == header.published.as_unix_ms()),
        ("bodyBytes", line.body_bytes == header.body_bytes),
        ("private", line.private == header.private.is_some()),
        ("headers", headers.eq(header.headers.pairs())),
    ];
    comparisons.into_iter().find_map(|(field, is_equal)| (!is_equal).then_some(field))
}
