//! `cargo xtask cluster down`: kills the test node's outermost process, which ends all its others. Then
//! removes what the kernel may leave behind: the network interface, the cgroups and the node's directory.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;

use super::layout::{LINK_HERE, Layout, MARK};
use super::packages;
use crate::processes;
use crate::shell::{print_line, retry};

/// How long processes, interface and cgroups may take to go (a guess: they go within a second on an idle
/// machine).
const GONE_MAX: Duration = Duration::from_secs(30);

/// Between two attempts to remove something.
const PAUSE: Duration = Duration::from_millis(50);

/// Stops the node and removes its directory.
pub(super) fn run(layout: &Layout) -> Result<()> {
    end(layout)?;
    let root = &layout.root;
    if root.exists() {
        // The marker file proves that the directory is a node's: only `up` creates it, and only in an empty
        // directory.
        let is_own = layout.path(MARK).exists();
        ensure!(
            is_own,
            "{} is not the directory of a node: it was not removed; check --state",
            root.display()
        );
        std::fs::remove_dir_all(root).with_context(|| format!("{} cannot be removed", root.display()))?;
    }
    print_line("the node is down, nothing of it is left");
    let packages = packages::installed_before();
    if !packages.is_empty() {
        let packages = packages.into_iter().collect::<Vec<_>>().join(" ");
        print_line(&format!(
            "packages that were installed for it stay, without any service: `apt-get purge {packages}` removes them"
        ));
    }
    Ok(())
}

/// Kills the node's processes and removes its interface and cgroups; its files stay.
pub(super) fn end(layout: &Layout) -> Result<()> {
    if let Some(pid) = layout.running_pid() {
        let mut all = processes::descendants(pid.cast_unsigned());
        all.insert(pid);
        processes::signal(pid, Signal::KILL);
        processes::wait_until_ended(&all, GONE_MAX).context("the node's processes did not exit")?;
    }
    retry(GONE_MAX, PAUSE, || {
        let exists = || Path::new("/sys/class/net").join(LINK_HERE).exists();
        if exists() {
            // A failure is ignored: the interface may vanish with the node's network namespace at the same
            // moment.
            let _gone = Command::new("ip").args(["link", "delete", LINK_HERE]).output();
        }
        ensure!(!exists(), "the interface {LINK_HERE} cannot be removed");
        Ok(())
    })?;
    super::cgroups().iter().filter(|cgroup| cgroup.exists()).try_for_each(|cgroup| {
        // The kernel refuses to remove a cgroup while a process is in it.
        retry(GONE_MAX, PAUSE, || remove_cgroup(cgroup))
    })
}

/// Removes a cgroup, its children first.
fn remove_cgroup(directory: &Path) -> Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            remove_cgroup(&path)?;
        }
    }
    std::fs::remove_dir(directory).with_context(|| format!("{} cannot be removed", directory.display()))
}
