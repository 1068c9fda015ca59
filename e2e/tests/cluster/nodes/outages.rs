//! What a network's status says while a node is cut off or switched off.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::json;
use sorcha_e2e::cluster::{Cluster, ClusterNetwork, OPERATOR_NAMESPACE};
use sorcha_e2e::space::condition_message;
use sorcha_e2e::{figure, require, wait};
use sorcha_stopwatch::Stopwatch;

use super::three_nodes::{DONE_MAX, ThreeNodes, find_node, list_peer_nodes};

/// The status names a node within this time after Kubernetes has marked it.
const NAMED_MAX: Duration = Duration::from_secs(20);
/// The default installation notices the loss of the operator's node within this time.
const NOTICED_MAX: Duration = Duration::from_secs(60);

#[test]
fn the_status_names_a_node_that_is_cut_off_and_its_peer() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    let nodes = ThreeNodes::prepare(cluster)?;
    let network = ClusterNetwork::new(cluster, "silent")?;
    nodes.start_network(&network, json!({}))?;
    let of_leader = await_leader_node(cluster)?;
    let peers = network.peers(3);
    let peer = &peers[usize::from(find_node(&network, &peers[0])? == of_leader)];
    let node = find_node(&network, peer)?;

    nodes.change("cut", &node)?;
    let id = network.submit(peer, "while it is cut off")?;
    nodes.kubectl(&["wait", "--for=condition=Ready=Unknown", "node", &node, "--timeout=240s"])?;
    let began = Stopwatch::start();
    let words = format!("Node {node} has been unreachable since");
    let message = network.await_condition("Degraded", &words)?;
    ensure!(began.elapsed_without_load() < NAMED_MAX, "the node is named after {:?}", began.elapsed());
    figure(&format!("after {:.1} s: {message}", began.elapsed().as_secs_f64()))?;
    ensure!(message.contains(peer.as_str()), "{peer} is not named: {message}");
    // The logs of a pod are on its node.
    ensure!(!message.contains("kubectl logs"), "{message}");
    let shown = cluster.plugin(&network.namespace, &["status"])?.text();
    ensure!(shown.contains(&words), "`kubectl sorcha status` does not name the node:\n{shown}");

    nodes.change("heal", &node)?;
    network.await_ready()?;
    network.await_held(&peers, &[id])?;
    let read_status = || Ok(network.object()?["status"].to_string());
    wait::for_answer("the status", DONE_MAX, read_status, |status| !status.contains(&words)).map(drop)
}

#[test]
fn the_loss_of_the_operators_node_is_noticed_within_a_minute() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    let nodes = ThreeNodes::prepare(cluster)?;
    // The chart may have been installed while the cluster had one node.
    nodes.kubectl(&["rollout", "restart", "deployment", "-n", OPERATOR_NAMESPACE])?;
    nodes.kubectl(&["rollout", "status", "deployment", "-n", OPERATOR_NAMESPACE, "--timeout=240s"])?;
    let network = ClusterNetwork::new(cluster, "leaderless")?;
    nodes.start_network(&network, json!({}))?;
    let node = await_leader_node(cluster)?;
    ensure!(list_peer_nodes(&network)?.contains(&node), "no peer is on {node}");
    let peers = network.peers(3);
    let ids = peers.iter().map(|peer| network.submit(peer, "order")).collect::<anyhow::Result<Vec<_>>>()?;

    let began = Stopwatch::start();
    nodes.change("off", &node)?;
    let is_degraded = || condition_message(&network.object().ok()?, "Degraded", "True", None).map(drop);
    wait::until("the network is degraded", DONE_MAX, is_degraded).with_context(|| network.story())?;
    let noticed = began.elapsed();
    ensure!(began.elapsed_without_load() < NOTICED_MAX, "the loss is noticed after {noticed:?}");

    let began = Instant::now();
    nodes.change("on", &node)?;
    network.await_held(&peers, &ids).with_context(|| network.story())?;
    network.await_ready()?;
    figure(&format!(
        "degraded {:.1} s after the node was switched off, ready {:.1} s after it was switched on",
        noticed.as_secs_f64(),
        began.elapsed().as_secs_f64()
    ))
}

/// The node of the operator's pod that holds the Lease.
fn await_leader_node(cluster: &Cluster) -> anyhow::Result<String> {
    wait::until("an operator leads", DONE_MAX, || {
        let leases = cluster.json(&["get", "leases", "-n", OPERATOR_NAMESPACE]).ok()?;
        let (pod, _) = leases["items"][0]["spec"]["holderIdentity"].as_str()?.split_once('_')?;
        let pod = cluster.json(&["get", "pod", pod, "-n", OPERATOR_NAMESPACE]).ok()?;
        let is_staying = pod["metadata"]["deletionTimestamp"].is_null();
        pod["spec"]["nodeName"].as_str().filter(|_| is_staying).map(str::to_owned)
    })
}
