//! The nodes of a cluster, and the rules by which pods and volumes are tied to them.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

pub(crate) const LABEL_HOSTNAME: &str = "kubernetes.io/hostname";
/// Label of a node in a cloud, and of its pods.
pub(crate) const LABEL_ZONE: &str = "topology.kubernetes.io/zone";
/// How the label ends by which a provisioner ties a volume to one node, as in `kubernetes.io/hostname` and
/// `topology.topolvm.io/node`. Counting the nodes that match would not do, because a zone may have only one.
const NODE_LABEL_ENDS: [&str; 4] = ["/hostname", "/node", "/nodename", "/nodeid"];

/// Nodes by name.
pub type ObservedNodes = BTreeMap<String, ObservedNode>;

/// One node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObservedNode {
    pub labels: BTreeMap<String, String>,
    pub taints: Vec<Taint>,
    /// `spec.unschedulable`, which `kubectl cordon` and `kubectl drain` set.
    pub is_cordoned: bool,
    /// Set while its condition `Ready` is false or unknown.
    pub outage: Option<NodeOutage>,
}

/// The time in which a node is not ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeOutage {
    pub since_unix_ms: i64,
    /// Its kubelet has stopped reporting. Otherwise the kubelet itself reports a fault.
    pub is_unreachable: bool,
}

/// A taint of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Taint {
    pub key: String,
    pub value: String,
    pub effect: String,
}

/// A required node affinity of a pod or a volume. The default admits every node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NodeSelector {
    /// A node must match one of them.
    node_selector_terms: Vec<SelectorTerm>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SelectorTerm {
    match_expressions: Vec<LabelRequirement>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct LabelRequirement {
    key: String,
    operator: String,
    values: Vec<String>,
}

impl ObservedNode {
    pub(crate) fn zone(&self) -> Option<&str> {
        self.labels.get(LABEL_ZONE).map(String::as_str)
    }

    pub(crate) fn is_in_service(&self) -> bool {
        !self.is_cordoned && self.outage.is_none()
    }

    /// Whether the scheduler may put a pod with this spec here. Free resources and other pods are not
    /// considered.
    pub(crate) fn accepts(&self, pod: &Value) -> bool {
        let mut selector = pod["nodeSelector"].as_object().into_iter().flatten();
        let affinity = &pod["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
        let tolerations = pod["tolerations"].as_array().map_or_default(Vec::as_slice);
        self.is_in_service()
            && selector.all(|(key, wanted)| self.labels.get(key).is_some_and(|value| wanted == value))
            && NodeSelector::read(affinity).admits(self)
            && self.taints.iter().all(|taint| taint.allows(tolerations))
    }
}

impl Taint {
    fn allows(&self, tolerations: &[Value]) -> bool {
        let tolerates = |toleration: &Value| {
            let field = |name: &str| toleration[name].as_str().unwrap_or_default();
            ["", &self.effect].contains(&field("effect"))
                && ["", &self.key].contains(&field("key"))
                && (field("operator") == "Exists" || field("value") == self.value)
        };
        self.effect == "PreferNoSchedule" || tolerations.iter().any(tolerates)
    }
}

impl NodeSelector {
    /// Reads the JSON of a Kubernetes `NodeSelector`. Null admits every node.
    pub fn read(selector: &Value) -> Self {
        Self::deserialize(selector).unwrap_or_default()
    }

    pub(crate) fn admits(&self, node: &ObservedNode) -> bool {
        // A term without expressions selects nodes by name, or selects none.
        let matches = |term: &SelectorTerm| {
            !term.match_expressions.is_empty()
                && term.match_expressions.iter().all(|rule| rule.is_met_by(node))
        };
        self.node_selector_terms.is_empty() || self.node_selector_terms.iter().any(matches)
    }

    /// The host of a local volume, as its affinity names it; `None` for a volume that can move.
    pub(crate) fn local_host(&self) -> Option<&str> {
        let [term] = self.node_selector_terms.as_slice() else { return None };
        term.match_expressions.iter().find_map(|rule| {
            let names_node =
                rule.operator == "In" && NODE_LABEL_ENDS.iter().any(|end| rule.key.ends_with(end));
            let [host] = rule.values.as_slice() else { return None };
            names_node.then_some(host.as_str())
        })
    }
}

impl LabelRequirement {
    /// The operators `Gt` and `Lt` are never met.
    fn is_met_by(&self, node: &ObservedNode) -> bool {
        let value = node.labels.get(&self.key);
        let is_listed = value.is_some_and(|value| self.values.contains(value));
        match self.operator.as_str() {
            "In" => is_listed,
            "NotIn" => !is_listed,
            "Exists" => value.is_some(),
            "DoesNotExist" => value.is_none(),
            _ => false,
        }
    }
}
