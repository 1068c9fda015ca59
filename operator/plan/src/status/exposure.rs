//! Reports whether gateways and load balancers lead to the peers (the condition `Exposed`), and at which
//! addresses.

use sorcha_crds::{Gateway, Pool, ServiceType};
use sorcha_problems::Command;

use super::conditions::{Verdict, no, unknown_because, yes};
use crate::model::exposure::{RouteAnswer, RouteSupport, TlsListener, named_address, route_host};
use crate::model::finding::{Finding, FindingKind, NextStep};
use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;
use crate::model::reason::Reason;
use crate::names;
use crate::peer_config::SEEDS;
use crate::wording::{count_peers, without_full_stop};

/// The condition `Exposed`, and a finding for `Degraded` if a person has to act. No condition without a
/// gateway or `perPeer`.
pub(super) fn assess(network: &Validated, observed: &ObservedNetwork) -> (Option<Verdict>, Option<Finding>) {
    let mut is_asked = false;
    let mut obstacles = Vec::new();
    for pool in &network.pools {
        let Some(expose) = &pool.expose else { continue };
        is_asked |= expose.gateway.is_some() || expose.per_peer;
        if let Some(gateway) = &expose.gateway {
            obstacles.extend(route_obstacle(network, observed, pool, gateway));
        } else if expose.per_peer {
            obstacles.extend(balancer_obstacle(network, observed, pool));
        }
    }
    if let Some(fault) = obstacles.iter().find(|it| it.kind == FindingKind::Degraded) {
        return (Some(no(fault.reason.as_str(), fault.message())), Some(fault.clone()));
    }
    let verdict = match obstacles.first() {
        Some(pending) => unknown_because(pending.clone()),
        None => yes(
            "AllExposed",
            "Every exposed peer has an accepted route, or a load balancer with an address. No connection from outside the cluster was \
             tested: see \"Test from outside\" in docs/operating/gateway.md.",
        ),
    };
    (is_asked.then_some(verdict), None)
}

/// The addresses at which peers outside the cluster can join.
pub(super) fn addresses(network: &Validated, observed: &ObservedNetwork) -> Vec<String> {
    let mut addresses = Vec::new();
    for pool in &network.pools {
        let Some(expose) = &pool.expose else { continue };
        if expose.has_service_per_peer() {
            addresses.extend((0..pool.peers().min(SEEDS)).filter_map(|ordinal| {
                named_address(expose, ordinal)
                    .or_else(|| observed.exposure.assigned_address(&network.name, pool, ordinal))
            }));
        } else if expose.service_type == ServiceType::LoadBalancer {
            addresses.extend(observed.exposure.balancer_address(&network.name));
        }
    }
    addresses
}

fn peer_names(network: &Validated, pool: &Pool) -> Vec<String> {
    (0..pool.peers()).map(|ordinal| names::peer(&network.name, &pool.name, ordinal)).collect()
}

fn route_obstacle(
    network: &Validated,
    observed: &ObservedNetwork,
    pool: &Pool,
    gateway: &Gateway,
) -> Option<Finding> {
    match observed.exposure.route_support {
        RouteSupport::Available => {}
        RouteSupport::Unknown => {
            let facts = "The API server has not said yet whether it knows TLSRoute.";
            let step = "If this lasts, read the operator's log.";
            return Some(Finding::progressing(Reason::RoutesPending, facts).with_step(step));
        }
        RouteSupport::Missing => {
            let facts = "The cluster does not know TLSRoute of gateway.networking.k8s.io/v1, so no peer is reached through the gateway.";
            let step = "Install the definitions of Gateway API 1.5 or later, which the operator notices within two minutes, or use \
                        expose.type LoadBalancer in place of expose.gateway.";
            return Some(Finding::degraded(Reason::GatewayApiMissing, facts, step));
        }
        RouteSupport::Forbidden => {
            let facts =
                "The operator may not list tlsroutes of gateway.networking.k8s.io, so no peer gets a route.";
            let step = "Give it the permissions from the Helm chart of the same version; it notices them within two minutes.";
            return Some(Finding::degraded(Reason::RoutesForbidden, facts, step));
        }
    }
    let name = &gateway.name;
    let namespace = gateway.namespace.as_ref().unwrap_or(&observed.namespace);
    let peers = peer_names(network, pool);
    let routes = &observed.exposure.routes;
    for peer in &peers {
        if let Some(RouteAnswer::Rejected { reason, message }) = routes.get(peer) {
            let answer = if message.is_empty() {
                reason.clone()
            } else {
                format!("{reason}: {}", without_full_stop(message))
            };
            let facts = format!("Gateway {namespace}/{name} rejects TLSRoute {peer} ({answer}).");
            return Some(Finding::degraded(
                Reason::RouteRejected,
                facts,
                remedy(reason, &observed.namespace),
            ));
        }
    }
    if let Some(listener) = find_terminating_listener(observed, pool, gateway) {
        let facts = format!(
            "Listener {} of Gateway {namespace}/{name} terminates TLS, so no handshake reaches a peer.",
            listener.name
        );
        let step = "Set its tls.mode to Passthrough, or name such a listener in expose.gateway.sectionName.";
        return Some(Finding::degraded(Reason::GatewayTerminatesTls, facts, step));
    }
    let unanswered = peers.iter().find(|peer| !routes.contains_key(*peer))?;
    let facts = format!("Gateway {namespace}/{name} has not answered TLSRoute {unanswered} yet.");
    let step = NextStep::run(
        "If this lasts, check that the Gateway exists and that its controller supports TLSRoute",
        Command::kubectl(["describe", "gateway", "--namespace", namespace, name]),
    );
    Some(Finding::progressing(Reason::RoutesPending, facts).with_step(step))
}

/// A listener in mode `Terminate` accepts a TLSRoute too. Returns one if a peer has only such listeners.
fn find_terminating_listener<'a>(
    observed: &'a ObservedNetwork,
    pool: &Pool,
    gateway: &Gateway,
) -> Option<&'a TlsListener> {
    let listeners = observed.exposure.listeners.get(&pool.name)?;
    let expose = pool.expose.as_ref()?;
    let is_named =
        |listener: &TlsListener| gateway.section_name.as_ref().is_none_or(|name| *name == listener.name);
    (0..pool.peers()).filter_map(|ordinal| route_host(expose, ordinal)).find_map(|host| {
        let serving = listeners.iter().filter(|listener| is_named(listener) && listener.serves(&host));
        serving.max_by_key(|listener| listener.is_passthrough).filter(|best| !best.is_passthrough)
    })
}

/// What to do about a reason of Gateway API's `RouteConditionReason`.
fn remedy(reason: &str, namespace: &str) -> String {
    match reason {
        "NotAllowedByListeners" => format!(
            "Give the Gateway a listener of protocol TLS in mode Passthrough whose allowedRoutes admit namespace {namespace}."
        ),
        "NoMatchingListenerHostname" => "Make the listener's hostname a wildcard that covers the host of expose.address.".to_owned(),
        "NoMatchingParent" => "Name a listener of the Gateway in expose.gateway.sectionName, or remove that field.".to_owned(),
        _ => "Check that the Gateway has a listener of protocol TLS in mode Passthrough, and read its controller's log.".to_owned(),
    }
}

fn balancer_obstacle(network: &Validated, observed: &ObservedNetwork, pool: &Pool) -> Option<Finding> {
    let mut waiting = peer_names(network, pool);
    waiting.retain(|peer| !observed.exposure.balancers.contains_key(peer));
    let first = waiting.first()?;
    let facts =
        format!("No load balancer has an address yet for {}, such as {first}.", count_peers(waiting.len()));
    let step = NextStep::run(
        "If this lasts, check expose.loadBalancerClass and the Events of the Service",
        Command::kubectl(["describe", "service", first]),
    );
    Some(Finding::progressing(Reason::BalancersPending, facts).with_step(step))
}
