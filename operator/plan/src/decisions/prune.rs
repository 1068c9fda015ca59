//! Plans the deletion of objects that the network owns and the manifest no longer asks for. The objects of a
//! removed pool are kept until its StatefulSet and its pods are gone.

use std::collections::BTreeSet;

use crate::applications::{ApplicationRootSecret, serving_pools};
use crate::decisions::certificates::needs_secret;
use crate::decisions::handover::keeps_config_map;
use crate::kubernetes::{Objects, name_of};
use crate::model::exposure::ROUTE_KIND;
use crate::model::network::Validated;
use crate::model::observed::{ObjectName, ObservedNetwork};
use crate::model::step::Step;
use crate::names;

/// Kinds that are pruned. StatefulSets are not among them: they are deleted when their peers are drained.
const KINDS: [&str; 8] = [
    "ServiceAccount",
    "ConfigMap",
    "Secret",
    "Service",
    ROUTE_KIND,
    "NetworkPolicy",
    "PodDisruptionBudget",
    "PodMonitor",
];

pub(crate) fn decide(network: &Validated, observed: &ObservedNetwork, objects: &Objects) -> Vec<Step> {
    let planned: BTreeSet<ObjectName> = objects.to_json().iter().map(name_of).collect();
    let unwanted = observed.owned.iter().filter(|object| {
        KINDS.contains(&object.kind.as_str())
            && !planned.contains(object)
            && !objects.skipped.contains(object)
            && !is_kept(network, observed, object)
    });
    unwanted.cloned().map(Step::Prune).collect()
}

fn is_kept(network: &Validated, observed: &ObservedNetwork, object: &ObjectName) -> bool {
    let name = object.name.as_str();
    let is_secret_of = |pool: &str| name == names::tls_secret(&network.name, pool);
    let pool_of_secret = network.pools.iter().find(|pool| is_secret_of(&pool.name));
    let serving = || serving_pools(network, observed).into_iter();
    match (object.kind.as_str(), pool_of_secret) {
        ("Secret", _) if name == names::authority_secret(&network.name) => true,
        // The backup's plan deletes it, after the writer's Deployment.
        ("Secret", _) if name == names::backup_secret(&network.name) => true,
        // Applications that are added later trust the same root.
        ("Secret", _) if name == names::application_root_secret(&network.name) => true,
        ("Secret", _) if serving().any(|pool| name == names::application_service(&network.name, pool)) => {
            true
        }
        ("ConfigMap", _) if name == names::application_trust(&network.name) => {
            !matches!(observed.applications.root, ApplicationRootSecret::Usable { .. })
                && serving().next().is_some()
        }
        ("Secret", Some(pool)) => needs_secret(network, observed, &pool.name),
        // The last trust bundle stays published while the authority cannot be read.
        ("ConfigMap", _) if name == names::trust_bundle(&network.name) => {
            observed.authority.root.usable().is_none()
        }
        ("ConfigMap", _) if keeps_config_map(network, observed, name) => true,
        ("ConfigMap" | "Secret" | "Service" | ROUTE_KIND, _) => {
            observed.pools.iter().any(|(pool, current)| {
                let is_leaving =
                    network.pool(pool).is_none() && (current.uid.is_some() || !current.pods.is_empty());
                let own = names::pool(&network.name, pool);
                is_leaving && (name == own || is_secret_of(pool) || names::ordinal(name, &own).is_some())
            })
        }
        _ => false,
    }
}
