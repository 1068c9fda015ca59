//! The init process of the one-node test cluster, which `cluster up` starts in new Linux namespaces. It sets
//! up mounts, cgroups and the network, starts the Kubernetes programs, and restarts any that exits. When it
//! ends, so do they, and its mounts and interfaces vanish.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, WaitOptions};

use super::components;
use super::layout::{BRIDGE, CGROUP, LINK_THERE, LINK_THERE_ADDRESS, Layout, NODE_ADDRESS, SERVICES};
use crate::shell::{print_line, retry, run as run_command};

/// The pause before a program that has exited is restarted, one at a time (a guess: long enough to avoid a
/// busy loop, short beside the seconds that the programs take to start).
const RESTART_PAUSE: Duration = Duration::from_millis(200);

/// How long to wait for `cluster up` to add the node's network interface.
const LINK_WAIT_MAX: Duration = Duration::from_secs(20);

/// Fixed paths that the programs use outside the node's directory. Each gets an empty tmpfs that only the
/// node sees.
const OWN_DIRECTORIES: [&str; 3] = ["/run", "/var/log", "/var/lib/cni"];

/// Runs until it is killed.
pub(super) fn run(layout: &Layout) -> Result<()> {
    prepare_mounts()?;
    prepare_cgroups()?;
    prepare_network()?;
    for directory in ["run", "logs", "logs/pods", "volumes"] {
        std::fs::create_dir_all(layout.path(directory))?;
    }
    watch(layout)
}

fn prepare_mounts() -> Result<()> {
    // Shared propagation lets containers see mounts that are made later; none is visible outside this
    // namespace.
    run_command(Command::new("mount").args(["--make-rshared", "/"]))?;
    for directory in OWN_DIRECTORIES {
        std::fs::create_dir_all(directory)?;
        run_command(Command::new("mount").args(["-t", "tmpfs", "-o", "mode=755", "tmpfs", directory]))?;
    }
    Ok(())
}

/// The kubelet wants the parent of its pods' cgroups to be there, in every hierarchy.
fn prepare_cgroups() -> Result<()> {
    for directory in super::cgroups() {
        std::fs::create_dir_all(&directory)
            .with_context(|| format!("{} cannot be made", directory.display()))?;
    }
    let processors = Path::new("/sys/fs/cgroup/cpuset").join(CGROUP);
    if processors.is_dir() {
        // A new cpuset cgroup has no CPUs and no memory nodes, so copy those of its parent
        // (cgroup-v1/cpusets).
        for file in ["cpuset.cpus", "cpuset.mems"] {
            let all = std::fs::read_to_string(Path::new("/sys/fs/cgroup/cpuset").join(file))?;
            std::fs::write(processors.join(file), all.trim())?;
        }
    }
    Ok(())
}

fn prepare_network() -> Result<()> {
    retry(LINK_WAIT_MAX, Duration::from_millis(20), || {
        let interfaces = std::fs::read_to_string("/proc/self/net/dev")?;
        let is_there = interfaces.contains(&format!("{LINK_THERE}:"));
        ensure!(is_there, "this node was not given its interface `{LINK_THERE}`");
        Ok(())
    })?;
    let bridge_address = format!("{NODE_ADDRESS}/24");
    let steps: [&[&str]; 7] = [
        &["link", "set", "lo", "up"],
        &["address", "add", LINK_THERE_ADDRESS, "dev", LINK_THERE],
        &["link", "set", LINK_THERE, "up"],
        &["link", "add", BRIDGE, "type", "bridge"],
        &["address", "add", &bridge_address, "dev", BRIDGE],
        &["link", "set", BRIDGE, "up"],
        // The node's own processes need a route to a Service's address before iptables translates it.
        &["route", "add", SERVICES, "dev", BRIDGE],
    ];
    for step in steps {
        run_command(Command::new("ip").args(step))?;
    }
    std::fs::write("/proc/sys/net/ipv4/ip_forward", "1")?;
    // Answers of a Service's pod to a pod on the same bridge must pass the rules that translate them back.
    let bridged = Path::new("/proc/sys/net/bridge/bridge-nf-call-iptables");
    if bridged.exists() {
        std::fs::write(bridged, "1")?;
    }
    // Pods reach only one another and the node. There is no route to the outside; this rule blocks it should
    // one appear.
    let mut rule = Command::new("iptables");
    rule.args(["-A", "FORWARD", "-i", BRIDGE, "!", "-o", BRIDGE, "-m", "conntrack", "--ctstate", "NEW"]);
    run_command(rule.args(["-j", "REJECT"]))
}

/// Starts all programs and restarts any that exits. As the first process of its PID namespace it also reaps
/// orphans.
fn watch(layout: &Layout) -> Result<()> {
    let mut running = BTreeMap::new();
    for mut command in components::commands(layout) {
        running.insert(start(layout, &mut command)?, command);
    }
    loop {
        let Some((pid, status)) = rustix::process::wait(WaitOptions::empty())? else { continue };
        if let Some(mut command) = running.remove(&Pid::as_raw(Some(pid))) {
            print_line(&format!(
                "{} has ended ({status:?}); it is started again",
                command.get_program().display()
            ));
            std::thread::sleep(RESTART_PAUSE);
            running.insert(start(layout, &mut command)?, command);
        }
    }
}

/// Starts a program with its output in a log file. Returns its process id in this namespace.
fn start(layout: &Layout, command: &mut Command) -> Result<i32> {
    let program = Path::new(command.get_program()).to_owned();
    let log = layout.path("logs").join(program.file_name().unwrap_or_default());
    let log = File::options().create(true).append(true).open(log)?;
    command.current_dir(&layout.root).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    let child = command.spawn().with_context(|| format!("{} does not start", program.display()))?;
    Ok(child.id().cast_signed())
}
