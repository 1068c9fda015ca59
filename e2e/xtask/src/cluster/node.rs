//! The first process of the test node, inside namespaces of its own: sets up the network, starts the programs and starts
//! each again that ends. Everything below it ends with it, and its mounts and interfaces vanish.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, WaitOptions};

use super::components;
use super::layout::{BRIDGE, CGROUP, LINK_THERE, LINK_THERE_ADDRESS, Layout, NODE_ADDRESS, SERVICES};
use crate::shell::{output, retry, run as run_command, say};

/// A program that has ended is started again after this, one after the other (a guess: long enough to be no busy loop,
/// short beside the seconds that the programs take to start).
const RESTART_PAUSE: Duration = Duration::from_millis(200);

/// The caller gives the node its interface within this after it was started.
const LINK_WAIT_MAX: Duration = Duration::from_secs(20);

/// Directories that programs insist on, outside that of the node: each is empty, in memory, and seen here only.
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
    // Containers may want to see mounts that are made later; outside of this namespace nobody sees any.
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
        // Of all hierarchies this one gives a new member nothing (cgroup-v1/cpusets).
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
        // For the node itself, before the rules translate the address of a Service.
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
    // Pods reach one another and the node. There is no route further, and this holds should one appear.
    let mut rule = Command::new("iptables");
    rule.args(["-A", "FORWARD", "-i", BRIDGE, "!", "-o", BRIDGE, "-m", "conntrack", "--ctstate", "NEW"]);
    run_command(rule.args(["-j", "REJECT"]))
}

/// Starts all programs, and again each that ends. As the first process of its namespace it also reaps orphans.
fn watch(layout: &Layout) -> Result<()> {
    let mut running = BTreeMap::new();
    for mut command in components::commands(layout) {
        running.insert(start(layout, &mut command)?, command);
    }
    loop {
        let Some((pid, status)) = rustix::process::wait(WaitOptions::empty())? else { continue };
        if let Some(mut command) = running.remove(&Pid::as_raw(Some(pid))) {
            say(&format!("{} has ended ({status:?}); it is started again", command.get_program().display()));
            std::thread::sleep(RESTART_PAUSE);
            running.insert(start(layout, &mut command)?, command);
        }
    }
}

/// Starts a program; answers its id in this namespace.
fn start(layout: &Layout, command: &mut Command) -> Result<i32> {
    let program = Path::new(command.get_program()).to_owned();
    let log = layout.path("logs").join(program.file_name().unwrap_or_default());
    let log = File::options().create(true).append(true).open(log)?;
    command.current_dir(&layout.root).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    let child = command.spawn().with_context(|| format!("{} does not start", program.display()))?;
    Ok(child.id().cast_signed())
}

/// Whether this machine can hold the node at all; an error says what is missing.
pub(super) fn check_machine() -> Result<()> {
    let is_root = rustix::process::geteuid().is_root();
    ensure!(is_root, "a node needs root: run it as root, or set KUBECONFIG to an existing cluster");
    let mut probe = Command::new("unshare");
    probe.args(["--mount", "--net", "--pid", "--fork", "--mount-proc", "true"]);
    output(&mut probe).context("this machine cannot create the namespaces that a node needs")?;
    // One of a node that runs is proof enough.
    for directory in super::cgroups().into_iter().filter(|directory| !directory.exists()) {
        let made = std::fs::create_dir(&directory).and_then(|()| std::fs::remove_dir(&directory));
        made.with_context(|| {
            format!("a node needs a cgroup of its own, and {} cannot be made", directory.display())
        })?;
    }
    Ok(())
}
