//! Builds the Kubernetes objects of a network: some for the whole network, and some for each pool. They are
//! untyped JSON, because the manifest's `podTemplate` may have fields that no Rust type here knows.

mod applications;
pub(crate) mod backup;
mod budgets;
pub(crate) mod config_map;
mod endpoints;
pub(crate) mod merge;
pub(crate) mod network_policy;
pub(crate) mod pod_template;
pub(crate) mod rendered;
mod route;
mod service;
pub(crate) mod stateful_set;
mod trust_bundle;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use sorcha_crds::{Application, Pool};

use crate::model::common_metadata::CommonMetadata;
use crate::model::network::Validated;
use crate::model::observed::{ObjectName, ObservedNetwork};
use crate::names;

/// The objects of a network that are applied; none while it is paused.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Objects {
    /// Objects of the network as a whole. A held network has only these, with the ConfigMaps of its pools.
    pub shared: Vec<Value>,
    pub pools: Vec<PoolObjects>,
    /// Planned objects whose names are taken by objects of another owner. [`Objects::to_json`] leaves them
    /// out.
    pub skipped: BTreeSet<ObjectName>,
}

/// The objects of one pool.
#[derive(Debug, Clone, PartialEq)]
pub struct PoolObjects {
    pub pool: String,
    /// The ConfigMap with the peers' configuration file, the Services, their routes, and the NetworkPolicy
    /// for applications.
    pub referenced: Vec<Value>,
    pub stateful_set: Value,
}

/// The planned sizes of the StatefulSets and of the disruption budget.
pub(crate) struct Sizes {
    /// By pool.
    pub(crate) replicas: BTreeMap<String, u32>,
    /// By pool: the number of peers that were stopped and have not come back ([`names::ANNOTATION_STOPPED`]).
    pub(crate) stopped: BTreeMap<String, u32>,
    /// The complete copies that an eviction must leave.
    pub(crate) copies_kept: usize,
}

impl Objects {
    /// `admitted` are the declared applications that get their rights.
    pub(crate) fn build(
        network: &Validated,
        admitted: &[Application],
        observed: &ObservedNetwork,
        sizes: &Sizes,
    ) -> Self {
        let common = CommonMetadata::of(network);
        let shared = [
            Some(service_account(network, observed)),
            trust_bundle::build(network, observed),
            applications::trust(network, observed),
            Some(service::shared(network, observed)),
            network_policy::build(network, observed),
            Some(budgets::for_copying_pods(network, observed)),
            Some(budgets::for_copies(network, observed, sizes.copies_kept)),
            pod_monitor(network, observed),
        ];
        let of_pool = |pool: &Pool| {
            let rendered = rendered::reuse_or_render(network, observed, pool);
            let mut referenced = vec![
                config_map::build(network, observed, pool, &rendered),
                service::headless(network, observed, pool),
            ];
            referenced.extend(service::for_each_peer(network, observed, pool));
            referenced.extend(route::for_each_peer(network, observed, pool));
            referenced.extend(applications::of_pool(network, admitted, observed, pool));
            let stateful_set = stateful_set::build(network, observed, pool, &rendered, sizes);
            let referenced = referenced.into_iter().map(|object| common.add_to(object)).collect();
            PoolObjects { pool: pool.name.clone(), referenced, stateful_set: common.add_to(stateful_set) }
        };
        Self {
            shared: shared.into_iter().flatten().map(|object| common.add_to(object)).collect(),
            pools: network.pools.iter().map(of_pool).collect(),
            skipped: observed.foreign.iter().map(|foreign| foreign.object.clone()).collect(),
        }
    }

    /// The ConfigMaps of a [held](crate::hold) network, from which running peers read roots, bans and
    /// revocations. Each pool keeps its configuration file.
    pub(crate) fn build_held(network: &Validated, observed: &ObservedNetwork) -> Self {
        let common = CommonMetadata::of(network);
        let of_pool = |pool: &Pool| {
            let rendered = observed.pools.get(&pool.name)?.rendered.as_ref()?;
            Some(config_map::build(network, observed, pool, rendered))
        };
        let roots = [trust_bundle::build(network, observed), applications::trust(network, observed)];
        let all = roots.into_iter().chain(network.pools.iter().map(of_pool)).flatten();
        Self {
            shared: all.map(|object| common.add_to(object)).collect(),
            pools: Vec::new(),
            skipped: observed.foreign.iter().map(|foreign| foreign.object.clone()).collect(),
        }
    }

    /// All objects in the order in which they are applied: referenced objects come first.
    pub fn to_json(&self) -> Vec<Value> {
        let of_pools = self.pools.iter().flat_map(|pool| pool.referenced.iter().chain([&pool.stateful_set]));
        let all = self.shared.iter().chain(of_pools);
        all.filter(|object| !self.skipped.contains(&name_of(object))).cloned().collect()
    }
}

/// Kind and name of an object.
pub fn name_of(object: &Value) -> ObjectName {
    let text = |pointer: &str| object.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned();
    ObjectName { kind: text("/kind"), name: text("/metadata/name") }
}

/// The peers' account. Peers do not call the Kubernetes API, so its token is not mounted. The token for
/// enrolment has its own audience and volume.
fn service_account(network: &Validated, observed: &ObservedNetwork) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "ServiceAccount",
        "metadata": metadata(&network.name, network, observed),
        "automountServiceAccountToken": false,
    })
}

/// With this object the Prometheus Operator finds the peers. None if the cluster does not know the kind, or
/// the manifest turns it off.
fn pod_monitor(network: &Validated, observed: &ObservedNetwork) -> Option<Value> {
    let monitoring = &network.spec.monitoring;
    if !observed.has_pod_monitors || !monitoring.pod_monitor {
        return None;
    }
    // The network's own labels override others, because the operator finds its objects by them.
    let mut labels = monitoring.labels.clone();
    labels.extend(names::labels(&network.name));
    let mut metadata = metadata(&network.name, network, observed);
    metadata["labels"] = json!(labels);
    Some(json!({
        "apiVersion": "monitoring.coreos.com/v1",
        "kind": "PodMonitor",
        "metadata": metadata,
        "spec": {
            "selector": {"matchLabels": names::selector(&network.name)},
            "podMetricsEndpoints": [{"port": "admin", "path": "/metrics", "interval": monitoring.interval}],
        },
    }))
}

/// Name, namespace, labels and owner of an object of the network as a whole. Kubernetes deletes the object
/// with its owner, the manifest.
fn metadata(name: &str, network: &Validated, observed: &ObservedNetwork) -> Value {
    let mut metadata = json!({
        "name": name,
        "namespace": observed.namespace,
        "labels": names::labels(&network.name),
    });
    if let Some(uid) = &network.uid {
        metadata["ownerReferences"] = json!([names::owner_reference(&network.name, uid)]);
    }
    metadata
}

fn pool_metadata(name: &str, network: &Validated, observed: &ObservedNetwork, pool: &Pool) -> Value {
    let mut metadata = metadata(name, network, observed);
    metadata["labels"] = json!(names::pool_labels(&network.name, &pool.name));
    metadata
}

/// Leaves out fields that are null, or lists and groups without entries.
fn without_empty(value: Value) -> Value {
    let is_empty = |value: &Value| value.is_null() || *value == json!([]) || *value == json!({});
    match value {
        Value::Object(fields) => {
            let fields = fields.into_iter().map(|(name, field)| (name, without_empty(field)));
            fields.filter(|(_, field)| !is_empty(field)).collect()
        }
        Value::Array(items) => items.into_iter().map(without_empty).collect(),
        value => value,
    }
}
