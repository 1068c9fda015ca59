//! `cargo xtask cluster`: runs a complete one-node Kubernetes cluster ("the node") on this machine, to test
//! on.
//!
//! The node has its own Linux namespaces and keeps its files below one directory, so that `down` leaves
//! nothing, also after a crash.

mod components;
mod credentials;
mod down;
mod kubectl;
mod layout;
mod machine;
mod node;
mod packages;
mod test;
mod up;
mod volumes;
mod workloads;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use clap::Subcommand;

use crate::shell::{Workspace, print_line};
use layout::{CGROUP, Layout};

/// A whole Kubernetes of one node on this machine, to test on.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Linux, root, and Go the first time (`cargo xtask assets --node`). Nothing else of the machine is touched: the node has
its own network without a way out, its own mounts and processes, and its files below one directory.

  cargo xtask cluster up
  export KUBECONFIG=...            as `up` prints it
  kubectl get nodes                `bin/kubectl` below the directory, if there is no other
  cargo xtask cluster down")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
    /// Directory for all of the node's files.
    #[arg(
        long,
        global = true,
        value_name = "DIR",
        env = "XTASK_CLUSTER_STATE",
        default_value = "/var/lib/sorcha-cluster"
    )]
    state: PathBuf,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Start the node, or say that it runs; build and import the images of the programs.
    Up(up::Args),
    /// Stop the node and remove its files.
    Down,
    /// Show whether the node runs, and its pods.
    Status,
    /// Check whether this machine can run a node, without changing anything.
    Check,
    /// Test the operator and the network on the node, or on the cluster of KUBECONFIG.
    Test(test::Args),
    /// The node's first process.
    #[command(hide = true)]
    Node,
    /// The node's volumes.
    #[command(hide = true)]
    Volumes,
}

/// Runs the subcommand.
pub(crate) fn run(args: &Args) -> Result<()> {
    let layout = Layout { root: std::path::absolute(&args.state)? };
    match &args.verb {
        Verb::Up(args) => up::run(&Workspace::find()?, &layout, args),
        Verb::Down => down::run(&layout),
        Verb::Status => status(&layout),
        Verb::Check => check(&layout),
        Verb::Test(args) => test::run(&Workspace::find()?, &layout, args),
        Verb::Node => node::run(&layout),
        Verb::Volumes => volumes::run(&layout),
    }
}

fn status(layout: &Layout) -> Result<()> {
    if layout.running_pid().is_none() {
        print_line("no node runs here: `cargo xtask cluster up` starts one");
        return Ok(());
    }
    print_line(&format!("export KUBECONFIG={}", layout.kubeconfig().display()));
    let kubectl = kubectl::Kubectl::new(layout);
    print_line(kubectl.run(&["get", "nodes", "-o", "wide"])?.trim_end());
    print_line(kubectl.run(&["get", "pods", "-A", "-o", "wide"])?.trim_end());
    Ok(())
}

fn check(layout: &Layout) -> Result<()> {
    machine::check(layout)?;
    packages::check()?;
    crate::assets::check_node()?;
    if layout.running_pid().is_some() {
        bail!("a node runs here already: `cargo xtask cluster down` ends it");
    }
    print_line("this machine can hold a node");
    Ok(())
}

/// The node's own directory in every hierarchy of cgroups (v1), or in the only one (v2).
fn cgroups() -> Vec<PathBuf> {
    let top = Path::new("/sys/fs/cgroup");
    if top.join("cgroup.controllers").is_file() {
        return vec![top.join(CGROUP)];
    }
    // `cpu` and `cpuacct` are links to one directory, so paths are resolved and deduplicated.
    let entries = std::fs::read_dir(top).into_iter().flatten().flatten();
    let hierarchies: BTreeSet<PathBuf> =
        entries.filter_map(|entry| entry.path().canonicalize().ok()).collect();
    let hierarchies = hierarchies.into_iter().filter(|path| path.join("cgroup.procs").is_file());
    hierarchies.map(|path| path.join(CGROUP)).collect()
}
