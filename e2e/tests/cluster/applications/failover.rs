//! Two replicas publish and handle orders while the network changes under them. Each order is handled once,
//! and no pause is long.

use std::time::Duration;

use anyhow::Context as _;
use serde_json::json;
use sorcha_e2e::cluster::{Cluster, ClusterNetwork, cut_off_peer, kill_peer};
use sorcha_e2e::{require, wait};

use super::phases::{
    AFTERMATH, DONE_MAX, LOSS_PAUSE_MAX_MS, Phase, await_first_orders, check_orders, measure,
};
use super::shop::Shop;

const ORDERS: usize = 50_000;
/// The rate at which the orders last for ten minutes. The phases take half of that, most of it waiting for
/// the kubelet while the CA is replaced.
const ORDERS_PER_SECOND: usize = 80;
/// The longest pause that an orderly change may cause.
const ORDERLY_PAUSE_MAX_MS: i64 = 2_000;
/// How long a peer is cut off. A client that waits for the end of the cut misses its limit by far.
const CUT_LENGTH: Duration = Duration::from_secs(20);
/// Orders for five minutes, of which three cuts take about two.
const CUT_ORDERS: usize = 12_000;
const CUT_ORDERS_PER_SECOND: usize = 40;

#[test]
fn orders_are_handled_once_while_peers_are_replaced_removed_and_lost() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    cluster.install()?;
    let network = ClusterNetwork::new(cluster, "orders")?;
    let shop = Shop::prepare(&network)?;
    network.apply(&json!({"replicas": 4, "applications": [shop.application(&["orders"])]}))?;
    network.await_ready()?;
    shop.deploy(2, &["run", &ORDERS.to_string(), "2", &ORDERS_PER_SECOND.to_string()])?;
    check_orders(&network, &shop, ORDERS, disturb(&network, &shop))
}

#[test]
fn consumers_and_acknowledged_submissions_leave_a_peer_that_is_cut_off() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    cluster.install()?;
    let network = ClusterNetwork::new(cluster, "alone")?;
    let shop = Shop::prepare(&network)?;
    network.apply(&json!({"replicas": 3, "applications": [shop.application(&["orders"])]}))?;
    network.await_ready()?;
    shop.deploy(2, &["run", &CUT_ORDERS.to_string(), "2", &CUT_ORDERS_PER_SECOND.to_string()])?;
    check_orders(&network, &shop, CUT_ORDERS, cut_off_each_peer(&network, &shop))
}

/// Begins with the peer that serves the cursor. The Service may have given the publishers any peer, so the
/// other peers follow.
fn cut_off_each_peer(network: &ClusterNetwork, shop: &Shop<'_>) -> anyhow::Result<Vec<Phase>> {
    await_first_orders(shop)?;
    let mut peers = network.peers(3);
    let serving = serving_peer(network)?;
    peers.sort_by_key(|peer| *peer != serving);
    let mut phases = Vec::new();
    for (peer, name) in
        peers.iter().zip(["serving peer cut off", "second peer cut off", "third peer cut off"])
    {
        let count_links = || {
            let status = network.cluster.beside_peer(&network.namespace, peer, &["status", "-o", "json"]);
            status.ok()?.json().ok()?["peersLinked"].as_u64()
        };
        phases.push(measure(name, LOSS_PAUSE_MAX_MS, || {
            // The submissions that are waiting at the moment of the cut belong to this phase.
            std::thread::sleep(Duration::from_secs(1));
            cut_off_peer(peer, CUT_LENGTH)?;
            wait::until("it is linked again", DONE_MAX, || (count_links() == Some(2)).then_some(()))?;
            network.await_ready()
        })?);
    }
    Ok(phases)
}

fn disturb(network: &ClusterNetwork, shop: &Shop<'_>) -> anyhow::Result<Vec<Phase>> {
    await_first_orders(shop)?;
    let undisturbed = measure("undisturbed", ORDERLY_PAUSE_MAX_MS, || Ok(()))?;
    let rolled = measure("rolled", ORDERLY_PAUSE_MAX_MS, || {
        let before = network.pods()?;
        network.change(&json!({"discovery": {"refreshInterval": "20s"}}))?;
        network.await_pods(4, &before)?;
        network.await_ready()
    })?;

    // The peer that is removed has to be the one with the cursor.
    let last = "orders-peers-3";
    wait::until("the last peer serves the cursor", DONE_MAX, || {
        shop.exec(&["take-over", &format!("{last}.orders-peers.{}.svc:7453", network.namespace)]).ok()?;
        std::thread::sleep(AFTERMATH);
        (serving_peer(network).ok()? == last).then_some(())
    })?;
    let scaled = measure("scaled down", ORDERLY_PAUSE_MAX_MS, || {
        network.change(&json!({"replicas": 3}))?;
        network.await_pods(3, &[])?;
        network.await_ready()
    })?;
    let rotated = measure("CA replaced", ORDERLY_PAUSE_MAX_MS, || replace_authority(network))?;
    let lost = measure("peer killed, volume deleted", LOSS_PAUSE_MAX_MS, || {
        let peer = serving_peer(network)?;
        let mut before = network.pods()?;
        before.retain(|pod| pod.name == peer);
        network.kubectl(&["delete", "pvc", &format!("state-{peer}"), "--wait=false"])?;
        kill_peer(&peer)?;
        network.kubectl(&["delete", "pod", &peer, "--force", "--grace-period=0"])?;
        network.await_pods(3, &before)?;
        network.await_ready()?;
        std::thread::sleep(Duration::from_millis(LOSS_PAUSE_MAX_MS as u64));
        Ok(())
    })?;
    Ok(vec![undisturbed, rolled, scaled, rotated, lost])
}

/// The peer that serves the shop's cursor.
fn serving_peer(network: &ClusterNetwork) -> anyhow::Result<String> {
    let pod = format!("{}-peers-0", network.name);
    let list = network.cluster.exec(&network.namespace, &pod, &["cursors", "list", "-o", "json"])?;
    let list = list.ok()?.json()?;
    let cursors = list.get("cursors").unwrap_or(&list);
    cursors[0]["servedBy"]
        .as_str()
        .map(str::to_owned)
        .with_context(|| format!("no peer serves a cursor: {list}"))
}

/// Waits until the peers trust one root again, and another than before.
fn replace_authority(network: &ClusterNetwork) -> anyhow::Result<()> {
    let roots = || network.kubectl(&["get", "configmap", "orders-trust", "-o", r"jsonpath={.data.ca\.crt}"]);
    let before = roots()?;
    network.cluster.plugin(&network.namespace, &["rotate"])?.ok()?;
    wait::until("the old root is retired", DONE_MAX, || {
        std::thread::sleep(Duration::from_secs(2));
        roots().ok().filter(|now| !now.contains(before.trim()))
    })?;
    network.await_ready()
}
