//! Observes and runs the writer of a network's backup: its Deployment, and the Secret with its certificate. A
//! reconcile calls `Backups::observe`, plans, executes the rest of the plan, and then calls
//! `Backups::execute`.
//!
//! No failure here ends a reconcile. Deployments are not watched, so that an operator whose role lacks them
//! still runs all networks.

mod certificate;
mod deployment;
mod error;

use std::sync::Arc;

use jiff::Timestamp;
use kube::Client;
use serde_json::{Value, json};
use sorcha_operator_kube::Kind;
use sorcha_operator_plan::backup::{BackupPlan, BackupState, ObservedBackup, SourceRecord};
use sorcha_operator_plan::names::{self, ANNOTATION_ROOTS};
use sorcha_operator_plan::observed::ObjectName;
use sorcha_operator_plan::{ObservedNetwork, Validated};
use sorcha_operator_services::error_chain;
use tracing::{info, warn};

use self::certificate::CachedCertificate;
use self::error::BackupError;
use crate::apply::Executor;
use crate::apply::step::{prune, try_patch_pod};
use crate::ca::secret::Secrets;
use crate::ca::{Authorities, CaScope};
use crate::observe::Diagnostics;

/// What is kept of a network's backup from one reconcile to the next.
#[derive(Debug, Default)]
pub(crate) struct BackupCache {
    certificate: Option<CachedCertificate>,
    last_completed: Option<(String, i64)>,
    /// From the last successful read of the Deployment.
    source: Option<SourceRecord>,
    /// Why this reconcile could not read the Deployment. It is not written then, because a plan without its
    /// record may move the writer.
    read_error: Option<BackupError>,
    /// The value of [`ANNOTATION_ROOTS`] that the pods have got.
    refreshed_roots: Option<String>,
}

/// The writers of all networks.
pub(crate) struct Backups {
    secrets: Secrets,
    authorities: Arc<Authorities>,
}

impl Backups {
    pub(crate) fn new(client: Client, authorities: Arc<Authorities>) -> Self {
        Self { secrets: Secrets::new(client), authorities }
    }

    /// Sets `observed.backup`, after the peers' reports were read. Sends no request for a network without a
    /// backup.
    pub(crate) async fn observe(
        &self,
        cache: &mut BackupCache,
        executor: &Executor<'_>,
        diagnostics: &Diagnostics,
        network: &Validated,
        observed: &mut ObservedNetwork,
    ) {
        if network.spec.backup.is_none() {
            *cache = BackupCache::default();
            return;
        }
        let scope = CaScope::of(&observed.namespace, network);
        let watched = executor.cache.object(executor.key, Kind::Secret, &names::backup_secret(&network.name));
        let cached = cache.certificate.as_ref();
        if cached.zip(watched).is_none_or(|(cached, seen)| *seen.resource_version != *cached.version) {
            // `execute` meets the same errors, and reports them.
            if let Ok(read) = certificate::read(&self.secrets, &scope).await {
                cache.certificate = read;
            }
        }
        let live = match deployment::read(executor).await {
            Ok(live) => {
                cache.source = live.as_ref().and_then(SourceRecord::of);
                cache.read_error = None;
                live.unwrap_or_default()
            }
            Err(error) => {
                cache.read_error = Some(error);
                Value::Null
            }
        };
        let is_rolled_out = deployment::is_rolled_out(&live);
        let pod_trouble = match deployment::creation_failure(&live) {
            _ if is_rolled_out || live.is_null() => None,
            Some(failure) => Some(failure),
            None => {
                diagnostics.find_writer_trouble(&scope.namespace, &scope.network, observed.now_unix_ms).await
            }
        };
        observed.backup = ObservedBackup {
            certificate: cache.certificate.as_ref().and_then(|it| it.content.clone()),
            source: cache.source.clone(),
            has_had_key: deployment::has_had_key(&live),
            is_rolled_out,
            pod_trouble,
            refusal: None,
            last_completed: cache.last_completed.take(),
        };
        cache.last_completed = BackupState::of(network, observed).and_then(|state| state.last_completed());
    }

    /// Executes the plan, and notes in `observed` what it has changed or what is refused. Returns whether it
    /// has written or should be tried again soon.
    pub(crate) async fn execute(
        &self,
        cache: &mut BackupCache,
        executor: &Executor<'_>,
        scope: &CaScope,
        plan: &BackupPlan,
        observed: &mut ObservedNetwork,
    ) -> bool {
        let result = if plan.remove {
            remove(executor).await
        } else {
            self.write(cache, executor, scope, plan, observed).await
        };
        result.unwrap_or_else(|error| {
            // The pod may still run with the previous arguments.
            observed.backup.is_rolled_out = false;
            observed.backup.refusal = error.to_refusal();
            if observed.backup.refusal.is_none() {
                warn!(network = %executor.key, "the backup's objects are written later: {}", error_chain(&error));
            }
            observed.backup.refusal.is_none()
        })
    }

    async fn write(
        &self,
        cache: &mut BackupCache,
        executor: &Executor<'_>,
        scope: &CaScope,
        plan: &BackupPlan,
        observed: &mut ObservedNetwork,
    ) -> Result<bool, BackupError> {
        let network = executor.key;
        let now = Timestamp::now();
        // The Secret comes first, because it records that there is a Deployment to delete.
        if let Some(order) = &plan.issue {
            let signer = self.authorities.signer(scope, now).await?;
            cache.certificate = Some(certificate::issue(&self.secrets, scope, &signer, order, now).await?);
            info!(%network, "issued the certificate of the backup's writer");
        }
        let mut has_written = plan.issue.is_some();
        if let Some(planned) = plan.deployment.as_ref().filter(|_| cache.certificate.is_some()) {
            if let Some(error) = cache.read_error.take() {
                return Err(error);
            }
            if deployment::apply(executor, planned).await? {
                observed.backup.is_rolled_out = false;
                observed.backup.pod_trouble = None;
                has_written = true;
            }
        }
        if !plan.adopt_roots.is_empty() {
            self.authorities.adopt_roots(scope, &plan.adopt_roots).await?;
            info!(%network, count = plan.adopt_roots.len(), "adopted roots of the backup, for transactions only");
            has_written = true;
        }
        if let Some((pods, digest)) = &plan.refresh_pods
            && cache.refreshed_roots.replace(digest.clone()).as_ref() != Some(digest)
        {
            let change = json!({"metadata": {"annotations": {ANNOTATION_ROOTS: digest}}});
            let consequence = "the backup's roots may take a minute to reach the peers";
            for pod in pods {
                if !try_patch_pod(executor, pod, &change, consequence).await {
                    break;
                }
            }
        }
        Ok(has_written)
    }
}

async fn remove(executor: &Executor<'_>) -> Result<bool, BackupError> {
    deployment::remove(executor).await?;
    let secret = ObjectName {
        kind: Kind::Secret.name().to_owned(),
        name: names::backup_secret(&executor.key.network),
    };
    prune(executor, &secret).await?;
    Ok(true)
}
