//! Executes the steps of a plan that check, patch or delete existing Kubernetes objects. Deletions carry the
//! object's uid as a precondition, so that a newer object of the same name is not deleted.

use std::time::Duration;

use kube::api::{DeleteParams, Preconditions};
use serde_json::Value;
use sorcha_operator_kube::{Kind, none_if_status};
use sorcha_operator_plan::observed::ObjectName;
use sorcha_operator_services::error_chain;
use tokio::time::Instant;
use tracing::{info, warn};

use super::{ApplyError, Executor};
use crate::observe::{CachedClaim, has_served, read_answer};

/// Longest wait for the deletion of a StatefulSet. Its controller needs milliseconds to orphan the pods (a
/// guess).
pub(super) const DELETION_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Deletes a StatefulSet and keeps its pods, and waits until it is gone.
pub(crate) async fn recreate_set(
    executor: &Executor<'_>,
    set: &str,
    uid: &str,
    why: &str,
) -> Result<(), ApplyError> {
    let namespace = &executor.key.namespace;
    let params = DeleteParams::orphan().preconditions(has_uid(uid));
    info!(network = %executor.key, set, "recreated: {why}");
    executor.objects.delete(Kind::StatefulSet, namespace, set, &params).await?;
    let begin = Instant::now();
    while begin.elapsed() < DELETION_TIMEOUT {
        let live = executor.objects.get(Kind::StatefulSet, namespace, set).await?;
        if live.is_none_or(|live| live["metadata"]["uid"] != uid) {
            executor.cache.remove(executor.key, Kind::StatefulSet, set, None);
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(ApplyError::StillExists(set.to_owned()))
}

/// Reads the pod from the API server, because the watch may lag. Fails if the pod was replaced, or its peer
/// may have accepted transactions.
pub(crate) async fn confirm_unused(executor: &Executor<'_>, pod: &str, uid: &str) -> Result<(), ApplyError> {
    let live = executor.objects.get(Kind::Pod, &executor.key.namespace, pod).await?;
    let is_unused = live.is_none_or(|live| live["metadata"]["uid"] == uid && !has_served(&live));
    let outdated = || ApplyError::Outdated(format!("pod {pod} has begun to serve"));
    is_unused.then_some(()).ok_or_else(outdated)
}

/// Fails if a claim exists, even if the watch has not reported it yet.
pub(crate) async fn confirm_gone(executor: &Executor<'_>, claim: &str) -> Result<(), ApplyError> {
    let live = executor.objects.get(Kind::PersistentVolumeClaim, &executor.key.namespace, claim).await?;
    let outdated = || ApplyError::Outdated(format!("PersistentVolumeClaim {claim} has changed"));
    live.is_none().then_some(()).ok_or_else(outdated)
}

/// Merge-patches a volume claim and records the change in the cache. A missing claim is not an error: it
/// holds no transactions.
pub(crate) async fn change_claim(
    executor: &Executor<'_>,
    claim: &str,
    verb: &str,
    change: &Value,
    record: impl FnOnce(&mut CachedClaim),
) -> Result<(), ApplyError> {
    info!(network = %executor.key, claim, %change, "{verb}");
    let namespace = &executor.key.namespace;
    let changed = executor.objects.merge(Kind::PersistentVolumeClaim, namespace, claim, change).await;
    if let Some(live) = none_if_status(404, changed)?
        && let Some(response) = read_answer(Kind::PersistentVolumeClaim, &live)
    {
        executor.cache.change_claim(executor.key, claim, response, record);
    }
    Ok(())
}

/// Deletes an object that the manifest no longer asks for.
pub(crate) async fn prune(executor: &Executor<'_>, object: &ObjectName) -> Result<(), ApplyError> {
    let kind = Kind::named(&object.kind).ok_or_else(|| ApplyError::UnknownKind(object.kind.clone()))?;
    // Any object can carry the network's labels, so only objects that the manifest owns are deleted.
    let seen = executor.cache.object(executor.key, kind, &object.name);
    let Some(seen) = seen.filter(|seen| seen.controller.as_deref() == Some(executor.uid)) else {
        return Ok(());
    };
    info!(network = %executor.key, kind = kind.name(), name = object.name, "deleted, because the manifest no longer asks for it");
    delete(executor, kind, &object.name, &seen.uid).await?;
    executor.cache.remove(executor.key, kind, &object.name, Some(&seen.uid));
    Ok(())
}

/// Patches a pod. A failure is only logged, with its `consequence`. Returns false after a failure.
pub(crate) async fn try_patch_pod(
    executor: &Executor<'_>,
    pod: &str,
    change: &Value,
    consequence: &str,
) -> bool {
    let Executor { objects, key, .. } = executor;
    let patched = none_if_status(404, objects.merge(Kind::Pod, &key.namespace, pod, change).await);
    patched.inspect_err(|error| warn!(network = %key, pod, "{consequence}: {}", error_chain(error))).is_ok()
}

/// Deletes the object only if it has this uid. Returns whether it existed.
pub(crate) async fn delete(
    executor: &Executor<'_>,
    kind: Kind,
    name: &str,
    uid: &str,
) -> Result<bool, ApplyError> {
    let params = DeleteParams::background().preconditions(has_uid(uid));
    let existed = executor.objects.delete(kind, &executor.key.namespace, name, &params).await;
    Ok(none_if_status(409, existed)?.unwrap_or(false))
}

fn has_uid(uid: &str) -> Preconditions {
    Preconditions { uid: Some(uid.to_owned()), resource_version: None }
}
