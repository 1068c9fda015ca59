//! Writes the ConfigMap and the status of each `SorchaApplication`, by the verdict of its network's last
//! plan. These requests go to the teams' namespaces, where quotas and webhooks may refuse or delay them. So
//! they have their own queue and workers, and never hold up a network.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{StreamExt as _, stream};
use jiff::Timestamp;
use kube::api::Patch;
use parking_lot::Mutex;
use serde_json::json;
use sorcha_operator_kube::{ApiError, ErrorClass, Kind, Objects, none_if_status};
use sorcha_operator_plan::declared::{
    Acceptance, ConfigMapWrite, DeclaredApplication, Refusal, Verdict, plan_config_map,
};
use sorcha_operator_plan::names;
use sorcha_operator_plan::status::{NamespaceFault, application_status};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::backoff::{Backoff, jittered};
use crate::observe::{ApplicationRef, CachedApplication, Watches, network_of};
use crate::options::Options;
use crate::queue::Next;

/// Applications that are reconciled at the same time: more than one namespace has by default, so that one
/// slow namespace does not take all workers.
const WORKERS: usize = 16;

pub(crate) struct DeclaredReconciler {
    objects: Objects,
    watches: Watches,
    options: Arc<Options>,
    /// Of the applications whose last reconcile has failed, or has found a fault.
    backoffs: Mutex<BTreeMap<ApplicationRef, Backoff>>,
}

impl DeclaredReconciler {
    pub(crate) fn new(watches: &Watches, options: Arc<Options>) -> Self {
        let objects = Objects::new(watches.client.clone());
        Self { objects, watches: watches.clone(), options, backoffs: Mutex::default() }
    }

    /// Reconciles the applications that are due until `stop`, and then finishes those that are under way.
    pub(crate) async fn run(&self, stop: &CancellationToken) {
        let queue = &self.watches.declared.queue;
        let due = stream::repeat(()).then(|()| queue.next()).take_until(stop.cancelled());
        due.for_each_concurrent(WORKERS, |key| async move {
            let next = Box::pin(self.reconcile(&key)).await;
            queue.done(&key, next);
        })
        .await;
    }

    /// Returns when to reconcile again; `None` if the application is gone.
    async fn reconcile(&self, key: &ApplicationRef) -> Option<Next> {
        let mut backoff = self.backoffs.lock().remove(key).unwrap_or_default();
        let cached = self.watches.declared.get(key)?;
        let next = match self.write(key, cached).await {
            Ok(None) => return Some(Next::After(jittered(self.options.resync))),
            // No watch reports a new ServiceAccount, or the deletion of another owner's ConfigMap.
            Ok(Some(_)) => Next::After(backoff.after(ErrorClass::Unavailable)),
            Err(error) => {
                warn!(application = %key, class = error.class().word(), "{error}");
                Next::After(backoff.after(error.class()))
            }
        };
        self.backoffs.lock().insert(key.clone(), backoff);
        Some(next)
    }

    async fn write(
        &self,
        key: &ApplicationRef,
        cached: CachedApplication,
    ) -> Result<Option<NamespaceFault>, ApiError> {
        let CachedApplication { declared, status: before, verdict, .. } = cached;
        let verdict = self.find_early_refusal(&declared).map_or(verdict, Verdict::Refused);
        let fault = match &verdict {
            Verdict::Accepted(acceptance) => match self.write_config_map(&declared, acceptance).await? {
                Some(fault) => Some(fault),
                None => self.check_service_account(&declared).await?,
            },
            // The ConfigMap of a refused application stays: it holds no secret, and pods need it to start.
            Verdict::Pending | Verdict::Refused(_) => None,
        };
        let now_unix_ms = Timestamp::now().as_millisecond();
        let status = application_status(&declared, &verdict, fault.as_ref(), now_unix_ms, &before);
        if status != before {
            let kind = Kind::SorchaApplication;
            let object = json!({
                "apiVersion": kind.api_version(),
                "kind": kind.name(),
                // The uid keeps the status from reaching a later object of the same name.
                "metadata": {"name": key.name, "namespace": key.namespace, "uid": declared.uid},
                "status": status,
            });
            let written =
                self.objects.patch_status(kind, &key.namespace, &key.name, &Patch::Apply(&object)).await;
            if let Some(response) = none_if_status(404, written)? {
                self.watches.declared.set_status(key, status, &response);
            }
        }
        Ok(fault)
    }

    fn find_early_refusal(&self, declared: &DeclaredApplication) -> Option<Refusal> {
        let network = network_of(declared);
        let manifest = self.watches.cache.manifest(&network);
        let manifest = manifest.filter(|manifest| manifest.object.metadata.deletion_timestamp.is_none());
        let refusal = Refusal::find_early(declared, manifest.as_ref().map(|manifest| &manifest.object.spec))?;
        let watched = self.options.namespaces();
        let is_watched = watched.is_empty() || watched.contains(&network.namespace);
        Some(if refusal == Refusal::NoGrant && !is_watched { Refusal::NamespaceNotWatched } else { refusal })
    }

    async fn write_config_map(
        &self,
        declared: &DeclaredApplication,
        acceptance: &Acceptance,
    ) -> Result<Option<NamespaceFault>, ApiError> {
        let Some(roots) = &acceptance.roots else { return Ok(None) };
        let namespace = &declared.namespace;
        let name = names::application_config_map(&declared.name);
        let live = self.objects.get(Kind::ConfigMap, namespace, &name).await?;
        let written = match plan_config_map(declared, &acceptance.address, roots, live.as_ref()) {
            ConfigMapWrite::Unchanged => return Ok(None),
            ConfigMapWrite::Foreign => return Ok(Some(NamespaceFault::ConfigMapTaken)),
            ConfigMapWrite::Create(object) => self.objects.create(Kind::ConfigMap, namespace, &object).await,
            ConfigMapWrite::Patch(patch) => {
                self.objects.merge(Kind::ConfigMap, namespace, &name, &patch).await
            }
        };
        match written {
            Ok(_) => {
                info!(namespace, name, "wrote the ConfigMap of an application");
                Ok(None)
            }
            // A quota answers 403, and a webhook that is down 500.
            Err(ApiError::Answered { code: 400 | 403 | 422 | 500, message, .. }) => {
                Ok(Some(NamespaceFault::ConfigMapRefused(message)))
            }
            Err(error) => Err(error),
        }
    }

    /// An operator that may not read the ServiceAccount assumes that it exists.
    async fn check_service_account(
        &self,
        declared: &DeclaredApplication,
    ) -> Result<Option<NamespaceFault>, ApiError> {
        let name = &declared.spec.service_account_name;
        let account =
            none_if_status(403, self.objects.get(Kind::ServiceAccount, &declared.namespace, name).await)?;
        Ok(matches!(account, Some(None)).then_some(NamespaceFault::ServiceAccountMissing))
    }
}
