//! Writes `endpoints.json`, in which other programs on this machine find a network's peers by name, and
//! `prometheus.json` for Prometheus (`file_sd_configs`).

use std::path::{Path, PathBuf};

use serde::Serialize;
use sorcha_cli::Failure;
use sorcha_crds::ProblemStatus;
use sorcha_operator_plan::processes::{PeerProcess, Ports};

use super::state;

/// The content of `endpoints.json`.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Endpoints {
    pub(super) network: String,
    /// In order of pool, then ordinal. Removed peers follow, until they have left.
    pub(super) peers: Vec<Endpoint>,
    /// The problems that only the operator knows.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) problems: Vec<ProblemStatus>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Endpoint {
    pub(super) name: String,
    /// None while it waits for a restart.
    pub(super) pid: Option<u32>,
    /// The TLS address for other peers.
    pub(super) peer: String,
    pub(super) api: String,
    pub(super) admin: String,
    pub(super) directory: PathBuf,
    /// The manifest no longer asks for it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) leaving: bool,
}

impl Endpoint {
    pub(super) fn of(process: &PeerProcess, pid: Option<u32>) -> Self {
        let Ports { peer, api, admin } = process.ports;
        let address = |port: u16| format!("127.0.0.1:{port}");
        Self {
            name: process.name.clone(),
            pid,
            peer: address(peer),
            api: address(api),
            admin: address(admin),
            directory: process.directory.clone(),
            leaving: false,
        }
    }
}

const PROMETHEUS_FILE: &str = "prometheus.json";

/// Writes both files if they have changed.
pub(super) fn write(path: &Path, endpoints: &Endpoints) -> Result<(), Failure> {
    write_json(path, endpoints)?;
    let addresses: Vec<&str> = endpoints.peers.iter().map(|peer| peer.admin.as_str()).collect();
    write_json(&path.with_file_name(PROMETHEUS_FILE), &serde_json::json!([{ "targets": addresses }]))
}

/// Removes both files once no peer runs.
pub(super) fn remove(path: &Path) {
    for file in [path, &path.with_file_name(PROMETHEUS_FILE)] {
        if let Err(error) = std::fs::remove_file(file)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "{} could not be removed", file.display());
        }
    }
}

fn write_json(path: &Path, value: &impl Serialize) -> Result<(), Failure> {
    let mut text = serde_json::to_vec_pretty(value).expect("strings and numbers always have a JSON form");
    text.push(b'\n');
    state::write_if_changed(path, &text, 0o644).map(drop)
}
