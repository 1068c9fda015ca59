//! The observed state of a network in its cluster: copies of the few fields that the planner needs. The
//! controller fills these types from Kubernetes objects and from the peers' own reports.
//!
//! Times are milliseconds since the Unix epoch, UTC: this crate reads no clock.

use core::net::IpAddr;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use sorcha_crds::Delivery;

use crate::model::applications::ObservedApplications;
use crate::model::backup::{ObservedBackup, WriterReport};
pub use crate::model::certificate::ObservedCertificate;
use crate::model::certificate::last_third_unix_ms;
use crate::model::declared::ObservedDeclarations;
use crate::model::exposure::{ObservedExposure, RouteSupport};
use crate::model::network::Validated;
pub use crate::model::nodes::{NodeOutage, NodeSelector, ObservedNode, ObservedNodes, Taint};
pub use crate::model::objects::{ForeignObject, ForeignOwner, ObjectName, RefusedObject};
pub use crate::model::partners::{FailedDial, ObservedPartner, OwnPeers};
pub use crate::model::peer_state::{Duplicate, PeerState};
use crate::model::problems::PeerProblems;
use crate::model::registers::RegistersState;

/// Default image of the peers: the one of this version.
pub const IMAGE_DEFAULT: &str = concat!("sorcha-peer:", env!("CARGO_PKG_VERSION"));
/// The processor architecture for which the released images are made.
pub const ARCHITECTURE_DEFAULT: &str = "amd64";
/// Default address of the operator's enrolment: the Service of the chart in its usual namespace.
pub const ENROLMENT_DEFAULT: &str = "sorcha-operator-enrolment.sorcha-system.svc:7460";
/// Default namespace, as for kubectl.
pub const NAMESPACE_DEFAULT: &str = "default";
/// How much older than its first pod a claim may be, in milliseconds. Both timestamps have whole seconds, and
/// the API server may be slow in between (a guess).
const CLAIM_BEFORE_POD_MS: i64 = 2_000;

/// The observed state of a network in its cluster.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ObservedNetwork {
    pub namespace: String,
    pub now_unix_ms: i64,
    /// Image of new pools whose manifest names none.
    pub image_default: String,
    /// `host:port` of the operator's enrolment for pods; empty if it is turned off.
    pub enrolment_server: String,
    /// Whether the cluster knows `PodMonitor` (monitoring.coreos.com/v1).
    pub has_pod_monitors: bool,
    /// What load balancers and gateways report.
    pub exposure: ObservedExposure,
    /// Whether the cluster assigns user and group ids to each namespace, as OpenShift does. Pods must not
    /// name any then.
    pub assigns_ids: bool,
    /// Processor architectures that the peers' image supports, as `kubernetes.io/arch` spells them; empty:
    /// all.
    pub architectures: Vec<String>,
    /// The namespaces that may read the peers' metrics unless the manifest names others; empty: all.
    pub metrics_namespaces: Vec<String>,
    /// By pool: the StatefulSets with the network's labels, also of pools that the manifest no longer has.
    pub pools: BTreeMap<String, ObservedPool>,
    /// The peers' volumes, also those without a pod.
    pub claims: Vec<ObservedClaim>,
    /// All nodes of the cluster; none if the operator may not read them.
    pub nodes: Option<Arc<ObservedNodes>>,
    /// The network's certificate authority and what it has issued.
    pub authority: ObservedAuthority,
    /// Why the issuer that the manifest names has not signed the next root yet, as sentences; empty if no
    /// root is pending.
    pub pending_root: String,
    /// Objects under planned names that the network does not own. They are not changed.
    pub foreign: Vec<ForeignObject>,
    /// Objects with the network's labels and owner: candidates for pruning.
    pub owned: Vec<ObjectName>,
    /// Objects that the API server refused when the plan was last applied, until the manifest changes.
    pub refused: Vec<RefusedObject>,
    /// What keeps the operator from acting, apart from refused objects. The reason is the API server's, such
    /// as `Forbidden`.
    pub failure: Option<FailureReason>,
    /// A request to the API server has ended this reconcile early, so a part of the plan may not be applied.
    pub is_interrupted: bool,
    /// Paths of the fields that an older CustomResourceDefinition has dropped from the manifest.
    pub lost_fields: Vec<String>,
    /// The private registers; none for a network that has none.
    pub registers: Option<RegistersState>,
    /// The Secrets and keys behind `spec.applications`.
    pub applications: ObservedApplications,
    /// The applications that teams have declared for this network.
    pub declared: ObservedDeclarations,
    /// The writer behind `spec.backup`.
    pub backup: ObservedBackup,
}

impl ObservedNetwork {
    /// A cluster in which the network does not exist yet, for which `render` plans. There is no certificate
    /// authority, so the plan has no trust bundle.
    pub fn empty(network: &Validated) -> Self {
        Self {
            namespace: network.namespace.clone().unwrap_or_else(|| NAMESPACE_DEFAULT.to_owned()),
            image_default: IMAGE_DEFAULT.to_owned(),
            enrolment_server: ENROLMENT_DEFAULT.to_owned(),
            architectures: vec![ARCHITECTURE_DEFAULT.to_owned()],
            exposure: ObservedExposure {
                route_support: RouteSupport::Available,
                ..ObservedExposure::default()
            },
            ..Self::default()
        }
    }

    /// Name and wanted peers of every pool: those of the manifest in its order, then those that only the
    /// cluster has.
    pub(crate) fn pools_with_removed<'a>(
        &'a self,
        network: &'a Validated,
    ) -> impl Iterator<Item = (&'a str, u32)> {
        let removed = self.pools.keys().filter(|name| network.pool(name).is_none());
        let known = network.pools.iter().map(|pool| (pool.name.as_str(), pool.peers()));
        known.chain(removed.map(|name| (name.as_str(), 0)))
    }

    /// The pods of all pools.
    pub fn pods(&self) -> impl Iterator<Item = &ObservedPod> {
        self.pools.values().flat_map(|pool| pool.pods.values())
    }

    pub(crate) fn owns(&self, kind: &str, name: &str) -> bool {
        self.owned.iter().any(|object| object.kind == kind && object.name == name)
    }
}

/// The StatefulSet of a pool with its pods.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ObservedPool {
    /// `metadata.uid` of the StatefulSet; none if only orphaned pods are left.
    pub uid: Option<String>,
    /// `metadata.resourceVersion` of the StatefulSet.
    pub version: String,
    pub created_unix_ms: i64,
    pub replicas: u32,
    /// [`crate::names::ANNOTATION_STOPPED`]: peers below this ordinal may have stopped without handing over
    /// their transactions.
    pub stopped: u32,
    /// The StatefulSet controller has processed the newest generation.
    pub is_settled: bool,
    /// `status.updateRevision`: the label `controller-revision-hash` of pods with the newest template.
    pub update_revision: Option<String>,
    /// What the operator last rendered for the pool, from the StatefulSet's annotation.
    pub rendered: Option<RenderedPool>,
    /// The immutable fields: `selector`, `serviceName`, `podManagementPolicy`, `volumeClaimTemplates`.
    pub immutable: Value,
    /// Why the controller creates no more pods, from its newest Event: quota exceeded, Pod Security.
    pub trouble: Option<FailureReason>,
    /// By ordinal.
    pub pods: BTreeMap<u32, ObservedPod>,
}

impl ObservedPool {
    /// Whether the StatefulSet's controller has yet to create a pod. The number of pods does not tell: a
    /// controller that cannot create one does not delete those above `replicas` either.
    pub fn lacks_pods(&self) -> bool {
        self.is_settled && (0..self.replicas).any(|ordinal| !self.pods.contains_key(&ordinal))
    }
}

/// A pod template and configuration file, with a digest of the manifest's fields that they were rendered
/// from. While those fields stay the same, a new version of the operator reuses them, so that it replaces no
/// pod.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RenderedPool {
    /// Digest of the inputs.
    pub inputs: String,
    /// The default image of the operator that first rendered the template. It stays until the manifest names
    /// an image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_default: Option<String>,
    pub template: Value,
    /// `peer.yaml`.
    pub config: String,
    /// The NetworkPolicy opens the ports of the template's other containers only if the manifest says so.
    /// False for a template without such ports, and for one that an operator before 0.5.0 has applied.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub closes_container_ports: bool,
}

/// One peer's pod.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ObservedPod {
    /// `<network>-<pool>-<ordinal>`, also the peer's name.
    pub name: String,
    pub uid: String,
    pub created_unix_ms: i64,
    pub is_terminating: bool,
    /// End of the grace period of its deletion (`metadata.deletionTimestamp`).
    pub ends_unix_ms: Option<i64>,
    /// No controller owns it: its StatefulSet was deleted and the pod was kept.
    pub is_orphan: bool,
    pub node: Option<String>,
    /// How it gets its certificate, by its volumes.
    pub delivery: Option<Delivery>,
    /// Label `controller-revision-hash`.
    pub revision: Option<String>,
    /// [`crate::names::ANNOTATION_APPLICATIONS`].
    pub applications_digest: Option<String>,
    /// It mounts the directory for applications, so its peer serves them.
    pub has_application_port: bool,
    /// The peer is ready. Its pod may still be unready, because of an application.
    pub is_ready: bool,
    /// It has [`crate::names::LABEL_PEER_READY`].
    pub has_ready_label: bool,
    /// It has [`crate::names::LABEL_COPY`].
    pub has_copy_label: bool,
    /// Kubernetes has marked it unready because its node has stopped reporting.
    pub is_node_silent: bool,
    /// The containers that run beside the peer; `None` if the peer is alone in its pod.
    pub application: Option<ObservedApplication>,
    /// Last transition of the condition Ready; none before the pod is scheduled.
    pub ready_changed_unix_ms: Option<i64>,
    /// The peer's container runs, or has run, in this pod.
    pub has_started: bool,
    /// The peer's container runs now, by the last status of its node.
    pub is_running: bool,
    /// The peer's startup probe may have succeeded in this pod. The probe fails until the peer's local API
    /// serves, so if this is false, the peer has accepted no transaction.
    pub has_served: bool,
    pub image: Option<String>,
    /// Its IP address; none before it has one.
    pub address: Option<IpAddr>,
    /// Why the peer does not start, from the pod's container statuses and conditions.
    pub trouble: Option<FailureReason>,
    /// The container that has this trouble, or else the container of the application that is not ready.
    pub culprit: Option<FaultyContainer>,
    /// The peer's own report, or why it did not answer; none if it was not called.
    pub peer: Option<Result<ObservedPeer, String>>,
    /// Progress of its drain; none if the operator has not requested one.
    pub drain: Option<ObservedDrain>,
}

/// The containers that run beside a peer in its pod.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObservedApplication {
    pub is_ready: bool,
    pub has_restarted: bool,
    /// Why one of them does not run.
    pub trouble: Option<FailureReason>,
}

/// A container that fails, or is not ready.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FaultyContainer {
    pub name: String,
    pub is_out_of_memory: bool,
}

impl ObservedPod {
    /// The peer's own report, if it has answered.
    pub fn report(&self) -> Option<&ObservedPeer> {
        self.peer.as_ref()?.as_ref().ok()
    }

    /// The application, if it alone keeps the pod from being ready.
    pub fn unready_application(&self) -> Option<&ObservedApplication> {
        self.application
            .as_ref()
            .filter(|application| !application.is_ready && self.is_ready && !self.is_terminating)
    }

    /// Whether the operator asks its peer for a report.
    pub fn can_be_called(&self) -> bool {
        self.address.is_some() && self.has_started && !self.is_terminating
    }

    /// Whether the peer's container runs or has run in this pod.
    pub fn may_have_run(&self) -> bool {
        self.has_started || self.is_ready
    }
}

/// Why something failed, in the form of a condition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailureReason {
    /// In CamelCase, such as `ErrImageNeverPull`.
    pub reason: String,
    /// As a sentence.
    pub message: String,
}

/// The fields of a peer's report (`Operate.GetReport`) that decisions need.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObservedPeer {
    /// Program and version.
    pub software: String,
    pub state: PeerState,
    pub peers_known: u32,
    pub peers_linked: u32,
    /// Number of transactions that no other peer is known to hold.
    pub outbox: u64,
    /// URIs of the peers whose transactions it has set aside (quarantined), because it does not trust their
    /// certificates.
    pub quarantined_origins: Vec<String>,
    /// It has no backlog to fetch from its neighbours. Before version 0.5, only open registers count.
    pub is_caught_up: bool,
    pub store_fault: Option<String>,

    /// SHA-256 of the trust bundle in use, hex.
    pub bundle_digest: String,
    /// SHA-256 of its file `denied`, hex.
    pub denied_digest: String,
    /// Expiry of its certificate.
    pub certificate_not_after_unix_ms: i64,
    /// SHA-256 of the root of its certificate (DER), hex.
    pub issuer: String,
    /// SHA-256 of the roots of the peers that it is linked to, hex.
    pub link_roots: Vec<String>,
    pub reload_fault: Option<String>,
    /// That fault is a failed renewal of its certificate.
    pub is_renewal_failing: bool,
    /// It is a member of a private register that the operator has declared.
    pub has_operator_registers: bool,
    /// Digest of its other private registers, which partners or peers have founded, hex.
    pub foreign_registers_digest: String,
    /// For each of its private registers that has no owner online, the names of all owners.
    pub absent_owners: Vec<Vec<String>>,
    /// The peers of its own trust domain; `None` while the peer starts.
    pub own_peers: Option<OwnPeers>,
    /// The other trust domains whose roots it trusts.
    pub partners: Vec<ObservedPartner>,
    /// Why it thinks that another process runs under its identity.
    pub duplicate: Option<Duplicate>,
    /// Its bootstrap addresses whose last dial failed.
    pub failed_dials: Vec<FailedDial>,
    /// What the writer of a backup has last reported to it.
    pub backup: Option<Box<WriterReport>>,
    /// `None` until the peer has checked for problems.
    pub problems: Option<PeerProblems>,
}

impl ObservedPeer {
    pub(crate) fn partner(&self, trust_domain: &str) -> Option<&ObservedPartner> {
        self.partners.iter().find(|partner| partner.trust_domain == trust_domain)
    }

    /// Its version, such as `0.5.0`.
    pub(crate) fn version(&self) -> &str {
        self.software.trim_start_matches("sorcha-peer/")
    }
}

/// An answer of `Operate.Drain`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedDrain {
    pub since_unix_ms: i64,
    /// The peer leaves for good. Otherwise it is drained before it is restarted.
    pub is_leaving: bool,
    /// Other peers hold all its transactions.
    pub is_drained: bool,
    /// Why the drain is stuck; empty while it makes progress.
    pub reason: String,
}

/// The volume of one peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObservedClaim {
    /// `state-<peer>`.
    pub name: String,
    pub pool: String,
    pub ordinal: u32,
    /// `spec.resources.requests.storage`.
    pub requested: String,
    /// `status.capacity.storage`; none until it is bound.
    pub capacity: Option<String>,
    pub class: Option<String>,
    pub volume: Option<String>,
    /// The nodes that can mount its volume; none if that is unknown.
    pub volume_nodes: Option<NodeSelector>,
    /// [`crate::names::ANNOTATION_MOVED`].
    pub moved_for: Option<String>,
    /// It names a volume or a data source, so it may stand for data although it is not bound.
    pub has_source: bool,
    /// The claim is being deleted: the user has chosen to discard its data.
    pub is_terminating: bool,
    /// [`crate::names::ANNOTATION_HANDED_OVER`]: other peers hold all transactions on it.
    pub is_handed_over: bool,
    /// No peer has started on it since it was created or handed over. [`crate::ClaimHistory`] sets this.
    pub is_unused: bool,
    /// [`crate::names::ANNOTATION_UNUSED`].
    pub unused_at_version: Option<String>,
    pub created_unix_ms: i64,
    /// `allowVolumeExpansion` of its class; none if unknown.
    pub can_grow: Option<bool>,
    /// Why it is not bound, or does not grow.
    pub trouble: Option<FailureReason>,
}

impl ObservedClaim {
    /// Whether it may hold transactions that no other peer holds.
    pub(crate) fn may_hold_unique_data(&self) -> bool {
        self.capacity.is_some() && !self.is_terminating && !self.is_handed_over
    }

    /// Whether this pod is the first that had the claim.
    pub(crate) fn was_created_with(&self, pod: &ObservedPod) -> bool {
        self.created_unix_ms + CLAIM_BEFORE_POD_MS >= pod.created_unix_ms
    }
}

/// The certificate authority of the network.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ObservedAuthority {
    /// The Secret with the root and its key.
    pub root: RootSecret,
    /// By peer: the certificates in the pools' Secrets.
    pub certificates: BTreeMap<String, ObservedCertificate>,
}

/// The Secret with the root and its key.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum RootSecret {
    /// It does not exist, and is to be created.
    #[default]
    Absent,
    Usable(Box<SigningRoot>),
    /// It exists but cannot sign, for this reason. It is not overwritten.
    Unusable(String),
}

impl RootSecret {
    /// The root, if it can sign.
    pub fn usable(&self) -> Option<&SigningRoot> {
        if let Self::Usable(root) = self { Some(root) } else { None }
    }
}

/// The root that signs certificates now, and the state of its rotation.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SigningRoot {
    /// The roots that peers trust, as PEM: the one that signs, then the next or the previous one during a
    /// rotation.
    pub bundle: String,
    /// Retired roots, as PEM. Peers verify old transactions with them, but not new links.
    pub retired: String,
    /// Roots that were adopted from a backup, as PEM. Peers get them as retired roots. Unlike those, they are
    /// never dropped, and a certificate under them cannot be renewed.
    pub restored: String,
    /// SHA-256 of this root (DER), hex.
    pub root: String,
    /// SHA-256 of the next root (DER), hex; empty unless one is announced.
    pub next_root: String,
    pub not_before_unix_ms: i64,
    pub not_after_unix_ms: i64,
    /// The operator created this root, and rotates it before it expires.
    pub is_own: bool,
    pub change: RootChange,
    /// The last [`crate::names::ANNOTATION_ROTATE`] that led to a rotation.
    pub answered_request: String,
    /// The entries of [`crate::names::ANNOTATION_ROTATE_WITHOUT`] that the latest rotation ignores, separated
    /// by commas.
    pub stale_skips: String,
}

impl SigningRoot {
    /// When less than a third of its life is left. A root that the operator has created is rotated then.
    pub(crate) fn renewal_unix_ms(&self) -> i64 {
        last_third_unix_ms(self.not_before_unix_ms, self.not_after_unix_ms)
    }

    /// The content of the peers' `ca.crt`, with these roots of other organisations (PEM).
    pub fn trusted_with(&self, federated: &str) -> String {
        self.bundle.clone() + federated
    }

    /// The content of the peers' `retired.crt`, with these retired roots of partners (PEM).
    pub fn retired_with(&self, of_partners: &str) -> String {
        let own = self.retired.clone() + &self.restored;
        // The network's own entry among the partners repeats its retired roots, and peers count each copy
        // against their limit.
        let further: String = of_partners
            .split_inclusive("-----END CERTIFICATE-----\n")
            .filter(|root| !own.contains(root))
            .collect();
        own + &further
    }
}

/// State of the rotation of a root.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum RootChange {
    #[default]
    None,
    /// Peers learn to trust the next root, which signs nothing yet.
    NextTrusted,
    /// The next root signs. Peers still trust the previous one.
    PreviousTrusted {
        /// SHA-256 of the previous root (DER), hex.
        root: String,
    },
}
