//! Two replicas publish and handle orders while the network changes under them. Each order is handled once,
//! and no pause is long.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use jiff::Timestamp;
use serde_json::json;
use sorcha_e2e::cluster::{ClusterNetwork, cut_off_peer, kill_peer};
use sorcha_e2e::{figure, wait};

use super::order_log::OrderLog;
use super::shop::Shop;
use crate::{cluster_or_skip, node_or_skip};

const ORDERS: usize = 50_000;
/// The rate at which the orders last for ten minutes. The phases take half of that, most of it waiting for
/// the kubelet while the CA is replaced.
const ORDERS_PER_SECOND: usize = 80;
/// The longest pause that an orderly change may cause.
const ORDERLY_PAUSE_MAX_MS: i64 = 2_000;
/// The longest pause after the loss of a peer.
const LOSS_PAUSE_MAX_MS: i64 = 10_000;
/// How long a peer is cut off. A client that waits for the end of the cut misses its limit by far.
const CUT_LENGTH: Duration = Duration::from_secs(20);
/// Orders for five minutes, of which three cuts take about two.
const CUT_ORDERS: usize = 12_000;
const CUT_ORDERS_PER_SECOND: usize = 40;
/// Timeout for each step.
const DONE_MAX: Duration = Duration::from_secs(420);
/// A phase includes this time after its change, for what follows from it.
const AFTERMATH: Duration = Duration::from_secs(5);

struct Phase {
    name: &'static str,
    unix_ms: Range<i64>,
    pause_max_ms: i64,
}

#[test]
fn orders_are_handled_once_while_peers_are_replaced_removed_and_lost() -> anyhow::Result<()> {
    let test = "orders_are_handled_once_while_peers_are_replaced_removed_and_lost";
    let cluster = node_or_skip!(test);
    cluster.install()?;
    let network = ClusterNetwork::new(cluster, "orders")?;
    let shop = Shop::prepare(&network)?;
    network.apply(&json!({"replicas": 4, "applications": [shop.application(&["orders"])]}))?;
    network.await_ready()?;
    shop.deploy(2, &["run", &ORDERS.to_string(), "2", &ORDERS_PER_SECOND.to_string()])?;
    check_orders(test, &network, &shop, ORDERS, disturb(&network, &shop))
}

#[test]
fn consumers_and_acknowledged_submissions_leave_a_peer_that_is_cut_off() -> anyhow::Result<()> {
    let test = "consumers_and_acknowledged_submissions_leave_a_peer_that_is_cut_off";
    let cluster = node_or_skip!(test);
    cluster.install()?;
    let network = ClusterNetwork::new(cluster, "alone")?;
    let shop = Shop::prepare(&network)?;
    network.apply(&json!({"replicas": 3, "applications": [shop.application(&["orders"])]}))?;
    network.await_ready()?;
    shop.deploy(2, &["run", &CUT_ORDERS.to_string(), "2", &CUT_ORDERS_PER_SECOND.to_string()])?;
    check_orders(test, &network, &shop, CUT_ORDERS, cut_off_each_peer(&network, &shop))
}

/// Lets the shop finish its `total` orders, prints the pauses of each phase, and checks them and the
/// database.
fn check_orders(
    test: &str,
    network: &ClusterNetwork,
    shop: &Shop<'_>,
    total: usize,
    phases: anyhow::Result<Vec<Phase>>,
) -> anyhow::Result<()> {
    let phases = phases.and_then(|phases| finish_orders(shop, total).map(|()| phases));
    // A second handling of the last orders would come now.
    std::thread::sleep(AFTERMATH);
    let log = OrderLog::parse(&shop.log()?)?;
    let story = || format!("{}\n{}\n{}", log.other_lines.join("\n"), shop.space.story(), network.story());
    let phases =
        phases.with_context(|| format!("rows and orders: {:?}\n{}", shop.exec(&["count"]), story()))?;

    let mut too_long: Vec<&str> = Vec::new();
    for Phase { name, unix_ms, pause_max_ms } in &phases {
        let publishing = log.publishing_pause_ms(unix_ms);
        let consuming = log.consuming_pause_ms(unix_ms);
        let seconds = (unix_ms.end - unix_ms.start) / 1000;
        let orders = log.published(unix_ms);
        let slowest = log.slowest_order_ms(unix_ms);
        figure(
            test,
            &format!(
                "{name}: {orders} orders in {seconds} s; longest pause {publishing} ms publishing, {consuming} ms consuming; slowest order {slowest} ms"
            ),
        )?;
        too_long.extend((publishing.max(consuming) > *pause_max_ms).then_some(*name));
    }
    let last = phases.last().context("there are phases")?;
    ensure!(log.published(&(last.unix_ms.end..i64::MAX)) > 0, "the orders did not last through all phases");
    figure(
        test,
        &format!(
            "repeated submissions: {} answered with the first id, {} became a second transaction; repeated deliveries: {}",
            log.recognised_retries,
            log.transactions.len().saturating_sub(total),
            log.deliveries - log.transactions.len()
        ),
    )?;
    let count = shop.exec(&["count"])?;
    ensure!(count == format!("{total} {total}"), "rows and different orders in the database: {count}");
    ensure!(too_long.is_empty(), "pauses are too long in {too_long:?}\n{}", story());
    Ok(())
}

fn await_first_orders(shop: &Shop<'_>) -> anyhow::Result<()> {
    wait::until("orders are handled", DONE_MAX, || {
        shop.exec(&["count"]).ok().filter(|count| count != "0 0")
    })?;
    std::thread::sleep(AFTERMATH);
    Ok(())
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

/// Publishes the remaining orders at full speed, and waits as long as more of them are handled.
fn finish_orders(shop: &Shop<'_>, total: usize) -> anyhow::Result<()> {
    shop.exec(&["hurry"])?;
    let mut count = String::new();
    while !count.ends_with(&format!(" {total}")) {
        count = wait::until("more orders are handled", DONE_MAX, || {
            std::thread::sleep(AFTERMATH);
            shop.exec(&["count"]).ok().filter(|now| *now != count)
        })?;
    }
    Ok(())
}

fn measure(
    name: &'static str,
    pause_max_ms: i64,
    change: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<Phase> {
    let began = Timestamp::now().as_millisecond();
    change().context(name)?;
    std::thread::sleep(AFTERMATH);
    Ok(Phase { name, unix_ms: began..Timestamp::now().as_millisecond(), pause_max_ms })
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
