//! The cgroups of the test cluster, with cgroup v1 or v2. Each node has one, as the parent of its pods'.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::layout::Node;
use crate::shell::retry;

/// Where the hierarchies are mounted.
pub(super) const TOP: &str = "/sys/fs/cgroup";
/// The names of the cluster's cgroups begin with this.
pub(super) const PREFIX: &str = "sorcha-cluster";

/// The name of a node's cgroup, in every hierarchy.
pub(super) fn name(node: Node) -> String {
    format!("{PREFIX}-{node}")
}

/// The root of every hierarchy (v1), or of the only one (v2).
pub(super) fn hierarchies() -> BTreeSet<PathBuf> {
    let top = Path::new(TOP);
    if top.join("cgroup.controllers").is_file() {
        return BTreeSet::from([top.to_owned()]);
    }
    // `cpu` and `cpuacct` may be links to one directory, so paths are resolved.
    let entries = std::fs::read_dir(top).into_iter().flatten().flatten();
    let resolved = entries.filter_map(|entry| entry.path().canonicalize().ok());
    resolved.filter(|path| path.join("cgroup.procs").is_file()).collect()
}

/// Creates a node's cgroup, which the kubelet expects in every hierarchy.
pub(super) fn create(node: Node) -> Result<()> {
    for directory in hierarchies().iter().map(|hierarchy| hierarchy.join(name(node))) {
        std::fs::create_dir_all(&directory)
            .with_context(|| format!("{} cannot be made", directory.display()))?;
    }
    let parent = Path::new(TOP).join("cpuset");
    let processors = parent.join(name(node));
    if processors.is_dir() {
        // A new cpuset cgroup has no CPUs and no memory nodes, so copy those of its parent
        // (cgroup-v1/cpusets).
        for file in ["cpuset.cpus", "cpuset.mems"] {
            std::fs::write(processors.join(file), std::fs::read_to_string(parent.join(file))?.trim())?;
        }
    }
    Ok(())
}

/// Removes the cgroups of a node whose processes have been killed.
pub(super) fn remove(node: Node) -> Result<()> {
    remove_matching(|found| found == name(node))
}

/// Removes the cgroups of all nodes, also of those whose disk is gone.
pub(super) fn remove_all() -> Result<()> {
    remove_matching(|found| found.starts_with(PREFIX))
}

fn remove_matching(is_match: impl Fn(&str) -> bool) -> Result<()> {
    let entries = hierarchies().into_iter().filter_map(|hierarchy| std::fs::read_dir(hierarchy).ok());
    for entry in entries.flatten().flatten().filter(|entry| is_match(&entry.file_name().to_string_lossy())) {
        // The kernel refuses to remove a cgroup until its last process has exited.
        retry(Duration::from_secs(30), Duration::from_millis(50), || remove_tree(&entry.path()))?;
    }
    Ok(())
}

fn remove_tree(directory: &Path) -> Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            remove_tree(&path)?;
        }
    }
    std::fs::remove_dir(directory).with_context(|| format!("{} cannot be removed", directory.display()))
}
