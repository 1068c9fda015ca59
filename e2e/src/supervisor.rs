//! Runs `sorcha-operator local`, and reads its events and its list of peers.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::Value;

use crate::process::{Log, Process};
use crate::programs;

/// The files that a supervisor uses.
#[derive(Debug, Clone)]
pub struct SupervisorFiles {
    /// The manifest, which the supervisor follows while it runs.
    pub manifest: PathBuf,
    /// The state directory. The network gets a folder in it.
    pub state: PathBuf,
    /// The program that the supervisor starts for each peer.
    pub peer_program: PathBuf,
    /// Receives the events as JSON lines.
    pub events: PathBuf,
    /// Receives standard error.
    pub errors: PathBuf,
}

impl SupervisorFiles {
    /// The files for the `network.yaml` in `directory`, with the peer under test.
    pub fn in_directory(directory: &Path) -> Self {
        Self {
            manifest: directory.join("network.yaml"),
            state: directory.join("state"),
            peer_program: programs::directory().join("sorcha-peer"),
            events: directory.join("supervisor.jsonl"),
            errors: directory.join("supervisor.err"),
        }
    }
}

/// One peer's entry in `endpoints.json`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    pub name: String,
    pub pid: i32,
    /// Local API.
    pub api: String,
    /// Metrics and health.
    pub admin: String,
    /// State, certificates, log.
    pub directory: PathBuf,
}

/// A running `sorcha-operator local`. Dropping it kills the supervisor, and its peers then stop by
/// themselves.
#[derive(Debug)]
pub struct Supervisor {
    /// Its log has the supervisor's standard error.
    pub process: Process,
    state: PathBuf,
}

impl Supervisor {
    /// Starts the supervisor, and does not wait for its peers. `operator` is a command for `sorcha-operator`
    /// without arguments, in the network namespace and with the clock that the caller wants.
    pub fn spawn(mut operator: Command, files: &SupervisorFiles) -> anyhow::Result<Self> {
        operator.args(["local", "--output", "json", "--file"]).arg(&files.manifest);
        operator.arg("--state-dir").arg(&files.state);
        operator.arg("--peer-binary").arg(&files.peer_program);
        let log = Log::Split { output: files.events.clone(), errors: files.errors.clone() };
        Ok(Self { process: Process::spawn(&mut operator, &log)?, state: files.state.clone() })
    }

    /// All events of this name since the start of this supervisor, oldest first.
    pub fn events(&self, name: &str) -> Vec<Value> {
        let output = self.process.output();
        // A line that is only partly written is not valid JSON, and is left for the next call.
        let events = output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        events.filter(|event| event["event"] == name).collect()
    }

    /// Waits for the first event of this name.
    pub fn await_event(&self, name: &str, limit: Duration) -> anyhow::Result<Value> {
        self.process.await_ready(&format!("event '{name}'"), limit, || self.events(name).into_iter().next())
    }

    /// Finds `endpoints.json` in the state directory or one of its subdirectories.
    pub fn endpoints_file(&self) -> anyhow::Result<PathBuf> {
        let direct = self.state.join("endpoints.json");
        if direct.is_file() {
            return Ok(direct);
        }
        for entry in std::fs::read_dir(&self.state)? {
            let file = entry?.path().join("endpoints.json");
            if file.is_file() {
                return Ok(file);
            }
        }
        anyhow::bail!("no endpoints.json below {}", self.state.display())
    }

    /// All peers, including those that are leaving.
    pub fn endpoints(&self) -> anyhow::Result<Vec<Endpoint>> {
        let file: Value = serde_json::from_slice(&std::fs::read(self.endpoints_file()?)?)?;
        let peers = file["peers"].as_array().context("endpoints.json lists peers")?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let read_endpoint = |peer: &Value| Endpoint {
            name: text(&peer["name"]),
            pid: peer["pid"].as_i64().unwrap_or_default() as i32,
            api: text(&peer["api"]),
            admin: text(&peer["admin"]),
            directory: text(&peer["directory"]).into(),
        };
        Ok(peers.iter().map(read_endpoint).collect())
    }
}
