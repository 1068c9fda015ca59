//! The fields of a manifest. Each description has the unit and the default.
//!
//! "Setting `links.climbAfter`." marks a field that the operator passes to the peers unchanged. [`crate::crd()`] replaces this
//! description by the one in `sorcha-settings`, and adds the range and the accepted words.
//!
//! CEL rules, which the API server evaluates, check several fields together or compare with the previous manifest.
//! `sorcha-operator-plan` applies the same rules without an API server.

#![allow(clippy::struct_field_names, reason = "in `Limits` each name ends in the bound's direction")]

use std::collections::BTreeMap;

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::application::{Application, ExposeApplications};
use crate::backup::Backup;
use crate::duration::DurationText;
use crate::partner::{BOOTSTRAP_ADDRESS, Partner};
use crate::pool::{Expose, Placement, PodTemplate, Pool, Resources, Storage, labels};
use crate::quantity::Size;
use crate::register::Register;
use crate::tls::Tls;
use crate::{SorchaPeerNetworkStatus, default, rule};

/// Longest name of a network in characters. A StatefulSet is named `<network>-<pool>`, and its controller adds a hash of 11 characters
/// in a label of 63 at most: 40 leave 11 for the pool.
pub const NAME_CHARACTERS_MAX: usize = 40;

/// What the network should be.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, CustomResource, KubeSchema)]
#[kube(
    group = "sorcha.org",
    version = "v1alpha1",
    kind = "SorchaPeerNetwork",
    plural = "sorchapeernetworks",
    shortname = "spn",
    category = "sorcha",
    namespaced,
    status = "SorchaPeerNetworkStatus",
    derive = "PartialEq",
    doc = "A network of Sorcha peers: processes that pass transactions to one another without a central server.",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].status"#,
        description = "Whether the network does what the manifest asks for"
    ),
    printcolumn(
        name = "Peers",
        type_ = "integer",
        json_path = ".status.peers",
        description = "Peers that exist, in all pools"
    ),
    printcolumn(
        name = "Up",
        type_ = "integer",
        json_path = ".status.peersReady",
        description = "Peers that are ready, in all pools"
    ),
    printcolumn(
        name = "Linked",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Linked")].status"#,
        description = "Whether the peers reach one another"
    ),
    printcolumn(
        name = "Network",
        type_ = "string",
        json_path = ".spec.networkId",
        description = "Network id, where it is not the manifest's name",
        priority = 1
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("size(self.metadata.name) <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name must be 1 to 40 lower-case letters, digits and hyphens, begin with a letter and not end with a hyphen: pods and Services are named after it.")
)]
#[serde(rename_all = "camelCase", default = "SorchaPeerNetworkSpec::default")]
#[x_kube(validation = Rule::new("has(self.networkId) == has(oldSelf.networkId) && (!has(self.networkId) || self.networkId == oldSelf.networkId)")
    .message("spec.networkId cannot be changed: it is part of every peer's identity. Make a new network instead."))]
#[x_kube(validation = Rule::new("self.replicas + (has(self.pools) ? self.pools.map(pool, pool.replicas).sum() : 0) <= 10000")
    .message("spec.replicas and the replicas of spec.pools must not be above 10000 together."))]
#[x_kube(validation = Rule::new("!has(self.expose) || !has(self.expose.address) || self.replicas <= (self.expose.type == 'NodePort' ? 10 : 256)")
    .message("spec.replicas is too high for spec.expose.address: at most 256 peers get a Service each, and at most 10 by NodePort."))]
pub struct SorchaPeerNetworkSpec {
    /// Network id: peers link only to peers with the same id, and it is part of every peer's identity. A DNS label of 1 to 63
    /// characters; default: the manifest's name. Cannot be changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub network_id: Option<String>,

    /// Setting `site`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$"))]
    pub site: Option<String>,

    /// Number of peers in the default pool, which is called `peers`. 0 to 10000 peers, in all pools together; default 3. When it is
    /// lowered, the last peers hand over what they hold before they are removed.
    #[schemars(range(min = 0, max = 10000))]
    pub replicas: i32,

    /// Container image of all peers. Default: the image of the operator version that first deployed the network; an upgrade of the
    /// operator alone changes no peer.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512), regex(pattern = r"^[A-Za-z0-9][A-Za-z0-9._:/@+-]*$"))]
    pub image: Option<String>,

    /// Processor and memory of each peer of the default pool. Default: requests of 50m processor and 128Mi memory, no limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,

    /// The volume on which each peer of the default pool stores its transactions. Default: 1Gi of the cluster's default class.
    pub storage: Storage,

    /// On which nodes the peers of the default pool run. Default: any, spread over nodes and zones where possible.
    pub placement: Placement,

    /// Additions to the pods of the default pool, as `metadata` and `spec` of a pod: labels, annotations, containers, init containers,
    /// volumes, pull secrets. docs/reference/manifest.md lists what is refused. At most 64 KiB as JSON; default: nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplate>,

    /// How peers of the default pool are reached from outside the cluster. Default: not at all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expose: Option<Expose>,

    /// The open registers that the peers of the default pool store, by label; the register of test transactions is added. Private registers go by
    /// their members. A change restarts these peers. At most 256 labels; default: all open registers.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 128)))]
    pub hold: Option<Vec<String>>,

    /// Labels that stay open registers although they look like the name of a private one, `<trust domain>/<name>`. A change restarts all
    /// peers. At most 256 labels; default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 128)))]
    pub open_registers: Vec<String>,

    /// Accept submissions only to private registers and to the labels in `openRegisters`. Peers before 0.2.0 ignore it. A change restarts all
    /// peers. Default false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub only_listed_registers: bool,

    /// More groups of peers in the same network, each with equal peers, such as larger ones or ones in another zone. At most 7 beside
    /// the default one; default: none. The peers of a removed pool hand over what they hold first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 7))] // what an API server lets the rules of a pool cost
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub pools: Vec<Pool>,

    /// Private registers, which only their members hold and read. A change applies within seconds; only the first register restarts the
    /// peers. A register that is removed here loses all members, which keep what they have. At most 256; default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub registers: Vec<Register>,

    /// Programs that run apart from the peers and call them over TLS, each with its identity and rights. A change applies within seconds;
    /// only the first application of a pool restarts its peers. At most 128; default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub applications: Vec<Application>,

    /// How applications outside the cluster reach the peers of one pool. Default: not at all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expose_applications: Option<ExposeApplications>,

    /// The other installations of this network, in other regions or organisations; `kubectl sorcha partner show` prints an entry. The entry
    /// with this network's own trust domain adds only its retired roots, so all may use one list. A change restarts no peer. At most 32; default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["trustDomain".into()]))]
    pub partners: Vec<Partner>,

    /// Peers of other installations to contact first. Default: the network's own peers only.
    pub bootstrap: Bootstrap,

    /// How peers find one another and notice failures. Default: suits networks of 3 to 10000 peers.
    pub discovery: Discovery,

    /// How long peers keep transactions. A transaction that no other peer is known to hold always stays. Default: for ever; a full
    /// volume refuses new ones.
    pub retention: Retention,

    /// A continuous backup of one peer to a bucket or a volume, and a restore from there. A change restarts no peer. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<Backup>,

    /// Links between peers. Default: see each field.
    pub links: Links,

    /// The HTTP proxy through which peers dial others. Default: HTTPS_PROXY and NO_PROXY in the environment of the peers
    /// (spec.podTemplate), which are not set in most clusters.
    pub proxy: Proxy,

    /// Help for peers behind NATs. Default: see each field.
    pub nat: Nat,

    /// Limits of each peer. Default: see each field.
    pub limits: Limits,

    /// Peers and networks from which every peer refuses connections, within seconds and without a restart: `peer-3`, the SPIFFE URI
    /// of a peer of another network, `192.0.2.7`, `10.0.0.0/8`. Transactions of a banned peer still arrive through other peers. At most
    /// 256, each once; default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 256),
        inner(length(min = 1, max = 600), regex(pattern = r"^[a-z0-9A-F:][-a-z0-9A-F._:/]*$"))
    )]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub bans: Vec<String>,

    /// Peers whose certificates are revoked, for links and for the transactions that they have signed, such as after a key was stolen.
    /// Their links end within seconds. At most 256; default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["peer".into()]))]
    pub revoked: Vec<RevokedPeer>,

    /// Certificates of the peers. Default: see each field.
    pub tls: Tls,

    /// Logs of the peers. Default: level info, as text.
    pub log: Log,

    /// How peers stop. Default: see each field.
    pub shutdown: Shutdown,

    /// How Prometheus finds the peers. Default: by a PodMonitor, where the cluster has that kind.
    pub monitoring: Monitoring,

    /// Traces of transactions, sent to an OpenTelemetry collector. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traces: Option<Traces>,

    /// Who may connect to the peers' pods. Default: every address on the TLS port, which asks for a certificate; pods of the cluster on
    /// the port with metrics.
    pub network_policy: NetworkPolicyRules,

    /// While this is true, the operator applies, replaces and drains nothing. It still renews certificates and reports the status.
    /// Default false.
    pub paused: bool,
}

impl Default for SorchaPeerNetworkSpec {
    fn default() -> Self {
        Self {
            network_id: None,
            site: None,
            replicas: default::replicas(),
            image: None,
            resources: None,
            storage: Storage::default(),
            placement: Placement::default(),
            pod_template: None,
            expose: None,
            hold: None,
            open_registers: Vec::new(),
            only_listed_registers: false,
            pools: Vec::new(),
            registers: Vec::new(),
            applications: Vec::new(),
            expose_applications: None,
            partners: Vec::new(),
            bootstrap: Bootstrap::default(),
            discovery: Discovery::default(),
            retention: Retention::default(),
            backup: None,
            links: Links::default(),
            proxy: Proxy::default(),
            nat: Nat::default(),
            limits: Limits::default(),
            bans: Vec::new(),
            revoked: Vec::new(),
            tls: Tls::default(),
            log: Log::default(),
            shutdown: Shutdown::default(),
            monitoring: Monitoring::default(),
            traces: None,
            network_policy: NetworkPolicyRules::default(),
            paused: false,
        }
    }
}

/// Traces of transactions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Traces {
    /// Setting `traces.collector`.
    #[schemars(
        length(min = 8, max = 300),
        regex(
            pattern = r"^http://(\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?)(:[0-9]{1,5})?/?$"
        )
    )]
    pub collector: String,
    /// Setting `traces.oneIn`.
    #[serde(default = "default::one_in")]
    pub one_in: i32,
}

/// Peers of other installations to contact first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "Bootstrap::default")]
pub struct Bootstrap {
    /// Peers outside this manifest, as `host:port` with a DNS name, an IPv4 address or an IPv6 address in brackets; or as the name of
    /// a service such as `_sorcha._tcp.example.org`, whose SRV records give host and port. Names are resolved again at every attempt.
    /// At most 64, each once; default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(
            length(min = 3, max = 261),
            regex(
                pattern = BOOTSTRAP_ADDRESS
            )
        )
    )]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub addresses: Vec<String>,
}

/// How peers find one another and notice failures.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "Discovery::default")]
#[x_kube(validation = rule::at_least_twice("forgetAfter", "heartbeatInterval",
    "spec.discovery.forgetAfter must be at least twice spec.discovery.heartbeatInterval, or peers are forgotten before anybody has asked whether they live."))]
pub struct Discovery {
    /// Setting `discovery.refreshInterval`.
    pub refresh_interval: DurationText,
    /// Setting `discovery.heartbeatInterval`.
    pub heartbeat_interval: DurationText,
    /// Setting `discovery.forgetAfter`.
    pub forget_after: DurationText,
}

impl Default for Discovery {
    fn default() -> Self {
        Self {
            refresh_interval: default::duration("discovery.refreshInterval"),
            heartbeat_interval: default::duration("discovery.heartbeatInterval"),
            forget_after: default::duration("discovery.forgetAfter"),
        }
    }
}

/// How long peers keep transactions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Retention {
    /// Setting `retention.age`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub age: Option<DurationText>,
    /// Setting `retention.bytes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<Size>,
    /// Setting `retention.idempotencyKeys`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idempotency_keys: Option<DurationText>,
}

/// Links between peers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "Links::default")]
pub struct Links {
    /// Setting `links.compression`.
    pub compression: String,
    /// Setting `links.climbAfter`.
    pub climb_after: DurationText,
    /// Setting `links.rungs`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub rungs: Vec<String>,
    /// Setting `links.uploadMax`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upload_max: Option<Size>,
    /// Setting `links.downloadMax`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub download_max: Option<Size>,
}

impl Default for Links {
    fn default() -> Self {
        Self {
            compression: default::text("links.compression"),
            climb_after: default::duration("links.climbAfter"),
            rungs: Vec::new(),
            upload_max: None,
            download_max: None,
        }
    }
}

/// An HTTP proxy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "Proxy::default")]
pub struct Proxy {
    /// `http://host:port`; `environment`: the proxy of HTTPS_PROXY, but not for the hosts in NO_PROXY; `none`: peers are dialled
    /// directly, whatever the environment says. Default environment.
    #[schemars(
        length(min = 4, max = 300),
        regex(
            pattern = r"^(environment|none|http://(\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?)(:[0-9]{1,5})?/?)$"
        )
    )]
    pub url: String,
    /// Hosts that are dialled without the proxy: `example.org` (with all names below it), `.example.org` (only the names below it),
    /// `192.0.2.7`, `10.0.0.0/8`, each with or without a port. Where spec.proxy sets any field, the names of the cluster (`.svc`,
    /// `.cluster.local`) are added. At most 64, each once; default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(length(min = 1, max = 261), regex(pattern = r"^[-*A-Za-z0-9._:/\[\]]+$"))
    )]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub except: Vec<String>,
    /// A Secret of the type `kubernetes.io/basic-auth` in the namespace of the network, with `username` and `password` for the proxy.
    /// Read again for each connection. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub credentials_secret: Option<String>,
}

impl Default for Proxy {
    fn default() -> Self {
        Self { url: default::text("proxy.url"), except: Vec::new(), credentials_secret: None }
    }
}

/// A peer whose certificates are revoked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RevokedPeer {
    /// Its name (`quickstart-peers-3`), or the SPIFFE URI of a peer of another network.
    #[schemars(length(min = 1, max = 600), regex(pattern = r"^[a-z0-9][-a-z0-9._:/]*$"))]
    pub peer: String,
    /// Revoke only certificates issued before this time, such as `2026-12-17T10:00:00Z` or `2026-12-17T11:00:00+01:00`; the operator
    /// then issues a new one to the peer. Default: all certificates, and the peer gets no new one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 10, max = 40),
        regex(
            pattern = r"^[0-9]{4}-[0-9]{2}-[0-9]{2}([Tt ][0-9]{2}:[0-9]{2}(:[0-9]{2}(\.[0-9]+)?)?( ?([Zz]|[+-][0-9]{2}:?[0-9]{2}))?)?$"
        )
    )]
    pub issued_before: Option<String>,
}

/// Help for peers behind NATs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Nat {
    /// Answer STUN requests (RFC 8489) of peers outside the cluster, so that they learn their public address. This opens port 7450 for
    /// UDP beside TCP in the Services and in the NetworkPolicy; not every load balancer accepts both. Default false.
    pub answer_stun: bool,
}

/// Limits of each peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Limits {
    /// Setting `limits.bodyBytesMax`.
    pub body_bytes_max: Size,
    /// Setting `limits.submitBytesMax`.
    pub submit_bytes_max: Size,
    /// Setting `state.cacheBytesMax`.
    pub cache_bytes_max: Size,
    /// Setting `limits.linksMax`.
    pub links_max: i32,
    /// Setting `limits.submissionsMax`.
    pub submissions_max: i32,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            body_bytes_max: default::size("limits.bodyBytesMax"),
            submit_bytes_max: default::size("limits.submitBytesMax"),
            cache_bytes_max: default::size("state.cacheBytesMax"),
            links_max: default::number("limits.linksMax"),
            submissions_max: default::number("limits.submissionsMax"),
        }
    }
}

/// Logs of the peers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Log {
    /// Setting `log.level`.
    #[schemars(length(min = 1, max = 256), regex(pattern = r"^[a-z0-9_:,=-]+$"))]
    pub level: String,
    /// Setting `log.format`.
    pub format: String,
}

impl Default for Log {
    fn default() -> Self {
        Self { level: default::text("log.level"), format: default::text("log.format") }
    }
}

/// How peers stop.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Shutdown {
    /// Setting `shutdown.deadline`.
    pub deadline: DurationText,
    /// A peer that is removed or replaced first hands over what it holds. When this takes longer than this time, the status reports it;
    /// the operator still waits. 10s to 24h; default 10m.
    pub drain_deadline: DurationText,
}

impl Default for Shutdown {
    fn default() -> Self {
        Self { deadline: default::duration("shutdown.deadline"), drain_deadline: DurationText::new("10m") }
    }
}

/// How Prometheus finds the peers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Monitoring {
    /// Create a PodMonitor (monitoring.coreos.com/v1), where the cluster has that kind. Default true.
    pub pod_monitor: bool,
    /// How often metrics are scraped. 5s to 1h; default 30s.
    pub interval: DurationText,
    /// Labels of the PodMonitor, by which a Prometheus selects it. At most 32, values up to 63 characters; default: only those of the
    /// network.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "labels")]
    pub labels: BTreeMap<String, String>,
}

impl Default for Monitoring {
    fn default() -> Self {
        Self { pod_monitor: true, interval: DurationText::new("30s"), labels: BTreeMap::new() }
    }
}

/// Who may connect to the peers' pods.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "NetworkPolicyRules::default")]
#[x_kube(validation = Rule::new("self.enabled || !has(self.metricsFrom)")
    .message("spec.networkPolicy.metricsFrom has no effect without spec.networkPolicy.enabled."))]
#[x_kube(validation = Rule::new("self.enabled || !has(self.openPorts)")
    .message("spec.networkPolicy.openPorts has no effect without spec.networkPolicy.enabled."))]
pub struct NetworkPolicyRules {
    /// Create a NetworkPolicy. Default true.
    pub enabled: bool,
    /// Pods that may read metrics and health, port 7452. At most 16 entries; default: all pods of the cluster.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub metrics_from: Vec<PodChoice>,
    /// More TCP ports that the NetworkPolicy opens to every address, such as 15008, on which the ambient mode of Istio delivers traffic to
    /// pods. 1 to 65535; at most 16, each once; default: only those of the peers and of containers in podTemplate.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(range(min = 1, max = 65535)))]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub open_ports: Vec<i32>,
}

impl Default for NetworkPolicyRules {
    fn default() -> Self {
        Self { enabled: true, metrics_from: Vec::new(), open_ports: Vec::new() }
    }
}

/// Pods by their labels.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "PodChoice::default")]
#[x_kube(validation = Rule::new("has(self.namespaceLabels) || has(self.podLabels)")
    .message("namespaceLabels or podLabels must be given, or no pod matches."))]
pub struct PodChoice {
    /// Labels that their namespaces must have. Default: the network's own namespace.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "labels")]
    pub namespace_labels: BTreeMap<String, String>,
    /// Labels that the pods must have. Default: all pods of those namespaces.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "labels")]
    pub pod_labels: BTreeMap<String, String>,
}
