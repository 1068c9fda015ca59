//! How peers are reached from outside the cluster: what the manifest's `expose` means for one peer, and what
//! load balancers and gateways report.

use std::collections::BTreeMap;

use sorcha_crds::{Expose, Pool};

use crate::names::{self, PORT_PEER};

pub(crate) const ROUTE_KIND: &str = "TLSRoute";
/// The default of `expose.gateway.sourceRanges`: the networks in which clusters have their pods and nodes
/// (RFC 1918, RFC 6598, RFC 4193).
const PRIVATE_NETWORKS: [&str; 5] =
    ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"];

/// What the cluster's load balancers and gateways report.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObservedExposure {
    pub route_support: RouteSupport,
    /// By TLSRoute: the gateway's answer to its newest form. A route without an answer has no entry.
    pub routes: BTreeMap<String, RouteAnswer>,
    /// By Service: the name or IP address that its load balancer was given.
    pub balancers: BTreeMap<String, String>,
    /// By pool: the listeners of its Gateway. A Gateway that the operator cannot read has no entry.
    pub listeners: BTreeMap<String, Vec<TlsListener>>,
}

/// A Gateway's listener of protocol TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsListener {
    /// What `sectionName` refers to.
    pub name: String,
    /// A host or a wildcard, such as `*.uk.example`; `*` if the listener serves all hosts.
    pub hostname: String,
    /// Its mode is `Passthrough`. Otherwise the gateway answers the handshake itself.
    pub is_passthrough: bool,
}

impl TlsListener {
    pub(crate) fn serves(&self, host: &str) -> bool {
        self.hostname == host || self.hostname.strip_prefix('*').is_some_and(|suffix| host.ends_with(suffix))
    }
}

/// Whether the operator can use TLSRoutes (gateway.networking.k8s.io/v1).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum RouteSupport {
    /// The API server has not answered yet.
    #[default]
    Unknown,
    /// The cluster lacks the definition, or has only earlier versions of it.
    Missing,
    Forbidden,
    Available,
}

/// A gateway's answer to a route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RouteAnswer {
    /// The gateway accepts the route, and has found its Service.
    Accepted,
    /// The route's condition `Accepted` or `ResolvedRefs` is false.
    Rejected {
        /// The condition's reason, such as `NotAllowedByListeners`.
        reason: String,
        /// The condition's message; may be empty.
        message: String,
    },
}

impl ObservedExposure {
    /// `host:port` of the load balancer of a Service on the peer port; none until it has an address.
    pub(crate) fn balancer_address(&self, service: &str) -> Option<String> {
        let host = self.balancers.get(service)?;
        Some(if host.contains(':') { format!("[{host}]:{PORT_PEER}") } else { format!("{host}:{PORT_PEER}") })
    }

    /// The address that a peer's balancer was given, if the manifest names none for the peer.
    pub(crate) fn assigned_address(&self, network: &str, pool: &Pool, ordinal: u32) -> Option<String> {
        pool.expose.as_ref().filter(|expose| expose.per_peer && expose.address.is_none())?;
        self.balancer_address(&names::peer(network, &pool.name, ordinal))
    }
}

/// `host:port` of a peer by the manifest.
pub(crate) fn named_address(expose: &Expose, ordinal: u32) -> Option<String> {
    Some(expose.address.as_ref()?.replace("{ordinal}", &ordinal.to_string()))
}

/// The host of a peer's address as a route spells it: in lower case, and without a final dot.
pub(crate) fn route_host(expose: &Expose, ordinal: u32) -> Option<String> {
    let address = named_address(expose, ordinal)?;
    Some(address.rsplit_once(':')?.0.trim_end_matches('.').to_ascii_lowercase())
}

/// The networks from which a gateway connects to a pool's peers; none without a gateway.
pub(crate) fn gateway_networks(pool: &Pool) -> Option<Vec<String>> {
    let given = &pool.expose.as_ref()?.gateway.as_ref()?.source_ranges;
    Some(if given.is_empty() { PRIVATE_NETWORKS.map(str::to_owned).into() } else { given.clone() })
}
