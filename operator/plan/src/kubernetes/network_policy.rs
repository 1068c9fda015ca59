//! Builds the NetworkPolicy for a network's pods. The TLS port is open to all, because it requires a
//! certificate. The admin port (metrics and probes) is open to the pods that the manifest names, else to
//! the namespaces that the operator's options name, else to all pods of the cluster. Other ports are open
//! only if the manifest says so, because policies add up: no policy of the user could close them again.
//! Outgoing connections are not restricted.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use sorcha_crds::PodChoice;

use super::{merge, metadata};
use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;
use crate::names::{self, PORT_ADMIN, PORT_PEER};

/// Port on which Istio's ambient mode delivers traffic for any port of a pod (HBONE).
const PORT_AMBIENT: i32 = 15_008;
/// Source addresses of the kubelet's probes in Istio's ambient mode, for IPv4 and IPv6. Without that mode
/// most clusters always admit the probes (istio.io, "Ambient and Kubernetes NetworkPolicy").
const PROBES_AMBIENT: [&str; 2] = ["169.254.7.127/32", "fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128"];

/// The NetworkPolicy; `None` if the manifest turns it off.
pub(super) fn build(network: &Validated, observed: &ObservedNetwork) -> Option<Value> {
    let rules = &network.spec.network_policy;
    if !rules.enabled {
        return None;
    }
    let mut scrapers: Vec<Value> = rules.metrics_from.iter().map(chosen_pods).collect();
    if scrapers.is_empty() {
        scrapers.push(match observed.metrics_namespaces.as_slice() {
            [] => json!({"namespaceSelector": {}}),
            namespaces => select_namespaces(namespaces),
        });
    }
    if rules.open_ports.contains(&PORT_AMBIENT) {
        scrapers.extend(PROBES_AMBIENT.map(|cidr| json!({"ipBlock": {"cidr": cidr}})));
    }
    let port = |number: i32, protocol: &str| json!({"port": number, "protocol": protocol});
    let mut peer_ports = vec![port(PORT_PEER.into(), "TCP")];
    peer_ports.extend(network.spec.nat.answer_stun.then(|| port(PORT_PEER.into(), "UDP")));
    let mut ingress = vec![
        json!({"ports": peer_ports}),
        json!({"ports": [port(PORT_ADMIN.into(), "TCP")], "from": scrapers}),
    ];
    let of_containers = container_ports(network).filter(|_| rules.open_container_ports == Some(true));
    let open = rules.open_ports.iter().map(|port| (*port, "TCP"));
    let others: BTreeSet<(i32, &str)> = of_containers.chain(open).collect();
    if !others.is_empty() {
        let ports: Vec<Value> = others.into_iter().map(|(number, protocol)| port(number, protocol)).collect();
        ingress.push(json!({"ports": ports}));
    }
    Some(json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": metadata(&network.name, network, observed),
        "spec": {
            "podSelector": {"matchLabels": names::selector(&network.name)},
            "policyTypes": ["Ingress"],
            "ingress": ingress,
        },
    }))
}

/// An entry of a policy's `from` that selects all pods of these namespaces.
pub(super) fn select_namespaces<'a>(namespaces: impl IntoIterator<Item = &'a String>) -> Value {
    let names: BTreeSet<&String> = namespaces.into_iter().collect();
    let is_listed = json!({"key": "kubernetes.io/metadata.name", "operator": "In", "values": names});
    json!({"namespaceSelector": {"matchExpressions": [is_listed]}})
}

/// Port and protocol of each port of the containers beside the peers, in all pools.
fn container_ports(network: &Validated) -> impl Iterator<Item = (i32, &str)> {
    let templates = network.pools.iter().filter_map(|pool| pool.pod_template.as_ref());
    templates.flat_map(|template| merge::container_ports(&template.0))
}

/// The ports of containers that the policy closes, although the manifest does not say that it should.
pub(crate) fn list_undecided_ports(network: &Validated) -> BTreeSet<(i32, &str)> {
    let rules = &network.spec.network_policy;
    if !rules.enabled || rules.open_container_ports.is_some() {
        return BTreeSet::new();
    }
    let is_open = |(number, protocol): &(i32, &str)| *protocol == "TCP" && rules.open_ports.contains(number);
    container_ports(network).filter(|port| !is_open(port)).collect()
}

/// Such as `8080/TCP, 53/UDP`; `None` if there is no port.
pub(crate) fn describe_ports(ports: &BTreeSet<(i32, &str)>) -> Option<String> {
    let names: Vec<String> = ports.iter().map(|(number, protocol)| format!("{number}/{protocol}")).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// Converts an entry of `metricsFrom` to selectors. Without namespace labels they select pods of the
/// network's own namespace.
fn chosen_pods(choice: &PodChoice) -> Value {
    let selectors =
        [("namespaceSelector", &choice.namespace_labels), ("podSelector", &choice.pod_labels)].into_iter();
    let given = selectors.filter(|(_, labels)| !labels.is_empty());
    given.map(|(selector, labels)| (selector.to_owned(), json!({"matchLabels": labels}))).collect()
}
