//! After a drain, two peers with movable volumes share a node. They count as one copy, and are spread again.

use std::time::Instant;

use anyhow::{Context as _, ensure};
use serde_json::json;
use sorcha_e2e::cluster::{Cluster, ClusterNetwork};
use sorcha_e2e::{figure, require, wait};

use super::three_nodes::{DONE_MAX, ThreeNodes, find_node, list_peer_nodes};

/// The exit code of `submit` for a transaction that is accepted, but lacks the copies that `--ack` asks for.
const UNCONFIRMED: i32 = 5;

/// Starts the network, and drains the node of its last peer. Returns that node, which stays cordoned.
fn drain_last_peer(nodes: &ThreeNodes, network: &ClusterNetwork) -> anyhow::Result<String> {
    nodes.start_network(network, json!({"storage": {"className": "shared"}}))?;
    let before = network.pods()?;
    let drained = find_node(network, &before[2].name)?;
    nodes.drain(&drained).with_context(|| network.story())?;
    network.await_pods(3, &before[2..])?;
    network.await_ready()?;
    Ok(drained)
}

#[test]
fn a_peer_on_the_same_node_does_not_confirm_a_transaction() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    let nodes = ThreeNodes::prepare(cluster)?;
    let network = ClusterNetwork::new(cluster, "neighbours")?;
    drain_last_peer(&nodes, &network)?;
    let peers = network.peers(3);
    let shared = find_node(&network, &peers[2])?;
    let submit = |peer: &str, key: &str, wait: &str| {
        let args = ["submit", "--text", key, "--idempotency-key", key, "--ack", "1", "--wait", wait];
        cluster.beside_peer(&network.namespace, peer, &args)
    };
    let mut neighbours = Vec::new();
    for peer in &peers {
        submit(peer, &format!("{peer} connected"), "60s")?.ok()?;
        neighbours.extend((find_node(&network, peer)? == shared).then_some(peer));
    }
    ensure!(neighbours.len() == 2, "{neighbours:?} are on {shared}");

    nodes.change("cut", &shared)?;
    // The second submission comes after the peers have dropped their links to the third.
    for peer in &neighbours {
        let answer = submit(peer, &format!("{peer} cut off"), "20s")?;
        ensure!(
            answer.code == Some(UNCONFIRMED),
            "{peer} answers ack=1 with exit code {:?}, although no other node has the transaction: {}",
            answer.code,
            answer.err
        );
    }

    nodes.change("heal", &shared)?;
    let mut ids = Vec::new();
    for peer in &neighbours {
        let answer =
            submit(peer, &format!("{peer} cut off"), "120s")?.ok().with_context(|| network.story())?;
        ids.push(answer.text().trim().to_owned());
    }
    nodes.change("destroy", &shared)?;
    let survivors: Vec<String> = peers.iter().filter(|peer| !neighbours.contains(peer)).cloned().collect();
    network.await_held(&survivors, &ids)
}

#[test]
fn peers_that_share_a_node_are_reported_and_spread_again() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    let nodes = ThreeNodes::prepare(cluster)?;
    let network = ClusterNetwork::new(cluster, "spread")?;
    let drained = drain_last_peer(&nodes, &network)?;
    let peers = network.peers(3);
    let ids = peers.iter().map(|peer| network.submit(peer, "order")).collect::<anyhow::Result<Vec<_>>>()?;
    let shared = find_node(&network, &peers[2])?;
    let before = network.pods()?;
    network.await_condition("Warnings", &format!("share node {shared}"))?;

    let began = Instant::now();
    nodes.kubectl(&["uncordon", &drained])?;
    let is_spread = || list_peer_nodes(&network).ok().filter(|nodes| nodes.len() == 3);
    wait::until("each peer has a node of its own", DONE_MAX, is_spread).with_context(|| network.story())?;
    let after = network.await_pods(3, &[])?;
    network.await_ready()?;
    figure(&format!("spread again {:.1} s after the uncordon", began.elapsed().as_secs_f64()))?;
    let kept = after.iter().filter(|pod| before.contains(pod)).count();
    ensure!(kept == 2, "{kept} of the 3 pods were left alone");
    network.await_held(&peers, &ids)?;
    let read_status = || Ok(network.object()?["status"].to_string());
    wait::for_answer("the status", DONE_MAX, read_status, |status| !status.contains("PeersShare")).map(drop)
}
