//! The types of `spec.networkPolicy`, from which the operator creates the NetworkPolicy of the peers' pods.

use std::collections::BTreeMap;

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::pool::labels;

/// Who may connect to the peers' pods.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "NetworkPolicyRules::default")]
#[x_kube(validation = Rule::new("self.enabled || !has(self.metricsFrom)")
    .message("spec.networkPolicy.metricsFrom has no effect without spec.networkPolicy.enabled."))]
#[x_kube(validation = Rule::new("self.enabled || !has(self.openPorts)")
    .message("spec.networkPolicy.openPorts has no effect without spec.networkPolicy.enabled."))]
pub struct NetworkPolicyRules {
    /// If true, the operator creates a NetworkPolicy for the peers' pods. Default: true.
    pub enabled: bool,
    /// The pods that may connect to port 7452, which serves metrics and health checks. Each entry needs
    /// `namespaceLabels`, `podLabels` or both. Limits: at most 16 entries. Default: the pods of the
    /// namespaces in the chart's value `networkPolicy.metricsNamespaces`, or else all pods in the cluster.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub metrics_from: Vec<PodChoice>,
    /// Additional TCP ports that the NetworkPolicy opens to every address. For example, Istio's ambient mode
    /// needs port 15008. Limits: at most 16 entries. Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(range(min = 1, max = 65535)))]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub open_ports: Vec<i32>,
    /// If true, the NetworkPolicy opens the `ports` of the containers in `podTemplate` to every address, even
    /// in a namespace that denies all traffic. If false, your own NetworkPolicies decide which callers reach
    /// these ports. Default: as if false, with a warning for each such port that is not in `openPorts`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub open_container_ports: Option<bool>,
}

impl Default for NetworkPolicyRules {
    fn default() -> Self {
        Self { enabled: true, metrics_from: Vec::new(), open_ports: Vec::new(), open_container_ports: None }
    }
}

/// Pods by their labels.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "PodChoice::default")]
#[x_kube(validation = Rule::new("has(self.namespaceLabels) || has(self.podLabels)")
    .message("namespaceLabels or podLabels must be given, or no pod matches."))]
pub struct PodChoice {
    /// Selects namespaces by their labels. Default: only the network's own namespace.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "labels")]
    pub namespace_labels: BTreeMap<String, String>,
    /// Selects pods by their labels. Default: all pods in the selected namespaces.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "labels")]
    pub pod_labels: BTreeMap<String, String>,
}
