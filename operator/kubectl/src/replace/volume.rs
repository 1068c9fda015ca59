//! Deletes a peer's volume claim and pod, and waits until the new pod is a complete copy.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{DeleteParams, Preconditions};
use kube::{Api, ResourceExt as _};
use serde::de::DeserializeOwned;
use sorcha_cli::{Failure, progress};
use sorcha_operator_plan::names::{self, LABEL_COPY};

use crate::cluster::{Cluster, status_of};

/// Between two looks at the cluster (a guess).
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The replacement of the volume that a peer had when the user was asked.
pub(super) struct VolumeReplacement<'a> {
    cluster: &'a Cluster,
    network: &'a str,
    peer: &'a str,
    claims: Api<PersistentVolumeClaim>,
    old_claim: Option<PersistentVolumeClaim>,
}

impl<'a> VolumeReplacement<'a> {
    pub(super) async fn prepare(
        cluster: &'a Cluster,
        network: &'a str,
        peer: &'a str,
    ) -> Result<Self, Failure> {
        let claims = cluster.api();
        let mut replacement = Self { cluster, network, peer, claims, old_claim: None };
        replacement.old_claim = replacement.read_claim().await?;
        Ok(replacement)
    }

    pub(super) fn claim_name(&self) -> String {
        names::claim_of_peer(self.peer)
    }

    /// A peer that `answers` gets its grace period, in which it passes on its outbox.
    pub(super) async fn run(&self, answers: bool, limit: Duration) -> Result<(), Failure> {
        if let Some(claim) = &self.old_claim {
            self.delete(&self.claims, claim, DeleteParams::default()).await?;
        }
        let began = Instant::now();
        while let Some(obstacle) = Box::pin(self.advance(answers)).await? {
            if began.elapsed() > limit {
                return Err(Failure::TimedOut(format!(
                    "the replacement is not complete: {}. Follow it with `kubectl sorcha status {}`",
                    obstacle.trim_end_matches('.'),
                    self.network
                )));
            }
            progress::shown(&obstacle, tokio::time::sleep(POLL_INTERVAL)).await;
        }
        Ok(())
    }

    /// Deletes the pod if it is in the way. Returns what the replacement waits for; `None` if it is complete.
    async fn advance(&self, answers: bool) -> Result<Option<String>, Failure> {
        // A StatefulSet creates the claim before the pod, so the pod is read first.
        let pod = self.read_pod().await?;
        let claim = self.read_claim().await?;
        let old_uid = self.old_claim.as_ref().and_then(kube::ResourceExt::uid);
        if claim.is_none_or(|claim| claim.uid() == old_uid) {
            if let Some(pod) = &pod {
                self.remove_pod(pod, answers).await?;
            }
            return Ok(Some(format!(
                "Kubernetes has not replaced the volume claim {} yet",
                self.claim_name()
            )));
        }
        let is_copy =
            |pod: &Pod| pod.metadata.deletion_timestamp.is_none() && pod.labels().contains_key(LABEL_COPY);
        if pod.as_ref().is_some_and(is_copy) {
            return Ok(None);
        }
        let networks = self.cluster.networks();
        let status = status_of(&self.cluster.call("reading the network", networks.get(self.network)).await?);
        let telling = [("Degraded", "True"), ("Ready", "False")]
            .into_iter()
            .find_map(|(kind, value)| status.condition(kind).filter(|condition| condition.status == value));
        let obstacle = telling.map_or("the operator has not confirmed the copy", |cause| &cause.message);
        Ok(Some(obstacle.to_owned()))
    }

    /// A node that is gone never confirms the end of a pod, so such a pod is deleted by force.
    async fn remove_pod(&self, pod: &Pod, answers: bool) -> Result<(), Failure> {
        let params = match &pod.metadata.deletion_timestamp {
            None if answers => DeleteParams::default(),
            Some(end) if answers && Timestamp::now() < end.0 => return Ok(()),
            _ => DeleteParams::default().grace_period(0),
        };
        self.delete(&self.cluster.pods(), pod, params).await
    }

    async fn read_pod(&self) -> Result<Option<Pod>, Failure> {
        Box::pin(self.cluster.call("reading the pod", self.cluster.pods().get_opt(self.peer))).await
    }

    async fn read_claim(&self) -> Result<Option<PersistentVolumeClaim>, Failure> {
        Box::pin(self.cluster.call("reading the volume claim", self.claims.get_opt(&self.claim_name()))).await
    }

    /// Deletes this object, but no later one of the same name.
    async fn delete<K>(&self, api: &Api<K>, object: &K, params: DeleteParams) -> Result<(), Failure>
    where
        K: kube::Resource + Clone + DeserializeOwned + std::fmt::Debug,
    {
        let name = object.name_any();
        let params = params.preconditions(Preconditions { uid: object.uid(), resource_version: None });
        let request = async {
            match api.delete(&name, &params).await {
                Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
                outcome => outcome.map(drop),
            }
        };
        Box::pin(self.cluster.call(&format!("deleting {name}"), request)).await
    }
}
