//! A network in local mode: `sorcha-operator local` over a manifest in a temporary directory.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use rustix::process::Signal;
use serde_json::Value;

use crate::client::id_of;
use crate::process::kill;
use crate::programs::{self, ProgramOutput};
use crate::supervisor::{Endpoint, Supervisor, SupervisorFiles};
use crate::{plain, wait};

/// Timeout for a network to link up with a debug build on a busy machine: a base, plus an allowance per peer.
const READY: Duration = Duration::from_secs(60);
const READY_PER_PEER: Duration = Duration::from_secs(1);
/// Timeout for the supervisor to stop all its peers and end.
const END: Duration = Duration::from_secs(30);

/// A running supervisor with its peers; dropping it stops them.
pub struct Network {
    supervisor: Supervisor,
    directory: tempfile::TempDir,
    patience: Duration,
}

/// A minimal manifest.
pub fn manifest(name: &str, replicas: u32) -> String {
    format!(
        "apiVersion: sorcha.org/v1alpha1\nkind: SorchaPeerNetwork\nmetadata:\n  name: {name}\nspec:\n  replicas: {replicas}\n"
    )
}

/// Starts a supervisor for the `network.yaml` in `directory`.
fn supervise(directory: &Path) -> anyhow::Result<Supervisor> {
    Supervisor::spawn(programs::command("sorcha-operator"), &SupervisorFiles::in_directory(directory))
}

impl Network {
    /// Starts a network and waits until its supervisor reports that it is ready.
    pub fn start(name: &str, replicas: u32) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("sorcha-e2e-").tempdir()?;
        std::fs::write(directory.path().join("network.yaml"), manifest(name, replicas))?;
        Self::start_within(directory, READY + READY_PER_PEER * replicas)
    }

    /// Starts the network defined by the `network.yaml` in `directory`.
    pub fn start_in(directory: tempfile::TempDir) -> anyhow::Result<Self> {
        Self::start_within(directory, READY)
    }

    fn start_within(directory: tempfile::TempDir, patience: Duration) -> anyhow::Result<Self> {
        let supervisor = supervise(directory.path())?;
        let mut network = Self { supervisor, directory, patience };
        network.await_event("ready")?;
        Ok(network)
    }

    /// Stops the network, calls `meanwhile` with its peers, and starts it again.
    pub fn restart(
        &mut self,
        meanwhile: impl FnOnce(&[Endpoint]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let peers = self.endpoints()?;
        self.supervisor.process.stop_within(END)?;
        meanwhile(&peers)?;
        self.supervisor = supervise(self.directory.path())?;
        self.await_event("ready").map(drop)
    }

    /// Waits until the supervisor has reported an event of this name.
    pub fn await_event(&mut self, name: &str) -> anyhow::Result<Value> {
        self.supervisor.await_event(name, self.patience)
    }

    /// All events of this name that the supervisor has reported, oldest first.
    pub fn events(&self, name: &str) -> Vec<Value> {
        self.supervisor.events(name)
    }

    /// The host and port of the network's dashboard.
    pub fn dashboard(&mut self) -> anyhow::Result<String> {
        let ready = self.await_event("ready")?;
        Ok(ready["dashboard"].as_str().context("the address of the dashboard")?.to_owned())
    }

    /// Everything that the supervisor wrote to standard error.
    pub fn supervisor_stderr(&self) -> String {
        self.supervisor.process.log()
    }

    /// The test's directory.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// The manifest's file.
    pub fn manifest_file(&self) -> PathBuf {
        self.path().join("network.yaml")
    }

    /// The supervisor's `endpoints.json`.
    pub fn endpoints_file(&self) -> anyhow::Result<PathBuf> {
        self.supervisor.endpoints_file()
    }

    /// All peers.
    pub fn endpoints(&self) -> anyhow::Result<Vec<Endpoint>> {
        self.supervisor.endpoints()
    }

    /// The peer whose name ends with `end`, such as `-3`.
    pub fn endpoint(&self, end: &str) -> anyhow::Result<Endpoint> {
        let found = self.endpoints()?.into_iter().find(|peer| peer.name.ends_with(end));
        found.with_context(|| format!("there is a peer {end}"))
    }

    /// Runs `sorcha-peer --peer NAME ARGS`.
    pub fn cli(&self, peer: &str, args: &[&str]) -> anyhow::Result<ProgramOutput> {
        let mut command = programs::command("sorcha-peer");
        command.arg("--endpoints").arg(self.endpoints_file()?).args(["--peer", peer]).args(args);
        programs::run(&mut command)
    }

    /// Submits a text and returns the id.
    pub fn submit(&self, peer: &str, text: &str) -> anyhow::Result<String> {
        let output = self.cli(peer, &["submit", "--text", text, "-o", "json"])?.ok()?;
        id_of(&output.json()?)
    }

    /// Ids that a peer holds, in order of arrival.
    pub fn held(&self, peer: &str) -> anyhow::Result<Vec<String>> {
        let count = self.status(peer)?["transactions"].as_u64().context("status counts transactions")?;
        if count == 0 {
            return Ok(Vec::new());
        }
        let count = count.to_string();
        let output =
            self.cli(peer, &["tail", "--from", "earliest", "--count", &count, "-o", "json"])?.ok()?;
        output.json_lines()?.iter().map(id_of).collect()
    }

    /// `sorcha-peer status` of one peer.
    pub fn status(&self, peer: &str) -> anyhow::Result<Value> {
        self.cli(peer, &["status", "-o", "json"])?.ok()?.json()
    }

    /// Waits until a peer holds all of these transactions.
    pub fn await_held(&self, peer: &str, ids: &[String], limit: Duration) -> anyhow::Result<()> {
        wait::until(&format!("{peer} holds {} transactions", ids.len()), limit, || {
            let held = self.held(peer).ok()?;
            ids.iter().all(|id| held.contains(id)).then_some(())
        })
    }

    /// Waits until `replicas` peers run, each linked to all others.
    pub fn await_linked(&self, replicas: usize) -> anyhow::Result<()> {
        self.await_all(replicas, &["peersLinked", "peersKnown"])
    }

    /// Waits until every peer knows every other; in a large network not all have links.
    pub fn await_known(&self, replicas: usize) -> anyhow::Result<()> {
        self.await_all(replicas, &["peersKnown"])
    }

    fn await_all(&self, replicas: usize, counts: &[&str]) -> anyhow::Result<()> {
        wait::until(&format!("{replicas} peers: {}", counts.join(", ")), self.patience, || {
            let endpoints = self.endpoints().ok()?;
            let is_there = |peer: &Endpoint| {
                let status = self.status(&peer.name);
                status.is_ok_and(|status| counts.iter().all(|count| status[count] == replicas as u64 - 1))
            };
            (endpoints.len() == replicas && endpoints.iter().all(is_there)).then_some(())
        })
    }

    /// Waits until all peers hold the same number of transactions, at least `least`, for two seconds.
    pub fn await_equal(&self, least: u64, limit: Duration) -> anyhow::Result<u64> {
        let mut since: Option<(u64, std::time::Instant)> = None;
        wait::until(&format!("all peers hold the same, at least {least} transactions"), limit, || {
            let count = |peer: &Endpoint| {
                let (_, status) = plain::ask(&peer.api, "/v1/status")?;
                serde_json::from_str::<Value>(&status).ok()?["transactions"].as_u64()
            };
            let counts: Vec<Option<u64>> = self.endpoints().ok()?.iter().map(count).collect();
            let first = (*counts.first()?)
                .filter(|first| *first >= least && counts.iter().all(|c| *c == Some(*first)));
            since = match (first, since) {
                (Some(now), Some((before, at))) if now == before => Some((now, at)),
                (Some(now), _) => Some((now, std::time::Instant::now())),
                (None, _) => None,
            };
            since.filter(|(_, at)| at.elapsed() >= Duration::from_secs(2)).map(|(count, _)| count)
        })
    }

    /// Stops the network and checks that all stores are intact and hold the same transactions. Returns their
    /// count.
    pub fn stop_and_compare(self) -> anyhow::Result<u64> {
        let peers = self.endpoints()?;
        self.supervisor.process.stop_within(END)?;
        let mut found: Vec<(u64, String)> = Vec::new();
        for peer in &peers {
            let state = peer.directory.join("state");
            let report =
                programs::peer(&["store", "check", &state.to_string_lossy(), "-o", "json"])?.ok()?.json()?;
            let digest = report["idsDigest"].as_str().context("store check prints a digest")?.to_owned();
            found.push((report["transactions"].as_u64().unwrap_or_default(), digest));
        }
        anyhow::ensure!(found.windows(2).all(|pair| pair[0] == pair[1]), "the stores differ: {found:?}");
        Ok(found.first().context("there are peers")?.0)
    }

    /// Sends a signal to the supervisor.
    pub fn signal(&self, signal: Signal) {
        self.supervisor.process.signal(signal);
    }

    /// Waits until the supervisor has exited.
    pub fn await_end(&mut self) -> anyhow::Result<std::process::ExitStatus> {
        self.supervisor.process.await_end_within(END)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        if self.supervisor.process.stop_within(END).is_err() {
            self.supervisor.process.kill();
        }
        for (pid, _) in programs::processes_in(self.path()) {
            kill(pid, Signal::KILL);
        }
    }
}
