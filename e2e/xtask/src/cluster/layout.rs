//! File paths, names and network addresses of the test cluster.

use std::path::PathBuf;
use std::str::FromStr;

/// The addresses of all nodes and pods.
pub(super) const CLUSTER_RANGE: &str = "10.244.0.0/16";
/// The address of the API server and the DNS server, and the default route of every node.
pub(super) const CONTROL_PLANE_ADDRESS: &str = "10.244.0.254";
/// The address range of Services, and the Service addresses of the API server and of DNS.
pub(super) const SERVICES: &str = "10.96.0.0/16";
pub(super) const API_SERVICE: &str = "10.96.0.1";
pub(super) const DNS_SERVICE: &str = "10.96.0.10";
/// The two ends of the only link between the host and the control plane. They are from the range reserved for
/// benchmarks (RFC 2544, C.2.2), which no other network uses.
pub(super) const HOST_ADDRESS: &str = "198.18.53.1";
pub(super) const API_FROM_HOST: &str = "198.18.53.2";
pub(super) const API_PORT: u16 = 6443;
/// The bridge that connects the nodes in the control plane's network namespace, and the pods in a node's.
pub(super) const BRIDGE: &str = "cni0";
/// Image that holds a pod's namespaces.
pub(super) const PAUSE_IMAGE: &str = "sorcha.invalid/pause:1";
/// Name of the file that marks a directory as a cluster's, and so as safe to remove.
pub(super) const MARK: &str = "sorcha-cluster";

/// A node, by its number: `n1`, `n2` and so on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Node(u8);

impl Node {
    /// The number is the last byte of the node's address, and the control plane has the next one.
    pub(super) const NUMBER_MAX: u8 = 253;

    pub(super) fn new(number: u8) -> Option<Self> {
        (1..=Self::NUMBER_MAX).contains(&number).then_some(Self(number))
    }

    pub(super) fn number(self) -> u8 {
        self.0
    }

    pub(super) fn address(self) -> String {
        format!("10.244.0.{}", self.0)
    }

    /// The address range of the node's pods.
    pub(super) fn pod_range(self) -> String {
        format!("10.244.{}.0/24", self.0)
    }
}

impl std::fmt::Display for Node {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "n{}", self.0)
    }
}

impl FromStr for Node {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let number = name.strip_prefix('n').and_then(|number| number.parse().ok());
        number.and_then(Self::new).ok_or("write the name of a node, such as n2")
    }
}

/// The paths of the cluster's files. Those of the control plane are directly in `root`, and each node has a
/// directory below it.
#[derive(Debug, Clone)]
pub(super) struct Layout {
    pub(super) root: PathBuf,
}

impl Layout {
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// The path of a file as a string, for command lines and configuration files.
    pub(super) fn text(&self, name: &str) -> String {
        self.path(name).to_string_lossy().into_owned()
    }

    /// The administrator's kubeconfig for clients on the host.
    pub(super) fn kubeconfig(&self) -> PathBuf {
        self.path("kubeconfig")
    }

    /// The path of one of the cluster's programs, which is a copy or a symbolic link.
    pub(super) fn program(&self, name: &str) -> String {
        self.text(&format!("bin/{name}"))
    }

    /// The path of the kubeconfig of one of the cluster's programs.
    pub(super) fn credentials(&self, user: &str) -> String {
        self.text(&format!("pki/{user}.kubeconfig"))
    }

    /// The directory that stands for a node's disk.
    pub(super) fn disk(&self, node: Node) -> PathBuf {
        self.path(&format!("nodes/{node}"))
    }

    /// The path of a file on a node's disk, as a string.
    pub(super) fn on_disk(&self, node: Node, name: &str) -> String {
        self.disk(node).join(name).to_string_lossy().into_owned()
    }

    pub(super) fn containerd(&self, node: Node) -> String {
        self.on_disk(node, "containerd.sock")
    }

    /// The nodes that have a disk, whether they run or not.
    pub(super) fn nodes(&self) -> Vec<Node> {
        let entries = std::fs::read_dir(self.path("nodes")).into_iter().flatten().flatten();
        let mut nodes: Vec<Node> =
            entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
        nodes.sort();
        nodes
    }
}
