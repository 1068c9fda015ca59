//! Creates, parses and rotates the Secret that holds a network's root with its private key. The functions
//! only build values; the parent module sends them to the API server.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use sorcha_operator_plan::step::{AuthorityPlan, RotationStep};
use sorcha_operator_services::{Signer, StoredAuthority, join_pem};
use sorcha_pki::authority::ROOT_VALIDITY;
use sorcha_pki::{Authority, TrustBundle, certificates_from_pem, describe};

use super::secret::{SecretPatch, StoredSecret, is_own, root_metadata, text};
use super::{CaError, CaScope};

// The Secret's entries (PEM) and annotations. `StoredAuthority` says what they mean.
const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";
const NEXT: &str = "next.crt";
const NEXT_KEY: &str = "next.key";
const PREVIOUS: &str = "previous.crt";
const RETIRED: &str = "retired.crt";
const CROSS_CERTIFICATES: &str = "ways.crt";
const ANSWERED_REQUEST: &str = "sorcha.org/rotated-for";
const STALE_SKIPS: &str = "sorcha.org/stale-skips";
const SIGNS_SINCE: &str = "sorcha.org/signs-since";
/// Entry with the roots that were adopted from a backup. No rotation changes it.
const RESTORED: &str = "restored.crt";
/// Type of the Secret. The API server checks that it has a certificate and a key.
const TYPE: &str = "kubernetes.io/tls";

/// The Secret for a new root.
pub(super) fn new_secret(scope: &CaScope, plan: &AuthorityPlan, authority: &Authority) -> Secret {
    let data = BTreeMap::from([
        (CERTIFICATE.to_owned(), text(authority.certificate_pem())),
        (KEY.to_owned(), text(authority.key_pem())),
    ]);
    Secret {
        metadata: root_metadata(scope, plan),
        type_: Some(TYPE.to_owned()),
        data: Some(data),
        ..Secret::default()
    }
}

/// A new self-signed root.
pub(super) fn generate(scope: &CaScope, secret: &str, now: Timestamp) -> Result<Authority, CaError> {
    Authority::generate(&scope.trust_domain, now, ROOT_VALIDITY)
        .map_err(|error| CaError::NoAuthority { secret: secret.to_owned(), why: format!("{error}.") })
}

/// Reads the authority from its Secret. The error explains in full sentences why it cannot sign.
pub(super) fn read(stored: &StoredSecret, trust_domain: &str, now: Timestamp) -> Result<Signer, String> {
    let authority = parse(stored)?;
    if authority.signing.trust_domain() != trust_domain {
        return Err(format!(
            "it belongs to the trust domain {}, and the manifest asks for {trust_domain} (spec.tls.trustDomain).",
            authority.signing.trust_domain()
        ));
    }
    let details = describe(authority.signing.certificate()).map_err(|error| format!("{error}."))?;
    if now >= details.not_after {
        return Err(format!("its root expired at {:.0}.", details.not_after));
    }
    if now < details.not_before {
        return Err(format!(
            "its root is not valid before {:.0}: check the system clocks.",
            details.not_before
        ));
    }
    let mut signer = authority.into_signer().map_err(|error| format!("{error}."))?;
    signer.seen.restored = join_pem(&roots(stored, RESTORED)?);
    signer.seen.is_own = is_own(&stored.metadata);
    Ok(signer)
}

fn parse(stored: &StoredSecret) -> Result<StoredAuthority, String> {
    let required = |key: &str| {
        let value = stored.value(key);
        value.ok_or_else(|| format!("it has no {key}; it needs {CERTIFICATE} and {KEY}, both PEM."))
    };
    let read_next =
        |next| Authority::from_pem(next, required(NEXT_KEY)?).map_err(|error| format!("{NEXT}: {error}."));
    let annotation = |key: &str| stored.metadata.annotations.as_ref()?.get(key);
    // Unreadable cross-certificates are ignored: few peers need them, and the rest must still get their
    // certificates.
    let cross_certificates = stored.value(CROSS_CERTIFICATES).and_then(|pem| certificates_from_pem(pem).ok());
    Ok(StoredAuthority {
        signing: Authority::from_pem(required(CERTIFICATE)?, required(KEY)?)
            .map_err(|error| format!("{error}."))?,
        next: stored.value(NEXT).map(read_next).transpose()?,
        previous: roots(stored, PREVIOUS)?.into_iter().next(),
        retired: roots(stored, RETIRED)?,
        cross_certificates: cross_certificates.unwrap_or_default(),
        answered_request: annotation(ANSWERED_REQUEST).cloned().unwrap_or_default(),
        stale_skips: annotation(STALE_SKIPS).cloned().unwrap_or_default(),
        signs_since: annotation(SIGNS_SINCE).and_then(|since| since.parse().ok()),
    })
}

/// The roots stored under `key`, DER; empty if the key is missing.
fn roots(stored: &StoredSecret, key: &str) -> Result<Vec<Vec<u8>>, String> {
    let Some(value) = stored.value(key) else { return Ok(Vec::new()) };
    let bundle = TrustBundle::from_pem(value).map_err(|error| format!("{key}: {error}."))?;
    Ok(bundle.roots().map(|root| root.der().to_vec()).collect())
}

/// The patch that adds these roots (PEM) to the restored ones.
pub(super) fn adopt(stored: &StoredSecret, new: &[String]) -> Result<SecretPatch, CaError> {
    let before =
        roots(stored, RESTORED).map_err(|why| CaError::NoAuthority { secret: stored.name(), why })?;
    let mut all = join_pem(&before);
    for root in new {
        if !all.contains(root) {
            all += root;
        }
    }
    let mut patch = SecretPatch::of(&stored.metadata);
    patch.set(RESTORED, &all);
    Ok(patch)
}

/// The patch for a step of a rotation.
pub(super) fn rotate(
    stored: &StoredSecret,
    step: &RotationStep,
    announced: Option<Authority>,
    now: Timestamp,
) -> Result<SecretPatch, CaError> {
    let broken = |why: String| CaError::NoAuthority { secret: stored.name(), why };
    let mut authority = parse(stored).map_err(broken)?;
    authority.rotate(step, announced, now).map_err(|why| broken(why.to_owned()))?;
    let mut patch = SecretPatch::of(&stored.metadata);
    // In the other steps, a root that the user has supplied keeps its text.
    if *step == RotationStep::Switch {
        patch.set(CERTIFICATE, authority.signing.certificate_pem());
        patch.set(KEY, authority.signing.key_pem());
    }
    patch.set(NEXT, authority.next.as_ref().map_or("", Authority::certificate_pem));
    patch.set(NEXT_KEY, authority.next.as_ref().map_or("", Authority::key_pem));
    patch.set(PREVIOUS, &join_pem(authority.previous.as_slice()));
    patch.set(RETIRED, &join_pem(&authority.retired));
    patch.set(CROSS_CERTIFICATES, &join_pem(&authority.cross_certificates));
    patch.annotate(ANSWERED_REQUEST, &authority.answered_request);
    patch.annotate(STALE_SKIPS, &authority.stale_skips);
    if let Some(since) = authority.signs_since {
        patch.annotate(SIGNS_SINCE, &format!("{since:.0}"));
    }
    Ok(patch)
}
