//! The trait through which the enrolment server reads its data. The Kubernetes controller implements it with
//! the API server, and local mode with the network's folder.

use jiff::Timestamp;
use sorcha_operator_plan::Validated;
use sorcha_operator_plan::status::Note;
use sorcha_pki::enrolment::{JoinToken, NetworkRef};

use super::Refusal;
use crate::Signer;

/// A peer that has proven its identity by the service-account token of its pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodPeer {
    /// `metadata.name` of the pod.
    pub name: String,
    /// Its ordinal is still within its StatefulSet's replicas. A peer that the manifest no longer asks for
    /// needs a certificate until it has passed its transactions to other peers.
    pub is_kept: bool,
}

/// Reads manifests, authorities, pods and join tokens. Nothing may be cached.
#[tonic::async_trait]
pub trait IdentitySource: Send + Sync + 'static {
    /// The manifest of a network; none if it does not exist or is not valid.
    async fn network(&self, place: &NetworkRef) -> Result<Option<Validated>, Refusal>;

    async fn signer(
        &self,
        place: &NetworkRef,
        network: &Validated,
        now: Timestamp,
    ) -> Result<Signer, Refusal>;

    /// Marks a join token as used. Fails if it was used before.
    async fn redeem(&self, place: &NetworkRef, token: &JoinToken, now: Timestamp) -> Result<(), Refusal>;

    /// The peer whose pod a service-account token belongs to.
    async fn pod_peer(
        &self,
        token: &str,
        place: &NetworkRef,
        network: &Validated,
        now: Timestamp,
    ) -> Result<PodPeer, Refusal>;

    /// Records an Event on the manifest with this `metadata.uid`.
    async fn record_event(&self, _place: &NetworkRef, _uid: &str, _note: &Note) {}

    /// Counts a request by its result: `issued`, or [`Refusal::reason`].
    fn count(&self, _result: &'static str) {}
}
