//! Creates, parses and rotates the Secret that holds a network's root with its private key. The functions
//! only build values; the parent module sends them to the API server.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use sha2::{Digest as _, Sha256};
use sorcha_operator_plan::observed::{RootChange, SigningRoot};
use sorcha_operator_plan::step::{AuthorityPlan, RotationStep};
use sorcha_operator_services::{CROSS_CERTIFICATES_MAX, RETIRED_MAX, Signer};
use sorcha_pki::authority::{ROOT_VALIDITY, certificate_to_pem};
use sorcha_pki::{Authority, TrustBundle, certificates_from_pem, describe};

use super::secret::{SecretPatch, StoredSecret, is_own, root_metadata, text};
use super::{CaError, CaScope};

/// Entry with the signing root's certificate, PEM.
const CERTIFICATE: &str = "tls.crt";
/// Entry with the signing root's private key, PEM.
const KEY: &str = "tls.key";
/// Entry with the next root during a rotation.
const NEXT: &str = "next.crt";
/// Entry with the next root's private key.
const NEXT_KEY: &str = "next.key";
/// Entry with the previous root, while peers still trust it.
const PREVIOUS: &str = "previous.crt";
/// Entry with the retired roots, newest first. Peers verify old transactions with them.
const RETIRED: &str = "retired.crt";
/// Entry with the roots that were adopted from a backup. Peers get them as retired roots; [`RETIRED_MAX`]
/// does not apply.
const RESTORED: &str = "restored.crt";
/// Entry with the current root cross-signed by earlier roots, newest first. With these, a peer that knows
/// only an old root can trust the operator and fetch the new root.
const CROSS_CERTIFICATES: &str = "ways.crt";
/// Type of the Secret. The API server checks that it has a certificate and a key.
const TYPE: &str = "kubernetes.io/tls";
/// Annotation with the last request that led to a rotation.
const ANSWERED_REQUEST: &str = "sorcha.org/rotated-for";
/// Annotation with [`SigningRoot::stale_skips`].
const STALE_SKIPS: &str = "sorcha.org/stale-skips";
/// Annotation with the time at which this root began to sign. Set only after a rotation.
const SIGNS_SINCE: &str = "sorcha.org/signs-since";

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
    let wanted = |key: &str| {
        let value = stored.value(key);
        value.ok_or_else(|| format!("it has no {key}; it needs {CERTIFICATE} and {KEY}, both PEM."))
    };
    let certificate = wanted(CERTIFICATE)?;
    let key = wanted(KEY)?;
    let authority = Authority::from_pem(certificate, key).map_err(|error| format!("{error}."))?;
    if authority.trust_domain() != trust_domain {
        return Err(format!(
            "it belongs to the trust domain {}, and the manifest asks for {trust_domain} (spec.tls.trustDomain).",
            authority.trust_domain()
        ));
    }
    let details = describe(authority.certificate()).map_err(|error| format!("{error}."))?;
    if now >= details.not_after {
        return Err(format!("its root expired at {:.0}.", details.not_after));
    }
    if now < details.not_before {
        return Err(format!(
            "its root is not valid before {:.0}: check the system clocks.",
            details.not_before
        ));
    }
    let mut bundle = authority.certificate_pem().to_owned();
    let mut change = RootChange::None;
    let mut next_root = String::new();
    if let Some(next) = stored.value(NEXT) {
        let key = wanted(NEXT_KEY)?;
        let next = Authority::from_pem(next, key).map_err(|error| format!("{NEXT}: {error}."))?;
        bundle += next.certificate_pem();
        change = RootChange::NextTrusted;
        next_root = hex::encode(Sha256::digest(next.certificate()));
    } else if let Some(previous) = roots(stored, PREVIOUS)?.first() {
        bundle += &certificate_to_pem(previous);
        change = RootChange::PreviousTrusted { root: hex::encode(Sha256::digest(previous)) };
    }
    let annotation = |key: &str| stored.metadata.annotations.as_ref()?.get(key);
    let seen = SigningRoot {
        bundle,
        retired: roots(stored, RETIRED)?.iter().map(|root| certificate_to_pem(root)).collect(),
        restored: roots(stored, RESTORED)?.iter().map(|root| certificate_to_pem(root)).collect(),
        root: hex::encode(Sha256::digest(authority.certificate())),
        next_root,
        not_before_unix_ms: details.not_before.as_millisecond(),
        not_after_unix_ms: details.not_after.as_millisecond(),
        is_own: is_own(&stored.metadata),
        change,
        answered_request: annotation(ANSWERED_REQUEST).cloned().unwrap_or_default(),
        stale_skips: annotation(STALE_SKIPS).cloned().unwrap_or_default(),
    };
    let signs_since = annotation(SIGNS_SINCE).and_then(|since| since.parse().ok());
    Ok(Signer { authority, seen, cross_certificates: cross_certificates(stored), signs_since })
}

/// The stored cross-certificates, DER. Empty if they are unreadable: few peers need them, and the rest must
/// still get their certificates.
fn cross_certificates(stored: &StoredSecret) -> Vec<Vec<u8>> {
    let pem = stored.value(CROSS_CERTIFICATES);
    pem.and_then(|pem| certificates_from_pem(pem).ok()).unwrap_or_default()
}

/// The roots stored under `key`, DER; empty if the key is missing.
fn roots(stored: &StoredSecret, key: &str) -> Result<Vec<Vec<u8>>, String> {
    let Some(value) = stored.value(key) else { return Ok(Vec::new()) };
    let bundle = TrustBundle::from_pem(value).map_err(|error| format!("{key}: {error}."))?;
    Ok(bundle.roots().map(|root| root.der().to_vec()).collect())
}

/// The next root cross-signed by the current root, followed by the earlier cross-certificates, PEM. `None` if
/// the current root cannot sign it, which can happen with a root that the operator did not create.
fn cross_sign_next(stored: &StoredSecret) -> Option<String> {
    let authority = |certificate: &str, key: &str| {
        Authority::from_pem(stored.value(certificate)?, stored.value(key)?).ok()
    };
    let first = authority(CERTIFICATE, KEY)?.cross_sign(&authority(NEXT, NEXT_KEY)?).ok()?;
    let before = cross_certificates(stored).into_iter().take(CROSS_CERTIFICATES_MAX - 1);
    Some(before.fold(first, |pem, certificate| pem + &certificate_to_pem(&certificate)))
}

/// The patch that adds these roots (PEM) to the restored ones.
pub(super) fn adopt(stored: &StoredSecret, new: &[String]) -> Result<SecretPatch, CaError> {
    let before =
        roots(stored, RESTORED).map_err(|why| CaError::NoAuthority { secret: stored.name(), why })?;
    let mut all: String = before.iter().map(|root| certificate_to_pem(root)).collect();
    for root in new {
        if !all.contains(root) {
            all += root;
        }
    }
    let mut patch = SecretPatch::of(&stored.metadata);
    patch.set(RESTORED, Some(text(&all)));
    Ok(patch)
}

/// The patch for a step of a rotation; `next` is the root that is announced.
pub(super) fn rotate(
    stored: &StoredSecret,
    step: &RotationStep,
    next: Option<&Authority>,
    now: Timestamp,
) -> Result<SecretPatch, CaError> {
    let broken = |why: String| CaError::NoAuthority { secret: stored.name(), why };
    let value = |key: &str| {
        let value = stored.data.get(key).cloned();
        value.ok_or_else(|| broken(format!("it has no {key}, which is needed to finish the CA rotation.")))
    };
    let mut patch = SecretPatch::of(&stored.metadata);
    match step {
        RotationStep::Announce { request, stale_skips } => {
            let next = next.ok_or_else(|| broken("there is no next root to announce.".to_owned()))?;
            patch.set(NEXT, Some(text(next.certificate_pem())));
            patch.set(NEXT_KEY, Some(text(next.key_pem())));
            patch.annotate(ANSWERED_REQUEST, request);
            patch.annotate(STALE_SKIPS, stale_skips);
        }
        RotationStep::Switch => {
            patch.set(CROSS_CERTIFICATES, cross_sign_next(stored).map(|pem| text(&pem)));
            patch.annotate(SIGNS_SINCE, &format!("{now:.0}"));
            patch.set(PREVIOUS, Some(value(CERTIFICATE)?));
            patch.set(CERTIFICATE, Some(value(NEXT)?));
            patch.set(KEY, Some(value(NEXT_KEY)?));
            patch.set(NEXT, None);
            patch.set(NEXT_KEY, None);
        }
        RotationStep::Retire => {
            let mut retired = roots(stored, PREVIOUS).map_err(broken)?;
            retired.extend(roots(stored, RETIRED).map_err(broken)?);
            let retired: String =
                retired.iter().take(RETIRED_MAX).map(|root| certificate_to_pem(root)).collect();
            patch.set(RETIRED, Some(text(&retired)));
            patch.set(PREVIOUS, None);
        }
    }
    Ok(patch)
}
