//! `cargo xtask cluster`: runs a complete Kubernetes cluster on this machine, to test on.
//!
//! The control plane and each node have their own Linux namespaces (`sandbox.rs`). All keep their files below
//! one directory, so that `down` leaves nothing, also after a crash.

mod cgroups;
mod control_plane;
mod credentials;
mod down;
mod images;
mod init;
mod kubectl;
mod layout;
mod machine;
mod network;
mod node_programs;
mod nodes;
mod packages;
mod sandbox;
mod test;
mod up;
mod volumes;
mod workloads;

use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::Subcommand;

use crate::shell::{Workspace, print_line};
use layout::{Layout, Node};
use sandbox::Sandbox;

/// A whole Kubernetes on this machine, to test on.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Linux, root, and Go the first time (`cargo xtask assets --node`). Nothing else of the machine is touched: the cluster has
its own network without a way out, its own mounts and processes, and its files below one directory.

  cargo xtask cluster up --nodes 3
  export KUBECONFIG=...            as `up` prints it
  kubectl drain n2                 `bin/kubectl` below the directory, if there is no other
  cargo xtask cluster node destroy n2
  cargo xtask cluster node add
  cargo xtask cluster down

A volume of the default class, `standard`, is lost with its node. One of the class `shared` moves with its pod.")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
    /// Directory for all of the cluster's files.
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
    /// Start the cluster, or say that it runs; build and import the images of the programs.
    Up(up::Args),
    /// Stop the cluster and remove its files.
    Down,
    /// Show whether the cluster runs, and its nodes and pods.
    Status,
    /// Check whether this machine can run a cluster, without changing anything.
    Check,
    /// Add a node, cut one off, switch it off or destroy it.
    #[command(subcommand)]
    Node(nodes::Verb),
    /// Test the operator and the network on the test cluster, or on the cluster of KUBECONFIG.
    Test(test::Args),
    /// The first process of a node, or of the control plane.
    #[command(hide = true)]
    Init { node: Option<Node> },
    /// The volume provisioner.
    #[command(hide = true)]
    Volumes,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let layout = Layout { root: std::path::absolute(&args.state)? };
    match &args.verb {
        Verb::Up(args) => up::run(&Workspace::find()?, &layout, args),
        Verb::Down => down::run(&layout),
        Verb::Status => status(&layout),
        Verb::Check => check(&layout),
        Verb::Node(verb) => nodes::run(&layout, verb),
        Verb::Test(args) => test::run(&Workspace::find()?, &layout, args),
        Verb::Init { node } => init::run(&layout, *node),
        Verb::Volumes => volumes::run(&layout),
    }
}

fn status(layout: &Layout) -> Result<()> {
    if Sandbox::of_control_plane(layout).running_pid().is_none() {
        print_line("no cluster runs here: `cargo xtask cluster up` starts one");
        return Ok(());
    }
    print_line(&format!("export KUBECONFIG={}", layout.kubeconfig().display()));
    let kubectl = kubectl::Kubectl::new(layout);
    print_line(kubectl.run(&["get", "nodes", "--label-columns=topology.kubernetes.io/zone"])?.trim_end());
    print_line(kubectl.run(&["get", "pods", "-A", "-o", "wide"])?.trim_end());
    Ok(())
}

fn check(layout: &Layout) -> Result<()> {
    machine::check(layout)?;
    packages::check()?;
    crate::assets::check_node()?;
    if Sandbox::of_control_plane(layout).running_pid().is_some() {
        bail!("a cluster runs here already: `cargo xtask cluster down` ends it");
    }
    print_line("this machine can hold a cluster");
    Ok(())
}
