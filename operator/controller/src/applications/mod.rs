//! Reads and writes the Secrets behind `spec.applications`: the root by which applications trust the peers,
//! the directory that the peers of each serving pool mount, and the users' Secrets with tokens. A reconcile
//! calls `Applications::observe`, plans, and then calls `Applications::ensure`.
//!
//! A Secret is read again only when it has changed. No private key and no token outlives the call that needs
//! it.

mod directory;
mod root;
mod tokens;

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::Timestamp;
use kube::Client;
use sorcha_operator_plan::applications::{
    ApplicationRootSecret, ApplicationsPlan, DirectoryWrite, ObservedApplications, needs_cluster_keys,
    serving_pools,
};
use sorcha_operator_plan::step::AuthorityPlan;
use sorcha_operator_plan::{ObservedNetwork, Validated, names};
use sorcha_pki::enrolment::NetworkRef;
use tracing::info;

use self::directory::CachedDirectory;
use self::root::CachedRoot;
use self::tokens::Tokens;
use crate::ca::secret::Secrets;
use crate::ca::{CaError, CaScope, retention};
use crate::cluster_keys::ClusterKeys;
use crate::queue::Queue;

/// What was read of a network's Secrets, kept from one reconcile to the next.
#[derive(Debug, Default)]
pub(crate) struct ApplicationCache {
    root: Option<CachedRoot>,
    /// By pool.
    directories: BTreeMap<String, CachedDirectory>,
    tokens: Tokens,
}

#[derive(Debug)]
pub(crate) struct WriteError {
    pub(crate) secret: String,
    pub(crate) error: CaError,
}

/// The Secrets for the applications of all networks.
pub(crate) struct Applications {
    client: Client,
    secrets: Secrets,
    cluster_keys: ClusterKeys,
    /// Receives the networks whose tokens have changed.
    queue: Arc<Queue<NetworkRef>>,
}

impl Applications {
    pub(crate) fn new(client: Client, queue: Arc<Queue<NetworkRef>>) -> Self {
        let secrets = Secrets::new(client.clone());
        let cluster_keys = ClusterKeys::new(client.clone());
        Self { client, secrets, cluster_keys, queue }
    }

    /// Reads what the plan needs; nothing if no pool serves applications. `watched` are the names and
    /// resource versions of the Secrets with the network's labels.
    pub(crate) async fn observe(
        &self,
        cache: &mut ApplicationCache,
        network: &Validated,
        observed: &ObservedNetwork,
        watched: &[(Box<str>, Box<str>)],
    ) -> Result<ObservedApplications, CaError> {
        let pools = serving_pools(network, observed);
        if pools.is_empty() {
            *cache = ApplicationCache::default();
            return Ok(ObservedApplications::default());
        }
        let scope = CaScope::of(&observed.namespace, network);
        let is_watched = |secret: &str, version: &str| {
            watched.iter().any(|(name, watched)| **name == *secret && **watched == *version)
        };
        let secret = names::application_root_secret(&network.name);
        if !cache.root.as_ref().is_some_and(|root| is_watched(&secret, root.version())) {
            let stored = self.secrets.get(&scope.namespace, &secret).await?;
            cache.root = stored.map(|stored| CachedRoot::read(&stored));
        }
        cache.directories.retain(|pool, _| pools.contains(&pool.as_str()));
        let has_accounts = pools.iter().any(|pool| needs_cluster_keys(&network.spec, pool));
        let mut directories = BTreeMap::new();
        for pool in pools {
            let secret = names::application_service(&network.name, pool);
            let mut cached = cache.directories.remove(pool).filter(|it| is_watched(&secret, &it.version));
            if cached.is_none() {
                let stored = self.secrets.get_own(&scope, &secret).await?;
                cached = stored.map(|it| CachedDirectory::read(&it, &scope, pool));
            }
            let Some(cached) = cached else { continue };
            directories.insert(pool.to_owned(), cached.observed(cache.root.as_ref()));
            cache.directories.insert(pool.to_owned(), cached);
        }
        let applications = &network.spec.applications;
        let key = NetworkRef { namespace: scope.namespace.clone(), network: network.name.clone() };
        let token_secrets = applications.iter().filter_map(|it| it.token_secret.as_deref()).collect();
        cache.tokens.watch(&token_secrets, &self.client, &self.queue, &key);
        let (tokens, next_tokens) = cache.tokens.read(&self.secrets, &scope.namespace).await?;
        let root = cache.root.as_ref();
        Ok(ObservedApplications {
            root: root.map_or(ApplicationRootSecret::Absent, |root| root.observed(Timestamp::now())),
            directories,
            tokens,
            next_tokens,
            cluster_keys: if has_accounts { Some(self.cluster_keys.json().await) } else { None },
        })
    }

    /// Writes the root's Secret or the directories as planned, and returns the number of writes. After a
    /// write the caller observes and plans again.
    pub(crate) async fn ensure(
        &self,
        cache: &mut ApplicationCache,
        scope: &CaScope,
        plan: &ApplicationsPlan,
    ) -> Result<usize, WriteError> {
        let Some(root) = &plan.root else { return Ok(0) };
        let written = self.ensure_root(cache, scope, root).await;
        if written.map_err(|error| WriteError { secret: root.secret.clone(), error })? {
            cache.root = None;
            return Ok(1);
        }
        // A pool whose Secret is refused must not keep the others from getting theirs.
        let mut writes = 0;
        let mut failed = None;
        for write in &plan.writes {
            let secret = names::application_service(&scope.network, &write.pool);
            cache.directories.remove(&write.pool);
            match self.write_directory(scope, &secret, write).await {
                Ok(()) => writes += 1,
                Err(error) => failed = Some(WriteError { secret, error }),
            }
        }
        failed.filter(|_| writes == 0).map_or(Ok(writes), Err)
    }

    /// Creates the root, or sets the owner of its Secret. Returns whether it has written.
    async fn ensure_root(
        &self,
        cache: &ApplicationCache,
        scope: &CaScope,
        plan: &AuthorityPlan,
    ) -> Result<bool, CaError> {
        if plan.create {
            // If another writer was first, its root is read next.
            self.secrets.create(&scope.namespace, root::new_secret(scope, plan, Timestamp::now())?).await?;
            info!(namespace = scope.namespace, secret = plan.secret, "created the root for applications");
            return Ok(true);
        }
        let patch = cache.root.as_ref().and_then(|root| retention::patch(&root.metadata, scope, plan));
        let Some(patch) = patch else { return Ok(false) };
        self.secrets.patch(&scope.namespace, &plan.secret, patch).await.map(|()| true)
    }

    async fn write_directory(
        &self,
        scope: &CaScope,
        name: &str,
        write: &DirectoryWrite,
    ) -> Result<(), CaError> {
        let stored = self.secrets.get_to_write(scope, name).await?;
        let mut certificate = None;
        if let Some(server_names) = &write.issue_for {
            let secret = names::application_root_secret(&scope.network);
            let root = self.secrets.get(&scope.namespace, &secret).await?;
            let root = root.and_then(|root| root::signer(&root).ok()).ok_or(CaError::Changed { secret })?;
            let issued = root.issue(&server_names.iter().cloned().collect::<Vec<_>>(), Timestamp::now());
            certificate = Some(issued.map_err(|error| CaError::NotIssued(error.to_string()))?);
        }
        let updated = directory::update(scope, stored, write, certificate.as_ref());
        self.secrets.apply(scope, updated).await?;
        let has_new_certificate = certificate.is_some();
        info!(
            namespace = scope.namespace,
            secret = name,
            has_new_certificate,
            "wrote the applications of a pool"
        );
        Ok(())
    }
}
