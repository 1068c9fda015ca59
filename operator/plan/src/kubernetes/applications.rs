//! Builds the objects by which applications reach the peers: a Service and a NetworkPolicy for each pool that
//! has applications, and the ConfigMap with the roots that they must trust. The controller writes the
//! Secrets, as `decisions/applications.rs` plans them.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use sorcha_crds::{Application, Pool};

use super::endpoints::keep_ready_peers;
use super::network_policy::select_namespaces;
use super::{metadata, pool_metadata, without_empty};
use crate::applications::{self, ApplicationRootSecret, FILE_ROOTS};
use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;
use crate::names::{self, PORT_APPLICATIONS};

/// The ConfigMap with the roots; `None` while there is no usable one. People who may not read Secrets find
/// them here.
pub(super) fn trust(network: &Validated, observed: &ObservedNetwork) -> Option<Value> {
    let ApplicationRootSecret::Usable { bundle, .. } = &observed.applications.root else { return None };
    let metadata = metadata(&names::application_trust(&network.name), network, observed);
    Some(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {FILE_ROOTS: bundle}}))
}

/// The Service and the NetworkPolicy of a pool; nothing if it has no port for applications.
pub(super) fn of_pool(
    network: &Validated,
    admitted: &[Application],
    observed: &ObservedNetwork,
    pool: &Pool,
) -> Vec<Value> {
    if !applications::has_port(&network.spec, &pool.name) {
        return Vec::new();
    }
    let name = names::application_service(&network.name, &pool.name);
    let metadata = pool_metadata(&name, network, observed, pool);
    let policy =
        network.spec.network_policy.enabled.then(|| policy(&metadata, network, admitted, observed, pool));
    std::iter::once(service(metadata, network, observed, pool)).chain(policy).collect()
}

/// The port in a Service. `appProtocol` keeps service meshes from taking it for plain HTTP.
pub(super) fn service_port() -> Value {
    json!({
        "name": "applications",
        "protocol": "TCP",
        "appProtocol": "tls",
        "port": PORT_APPLICATIONS,
        "targetPort": PORT_APPLICATIONS,
    })
}

/// Leads to a ready peer of the pool. It has no session affinity: a client that reconnects must be able to
/// get another peer.
fn service(mut metadata: Value, network: &Validated, observed: &ObservedNetwork, pool: &Pool) -> Value {
    let exposed = applications::exposure(&network.spec, &pool.name).cloned().unwrap_or_default();
    metadata["annotations"] = json!(exposed.annotations);
    let mut spec = json!({
        "type": exposed.service_type,
        "selector": names::pool_selector(&network.name, &pool.name),
        "ports": [service_port()],
    });
    keep_ready_peers(&mut spec, observed.pools.get(&pool.name));
    without_empty(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}))
}

/// Opens the port for the namespaces of the pool's service accounts. A caller with the token of a Secret may
/// be anywhere.
fn policy(
    metadata: &Value,
    network: &Validated,
    admitted: &[Application],
    observed: &ObservedNetwork,
    pool: &Pool,
) -> Value {
    let namespaces: Option<BTreeSet<&String>> = applications::of_pool(&network.spec, admitted, &pool.name)
        .into_iter()
        .map(|it| Some(it.service_account.as_ref()?.namespace.as_ref().unwrap_or(&observed.namespace)))
        .collect();
    let ports = json!([{"port": PORT_APPLICATIONS, "protocol": "TCP"}]);
    let mut spec = json!({
        "podSelector": {"matchLabels": names::pool_selector(&network.name, &pool.name)},
        "policyTypes": ["Ingress"],
    });
    match namespaces {
        None => spec["ingress"] = json!([{"ports": ports}]),
        // No team uses its grant yet. A policy without rules admits nothing.
        Some(namespaces) if namespaces.is_empty() => {}
        Some(namespaces) => {
            spec["ingress"] = json!([{"ports": ports, "from": [select_namespaces(namespaces)]}]);
        }
    }
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec})
}
