//! The state of the simulated Kubernetes cluster: the objects in its API server, and its nodes. The modelled
//! controllers and the operator change it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sorcha_crds::SorchaPeerNetwork;
use sorcha_operator_plan::applications::ObservedApplications;
use sorcha_operator_plan::backup::WriterCertificate;
use sorcha_operator_plan::observed::{FailureReason, ObjectName, ObservedCertificate, SigningRoot};
use sorcha_operator_plan::{names, validate};

use crate::budgets::Budget;
use crate::discovery::AddressBook;
use crate::ledger::{Transactions, VolumeId};
use crate::objects::{BackupWriter, Claim, Manifest, NodeId, Other, Pod, StatefulSet, Uid, secret_named};

/// Name of the only simulated network.
pub(crate) const NETWORK: &str = "net";
/// Where the simulated manifests put their backup.
pub(crate) const BACKUP_LOCATION: &str = "s3://bucket/ledger";
pub(crate) const DAY_MS: i64 = 24 * 3600 * 1000;
/// Grace period of a pod's deletion.
pub(crate) const GRACE_MS: i64 = 30_000;
const ZONES: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeState {
    Up,
    /// Its containers run, but it is cut off from the network.
    CutOff,
    Dead,
    /// It was destroyed with its disks, and deleted from the cluster.
    Gone,
}

#[derive(Debug, Clone)]
pub(crate) struct Node {
    pub(crate) state: NodeState,
    /// When it entered this state.
    pub(crate) since_ms: i64,
    pub(crate) is_cordoned: bool,
    /// Its kubelet and the operator reach its pods, but the peers on other nodes do not.
    pub(crate) is_partitioned: bool,
}

impl Node {
    pub(crate) fn new(now_ms: i64) -> Self {
        Self { state: NodeState::Up, since_ms: now_ms, is_cordoned: false, is_partitioned: false }
    }
}

/// The zone of a node.
pub(crate) fn zone_of(node: NodeId) -> usize {
    node % ZONES
}

pub(crate) fn name_node(node: NodeId) -> String {
    format!("node-{node}")
}

/// Why a StatefulSet's controller cannot create pods, as in its Events.
#[derive(Debug, Clone)]
pub(crate) struct FailedCreate {
    pub(crate) first_ms: i64,
    pub(crate) trouble: FailureReason,
}

#[derive(Debug, Default)]
pub(crate) struct Cluster {
    pub(crate) now_ms: i64,
    last_uid: Uid,
    pub(crate) manifest: Option<Manifest>,
    pub(crate) sets: BTreeMap<String, StatefulSet>,
    pub(crate) pods: BTreeMap<String, Pod>,
    pub(crate) claims: BTreeMap<String, Claim>,
    pub(crate) others: BTreeMap<ObjectName, Other>,
    pub(crate) addresses: AddressBook,
    /// The last applied form of each PodDisruptionBudget. `others` says whether it still exists.
    pub(crate) budgets: BTreeMap<ObjectName, Budget>,
    /// The Secret with the root's key.
    pub(crate) authority: Option<SigningRoot>,
    /// By peer: certificates in the Secrets of the pools.
    pub(crate) certificates: BTreeMap<String, ObservedCertificate>,
    /// What the Secrets for applications held when they were last written. `others` says whether they still
    /// exist.
    pub(crate) applications: ObservedApplications,
    /// The same for the Secret of the backup's writer.
    pub(crate) backup_certificate: Option<WriterCertificate>,
    /// The Deployment of the backup's writer, which the operator does not watch.
    pub(crate) backup_writer: Option<BackupWriter>,
    pub(crate) nodes: Vec<Node>,
    /// The operator has the rights to read nodes and volumes.
    pub(crate) shows_nodes: bool,
    /// Volumes are local disks of nodes.
    pub(crate) has_local_disks: bool,
    /// A claim gets its volume when it is created, not when its first pod is scheduled
    /// (`volumeBindingMode: Immediate`).
    pub(crate) binds_at_once: bool,
    /// The pods whose first container has started, in that order, as a watch reports them.
    pub(crate) started: Vec<String>,
    /// Maximum number of pods in the namespace.
    pub(crate) quota: usize,
    /// By uid of the StatefulSet.
    pub(crate) failed_creates: BTreeMap<Uid, FailedCreate>,
    /// All ConfigMaps of pools that ever existed, with the uid of their manifest.
    pub(crate) configured: BTreeSet<(Uid, String)>,
    /// StatefulSets that a person has deleted together with their pods and volumes.
    pub(crate) given_up_sets: Vec<Uid>,
}

impl Cluster {
    pub(crate) fn new(now_ms: i64, nodes: usize, has_local_disks: bool) -> Self {
        Self {
            now_ms,
            nodes: vec![Node::new(now_ms); nodes],
            has_local_disks,
            quota: usize::MAX,
            ..Self::default()
        }
    }

    pub(crate) fn new_uid(&mut self) -> Uid {
        self.last_uid += 1;
        self.last_uid
    }

    /// `kubectl apply`. Panics if the manifest is not valid, which is a bug of the simulator.
    pub(crate) fn apply_manifest(&mut self, mut resource: SorchaPeerNetwork) {
        let warns_of_shared_node = self.manifest.as_ref().is_some_and(|before| before.warns_of_shared_node);
        let (uid, generation, status) = match self.manifest.take() {
            Some(before) => {
                (before.uid, before.resource.metadata.generation.unwrap_or_default() + 1, before.status)
            }
            None => (self.new_uid(), 1, None),
        };
        resource.metadata.uid = Some(uid.to_string());
        resource.metadata.generation = Some(generation);
        let validated = match validate(&resource) {
            Ok(validated) => Arc::new(validated),
            Err(invalid) => panic!("the simulator makes manifests that hold: {invalid}"),
        };
        self.manifest = Some(Manifest { resource, uid, validated, status, warns_of_shared_node });
    }

    /// The roots that peers should trust: those of the network and of its partners.
    pub(crate) fn trusted_roots(&self) -> Option<String> {
        Some(self.authority.as_ref()?.trusted_with(&self.manifest.as_ref()?.validated.federated_roots()))
    }

    pub(crate) fn has_secret(&self, name: String) -> bool {
        self.others.contains_key(&secret_named(name))
    }

    pub(crate) fn set_of(&self, pool: &str) -> Option<&StatefulSet> {
        self.sets.get(&names::pool(NETWORK, pool))
    }

    pub(crate) fn is_up(&self, node: Option<NodeId>) -> bool {
        node.is_some_and(|node| self.nodes[node].state == NodeState::Up)
    }

    pub(crate) fn claim_of(&self, pod: &Pod) -> Option<&Claim> {
        self.claims.get(&names::claim(NETWORK, &pod.pool, pod.ordinal))
    }

    /// The volumes that count as copies of their transactions. Excludes those being deleted, and those of
    /// removed peers that have handed their transactions over to other peers.
    fn live_volumes(&self) -> impl Iterator<Item = VolumeId> {
        let is_live = |claim: &&Claim| {
            let pod = self.pods.get(&names::peer(NETWORK, &claim.pool, claim.ordinal));
            let runs = pod.is_some_and(|pod| pod.ends_ms.is_none());
            !claim.is_deleting && (runs || !claim.is_handed_over)
        };
        self.claims.values().filter(is_live).map(|claim| claim.volume)
    }

    /// The transactions that only this volume holds.
    pub(crate) fn held_alone(&self, ledger: &crate::ledger::Ledger, volume: VolumeId) -> Transactions {
        let elsewhere = ledger.held_by(self.live_volumes().filter(|other| *other != volume));
        ledger.held(volume).without(&elsewhere).without(&ledger.given_up)
    }

    /// Marks a pod for deletion. Its node stops it.
    pub(crate) fn delete_pod(&mut self, name: &str) {
        let ends_ms = self.now_ms + GRACE_MS;
        if let Some(pod) = self.pods.get_mut(name) {
            pod.ends_ms.get_or_insert(ends_ms);
        }
    }
}
