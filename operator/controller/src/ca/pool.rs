//! Checks and builds the Secret with the certificates and keys of a pool's peers, and the root certificates
//! that they trust. `read` tells the planner which certificates are usable, and `update` issues the planned
//! ones.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use sha2::{Digest, Sha256};
use sorcha_operator_plan::names;
use sorcha_operator_plan::observed::{ObservedCertificate, SigningRoot};
use sorcha_operator_plan::step::CertificatePlan;
use sorcha_operator_services::{Signer, check_certificate, request_certificate};
use sorcha_pki::files::{RETIRED_FILE, TRUST_FILE};
use sorcha_pki::{SpiffeId, TrustBundle};

use super::secret::{StoredSecret, is_marked, next_version, text};
use super::{CaError, CaScope};

/// Largest size of all values of a Secret (`MaxSecretSize` of Kubernetes).
pub(super) const SECRET_BYTES_MAX: usize = 1024 * 1024;
const CERTIFICATE: &str = ".crt";
const KEY: &str = ".key";

/// The cached part of a pool's Secret. It has no private keys.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct PoolSecret {
    /// Resource version; empty if it does not exist.
    pub(super) version: Box<str>,
    /// Digest of its entry names and roots ([`shape`]); none if the Secret lacks its labels or owner.
    pub(super) shape: Option<[u8; 32]>,
    /// By peer.
    pub(super) certificates: BTreeMap<String, ObservedCertificate>,
}

/// The roots for a pool's peers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TrustFiles {
    /// Currently trusted roots.
    live: Vec<u8>,
    retired: Vec<u8>,
}

impl TrustFiles {
    pub(super) fn of(authority: &SigningRoot, plan: &CertificatePlan) -> Self {
        let live = authority.trusted_with(&plan.federated);
        Self {
            live: live.into_bytes(),
            retired: authority.retired_with(&plan.retired_partner_roots).into_bytes(),
        }
    }

    fn in_secret(stored: &StoredSecret) -> Self {
        let value = |key: &str| stored.value(key).unwrap_or_default().to_vec();
        Self { live: value(TRUST_FILE), retired: value(RETIRED_FILE) }
    }
}

/// SHA-256 of a Secret's entry names and of the contents of its root files. It tells whether the Secret
/// matches a plan without keeping its values.
pub(super) fn shape<'a>(keys: impl Iterator<Item = &'a String>, trust: &TrustFiles) -> [u8; 32] {
    let names = keys.fold(String::new(), |names, key| names + key + "\n");
    let lengths = [names.len() as u64, trust.live.len() as u64].map(u64::to_be_bytes);
    let digest = Sha256::new().chain_update(lengths.concat()).chain_update(names);
    digest.chain_update(&trust.live).chain_update(&trust.retired).finalize().into()
}

/// Keys of the values that the Secret must have, sorted.
pub(super) fn keys(plan: &CertificatePlan, trust: &TrustFiles) -> BTreeSet<String> {
    let peers = plan.peers.iter();
    let files = peers.flat_map(|(peer, _)| [format!("{peer}{CERTIFICATE}"), format!("{peer}{KEY}")]);
    let retired = (!trust.retired.is_empty()).then(|| RETIRED_FILE.to_owned());
    files.chain([TRUST_FILE.to_owned()]).chain(retired).collect()
}

/// Reads the Secret. Only certificates of the present root are usable.
pub(super) fn read(stored: &StoredSecret, scope: &CaScope, authority: Option<&SigningRoot>) -> PoolSecret {
    let bundle = authority.map_or_default(|root| root.bundle.as_bytes());
    let mut certificates = BTreeMap::new();
    for (name, value) in &stored.data {
        let is_peers = name != TRUST_FILE && name != RETIRED_FILE;
        let Some(peer) = name.strip_suffix(CERTIFICATE).filter(|_| is_peers) else { continue };
        let key = stored.value(&format!("{peer}{KEY}")).unwrap_or_default();
        let seen = check_certificate(&value.0, key, &scope.peer_uri(peer), bundle);
        certificates.insert(peer.to_owned(), seen);
    }
    let is_marked = is_marked(stored, scope, &labels_of(stored, scope));
    PoolSecret {
        version: stored.version().into(),
        shape: is_marked.then(|| shape(stored.data.keys(), &TrustFiles::in_secret(stored))),
        certificates,
    }
}

/// The labels that the Secret must have, derived from its name.
fn labels_of(stored: &StoredSecret, scope: &CaScope) -> BTreeMap<String, String> {
    let name = stored.name();
    let pool = scope.pools.iter().find(|pool| names::tls_secret(&scope.network, pool) == name);
    pool.map_or_else(|| names::labels(&scope.network), |pool| names::pool_labels(&scope.network, pool))
}

/// Issues the planned certificates. Returns the new Secret and the peers with new certificates; none if the
/// Secret is as planned.
pub(super) fn update(
    scope: &CaScope,
    signer: &Signer,
    mut before: StoredSecret,
    plan: &CertificatePlan,
    now: Timestamp,
) -> Result<Option<(Secret, Vec<String>)>, CaError> {
    let labels = names::pool_labels(&scope.network, &plan.pool);
    let trust = TrustFiles::of(&signer.seen, plan);
    TrustBundle::from_pem(&trust.live)
        .map_err(|error| CaError::NotIssued(format!("spec.tls.federated cannot be trusted: {error}")))?;
    let wanted = keys(plan, &trust);
    if plan.issue.is_empty()
        && !before.version().is_empty()
        && is_marked(&before, scope, &labels)
        && TrustFiles::in_secret(&before) == trust
        && before.data.keys().all(|key| wanted.contains(key))
    {
        return Ok(None);
    }
    let mut after = StoredSecret::default();
    for (file, roots) in [(TRUST_FILE, trust.live), (RETIRED_FILE, trust.retired)] {
        if wanted.contains(file) {
            after.data.insert(file.to_owned(), ByteString(roots));
        }
    }
    for peer in &plan.issue {
        let Some((_, uri)) = plan.peers.iter().find(|(name, _)| name == peer) else { continue };
        let uri: SpiffeId = uri.parse().map_err(|error| CaError::NotIssued(format!("{error}")))?;
        let host = names::host(peer, &scope.network, &plan.pool, &scope.namespace);
        let mut request = request_certificate(uri, plan.valid_from.get(peer).copied(), now);
        request.optional_dns_names = vec![host];
        let issued = signer.authority.issue(&request).map_err(|error| {
            CaError::NotIssued(format!("the certificate of {peer} was not issued: {error}"))
        })?;
        after.data.insert(format!("{peer}{CERTIFICATE}"), text(&issued.cert_pem));
        after.data.insert(format!("{peer}{KEY}"), text(&issued.key_pem));
    }
    // Values that are not kept are wiped when `before` is dropped.
    for file in wanted {
        if !after.data.contains_key(&file)
            && let Some(value) = before.data.remove(&file)
        {
            after.data.insert(file, value);
        }
    }
    let bytes = after.data.values().map(|value| value.0.len()).sum();
    if bytes > SECRET_BYTES_MAX {
        let peers = plan.peers.len();
        return Err(CaError::TooLarge { secret: plan.secret.clone(), peers, bytes });
    }
    let mut secret =
        next_version(&before, scope, plan.secret.clone(), labels, std::mem::take(&mut after.data));
    secret.type_ = Some("Opaque".to_owned());
    Ok(Some((secret, plan.issue.clone())))
}
