//! The fields of a manifest. Their doc comments become the text of `kubectl explain` and
//! docs/reference/manifest-fields.md. End each comment with `Limits: ….` if needed, and then `Default: ….`
//! unless the field is required.
//!
//! "Setting `links.climbAfter`." marks a field that the operator passes to the peers unchanged.
//! [`crate::crd()`] replaces this description by the one in `sorcha-settings`, and adds the range and the
//! accepted words.
//!
//! CEL rules, which the API server evaluates, check several fields together or compare with the previous
//! manifest. `sorcha-operator-plan` applies the same rules without an API server.

#![allow(clippy::struct_field_names, reason = "in `Limits` each name ends in the bound's direction")]

use std::collections::BTreeMap;

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::application::{Application, ExposeApplications};
use crate::backup::Backup;
use crate::duration::DurationText;
use crate::grant::ApplicationGrant;
use crate::network_policy::NetworkPolicyRules;
use crate::partner::{BOOTSTRAP_ADDRESS, Partner};
use crate::pool::{Expose, Placement, PodTemplate, Pool, Resources, Storage, labels};
use crate::quantity::Size;
use crate::register::Register;
use crate::telemetry::{Log, Monitoring, Traces};
use crate::tls::Tls;
use crate::{SorchaPeerNetworkStatus, default, rule};

/// Longest name of a network in characters. A StatefulSet is named `<network>-<pool>`, and its controller adds a hash of 11 characters
/// in a label of 63 at most: 40 leave 11 for the pool.
pub const NAME_CHARACTERS_MAX: usize = 40;

/// The desired state of the network.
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
    // The last column, so that the others stay where scripts expect them.
    printcolumn(
        name = "Health",
        type_ = "string",
        json_path = ".status.health",
        description = "Whether the network is working or failing"
    ),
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
    /// The id of the network. Peers link only to peers with the same id. The id is part of every peer's identity, so you cannot change it
    /// later. Limits: 1 to 63 lower-case letters, digits and hyphens. Default: the value of `metadata.name`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub network_id: Option<String>,

    /// Setting `site`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$"))]
    pub site: Option<String>,

    /// The number of peers in the default pool, which is named `peers`. When you lower the number, the operator removes the
    /// highest-numbered peers. These peers first copy their transactions to the remaining peers. All pools together can have at most 10000
    /// peers. Limits: 0 to 10000 peers. Default: 3.
    #[schemars(range(min = 0, max = 10000))]
    pub replicas: i32,

    /// The container image of all peers. Upgrading the operator does not change the image of an existing network. To upgrade the peers, set
    /// this field. Default: the operator's default peer image at the time the network was created.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512), regex(pattern = r"^[A-Za-z0-9][A-Za-z0-9._:/@+-]*$"))]
    pub image: Option<String>,

    /// CPU and memory for each peer in the default pool. Default: requests of 50m CPU and 128Mi memory, and no limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,

    /// The volume on which each peer in the default pool stores its transactions. Default: a 1Gi volume of the cluster's default
    /// StorageClass.
    pub storage: Storage,

    /// Controls which nodes the peers in the default pool run on. Default: any node, with peers spread across nodes and zones where
    /// possible.
    pub placement: Placement,

    /// Additions to the pods of the default pool, such as labels, annotations, containers, volumes and image pull secrets. Write them as
    /// the `metadata` and `spec` of a pod. For the pod fields that you cannot set, see docs/reference/manifest.md. Limits: at most 64 KiB
    /// when encoded as JSON. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplate>,

    /// Makes the peers in the default pool reachable for peers outside the cluster. Default: the peers are reachable only inside the
    /// cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expose: Option<Expose>,

    /// The open registers that the peers in the default pool store. The operator always adds `sorcha.test`, the register for test
    /// transactions. This field does not affect private registers. Changing it restarts the peers in the pool. Limits: at most 256 entries.
    /// Default: all open registers.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 128)))]
    pub hold: Option<Vec<String>>,

    /// Open registers that the peers always accept submissions to. You must list an open register that has the short name of a private
    /// register, or whose name has the form `<trust domain>/<name>`. If you set `onlyListedRegisters`, list every open register that
    /// applications submit to. Changing this field restarts all peers. Limits: at most 256 entries. Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 128)))]
    pub open_registers: Vec<String>,

    /// If true, applications can submit only to private registers and to the registers in `openRegisters`.
    /// Changing this field restarts all peers. Default: false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub only_listed_registers: bool,

    /// Additional pools. A pool is a group of peers with the same settings. For example, add a pool for peers with larger volumes, or for
    /// peers in another zone. When you remove a pool, its peers first copy their transactions to the remaining peers. Limits: at most 7
    /// entries. Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 7))] // what an API server lets the rules of a pool cost
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub pools: Vec<Pool>,

    /// The private registers. Only the members of a private register can store and read it. Adding the first private register restarts the
    /// peers. Later changes apply within seconds, without a restart. If you remove a register from this list, all its members lose their
    /// roles. They keep the transactions that they already have. Limits: at most 256 entries. Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub registers: Vec<Register>,

    /// The applications that connect to the peers over TLS from other pods or machines. Each entry gives an application its identity and
    /// permissions. Adding the first application to a pool restarts the peers in that pool. Later changes apply within seconds, without a
    /// restart. Limits: at most 128 entries. Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub applications: Vec<Application>,

    /// Lets teams declare their own applications, as `SorchaApplication` objects in their namespaces. Each entry says what some
    /// namespaces may ask for. The first grant of a pool without applications restarts the peers in that pool. Later changes apply within
    /// seconds, and lock out the applications that no longer fit. See docs/operating/applications.md. Limits: at most 128 entries.
    /// Default: no namespace may declare an application.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    pub application_grants: Vec<ApplicationGrant>,

    /// Makes the peers in one pool reachable for applications outside the cluster. Default: only applications inside the cluster can
    /// connect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expose_applications: Option<ExposeApplications>,

    /// The other organisations or regions whose peers belong to this network. To get a partner's entry, run `kubectl sorcha partner show`
    /// in the partner's cluster. The list may include an entry for your own trust domain, so that all partners can use the same list. The
    /// operator reads only `retiredRoots` from your own entry. Changing this field does not restart any peer. Limits: at most 32 entries.
    /// Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["trustDomain".into()]))]
    pub partners: Vec<Partner>,

    /// Peers outside this manifest that your peers contact in order to join the network. Default: none.
    pub bootstrap: Bootstrap,

    /// Controls how peers find each other and detect failures. Default: values that suit networks of 3 to 10000 peers.
    pub discovery: Discovery,

    /// Controls how long peers keep transactions. A peer never deletes a transaction for which it may have the only copy. Default: peers
    /// keep all transactions, and refuse new ones when their volume is full.
    pub retention: Retention,

    /// Continuously backs up one peer to an S3 bucket or a volume. You can also restore a network from that backup. Changing this field
    /// does not restart any peer. Default: no backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<Backup>,

    /// Compression, transports and bandwidth limits for the connections (links) between peers. Default: the defaults of its fields.
    pub links: Links,

    /// The HTTP proxy through which peers connect to other peers. Default: no proxy, unless the variable `HTTPS_PROXY` is set in the peer's
    /// container, for example through `spec.podTemplate`.
    pub proxy: Proxy,

    /// Settings that help external peers to connect from behind a NAT. Default: the defaults of its fields.
    pub nat: Nat,

    /// Limits on the submissions, links and cache of each peer. Default: the defaults of its fields.
    pub limits: Limits,

    /// The peers and IP addresses that may not connect to your peers. An entry is a peer name, a peer's SPIFFE URI, an IP address, or a
    /// CIDR range such as `10.0.0.0/8`. For a partner's peer, use the SPIFFE URI. A ban applies within seconds, without a restart.
    /// Transactions of a banned peer can still arrive through other peers. To refuse those too, use `spec.revoked`. Limits: at most 256
    /// entries. Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 256),
        inner(length(min = 1, max = 600), regex(pattern = r"^[a-z0-9A-F:][-a-z0-9A-F._:/]*$"))
    )]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub bans: Vec<String>,

    /// Peers whose certificates are revoked, for example because a key was stolen. Within seconds, the other peers close their links to a
    /// revoked peer. They also stop accepting transactions that were signed with a revoked certificate. Limits: at most 256 entries.
    /// Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["peer".into()]))]
    pub revoked: Vec<RevokedPeer>,

    /// Settings for the network's certificate authority (CA) and the peers' certificates. Default: the defaults of its fields.
    pub tls: Tls,

    /// The level and format of the peers' logs. Default: level `info`, in text format.
    pub log: Log,

    /// Timeouts for stopping and removing peers. Default: the defaults of its fields.
    pub shutdown: Shutdown,

    /// Labels for every object of the network, including pods, volume claims and Secrets. A change restarts the peers one at a time.
    /// Limits: at most 32 entries. Default: none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "labels")]
    pub common_labels: BTreeMap<String, String>,

    /// Annotations for the same objects as `commonLabels`. A change restarts the peers one at a time. Limits: at most 32 entries.
    /// Default: none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "crate::pool::annotations")]
    pub common_annotations: BTreeMap<String, String>,

    /// Controls how Prometheus scrapes the peers. Default: the operator creates a PodMonitor if the Prometheus Operator is installed.
    pub monitoring: Monitoring,

    /// Sends traces of transactions to an OpenTelemetry collector. Default: no tracing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traces: Option<Traces>,

    /// Controls which clients can connect to the peers' pods. Other peers always need a trusted certificate as well. Default: the peer port
    /// (7450) is open to all addresses, and the metrics port (7452) is open to all pods in the cluster.
    pub network_policy: NetworkPolicyRules,

    /// If true, the operator stops applying changes, and does not replace or remove any peer. It still renews certificates and updates the
    /// status. Default: false.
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
            application_grants: Vec::new(),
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
            common_labels: BTreeMap::new(),
            common_annotations: BTreeMap::new(),
            monitoring: Monitoring::default(),
            traces: None,
            network_policy: NetworkPolicyRules::default(),
            paused: false,
        }
    }
}

/// Peers of other installations to contact first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "Bootstrap::default")]
pub struct Bootstrap {
    /// The addresses of the peers to contact, as `host:port`. The host is a DNS name, an IPv4 address, or an IPv6 address in brackets. You
    /// can also give the name of a DNS SRV record, such as `_sorcha._tcp.example.org`. Names are resolved again for every connection
    /// attempt. Limits: at most 64 entries. Default: none.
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
    "spec.discovery.forgetAfter must be at least twice spec.discovery.heartbeatInterval, or peers are forgotten before they can answer a heartbeat."))]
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
    /// Setting `retention.privateAge`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub private_age: Option<DurationText>,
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
    /// The URL of the proxy, as `http://host:port`. The value `environment` uses the variables `HTTPS_PROXY` and `NO_PROXY` instead. The
    /// value `none` turns the proxy off, even if these variables are set. Default: environment.
    #[schemars(
        length(min = 4, max = 300),
        regex(
            pattern = r"^(environment|none|http://(\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?)(:[0-9]{1,5})?/?)$"
        )
    )]
    pub url: String,
    /// Hosts that peers connect to without the proxy. `example.org` matches that domain and its subdomains, and `.example.org` matches only
    /// the subdomains. You can also list IP addresses and CIDR ranges, and add a port to any entry. When you configure `spec.proxy`, the
    /// operator adds `.svc` and `.cluster.local` to this list, so that connections to these cluster names bypass the proxy. Limits: at most
    /// 64 entries. Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(length(min = 1, max = 261), regex(pattern = r"^[-*A-Za-z0-9._:/\[\]]+$"))
    )]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub except: Vec<String>,
    /// The name of a Secret that contains the `username` and `password` for the proxy. The Secret must have the type
    /// `kubernetes.io/basic-auth` and be in the network's namespace. Peers read the credentials again for each connection. Default: none.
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
    /// The name of the peer, such as `quickstart-peers-3`. For a partner's peer, give its SPIFFE URI.
    #[schemars(length(min = 1, max = 600), regex(pattern = r"^[a-z0-9][-a-z0-9._:/]*$"))]
    pub peer: String,
    /// Revokes only the certificates that were issued before this time, given in RFC 3339 format. The operator then issues a new
    /// certificate to the peer. Default: all certificates of the peer are revoked, and the peer does not get a new one.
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
    /// If true, the peers answer STUN requests (RFC 8489), so that peers outside the cluster can learn their own public address. The
    /// Services and the NetworkPolicy then open port 7450 for UDP as well as TCP. Check that your load balancer supports both protocols on
    /// one port. Default: false.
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

/// How peers stop.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Shutdown {
    /// Setting `shutdown.deadline`.
    pub deadline: DurationText,
    /// How long a peer may take to copy its transactions to other peers (drain) when it is being removed or replaced. After this time, the
    /// operator reports a problem in the network's status, but keeps waiting. Limits: 10s to 24h. Default: 10m.
    pub drain_deadline: DurationText,
}

impl Default for Shutdown {
    fn default() -> Self {
        Self { deadline: default::duration("shutdown.deadline"), drain_deadline: DurationText::new("10m") }
    }
}
