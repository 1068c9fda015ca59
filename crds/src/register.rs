//! The types of `spec.registers` and `status.registers`. A private register is a named series of transactions that only its member peers
//! get. A declaration is a signed, numbered statement of its members and writers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::duration::DurationText;

/// A private register.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Register {
    /// Its name, such as `orders`. Applications use the full name, which is the trust domain, a slash and this name.
    #[schemars(length(min = 1, max = 128))]
    pub name: String,
    /// The peers that hold and read it: names (`berlin-peers-0`), patterns (`berlin-*`), or SPIFFE URIs of peers of other
    /// organisations, also with `*` in the name. At least one must be in a pool of this manifest. At most 64 entries.
    #[schemars(length(max = 64), inner(length(min = 1, max = 600)))]
    pub members: Vec<String>,
    /// The members that may publish, written like `members`. At most 64 entries; default: all members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 600)))]
    pub writers: Option<Vec<String>>,
    /// How long the members keep its transactions. Default: for ever.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<RegisterRetention>,
}

/// How long the members keep a register's transactions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RegisterRetention {
    /// Age at which a transaction is deleted. 1m to 36500d; default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age: Option<DurationText>,
}

/// The last known declaration of a private register.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RegisterStatus {
    /// Its full name.
    #[schemars(length(max = 128))]
    pub name: String,
    /// Number of its latest declaration; 0 while no peer reports one.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub number: i64,
    /// Peers that hold and read it, of all organisations.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub members: i32,
    /// Members that may publish.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub writers: i32,
}
