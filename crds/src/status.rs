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
    /// The generation of the manifest that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Peers of the default pool that exist now; `kubectl scale` and autoscalers compare this with spec.replicas.
    #[schemars(range(min = 0))]
    pub replicas: i32,
    /// Peers of the default pool that are ready: store writable, local API serving, certificate valid.
    #[schemars(range(min = 0))]
    pub ready_replicas: i32,
    /// Peers that exist now, in all pools.
    #[schemars(range(min = 0))]
    pub peers: i32,
    /// Peers that are ready, in all pools.
    #[schemars(range(min = 0))]
    pub peers_ready: i32,
    /// Label selector of the default pool's pods, for autoscalers and `kubectl scale`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub selector: Option<String>,
    /// The pools, the default one first; also one that was removed, until its last peer is gone.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub pools: Vec<PoolStatus>,
    /// Addresses at which peers outside the cluster can join, as `host:port`: that of the network's load balancer, and those of the first
    /// peers of each exposed pool.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(max = 261)))]
    pub addresses: Vec<String>,
    /// The private registers of the manifest, as the peers report them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub registers: Vec<RegisterStatus>,
    /// The partners of the manifest, as the peers report them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub partners: Vec<PartnerStatus>,
    /// Conditions: `Ready`, `Progressing`, `Degraded`, `CertificatesReady`, `Linked`; with private registers `RegistersDeclared`, with
    /// partners `PartnersLinked`, with a gateway or `perPeer` `Exposed`, with a backup `BackedUp` and `Restored`, and with doubtful
    /// values `Warnings`.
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
    /// Name of the pool.
    #[schemars(length(max = 63))]
    pub name: String,
    /// Peers that the manifest asks for.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub wanted: i32,
    /// Peers that exist now.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub replicas: i32,
    /// Peers that are ready.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub ready_replicas: i32,
    /// Peers that were started with the newest template.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub updated_replicas: i32,
    /// Image that new peers of the pool are started with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub image: Option<String>,
}
