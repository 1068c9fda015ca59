//! Applications in the peers' pods: the guide, broken images and their corrections, and applications that are
//! not ready.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::cluster::{Cluster, ClusterNetwork};
use sorcha_e2e::files::read_source;
use sorcha_e2e::{require, wait};

/// A `podTemplate` with the container `shop`, which works unless `changes` break it.
pub(crate) fn template(changes: &Value) -> Value {
    let mut container = json!({
        "name": "shop",
        "image": concat!("sorcha-peer:", env!("CARGO_PKG_VERSION")),
        "imagePullPolicy": "Never",
        "args": ["tail"],
        "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
    });
    for (field, value) in changes.as_object().into_iter().flatten() {
        container[field] = value.clone();
    }
    json!({"spec": {"containers": [container]}})
}

#[test]
fn a_corrected_application_rolls_out_and_a_broken_one_stops_at_its_first_pod() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    cluster.install()?;
    let network = ClusterNetwork::new(cluster, "corrected")?;
    let apply = |changes: Value| network.apply(&json!({"replicas": 2, "podTemplate": template(&changes)}));
    apply(json!({"image": "mistyped:1"}))?;
    network.await_condition(
        "Degraded",
        "The application fails in 2 pods, such as corrected-peers-0: container shop",
    )?;
    ensure!(network.object()?["status"]["peersReady"] == 2, "the peers count as ready");
    apply(json!({}))?;
    network.await_ready()?;

    let working = network.pods()?;
    apply(json!({"args": ["tial"]}))?;
    let degraded = network.await_condition("Degraded", "logs corrected-peers-1 -c shop --previous")?;
    ensure!(degraded.starts_with("RolloutStopped"), "{degraded}");
    apply(json!({}))?;
    network.await_ready()?;
    ensure!(network.pods()?[0] == working[0], "the broken application has reached a second pod");
    Ok(())
}

#[test]
fn unready_applications_leave_their_peers_reachable_and_protected() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    cluster.install()?;
    let network = ClusterNetwork::new(cluster, "unready")?;
    let namespace = &network.namespace;
    let token = "a-token-of-some-length";
    network.kubectl(&["create", "secret", "generic", "till", &format!("--from-literal=token={token}")])?;
    network.apply(&json!({
        "replicas": 2,
        "podTemplate": template(&json!({"readinessProbe": {"tcpSocket": {"port": 8080}}})),
        "applications": [{"name": "till", "tokenSecret": "till", "write": ["orders"], "read": ["orders"]}],
    }))?;
    network.await_condition("Ready", "the application is not ready in 2 of 2 pods")?;

    let environment = json!([
        {"name": "SORCHA_API", "value": format!("https://unready-peers-api.{namespace}.svc:7453")},
        {"name": "SORCHA_TOKEN", "value": token},
        {"name": "SORCHA_CA", "valueFrom": {"configMapKeyRef": {"name": "unready-applications", "key": "ca.crt"}}},
    ]);
    let mut spec = template(&json!({"image": "web:example", "env": environment}))["spec"].take();
    spec["securityContext"] = json!({"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}});
    let till = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "till"}, "spec": spec});
    cluster.kubectl_with(&["apply", "-n", namespace], &till)?.ok()?;
    wait::until("another application gets its order through the Service", Duration::from_secs(120), || {
        network.kubectl(&["logs", "till"]).ok().filter(|log| log.contains("got order"))
    })
    .with_context(|| network.story())?;

    for pod in network.peers(2) {
        let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
        let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}/eviction");
        let answer = cluster.kubectl_with(&["create", "--raw", &path], &eviction)?;
        ensure!(answer.err.contains("disruption budget"), "{pod} was evicted: {}", answer.err);
    }
    Ok(())
}

#[test]
fn the_commands_of_the_sidecar_guide_work() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    cluster.install()?;
    let page = read_source("docs/operating/applications.md")?;
    let guide = page.split("\n## ").find(|section| section.starts_with("Run the peer as a sidecar"));
    let guide = guide.context("the page has no section on sidecars")?;
    let directory = tempfile::tempdir()?;
    let run =
        |line: &str| anyhow::Ok(cluster.shell(directory.path(), line)?.ok().context(line.to_owned())?.text());
    let follow = || {
        // Each fenced block is a file, whose name is in its first line.
        for part in guide.split("```") {
            if let Some((name, content)) =
                part.strip_prefix("yaml\n# ").and_then(|rest| rest.split_once('\n'))
            {
                std::fs::write(directory.path().join(name), content)?;
                continue;
            }
            for line in part.lines().filter_map(|line| line.strip_prefix("    ")) {
                match line.split_once("# prints ") {
                    Some((_, expected)) => wait::for_answer(
                        line,
                        Duration::from_secs(60),
                        || run(line),
                        |text: &String| text.contains(expected),
                    )?,
                    None => run(line)?,
                };
            }
        }
        Ok(())
    };
    let outcome: anyhow::Result<()> = follow();
    let story = run("kubectl describe spn; kubectl get pods")?;
    run("kubectl delete --ignore-not-found --cascade=foreground spn/shop service/shop-web")?;
    run("kubectl delete secrets,pvc --selector app.kubernetes.io/instance=shop")?;
    outcome.context(story)
}
