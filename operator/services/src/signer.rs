//! A network's certificate authority with its private key loaded. It signs the peers' certificates, and the
//! certificate with which the operator calls the peers.

use std::fmt::Display;
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};

use sorcha_operator_plan::observed::{ObservedCertificate, SigningRoot};
use sorcha_pki::{
    Authority, IssueRequest, SigningKey, SpiffeId, TrustBundle, certificates_from_pem, describe,
};
use sorcha_registers::operator_uri;

use crate::peers::Identity;
use crate::tls;

/// Validity of the operator's own certificate, which is renewed after half of it. A guess: short enough to
/// limit the use of a stolen one, and the authority is read from the API server only once an hour.
const OPERATOR_VALIDITY: SignedDuration = SignedDuration::from_hours(2);

/// The root of a network with its key. Drop it after signing.
pub struct Signer {
    /// The root and its key.
    pub authority: Authority,
    /// The public part, as plans and peers see it.
    pub seen: SigningRoot,
    /// Certificates (DER) for this root that former roots have signed, newest first.
    pub cross_certificates: Vec<Vec<u8>>,
    /// Since when this root signs; none for a network's first root.
    pub signs_since: Option<Timestamp>,
}

impl Signer {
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

/// The request for a peer's certificate. `valid_from` is from [`sorcha_operator_plan::denied::valid_from`].
pub fn request_certificate(uri: SpiffeId, valid_from: Option<i64>, now: Timestamp) -> IssueRequest {
    let mut request = IssueRequest::new(uri, now);
    if let Some(from) = valid_from.and_then(|unix_ms| Timestamp::from_millisecond(unix_ms).ok()) {
        request.not_before = request.not_before.max(from);
    }
    request
}

/// Checks a stored certificate and its key. The certificate is usable if it names `uri`, matches the key, and
/// was issued by the first root of `bundle`, which is the one that signs now. All three texts are PEM.
pub fn check_certificate(certificate: &[u8], key: &[u8], uri: &str, bundle: &[u8]) -> ObservedCertificate {
    let unusable = ObservedCertificate { not_before_unix_ms: 0, not_after_unix_ms: 0, is_usable: false };
    let Ok(chain) = certificates_from_pem(certificate) else { return unusable };
    let Some((leaf, intermediates)) = chain.split_first() else { return unusable };
    let Ok(details) = describe(leaf) else { return unusable };
    let fits = || {
        let signing_root = TrustBundle::from_der(certificates_from_pem(bundle).ok()?.get(..1)?).ok()?;
        // The planner checks expiry, so verify the certificate as of the start of its validity.
        let identity = signing_root.check_leaf(leaf, intermediates, details.not_before).ok()?;
        Some(identity.as_str() == uri && SigningKey::from_pem(key).ok()?.is_of(leaf).ok()?)
    };
    ObservedCertificate {
        not_before_unix_ms: details.not_before.as_millisecond(),
        not_after_unix_ms: details.not_after.as_millisecond(),
        is_usable: fits().unwrap_or(false),
    }
}
