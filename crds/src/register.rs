//! The types of `spec.registers` and `status.registers`. A private register is a named series of transactions
//! that only its member peers get. A declaration is a signed, numbered statement of its members and writers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::duration::DurationText;

/// A private register.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Register {
    /// The short name of the register. Applications use the full name, `<trust domain>/<name>`, such as `sorcha.local/orders`.
    #[schemars(length(min = 1, max = 128))]
    pub name: String,
    /// The peers that store and read the register. An entry is a peer name such as `berlin-peers-0`, or a pattern such as `berlin-*`. For a
    /// partner's peers, give a SPIFFE URI such as `spiffe://partner.example/ledger/paris-*`. At least one member must be in a pool of this
    /// manifest. Limits: at most 64 entries.
    #[schemars(length(max = 64), inner(length(min = 1, max = 600)))]
    pub members: Vec<String>,
    /// The members that may submit to the register, in the same format as `members`. Limits: at most 64 entries. Default: all members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 600)))]
    pub writers: Option<Vec<String>>,
    /// Controls how long the members keep the register's transactions. Default: forever.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<RegisterRetention>,
}

/// How long the members keep a register's transactions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RegisterRetention {
    /// The age at which a transaction is deleted. Limits: 1m to 36500d. Default: no age limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age: Option<DurationText>,
}

/// The last known state of a private register.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RegisterStatus {
    /// The full name of the register.
    #[schemars(length(max = 128))]
    pub name: String,
    /// The revision number of the register's membership and settings. It is 0 until a peer reports the register.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub number: i64,
    /// The number of members of the register, including the peers of partners.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub members: i32,
    /// The number of members that may submit to the register.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub writers: i32,
}
