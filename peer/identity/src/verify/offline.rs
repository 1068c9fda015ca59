//! Verifies transactions without a peer: by root certificates alone, and without a roster or revocations.

use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::envelope::{Envelope, certificate_digest};
use sorcha_peer_core::types::Hash;
use sorcha_pki::trust::leaf_identity_of;
use sorcha_pki::{CheckError, SpiffeId, TrustBundle, VerifiedChain};

use super::signature_cache::{PreviousEnvelope, SignatureCache};
use super::{check_identity, to_timestamp};
use crate::tls::ChainCache;

/// Why a transaction does not count as signed by its origin.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    #[error("none of the roots has issued the certificate of {0}")]
    UnknownRoot(SpiffeId),
    #[error("the certificate of {0}, or its root, was not valid at the time of publication")]
    OutsideValidity(SpiffeId),
    #[error(transparent)]
    Certificate(CheckError),
    #[error("the certificate is that of {0}, but the signed header names another peer or network")]
    OtherSigner(SpiffeId),
    #[error("the signature of {0} does not match")]
    Mismatch(SpiffeId),
}

/// Verifies one transaction after another. Its caches are bounded, and spare it all but a few hashes for a
/// transaction whose certificate and batch it has seen.
pub struct OfflineVerifier {
    chains: ChainCache,
    signatures: SignatureCache,
    previous: PreviousEnvelope,
    /// The previous certificate with its SHA-256. Comparing is faster than hashing.
    certificate: (Bytes, Hash),
}

impl OfflineVerifier {
    /// Trusts each of these roots for its own trust domain.
    pub fn new(roots: TrustBundle) -> Self {
        Self {
            chains: ChainCache::of_roots(roots),
            signatures: SignatureCache::default(),
            previous: PreviousEnvelope::default(),
            certificate: (Bytes::new(), certificate_digest(&[])),
        }
    }

    /// Checks the certificate for the time of publication, and then the signature. Returns the signer.
    pub fn verify(&mut self, envelope: &Envelope) -> Result<Arc<VerifiedChain>, SignatureError> {
        let certificate = envelope.certificate();
        if self.certificate.0 != certificate {
            self.certificate = (certificate.clone(), certificate_digest(certificate));
        }
        let digest = self.certificate.1;
        let envelope = envelope.clone().with_certificate_digest(digest);
        let chain = self
            .chains
            .check_signer(certificate, *digest.as_bytes(), to_timestamp(envelope.key().published))
            .map_err(|error| classify(error, certificate))?;
        let header = envelope.header();
        check_identity(Ok(Arc::clone(&chain)), header.origin, &header.network)
            .map_err(|_| SignatureError::OtherSigner(chain.uri.clone()))?;
        match self
            .signatures
            .verify(&envelope, &mut self.previous, |message, der| chain.key.verify(message, der))
        {
            Some(Ok(())) => Ok(chain),
            Some(Err(_)) | None => Err(SignatureError::Mismatch(chain.uri.clone())),
        }
    }
}

/// Replaces the errors whose advice is meant for the administrator of a peer.
fn classify(error: CheckError, certificate: &[u8]) -> SignatureError {
    match (error, leaf_identity_of(certificate)) {
        (CheckError::UnknownCa(_), Ok(uri)) => SignatureError::UnknownRoot(uri),
        (CheckError::Expired(_) | CheckError::NotYetValid(_), Ok(uri)) => {
            SignatureError::OutsideValidity(uri)
        }
        (error, _) => SignatureError::Certificate(error),
    }
}
