//! Reduces Services, Gateways and TLSRoutes to the address of a load balancer, a gateway's listeners, and its
//! answer to a route.

use std::net::IpAddr;

use serde_json::Value;
use sorcha_operator_plan::exposure::{RouteAnswer, TlsListener};
use sorcha_text::address::is_dns_label;

/// Longest reason or message of a gateway that is kept, in bytes (a guess).
const TEXT_BYTES_MAX: usize = 512;

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The name or IP address of a Service's load balancer. A name is preferred, because it outlasts a change of
/// addresses.
pub(super) fn balancer_host(service: &Value) -> Option<Box<str>> {
    let given = |field: &'static str| {
        items(&service["status"]["loadBalancer"]["ingress"]).filter_map(move |it| it[field].as_str())
    };
    let name = given("hostname").find(|name| name.split('.').all(is_dns_label));
    name.or_else(|| given("ip").find(|ip| ip.parse::<IpAddr>().is_ok())).map(Into::into)
}

/// The listeners of a Gateway that can accept a TLSRoute. Gateway API allows 64 listeners.
pub(super) fn tls_listeners(gateway: &Value) -> Vec<TlsListener> {
    let listeners = items(&gateway["spec"]["listeners"]).filter(|listener| listener["protocol"] == "TLS");
    let listeners = listeners.map(|listener| TlsListener {
        name: listener["name"].as_str().unwrap_or_default().to_owned(),
        hostname: listener["hostname"].as_str().unwrap_or("*").to_owned(),
        is_passthrough: listener["tls"]["mode"] == "Passthrough",
    });
    listeners.collect()
}

/// The answer of the route's gateway to this generation of the route. Answers of a former gateway may stay in
/// the status, and are ignored.
pub(super) fn route_answer(route: &Value, generation: Option<i64>) -> Option<RouteAnswer> {
    let wanted = &route["spec"]["parentRefs"][0];
    let is_wanted = |parent: &&Value| {
        let given = &parent["parentRef"];
        let agrees =
            |field: &str| given[field].is_null() || wanted[field].is_null() || given[field] == wanted[field];
        given["name"] == wanted["name"] && agrees("namespace") && agrees("sectionName")
    };
    let is_current =
        |it: &&Value| it["observedGeneration"].as_i64().is_none_or(|seen| Some(seen) == generation);
    let parents = items(&route["status"]["parents"]).filter(is_wanted);
    let conditions: Vec<&Value> =
        parents.flat_map(|parent| items(&parent["conditions"])).filter(is_current).collect();
    let find = |type_: &str, status: &str| {
        conditions.iter().find(|it| it["type"] == type_ && it["status"] == status)
    };
    let accepted = find("Accepted", "True");
    // One listener that accepts the route is enough.
    let rejection =
        if accepted.is_some() { find("ResolvedRefs", "False") } else { find("Accepted", "False") };
    let Some(rejection) = rejection else { return accepted.map(|_| RouteAnswer::Accepted) };
    let text = |field: &str| {
        let text = rejection[field].as_str().unwrap_or_default();
        text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
    };
    (rejection["reason"] != "Pending")
        .then(|| RouteAnswer::Rejected { reason: text("reason"), message: text("message") })
}
