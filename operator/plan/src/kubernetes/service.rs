//! Builds the Services of a network: a headless one for each pool (a group of peers with one StatefulSet), one for the whole network, and
//! one for each peer that is exposed under its own address.

use serde_json::{Value, json};
use sorcha_crds::{Pool, ServiceType};

use super::{applications, metadata, pool_metadata, without_empty};
use crate::applications::has_any;
use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;
use crate::names::{self, PORT_PEER};

/// Gives each peer its DNS name before it is ready, because peers need each other to become ready.
pub(super) fn headless(network: &Validated, observed: &ObservedNetwork, pool: &Pool) -> Value {
    let name = names::pool(&network.name, &pool.name);
    let mut ports = vec![port("peer", "TCP", PORT_PEER, None)];
    // Applications call the peer that serves their cursor by its own name, and service meshes route only declared ports.
    ports.extend(has_any(&network.spec, &pool.name).then(applications::service_port));
    let spec = json!({
        "clusterIP": "None",
        "publishNotReadyAddresses": true,
        "selector": names::pool_selector(&network.name, &pool.name),
        "ports": ports,
    });
    service(&pool_metadata(&name, network, observed, pool), &spec)
}

/// The Service that leads to the TLS port of any ready peer, for peers outside the cluster. It has the type of `spec.expose`, unless each
/// peer has its own Service.
pub(super) fn shared(network: &Validated, observed: &ObservedNetwork) -> Value {
    let exposed = network.spec.expose.clone().filter(|expose| expose.address.is_none()).unwrap_or_default();
    let mut metadata = metadata(&network.name, network, observed);
    metadata["annotations"] = json!(exposed.annotations);
    let spec = json!({
        "type": exposed.service_type,
        "externalTrafficPolicy": exposed.external_traffic_policy,
        "selector": names::selector(&network.name),
        "ports": ports(network, PORT_PEER, None),
    });
    service(&metadata, &spec)
}

/// A Service for each wanted or running peer of a pool that is exposed under an address. It includes peers that are not ready,
/// because callers need that specific peer. A leaving peer keeps its Service but gets no new one: a quota that refuses the Service would
/// keep the peer from leaving.
pub(super) fn for_each_peer(network: &Validated, observed: &ObservedNetwork, pool: &Pool) -> Vec<Value> {
    let Some(expose) = &pool.expose else { return Vec::new() };
    let Some(address) = &expose.address else { return Vec::new() };
    let current = observed.pools.get(&pool.name).map_or(0, |pool| pool.replicas);
    let of_peer = |ordinal: u32| {
        let with_ordinal = |text: &str| text.replace("{ordinal}", &ordinal.to_string());
        let outside = with_ordinal(address).rsplit(':').next().and_then(|port| port.parse::<u16>().ok())?;
        let name = names::peer(&network.name, &pool.name, ordinal);
        if ordinal >= pool.peers() && !observed.owned.iter().any(|it| it.kind == "Service" && it.name == name)
        {
            return None;
        }
        let mut metadata = pool_metadata(&name, network, observed, pool);
        for (key, value) in &expose.annotations {
            metadata["annotations"][key] = with_ordinal(value).into();
        }
        let mut selector = names::pool_selector(&network.name, &pool.name);
        selector.insert("statefulset.kubernetes.io/pod-name".to_owned(), name);
        let ports = match expose.service_type {
            ServiceType::NodePort => ports(network, PORT_PEER, Some(outside)),
            ServiceType::ClusterIP | ServiceType::LoadBalancer => ports(network, outside, None),
        };
        let spec = json!({
            "type": expose.service_type,
            "externalTrafficPolicy": expose.external_traffic_policy,
            "publishNotReadyAddresses": true,
            "selector": selector,
            "ports": ports,
        });
        Some(service(&metadata, &spec))
    };
    (0..pool.peers().max(current)).filter_map(of_peer).collect()
}

fn service(metadata: &Value, spec: &Value) -> Value {
    without_empty(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}))
}

/// The TLS port, and the same port by UDP if peers answer STUN requests.
fn ports(network: &Validated, number: u16, node_port: Option<u16>) -> Vec<Value> {
    let mut ports = vec![port("peer", "TCP", number, node_port)];
    ports.extend(network.spec.nat.answer_stun.then(|| port("stun", "UDP", number, node_port)));
    ports
}

/// The target is a number, because some clusters do not find named ports of sidecars.
fn port(name: &str, protocol: &str, number: u16, node_port: Option<u16>) -> Value {
    json!({
        "name": name,
        "protocol": protocol,
        "port": number,
        "nodePort": node_port,
        "targetPort": PORT_PEER,
    })
}
