//! Scaling up and down, an application in its peer's pod, namespace deletion, and Pod Security.

use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde_json::json;
use sorcha_e2e::cluster::{Cluster, ClusterNetwork, OPERATOR_NAMESPACE, check};
use sorcha_e2e::wait;
use sorcha_e2e::{figure, require};

/// Timeout for each step.
const DONE_MAX: Duration = Duration::from_secs(300);

#[test]
fn growing_to_ten_and_back_restarts_no_other_pod() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    cluster.install()?;
    let network = ClusterNetwork::start(cluster, "scaled", 3)?;
    let first = network.pods()?;
    let mut ids = Vec::new();
    for (at, peer) in network.peers(3).iter().enumerate() {
        ids.push(network.submit(peer, &format!("before {at}"))?);
    }
    let began = Instant::now();
    network.kubectl(&["scale", "spn/scaled", "--replicas=10"])?;
    let grown = network.await_pods(10, &[])?;
    network.await_ready()?;
    let grew = began.elapsed();
    check(grown[..3] == first[..], "growing changed the pods that were there")?;
    network.await_held(&network.peers(10), &ids)?;
    // Submit at the peers that will be removed.
    for peer in &network.peers(10)[3..] {
        ids.push(network.submit(peer, &format!("at {peer}"))?);
    }
    let began = Instant::now();
    network.kubectl(&["scale", "spn/scaled", "--replicas=3"])?;
    let left =
        wait::until("seven peers have left", DONE_MAX, || network.pods().ok().filter(|pods| pods.len() == 3));
    let left = left.with_context(|| network.story())?;
    network.await_ready()?;
    figure(&format!(
        "3 to 10 in {:.1} s, 10 to 3 in {:.1} s",
        grew.as_secs_f64(),
        began.elapsed().as_secs_f64()
    ))?;
    check(left == first, "shrinking changed the pods that stay")?;
    network.await_held(&network.peers(3), &ids)
}

#[test]
fn an_application_speaks_to_its_peer_on_loopback() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    cluster.install()?;
    let network = ClusterNetwork::new(cluster, "application")?;
    let image = concat!("sorcha-peer:", env!("CARGO_PKG_VERSION"));
    // The peer binary acts as a client here: it reads what arrives at the peer in its pod.
    let application = json!({
        "name": "application",
        "image": image,
        "args": ["tail", "--api", "127.0.0.1:7451"],
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": {"drop": ["ALL"]},
        },
    });
    network.apply(&json!({"replicas": 2, "podTemplate": {"spec": {"containers": [application]}}}))?;
    network.await_ready()?;
    // One application submits to its own peer; each application then reads the transaction from its own peer.
    let began = Instant::now();
    let exec = ["exec", "application-peers-0", "-c", "application", "--", "/sorcha-peer"];
    let submit = ["submit", "--api", "127.0.0.1:7451", "--text", "for every application"];
    network.kubectl(&[&exec[..], &submit].concat())?;
    for peer in network.peers(2) {
        let read = wait::until(&format!("the application of {peer} reads it"), DONE_MAX, || {
            let log = network.kubectl(&["logs", &peer, "-c", "application"]).ok()?;
            log.contains("for every application").then_some(())
        });
        read.with_context(|| network.story())?;
    }
    figure(&format!(
        "submitted by one application and read by both, each at 127.0.0.1:7451, in {:.1} s",
        began.elapsed().as_secs_f64()
    ))?;
    let pods = network.pods()?;
    check(pods.iter().all(|pod| pod.restarts == 0), "the peer was there before its application")
}

#[test]
fn an_application_that_ends_slowly_leaves_its_peer_time_to_end() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    cluster.install()?;
    let network = ClusterNetwork::new(cluster, "slow")?;
    // The preStop sleep exceeds the peer's shutdown deadline. Kubernetes signals the peer only after the
    // application has exited.
    let application = json!({
        "name": "application",
        "image": concat!("sorcha-peer:", env!("CARGO_PKG_VERSION")),
        "args": ["tail", "--api", "127.0.0.1:7451"],
        "lifecycle": {"preStop": {"sleep": {"seconds": 25}}},
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": {"drop": ["ALL"]},
        },
    });
    network.apply(&json!({"replicas": 1, "podTemplate": {"spec": {"containers": [application]}}}))?;
    network.await_ready()?;
    let pod = "slow-peers-0";
    let follow = ["logs", "-n", &network.namespace, pod, "-c", "peer", "--follow"];
    let log = cluster.command("kubectl", &follow).stdout(Stdio::piped()).spawn()?;
    let began = Instant::now();
    network.kubectl(&["delete", "pod", pod])?;
    let took = began.elapsed();
    let log = String::from_utf8_lossy(&log.wait_with_output()?.stdout).into_owned();
    check(log.contains("SIGTERM"), &format!("the peer was told to end:\n{log}"))?;
    let last = log.lines().last().unwrap_or_default();
    check(
        last.contains("stopped"),
        &format!("the peer was killed before it had ended; it said last: {last}"),
    )?;
    figure(&format!("pod gone in {:.1} s", took.as_secs_f64()))
}

#[test]
fn a_namespace_ends_while_no_operator_runs() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    cluster.install()?;
    let network = ClusterNetwork::start(cluster, "abandoned", 2)?;
    cluster.upgrade(&["replicas=1"])?;
    let deployment = format!("deployment/{}", deployment(cluster)?);
    let scale =
        |replicas: &str| cluster.kubectl(&["scale", "-n", OPERATOR_NAMESPACE, &deployment, replicas])?.ok();
    scale("--replicas=0")?;
    let began = Instant::now();
    let output =
        cluster.kubectl(&["delete", "namespace", &network.namespace, "--wait=true", "--timeout=120s"]);
    let took = began.elapsed();
    scale("--replicas=1")?;
    output?.ok().context("the namespace does not end without the operator")?;
    figure(&format!("namespace gone in {:.1} s", took.as_secs_f64()))
}

fn deployment(cluster: &Cluster) -> anyhow::Result<String> {
    let select = "app.kubernetes.io/name=sorcha-operator";
    let name = "jsonpath={.items[0].metadata.name}";
    let output =
        cluster.kubectl(&["get", "deployments", "-n", OPERATOR_NAMESPACE, "-l", select, "-o", name])?;
    Ok(output.ok()?.text())
}

#[test]
fn everything_runs_where_only_the_restricted_standard_is_allowed() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    cluster.install()?;
    let network = ClusterNetwork::start(cluster, "restricted", 1)?;
    // Confirm that the standard is enforced: a pod that violates it is refused in both namespaces.
    for namespace in [network.namespace.as_str(), OPERATOR_NAMESPACE] {
        let pod = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": "rootly", "namespace": namespace},
            "spec": {"containers": [{"name": "a", "image": "sorcha.invalid/a"}]},
        });
        let output = cluster.kubectl_with(&["create", "--dry-run=server"], &pod)?;
        check(
            output.code != Some(0) && output.err.contains("violates PodSecurity"),
            "a pod with root's rights is refused",
        )?;
    }
    Ok(())
}
