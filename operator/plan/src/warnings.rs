//! Finds values of a valid manifest that probably do not do what their author meant. `render` prints the
//! warnings, and the operator reports them in the condition `Warnings` and as an Event.

use std::collections::BTreeSet;

use serde_json::Value;
use sorcha_crds::{Pool, Problem, ServiceType};
use sorcha_text::IpNetwork;

use crate::kubernetes::network_policy::{describe_ports, list_undecided_ports};
use crate::model::exposure::{gateway_networks, named_address};
use crate::model::network::{Validated, pool_path};
use crate::names::CONTAINER;
use crate::permissions::PermissionCheck;

/// The prefix of the variables that override a peer's configuration file.
const VARIABLE_PREFIX: &str = "SORCHA_";

/// The warnings that apply both in a cluster and in local mode.
pub fn find_common(network: &Validated) -> Vec<Problem> {
    sorcha_crds::doubtful_values(&network.spec)
}

/// All warnings about a manifest for a cluster.
pub fn find(network: &Validated) -> Vec<Problem> {
    let mut warnings = find_common(network);
    for (index, pool) in network.pools.iter().enumerate() {
        let path = pool_path(index);
        if let Some(template) = &pool.pod_template {
            warnings.extend(of_pod(&format!("{path}.podTemplate.spec"), &template.0["spec"]));
        }
        warnings.extend(bans_behind_gateway(network, pool));
        warnings.extend(aws_balancer_without_scheme(&path, pool));
        let earlier = network.pools[..index].iter();
        warnings.extend(earlier.filter_map(|other| shared_node_port(&path, pool, other)));
    }
    warnings.extend(closed_container_ports(network));
    let check = PermissionCheck::new(network);
    for (index, application) in network.spec.applications.iter().enumerate() {
        warnings.extend(check.find_warnings(&format!("spec.applications[{index}]"), application));
    }
    warnings
}

/// The policy of a held network is not applied, so its ports may still be open.
fn closed_container_ports(network: &Validated) -> Option<Problem> {
    let ports = describe_ports(&list_undecided_ports(network)).filter(|_| !network.is_held())?;
    let message = format!(
        "is not set, so only your own NetworkPolicies can admit callers to {ports} of your containers: set it to false to confirm that, or \
         to true to admit every address."
    );
    Some(Problem::new("spec.networkPolicy.openContainerPorts", message))
}

/// The AWS Load Balancer Controller and EKS Auto Mode create an internal balancer unless an annotation says
/// otherwise.
fn aws_balancer_without_scheme(path: &str, pool: &Pool) -> Option<Problem> {
    const PREFIX: &str = "service.beta.kubernetes.io/aws-load-balancer";
    let expose = pool.expose.as_ref().filter(|expose| expose.service_type == ServiceType::LoadBalancer)?;
    let annotation = |name: &str| expose.annotations.get(&format!("{PREFIX}-{name}")).map(String::as_str);
    let is_aws = matches!(
        expose.load_balancer_class.as_deref(),
        Some("service.k8s.aws/nlb" | "eks.amazonaws.com/nlb")
    ) || matches!(annotation("type"), Some("external" | "nlb-ip"));
    let message = format!(
        "by default, AWS creates an internal load balancer, which peers on the internet cannot reach: set {PREFIX}-scheme to \
         internet-facing, or to internal if you want that."
    );
    (is_aws && annotation("scheme").is_none() && annotation("internal").is_none())
        .then(|| Problem::new(format!("{path}.expose.annotations"), message))
}

/// A ban by address cannot reach callers behind a gateway.
fn bans_behind_gateway(network: &Validated, pool: &Pool) -> Option<Problem> {
    gateway_networks(pool)?;
    let (index, ban) =
        network.spec.bans.iter().enumerate().find(|(_, ban)| ban.parse::<IpNetwork>().is_ok())?;
    let message = format!(
        "the ban of {ban} does not apply to callers that reach pool {} through its gateway, which hides their addresses: ban the peer \
         by its name, or block the address at the gateway.",
        pool.name
    );
    Some(Problem::new(format!("spec.bans[{index}]"), message))
}

/// The entries of a list in `value`, each with its path.
fn entries<'a>(path: &str, value: &'a Value, list: &str) -> Vec<(String, &'a Value)> {
    let entries = value[list].as_array().into_iter().flatten().enumerate();
    entries.map(|(index, entry)| (format!("{path}.{list}[{index}]"), entry)).collect()
}

fn of_pod(path: &str, spec: &Value) -> Vec<Problem> {
    let mut warnings = Vec::new();
    for (path, container) in
        [entries(path, spec, "containers"), entries(path, spec, "initContainers")].concat()
    {
        for (path, source) in entries(&path, container, "envFrom") {
            let prefix = source["prefix"].as_str().unwrap_or_default();
            let may_override = VARIABLE_PREFIX.starts_with(prefix) || prefix.starts_with(VARIABLE_PREFIX);
            if container["name"] == CONTAINER && may_override {
                let message = "can set SORCHA_* variables, which override the manifest: name each variable in env instead.";
                warnings.push(Problem::new(path, message));
            }
        }
        for (path, port) in entries(&path, container, "ports") {
            let given = &port["containerPort"];
            if given.as_u64().unwrap_or_default() == 0 {
                let message = format!(
                    "{given} is not a port for Kubernetes: write a whole number from 1, without quotes."
                );
                warnings.push(Problem::new(format!("{path}.containerPort"), message));
            }
        }
    }
    warnings
}

/// The node ports of a pool's peers. A pool without peers has that of its first.
fn node_ports(pool: &Pool) -> BTreeSet<u16> {
    let expose = pool.expose.as_ref().filter(|expose| expose.service_type == ServiceType::NodePort);
    let port = |ordinal: u32| named_address(expose?, ordinal)?.rsplit(':').next()?.parse().ok();
    (0..pool.peers().max(1)).filter_map(port).collect()
}

fn shared_node_port(path: &str, pool: &Pool, other: &Pool) -> Option<Problem> {
    let port = *node_ports(pool).intersection(&node_ports(other)).next()?;
    let message = format!(
        "pools {} and {} both claim node port {port}, and Kubernetes gives it to one Service only: choose other ports for one pool.",
        other.name, pool.name
    );
    Some(Problem::new(format!("{path}.expose.address"), message))
}
