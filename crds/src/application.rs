//! The types of `spec.applications` and `spec.exposeApplications`. An application is a program that runs
//! apart from the peers, and calls those of one pool over TLS with a token.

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
    /// The name of the application. It appears in metrics, in error messages and in the names of the application's cursors. If you rename
    /// an application, it starts without cursors. Limits: 1 to 63 lower-case letters, digits and hyphens.
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// The ServiceAccount of the application's pods, for an application in this cluster. The pods authenticate with a projected
    /// ServiceAccount token. Set either `serviceAccount` or `tokenSecret`. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_account: Option<ServiceAccountRef>,
    /// The name of a Secret that contains the application's token under the key `token`. The Secret must be in the network's namespace. Use
    /// this field instead of `serviceAccount` for an application outside the cluster. While you replace the token, peers also accept a
    /// token under the key `next-token`. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub token_secret: Option<String>,
    /// The registers that the application may submit to. For a private register, give its full name, `<trust domain>/<name>`. A `*` in a
    /// name matches any text. Limits: at most 64 entries. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 128)))]
    pub write: Vec<String>,
    /// The private registers that the application may submit to, in the same format as `write`. The peer refuses the submission unless the
    /// register is private. Use this field to prevent the application from publishing private data to all peers by mistake. Limits: at most
    /// 64 entries. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 128)))]
    pub write_private: Vec<String>,
    /// The registers that the application may read. For a private register, give its full name, `<trust domain>/<name>`. A `*` in a name
    /// matches any text. Permission to write does not include permission to read. Limits: at most 64 entries. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 128)))]
    pub read: Vec<String>,
    /// The maximum rate at which each peer accepts submissions from the application. Limits: 1 to 1000000 submissions per second. Default:
    /// no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub submissions_per_second: Option<i32>,
    /// The pool whose peers serve the application and store its cursors. If you move an application to another pool, it starts without
    /// cursors. Default: the default pool, `peers`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 11), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z])?$"))]
    pub pool: Option<String>,
}

impl Application {
    /// The fields that list registers, each with its name in a manifest.
    pub fn permissions(&self) -> [(&'static str, &[String]); 3] {
        [
            ("write", self.write.as_slice()),
            ("writePrivate", self.write_private.as_slice()),
            ("read", self.read.as_slice()),
        ]
    }
}

/// A ServiceAccount.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServiceAccountRef {
    /// The namespace of the ServiceAccount. Default: the network's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub namespace: Option<String>,
    /// The name of the ServiceAccount.
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub name: String,
}

/// How applications outside the cluster reach a pool.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ExposeApplications {
    /// The pool to expose to applications. Default: the default pool, `peers`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 11), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z])?$"))]
    pub pool: Option<String>,
    /// The type of the Service that applications connect to. Default: ClusterIP.
    #[serde(rename = "type")]
    pub service_type: ServiceType,
    /// Annotations for the Service, for example to configure a load balancer or external-dns. Limits: at most 32 entries. Default: none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "annotations")]
    pub annotations: BTreeMap<String, String>,
    /// The external DNS names and IP addresses of the Service. The operator adds them to the certificate that the peers present to
    /// applications. You must create the DNS records yourself. Limits: at most 16 entries. Default: the certificate covers only the names
    /// inside the cluster.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 253)))]
    pub hosts: Vec<String>,
}
