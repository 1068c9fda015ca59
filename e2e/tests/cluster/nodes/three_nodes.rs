//! Gives a test three nodes, and afterwards leaves the cluster with as many working nodes as it had.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::cluster::{Cluster, ClusterNetwork};

/// Timeout for each step. Kubernetes takes 50 s to notice a silent node.
pub(super) const DONE_MAX: Duration = Duration::from_secs(240);

/// The nodes of the test cluster. Create it before the test's networks, so that it is dropped after them.
pub(super) struct ThreeNodes {
    cluster: &'static Cluster,
    count_before: usize,
}

impl ThreeNodes {
    /// Adds the missing nodes, and installs the chart.
    pub(super) fn prepare(cluster: &'static Cluster) -> anyhow::Result<Self> {
        let nodes = Self { cluster, count_before: list_nodes(cluster)?.len() };
        ensure!(nodes.count_before <= 3, "the cluster has more than three nodes: destroy the others");
        for _ in nodes.count_before..3 {
            nodes.add()?;
        }
        cluster.install()?;
        Ok(nodes)
    }

    /// Adds a node in the zone that has the fewest, and returns its name.
    pub(super) fn add(&self) -> anyhow::Result<String> {
        self.cluster.change_nodes(&["add"])
    }

    /// Applies a verb of `cargo xtask cluster node`, such as `cut` or `destroy`.
    pub(super) fn change(&self, verb: &str, node: &str) -> anyhow::Result<()> {
        self.cluster.change_nodes(&[verb, node]).map(drop)
    }

    /// Cordons a node and evicts its pods, as their disruption budgets allow.
    pub(super) fn drain(&self, node: &str) -> anyhow::Result<()> {
        let timeout = format!("--timeout={}s", DONE_MAX.as_secs());
        self.kubectl(&["drain", node, "--ignore-daemonsets", "--delete-emptydir-data", &timeout])
    }

    /// Runs `kubectl`, which must succeed.
    pub(super) fn kubectl(&self, args: &[&str]) -> anyhow::Result<()> {
        self.cluster.kubectl(args)?.ok().map(drop)
    }

    /// Starts a network with one peer on each node. `spec` has its other fields.
    pub(super) fn start_network(&self, network: &ClusterNetwork, mut spec: Value) -> anyhow::Result<()> {
        spec["replicas"] = json!(3);
        network.apply(&spec)?;
        network.await_ready()?;
        let nodes = list_peer_nodes(network)?;
        ensure!(nodes.len() == 3, "the peers start on {nodes:?} of {:?}", list_nodes(self.cluster)?);
        Ok(())
    }

    fn restore(&self) -> anyhow::Result<()> {
        let nodes = list_nodes(self.cluster)?;
        for node in &nodes {
            // A node that is off cannot be healed, and is connected when it starts.
            self.change("heal", node).or_else(|_| self.change("on", node))?;
            self.kubectl(&["wait", "--for=condition=Ready", "node", node, "--timeout=240s"])?;
        }
        let (kept, added) = nodes.split_at(self.count_before.min(nodes.len()));
        kept.iter().try_for_each(|node| self.kubectl(&["uncordon", node]))?;
        added.iter().try_for_each(|node| self.kubectl(&["cordon", node]))?;
        for node in added {
            // Kubernetes would keep the pods of a deleted node for another minute.
            self.kubectl(&[
                "drain",
                node,
                "--disable-eviction",
                "--force",
                "--delete-emptydir-data",
                "--grace-period=1",
            ])?;
            self.change("destroy", node)?;
        }
        (kept.len()..self.count_before).try_for_each(|_| self.add().map(drop))
    }
}

impl Drop for ThreeNodes {
    fn drop(&mut self) {
        if let Err(error) = self.restore() {
            assert!(std::thread::panicking(), "the cluster's nodes are not restored: {error:#}");
        }
    }
}

/// The names of the cluster's nodes, oldest first.
fn list_nodes(cluster: &Cluster) -> anyhow::Result<Vec<String>> {
    let names =
        ["get", "nodes", "--sort-by=.metadata.creationTimestamp", "-o", "jsonpath={.items[*].metadata.name}"];
    Ok(cluster.kubectl(&names)?.ok()?.text().split_whitespace().map(str::to_owned).collect())
}

/// The node of a pod of the network.
pub(super) fn find_node(network: &ClusterNetwork, pod: &str) -> anyhow::Result<String> {
    let node = network.kubectl(&["get", "pod", pod, "-o", "jsonpath={.spec.nodeName}"])?;
    (!node.is_empty()).then_some(node).with_context(|| format!("{pod} has no node"))
}

/// The different nodes of the network's three peers.
pub(super) fn list_peer_nodes(network: &ClusterNetwork) -> anyhow::Result<BTreeSet<String>> {
    network.peers(3).iter().map(|pod| find_node(network, pod)).collect()
}

pub(super) fn count_transactions(network: &ClusterNetwork, pod: &str) -> anyhow::Result<u64> {
    let status = network.cluster.beside_peer(&network.namespace, pod, &["status", "-o", "json"])?;
    status.ok()?.json()?["transactions"].as_u64().context("the status counts transactions")
}

/// Submits each of the lines to a register at the first peer.
pub(super) fn submit_lines(
    network: &ClusterNetwork,
    register: &str,
    lines: impl Iterator<Item = String>,
) -> anyhow::Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, lines.map(|line| line + "\n").collect::<String>())?;
    let args = ["submit", "--yes", "--register", register, "--each-line", &file.path().to_string_lossy()];
    network.cluster.beside_peer(&network.namespace, &network.peers(1)[0], &args)?.ok().map(drop)
}
