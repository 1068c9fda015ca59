//! Network namespaces that act as machines: creating, entering and removing them with their processes.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context as _, ensure};
use rustix::process::Signal;

use crate::process::kill;
use crate::thread_namespace::run_in_namespace;

/// Prefix of namespace names. The id of the creating process and a counter follow.
const PREFIX: &str = "sorcha-lab-";

/// Files in a namespace's subdirectory here override those of `/etc`.
const SETTINGS: &str = "/etc/netns";

/// A namespace; dropping it kills what runs there and removes it.
#[derive(Debug)]
pub(super) struct Namespace {
    name: String,
}

impl Namespace {
    pub(super) fn new() -> anyhow::Result<Self> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name = format!("{PREFIX}{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        ip(&["netns", "add", &name])?;
        let namespace = Self { name };
        // Disable duplicate address detection: the addresses are unique, and it would delay forwarding by a
        // second or two.
        namespace.script(
            "ip link set lo up; for all in all default; do echo 0 > /proc/sys/net/ipv6/conf/$all/accept_dad; done",
        )?;
        Ok(namespace)
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// A command that runs `program` in this namespace. The caller adds the arguments.
    pub(super) fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.name]).arg(program);
        command
    }

    /// Runs a shell script in this namespace and fails at the first failing command.
    pub(super) fn script(&self, lines: &str) -> anyhow::Result<()> {
        run(self.command("sh").args(["-ec", lines])).with_context(|| lines.to_owned())
    }

    /// The file that stands for this namespace.
    pub(super) fn file(&self) -> PathBuf {
        Path::new("/run/netns").join(&self.name)
    }

    /// Sets a file of `/etc` for programs that are started with `ip netns exec`.
    pub(super) fn set_etc_file(&self, name: &str, content: &str) -> anyhow::Result<()> {
        let directory = Path::new(SETTINGS).join(&self.name);
        std::fs::create_dir_all(&directory)?;
        Ok(std::fs::write(directory.join(name), content)?)
    }

    /// Runs `work` on a thread in this namespace. Sockets that it opens stay in the namespace, whichever
    /// thread uses them.
    pub(super) fn enter<T: Send>(&self, work: impl FnOnce() -> T + Send) -> anyhow::Result<T> {
        run_in_namespace(&self.file(), work)
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        // `drop` cannot report an error.
        let _stays = remove(&self.name);
    }
}

/// Removes namespaces left behind by killed tests.
pub(super) fn sweep() -> anyhow::Result<()> {
    let output = Command::new("ip").args(["netns", "list"]).output().context("`ip` does not start")?;
    for name in String::from_utf8_lossy(&output.stdout).lines().filter_map(|line| line.split(' ').next()) {
        let maker = name.strip_prefix(PREFIX).and_then(|rest| rest.split('-').next());
        if maker.is_some_and(|pid| !Path::new("/proc").join(pid).exists()) {
            // A test that starts concurrently may have removed it already.
            let _gone_already = remove(name);
        }
    }
    Ok(())
}

fn remove(name: &str) -> anyhow::Result<()> {
    let _had_none = std::fs::remove_dir_all(Path::new(SETTINGS).join(name));
    let output = Command::new("ip").args(["netns", "pids", name]).output()?;
    for pid in String::from_utf8_lossy(&output.stdout).lines().filter_map(|line| line.trim().parse().ok()) {
        kill(pid, Signal::KILL);
    }
    ip(&["netns", "del", name])
}

pub(super) fn ip(args: &[&str]) -> anyhow::Result<()> {
    run(Command::new("ip").args(args)).with_context(|| format!("ip {}", args.join(" ")))
}

fn run(command: &mut Command) -> anyhow::Result<()> {
    let output = command.output().context("it does not start")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}
