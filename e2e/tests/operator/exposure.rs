//! Routes for a gateway, and load balancers. One test has Traefik answer the routes; the others write the
//! status that a gateway's or a cloud's controller would.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::definitions::await_established;
use sorcha_e2e::node::{WITH_PEERS, address_of};
use sorcha_e2e::ports::free_ports;
use sorcha_e2e::{apiserver, lab, plain, require, skip, wait};

use crate::rights::install;
use sorcha_e2e::space::{SOON, Space, World, assets, on_newest_server};

fn behind_gateway(replicas: u32) -> Value {
    json!({
        "replicas": replicas,
        "expose": { "address": "Peer-{ordinal}.uk.example:443", "gateway": { "name": "edge", "namespace": "gateways" } },
    })
}

/// Answers a route as the controller of its gateway does.
fn answer(space: &Space<'_>, route: &str, status: &str, reason: &str) -> anyhow::Result<()> {
    let held = space.await_held("tlsroutes", route, |_| true)?;
    let parent = json!({
        "parentRef": held["spec"]["parentRefs"][0], "controllerName": "tests.example/gateway",
        "conditions": [{
            "type": "Accepted", "status": status, "reason": reason, "message": "",
            "observedGeneration": held["metadata"]["generation"], "lastTransitionTime": "2026-01-01T00:00:00Z",
        }],
    });
    let at = space.path("tlsroutes", &format!("{route}/status"));
    space.world.rest.merge(&at, &json!({ "status": { "parents": [parent] } }))?.ok().map(drop)
}

fn await_routes(space: &Space<'_>, count: usize) -> anyhow::Result<()> {
    wait::until(&format!("{count} routes"), SOON, || {
        (space.world.rest.list(&space.path("tlsroutes", "")).ok()?.len() == count).then_some(())
    })
}

#[test]
fn routes_follow_the_peers_and_the_status_follows_the_gateway() -> anyhow::Result<()> {
    let assets = require!(assets());
    // A server of its own, because the test adds a definition.
    let world = World::start(assets.last().context("there are servers")?)?;
    let space = Space::create(&world, &format!("{WITH_PEERS}gateway"))?;
    space.network("a", &behind_gateway(2))?;
    let operator = space.operator()?;
    let message = space.await_condition("a", "Exposed", "False", Some("GatewayApiMissing"))?;
    ensure!(message.contains("Install the definitions"), "{message}");
    space.await_ready("a").with_context(|| operator.log_tail())?;

    install(&world, "TLSRoute", "gateway.networking.k8s.io")?;
    wait::until("the operator notices the definition", Duration::from_secs(150), || {
        space.get("tlsroutes", "a-peers-1").ok()?
    })?;
    space.await_condition("a", "Exposed", "Unknown", Some("RoutesPending"))?;
    let route = space.held("tlsroutes", "a-peers-1")?;
    let wanted = json!({
        "parentRefs": [{ "name": "edge", "namespace": "gateways" }], "hostnames": ["peer-1.uk.example"],
        "rules": [{ "backendRefs": [{ "name": "a-peers-1", "port": 443 }] }],
    });
    ensure!(route["spec"] == wanted, "{route}");

    answer(&space, "a-peers-0", "True", "Accepted")?;
    answer(&space, "a-peers-1", "False", "NotAllowedByListeners")?;
    let message = space.await_condition("a", "Degraded", "True", Some("RouteRejected"))?;
    ensure!(message.contains("a-peers-1") && message.contains("allowedRoutes"), "{message}");
    answer(&space, "a-peers-1", "True", "Accepted")?;
    space.await_condition("a", "Exposed", "True", None)?;
    space.await_condition("a", "Linked", "True", None)?;
    space.await_rest()?;
    space.stays_quiet(Duration::from_secs(3))?;

    // The former gateway's answer does not count for another one, and no pod is replaced.
    let template = || anyhow::Ok(space.held("statefulsets", "a-peers")?["spec"]["template"].clone());
    let before = template()?;
    space.change("a", &json!({ "expose": { "gateway": { "name": "other" } } }))?;
    space.await_condition("a", "Exposed", "Unknown", Some("RoutesPending"))?;
    ensure!(template()? == before);

    install(&world, "Gateway", "gateway.networking.k8s.io")?;
    let terminating = json!({
        "apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway", "metadata": { "name": "web" },
        "spec": { "listeners": [{ "name": "all", "protocol": "TLS", "tls": { "mode": "Terminate" } }] },
    });
    world.rest.create(&space.path("gateways", ""), &terminating)?.ok()?;
    space.change("a", &json!({ "expose": { "gateway": { "name": "web", "namespace": null } } }))?;
    space.await_condition("a", "Exposed", "False", Some("GatewayTerminatesTls"))?;

    space.change("a", &json!({ "replicas": 1 }))?;
    await_routes(&space, 1).with_context(|| operator.log_tail())?;
    space.change("a", &json!({ "expose": null }))?;
    await_routes(&space, 0)?;
    space.await_held("sorchapeernetworks", "a", |held| {
        sorcha_e2e::space::condition(held, "Exposed").is_none()
    })?;
    space.was_allowed()?;
    operator.stop()?;

    // The role of an earlier version, in a cluster that has Gateway API.
    for mut role in world.rest.list(&space.path("roles", ""))? {
        role["rules"]
            .as_array_mut()
            .context("rules")?
            .retain(|rule| rule["resources"] != json!(["tlsroutes"]));
        let at = space.path("roles", role["metadata"]["name"].as_str().context("a name")?);
        world.rest.merge(&at, &json!({ "rules": role["rules"] }))?.ok()?;
    }
    let _operator = space.operator()?;
    space.network("b", &behind_gateway(0))?;
    space.await_condition("b", "Exposed", "False", Some("RoutesForbidden"))?;
    space.await_condition("a", "Degraded", "False", None).map(drop)
}

/// Traefik as the controller of Gateways; dropping it stops it.
struct Traefik(Child);

impl Drop for Traefik {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// No traffic passes: Kubernetes refuses the loopback addresses of the simulated pods as endpoints.
#[test]
fn traefik_accepts_the_routes_once_its_listener_admits_them() -> anyhow::Result<()> {
    let assets = require!(assets());
    let traefik = require!(lab::find_traefik());
    let Some(definitions) = apiserver::built("gateway-api").filter(|it| it.is_dir()) else {
        skip!("the definitions of Gateway API are missing (`cargo xtask test --install=kubernetes`)");
    };
    let world = World::start(assets.last().context("there are servers")?)?;
    world.server.kubectl(&["apply", "--server-side", "--filename", &definitions.to_string_lossy()])?.ok()?;
    await_established(|args| world.server.kubectl(args))?;
    let space = Space::create(&world, "traefik")?;
    sorcha_e2e::space::create_namespace(&world, "gateways")?;
    let [port, ..] = free_ports()?;
    let apply = |object: Value| world.server.kubectl_with(&["apply"], &object.to_string())?.ok().map(drop);
    let listen = |hostname: &str, namespaces: &str| {
        apply(json!({
            "apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway",
            "metadata": { "name": "edge", "namespace": "gateways" },
            "spec": { "gatewayClassName": "traefik", "listeners": [{
                "name": "peers", "protocol": "TLS", "port": port, "hostname": hostname, "tls": { "mode": "Passthrough" },
                "allowedRoutes": { "namespaces": { "from": namespaces } },
            }]},
        }))
    };
    apply(json!({
        "apiVersion": "gateway.networking.k8s.io/v1", "kind": "GatewayClass", "metadata": { "name": "traefik" },
        "spec": { "controllerName": "traefik.io/gateway-controller" },
    }))?;
    listen("*.uk.example", "Same")?;
    let slice = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": { "name": "a-peers-0", "namespace": space.name, "labels": { "kubernetes.io/service-name": "a-peers-0" } },
        "ports": [{ "name": "peer", "port": 7450 }], "endpoints": [],
    });
    apply(slice)?;
    let mut command = Command::new(traefik);
    command.env_clear().env("KUBECONFIG", world.server.kubeconfig()).stdin(Stdio::null());
    command.args(["--providers.kubernetesgateway=true", "--global.checknewversion=false"]);
    let _traefik = Traefik(command.arg(format!("--entrypoints.peers.address=127.0.0.1:{port}")).spawn()?);
    space.network("a", &behind_gateway(1))?;
    let _operator = space.operator()?;
    let await_remedy = |remedy: &str| {
        space.await_held("sorchapeernetworks", "a", |held| {
            sorcha_e2e::space::condition_message(held, "Exposed", "False", Some("RouteRejected"))
                .is_some_and(|it| it.contains(remedy))
        })
    };
    await_remedy("allowedRoutes admit namespace traefik")?;
    listen("*.us.example", "All")?;
    await_remedy("wildcard that covers")?;
    listen("*.uk.example", "All")?;
    space.await_condition("a", "Exposed", "True", None)?;
    // The definition adds defaults to a route, which are no reason to write it again.
    space
        .world
        .rest
        .merge(&space.path("tlsroutes", "a-peers-0"), &json!({ "metadata": { "labels": { "team": "a" } } }))?
        .ok()?;
    space.await_rest()?;
    let writes = space.writes(jiff::Timestamp::UNIX_EPOCH);
    ensure!(
        writes.iter().filter(|it| it.resource == "tlsroutes").count() == 1,
        "{}",
        sorcha_e2e::space::lines(&writes)
    );
    space.was_allowed()
}

fn assign(space: &Space<'_>, service: &str, ingress: &Value) -> anyhow::Result<()> {
    space.await_held("services", service, |held| held["spec"]["type"] == "LoadBalancer")?;
    let status = json!({ "status": { "loadBalancer": { "ingress": [ingress] } } });
    space.world.rest.merge(&space.path("services", &format!("{service}/status")), &status)?.ok().map(drop)
}

#[test]
fn peers_advertise_the_addresses_of_their_balancers() -> anyhow::Result<()> {
    on_newest_server("peers_advertise_the_addresses_of_their_balancers", |space| {
        let expose = json!({
            "type": "LoadBalancer", "loadBalancerClass": "tests.example/one", "loadBalancerSourceRanges": ["192.0.2.0/24"],
        });
        space.network("a", &json!({ "replicas": 1, "expose": expose }))?;
        let _operator = space.operator()?;
        let await_address = |address: &str| {
            space
                .await_held("sorchapeernetworks", "a", |held| held["status"]["addresses"] == json!([address]))
        };
        assign(space, "a", &json!({ "hostname": "localhost" }))?;
        await_address("localhost:7450")?;
        space.await_ready("a")?;
        let pod = || anyhow::Ok(space.held("pods", "a-peers-0")?["metadata"]["uid"].clone());
        let before = pod()?;

        space.change("a", &json!({ "expose": { "perPeer": true } }))?;
        space.await_condition("a", "Exposed", "Unknown", Some("BalancersPending"))?;
        let spec = space.await_held("services", "a-peers-0", |_| true)?["spec"].clone();
        for field in ["loadBalancerClass", "loadBalancerSourceRanges"] {
            ensure!(spec[field] == expose[field], "{spec}");
        }
        let api = format!("{}:7451", address_of(&space.name, "a-peers-0"));
        for (ip, address) in [("127.0.0.9", "127.0.0.9:7450"), ("::1", "[::1]:7450")] {
            assign(space, "a-peers-0", &json!({ "ip": ip }))?;
            await_address(address)?;
            wait::until(&format!("the peer advertises {address}"), SOON, || {
                plain::ask(&api, "/v1/status").filter(|(_, status)| status.contains(address))
            })?;
        }
        space.await_condition("a", "Exposed", "True", None)?;
        ensure!(pod()? == before, "the pod was replaced");
        space.await_rest()?;

        space.change("a", &json!({ "expose": { "loadBalancerClass": "tests.example/two" } }))?;
        let message = space.await_condition("a", "Degraded", "True", Some("ObjectInvalid"))?;
        ensure!(message.contains("delete the Service"), "{message}");
        Ok(())
    })
}
