//! Decides whether this peer loads its own certificate although remote peers refuse it: an expired or revoked
//! one, or a self-signed one until the first is issued.
//!
//! The peer accepts transactions meanwhile, and publishes them again with its next certificate
//! (docs/operating/certificates.md).

use jiff::Timestamp;
use sorcha_pki::{CertificateInfo, CheckError, TrustBundle};

/// Whether remote peers accept this peer's certificate, apart from its validity period.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CertificateStatus {
    /// It has a trusted root.
    Trusted,
    /// Remote peers refuse it, for this reason.
    Refused(String),
    /// None has been issued to this peer yet.
    SelfSigned,
}

/// Which certificates are loaded although remote peers refuse them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tolerance {
    None,
    /// A certificate with a known root that is expired or revoked, or the clock is wrong.
    Lapsed,
    /// Also a certificate with an unknown root. For a peer that gets a new certificate by itself.
    Untrusted,
}

/// Decides whether a certificate is loaded that failed its check with this error. Returns its root (SHA-256
/// of the DER) and its status. `roots`: those of the peer, without revocations.
pub(super) fn accept_untrusted(
    error: CheckError,
    tolerance: Tolerance,
    roots: &TrustBundle,
    (leaf, intermediates): (&[u8], &[Vec<u8>]),
    (description, now): (&CertificateInfo, Timestamp),
) -> Result<([u8; 32], CertificateStatus), CheckError> {
    let is_out_of_time = matches!(error, CheckError::Expired(_) | CheckError::NotYetValid(_));
    let is_tolerated = match tolerance {
        Tolerance::None => false,
        Tolerance::Lapsed => is_out_of_time || matches!(error, CheckError::Revoked(_)),
        Tolerance::Untrusted => error.depends_on_verifier(),
    };
    if !is_tolerated {
        return Err(error);
    }
    let refused = CertificateStatus::Refused(error.to_string());
    let is_in_time = (description.not_before..=description.not_after).contains(&now);
    let status = if is_out_of_time && !is_in_time { CertificateStatus::Trusted } else { refused.clone() };
    // Even a lapsed certificate needs a known root, so it is checked at a time when it was valid.
    let at = now.max(description.not_before).min(description.not_after);
    match roots.check_chain(leaf, intermediates, at) {
        Ok(chain) => Ok((chain.root_sha256, status)),
        // The root is known, and not valid at that time.
        Err(CheckError::Expired(_) | CheckError::NotYetValid(_)) => Ok(([0; 32], status)),
        Err(_) if tolerance == Tolerance::Untrusted => Ok(([0; 32], refused)),
        Err(error) => Err(error),
    }
}
