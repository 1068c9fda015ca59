//! The manifest's fields for a pool: a group of peers with the same settings. `spec` itself has the same
//! fields for the default pool.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::duration::DurationText;
use crate::quantity::Size;
use crate::ranges::VOLUME_SIZE;
use crate::{default, rule};

/// Labels or annotations in one place at most (a guess: more than people write by hand).
const LABELS_MAX: u32 = 32;

/// A group of peers with the same settings.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!(self.name in ['peers', 'trust'])")
    .message("name must not be peers or trust: these names are reserved for the default pool and the trust bundle."))]
#[x_kube(validation = Rule::new("!has(self.expose) || has(self.expose.address) || (has(self.expose.perPeer) && self.expose.perPeer)")
    .message("expose needs an address here, or perPeer: the network's own Service is exposed by spec.expose."))]
#[x_kube(validation = Rule::new("!has(self.expose) || !has(self.expose.address) || self.replicas <= (self.expose.type == 'NodePort' ? 10 : 256)")
    .message("replicas is too high for expose.address: at most 256 peers get a Service each, and at most 10 by NodePort."))]
pub struct Pool {
    /// The name of the pool. Its peers are named `<network>-<pool>-0`, `<network>-<pool>-1` and so on. The names `peers` and `trust` are
    /// reserved. Limits: 1 to 11 lower-case letters, digits and hyphens, beginning and ending with a letter.
    #[schemars(length(min = 1, max = 11), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z])?$"))]
    pub name: String,
    /// The number of peers in this pool. All pools together can have at most 10000 peers. Limits: 0 to 10000 peers. Default: 3.
    #[serde(default = "default::replicas")]
    #[schemars(range(min = 0, max = 10000))]
    pub replicas: i32,
    /// CPU and memory for each peer in this pool. Default: requests of 50m CPU and 128Mi memory, and no limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// The volume on which each peer in this pool stores its transactions. Default: a 1Gi volume of the cluster's default StorageClass.
    #[serde(default)]
    pub storage: Storage,
    /// Controls which nodes the peers in this pool run on. Default: any node, with peers spread across nodes and zones where possible.
    #[serde(default)]
    pub placement: Placement,
    /// Additions to the pods of this pool, in the same format as `spec.podTemplate`. Limits: at most 64 KiB when encoded as JSON. Default:
    /// none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplate>,
    /// Makes the peers in this pool reachable for peers outside the cluster. You must set `address` or `perPeer`. Default: the peers are
    /// reachable only inside the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expose: Option<Expose>,
    /// The open registers that the peers in this pool store. `*` means all open registers. The operator always adds `sorcha.test`, the
    /// register for test transactions. This field does not affect private registers. Changing it restarts the peers in the pool. Limits: at
    /// most 256 entries. Default: all open registers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 128)))]
    pub hold: Option<Vec<String>>,
    /// Controls how long the peers in this pool keep transactions. Changing it restarts the peers in the pool. Default: as in
    /// `spec.retention`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<PoolRetention>,
}

/// The retention settings that a pool can override.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PoolRetention {
    /// The age at which the peers in this pool delete a transaction of a private register, once a member that keeps the whole register
    /// has stored it. Limits: 1m to 87600h. Default: `spec.retention.privateAge`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub private_age: Option<DurationText>,
}

impl Pool {
    /// The pool's own `retention.privateAge`, which overrides that of the network.
    pub fn private_age(&self) -> Option<&DurationText> {
        self.retention.as_ref()?.private_age.as_ref()
    }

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
            retention: None,
        }
    }
}

/// The resource requests and limits of a container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "Resources::default")]
#[x_kube(validation = Rule::new("!has(self.requests) || !has(self.limits) || !has(self.requests.cpu) || !has(self.limits.cpu) || quantity(string(self.requests.cpu)).compareTo(quantity(string(self.limits.cpu))) <= 0")
    .message("resources.requests.cpu must not be above resources.limits.cpu."))]
#[x_kube(validation = Rule::new("!has(self.requests) || !has(self.limits) || !has(self.requests.memory) || !has(self.limits.memory) || quantity(string(self.requests.memory)).compareTo(quantity(string(self.limits.memory))) <= 0")
    .message("resources.requests.memory must not be above resources.limits.memory."))]
#[x_kube(validation = Rule::new("!has(self.requests) || !has(self.limits) || !has(self.requests.ephemeral__dash__storage) || !has(self.limits.ephemeral__dash__storage) || quantity(string(self.requests.ephemeral__dash__storage)).compareTo(quantity(string(self.limits.ephemeral__dash__storage))) <= 0")
    .message("resources.requests.ephemeral-storage must not be above resources.limits.ephemeral-storage."))]
pub struct Resources {
    /// The resources that Kubernetes reserves for the container. A request must not exceed its limit. If you set a limit below the default
    /// request, the operator lowers the request to match. Default: 50m CPU and 128Mi memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests: Option<Quantities>,
    /// The maximum resources that the container may use. Default: no limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limits: Option<Quantities>,
}

/// Amounts of processor, memory and scratch space.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Quantities {
    /// CPU, in cores. For example, `500m` is half a core. Default: 50m in `requests`, and none in `limits`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu: Option<Size>,
    /// Memory, in bytes. Default: 128Mi in `requests`, and none in `limits`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory: Option<Size>,
    /// Temporary space on the node's disk, in bytes. The container's logs count towards it. Default: none.
    #[serde(rename = "ephemeral-storage", skip_serializing_if = "Option::is_none")]
    pub ephemeral_storage: Option<Size>,
}

/// The volume of each peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "Storage::default")]
pub struct Storage {
    /// The size of each peer's volume, in bytes. Existing volumes grow to a larger size, but never shrink. Limits: 16Mi to 64Ti.
    /// Default: 1Gi.
    #[x_kube(validation = rule::volume_size(VOLUME_SIZE))]
    pub size: Size,
    /// The StorageClass of each peer's volume. Existing volumes keep their class. Default: the cluster's default StorageClass.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub class_name: Option<String>,
    /// Controls whether a volume is kept after its peer is removed. Default: all volumes are kept.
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
    /// If true, the volumes are kept when you delete the network or remove the pool. Default: true.
    pub on_delete: bool,
    /// If true, the volumes of removed peers are kept when you scale the pool down. The peers reuse these volumes when you scale up again.
    /// With either value, a peer copies its transactions to the remaining peers before it is removed. Default: true.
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
    /// The labels that a node must have to run these peers. Limits: at most 32 entries. Default: none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "labels")]
    pub node_selector: BTreeMap<String, String>,
    /// The node taints that the peers tolerate, in the same format as in a pod. Limits: at most 16 entries. Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub tolerations: Vec<Toleration>,
    /// The PriorityClass of the peers' pods. Default: the cluster's default priority.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub priority_class_name: Option<String>,
    /// Spreads the peers of the pool across nodes and zones, so that a single failure affects few peers. Default: peers are spread where
    /// possible.
    pub spread: Spread,
}

/// How the peers of a pool are spread.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Spread {
    /// How strictly peers are spread across nodes. `preferred` spreads them where possible. `required` leaves a pod pending if scheduling
    /// it would make the spread uneven. `none` turns spreading off. Default: preferred.
    pub nodes: SpreadRule,
    /// How strictly peers are spread across zones. The values have the same meaning as for `nodes`. Default: preferred.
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
    .message("value has no effect with operator Exists: remove it, or write operator Equal."))]
#[x_kube(validation = Rule::new("has(self.key) || self.operator == 'Exists'")
    .message("key is missing; without one, write operator Exists, which tolerates every taint."))]
#[x_kube(validation = Rule::new("!has(self.tolerationSeconds) || (has(self.effect) && self.effect == 'NoExecute')")
    .message("tolerationSeconds needs effect NoExecute."))]
pub struct Toleration {
    /// The key of the taint. If you omit the key, set `operator` to `Exists`. Default: all keys match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub key: Option<String>,
    /// How the taint is matched. `Equal` matches a taint with the given `value`, and `Exists` matches a taint with any value. Default:
    /// Equal.
    #[serde(default)]
    pub operator: TolerationOperator,
    /// The value of the taint. Default: the empty string.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub value: Option<String>,
    /// The effect of the taint. Default: all effects match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effect: Option<TaintEffect>,
    /// How long a peer may stay on a node after the taint is added, in seconds. Requires the effect `NoExecute`. Limits: 0 to 31536000.
    /// Default: no time limit.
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

/// The effect of the taint. Default: all effects match.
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
    .message("externalTrafficPolicy has no effect for type ClusterIP: remove it, or write another type."))]
#[x_kube(validation = Rule::new("self.type != 'ClusterIP' || has(self.address) || !has(self.annotations)")
    .message("annotations have no effect for type ClusterIP without an address."))]
#[x_kube(validation = Rule::new("self.type == 'LoadBalancer' || !(has(self.loadBalancerClass) || has(self.loadBalancerSourceRanges) || (has(self.perPeer) && self.perPeer))")
    .message("loadBalancerClass, loadBalancerSourceRanges and perPeer need type LoadBalancer."))]
#[x_kube(validation = Rule::new("!has(self.gateway) || self.type == 'ClusterIP'")
    .message("gateway needs type ClusterIP, the default: the gateway has the load balancer."))]
#[x_kube(validation = Rule::new("!has(self.gateway) || (has(self.address) && self.address.matches('[{]ordinal[}].*:[0-9]+$'))")
    .message("gateway needs an address with a name for each peer and one port, such as peer-{ordinal}.ledger.example:443."))]
pub struct Expose {
    /// The type of the Services. If you set `address` or `perPeer`, each peer gets its own Service of this type. Otherwise the type applies
    /// to the network's shared Service, which forwards to any ready peer. Default: ClusterIP.
    #[serde(rename = "type")]
    pub service_type: ServiceType,
    /// Annotations for the Services, for example to configure a load balancer or external-dns. The operator replaces `{ordinal}` in a value
    /// with the peer's number. Limits: at most 32 entries. Default: none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "annotations")]
    pub annotations: BTreeMap<String, String>,
    /// The external address of each peer, as `host:port`. It must contain `{ordinal}`, which the operator replaces with the peer's number.
    /// You must create the DNS records yourself. Each peer advertises both its external address and its address inside the cluster. The
    /// operator creates one Service per peer on the given port, for a pool of up to 256 peers. With the type `NodePort`, `{ordinal}` must
    /// be the last digit of the port, so the pool can have only 10 peers. Default: none.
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
    /// If true, each peer gets its own load balancer, and advertises the load balancer's address with port 7450. You then do not need to
    /// set `address`. Requires the type `LoadBalancer` and a pool of at most 256 peers. Default: false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub per_peer: bool,
    /// The load balancer implementation to use, such as `service.k8s.aws/nlb`. Kubernetes does not allow you to change it on an existing
    /// Service. Requires the type `LoadBalancer`. Default: the cluster's default implementation.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 317))]
    pub load_balancer_class: Option<String>,
    /// The CIDR ranges from which the load balancers accept connections. Requires the type `LoadBalancer`. Limits: at most 64 entries.
    /// Default: all addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 49)))]
    pub load_balancer_source_ranges: Vec<String>,
    /// Exposes all peers of the pool through one Gateway of the Kubernetes Gateway API. The operator creates a TLSRoute for each peer.
    /// Requires the type `ClusterIP`, and an `address` with `{ordinal}` in the host name. Default: none.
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
    /// The name of the Gateway.
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub name: String,
    /// The namespace of the Gateway. Default: the network's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub namespace: Option<String>,
    /// The name of the Gateway's listener to use. Default: every listener that allows the routes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub section_name: Option<String>,
    /// The CIDR ranges from which the Gateway connects to the peers, such as the cluster's pod network. Many clients share the Gateway's
    /// addresses, so bans by IP address do not apply to these ranges. Connections above the per-address limits are queued instead of
    /// refused. Changing this field restarts the peers. Limits: at most 16 entries. Default: all private IP ranges.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 49)))]
    pub source_ranges: Vec<String>,
}

/// Controls how a node routes connections from outside the cluster. With `Cluster`, a connection can go to a peer on any node, and the peer
/// sees the node's address. With `Local`, a node forwards connections only to its own peers, and drops the connections if it has no ready
/// peer. `Local` preserves the client's IP address, which peers need in order to ban or limit individual addresses. Requires the type
/// `NodePort` or `LoadBalancer`. Default: Cluster.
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
