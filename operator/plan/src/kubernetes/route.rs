//! Builds a TLSRoute (Gateway API v1) for each peer of a pool behind a gateway. The gateway chooses the route
//! by the server name in a caller's TLS handshake (SNI), and passes the connection to that peer's Service
//! without ending TLS.

use serde_json::{Value, json};
use sorcha_crds::Pool;

use super::service::{outside_port, peers_with_own};
use super::{pool_metadata, without_empty};
use crate::model::exposure::{ROUTE_KIND, RouteSupport, route_host};
use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;

/// No route is planned while the operator cannot use the kind: a refused object would hold up rollouts.
pub(super) fn for_each_peer(network: &Validated, observed: &ObservedNetwork, pool: &Pool) -> Vec<Value> {
    let is_available = observed.exposure.route_support == RouteSupport::Available;
    let Some(expose) = pool.expose.as_ref().filter(|_| is_available) else { return Vec::new() };
    let Some(gateway) = &expose.gateway else { return Vec::new() };
    let of_peer = |(ordinal, name): (u32, String)| {
        Some(without_empty(json!({
            "apiVersion": "gateway.networking.k8s.io/v1",
            "kind": ROUTE_KIND,
            "metadata": pool_metadata(&name, network, observed, pool),
            "spec": {
                "parentRefs": [{"name": gateway.name, "namespace": gateway.namespace, "sectionName": gateway.section_name}],
                "hostnames": [route_host(expose, ordinal)?],
                "rules": [{"backendRefs": [{"name": name, "port": outside_port(expose, ordinal)?}]}],
            },
        })))
    };
    peers_with_own(ROUTE_KIND, network, observed, pool).into_iter().filter_map(of_peer).collect()
}
