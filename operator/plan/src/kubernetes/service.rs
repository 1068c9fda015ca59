//! Builds the Services of a network: a headless one for each pool, one for the whole network, and one for
//! each peer that is exposed under its own address.

use serde_json::{Value, json};
use sorcha_crds::{Expose, Pool, ServiceType};

use super::endpoints::keep_ready_peers;
use super::{applications, metadata, pool_metadata, without_empty};
use crate::applications::has_port;
use crate::model::exposure::named_address;
use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;
use crate::names::{self, PORT_PEER};

/// Gives each peer its DNS name before it is ready, because peers need each other to become ready.
pub(super) fn headless(network: &Validated, observed: &ObservedNetwork, pool: &Pool) -> Value {
    let name = names::pool(&network.name, &pool.name);
    let mut ports = vec![port("peer", "TCP", PORT_PEER, None)];
    // Applications call the peer that serves their cursor by its own name, and service meshes route only
    // declared ports.
    ports.extend(has_port(&network.spec, &pool.name).then(applications::service_port));
    let spec = json!({
        "clusterIP": "None",
        "publishNotReadyAddresses": true,
        "selector": names::pool_selector(&network.name, &pool.name),
        "ports": ports,
    });
    service(&pool_metadata(&name, network, observed, pool), &spec)
}

/// The Service that leads to the TLS port of any ready peer, for peers outside the cluster. It has the type
/// of `spec.expose`, unless each peer has its own Service.
pub(super) fn shared(network: &Validated, observed: &ObservedNetwork) -> Value {
    let exposed = network.spec.expose.clone().filter(|it| !it.has_service_per_peer()).unwrap_or_default();
    let mut metadata = metadata(&network.name, network, observed);
    metadata["annotations"] = json!(exposed.annotations);
    let mut spec =
        exposed_spec(&exposed, &json!(names::selector(&network.name)), &ports(network, PORT_PEER, None));
    keep_ready_peers(&mut spec, observed.pools.values());
    service(&metadata, &spec)
}

/// A Service for each peer of a pool whose peers have their own. It includes peers that are not ready,
/// because callers need that specific peer.
pub(super) fn for_each_peer(network: &Validated, observed: &ObservedNetwork, pool: &Pool) -> Vec<Value> {
    let Some(expose) = pool.expose.as_ref().filter(|it| it.has_service_per_peer()) else { return Vec::new() };
    let of_peer = |(ordinal, name): (u32, String)| {
        let outside = outside_port(expose, ordinal)?;
        let mut metadata = pool_metadata(&name, network, observed, pool);
        for (key, value) in &expose.annotations {
            metadata["annotations"][key] = value.replace("{ordinal}", &ordinal.to_string()).into();
        }
        let mut selector = names::pool_selector(&network.name, &pool.name);
        selector.insert("statefulset.kubernetes.io/pod-name".to_owned(), name);
        let ports = match expose.service_type {
            ServiceType::NodePort => ports(network, PORT_PEER, Some(outside)),
            ServiceType::ClusterIP | ServiceType::LoadBalancer => ports(network, outside, None),
        };
        let mut spec = exposed_spec(expose, &json!(selector), &ports);
        spec["publishNotReadyAddresses"] = true.into();
        Some(service(&metadata, &spec))
    };
    peers_with_own("Service", network, observed, pool).into_iter().filter_map(of_peer).collect()
}

/// Ordinal and name of the peers that get an object of this kind each. A leaving peer keeps its object but
/// gets no new one: a quota that refuses the object would keep the peer from leaving.
pub(super) fn peers_with_own(
    kind: &str,
    network: &Validated,
    observed: &ObservedNetwork,
    pool: &Pool,
) -> Vec<(u32, String)> {
    let current = observed.pools.get(&pool.name).map_or(0, |pool| pool.replicas);

    (0..pool.peers().max(current))
        .map(|ordinal| (ordinal, names::peer(&network.name, &pool.name, ordinal)))
        .filter(|(ordinal, name)| *ordinal < pool.peers() || observed.owns(kind, name))
        .collect()
}

/// The port at which a peer is reached from outside; none if the address gives a leaving peer an invalid one.
pub(super) fn outside_port(expose: &Expose, ordinal: u32) -> Option<u16> {
    named_address(expose, ordinal).map_or(Some(PORT_PEER), |address| address.rsplit(':').next()?.parse().ok())
}

fn exposed_spec(expose: &Expose, selector: &Value, ports: &[Value]) -> Value {
    json!({
        "type": expose.service_type,
        "externalTrafficPolicy": expose.external_traffic_policy,
        "loadBalancerClass": expose.load_balancer_class,
        "loadBalancerSourceRanges": expose.load_balancer_source_ranges,
        "selector": selector,
        "ports": ports,
    })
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
