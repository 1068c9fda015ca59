//! The bank's network, which `sorcha-operator local` runs from a manifest.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use anyhow::Result;
use serde_json::{Value, json};
use sorcha_e2e::client::items;
use sorcha_e2e::lab::Host;
use sorcha_e2e::programs;
use sorcha_e2e::worker::Worker;

use super::clock::Clock;
use super::commands;
use super::layout::Layout;
use crate::cast::{Firm, IDEMPOTENCY_KEYS, Peer, RETENTION, Register};

const OPERATOR: &str = r#"manifest=$1 root=$2 launcher=$3 events=$4
exec "$0" local --output json --file "$manifest" --state-dir "$root" --peer-binary "$launcher" >>"$events" 2>"$root/operator.log""#;

pub(super) struct BankNetwork {
    manifest: Mutex<Value>,
    manifest_file: PathBuf,
    endpoints_file: PathBuf,
    _operator: Worker,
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
                // Adding the first register later would restart the peers.
                "registers": [
                    {"name": Register::Quotes.name(), "members": members, "writers": members, "retention": {"age": age}},
                ],
            },
        });
        let manifest_file = layout.root.join("bank.yaml");
        save_manifest(&manifest_file, &manifest)?;
        let mut operator = commands::on_host(host, "sh");
        operator.envs(clock.variables());
        operator.args(["-c", OPERATOR]).arg(programs::directory().join("sorcha-operator"));
        operator.args([&manifest_file, &layout.root, &layout.launcher(), &layout.events()]);
        Ok(Self {
            manifest: Mutex::new(manifest),
            manifest_file,
            endpoints_file: layout.firm(Firm::Bank).join("endpoints.json"),
            _operator: Worker::start(&operator)?,
        })
    }

    /// The peers that the operator runs, including those that are leaving.
    pub(super) fn peers(&self) -> Vec<Peer> {
        let file = fs::read(&self.endpoints_file).unwrap_or_default();
        let endpoints: Value = serde_json::from_slice(&file).unwrap_or_default();
        items(&endpoints["peers"]).iter().filter_map(|peer| Peer::named(peer["name"].as_str()?)).collect()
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
