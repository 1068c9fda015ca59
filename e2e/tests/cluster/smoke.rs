//! Short tests: installation, the first network, `helm test`, an upgrade of the chart.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde_json::json;
use sorcha_e2e::cluster::{Cluster, ClusterNetwork, OPERATOR_NAMESPACE, RELEASE, Traffic, check, clone};
use sorcha_e2e::wait;
use sorcha_e2e::{figure, require};
use sorcha_stopwatch::Stopwatch;

/// Target time from `helm install` to a Ready network, with the images already present.
const READY_MAX: Duration = Duration::from_secs(60);

#[test]
fn smoke_1_the_quickstart_is_ready_within_a_minute_and_a_transaction_reaches_all() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    let installed = cluster.install()?;
    // Apply the unchanged file to the current namespace, as a user would.
    let network = ClusterNetwork::new(cluster, "quickstart")?;
    let began = Stopwatch::start();
    network.kubectl(&["apply", "-f", &clone("crds/examples/quickstart.yaml")])?;
    let ready = network.kubectl(&["wait", "--for=condition=Ready", "spn/quickstart", "--timeout=240s"]);
    let took = began.elapsed();
    let without_load = began.elapsed_without_load();
    ready.with_context(|| network.story())?;
    figure(&format!(
        "helm install {:.1} s, five peers ready {:.1} s after kubectl apply",
        installed.as_secs_f64(),
        took.as_secs_f64()
    ))?;
    check(installed + without_load < READY_MAX, "installation and quickstart took longer than a minute")?;
    let pods = network.pods()?;
    check(pods.len() == 5 && pods.iter().all(|pod| pod.is_ready), "Ready means five ready pods")?;

    let began = Instant::now();
    let output = cluster.exec(
        &network.namespace,
        "quickstart-peers-4",
        &["submit", "--text", "from a pod", "-o", "json"],
    )?;
    let id = output.ok()?.json()?["id"].as_str().context("submit prints an id")?.to_owned();
    for peer in network.peers(5) {
        let args = ["tail", "--count", "1", "--timeout", "30s", "-o", "json"];
        let line = cluster.exec(&network.namespace, &peer, &args)?.ok()?.json()?;
        check(line["id"] == id.as_str(), "every pod shows the same transaction")?;
    }
    figure(&format!(
        "submitted in one pod and read in all five in {:.1} s, six kubectl exec",
        began.elapsed().as_secs_f64()
    ))
}

#[test]
fn smoke_2_helm_test_passes() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    cluster.install()?;
    let began = Instant::now();
    // No `--logs`: Helm deletes the test pod when it succeeds.
    let output = cluster.helm(&["test", RELEASE, "-n", OPERATOR_NAMESPACE, "--timeout", "300s"])?;
    figure(&format!("helm test {:.1} s", began.elapsed().as_secs_f64()))?;
    output.ok().with_context(|| cluster.operator_log().unwrap_or_default())?;
    Ok(())
}

#[test]
fn smoke_3_an_upgrade_of_the_chart_keeps_every_pod_of_a_network() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    cluster.install()?;
    let network = ClusterNetwork::start(cluster, "upgrade", 3)?;
    let before = network.pods()?;
    let operators = operator_pods(cluster)?;
    // The changes that a new chart version may bring: different flags, and a different image for new
    // networks.
    cluster.upgrade(&["log.level=info\\,sorcha_operator=debug", "peerImage.tag=0.0.0-not-there"])?;
    let replaced = wait::until("the old operator has gone", Duration::from_secs(120), || {
        let now = operator_pods(cluster).ok()?;
        (!now.is_empty() && !now.iter().any(|pod| operators.contains(pod))).then_some(())
    });
    replaced?;
    // A change to the manifest proves that the new operator has reconciled the network.
    network.change(&json!({"replicas": 4}))?;
    let grown = wait::until("a fourth peer is made", Duration::from_secs(120), || {
        network.pods().ok().filter(|pods| pods.len() == 4 && pods.iter().all(|pod| pod.is_ready))
    });
    let after = grown.with_context(|| network.story())?;
    cluster.upgrade(&[])?;
    check(after[..3] == before[..], "an upgrade changed pods of a network")?;
    check(
        after[3].images == before[0].images,
        "a network keeps the image that it was deployed with, also for new peers",
    )
}

#[test]
fn smoke_5_kubectl_sorcha_reaches_peers_through_a_real_kubelet() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    cluster.install()?;
    let network = ClusterNetwork::start(cluster, "plugin", 3)?;
    let run = |args: &[&str]| cluster.plugin(&network.namespace, args);
    let id = run(&["submit", "--text", "by kubectl", "--ack", "2"])?.ok()?.text();
    let traces = run(&["trace", id.trim(), "--all", "-o", "json"])?.ok()?.json()?;
    let holds = |entry: &serde_json::Value| entry["trace"]["transaction"]["id"] == id.trim();
    check(
        traces.as_array().is_some_and(|all| all.len() == 3 && all.iter().all(holds)),
        "every peer holds it",
    )?;
    let status = run(&["status", "-o", "json"])?.ok()?.json()?;
    check(status["peers"].as_array().is_some_and(|peers| peers.len() == 3), "every peer tells how it is")?;
    let path = format!("/v1/networks/{}/plugin", network.namespace);
    let online = |peer: &serde_json::Value| peer["report"]["state"] == "online";
    // The operator shows the reports of its last reconcile.
    wait::for_answer(
        "the operator's view of the network",
        Duration::from_secs(120),
        || Ok(cluster.dashboard(&network.namespace, &path)?.json()),
        |shown: &serde_json::Value| {
            shown["peers"].as_array().is_some_and(|peers| peers.len() == 3 && peers.iter().all(online))
        },
    )?;
    run(&["preflight"])?.ok()?;

    // Piped input of more than 4 MiB goes to a temporary file, and the pod's root is read-only.
    let pipe = format!(
        "printf '%0999999d\\n' 1 2 3 4 5 | timeout 120 kubectl exec -i -n {} plugin-peers-0 -- sorcha-peer submit --each-line -",
        network.namespace
    );
    cluster.shell(&std::env::temp_dir(), &pipe)?.ok()?;
    check(network.held("plugin-peers-0")?.len() == 6, "each line of the pipe is a transaction")
}

#[test]
fn smoke_6_certificates_come_in_both_ways() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    cluster.install()?;
    let of_secret = ClusterNetwork::new(cluster, "secret")?;
    of_secret.apply(&json!({"replicas": 2, "tls": {"delivery": "secret"}}))?;
    let network = ClusterNetwork::new(cluster, "enrol")?;
    network.apply(&json!({"replicas": 3, "tls": {"delivery": "enrol"}}))?;
    of_secret.await_ready().with_context(|| cluster.operator_log().unwrap_or_default())?;
    let keys = of_secret.kubectl(&["get", "secret", "secret-peers-tls", "-o", "yaml"])?;
    check(keys.contains("secret-peers-1.key"), "the operator makes the keys")?;
    network.await_ready().with_context(|| cluster.operator_log().unwrap_or_default())?;
    let run = |args: &[&str]| cluster.plugin(&network.namespace, args);
    run(&["submit", "--text", "held by two others", "--ack", "2"])?.ok()?;
    let secrets = network.kubectl(&["get", "secrets", "-o", "name"])?;
    check(secrets.trim() == "secret/enrol-ca", &format!("no key but the root's is in a Secret: {secrets}"))?;

    // A recreated pod finds its key on its volume.
    let end = || {
        let status =
            cluster.exec(&network.namespace, "enrol-peers-1", &["status", "-o", "json"])?.ok()?.json()?;
        anyhow::Ok(status["certificateNotAfterUnixMs"].clone())
    };
    let before = end()?;
    let pods = network.pods()?;
    network.kubectl(&["delete", "pod", "enrol-peers-1"])?;
    network.await_pods(3, &pods[1..2])?;
    check(end()? == before, "it keeps its certificate")
}

#[test]
fn smoke_4_an_upgrade_from_an_earlier_chart_keeps_every_pod_running() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    let outcome = upgrade_from_before(cluster);
    // Restore the current chart for later tests, whatever the outcome.
    cluster.upgrade(&[])?;
    outcome
}

fn upgrade_from_before(cluster: &'static Cluster) -> anyhow::Result<()> {
    cluster.install_before(&["replicas=2"])?;
    let network = ClusterNetwork::new(cluster, "earlier")?;
    network.apply(&json!({"replicas": 3}))?;
    // The operator is the current one, but the earlier CRD lacks many of its status fields, so check the pods
    // instead.
    let before = network.await_pods(3, &[])?;
    let peers = network.peers(3);
    let operators = operator_pods(cluster)?;
    let traffic = Traffic::start(&network, &peers)?;
    let began = Instant::now();
    cluster.upgrade_as_documented()?;
    let took = began.elapsed();
    wait::until("the old operators have gone", Duration::from_secs(120), || {
        let now = operator_pods(cluster).ok()?;
        (now.len() == 2 && !now.iter().any(|pod| operators.contains(pod))).then_some(())
    })?;
    // Only the new definition knows pools, and only the new operator makes them.
    network.change(&json!({"pools": [{"name": "more", "replicas": 1}]}))?;
    let grown = wait::until("the new operator makes a pool", Duration::from_secs(120), || {
        network.pods().ok().filter(|pods| pods.len() == 4 && pods.iter().all(|pod| pod.is_ready))
    });
    let report = traffic.stop();
    let after = grown.with_context(|| network.story())?;
    network.await_ready()?;
    figure(&format!("helm upgrade {:.1} s; {report}", took.as_secs_f64()))?;
    let kept = before.iter().all(|pod| after.contains(pod));
    check(kept, "the upgrade changed pods of a network")?;
    check(report.seconds_without == 0, "there were seconds in which no peer accepted")?;
    network.await_held(&peers, &report.ids).with_context(|| network.story())?;
    figure(&format!(
        "3 pods kept with uid and restarts, 0 of {} acknowledged lost at {peers:?}",
        report.ids.len()
    ))
}

fn operator_pods(cluster: &Cluster) -> anyhow::Result<Vec<String>> {
    let select = "app.kubernetes.io/name=sorcha-operator";
    let names = "jsonpath={.items[*].metadata.name}";
    // Excludes finished pods of `helm test`.
    let running = "--field-selector=status.phase=Running";
    let output =
        cluster.kubectl(&["get", "pods", "-n", OPERATOR_NAMESPACE, "-l", select, running, "-o", names])?;
    Ok(output.ok()?.text().split_whitespace().map(str::to_owned).collect())
}
