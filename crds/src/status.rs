//! What the operator reports about a network. Only the operator writes it.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::partner::PartnerStatus;
use crate::register::RegisterStatus;

/// The last known state of the network.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "SorchaPeerNetworkStatus::default")]
pub struct SorchaPeerNetworkStatus {
    /// The `metadata.generation` of the manifest that this status describes. It is -1 until the operator has
    /// seen the network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// A digest of the spec that the operator last applied. The operator uses it to notice changes that still
    /// wait, for example while the network is paused.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub applied_digest: Option<String>,
    /// The number of peers that exist in the default pool. `kubectl scale` and autoscalers compare this
    /// number with `spec.replicas`.
    #[schemars(range(min = 0))]
    pub replicas: i32,
    /// The number of ready peers in the default pool. A peer is ready when it can write to its store, serves
    /// its local API and has a valid certificate.
    #[schemars(range(min = 0))]
    pub ready_replicas: i32,
    /// The number of peers that exist in all pools.
    #[schemars(range(min = 0))]
    pub peers: i32,
    /// The number of ready peers in all pools.
    #[schemars(range(min = 0))]
    pub peers_ready: i32,
    /// The label selector for the pods of the default pool. Autoscalers and `kubectl scale` use it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub selector: Option<String>,
    /// The state of each pool, starting with the default pool. A pool that you have removed stays in this
    /// list until its last peer is gone.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub pools: Vec<PoolStatus>,
    /// The addresses at which peers outside the cluster can join the network, as `host:port`. The list
    /// contains the address of the network's load balancer, and the addresses of the first few peers in each
    /// exposed pool.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(max = 261)))]
    pub addresses: Vec<String>,
    /// The state of each private register in `spec.registers`, as reported by the peers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub registers: Vec<RegisterStatus>,
    /// The state of each partner in `spec.partners`, as reported by your peers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub partners: Vec<PartnerStatus>,
    /// `working`, or `failing` if one of the `problems` is an error that is not muted. `unknown` means that
    /// no peer reports its problems, or that some peers have not reported them yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub health: Option<String>,
    /// The problems that need an administrator, as found by the peers and the operator. The list contains the
    /// 32 most urgent problems, and is updated about once per minute.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub problems: Vec<ProblemStatus>,
    /// The Lease of the operator that wrote this status, as `namespace/name`. If the Lease is no longer
    /// renewed, the status is out of date.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 320))]
    pub operator_lease: Option<String>,
    /// The conditions of the network. The main ones are `Ready`, `Progressing`, `Degraded`,
    /// `CertificatesReady` and `Linked`. The conditions `RegistersDeclared`, `PartnersLinked`, `Exposed`,
    /// `BackedUp`, `Restored`, `Stalled` and `Warnings` appear only when they apply. For the meaning of each
    /// condition, see docs/reference/operator.md.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

impl SorchaPeerNetworkStatus {
    /// The condition of this type, such as `Ready`.
    pub fn condition(&self, type_: &str) -> Option<&Condition> {
        self.conditions.iter().find(|condition| condition.type_ == type_)
    }
}

/// The last known state of one pool.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct PoolStatus {
    /// The name of the pool.
    #[schemars(length(max = 63))]
    pub name: String,
    /// The number of peers that the manifest specifies for the pool.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub wanted: i32,
    /// The number of peers that exist in the pool.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub replicas: i32,
    /// The number of ready peers in the pool.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub ready_replicas: i32,
    /// The number of peers in the pool that run the latest pod template.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub updated_replicas: i32,
    /// The container image that new peers in the pool start with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub image: Option<String>,
}

/// Something that needs an administrator.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct ProblemStatus {
    /// The kind of problem, such as `PeerAway`. Each code has a runbook in docs/runbooks.md.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 1024))]
    pub code: String,
    /// `warning` or `error`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 16))]
    pub severity: String,
    /// What the problem is about, such as the name of a peer.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 1024))]
    pub subject: String,
    /// When the problem began, in RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub since: Option<String>,
    /// What is wrong. The operator does not update the message when only a count or an age in it changes.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 1024))]
    pub message: String,
    /// What to do.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 1024))]
    pub next_step: String,
    /// The command for the next step, if there is one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 1024))]
    pub command: String,
    /// `operator`, or the name of a peer that reports the problem.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 1024))]
    pub reported_by: String,
    /// Until when the problem is muted, in RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub muted_until: Option<String>,
}
