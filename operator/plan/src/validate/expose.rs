//! Validates `expose` of a pool: its address, load balancers and gateway.

use core::net::IpAddr;
use std::collections::BTreeMap;

use sorcha_crds::{Expose, Pool, Problem, ServiceType};
use sorcha_text::IpNetwork;
use sorcha_text::address::is_dns_label;

use crate::model::exposure::route_host;
use crate::model::network::pool_path;

/// Maximum number of peers with their own Service, per pool (a guess: what an API server and a cloud's load
/// balancers can handle).
const SERVICES_MAX: u32 = 256;
/// The same limit for type NodePort, where the last digit of the port is the peer's ordinal.
const NODE_PORTS_MAX: u32 = 10;

pub(super) fn problems(path: &str, pool: &Pool) -> Vec<Problem> {
    let Some(expose) = &pool.expose else { return Vec::new() };
    let mut problems = Vec::new();
    let mut wrong = |field: &str, message: &str| {
        problems.push(Problem::new(format!("{path}.expose{field}"), message));
    };
    let is_internal = expose.service_type == ServiceType::ClusterIP;
    if is_internal && expose.external_traffic_policy.is_some() {
        let message = "has no effect for type ClusterIP: remove it, or write another type.";
        wrong(".externalTrafficPolicy", message);
    }
    match &expose.address {
        Some(address) => {
            if let Some(message) = address_problem(address, expose.service_type, pool.peers()) {
                wrong(".address", &message);
            }
        }
        None if expose.per_peer && pool.peers() > SERVICES_MAX => {
            wrong(".perPeer", &too_many(pool.peers(), SERVICES_MAX));
        }
        None if path != "spec" && !expose.per_peer => {
            wrong("", "needs an address, or perPeer: the network's own Service is exposed by spec.expose.");
        }
        None if is_internal && !expose.annotations.is_empty() => {
            wrong(".annotations", "have no effect for type ClusterIP without an address.");
        }
        None => {}
    }
    for (field, message) in [balancer_problems(expose), gateway_problems(expose, pool.peers())].concat() {
        wrong(&field, &message);
    }
    problems
}

fn too_many(peers: u32, peers_max: u32) -> String {
    format!(
        "gives each of {peers} peers a Service of its own; the limit is {peers_max}. Divide them into pools."
    )
}

fn address_problem(address: &str, service_type: ServiceType, replicas: u32) -> Option<String> {
    let by_node = service_type == ServiceType::NodePort;
    let peers_max = if by_node { NODE_PORTS_MAX } else { SERVICES_MAX };
    if replicas > peers_max {
        return Some(too_many(replicas, peers_max));
    }
    let (least, most) = if by_node { (30_000, 32_767) } else { (1, u16::MAX) };
    let of_peer = |ordinal: u32| address.replace("{ordinal}", &ordinal.to_string());
    let is_wrong = |ordinal: &u32| {
        let port = of_peer(*ordinal).rsplit(':').next().and_then(|port| port.parse().ok());
        !port.is_some_and(|port: u16| (least..=most).contains(&port))
    };
    if let Some(ordinal) = (0..replicas.max(1)).find(is_wrong) {
        let host = of_peer(ordinal);
        let example = if by_node { ", such as 3045{ordinal}" } else { "" };
        return Some(format!(
            "'{address}' becomes {host} for peer {ordinal}, whose port is not from {least} to {most}: choose \
             another port{example}."
        ));
    }
    let message = "must end in a port such as 3045{ordinal}: each peer needs its own.";
    (by_node && !address.ends_with("{ordinal}")).then(|| message.to_owned())
}

/// The fields that only load balancers have, each with its problem.
fn balancer_problems(expose: &Expose) -> Vec<(String, String)> {
    let given = [
        (".perPeer", expose.per_peer),
        (".loadBalancerClass", expose.load_balancer_class.is_some()),
        (".loadBalancerSourceRanges", !expose.load_balancer_source_ranges.is_empty()),
    ];
    let misplaced = given
        .into_iter()
        .filter(|(_, is_given)| *is_given && expose.service_type != ServiceType::LoadBalancer);
    let message = "needs type LoadBalancer: set that type, or remove this field.";
    let misplaced = misplaced.map(|(field, _)| (field.to_owned(), message.to_owned()));
    misplaced
        .chain(range_problems(".loadBalancerSourceRanges", &expose.load_balancer_source_ranges))
        .collect()
}

fn gateway_problems(expose: &Expose, peers: u32) -> Vec<(String, String)> {
    let Some(gateway) = &expose.gateway else { return Vec::new() };
    let mut problems = range_problems(".gateway.sourceRanges", &gateway.source_ranges);
    let mut wrong = |message: &str| problems.push((".gateway".to_owned(), message.to_owned()));
    if expose.service_type != ServiceType::ClusterIP {
        wrong("needs type ClusterIP, the default: the gateway has the load balancer.");
    }
    // TLS sends no server name for an IP address (RFC 6066 § 3).
    let is_name = |host: String| {
        host.len() <= 253 && host.parse::<IpAddr>().is_err() && host.split('.').all(is_dns_label)
    };
    let has_names =
        [0, peers.saturating_sub(1)].into_iter().all(|it| route_host(expose, it).is_some_and(is_name));
    if !has_names || expose.address.as_ref().is_some_and(|address| address.ends_with("{ordinal}")) {
        wrong(
            "needs an address with a name for each peer and one port, such as peer-{ordinal}.ledger.example:443.",
        );
    }
    problems
}

/// Kubernetes takes networks only with their prefix length.
fn range_problems(field: &str, ranges: &[String]) -> Vec<(String, String)> {
    let wrong =
        ranges.iter().enumerate().filter(|(_, it)| !it.contains('/') || it.parse::<IpNetwork>().is_err());
    let message =
        |range| format!("'{range}' is not a network: write it as 192.0.2.7/32, 10.0.0.0/8 or 2001:db8::/32.");
    wrong.map(|(index, range)| (format!("{field}[{index}]"), message(range))).collect()
}

/// Reports a name that two peers behind gateways would share. A gateway leads it to only one of them.
pub(super) fn shared_host(pools: &[Pool]) -> Option<Problem> {
    let mut owners = BTreeMap::new();
    for (index, pool) in pools.iter().enumerate() {
        let Some(expose) = pool.expose.as_ref().filter(|expose| expose.gateway.is_some()) else { continue };
        for host in (0..pool.peers().min(SERVICES_MAX)).filter_map(|ordinal| route_host(expose, ordinal)) {
            if let Some(other) = owners.insert(host.clone(), &pool.name).filter(|other| **other != pool.name)
            {
                let message = format!(
                    "{host} is also the name of a peer of pool {other}: give each pool names of its own."
                );
                return Some(Problem::new(format!("{}.expose.address", pool_path(index)), message));
            }
        }
    }
    None
}
