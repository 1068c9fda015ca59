//! Supplies the enrolment server with data from the API server: manifests, certificate authorities, pods and
//! join tokens.

use std::sync::Arc;

use jiff::Timestamp;
use kube::Client;
use serde_json::Value;
use sorcha_operator_kube::{Kind, Objects, join_token};
use sorcha_operator_plan::Validated;
use sorcha_operator_plan::status::Note;
use sorcha_operator_services::Signer;
use sorcha_operator_services::enrolment::{IdentitySource, PodPeer, Refusal};
use sorcha_pki::enrolment::{JoinToken, NetworkRef};

use super::TokenVerifier;
use crate::ca::{Authorities, CaScope};
use crate::metrics::Metrics;
use crate::report::Reporter;

/// The identity source of a cluster. All requests use the permissions of one client.
pub(crate) struct ClusterSource {
    objects: Objects,
    authorities: Authorities,
    tokens: TokenVerifier,
    reporter: Reporter,
    metrics: Arc<Metrics>,
}

impl ClusterSource {
    /// `identity` names the replica in Events.
    pub(crate) fn new(client: Client, tokens: TokenVerifier, identity: &str, metrics: Arc<Metrics>) -> Self {
        Self {
            objects: Objects::new(client.clone()),
            authorities: Authorities::new(client.clone()),
            tokens,
            reporter: Reporter::new(client, identity),
            metrics,
        }
    }
}

#[tonic::async_trait]
impl IdentitySource for ClusterSource {
    async fn network(&self, place: &NetworkRef) -> Result<Option<Validated>, Refusal> {
        Ok(join_token::network(&self.objects, place).await?)
    }

    async fn signer(
        &self,
        place: &NetworkRef,
        network: &Validated,
        now: Timestamp,
    ) -> Result<Signer, Refusal> {
        Ok(self.authorities.signer(&CaScope::of(&place.namespace, network), now).await?)
    }

    async fn redeem(&self, place: &NetworkRef, token: &JoinToken, now: Timestamp) -> Result<(), Refusal> {
        join_token::redeem(&self.objects, place, token, now).await
    }

    /// Accepts only a pod that still exists and belongs to a StatefulSet of this network.
    async fn pod_peer(
        &self,
        token: &str,
        place: &NetworkRef,
        network: &Validated,
        now: Timestamp,
    ) -> Result<PodPeer, Refusal> {
        let proven = self.tokens.pod_of(token, now).await?;
        let no_peer = |why| Refusal::NotAPeer { pod: proven.name.clone(), network: place.to_string(), why };
        if proven.namespace != place.namespace {
            return Err(no_peer("it is in another namespace"));
        }
        let held = self.objects.get(Kind::Pod, &place.namespace, &proven.name).await?;
        let pod = held.filter(|pod| pod["metadata"]["uid"] == proven.uid.as_str());
        let pod = pod.ok_or_else(|| Refusal::PodGone(proven.name.clone()))?;
        let (set, set_uid) =
            controller(&pod, Kind::StatefulSet).ok_or_else(|| no_peer("no StatefulSet has made it"))?;
        let held = self.objects.get(Kind::StatefulSet, &place.namespace, set).await?;
        let held = held.filter(|held| held["metadata"]["uid"] == set_uid);
        let held = held.ok_or_else(|| no_peer("its StatefulSet is gone"))?;
        let owner = controller(&held, Kind::SorchaPeerNetwork);
        let is_ours = owner.is_some_and(|(_, uid)| Some(uid) == network.uid.as_deref());
        let ordinal =
            proven.name.strip_prefix(set).and_then(|rest| rest.strip_prefix('-')?.parse::<u64>().ok());
        let Some(ordinal) = ordinal.filter(|_| is_ours) else {
            return Err(no_peer("its StatefulSet is not this network's"));
        };
        let is_kept = held["spec"]["replicas"].as_u64().is_some_and(|replicas| ordinal < replicas);
        Ok(PodPeer { name: proven.name, is_kept })
    }

    async fn record_event(&self, place: &NetworkRef, uid: &str, note: &Note) {
        self.reporter.record(place, uid, note).await;
    }

    fn count(&self, result: &'static str) {
        self.metrics.record_enrolment(result);
    }
}

/// Name and uid of the owner of this kind that controls an object.
fn controller(object: &Value, kind: Kind) -> Option<(&str, &str)> {
    let owners = object["metadata"]["ownerReferences"].as_array()?;
    let owner = owners.iter().find(|owner| {
        owner["controller"] == true
            && owner["kind"] == kind.name()
            && owner["apiVersion"] == kind.api_version()
    })?;
    Some((owner["name"].as_str()?, owner["uid"].as_str()?))
}
