//! `cargo xtask cluster node`: adds nodes to the test cluster, and makes them fail.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Subcommand;
use clap::builder::PossibleValuesParser;

use super::kubectl::Kubectl;
use super::layout::{Layout, Node};
use super::sandbox::Sandbox;
use super::{cgroups, credentials, network, node_programs};
use crate::shell::{print_line, retry};

/// Timeout for the control plane or a node to become ready; each takes about 10 s on an idle machine.
pub(super) const READY_MAX: Duration = Duration::from_secs(180);

const ZONES: [&str; 3] = ["zone-a", "zone-b", "zone-c"];

/// What to do with a node.
#[derive(Debug, Subcommand)]
pub(super) enum Verb {
    /// Start a node with an empty disk and a name that no node has had, and print that name.
    Add {
        /// The node's zone [default: the zone with the fewest nodes]
        #[arg(long, value_parser = PossibleValuesParser::new(ZONES))]
        zone: Option<String>,
    },
    /// Drop all packets to and from the node. Its pods keep running.
    Cut { node: Node },
    /// Connect a node that is cut off.
    Heal { node: Node },
    /// Kill the node's processes, without a word to the other nodes. Its disk stays.
    Off { node: Node },
    /// Start a node that is off.
    On { node: Node },
    /// Switch the node off, and delete its disk with the local volumes, and its Node object.
    Destroy { node: Node },
}

pub(super) fn run(layout: &Layout, verb: &Verb) -> Result<()> {
    let is_up = Sandbox::of_control_plane(layout).running_pid().is_some();
    ensure!(is_up, "no cluster runs here: `cargo xtask cluster up` starts one");
    let existing = |node: &Node| {
        ensure!(layout.nodes().contains(node), "there is no node {node}: see `cargo xtask cluster status`");
        Ok(*node)
    };
    let running = |node: &Node| {
        let is_on = is_on(layout, existing(node)?);
        ensure!(is_on, "{node} is off: `cargo xtask cluster node on {node}` starts it");
        Ok(*node)
    };
    match verb {
        Verb::Add { zone } => {
            let node = add(layout, zone.as_deref())?;
            wait_until_ready(layout, node)?;
            print_line(&node.to_string());
            Ok(())
        }
        Verb::Cut { node } => network::cut_off(layout, running(node)?),
        Verb::Heal { node } => network::heal(layout, running(node)?),
        Verb::Off { node } => switch_off(layout, existing(node)?),
        Verb::On { node } => {
            switch_on(layout, existing(node)?).and_then(|()| wait_until_ready(layout, *node))
        }
        Verb::Destroy { node } => destroy(layout, existing(node)?),
    }
}

/// Creates a node and starts it, without waiting for it.
pub(super) fn add(layout: &Layout, zone: Option<&str>) -> Result<Node> {
    // The credentials of a destroyed node stay, so its name is not used again, as in a cloud.
    let mut names = (1..=Node::NUMBER_MAX).filter_map(Node::new);
    let is_new = |node: &Node| !std::path::Path::new(&layout.credentials(&node.to_string())).exists();
    let node = names.find(is_new).context("all names of nodes are used up: start a new cluster")?;
    let taken = layout.nodes().into_iter().map(|node| node_programs::read_zone(layout, node));
    let taken = taken.collect::<Result<Vec<_>>>()?;
    credentials::write_for_node(layout, node)?;
    node_programs::write_files(layout, node, zone.unwrap_or_else(|| emptiest_zone(&taken)))?;
    switch_on(layout, node)?;
    Ok(node)
}

/// The first of the zones that occur least often in `taken`.
fn emptiest_zone(taken: &[String]) -> &'static str {
    let count = |zone: &&str| taken.iter().filter(|taken| taken == zone).count();
    ZONES.into_iter().min_by_key(count).unwrap_or(ZONES[0])
}

/// Waits until Kubernetes calls the node ready.
pub(super) fn wait_until_ready(layout: &Layout, node: Node) -> Result<()> {
    let kubectl = Kubectl::new(layout);
    let name = format!("node/{node}");
    let timeout = format!("--timeout={}s", READY_MAX.as_secs());
    let exists = retry(READY_MAX, Duration::from_millis(500), || kubectl.run(&["get", &name]));
    let ready = exists.and_then(|_| kubectl.run(&["wait", "--for=condition=Ready", &name, &timeout]));
    ready.map(drop).with_context(|| format!("{node} is not ready: see {}", layout.on_disk(node, "logs")))
}

fn is_on(layout: &Layout, node: Node) -> bool {
    Sandbox::of_node(layout, node).running_pid().is_some()
}

fn switch_on(layout: &Layout, node: Node) -> Result<()> {
    if is_on(layout, node) {
        return Ok(());
    }
    Sandbox::of_node(layout, node).start(|pid| network::connect_node(layout, node, pid))
}

fn switch_off(layout: &Layout, node: Node) -> Result<()> {
    if is_on(layout, node) {
        // Otherwise the kernel would close the node's connections, which a machine without power cannot do.
        network::cut_off(layout, node)?;
    }
    Sandbox::of_node(layout, node).kill()?;
    cgroups::remove(node)
}

fn destroy(layout: &Layout, node: Node) -> Result<()> {
    switch_off(layout, node)?;
    std::fs::remove_dir_all(layout.disk(node))?;
    Kubectl::new(layout).run(&["delete", "node", &node.to_string(), "--ignore-not-found"]).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_node_takes_the_zone_that_a_destroyed_one_has_left() {
        let zone = |taken: &[&str]| emptiest_zone(&taken.iter().map(ToString::to_string).collect::<Vec<_>>());
        assert_eq!(zone(&[]), "zone-a");
        assert_eq!(zone(&["zone-a", "zone-c"]), "zone-b");
        assert_eq!(zone(&["zone-a", "zone-b", "zone-c", "zone-a"]), "zone-b");
    }
}
