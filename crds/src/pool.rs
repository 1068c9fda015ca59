//! The manifest's fields for a pool: a group of peers with the same settings. `spec` itself has the same fields for the default pool.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::quantity::Size;
use crate::ranges::VOLUME_SIZE;
use crate::{default, rule};

/// Labels or annotations in one place at most (a guess: more than people write by hand).
const LABELS_MAX: u32 = 32;

/// A group of equal peers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!(self.name in ['peers', 'trust'])")
    .message("name must not be peers or trust: the default pool and the trust bundle are called so."))]
#[x_kube(validation = Rule::new("!has(self.expose) || has(self.expose.address) || (has(self.expose.perPeer) && self.expose.perPeer)")
    .message("expose needs an address here, or perPeer: the network's own Service is exposed by spec.expose."))]
#[x_kube(validation = Rule::new("!has(self.expose) || !has(self.expose.address) || self.replicas <= (self.expose.type == 'NodePort' ? 10 : 256)")
    .message("replicas is too high for expose.address: at most 256 peers get a Service each, and at most 10 by NodePort."))]
pub struct Pool {
    /// Name of the pool; its peers are called `<network>-<name>-0` and so on. 1 to 11 lower-case letters, digits and
    /// hyphens, a letter first and last; not `peers` or `trust`.
    #[schemars(length(min = 1, max = 11), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z])?$"))]
    pub name: String,
    /// Number of peers. 0 to 10000 peers, in all pools together; default 3.
    #[serde(default = "default::replicas")]
    #[schemars(range(min = 0, max = 10000))]
    pub replicas: i32,
    /// Processor and memory of each peer. Default: requests of 50m processor and 128Mi memory, no limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// The volume on which each peer stores its transactions. Default: 1Gi of the cluster's default class.
    #[serde(default)]
    pub storage: Storage,
    /// On which nodes the peers run. Default: any, spread over nodes and zones where possible.
    #[serde(default)]
    pub placement: Placement,
    /// Additions to the pods, as `spec.podTemplate` has them for the default pool. At most 64 KiB as JSON; default: nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplate>,
    /// How the peers are reached from outside the cluster. Needs an address or perPeer; default: not at all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expose: Option<Expose>,
    /// The open registers that the peers store, by label; the register of test transactions is added. Private registers go by
    /// their members. A change restarts these peers. At most 256 labels; default: all open registers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 128)))]
    pub hold: Option<Vec<String>>,
}

impl Pool {
    /// The number of peers that it asks for. A negative number, which validation refuses, counts as 0.
    pub fn peers(&self) -> u32 {
        self.replicas.try_into().unwrap_or_default()
    }
}

impl Default for Pool {
    fn default() -> Self {
        Self {
            name: String::new(),
            replicas: default::replicas(),
            resources: None,
            storage: Storage::default(),
            placement: Placement::default(),
            pod_template: None,
            expose: None,
            hold: None,
        }
    }
}

/// Processor and memory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "Resources::default")]
#[x_kube(validation = Rule::new("!has(self.requests) || !has(self.limits) || !has(self.requests.cpu) || !has(self.limits.cpu) || quantity(string(self.requests.cpu)).compareTo(quantity(string(self.limits.cpu))) <= 0")
    .message("resources.requests.cpu must not be above resources.limits.cpu."))]
#[x_kube(validation = Rule::new("!has(self.requests) || !has(self.limits) || !has(self.requests.memory) || !has(self.limits.memory) || quantity(string(self.requests.memory)).compareTo(quantity(string(self.limits.memory))) <= 0")
    .message("resources.requests.memory must not be above resources.limits.memory."))]
#[x_kube(validation = Rule::new("!has(self.requests) || !has(self.limits) || !has(self.requests.ephemeral__dash__storage) || !has(self.limits.ephemeral__dash__storage) || quantity(string(self.requests.ephemeral__dash__storage)).compareTo(quantity(string(self.limits.ephemeral__dash__storage))) <= 0")
    .message("resources.requests.ephemeral-storage must not be above resources.limits.ephemeral-storage."))]
pub struct Resources {
    /// What the scheduler reserves for each peer. Default: 50m processor and 128Mi memory, or the limit if that is lower.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests: Option<Quantities>,
    /// What each peer may use at most. Default: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limits: Option<Quantities>,
}

/// Amounts of processor, memory and scratch space.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Quantities {
    /// Processor, in cores: `500m` is half of one. Default: see the level above.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu: Option<Size>,
    /// Memory, in bytes, such as `256Mi`. Default: see the level above.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory: Option<Size>,
    /// Scratch space on the node's disk (logs), in bytes. Default: see the level above.
    #[serde(rename = "ephemeral-storage", skip_serializing_if = "Option::is_none")]
    pub ephemeral_storage: Option<Size>,
}

/// The volume of each peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "Storage::default")]
#[x_kube(validation = Rule::new("has(self.className) == has(oldSelf.className) && (!has(self.className) || self.className == oldSelf.className)")
    .message("storage.className cannot be changed: volumes keep the class they were made with. Make a new network instead."))]
pub struct Storage {
    /// Size of each peer's volume, in bytes. 16Mi to 64Ti; default 1Gi. Can grow, not shrink.
    #[x_kube(validation = rule::volume_size(VOLUME_SIZE))]
    #[x_kube(validation = Rule::new("quantity(string(self)).compareTo(quantity(string(oldSelf))) >= 0")
        .message("storage.size can grow but not shrink: the data of the peers would not fit any more."))]
    pub size: Size,
    /// StorageClass of each peer's volume. 1 to 253 characters; default: the cluster's default class. Cannot be
    /// changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub class_name: Option<String>,
    /// Which volumes are kept after their peer is removed. Default: all.
    pub retain: Retain,
}

impl Default for Storage {
    fn default() -> Self {
        Self { size: Size::new("1Gi"), class_name: None, retain: Retain::default() }
    }
}

/// Which volumes are kept after their peer is removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Retain {
    /// Keep the volumes when the network is deleted or the pool is removed. Default true.
    pub on_delete: bool,
    /// Keep the volume of a peer that is scaled down. The peer has handed over what it held, and uses the volume again when the pool grows.
    /// Default true.
    pub on_scale_down: bool,
}

impl Default for Retain {
    fn default() -> Self {
        Self { on_delete: true, on_scale_down: true }
    }
}

/// On which nodes peers run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Placement {
    /// Labels that a node must have. At most 32, values up to 63 characters; default: none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "labels")]
    pub node_selector: BTreeMap<String, String>,
    /// Taints of nodes that the peers tolerate. At most 16; default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub tolerations: Vec<Toleration>,
    /// PriorityClass of the pods. 1 to 253 characters; default: the cluster's default.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub priority_class_name: Option<String>,
    /// How the peers of the pool are spread, so that one failure stops few of them. Default: see each field.
    pub spread: Spread,
}

/// How the peers of a pool are spread.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Spread {
    /// Over nodes: `preferred`, `required` (a peer stays pending where it would make the spread uneven) or `none`; default preferred.
    pub nodes: SpreadRule,
    /// Over zones, with the same values; default preferred.
    pub zones: SpreadRule,
}

/// How strictly peers are spread.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum SpreadRule {
    /// Where possible.
    #[default]
    Preferred,
    /// A peer stays pending until it is possible.
    Required,
    /// Not at all.
    None,
}

/// A taint that peers tolerate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.operator != 'Exists' || !has(self.value) || size(self.value) == 0")
    .message("value has no effect with operator Exists: take it away, or write operator Equal."))]
#[x_kube(validation = Rule::new("has(self.key) || self.operator == 'Exists'")
    .message("key is missing; without one, write operator Exists, which tolerates every taint."))]
#[x_kube(validation = Rule::new("!has(self.tolerationSeconds) || (has(self.effect) && self.effect == 'NoExecute')")
    .message("tolerationSeconds needs effect NoExecute."))]
pub struct Toleration {
    /// Key of the taint. 1 to 253 characters; default: every key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub key: Option<String>,
    /// `Equal` compares the value, `Exists` takes any; default Equal.
    #[serde(default)]
    pub operator: TolerationOperator,
    /// Value of the taint. At most 63 characters; default: empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub value: Option<String>,
    /// Effect of the taint: `NoSchedule`, `PreferNoSchedule` or `NoExecute`; default: every effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effect: Option<TaintEffect>,
    /// How long a peer stays on a node after the taint was added, in seconds. 0 to 31536000; default: for ever.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 31_536_000))]
    pub toleration_seconds: Option<i64>,
}

/// How a toleration compares.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TolerationOperator {
    /// Key and value are equal.
    #[default]
    Equal,
    /// The key exists.
    Exists,
}

/// Effect of the taint: `NoSchedule`, `PreferNoSchedule` or `NoExecute`; default: every effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TaintEffect {
    /// No pod is placed there.
    NoSchedule,
    /// No pod is placed there if possible.
    PreferNoSchedule,
    /// Pods that run there are evicted.
    NoExecute,
}

/// How peers are reached from outside the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "Expose::default")]
#[x_kube(validation = Rule::new("self.type != 'NodePort' || !has(self.address) || self.address.matches(':3[0-2][0-9][0-9][{]ordinal[}]$')")
    .message("address must end in a port such as 3045{ordinal} for type NodePort: node ports lie between 30000 and 32767, and each peer needs its own."))]
#[x_kube(validation = Rule::new("self.type != 'ClusterIP' || !has(self.externalTrafficPolicy)")
    .message("externalTrafficPolicy has no effect for type ClusterIP: take it away, or write another type."))]
#[x_kube(validation = Rule::new("self.type != 'ClusterIP' || has(self.address) || !has(self.annotations)")
    .message("annotations have no effect for type ClusterIP without an address."))]
#[x_kube(validation = Rule::new("self.type == 'LoadBalancer' || !(has(self.loadBalancerClass) || has(self.loadBalancerSourceRanges) || (has(self.perPeer) && self.perPeer))")
    .message("loadBalancerClass, loadBalancerSourceRanges and perPeer need type LoadBalancer."))]
#[x_kube(validation = Rule::new("!has(self.gateway) || self.type == 'ClusterIP'")
    .message("gateway needs type ClusterIP, the default: the gateway has the load balancer."))]
#[x_kube(validation = Rule::new("!has(self.gateway) || (has(self.address) && self.address.matches('[{]ordinal[}].*:[0-9]+$'))")
    .message("gateway needs an address with a name for each peer and one port, such as peer-{ordinal}.ledger.example:443."))]
pub struct Expose {
    /// Type of the Service: `ClusterIP`, `NodePort` or `LoadBalancer`; default ClusterIP. Without an address it is
    /// the network's Service, which leads to any ready peer; with one, each peer gets a Service of its own.
    #[serde(rename = "type")]
    pub service_type: ServiceType,
    /// Annotations of the Services, such as those that configure a load balancer or external-dns. `{ordinal}` in a
    /// value becomes the peer's number. At most 32, values up to 1024 characters; default: none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "annotations")]
    pub annotations: BTreeMap<String, String>,
    /// Address under which each peer is reached from outside, as `host:port` with `{ordinal}` for its number, such as
    /// `peer-{ordinal}.ledger.example:7450`. Every peer gets a Service of its own, on that port, and advertises this
    /// address beside the one in the cluster. DNS names are not created, and routes only with gateway.
    /// Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 11, max = 261),
        regex(
            pattern = r"^([A-Za-z0-9][-A-Za-z0-9.]*\{ordinal\}[-A-Za-z0-9.]*:([1-9][0-9]{0,4}|[1-9][0-9]{0,3}\{ordinal\})|[A-Za-z0-9][-A-Za-z0-9.]*:[1-9][0-9]{0,3}\{ordinal\})$"
        )
    )]
    pub address: Option<String>,
    /// Where a node sends connections that reach it from outside the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<TrafficPolicy>,
    /// Give each peer a load balancer of its own without an address in the manifest: the peer advertises the address that its balancer
    /// is given, with port 7450. Only for type LoadBalancer, at most 256 peers; default false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub per_peer: bool,
    /// The implementation of the load balancers, such as `service.k8s.aws/nlb`. Kubernetes cannot change it in a Service that exists.
    /// Only for type LoadBalancer, at most 317 characters; default: the cluster's.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 317))]
    pub load_balancer_class: Option<String>,
    /// The networks that the load balancers admit, such as `192.0.2.0/24`. Only for type LoadBalancer, at most 64; default: all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 49)))]
    pub load_balancer_source_ranges: Vec<String>,
    /// The Gateway (Gateway API) through which all peers are reached at one address. Each peer gets a TLSRoute for the host of its
    /// address. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gateway: Option<Gateway>,
}

impl Expose {
    /// Whether each peer has a Service of its own. Otherwise the network's Service is exposed.
    pub const fn has_service_per_peer(&self) -> bool {
        self.per_peer || self.address.is_some()
    }
}

/// A Gateway with a listener of protocol TLS in mode Passthrough.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Gateway {
    /// Name of the Gateway. Required; 1 to 253 characters.
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub name: String,
    /// Namespace of the Gateway. 1 to 63 characters; default: that of the network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub namespace: Option<String>,
    /// Name of the listener. 1 to 253 characters; default: every listener that admits the routes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub section_name: Option<String>,
    /// The networks from which the gateway connects to the peers, such as the cluster's pod network. Many callers share such an
    /// address, so peers neither refuse nor ban by it. A change restarts the peers. At most 16; default: all private networks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 49)))]
    pub source_ranges: Vec<String>,
}

/// Where a node sends connections that reach it from outside the cluster. `Cluster`: to ready peers on any node; they see the
/// node's address instead of the client's. `Local`: only to ready peers on the same node; they see the client's address, so
/// that bans and limits by address apply to it. A node without a ready peer then drops the connection. Not for type
/// ClusterIP; default: what the cluster does, Cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TrafficPolicy {
    /// To ready peers on any node.
    Cluster,
    /// Only to ready peers on the same node.
    Local,
}

/// Type of a Service.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ServiceType {
    /// Inside the cluster.
    #[default]
    ClusterIP,
    /// On a port of every node.
    NodePort,
    /// By the cloud's load balancer.
    LoadBalancer,
}

/// Additions to pods: `metadata` and `spec` of a pod, kept as they were written.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct PodTemplate(#[schemars(schema_with = "any_object")] pub serde_json::Value);

fn any_object(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "object", "x-kubernetes-preserve-unknown-fields": true})
}

/// Schema of a map of labels.
pub(crate) fn labels(_: &mut SchemaGenerator) -> Schema {
    text_map(63)
}

/// Schema of a map of annotations.
pub(crate) fn annotations(_: &mut SchemaGenerator) -> Schema {
    text_map(1024)
}

fn text_map(characters_max: u32) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": LABELS_MAX,
        "additionalProperties": {"type": "string", "maxLength": characters_max},
    })
}
