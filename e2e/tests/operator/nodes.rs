//! Evictions, nodes and `kubectl sorcha replace`, with Kubernetes' own Eviction API and disruption
//! controller.

use anyhow::{Context as _, ensure};
use jiff::Timestamp;
use serde_json::{Value, json};
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::rest::path;
use sorcha_e2e::space::{SOON, Space, World, assets, condition, on_newest_server};
use sorcha_e2e::{kubelet, require, wait};

use crate::plugin::command;

const LABEL_COPY: &str = "sorcha.org/complete-copy";

/// Returns whether the budgets allow the eviction.
fn request_eviction(space: &Space<'_>, pod: &str, query: &str) -> anyhow::Result<bool> {
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
    let answer =
        space.world.rest.create(&space.path("pods", &format!("{pod}/eviction{query}")), &eviction)?;
    ensure!([201, 429].contains(&answer.code), "{answer:?}");
    Ok(answer.code == 201)
}

fn may_evict(space: &Space<'_>, pod: &str) -> anyhow::Result<bool> {
    request_eviction(space, pod, "?dryRun=All")
}

fn await_evictable(space: &Space<'_>, pod: &str) -> anyhow::Result<()> {
    wait::until(&format!("{pod} may be evicted"), SOON, || may_evict(space, pod).ok()?.then_some(()))
}

fn is_ready(pod: &Value) -> bool {
    condition(pod, "Ready").is_some_and(|ready| ready["status"] == "True")
}

fn run_plugin(space: &Space<'_>, args: &[&str]) -> anyhow::Result<ProgramOutput> {
    programs::run(&mut command(space, args))
}

#[test]
fn without_the_operator_only_one_pod_is_evicted_and_never_the_last_copy() -> anyhow::Result<()> {
    on_newest_server("peers_evictions", |space| {
        kubelet::start(&space.world.rest)?;
        space.network("a", &json!({"replicas": 2}))?;
        let operator = space.operator()?;
        space.await_ready("a")?;
        await_evictable(space, "a-peers-0")?;
        await_evictable(space, "a-peers-1")?;
        operator.stop()?;

        let old = space.held("pods", "a-peers-1")?;
        ensure!(request_eviction(space, "a-peers-1", "")?);
        space.await_held("pods", "a-peers-1", |pod| {
            pod["metadata"]["uid"] != old["metadata"]["uid"] && is_ready(pod)
        })?;
        space.await_held("poddisruptionbudgets", "a-copying", |budget| {
            budget["status"]["currentHealthy"] == 1
        })?;
        ensure!(!may_evict(space, "a-peers-0")?, "the new pod counts as a copy");
        ensure!(!may_evict(space, "a-peers-1")?, "the new pod is not protected");

        // A drained peer is not ready.
        for pod in ["a-peers-0", "a-peers-1"] {
            run_plugin(space, &["drain", "--peer", pod])?;
            space.await_held("pods", pod, |pod| !is_ready(pod))?;
        }
        space.await_held("poddisruptionbudgets", "a", |budget| budget["status"]["currentHealthy"] == 0)?;
        ensure!(
            !may_evict(space, "a-peers-0")? && !may_evict(space, "a-peers-1")?,
            "an unready pod is not protected"
        );

        let _operator = space.operator()?;
        await_evictable(space, "a-peers-0")?;
        await_evictable(space, "a-peers-1")
    })
}

#[test]
fn replace_gives_a_peer_a_new_volume_and_ends_with_the_copy() -> anyhow::Result<()> {
    on_newest_server("peers_replace", |space| {
        kubelet::start(&space.world.rest)?;
        let registers =
            json!([{"name": "own", "members": ["a-peers-1"]}, {"name": "orders", "members": ["a-peers-*"]}]);
        space.network("a", &json!({"replicas": 2, "registers": registers}))?;
        let _operator = space.operator()?;
        space.await_condition("a", "RegistersDeclared", "True", None)?;
        await_evictable(space, "a-peers-1")?;
        let submit =
            ["submit", "--peer", "1", "--register", "sorcha.local/orders", "--text", "kept", "--ack", "1"];
        let id = run_plugin(space, &submit)?.ok()?.text();

        ensure!(run_plugin(space, &["replace", "peers-7"])?.code == Some(2));
        let claim = "state-a-peers-1";
        let unasked = run_plugin(space, &["replace", "peers-1"])?;
        ensure!(unasked.code == Some(4) && unasked.err.contains("--yes"), "{}", unasked.err);
        let shown = run_plugin(space, &["replace", "peers-1", "--dry-run"])?.ok()?.text();
        ensure!(shown.contains("sorcha.local/own") && !shown.contains("orders"), "{shown}");
        let old = space.held("persistentvolumeclaims", claim)?;
        ensure!(old["metadata"]["deletionTimestamp"].is_null(), "{old}");

        let replaced = std::thread::scope(|scope| {
            let replacing =
                scope.spawn(|| run_plugin(space, &["replace", "peers-1", "--yes", "--wait", "100s"]));
            // This server has no controller that releases and deletes volumes.
            wait::until("the pod is gone", SOON, || {
                space.get("pods", "a-peers-1").ok()?.is_none().then_some(())
            })?;
            std::fs::remove_dir_all(
                space.world.server.directory().join("node").join(&space.name).join("a-peers-1"),
            )?;
            let release = json!({"metadata": {"finalizers": null}});
            space.world.rest.merge(&space.path("persistentvolumeclaims", claim), &release)?.ok()?;
            replacing.join().ok().context("the command's thread has panicked")?
        })?;
        replaced.ok()?;
        ensure!(space.held("persistentvolumeclaims", claim)?["metadata"]["uid"] != old["metadata"]["uid"]);
        ensure!(run_plugin(space, &["get", id.trim(), "--peer", "1"])?.ok()?.text() == "kept");
        ensure!(space.held("pods", "a-peers-1")?["metadata"]["labels"][LABEL_COPY] == "true");
        Ok(())
    })
}

fn set_node(world: &World, name: &str, ready: &str) -> anyhow::Result<()> {
    let labels = json!({"kubernetes.io/hostname": name, "kubernetes.io/arch": "amd64"});
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels}});
    let at = path("nodes", "", name);
    world.rest.apply(&at, &node)?.ok()?;
    // No node controller runs, which would remove the taint of a new node.
    world.rest.merge(&at, &json!({"spec": {"taints": null}}))?.ok()?;
    let ready = json!({"type": "Ready", "status": ready, "lastTransitionTime": "2026-01-01T21:19:00Z"});
    world.rest.merge(&format!("{at}/status"), &json!({"status": {"conditions": [ready]}}))?.ok().map(drop)
}

/// Creates the volume of a peer's claim, on these hosts.
fn create_volume(space: &Space<'_>, peer: &str, hosts: &[&str]) -> anyhow::Result<()> {
    let claim = space.held("persistentvolumeclaims", &format!("state-{peer}"))?;
    let term =
        json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": hosts}]});
    let volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": claim["spec"]["volumeName"]},
        "spec": {
            "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": "/volume"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
        },
    });
    space.world.rest.create("/api/v1/persistentvolumes", &volume)?.ok().map(drop)
}

#[test]
fn the_operator_reads_nodes_and_volumes_and_works_without_the_right_to() -> anyhow::Result<()> {
    let assets = require!(assets());
    // A free node would affect the networks of other tests.
    let world = World::start(assets.last().context("there are servers")?)?;
    set_node(&world, "node", "True")?;
    set_node(&world, "spare", "True")?;

    let limited = Space::create_with(
        &world,
        "limited",
        &[r#"watchNamespaces=["limited"]"#, "rbac.storageClasses=false"],
    )?;
    limited.network("a", &json!({"replicas": 2}))?;
    let operator = limited.operator()?;
    limited.await_ready("a")?;
    let denied = world.audit.select(|request| request.user == limited.user() && request.is_denied);
    ensure!(denied.len() == 1 && denied[0].resource == "nodes", "{}", sorcha_e2e::space::lines(&denied));
    operator.stop()?;

    let space = Space::create(&world, "peers-nodes")?;
    space.network("a", &json!({"replicas": 2}))?;
    let operator = space.operator()?;
    space.await_ready("a")?;
    space.await_condition("a", "Warnings", "True", Some("PeersShareNode"))?;
    operator.stop()?;
    create_volume(&space, "a-peers-0", &["node", "spare"])?;
    create_volume(&space, "a-peers-1", &["node"])?;
    let since = Timestamp::now();
    let operator = space.operator()?;

    // The simulated scheduler puts the pod back on its node.
    space.await_held("persistentvolumeclaims", "state-a-peers-0", |claim| {
        claim["metadata"]["annotations"]["sorcha.org/moved-for-nodes"].is_string()
    })?;
    set_node(&world, "node", "Unknown")?;
    let message = space.await_condition("a", "Degraded", "True", Some("NodeUnreachable"))?;
    ensure!(message.starts_with("Node node has been unreachable since 2026-01-01T21:19:00Z"), "{message}");
    let deletions: Vec<_> =
        space.writes(since).into_iter().filter(|request| request.verb == "delete").collect();
    ensure!(deletions.len() == 1, "{}", sorcha_e2e::space::lines(&deletions));
    operator.stop()?;
    space.was_allowed()
}
