//! A self-signed certificate, with which a peer signs until its first certificate is issued. No other peer
//! trusts it.

use jiff::{SignedDuration, Timestamp};
use sorcha_pki::files::{IdentityContent, IdentityFiles};
use sorcha_pki::{Authority, AuthorityError, IssueRequest, SpiffeId};

use super::certificate_status::{CertificateStatus, Tolerance};
use super::credentials::{Credentials, DenyList, TlsError, credentials_from};

const VALIDITY: SignedDuration = SignedDuration::from_hours(24);

pub(super) fn self_signed_credentials(
    identity: &SpiffeId,
    denied: DenyList,
    now: Timestamp,
) -> Result<Credentials, TlsError> {
    let failed = |error: AuthorityError| TlsError::SelfSigned(error.to_string());
    let authority = Authority::generate(identity.trust_domain(), now, VALIDITY).map_err(failed)?;
    let issued = authority.issue(&IssueRequest::new(identity.clone(), now)).map_err(failed)?;
    let content = IdentityContent {
        files: IdentityFiles::default(),
        certificate: issued.cert_pem.into_bytes(),
        key: issued.key_pem.as_bytes().to_vec().into(),
        trust: authority.certificate_pem().as_bytes().to_vec(),
        retired: Vec::new(),
        roster: Vec::new(),
    };
    let credentials = credentials_from(&content, denied, now, Tolerance::None)?;
    // Differs from the digest of any files, so that the first ones are loaded.
    let files_digest = [0; 32];
    Ok(Credentials { certificate_status: CertificateStatus::SelfSigned, files_digest, ..credentials })
}
