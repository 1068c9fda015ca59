//! Reads, applies and deletes the Deployment of a backup's writer.

use serde_json::Value;
use sorcha_operator_kube::{Kind, none_if_status};
use sorcha_operator_plan::names;
use sorcha_operator_services::peers::printable;
use tracing::info;

use super::error::BackupError;
use crate::apply::step::delete;
use crate::apply::{ApplyError, Executor, compare, ownership};

/// The Deployment; none if it does not exist.
pub(super) async fn read(executor: &Executor<'_>) -> Result<Option<Value>, BackupError> {
    let Executor { objects, key, uid, .. } = executor;
    let name = names::backup(&key.network);
    let live = objects.get(Kind::Deployment, &key.namespace, &name).await.map_err(ApplyError::from)?;
    match live.as_ref().and_then(|live| ownership::foreign_owner(live, &key.network, uid)) {
        Some(owner) => {
            Err(BackupError::Foreign { kind: Kind::Deployment.name(), name, owner: owner.to_string() })
        }
        None => Ok(live),
    }
}

/// Whether its only pod has the newest template, and is available.
pub(super) fn is_rolled_out(live: &Value) -> bool {
    let status = &live["status"];
    status["observedGeneration"] == live["metadata"]["generation"]
        && ["replicas", "updatedReplicas", "availableReplicas"].iter().all(|count| status[*count] == 1)
}

/// Whether its selector has [`names::LABEL_ENCRYPTED`].
pub(super) fn has_had_key(deployment: &Value) -> bool {
    deployment["spec"]["selector"]["matchLabels"][names::LABEL_ENCRYPTED].is_string()
}

/// Why Kubernetes creates no pod for it, such as a quota or a missing ServiceAccount.
pub(super) fn creation_failure(live: &Value) -> Option<String> {
    let mut conditions = live["status"]["conditions"].as_array()?.iter();
    let failure = conditions.find(|it| it["type"] == "ReplicaFailure" && it["status"] == "True")?;
    let message = failure["message"].as_str()?;
    // The message begins with the name of the pod, which differs for each attempt.
    Some(printable(message.split_once("is forbidden: ").map_or(message, |(_, why)| why)))
}

/// Applies the Deployment if it differs. Returns whether it was written.
pub(super) async fn apply(executor: &Executor<'_>, planned: &Value) -> Result<bool, BackupError> {
    let planned = compare::with_digest(planned);
    let live = read(executor).await?;
    if live.as_ref().is_some_and(|live| compare::difference(&planned, live).is_none()) {
        return Ok(false);
    }
    let Executor { objects, key, .. } = executor;
    let name = names::backup(&key.network);
    // A selector is immutable.
    if let Some(live) = live.as_ref().filter(|live| has_had_key(&planned) && !has_had_key(live)) {
        delete(executor, Kind::Deployment, &name, live["metadata"]["uid"].as_str().unwrap_or_default())
            .await?;
    }
    objects.apply(Kind::Deployment, &key.namespace, &planned).await.map_err(ApplyError::from)?;
    let verb = if live.is_some() { "changed" } else { "created" };
    info!(network = %key, kind = Kind::Deployment.name(), name, "{verb}");
    Ok(true)
}

/// Deletes the Deployment if the network owns it. An operator that may not read Deployments has created none.
pub(super) async fn remove(executor: &Executor<'_>) -> Result<(), ApplyError> {
    let Executor { objects, key, uid, .. } = executor;
    let name = names::backup(&key.network);
    let live = none_if_status(403, objects.get(Kind::Deployment, &key.namespace, &name).await)?.flatten();
    if let Some(live) = live.filter(|live| ownership::foreign_owner(live, &key.network, uid).is_none()) {
        info!(network = %key, kind = Kind::Deployment.name(), name, "deleted, because the manifest no longer asks for it");
        delete(executor, Kind::Deployment, &name, live["metadata"]["uid"].as_str().unwrap_or_default())
            .await?;
    }
    Ok(())
}
