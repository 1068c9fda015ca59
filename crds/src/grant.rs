//! The type of `spec.applicationGrants`, which says what the teams of other namespaces may ask for in a
//! [`crate::SorchaApplication`].

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What the applications of some namespaces may ask for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ApplicationGrant {
    /// The namespaces that get this grant. A `*` in a name matches any text. Limits: 1 to 128 entries.
    #[schemars(
        length(min = 1, max = 128),
        inner(length(min = 1, max = 63), regex(pattern = r"^[-a-z0-9*]+$"))
    )]
    pub namespaces: Vec<String>,
    /// The registers that an application may list in its `write` or `writePrivate`. A `*` in a name matches
    /// any text, and `{namespace}` stands for the application's namespace. Limits: at most 64 entries.
    /// Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 128)))]
    pub write: Vec<String>,
    /// The registers that an application may list only in its `writePrivate`, in the same format as `write`.
    /// Limits: at most 64 entries. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 128)))]
    pub write_private: Vec<String>,
    /// The registers that an application may list in its `read`, in the same format as `write`. Limits: at
    /// most 64 entries. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 128)))]
    pub read: Vec<String>,
    /// The highest `submissionsPerSecond` that an application may ask for. An application that names no rate
    /// gets this one. If several grants of a namespace set this field, the highest value counts. Limits: 1 to
    /// 1000000 submissions per second. Default: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub submissions_per_second: Option<i32>,
    /// The maximum number of applications in each namespace. If several grants of a namespace set this field,
    /// the highest value counts. Limits: 1 to 1000 applications. Default: 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000))]
    pub applications_max: Option<i32>,
    /// The pool whose peers serve these applications. Default: the default pool, `peers`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 11), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z])?$"))]
    pub pool: Option<String>,
}

impl ApplicationGrant {
    /// The fields that list registers, each with its name in a manifest.
    pub fn permissions(&self) -> [(&'static str, &[String]); 3] {
        [("write", &self.write), ("writePrivate", &self.write_private), ("read", &self.read)]
    }
}
