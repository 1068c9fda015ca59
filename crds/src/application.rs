//! The types of `spec.applications` and `spec.exposeApplications`. An application is a program that runs apart from the peers, and calls
//! those of one pool over TLS with a token.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::pool::{ServiceType, annotations};

/// A program that uses the network.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.serviceAccount) != has(self.tokenSecret)")
    .message("give either serviceAccount, for pods of this cluster, or tokenSecret, for other callers."))]
pub struct Application {
    /// Its name in metrics, messages and the names of its cursors. A DNS label of 1 to 63 characters. Under a new name it has no cursors.
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// The ServiceAccount of its pods, which prove it with a projected token. Default: none, and tokenSecret is needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_account: Option<ServiceAccountRef>,
    /// A Secret in the namespace of the network whose key `token` holds the application's token, for callers outside the cluster.
    /// Default: none, and serviceAccount is needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub token_secret: Option<String>,
    /// The registers that it may publish in: labels, or full names of private registers; `*` stands for any text. At most 64; default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 128)))]
    pub write: Vec<String>,
    /// As `write`, but a submission is refused unless its register is private. At most 64; default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 128)))]
    pub write_private: Vec<String>,
    /// The registers that it may read, written like `write`. The right to write does not include it. At most 64; default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 128)))]
    pub read: Vec<String>,
    /// What each peer accepts from it in a second. 1 to 1000000 submissions; default: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub submissions_per_second: Option<i32>,
    /// The pool whose peers serve it and keep its cursors. In another pool it has no cursors. Default: the default pool, `peers`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 11), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z])?$"))]
    pub pool: Option<String>,
}

/// A ServiceAccount.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServiceAccountRef {
    /// Its namespace. Default: that of the network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub namespace: Option<String>,
    /// Its name.
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub name: String,
}

/// How applications outside the cluster reach a pool.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ExposeApplications {
    /// The pool whose Service for applications is meant. Default: the default pool, `peers`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 11), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z])?$"))]
    pub pool: Option<String>,
    /// Type of the Service: `ClusterIP`, `NodePort` or `LoadBalancer`; default ClusterIP.
    #[serde(rename = "type")]
    pub service_type: ServiceType,
    /// Annotations of the Service, such as those that configure a load balancer or external-dns. At most 32, values up to 1024
    /// characters; default: none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "annotations")]
    pub annotations: BTreeMap<String, String>,
    /// DNS names and IP addresses by which callers reach the Service; they are added to the peers' certificate. DNS records are not
    /// created. At most 16; default: only the names in the cluster.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 253)))]
    pub hosts: Vec<String>,
}
