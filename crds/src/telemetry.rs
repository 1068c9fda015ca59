//! The types of `spec.log`, `spec.monitoring` and `spec.traces`. The doc comments follow the rules of
//! `spec.rs`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::default;
use crate::duration::DurationText;
use crate::pool::labels;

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

/// How Prometheus finds the peers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Monitoring {
    /// If true, the operator creates a PodMonitor for the peers, provided that the Prometheus Operator is installed. Default: true.
    pub pod_monitor: bool,
    /// How often Prometheus scrapes the peers. Limits: 5s to 1h. Default: 30s.
    pub interval: DurationText,
    /// Additional labels for the PodMonitor. Set them to match the `podMonitorSelector` of your Prometheus. Limits: at most 32 entries.
    /// Default: none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "labels")]
    pub labels: BTreeMap<String, String>,
}

impl Default for Monitoring {
    fn default() -> Self {
        Self { pod_monitor: true, interval: DurationText::new("30s"), labels: BTreeMap::new() }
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
