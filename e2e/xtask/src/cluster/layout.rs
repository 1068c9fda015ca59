//! File paths, names and network addresses of the one-node test cluster. In names, "here" is the host, and
//! "there" is inside the node's network namespace.

use std::path::PathBuf;

/// Name of the node.
pub(super) const NODE: &str = "node";
/// Bridge of the pods; its address is the node's, the API server's and the DNS server's.
pub(super) const BRIDGE: &str = "cni0";
/// The pods' address range, and the node's address in it.
pub(super) const PODS: &str = "10.244.0.0/24";
pub(super) const NODE_ADDRESS: &str = "10.244.0.1";
/// The address range of Services, and the Service addresses of the API server and of DNS.
pub(super) const SERVICES: &str = "10.96.0.0/16";
pub(super) const API_SERVICE: &str = "10.96.0.1";
pub(super) const DNS_SERVICE: &str = "10.96.0.10";
/// The veth pair that is the only connection between the host and the node. Its addresses are from the range
/// reserved for benchmarks (RFC 2544, C.2.2), which no other network uses.
pub(super) const LINK_HERE: &str = "sorcha-node";
pub(super) const LINK_THERE: &str = "outside";
pub(super) const LINK_HERE_ADDRESS: &str = "198.18.53.1/30";
pub(super) const LINK_THERE_ADDRESS: &str = "198.18.53.2/30";
pub(super) const API_FROM_HERE: &str = "198.18.53.2";
/// Port of the API server.
pub(super) const API_PORT: u16 = 6443;
/// The parent cgroup of the pods, in every hierarchy.
pub(super) const CGROUP: &str = "sorcha-cluster";
/// Image that holds a pod's namespaces.
pub(super) const PAUSE_IMAGE: &str = "sorcha.invalid/pause:1";
/// The class of volumes, which is the default one.
pub(super) const STORAGE_CLASS: &str = "standard";
/// Name of the file that marks a directory as a node's, and so as safe to remove.
pub(super) const MARK: &str = "sorcha-cluster";

/// The paths of one node's files, all below `root`.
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

    /// The file with the id of the node's outermost process; killing that process ends the node.
    pub(super) fn pid(&self) -> PathBuf {
        self.path("pid")
    }

    /// Id of the node's outermost process, if it runs.
    pub(super) fn running_pid(&self) -> Option<i32> {
        let pid: i32 = std::fs::read_to_string(self.pid()).ok()?.trim().parse().ok()?;
        // Check the command line, because the id may have been reused. A process that has ended has an empty
        // one.
        let line = std::fs::read(format!("/proc/{pid}/cmdline")).ok()?;
        let line = String::from_utf8_lossy(&line);
        (line.starts_with("unshare") && line.contains(&*self.root.to_string_lossy())).then_some(pid)
    }

    /// The path of one of the node's programs, which is a copy or a symbolic link.
    pub(super) fn program(&self, name: &str) -> String {
        self.text(&format!("bin/{name}"))
    }

    /// containerd's socket.
    pub(super) fn containerd(&self) -> String {
        self.text("run/containerd.sock")
    }

    /// The path of the kubeconfig of one of the node's programs.
    pub(super) fn credentials(&self, user: &str) -> String {
        self.text(&format!("pki/{user}.kubeconfig"))
    }
}
