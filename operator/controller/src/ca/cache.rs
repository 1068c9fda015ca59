//! Caches what was read from the Secrets of certificate authorities and of pools, by resource version, so
//! that reconciling an unchanged network needs no request. The cache holds no private keys, except the
//! operator's own in [`Identity`].

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use parking_lot::Mutex;
use sorcha_operator_plan::names;
use sorcha_operator_plan::observed::{ObservedCertificate, RootSecret, SigningRoot};
use sorcha_operator_plan::step::CertificatePlan;
use sorcha_operator_services::peers::Identity;

use super::CaScope;
use super::pool::{PoolSecret, TrustFiles, keys, shape};

/// Maximum number of cached Secrets; the cache is cleared when it is full. A network has one Secret, plus one
/// for each pool.
const SECRETS_MAX: usize = 65_536;

/// Namespace and name.
pub(super) type SecretKey = (Box<str>, Box<str>);

/// A root that can sign. Unusable roots are not cached, because the reason may change with time.
struct CachedRoot {
    metadata: ObjectMeta,
    trust_domain: String,
    authority: Box<SigningRoot>,
}

struct CachedPool {
    found: PoolSecret,
    /// [`SigningRoot::root`] of the root with which its certificates were checked; empty without one.
    root_fingerprint: String,
}

#[derive(Default)]
struct Inner {
    roots: BTreeMap<SecretKey, CachedRoot>,
    pools: BTreeMap<SecretKey, CachedPool>,
    /// By namespace and network.
    identities: BTreeMap<SecretKey, Arc<Identity>>,
}

#[derive(Default)]
pub(super) struct SecretCache(Mutex<Inner>);

impl SecretCache {
    /// The root at this version, while it is valid.
    pub(super) fn root(
        &self,
        key: &SecretKey,
        version: Option<&str>,
        scope: &CaScope,
        now: Timestamp,
    ) -> Option<RootSecret> {
        let inner = self.0.lock();
        let found = inner.roots.get(key)?;
        let same = version.is_some()
            && version == found.metadata.resource_version.as_deref()
            && found.trust_domain == scope.trust_domain;
        let lives = now.as_millisecond() < found.authority.not_after_unix_ms;
        (same && lives).then(|| RootSecret::Usable(found.authority.clone()))
    }

    /// Caches a root, and evicts the operator's identity if it has other roots.
    pub(super) fn keep_root(&self, key: SecretKey, metadata: ObjectMeta, scope: &CaScope, root: &RootSecret) {
        let network = scope.key(&scope.network);
        let mut inner = self.0.lock();
        let RootSecret::Usable(authority) = root else {
            inner.roots.remove(&key);
            inner.identities.remove(&network);
            return;
        };
        let is_outdated = |it: &Arc<Identity>| {
            it.bundle_pem != authority.bundle || it.retired_pem != authority.retired_with("")
        };
        if inner.identities.get(&network).is_some_and(is_outdated) {
            inner.identities.remove(&network);
        }
        inner.make_room();
        let trust_domain = scope.trust_domain.clone();
        let authority = authority.clone();
        inner.roots.insert(key, CachedRoot { metadata, trust_domain, authority });
    }

    /// Metadata of the root's Secret as it was last read.
    pub(super) fn root_metadata(&self, key: &SecretKey) -> Option<ObjectMeta> {
        self.0.lock().roots.get(key).map(|found| found.metadata.clone())
    }

    /// The certificates of a pool, if they are cached for this version and root.
    pub(super) fn pool(
        &self,
        key: &SecretKey,
        version: Option<&str>,
        root_fingerprint: &str,
    ) -> Option<BTreeMap<String, ObservedCertificate>> {
        let inner = self.0.lock();
        let pool = inner.pools.get(key)?;
        // A pool whose peers request their own certificates has no Secret. That absence is cached too, as an
        // empty version.
        let is_same_version = version.unwrap_or_default() == &*pool.found.version;
        (is_same_version && pool.root_fingerprint == root_fingerprint)
            .then(|| pool.found.certificates.clone())
    }

    /// Caches a pool's Secret that was checked with this root.
    pub(super) fn keep_pool(&self, key: SecretKey, found: PoolSecret, root_fingerprint: &str) {
        let mut inner = self.0.lock();
        inner.make_room();
        inner.pools.insert(key, CachedPool { found, root_fingerprint: root_fingerprint.to_owned() });
    }

    /// Whether the Secret was last read at this version. An empty version means that it did not exist.
    pub(super) fn is_known(&self, key: &SecretKey, version: &str) -> bool {
        self.0.lock().pools.get(key).is_some_and(|pool| *pool.found.version == *version)
    }

    /// Whether the cached pool Secret has exactly the planned entries, and the present roots of the Secret
    /// `authority`.
    pub(super) fn holds_exactly(
        &self,
        key: &SecretKey,
        authority: &SecretKey,
        plan: &CertificatePlan,
    ) -> bool {
        let inner = self.0.lock();
        let (Some(CachedPool { found, .. }), Some(root)) = (inner.pools.get(key), inner.roots.get(authority))
        else {
            return false;
        };
        let trust = TrustFiles::of(&root.authority, plan);
        !found.version.is_empty() && found.shape == Some(shape(keys(plan, &trust).iter(), &trust))
    }

    /// The operator's identity, until it is due for renewal.
    pub(super) fn identity(&self, network: &SecretKey, now: Timestamp) -> Option<Arc<Identity>> {
        let inner = self.0.lock();
        inner.identities.get(network).filter(|identity| now < identity.renew_at).cloned()
    }

    pub(super) fn keep_identity(&self, network: SecretKey, identity: Arc<Identity>) {
        self.0.lock().identities.insert(network, identity);
    }

    /// Evicts a Secret, so that it is read again.
    pub(super) fn forget(&self, key: &SecretKey) {
        let mut inner = self.0.lock();
        inner.roots.remove(key);
        inner.pools.remove(key);
    }

    pub(super) fn forget_network(&self, namespace: &str, network: &str) {
        let mut inner = self.0.lock();
        inner.identities.remove(&(namespace.into(), network.into()));
        inner.roots.remove(&(namespace.into(), names::authority_secret(network).into()));
        let of_it = |(there, name): &SecretKey| {
            **there == *namespace && name.strip_prefix(network).is_some_and(|rest| rest.starts_with('-'))
        };
        // This also evicts pools of networks whose names start with this one's. They are simply read again.
        inner.pools.retain(|key, _| !of_it(key));
    }
}

impl Inner {
    fn make_room(&mut self) {
        if self.roots.len() + self.pools.len() >= SECRETS_MAX {
            self.roots.clear();
            self.pools.clear();
        }
    }
}
