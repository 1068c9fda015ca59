//! Validation rules for a manifest that the schema's bounds on single fields cannot express: the CRD's CEL
//! rules, and further ones.

use sorcha_crds::{Problem, Resources, SorchaPeerNetworkSpec, TaintEffect, Toleration, TolerationOperator};

use super::{expose, pod_template};
use crate::model::network::{grace_seconds, pool_path, pools};
use crate::{denied, names};

/// Maximum number of peers in a network, across all pools.
const PEERS_MAX: u64 = 10_000;

pub(super) fn problems(spec: &SorchaPeerNetworkSpec) -> Vec<Problem> {
    let mut problems: Vec<Problem> = forgetting(spec).into_iter().collect();
    let pools = pools(spec);
    let wanted: u64 = pools.iter().map(|pool| u64::from(pool.peers())).sum();
    if wanted > PEERS_MAX && pools.len() > 1 {
        let message =
            format!("with those of spec.pools makes {wanted} peers; a network has {PEERS_MAX} at most.");
        problems.push(Problem::new("spec.replicas", message));
    }
    for (index, pool) in pools.iter().enumerate() {
        let path = pool_path(index);
        if index > 0 && [names::POOL, "trust"].contains(&pool.name.as_str()) {
            let message = format!(
                "'{}' is taken: the names peers and trust are reserved. Choose another name.",
                pool.name
            );
            problems.push(Problem::new(format!("{path}.name"), message));
        }
        problems.extend(resources(&path, pool.resources.as_ref()));
        for (index, toleration) in pool.placement.tolerations.iter().enumerate() {
            let path = format!("{path}.placement.tolerations[{index}]");
            problems.extend(toleration_problem(toleration).map(|message| Problem::new(path, message)));
        }
        if let Some(template) = &pool.pod_template {
            let path = format!("{path}.podTemplate");
            problems.extend(pod_template::problems(&path, &template.0, grace_seconds(spec)));
        }
        problems.extend(expose::problems(&path, pool));
    }
    problems.extend(expose::shared_host(&pools));
    problems.extend(denied::problems(spec));
    let policy = &spec.network_policy;
    let scrapers = !policy.metrics_from.is_empty();
    let ports = !policy.open_ports.is_empty();
    for (field, is_set) in [("metricsFrom", scrapers), ("openPorts", ports)] {
        if is_set && !policy.enabled {
            let message = "has no effect without spec.networkPolicy.enabled: set that, or remove this field.";
            problems.push(Problem::new(format!("spec.networkPolicy.{field}"), message));
        }
    }
    for (index, choice) in policy.metrics_from.iter().enumerate() {
        if choice.namespace_labels.is_empty() && choice.pod_labels.is_empty() {
            let message = "selects no pods: set namespaceLabels or podLabels.";
            problems.push(Problem::new(format!("spec.networkPolicy.metricsFrom[{index}]"), message));
        }
    }
    problems
}

fn toleration_problem(toleration: &Toleration) -> Option<&'static str> {
    let exists = toleration.operator == TolerationOperator::Exists;
    if exists && toleration.value.as_ref().is_some_and(|value| !value.is_empty()) {
        Some("has a value, which has no effect with operator Exists: remove it, or write operator Equal.")
    } else if !exists && toleration.key.is_none() {
        Some("has no key: give one, or write operator Exists, which tolerates every taint.")
    } else if toleration.toleration_seconds.is_some() && toleration.effect != Some(TaintEffect::NoExecute) {
        Some("has tolerationSeconds, which need effect NoExecute.")
    } else {
        None
    }
}

fn forgetting(spec: &SorchaPeerNetworkSpec) -> Option<Problem> {
    let heartbeat = &spec.discovery.heartbeat_interval;
    let forget = &spec.discovery.forget_after;
    let is_short = forget.milliseconds()? < 2 * heartbeat.milliseconds()?;
    let message = format!(
        "{forget} is shorter than twice spec.discovery.heartbeatInterval ({heartbeat}), so peers would be forgotten before they can \
         answer: lengthen it."
    );
    is_short.then(|| Problem::new("spec.discovery.forgetAfter", message))
}

/// Reports resource requests above their limits. Kubernetes itself would refuse them only when it creates the
/// pod.
pub(super) fn resources(path: &str, given: Option<&Resources>) -> Vec<Problem> {
    let given = given.cloned().unwrap_or_default();
    let requests = given.requests.unwrap_or_default();
    let limits = given.limits.unwrap_or_default();
    let amounts = [
        ("cpu", requests.cpu, limits.cpu),
        ("memory", requests.memory, limits.memory),
        ("ephemeral-storage", requests.ephemeral_storage, limits.ephemeral_storage),
    ];
    let problems = amounts.into_iter().filter_map(|(field, request, limit)| {
        let request = request?;
        let limit = limit?;
        let message = format!(
            "{request} is above {path}.resources.limits.{field} ({limit}): lower it, or raise the limit."
        );
        let is_above = request.thousandths()? > limit.thousandths()?;
        is_above.then(|| Problem::new(format!("{path}.resources.requests.{field}"), message))
    });
    problems.collect()
}
