//! Checks the Kubernetes objects of a plan, as the JSON that is sent to the API server.
//!
//! The controller and `sorcha-operator render` call `check_network` to catch bugs of the planner.

use std::collections::BTreeSet;

use serde_json::Value;
use sorcha_text::address::is_dns_label;

use super::json::{list, name, text};
use super::{Inconsistency, Rule, pods};
use crate::model::network::Validated;
use crate::plan::NetworkPlan;

/// Longest name of a StatefulSet: its controller appends a hash of 11 characters in a label of 63.
const STATEFUL_SET_NAME_MAX: usize = 52;
/// Largest object in bytes, as JSON. An API server accepts requests of about three times that.
const OBJECT_BYTES_MAX: usize = 1_000_000;

/// Everything that is wrong with the objects of a plan; empty if nothing is.
pub fn check_network(plan: &NetworkPlan, network: &Validated) -> Vec<Inconsistency> {
    let objects = plan.objects.to_json();
    // Foreign objects are not checked, but planned objects may refer to them.
    let foreign = plan.objects.skipped.iter().map(|name| format!("{} {}", name.kind, name.name)).collect();
    let mut check = Check { objects: &objects, foreign, found: Vec::new() };
    if network.spec.paused {
        for object in &objects {
            check.require(object, [(false, "is planned though the network is paused.")]);
        }
        return check.found;
    }
    if network.is_held() {
        for object in &objects {
            check
                .require(object, [(object["kind"] == "ConfigMap", "is planned though the network is held.")]);
        }
        return check.found;
    }
    check.all_objects(plan, network);
    for set in check.of_kind("StatefulSet") {
        check.set(set, plan, network);
        let pool = network.pools.iter().find(|pool| pool.name == pool_of(set));
        let template = pool.and_then(|pool| pool.pod_template.as_ref());
        check.require(set, pods::rules(set, template.map(|template| &template.0)));
    }
    check.selectors();
    for config_map in check.of_kind("ConfigMap").into_iter().filter(|it| !pool_of(it).is_empty()) {
        check.found.extend(super::file::check(config_map, plan, network));
    }
    check.found
}

struct Check<'a> {
    objects: &'a [Value],
    /// Kinds and names of foreign objects under planned names.
    foreign: BTreeSet<String>,
    found: Vec<Inconsistency>,
}

fn pool_of(object: &Value) -> &str {
    text(object, "/metadata/labels/sorcha.org~1pool")
}

/// Whether the selector has at least one label, and all its labels are among `labels`.
fn selects(selector: Option<&Value>, labels: &Value) -> bool {
    let Some(selector) = selector.and_then(Value::as_object) else { return false };
    !selector.is_empty() && selector.iter().all(|(key, value)| labels.get(key) == Some(value))
}

impl<'a> Check<'a> {
    fn of_kind(&self, kind: &str) -> Vec<&'a Value> {
        self.objects.iter().filter(|object| text(object, "/kind") == kind).collect()
    }

    fn exists(&self, kind: &str, name: &str) -> bool {
        self.foreign.contains(&format!("{kind} {name}"))
            || self.of_kind(kind).iter().any(|object| text(object, "/metadata/name") == name)
    }

    fn require(&mut self, object: &Value, rules: impl IntoIterator<Item = Rule>) {
        let broken = rules.into_iter().filter(|(holds, _)| !holds);
        self.found.extend(broken.map(|(_, message)| Inconsistency::new(name(object), message)));
    }

    fn all_objects(&mut self, plan: &NetworkPlan, network: &Validated) {
        let mut seen = BTreeSet::new();
        for object in self.objects {
            let labels = &object["metadata"]["labels"];
            let is_labelled = labels["app.kubernetes.io/instance"] == plan.network.as_str()
                && labels["app.kubernetes.io/managed-by"] == "sorcha-operator";
            let owner = text(object, "/metadata/ownerReferences/0/uid");
            let is_owned = owner == network.uid.as_deref().unwrap_or_default();
            let is_here = text(object, "/metadata/namespace") == plan.namespace;
            let fits = object.to_string().len() <= OBJECT_BYTES_MAX;
            let rules = [
                (seen.insert(name(object)), "is planned twice."),
                (is_dns_label(text(object, "/metadata/name")), "its name is not a DNS label."),
                (is_here, "is in another namespace."),
                (is_labelled, "lacks the labels by which the operator finds it."),
                (is_owned, "is not deleted with the manifest."),
                (fits, "is larger than an API server accepts."),
            ];
            self.require(object, rules);
        }
        for pool in &network.pools {
            let name = format!("{}-{}", plan.network, pool.name);
            if !self.exists("StatefulSet", &name) {
                self.found.push(Inconsistency::new(&name, "the pool has no StatefulSet."));
            }
        }
    }

    fn set(&mut self, set: &Value, plan: &NetworkPlan, network: &Validated) {
        let Some(pool) = network.pools.iter().find(|known| known.name == pool_of(set)) else {
            return self.require(set, [(false, "is of a pool that the manifest has not.")]);
        };
        let labels = &set["spec"]["template"]["metadata"]["labels"];
        let set_name = text(set, "/metadata/name");
        let replicas = set["spec"]["replicas"].as_u64().unwrap_or_default();
        let last = format!("{set_name}-{}", replicas.saturating_sub(1));
        let selects_own = selects(set.pointer("/spec/selector/matchLabels"), labels)
            && text(set, "/spec/selector/matchLabels/sorcha.org~1pool") == pool.name;
        let is_replaced_by_operator = text(set, "/spec/updateStrategy/type") == "OnDelete"
            && text(set, "/spec/podManagementPolicy") == "Parallel";
        let governing = text(set, "/spec/serviceName");
        let is_governed = self.of_kind("Service").iter().any(|service| {
            text(service, "/spec/clusterIP") == "None"
                && text(service, "/metadata/name") == governing
                && service["spec"]["publishNotReadyAddresses"] == true
                && selects(service.pointer("/spec/selector"), labels)
        });
        let is_governed = is_governed || self.foreign.contains(&format!("Service {governing}"));
        let volumes = list(set, "/spec/template/spec/volumes").iter();
        let mut configs = volumes.filter(|volume| text(volume, "/name") == "config");
        let has_config = configs.all(|volume| self.exists("ConfigMap", text(volume, "/configMap/name")));
        let rules = [
            (set_name.len() <= STATEFUL_SET_NAME_MAX, "its name is too long for its pods' labels."),
            (set_name == format!("{}-{}", plan.network, pool.name), "bears another pool's name."),
            (is_dns_label(&last), "the name of its last pod is not a DNS label."),
            (replicas >= u64::from(pool.peers()), "has fewer pods than the manifest wants."),
            (selects_own, "does not select its own pods alone."),
            (is_replaced_by_operator, "lets its controller replace pods."),
            (is_governed, "has no headless Service that names pods before they are ready."),
            (has_config, "mounts a ConfigMap that is not planned."),
        ];
        self.require(set, rules);
    }

    /// Selectors must match the pods of the network, of all pools or of one.
    fn selectors(&mut self) {
        let sets = self.of_kind("StatefulSet");
        for (kind, pointer) in [
            ("Service", "/spec/selector"),
            ("PodDisruptionBudget", "/spec/selector/matchLabels"),
            ("NetworkPolicy", "/spec/podSelector/matchLabels"),
            ("PodMonitor", "/spec/selector/matchLabels"),
        ] {
            for object in self.of_kind(kind) {
                let mut selector = object.pointer(pointer).cloned().unwrap_or_default();
                // The StatefulSet controller adds this label to pods.
                let pod =
                    selector.as_object_mut().and_then(|it| it.remove("statefulset.kubernetes.io/pod-name"));
                // The operator adds this one, in place of the readiness of pods.
                if let Some(labels) = selector.as_object_mut()
                    && object["spec"]["publishNotReadyAddresses"] == true
                {
                    labels.remove("sorcha.org/peer-ready");
                }
                let own = pod.is_none_or(|pod| pod == text(object, "/metadata/name"));
                let is_of_network = pool_of(object).is_empty();
                let wanted = if is_of_network { sets.len() } else { sets.len().min(1) };
                let of_pool = sets.iter().filter(|set| is_of_network || pool_of(object) == pool_of(set));
                let selected = of_pool
                    .filter(|set| selects(Some(&selector), &set["spec"]["template"]["metadata"]["labels"]));
                let rule = (own && selected.count() >= wanted, "does not select the peers' pods.");
                self.require(object, [rule]);
            }
        }
        for service in self.of_kind("Service") {
            let target = |port: &Value| if port["name"] == "applications" { 7453 } else { 7450 };
            let leads = list(service, "/spec/ports").iter().all(|port| port["targetPort"] == target(port));
            self.require(service, [(leads, "does not lead to the peers' TLS port.")]);
        }
        for route in self.of_kind("TLSRoute") {
            let backend = &route["spec"]["rules"][0]["backendRefs"][0];
            let has_port = |service: &&Value| {
                list(service, "/spec/ports").iter().any(|it| it["port"] == backend["port"])
            };
            let service =
                self.of_kind("Service").into_iter().find(|it| it["metadata"]["name"] == backend["name"]);
            let leads = backend["name"] == route["metadata"]["name"] && service.as_ref().is_none_or(has_port);
            self.require(route, [(leads, "does not lead to its peer's Service.")]);
        }
        // The policy of a pool only adds to that of the network.
        for policy in self.of_kind("NetworkPolicy").into_iter().filter(|it| pool_of(it).is_empty()) {
            let tls_is_open = list(policy, "/spec/ingress").iter().any(|rule| {
                rule.get("from").is_none() && list(rule, "/ports").iter().any(|port| port["port"] == 7450)
            });
            self.require(policy, [(tls_is_open, "blocks connections between peers.")]);
        }
    }
}
