//! The resource `SorchaApplication`, by which a team declares an application in its own namespace. The doc
//! comments follow the rules of `spec.rs`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What the application asks for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, CustomResource, KubeSchema)]
#[kube(
    group = "sorcha.org",
    version = "v1alpha1",
    kind = "SorchaApplication",
    plural = "sorchaapplications",
    shortname = "sapp",
    category = "sorcha",
    namespaced,
    status = "SorchaApplicationStatus",
    derive = "PartialEq",
    doc = "A program in this namespace that uses a SorchaPeerNetwork, within what that network grants to the namespace.",
    printcolumn(
        name = "Network",
        type_ = "string",
        json_path = ".spec.network.name",
        description = "The network that the application uses"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].status"#,
        description = "Whether the application's pods can use the network"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#,
        description = "Why the application is ready or not"
    ),
    printcolumn(
        name = "ConfigMap",
        type_ = "string",
        json_path = ".status.configMap",
        description = "The ConfigMap with the network's address and root certificate"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].message"#,
        description = "What is wrong, and what to do",
        priority = 1
    ),
    validation = Rule::new("size(self.metadata.name) <= 63 && self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name must be 1 to 63 lower-case letters, digits and hyphens: the application's cursors are named after it.")
)]
#[serde(rename_all = "camelCase")]
pub struct SorchaApplicationSpec {
    /// The `SorchaPeerNetwork` that the application uses.
    pub network: NetworkReference,
    /// The ServiceAccount of the application's pods, in this namespace. Each application of a pool needs its
    /// own.
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub service_account_name: String,
    /// The registers that the application may submit to. For a private register, give its full name,
    /// `<trust domain>/<name>`. A `*` in a name matches any text. Limits: at most 64 entries. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 128)))]
    pub write: Vec<String>,
    /// The private registers that the application may submit to, in the same format as `write`. The peer
    /// refuses the submission unless the register is private. Limits: at most 64 entries. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 128)))]
    pub write_private: Vec<String>,
    /// The registers that the application may read, in the same format as `write`. Permission to write does
    /// not include permission to read. Limits: at most 64 entries. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 128)))]
    pub read: Vec<String>,
    /// The maximum rate at which each peer accepts submissions from the application. Limits: 1 to 1000000
    /// submissions per second. Default: the highest rate that the network grants to this namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub submissions_per_second: Option<i32>,
    /// The pool whose peers serve the application and store its cursors. If you move an application to
    /// another pool, it starts without cursors. Default: the default pool, `peers`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 11), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z])?$"))]
    pub pool: Option<String>,
}

/// A `SorchaPeerNetwork`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkReference {
    /// The namespace of the network. Default: the application's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub namespace: Option<String>,
    /// The name of the network.
    #[schemars(length(min = 1, max = 40), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
}

/// The last known state of the application. Only the operator writes it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "SorchaApplicationStatus::default")]
pub struct SorchaApplicationStatus {
    /// The `metadata.generation` that this status describes. It is -1 until the operator has seen the
    /// application.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The name by which the peers know the application. It appears in their metrics, in their error messages
    /// and in the names of the application's cursors.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub application_name: Option<String>,
    /// The ConfigMap in this namespace with the variables `SORCHA_API`, `SORCHA_CA` and `SORCHA_TOKEN_FILE`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub config_map: Option<String>,
    /// The audience that the pods' projected ServiceAccount token must have.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub audience: Option<String>,
    /// The rate at which each peer accepts submissions from the application, if it is limited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub submissions_per_second: Option<i32>,
    /// The condition `Ready`, and `Warnings` if a permission probably does not do what you meant. For the
    /// reasons, see docs/operating/applications.md.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}
