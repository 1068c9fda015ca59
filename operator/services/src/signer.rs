//! A network's certificate authority with its private key loaded. It signs the peers' certificates, and the
//! certificate with which the operator calls the peers.

use std::fmt::Display;
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use sha2::{Digest as _, Sha256};
use sorcha_operator_plan::observed;
use sorcha_pki::{Authority, IssueRequest, SpiffeId};
use sorcha_registers::operator_uri;

use crate::peers::Identity;
use crate::tls;

/// Validity of the operator's own certificate, which is renewed after half of it. A guess: short enough to
/// limit the use of a stolen one, and the authority is read from the API server only once an hour.
const OPERATOR_VALIDITY: SignedDuration = SignedDuration::from_hours(2);
/// Maximum number of cross-certificates: a chain allows three certificates between leaf and root, and the
/// root itself is sent too.
pub const CROSS_CERTIFICATES_MAX: usize = 2;
/// Maximum number of retired roots to keep (a guess: 16 years of yearly rotations).
pub const RETIRED_MAX: usize = 16;

/// The root of a network with its key. Drop it after signing.
pub struct Signer {
    /// The root and its key.
    pub authority: Authority,
    /// The public part, as plans and peers see it.
    pub seen: observed::SigningRoot,
    /// Certificates (DER) for this root that former roots have signed, newest first.
    pub cross_certificates: Vec<Vec<u8>>,
    /// Since when this root signs; none for a network's first root.
    pub signs_since: Option<Timestamp>,
}

impl Signer {
    /// A signer for a network's first root.
    pub fn new(authority: Authority) -> Self {
        let seen = observed::SigningRoot {
            bundle: authority.certificate_pem().to_owned(),
            root: hex::encode(Sha256::digest(authority.certificate())),
            not_after_unix_ms: authority.not_after().as_millisecond(),
            ..observed::SigningRoot::default()
        };
        Self { authority, seen, cross_certificates: Vec::new(), signs_since: None }
    }

    /// Issues a certificate with which the operator calls the network's peers.
    pub fn issue_identity(
        &self,
        trust_domain: &str,
        network_id: &str,
        now: Timestamp,
    ) -> Result<Identity, String> {
        let failed =
            |what: &str, error: &dyn Display| format!("the operator's own certificate {what}: {error}");
        let uri = operator_uri(trust_domain, network_id).parse::<SpiffeId>();
        let uri = uri.map_err(|error| failed("cannot be named", &error))?;
        let request =
            IssueRequest { not_after: now + OPERATOR_VALIDITY, ..IssueRequest::new(uri.clone(), now) };
        let issued = self.authority.issue(&request).map_err(|error| failed("was not issued", &error))?;
        let bundle_pem = self.seen.bundle.clone();
        let retired_pem = self.seen.retired_with("");
        let client = tls::client_config(&issued, &bundle_pem);
        let client = Arc::new(client.map_err(|error| failed("cannot be used for TLS", &error))?);
        Ok(Identity { uri, issued, bundle_pem, retired_pem, renew_at: now + OPERATOR_VALIDITY / 2, client })
    }
}
