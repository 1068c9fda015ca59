//! The Kubernetes objects of the simulated cluster, reduced to the fields that the operator or a modelled
//! controller reads.

use std::sync::Arc;

use serde_json::Value;
use sorcha_crds::{Delivery, SorchaPeerNetwork, SorchaPeerNetworkStatus};
use sorcha_operator_plan::Validated;
use sorcha_operator_plan::backup::SourceRecord;
use sorcha_operator_plan::observed::{FailureReason, ObjectName, RenderedPool};

use crate::ledger::VolumeId;

/// `metadata.uid`.
pub(crate) type Uid = u64;
/// Number of a node.
pub(crate) type NodeId = usize;

/// The SorchaPeerNetwork. Only the operator writes its status.
#[derive(Debug, Clone)]
pub(crate) struct Manifest {
    pub(crate) resource: SorchaPeerNetwork,
    pub(crate) uid: Uid,
    pub(crate) validated: Arc<Validated>,
    pub(crate) status: Option<Arc<SorchaPeerNetworkStatus>>,
    /// The status has a finding with the reason `PeersShareNode`.
    pub(crate) warns_of_shared_node: bool,
}

/// What happens to the dependents of a deleted object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Propagation {
    /// They are deleted after the object.
    Background,
    /// They stay without an owner.
    Orphan,
}

#[derive(Debug, Clone)]
pub(crate) struct StatefulSet {
    pub(crate) name: String,
    pub(crate) pool: String,
    pub(crate) uid: Uid,
    /// The manifest that controls it.
    pub(crate) owner: Uid,
    pub(crate) generation: i64,
    /// `metadata.resourceVersion`.
    pub(crate) version: u64,
    /// The numbers of its pods in its status: all, those not being deleted, and those ready.
    pub(crate) counts: [usize; 3],
    pub(crate) replicas: u32,
    /// `podManagementPolicy: Parallel`.
    pub(crate) is_parallel: bool,
    /// `sorcha.org/stopped-peers`.
    pub(crate) stopped: u32,
    /// Digest of the pod template.
    pub(crate) revision: String,
    pub(crate) image: String,
    /// The image of the container beside the peer.
    pub(crate) application_image: Option<String>,
    pub(crate) delivery: Delivery,
    /// Its pods mount the pool's Secret for applications.
    pub(crate) mounts_applications: bool,
    /// Its pods tell the peer the name of its node.
    pub(crate) names_node: bool,
    pub(crate) rendered: Option<Arc<RenderedPool>>,
    pub(crate) immutable: Arc<Value>,
    pub(crate) claim_size: String,
    pub(crate) claim_class: String,
    pub(crate) created_ms: i64,
    /// `persistentVolumeClaimRetentionPolicy`: true for `Delete`.
    pub(crate) deletes_scaled: bool,
    pub(crate) deletes_deleted: bool,
    /// Digest of what the operator applied last.
    pub(crate) applied: u64,
    pub(crate) deletion: Option<Propagation>,
    /// `status.observedGeneration` and `status.updateRevision`.
    pub(crate) observed_generation: i64,
    pub(crate) update_revision: Option<String>,
}

#[derive(Debug, Clone)]
pub(crate) struct Pod {
    pub(crate) name: String,
    pub(crate) pool: String,
    pub(crate) ordinal: u32,
    pub(crate) uid: Uid,
    /// The StatefulSet that controls it.
    pub(crate) owner: Option<Uid>,
    pub(crate) created_ms: i64,
    /// `metadata.deletionTimestamp`: end of its grace period.
    pub(crate) ends_ms: Option<i64>,
    pub(crate) revision: String,
    pub(crate) image: String,
    /// The image of the container beside the peer.
    pub(crate) application_image: Option<String>,
    pub(crate) delivery: Delivery,
    pub(crate) mounts_applications: bool,
    /// The annotation that makes the kubelet write the directory for applications at once.
    pub(crate) applications_digest: Option<String>,
    pub(crate) node: Option<NodeId>,
    pub(crate) names_node: bool,
    pub(crate) has_ready_label: bool,
    pub(crate) has_copy_label: bool,
    /// The status of the peer's container.
    pub(crate) status: PodStatus,
}

/// The status that the kubelet or the node controller has reported.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct PodStatus {
    pub(crate) is_ready: bool,
    pub(crate) ready_changed_ms: Option<i64>,
    pub(crate) is_running: bool,
    pub(crate) has_started: bool,
    /// The startup probe of the present container has succeeded.
    pub(crate) is_started: bool,
    pub(crate) restarts: u32,
    pub(crate) trouble: Option<FailureReason>,
}

impl PodStatus {
    pub(crate) fn set_ready(&mut self, is_ready: bool, now_ms: i64) {
        if self.is_ready != is_ready || self.ready_changed_ms.is_none() {
            self.is_ready = is_ready;
            self.ready_changed_ms = Some(now_ms);
        }
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Claim {
    pub(crate) name: String,
    pub(crate) pool: String,
    pub(crate) ordinal: u32,
    /// The owners of the claim: its StatefulSet and its pod. It is deleted once all its owners are gone, and
    /// kept if it has none.
    pub(crate) set_owner: Option<Uid>,
    pub(crate) pod_owner: Option<Uid>,
    pub(crate) created_ms: i64,
    pub(crate) is_deleting: bool,
    pub(crate) requested: String,
    pub(crate) class: String,
    pub(crate) capacity: Option<String>,
    pub(crate) is_handed_over: bool,
    pub(crate) unused_at_version: Option<String>,
    pub(crate) moved_for: Option<String>,
    /// A container has started with it.
    pub(crate) was_mounted: bool,
    /// A person has deleted it.
    pub(crate) is_given_up: bool,
    pub(crate) volume: VolumeId,
    /// The node that has the volume, if volumes are local disks.
    pub(crate) node: Option<NodeId>,
}

impl Claim {
    pub(crate) fn owners(&self) -> impl Iterator<Item = Uid> {
        self.set_owner.into_iter().chain(self.pod_owner)
    }
}

/// The Deployment of the backup's writer.
#[derive(Debug, Clone)]
pub(crate) struct BackupWriter {
    pub(crate) owner: Uid,
    /// Digest of what the operator applied last.
    pub(crate) applied: u64,
    /// The peer that it copies, and since when.
    pub(crate) peer: String,
    pub(crate) since_ms: i64,
    pub(crate) record: Option<SourceRecord>,
}

/// An object of which only the existence, the owner and a digest matter: ConfigMap, Secret, Service, ...
#[derive(Debug, Clone)]
pub(crate) struct Other {
    pub(crate) owner: Uid,
    pub(crate) applied: u64,
}

pub(crate) fn secret_named(name: String) -> ObjectName {
    ObjectName { kind: "Secret".to_owned(), name }
}
