//! A real Kubernetes cluster with real pods: the one of `cargo xtask cluster`, or an external cluster.
//!
//! This module connects to the cluster, runs commands against peers in pods, and kills programs of the test
//! cluster. `network.rs` manages networks and `traffic.rs` generates continuous load.

mod network;
mod traffic;

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use serde_json::Value;

pub use network::{ClusterNetwork, Pod};
pub use traffic::{Traffic, TrafficReport};

use crate::files::repository;
use crate::plain::{Answer, request};
use crate::process::kill;
use crate::programs::{self, ProgramOutput};

/// The Helm release name.
pub const RELEASE: &str = "sorcha";
/// Where the operator runs.
pub const OPERATOR_NAMESPACE: &str = "sorcha-system";
const DEFINITIONS: [&str; 2] = ["sorchapeernetworks.sorcha.org", "sorchaapplications.sorcha.org"];
/// An earlier version of the chart, described in the directory that contains it.
const CHART_BEFORE: &str = "e2e/fixtures/chart/sorcha-operator-earlier.tgz";

/// A cluster to test on.
pub struct Cluster {
    kubeconfig: PathBuf,
    /// Directory of the test cluster; `None` for an external cluster.
    state: Option<PathBuf>,
}

impl Cluster {
    /// The cluster that `cargo xtask cluster test` names. The error says why there is none.
    pub fn any() -> Result<&'static Self, &'static str> {
        static CLUSTER: OnceLock<Option<Cluster>> = OnceLock::new();
        let found = CLUSTER.get_or_init(|| {
            let kubeconfig = std::env::var_os("SORCHA_CLUSTER").map(PathBuf::from)?;
            Some(Self { kubeconfig, state: std::env::var_os("SORCHA_CLUSTER_STATE").map(PathBuf::from) })
        });
        found.as_ref().ok_or("no cluster here: run `cargo xtask cluster test`")
    }

    /// The test cluster, for tests that are too invasive for an external cluster.
    pub fn own() -> Result<&'static Self, &'static str> {
        let cluster = Self::any()?;
        cluster
            .is_own()
            .then_some(cluster)
            .ok_or("only the cluster of `cargo xtask cluster up` is treated like this")
    }

    /// Whether this is the test cluster, whose processes tests can inspect and kill.
    pub fn is_own(&self) -> bool {
        self.state.is_some()
    }

    /// The administrator's kubeconfig.
    pub fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// The file that stands for the network namespace of the test cluster's control plane. It routes all
    /// traffic that leaves a node.
    pub fn router_namespace_file(&self) -> anyhow::Result<PathBuf> {
        let state = self.state.as_deref().context("only the test cluster can be entered")?;
        Ok(format!("/proc/{}/ns/net", std::fs::read_to_string(state.join("pid"))?.trim()).into())
    }

    /// Runs `cargo xtask cluster node ARGS`, and returns what it prints.
    pub fn change_nodes(&self, args: &[&str]) -> anyhow::Result<String> {
        let state = self.state.as_deref().context("only the test cluster's nodes can be changed")?;
        let mut xtask = self.command("xtask", &["cluster", "node"]);
        Ok(programs::run(xtask.args(args).arg("--state").arg(state))?.ok()?.text().trim().to_owned())
    }

    /// The path of a program of the test cluster; for an external cluster, its name for lookup in PATH.
    fn program(&self, name: &str) -> PathBuf {
        let own = self.state.as_ref().map(|state| state.join("bin").join(name));
        own.unwrap_or_else(|| PathBuf::from(name))
    }

    /// `kubectl` or `helm`, not started yet.
    pub fn command(&self, name: &str, args: &[&str]) -> Command {
        let mut command = Command::new(self.program(name));
        command.args(args).env("KUBECONFIG", &self.kubeconfig).env("KUBERC", "off").stdin(Stdio::null());
        command
    }

    /// Runs `kubectl` to completion.
    pub fn kubectl(&self, args: &[&str]) -> anyhow::Result<ProgramOutput> {
        programs::run(&mut self.command("kubectl", args))
    }

    /// Runs `kubectl ARGS -o json`.
    pub fn json(&self, args: &[&str]) -> anyhow::Result<Value> {
        self.kubectl(&[args, &["-o", "json"]].concat())?.ok()?.json()
    }

    /// Runs `kubectl ARGS -f -` with an object.
    pub fn kubectl_with(&self, args: &[&str], object: &Value) -> anyhow::Result<ProgramOutput> {
        programs::run_with_input(self.command("kubectl", args).args(["-f", "-"]), &object.to_string())
    }

    /// Runs `helm` to completion.
    pub fn helm(&self, args: &[&str]) -> anyhow::Result<ProgramOutput> {
        programs::run(&mut self.command("helm", args))
    }

    /// Installs this checkout's chart once per test program and returns how long that took.
    pub fn install(&self) -> anyhow::Result<Duration> {
        static INSTALLED: OnceLock<Result<Duration, String>> = OnceLock::new();
        let outcome = INSTALLED.get_or_init(|| {
            let began = Instant::now();
            let installed = self.upgrade(&[]);
            installed.map(|()| began.elapsed()).map_err(|error| format!("{error:#}"))
        });
        outcome.clone().map_err(|error| anyhow::anyhow!("the chart is not installed: {error}"))
    }

    /// Installs or upgrades the chart with some values set, and waits until the operator is ready. Its
    /// namespace enforces the restricted Pod Security standard.
    pub fn upgrade(&self, set: &[&str]) -> anyhow::Result<()> {
        self.kubectl_with(&["apply"], &network::namespace(OPERATOR_NAMESPACE))?.ok()?;
        self.deploy(&["upgrade", "--install", RELEASE, &chart(), "--reset-values"], set)
    }

    /// Upgrades to this checkout's chart with the documented command, which keeps previously set values.
    pub fn upgrade_as_documented(&self) -> anyhow::Result<()> {
        self.deploy(&["upgrade", RELEASE, &chart(), "--reset-then-reuse-values"], &[])
    }

    /// Removes a release of the chart and the CRD. This deletes every network.
    pub fn uninstall(&self, release: &str) -> anyhow::Result<()> {
        ensure!(self.is_own(), "this ends every network of the cluster: only the test cluster bears it");
        self.helm(&["uninstall", release, "-n", OPERATOR_NAMESPACE, "--ignore-not-found", "--wait"])?.ok()?;
        let delete = ["delete", "crd", "--ignore-not-found", "--timeout=120s"];
        self.kubectl(&[delete.as_slice(), &DEFINITIONS].concat())?.ok().map(drop)
    }

    /// Replaces the installed chart and CRD with an earlier version. This deletes every network.
    pub fn install_before(&self, set: &[&str]) -> anyhow::Result<()> {
        self.uninstall(RELEASE)?;
        // The nodes have only this checkout's images.
        let tags = ["image", "peerImage"].map(|image| format!("{image}.tag={}", env!("CARGO_PKG_VERSION")));
        self.deploy(&["install", RELEASE, &clone(CHART_BEFORE)], &[set, &[&tags[0], &tags[1]]].concat())
    }

    /// Calls helm, and waits until the operator is ready.
    pub fn deploy(&self, call: &[&str], set: &[&str]) -> anyhow::Result<()> {
        let mut args = call.to_vec();
        args.extend(["-n", OPERATOR_NAMESPACE, "--wait", "--timeout", "120s"]);
        args.extend(set.iter().flat_map(|value| ["--set", value]));
        let output = self.helm(&args)?;
        if output.code != Some(0) {
            let pods = self.kubectl(&["describe", "pods", "-n", OPERATOR_NAMESPACE])?.text();
            let log = self.operator_log()?;
            anyhow::bail!("{}\n{pods}\n{log}", output.err);
        }
        Ok(())
    }

    /// The end of the operator's log.
    pub fn operator_log(&self) -> anyhow::Result<String> {
        let select = "app.kubernetes.io/name=sorcha-operator";
        let args = ["logs", "-n", OPERATOR_NAMESPACE, "-l", select, "--tail", "60", "--prefix"];
        let output = self.kubectl(&args)?;
        Ok(output.text() + &output.err)
    }

    /// Runs `sorcha-peer ARGS` in the network namespace of a pod's peer. On the test cluster it uses
    /// `nsenter`, which works while the API server is down; otherwise it uses `kubectl exec`.
    pub fn beside_peer(&self, namespace: &str, pod: &str, args: &[&str]) -> anyhow::Result<ProgramOutput> {
        if !self.is_own() {
            return self.exec(namespace, pod, args);
        }
        let pid = peer_process(pod).with_context(|| format!("no peer runs in {pod}"))?;
        let mut command = Command::new("nsenter");
        command.args(["--target", &pid.to_string(), "--net", "--"]);
        command.arg(programs::directory().join("sorcha-peer")).args(args).env_remove("SORCHA_API");
        programs::run(&mut command)
    }

    /// Runs `sorcha-peer ARGS` in a pod with `kubectl exec`.
    pub fn exec(&self, namespace: &str, pod: &str, args: &[&str]) -> anyhow::Result<ProgramOutput> {
        let exec = ["exec", "-n", namespace, pod, "-c", "peer", "--", "/sorcha-peer"];
        self.kubectl(&[&exec, args].concat())
    }

    /// Runs `kubectl sorcha ARGS` to completion.
    pub fn plugin(&self, namespace: &str, args: &[&str]) -> anyhow::Result<ProgramOutput> {
        programs::run(&mut self.plugin_command(namespace, args))
    }

    /// Kubectl finds the plugin in PATH.
    fn plugin_command(&self, namespace: &str, args: &[&str]) -> Command {
        let mut path = programs::directory().into_os_string();
        path.push(":");
        path.push(std::env::var_os("PATH").unwrap_or_default());
        let mut command = self.command("kubectl", &[&["sorcha", "-n", namespace], args].concat());
        command.env("PATH", path);
        command
    }

    /// Runs a command line in `directory` as a user would, with kubectl, its plugin and Helm in PATH.
    pub fn shell(&self, directory: &Path, line: &str) -> anyhow::Result<ProgramOutput> {
        let own = self.state.iter().map(|state| state.join("bin")).chain([programs::directory()]);
        let inherited = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths(own.chain(std::env::split_paths(&inherited)))?;
        let mut shell = Command::new("sh");
        shell.args(["-c", line]).current_dir(directory).stdin(Stdio::null());
        programs::run(shell.env("PATH", path).env("KUBECONFIG", &self.kubeconfig).env("KUBERC", "off"))
    }

    /// The key with which the test cluster signs the tokens of service accounts, as PEM.
    /// `cargo xtask cluster up` has generated it.
    pub fn token_signing_key(&self) -> anyhow::Result<String> {
        let state = self.state.as_deref().context("only the test cluster has a key for tests")?;
        Ok(std::fs::read_to_string(state.join("pki/server.key"))?)
    }

    /// Starts `kubectl sorcha dashboard`, fetches `path` from it, and stops it.
    pub fn dashboard(&self, namespace: &str, path: &str) -> anyhow::Result<Answer> {
        let mut plugin = self.plugin_command(namespace, &["dashboard", "--port", "0"]);
        let mut plugin = plugin.stdout(Stdio::piped()).spawn()?;
        let mut line = String::new();
        let read = plugin.stdout.take().map(|out| BufReader::new(out).read_line(&mut line));
        let answer = || {
            read.context("it has an output")??;
            let address = line.strip_prefix("http://").and_then(|rest| rest.split('/').next());
            let address = address.with_context(|| format!("no address in {line:?}"))?;
            request(address, "GET", path, None, &[], Duration::from_secs(20))
        };
        let answer = answer();
        plugin.kill()?;
        plugin.wait()?;
        answer
    }

    /// Kills a program of the test cluster's control plane, which restarts it.
    pub fn kill_program(&self, name: &str) -> anyhow::Result<()> {
        let state = self.state.as_deref().context("only the test cluster's programs can be killed")?;
        let program = state.join("bin").join(name);
        let pid = process(|_, line| line.first().is_some_and(|first| Path::new(first) == program));
        kill(pid.with_context(|| format!("{name} does not run"))?, Signal::KILL);
        Ok(())
    }

    /// Adds a tag to an image on the test cluster.
    pub fn tag_image(&self, from: &str, to: &str) -> anyhow::Result<()> {
        self.change_images(&["tag", "--force", from, to])
    }

    /// Runs `ctr images ARGS` on every node that the test cluster has now.
    pub fn change_images(&self, args: &[&str]) -> anyhow::Result<()> {
        let state = self.state.as_deref().context("only the test cluster's images can be changed")?;
        for node in std::fs::read_dir(state.join("nodes"))? {
            let mut ctr = Command::new("ctr");
            ctr.arg("--address").arg(node?.path().join("containerd.sock"));
            programs::run(ctr.args(["--namespace", "k8s.io", "images"]).args(args))?.ok()?;
        }
        Ok(())
    }
}

/// The chart's directory in this checkout.
pub fn chart() -> String {
    clone("charts/sorcha-operator")
}

/// Resolves a path relative to the root of this checkout.
pub fn clone(path: &str) -> String {
    repository(path).to_string_lossy().into_owned()
}

/// Kills the peer of a pod of the test cluster, as a crash would.
pub fn kill_peer(pod: &str) -> anyhow::Result<()> {
    kill(peer_process(pod).with_context(|| format!("no peer runs in {pod}"))?, Signal::KILL);
    Ok(())
}

/// Drops all packets between a pod of the test cluster and other peers for this long. Applications and the
/// kubelet still reach the pod.
pub fn cut_off_peer(pod: &str, length: Duration) -> anyhow::Result<()> {
    let pid = peer_process(pod).with_context(|| format!("no peer runs in {pod}"))?.to_string();
    let change_rules = |action: &str| -> anyhow::Result<()> {
        for (chain, end) in
            [("INPUT", "--dport"), ("INPUT", "--sport"), ("OUTPUT", "--dport"), ("OUTPUT", "--sport")]
        {
            // The rules are in the pod's own network namespace, so they do not outlive a failed test.
            let mut command = Command::new("nsenter");
            command.args(["--target", &pid, "--net", "--", "iptables", "--wait", action, chain]);
            programs::run(command.args(["-p", "tcp", end, "7450", "-j", "DROP"]))?.ok()?;
        }
        Ok(())
    };
    change_rules("--insert")?;
    std::thread::sleep(length);
    change_rules("--delete")
}

/// Finds the process of a pod's peer by its `SORCHA_NAME` variable.
fn peer_process(pod: &str) -> Option<i32> {
    let wanted = format!("SORCHA_NAME={pod}");
    process(|pid, line| {
        let is_peer = line.first().is_some_and(|program| program.ends_with("/sorcha-peer"))
            && line.get(1).is_some_and(|verb| verb == "run");
        let environment = || std::fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        is_peer && environment().split(|byte| *byte == 0).any(|entry| entry == wanted.as_bytes())
    })
}

/// The first process whose id and command line match `fits`.
fn process(fits: impl Fn(i32, &[String]) -> bool) -> Option<i32> {
    let pids = std::fs::read_dir("/proc").ok()?.flatten();
    let mut pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    pids.find(|pid| {
        let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let arguments: Vec<String> =
            line.split(|byte| *byte == 0).map(|word| String::from_utf8_lossy(word).into_owned()).collect();
        fits(*pid, &arguments)
    })
}

/// Fails with `message` unless `holds` is true.
pub fn check(holds: bool, message: &str) -> anyhow::Result<()> {
    ensure!(holds, "{message}");
    Ok(())
}
