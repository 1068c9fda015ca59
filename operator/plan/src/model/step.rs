//! The actions of a plan other than applying objects: deleting pods, calling peers, and writing the Secrets
//! with certificates. The planner produces them and the controller executes them.
//!
//! A step that deletes a pod or recreates a StatefulSet names the object's uid, so that a step planned from
//! an outdated view does no harm.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use crate::model::observed::{ObjectName, ObservedPod};

/// One step. Steps are executed in the plan's order, each at most once per plan. A step that fails ends the
/// reconcile, and the next one plans again.
///
/// The order of a reconcile: the authority's Secret, the pools' Secrets, steps with
/// [`Step::is_before_objects`], the objects, the other steps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Before the objects: delete a StatefulSet and keep its pods (propagation `Orphan`), because an
    /// immutable field has changed. The objects of the same plan create it again.
    RecreateSet {
        set: String,
        /// Its uid, a precondition.
        uid: String,
        /// As a sentence, for the Event.
        why: String,
    },
    /// Before the objects: record on a volume claim whether other peers hold all its transactions
    /// ([`crate::names::ANNOTATION_HANDED_OVER`]).
    MarkClaim {
        claim: String,
        /// False removes the annotation.
        is_handed_over: bool,
    },
    /// Before the objects: read the pod again, and stop the reconcile if its peer has served meanwhile.
    ConfirmUnused {
        pod: String,
        /// Its uid: another pod of that name counts as used. Empty if there was none.
        uid: String,
    },
    /// Before the objects: look for a volume claim that was not observed, and stop the reconcile if it
    /// exists.
    ConfirmGone {
        claim: String,
    },
    /// Before the objects: set or remove [`crate::names::LABEL_PEER_READY`]. If this fails, the reconcile
    /// goes on.
    LabelPod {
        pod: String,
        is_peer_ready: bool,
    },
    /// Set [`crate::names::LABEL_COPY`]. It follows the objects, so that the budget expects every pod that it
    /// counts. If this fails, the reconcile goes on.
    LabelCopy {
        pod: String,
        /// Its uid, a precondition: a later pod of that name may have an empty volume.
        uid: String,
    },
    /// Set or remove [`crate::names::ANNOTATION_MOVED`].
    MarkMoved {
        claim: String,
        free_nodes: Option<String>,
    },
    /// Record on a volume claim that no peer has used it ([`crate::names::ANNOTATION_UNUSED`]).
    MarkUnused {
        claim: String,
        /// The resource version of its StatefulSet. `None` removes the annotation.
        set_version: Option<String>,
    },
    /// Raise the requested size of a volume claim.
    GrowClaim {
        claim: String,
        /// A Quantity.
        size: String,
    },
    /// Tell a peer to reload its files now.
    Reload {
        peer: PeerAddress,
        /// Its new file `denied`, which the kubelet may write a minute later.
        denied: String,
    },
    /// Annotate a pod ([`crate::names::ANNOTATION_APPLICATIONS`]), so that the kubelet writes its directory
    /// for applications now. If this fails the reconcile goes on, because the kubelet does that within a
    /// minute anyway.
    RefreshApplications {
        pod: String,
        digest: String,
    },
    /// Tell a peer to accept no more transactions and to hand over what it holds to peers that stay.
    Drain {
        peer: PeerAddress,
        /// URIs of all peers that leave.
        leaving: Vec<String>,
        /// It leaves for good. Otherwise it is drained before it is restarted.
        leave: bool,
    },
    Resume(PeerAddress),
    /// Delete a pod, so that its StatefulSet creates it again.
    ReplacePod {
        pod: String,
        /// Its uid, a precondition.
        uid: String,
        /// As a sentence, for the Event.
        why: String,
    },
    /// Delete a pod without a StatefulSet, whose peer has left.
    RemovePod {
        pod: String,
        /// Its uid, a precondition.
        uid: String,
        /// As a sentence, for the Event.
        why: String,
    },
    /// Delete an object that the manifest no longer asks for.
    Prune(ObjectName),
}

impl Step {
    /// Whether it is executed before the objects are applied.
    pub fn is_before_objects(&self) -> bool {
        matches!(
            self,
            Self::RecreateSet { .. }
                | Self::MarkClaim { .. }
                | Self::ConfirmUnused { .. }
                | Self::ConfirmGone { .. }
                | Self::LabelPod { .. }
        )
    }
}

/// The address and identity of a peer that is called on its TLS port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerAddress {
    pub pod: String,
    /// Uid of its pod. A new pod of the same name knows nothing of the requests sent to this one.
    pub pod_uid: String,
    pub uri: String,
    pub address: IpAddr,
}

impl PeerAddress {
    /// The peer with this URI in a pod; none while the pod has no address.
    pub fn of(pod: &ObservedPod, uri: String) -> Option<Self> {
        Some(Self { pod: pod.name.clone(), pod_uid: pod.uid.clone(), uri, address: pod.address? })
    }
}

/// What is done to the Secret with the root's key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthorityPlan {
    pub secret: String,
    /// Create it. False if it is missing although its certificates are in use: a new root would split the
    /// network, so a person has to decide.
    pub create: bool,
    /// The manifest owns it. Otherwise it has no owner and stays when the network is deleted.
    pub is_deleted_with_network: bool,
    /// The next step of a rotation. No certificate is issued before the network has been observed again.
    pub rotation: Option<RotationStep>,
}

/// A step of the rotation of a root. Each is one write of the Secret, so that another operator can continue
/// after any of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RotationStep {
    /// Create the next root, so that peers can learn to trust it before it signs.
    Announce {
        /// The value of [`crate::names::ANNOTATION_ROTATE`] to record as answered. If the rotation is due by
        /// age, the value recorded before, which may be empty.
        request: String,
        /// To record as [`crate::observed::SigningRoot::stale_skips`].
        stale_skips: String,
    },
    /// Sign with the next root. The previous one stays trusted.
    Switch,
    /// Stop trusting the previous root, except for what was signed under it.
    Retire,
}

/// The certificates that a pool's Secret must hold.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CertificatePlan {
    /// Name of the Secret; keys `ca.crt`, and for each peer `<peer>.crt` and `<peer>.key`.
    pub secret: String,
    pub pool: String,
    /// All peers whose certificates belong in it: (name, URI). Others are removed.
    pub peers: Vec<(String, String)>,
    /// Peers that get a new certificate now: missing, wrong, revoked, or due for renewal.
    pub issue: Vec<String>,
    /// By peer: the earliest allowed start of a certificate's validity, in milliseconds since the Unix epoch.
    /// Earlier ones are revoked.
    pub valid_from: BTreeMap<String, i64>,
    /// Roots of other organisations that peers trust, as PEM.
    pub federated: String,
    /// Retired roots of partners, as PEM.
    pub retired_partner_roots: String,
}

/// What is written to the Secrets for applications.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ApplicationsPlan {
    /// What is done to the root's Secret; `None` if no pool serves applications.
    pub root: Option<AuthorityPlan>,
    /// The directories that are missing or outdated.
    pub writes: Vec<DirectoryWrite>,
}

/// The new content of a pool's directory. Its failover key stays, and is generated if there is none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirectoryWrite {
    pub pool: String,
    /// `applications.yaml`.
    pub list: String,
    /// `jwks.json`.
    pub cluster_keys: String,
    /// The names of a new server certificate; `None` keeps the present one.
    pub issue_for: Option<BTreeSet<String>>,
}
