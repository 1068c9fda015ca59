//! The certificate authority of each network. A reconcile calls `Authorities::observe` to read its Secrets,
//! and `Authorities::ensure` to write them as planned. One Secret holds the root certificate with its key,
//! and one per pool holds the peers' certificates, unless those peers get them by enrolment.
//!
//! Secrets are read one at a time, by name. No private key outlives the call that needs it, except the
//! operator's own short-lived key. This module wipes its buffers; the HTTP client's buffers are not wiped.

mod authority;
mod cache;
mod cert_manager;
mod pool;
pub(crate) mod retention;
pub(crate) mod secret;

#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cache::{SecretCache, SecretKey};
use cert_manager::RootRequests;
use jiff::Timestamp;
use kube::Client;
use kube::core::ObjectMeta;
use secret::Secrets;
use sorcha_operator_kube::{ApiError, ErrorClass};
use sorcha_operator_plan::observed::{ObservedAuthority, RootSecret};
use sorcha_operator_plan::step::{AuthorityPlan, CertificatePlan, RotationStep};
use sorcha_operator_plan::{CommonMetadata, Validated, names};
use sorcha_operator_services::Signer;
use sorcha_operator_services::enrolment::Refusal;
use sorcha_operator_services::peers::Identity;
use sorcha_pki::Authority;

/// The network whose certificates are issued.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CaScope {
    pub namespace: String,
    pub network: String,
    /// `metadata.uid` of the manifest, the owner of the pools' Secrets.
    pub uid: Option<String>,
    pub common_metadata: CommonMetadata,
    pub trust_domain: String,
    pub network_id: String,
    pub pools: Vec<String>,
    /// The issuer that signs its roots; none if they are self-signed.
    pub issuer: Option<sorcha_crds::Issuer>,
}

impl CaScope {
    pub(crate) fn of(namespace: &str, network: &Validated) -> Self {
        Self {
            namespace: namespace.to_owned(),
            network: network.name.clone(),
            uid: network.uid.clone(),
            common_metadata: CommonMetadata::of(network),
            trust_domain: network.spec.tls.trust_domain.clone(),
            network_id: network.network_id.clone(),
            pools: network.pools.iter().map(|pool| pool.name.clone()).collect(),
            issuer: network.spec.tls.issuer.clone(),
        }
    }

    fn key(&self, secret: &str) -> SecretKey {
        (self.namespace.as_str().into(), secret.into())
    }

    pub(crate) fn peer_uri(&self, peer: &str) -> String {
        names::peer_uri(&self.trust_domain, &self.network_id, peer)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WrittenSecret {
    pub secret: String,
    /// Peers with a new certificate; empty if only other values have changed.
    pub issued: Vec<String>,
}

/// Why certificates could not be read or issued.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CaError {
    #[error(transparent)]
    Api(#[from] ApiError),
    /// The Secret has changed since the plan was made. The next reconcile plans again.
    #[error("Secret {secret} has changed since it was read; it is read again")]
    Changed { secret: String },
    /// A Secret of another owner has the name that a pool's Secret needs.
    #[error(
        "Secret {secret} belongs to {owner}: the peers of a pool need that name. Delete or rename that \
         Secret, or rename the network"
    )]
    Foreign { secret: String, owner: String },
    /// The root cannot sign; `why` is a sentence.
    #[error("Secret {secret} cannot sign: {why}")]
    NoAuthority { secret: String, why: String },
    /// The manifest's issuer has not signed the next root yet; `why` is a sentence. Other work continues.
    #[error("{why}")]
    Awaited { why: String },
    /// The certificates exceed the size of a Secret.
    #[error(
        "the certificates of {peers} peers have {bytes} bytes, and a Secret holds at most {}: divide the peers of \
         {secret} into several pools",
        pool::SECRET_BYTES_MAX
    )]
    TooLarge { secret: String, peers: usize, bytes: usize },
    /// A certificate cannot be issued for another reason.
    #[error("{0}")]
    NotIssued(String),
}

impl CaError {
    /// The error class, which decides how the reconcile is retried.
    pub(crate) fn class(&self) -> ErrorClass {
        match self {
            Self::Api(error) => error.class(),
            Self::Changed { .. } => ErrorClass::Conflict,
            _ => ErrorClass::Refused,
        }
    }
}

/// The certificate authorities of all networks. Caches what planning needs from each Secret, and the
/// operator's own identities, but no other private keys.
pub(crate) struct Authorities {
    secrets: Secrets,
    requests: RootRequests,
    cache: SecretCache,
}

impl Authorities {
    /// Creates an instance with empty caches.
    pub(crate) fn new(client: Client) -> Self {
        let requests = RootRequests::new(client.clone());
        Self { secrets: Secrets::new(client), requests, cache: SecretCache::default() }
    }

    /// Reads the network's Secrets. `watched` are the names and resource versions of those with its labels. A
    /// Secret whose version has not changed is not read again.
    pub(crate) async fn observe(
        &self,
        scope: &CaScope,
        watched: &[(Box<str>, Box<str>)],
        now: Timestamp,
    ) -> Result<ObservedAuthority, CaError> {
        let version =
            |secret: &str| watched.iter().find(|(name, _)| **name == *secret).map(|(_, version)| &**version);
        let name = names::authority_secret(&scope.network);
        let root = match self.cache.root(&scope.key(&name), version(&name), scope, now) {
            Some(root) => root,
            None => self.read_root(scope, &name, now).await?,
        };
        let signing_root = root.usable();
        let root_fingerprint = signing_root.map_or("", |it| &it.root);
        let mut certificates = BTreeMap::new();
        for secret in pool_secrets(scope, watched) {
            let cache_key = scope.key(&secret);
            if let Some(cached) = self.cache.pool(&cache_key, version(&secret), root_fingerprint) {
                certificates.extend(cached);
                continue;
            }
            let stored = self.secrets.get_own(scope, &secret).await?;
            let found = stored.map_or_default(|stored| pool::read(&stored, scope, signing_root));
            certificates.extend(found.certificates.clone());
            self.cache.keep_pool(cache_key, found, root_fingerprint);
        }
        Ok(ObservedAuthority { root, certificates })
    }

    /// Creates or rotates the root, and writes the pools' Secrets that differ from the plan. If a write fails
    /// after others succeeded, returns the written Secrets: the caller observes and plans again after each
    /// write, and gets the error from the next call.
    pub(crate) async fn ensure(
        &self,
        scope: &CaScope,
        root_plan: &AuthorityPlan,
        pools: &[CertificatePlan],
        now: Timestamp,
    ) -> Result<Vec<WrittenSecret>, CaError> {
        let mut written = Vec::new();
        let root_secret = &root_plan.secret;
        if root_plan.create {
            let root = self.new_root(scope, root_secret, now).await?;
            let made = authority::new_secret(scope, root_plan, &root);
            let created = self.secrets.create(&scope.namespace, made).await?;
            self.cache.forget(&scope.key(root_secret));
            if !created {
                // Another writer created the Secret first. The next reconcile uses that root.
                return Err(CaError::Changed { secret: root_secret.clone() });
            }
            written.push(WrittenSecret { secret: root_secret.clone(), issued: Vec::new() });
        }
        if self.set_owner(scope, root_plan).await? {
            written.push(WrittenSecret { secret: root_secret.clone(), issued: Vec::new() });
            return Ok(written);
        }
        let mut failed = None;
        if let Some(step) = &root_plan.rotation {
            match self.rotate(scope, root_secret, step, now).await {
                // The present root keeps signing.
                Err(error @ CaError::Awaited { .. }) => failed = Some(error),
                outcome => {
                    outcome?;
                    written.push(WrittenSecret { secret: root_secret.clone(), issued: Vec::new() });
                    // The pools were planned for the previous state of the root.
                    return Ok(written);
                }
            }
        }
        for plan in pools {
            let pool_key = scope.key(&plan.secret);
            let root_key = scope.key(root_secret);
            if plan.issue.is_empty() && self.cache.holds_exactly(&pool_key, &root_key, plan) {
                continue;
            }
            match self.ensure_pool(scope, plan, now).await {
                Ok(secret) => written.extend(secret),
                Err(error) => {
                    failed = Some(error);
                    break;
                }
            }
        }
        match failed.filter(|_| written.is_empty()) {
            Some(error) => Err(error),
            None => Ok(written),
        }
    }

    /// Sets the owner of the root's Secret as planned, so that it stays or is deleted with the network.
    /// Returns whether it was written.
    async fn set_owner(&self, scope: &CaScope, plan: &AuthorityPlan) -> Result<bool, CaError> {
        let cache_key = scope.key(&plan.secret);
        let known = self.cache.root_metadata(&cache_key);
        if known.is_none_or(|known| retention::patch(&known, scope, plan).is_none()) {
            return Ok(false);
        }
        let Some(stored) = self.secrets.get(&scope.namespace, &plan.secret).await? else { return Ok(false) };
        self.cache.forget(&cache_key);
        let Some(patch) = retention::patch(&stored.metadata, scope, plan) else { return Ok(false) };
        self.secrets.patch(&scope.namespace, &plan.secret, patch).await?;
        Ok(true)
    }

    async fn new_root(&self, scope: &CaScope, secret: &str, now: Timestamp) -> Result<Authority, CaError> {
        match &scope.issuer {
            Some(issuer) => self.requests.root(scope, secret, issuer).await,
            None => authority::generate(scope, secret, now),
        }
    }

    /// The operator's identity for calls to the network's peers, renewed after half its validity.
    pub(crate) async fn identity(&self, scope: &CaScope, now: Timestamp) -> Result<Arc<Identity>, CaError> {
        let cache_key = scope.key(&scope.network);
        if let Some(identity) = self.cache.identity(&cache_key, now) {
            return Ok(identity);
        }
        let signer = self.signer(scope, now).await?;
        let identity = signer.issue_identity(&scope.trust_domain, &scope.network_id, now);
        let identity = Arc::new(identity.map_err(CaError::NotIssued)?);
        self.cache.keep_identity(cache_key, Arc::clone(&identity));
        Ok(identity)
    }

    /// Reads the root that signs, with its key.
    pub(crate) async fn signer(&self, scope: &CaScope, now: Timestamp) -> Result<Signer, CaError> {
        let secret = names::authority_secret(&scope.network);
        let no_authority = |why: String| CaError::NoAuthority { secret: secret.clone(), why };
        let stored = self.secrets.get(&scope.namespace, &secret).await?;
        let stored = stored.ok_or_else(|| no_authority("it does not exist.".to_owned()))?;
        authority::read(&stored, &scope.trust_domain, now).map_err(no_authority)
    }

    /// Adds roots (PEM) of a backup to the root's Secret.
    pub(crate) async fn adopt_roots(&self, scope: &CaScope, roots: &[String]) -> Result<(), CaError> {
        let secret = names::authority_secret(&scope.network);
        let stored = self.secrets.get(&scope.namespace, &secret).await?;
        let stored = stored.ok_or_else(|| CaError::Changed { secret: secret.clone() })?;
        self.cache.forget(&scope.key(&secret));
        self.secrets.patch(&scope.namespace, &secret, authority::adopt(&stored, roots)?).await
    }

    /// Removes a deleted network from all caches.
    pub(crate) fn forget(&self, namespace: &str, network: &str) {
        self.cache.forget_network(namespace, network);
        self.requests.forget(namespace, network);
    }

    async fn read_root(&self, scope: &CaScope, secret: &str, now: Timestamp) -> Result<RootSecret, CaError> {
        let stored = self.secrets.get(&scope.namespace, secret).await?;
        let metadata = stored.as_ref().map_or_default(|stored| stored.metadata.clone());
        let root = match stored.map(|stored| authority::read(&stored, &scope.trust_domain, now)) {
            None => RootSecret::Absent,
            Some(Err(why)) => RootSecret::Unusable(why),
            Some(Ok(signer)) => RootSecret::Usable(Box::new(signer.seen)),
        };
        let metadata = ObjectMeta { managed_fields: None, ..metadata };
        self.cache.keep_root(scope.key(secret), metadata, scope, &root);
        Ok(root)
    }

    /// Executes a step of a rotation, if the Secret has not changed since it was planned.
    async fn rotate(
        &self,
        scope: &CaScope,
        secret: &str,
        step: &RotationStep,
        now: Timestamp,
    ) -> Result<(), CaError> {
        let next = match step {
            RotationStep::Announce { .. } => Some(self.new_root(scope, secret, now).await?),
            RotationStep::Switch | RotationStep::Retire => None,
        };
        let stored = self.secrets.get(&scope.namespace, secret).await?;
        let cache_key = scope.key(secret);
        let known = self.cache.root_metadata(&cache_key).and_then(|known| known.resource_version);
        let stored = stored.filter(|stored| known.as_deref() == Some(stored.version()));
        self.cache.forget(&cache_key);
        let stored = stored.ok_or_else(|| CaError::Changed { secret: secret.to_owned() })?;
        let patch = authority::rotate(&stored, step, next, now)?;
        self.secrets.patch(&scope.namespace, secret, patch).await
    }

    async fn ensure_pool(
        &self,
        scope: &CaScope,
        plan: &CertificatePlan,
        now: Timestamp,
    ) -> Result<Option<WrittenSecret>, CaError> {
        let cache_key = scope.key(&plan.secret);
        let before = self.secrets.get_to_write(scope, &plan.secret).await?;
        if !self.cache.is_known(&cache_key, before.version()) {
            self.cache.forget(&cache_key);
            return Err(CaError::Changed { secret: plan.secret.clone() });
        }
        let signer = self.signer(scope, now).await?;
        let signing_root = signer.seen.clone();
        let plan = plan.clone();
        let scope_for_update = scope.clone();
        // A pool may need hundreds of keys and signatures, so this runs on a blocking thread.
        let update = move || pool::update(&scope_for_update, &signer, before, &plan, now);
        let Some((data, issued)) = issue_on_thread(&cache_key.1, update).await? else { return Ok(None) };
        let stored = self.secrets.apply(scope, data).await?;
        let found = pool::read(&stored, scope, Some(&signing_root));
        self.cache.keep_pool(cache_key, found, &signing_root.root);
        Ok(Some(WrittenSecret { secret: stored.name(), issued }))
    }
}

/// Runs `issue` on a blocking thread. A panic there fails only this network's reconcile.
async fn issue_on_thread<T: Send + 'static>(
    secret: &str,
    issue: impl FnOnce() -> Result<T, CaError> + Send + 'static,
) -> Result<T, CaError> {
    tokio::task::spawn_blocking(issue).await.unwrap_or_else(|_| {
        Err(CaError::NotIssued(format!(
            "the certificates of Secret {secret} were not issued because of a bug in the operator: report it with the \
             operator's log"
        )))
    })
}

impl From<CaError> for Refusal {
    fn from(error: CaError) -> Self {
        Self::Authority(error.to_string())
    }
}

/// Names of the Secrets of the manifest's pools and of removed pools.
fn pool_secrets(scope: &CaScope, watched: &[(Box<str>, Box<str>)]) -> BTreeSet<String> {
    let ours = |name: &str| {
        name.strip_prefix(scope.network.as_str())
            .and_then(|rest| rest.strip_prefix('-')?.strip_suffix("-tls"))
            .is_some()
    };
    let of_manifest = scope.pools.iter().map(|pool| names::tls_secret(&scope.network, pool));
    let leftover = watched.iter().map(|(name, _)| name.to_string()).filter(|name| ours(name));
    of_manifest.chain(leftover).collect()
}
