//! Reads and writes Kubernetes objects of any kind as JSON, and waits for them.

use std::time::{Duration, Instant};

use kube::Api;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams, Preconditions};
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use serde_json::{Value, json};
use sorcha_cli::{Failure, progress};
use sorcha_operator_kube::Kind;
pub(super) use sorcha_operator_kube::name_of;

use crate::MANAGER;
use crate::cluster::Cluster;

/// Between two looks at the cluster (a guess).
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The field manager of `kubectl apply`, which can then change and remove the fields of the objects that this
/// command creates.
const APPLY_MANAGER: &str = "kubectl-client-side-apply";

/// The objects of one kind.
pub(super) struct Collection<'a> {
    cluster: &'a Cluster,
    api: Api<DynamicObject>,
    kind: &'static str,
}

impl<'a> Collection<'a> {
    pub(super) fn of(cluster: &'a Cluster, kind: Kind) -> Self {
        let api = kind.api(cluster.client.clone(), Some(&cluster.namespace));
        Self { cluster, api, kind: kind.name() }
    }

    pub(super) fn volumes(cluster: &'a Cluster) -> Self {
        Self::cluster_wide(cluster, "PersistentVolume")
    }

    pub(super) fn namespaces(cluster: &'a Cluster) -> Self {
        Self::cluster_wide(cluster, "Namespace")
    }

    fn cluster_wide(cluster: &'a Cluster, kind: &'static str) -> Self {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("", "v1", kind));
        Self { cluster, api: Api::all_with(cluster.client.clone(), &resource), kind }
    }

    pub(super) async fn get(&self, name: &str) -> Result<Option<Value>, Failure> {
        let what = format!("reading {} {name}", self.kind);
        Ok(Box::pin(self.cluster.call(&what, self.api.get_opt(name))).await?.map(|object| json!(object)))
    }

    pub(super) async fn list(&self, params: &ListParams) -> Result<Vec<Value>, Failure> {
        let what = format!("listing {}s", self.kind);
        let list = Box::pin(self.cluster.call(&what, self.api.list(params))).await?;
        Ok(list.items.iter().map(|object| json!(object)).collect())
    }

    pub(super) async fn create(&self, object: &Value) -> Result<(), Failure> {
        let what = format!("creating {} {}", self.kind, name_of(object));
        let object = serde_json::from_value(object.clone()).map_err(Failure::usage)?;
        let params = PostParams { field_manager: Some(APPLY_MANAGER.to_owned()), ..PostParams::default() };
        Box::pin(self.cluster.call(&what, self.api.create(&params, &object))).await.map(drop)
    }

    pub(super) async fn merge(&self, name: &str, patch: Value) -> Result<(), Failure> {
        self.patch(name, Patch::Merge(patch)).await
    }

    pub(super) async fn patch(&self, name: &str, patch: Patch<Value>) -> Result<(), Failure> {
        let what = format!("changing {} {name}", self.kind);
        let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        Box::pin(self.cluster.call(&what, self.api.patch(name, &params, &patch))).await.map(drop)
    }

    /// Deletes this object, but no later one of the same name. An object that is already gone is no error.
    pub(super) async fn delete(&self, object: &Value, params: DeleteParams) -> Result<(), Failure> {
        let name = name_of(object);
        let uid = Some(uid_of(object).to_owned());
        let params = params.preconditions(Preconditions { uid, resource_version: None });
        let request = async {
            match self.api.delete(name, &params).await {
                Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
                outcome => outcome.map(drop),
            }
        };
        Box::pin(self.cluster.call(&format!("deleting {} {name}", self.kind), request)).await
    }

    pub(super) async fn await_deletion(&self, object: &Value, deadline: Deadline) -> Result<(), Failure> {
        let name = name_of(object);
        while self.get(name).await?.is_some_and(|current| uid_of(&current) == uid_of(object)) {
            deadline.pause(&format!("{} {name} is still being deleted", self.kind)).await?;
        }
        Ok(())
    }
}

/// The end of `--wait`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Deadline {
    began: Instant,
    limit: Duration,
}

impl Deadline {
    pub(super) fn after(limit: Duration) -> Self {
        Self { began: Instant::now(), limit }
    }

    /// Sleeps until the next look, or fails with `obstacle` if the time is over.
    pub(super) async fn pause(self, obstacle: &str) -> Result<(), Failure> {
        if self.began.elapsed() > self.limit {
            return Err(Failure::TimedOut(format!(
                "the recovery is not complete: {}. Repeat this command to continue",
                obstacle.trim_end_matches('.')
            )));
        }
        progress::shown(obstacle, tokio::time::sleep(POLL_INTERVAL)).await;
        Ok(())
    }
}

pub(super) fn uid_of(object: &Value) -> &str {
    object["metadata"]["uid"].as_str().unwrap_or_default()
}

pub(super) fn annotation_of<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    object["metadata"]["annotations"][key].as_str()
}

pub(super) fn is_terminating(object: &Value) -> bool {
    object["metadata"]["deletionTimestamp"].is_string()
}
