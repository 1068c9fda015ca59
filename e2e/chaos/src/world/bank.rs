//! The bank's network, which `sorcha-operator local` runs from a manifest.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use anyhow::Result;
use serde_json::{Value, json};
use sorcha_e2e::clock::Clock;
use sorcha_e2e::lab::Host;
use sorcha_e2e::programs;
use sorcha_e2e::supervisor::{Supervisor, SupervisorFiles};

use super::commands;
use super::layout::Layout;
use crate::cast::{Firm, IDEMPOTENCY_KEYS, Peer, RETENTION, Register};

pub(super) struct BankNetwork {
    manifest: Mutex<Value>,
    manifest_file: PathBuf,
    supervisor: Supervisor,
}

impl BankNetwork {
    /// Starts the operator, and does not wait for its peers.
    pub(super) fn start(layout: &Layout, host: &Host, clock: &Clock) -> Result<Self> {
        let name = Firm::Bank.name();
        let replicas = Firm::Bank.peers().filter(|peer| Peer::INITIAL.contains(peer)).count();
        let members = Register::Quotes.initial_members();
        let age = format!("{}s", RETENTION.as_secs());
        let manifest = json!({
            "apiVersion": "sorcha.org/v1alpha1",
            "kind": "SorchaPeerNetwork",
            "metadata": {"name": name},
            "spec": {
                "replicas": replicas,
                "tls": {"trustDomain": name},
                "retention": {"age": age, "idempotencyKeys": format!("{}s", IDEMPOTENCY_KEYS.as_secs())},
                "openRegisters": [Register::Prices.full_name()],
                // Adding the first register later would restart the peers.
                "registers": [
                    {"name": Register::Quotes.name(), "members": members, "writers": members, "retention": {"age": age}},
                ],
            },
        });
        let manifest_file = layout.root.join("bank.yaml");
        save_manifest(&manifest_file, &manifest)?;
        let mut operator = commands::on_host(host, programs::directory().join("sorcha-operator"));
        operator.envs(clock.variables());
        let files = SupervisorFiles {
            manifest: manifest_file.clone(),
            state: layout.root.clone(),
            peer_program: layout.launcher(),
            events: layout.events(),
            errors: layout.root.join("operator.log"),
        };
        Ok(Self {
            manifest: Mutex::new(manifest),
            manifest_file,
            supervisor: Supervisor::spawn(operator, &files)?,
        })
    }

    /// The peers that the operator runs, including those that are leaving.
    pub(super) fn peers(&self) -> Vec<Peer> {
        let endpoints = self.supervisor.endpoints().unwrap_or_default();
        endpoints.iter().filter_map(|endpoint| Peer::named(&endpoint.name)).collect()
    }

    pub(super) fn manifest(&self) -> Value {
        self.manifest.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn edit_manifest(&self, edit: impl FnOnce(&mut Value)) -> Result<()> {
        let mut manifest = self.manifest.lock().unwrap_or_else(PoisonError::into_inner);
        edit(&mut manifest);
        save_manifest(&self.manifest_file, &manifest)
    }
}

fn save_manifest(file: &Path, manifest: &Value) -> Result<()> {
    let draft = file.with_extension("new");
    fs::write(&draft, format!("{manifest:#}\n"))?;
    Ok(fs::rename(draft, file)?)
}
