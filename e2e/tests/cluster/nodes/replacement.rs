//! Replaces all nodes in turn as docs/operating/networks.md says, with local disks, while an application
//! publishes with `ack=1` and consumes. `SORCHA_STORED_TRANSACTIONS` sets how many transactions each new peer
//! must copy.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::cluster::{Cluster, ClusterNetwork};
use sorcha_e2e::files::read_source;
use sorcha_e2e::{require, wait};

use super::three_nodes::{
    DONE_MAX, ThreeNodes, count_transactions, find_node, list_peer_nodes, submit_lines,
};
use crate::applications::phases::{LOSS_PAUSE_MAX_MS, Phase, await_first_orders, check_orders, measure};
use crate::applications::shop::Shop;

const STORED_VARIABLE: &str = "SORCHA_STORED_TRANSACTIONS";
const STORED_DEFAULT: usize = 5_000;
const ORDERS_PER_SECOND: usize = 10;
/// The orders last for this long, plus the time for three copies.
const SECONDS_WITHOUT_COPIES: usize = 600;

#[test]
fn all_nodes_are_replaced_in_turn_without_a_loss_or_a_long_pause() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    let stored = std::env::var(STORED_VARIABLE).map_or(Ok(STORED_DEFAULT), |text| text.parse());
    let stored = stored.with_context(|| format!("{STORED_VARIABLE} must be a number"))?;
    let nodes = ThreeNodes::prepare(cluster)?;
    let network = ClusterNetwork::new(cluster, "renewed")?;
    let mut shop = Shop::prepare(&network)?;
    nodes.start_network(&network, json!({"applications": [shop.application(&["orders"])]}))?;
    let began = Instant::now();
    submit_lines(&network, "archive", (0..stored).map(|number| number.to_string()))?;
    for peer in network.peers(3) {
        await_transactions(&network, &peer, stored)?;
    }
    // One peer copies the transactions faster than all three have stored them.
    let copy_time = began.elapsed();
    let first_nodes = list_peer_nodes(&network)?;

    // The application's database is on a fourth node, which takes no peer.
    let fourth = nodes.add()?;
    nodes.kubectl(&["cordon", &fourth])?;
    shop.node = Some(fourth);
    let orders = ORDERS_PER_SECOND * (SECONDS_WITHOUT_COPIES + 3 * copy_time.as_secs() as usize);
    shop.deploy(2, &["run", &orders.to_string(), "2", &ORDERS_PER_SECOND.to_string()])?;
    let phases = replace_all(&nodes, &network, &shop, DONE_MAX + copy_time);
    check_orders(&network, &shop, orders, phases)?;
    network.await_ready()?;

    let last_nodes = list_peer_nodes(&network)?;
    ensure!(last_nodes.len() == 3 && last_nodes.is_disjoint(&first_nodes), "the peers end on {last_nodes:?}");
    for peer in network.peers(3) {
        await_transactions(&network, &peer, stored + orders)?;
        for (register, submitted) in [("archive", stored), ("orders", orders)] {
            let held = count_different_bodies(&network, &peer, register)?;
            ensure!(held == submitted, "{peer} holds {held} of the {submitted} bodies of {register}");
        }
    }
    Ok(())
}

/// `step_max` limits the time of each command.
fn replace_all(
    nodes: &ThreeNodes,
    network: &ClusterNetwork,
    shop: &Shop<'_>,
    step_max: Duration,
) -> anyhow::Result<Vec<Phase>> {
    let commands = read_commands()?;
    await_first_orders(shop)?;
    let replace = |ordinal: usize| {
        let node = find_node(network, &network.peers(3)[ordinal])?;
        nodes.add()?;
        for command in &commands {
            let command = command
                .replace("spn/ledger", &format!("spn/{}", network.name))
                .replace(" n1 ", &format!(" {node} "))
                .replace("peers-1", &format!("peers-{ordinal} --yes"));
            let line = format!("timeout {} {command} -n {}", step_max.as_secs(), network.namespace);
            network.cluster.shell(&std::env::temp_dir(), &line)?.ok().context(line)?;
        }
        nodes.change("destroy", &node)
    };
    let names = ["first node replaced", "second node replaced", "third node replaced"].into_iter();
    names.enumerate().map(|(ordinal, name)| measure(name, LOSS_PAUSE_MAX_MS, || replace(ordinal))).collect()
}

/// The commands with which the page replaces the node `n1` under the peer `peers-1` of the network `ledger`.
fn read_commands() -> anyhow::Result<Vec<String>> {
    let page = read_source("docs/operating/networks.md")?;
    let section = page.split("\n## ").find(|section| section.starts_with("Replace a node with local disks"));
    let lines = section.context("the page has no section on replacing a node")?.lines();
    Ok(lines.filter_map(|line| line.strip_prefix("    ")).map(str::to_owned).collect())
}

/// Waits until a peer holds this many transactions, as long as it gets more.
fn await_transactions(network: &ClusterNetwork, peer: &str, count: usize) -> anyhow::Result<()> {
    let mut held = 0;
    while held < count as u64 {
        held =
            wait::until(&format!("{peer} holds more than {held} of {count} transactions"), DONE_MAX, || {
                count_transactions(network, peer).ok().filter(|now| *now > held)
            })?;
    }
    Ok(())
}

/// A submission that was retried at another peer may be two transactions with the same body.
fn count_different_bodies(network: &ClusterNetwork, peer: &str, register: &str) -> anyhow::Result<usize> {
    let export =
        network.cluster.beside_peer(&network.namespace, peer, &["export", "--register", register])?;
    let mut bodies = BTreeSet::new();
    for line in serde_json::Deserializer::from_slice(&export.ok()?.out).into_iter::<Value>() {
        bodies.insert(line?["text"].as_str().context("a line has its body as text")?.to_owned());
    }
    Ok(bodies.len())
}
