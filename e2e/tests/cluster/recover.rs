//! `kubectl sorcha recover` after a namespace was deleted, with volumes that Kubernetes really releases and
//! binds.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::cluster::{Cluster, ClusterNetwork};
use sorcha_e2e::require;

use crate::backup::plugin;

/// A network of two peers with a history. The test cluster deletes the volumes that it provisions, so this
/// one has a class of its own.
struct Disaster {
    network: ClusterNetwork,
    /// Has the volumes, the manifest and the export of the CA.
    directory: PathBuf,
    ids: Vec<String>,
}

impl Disaster {
    fn prepare(cluster: &'static Cluster, name: &str) -> anyhow::Result<Self> {
        cluster.install()?;
        let state = std::env::var("SORCHA_CLUSTER_STATE")?;
        let directory = Path::new(&state).join("volumes").join(name);
        let mut disaster = Self { network: ClusterNetwork::new(cluster, name)?, directory, ids: Vec::new() };
        disaster.add_volumes(0..2)?;
        disaster.apply()?;
        let network = &disaster.network;
        for register in
            [&["--register", "orders"][..], &["--private", "--register", "sorcha.local/customers"]]
        {
            let id = plugin(network, &[&["submit", "--text", "old", "--ack", "1"], register].concat())?;
            disaster.ids.push(id.trim().to_owned());
        }
        std::fs::write(
            disaster.directory.join("network.yaml"),
            network.kubectl(&["get", "spn", name, "-o", "yaml"])?,
        )?;
        let export = network.kubectl(&["get", "secret", &format!("{name}-ca"), "-o", "json"])?;
        std::fs::write(disaster.directory.join("ca.json"), export)?;
        Ok(disaster)
    }

    fn apply(&self) -> anyhow::Result<()> {
        let name = &self.network.name;
        self.network.apply(&json!({
            "replicas": 2,
            "storage": {"className": name},
            "openRegisters": ["orders"],
            "registers": [{"name": "customers", "members": [format!("{name}-peers-*")]}],
        }))?;
        self.network.await_ready()?;
        self.network
            .kubectl(&["wait", "spn", name, "--for=condition=RegistersDeclared", "--timeout=240s"])
            .map(drop)
    }

    fn add_volumes(&self, numbers: std::ops::Range<u32>) -> anyhow::Result<()> {
        let name = &self.network.name;
        for number in numbers {
            let path = self.directory.join(number.to_string());
            std::fs::create_dir_all(&path)?;
            let any_node =
                json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]});
            let volume = json!({
                "apiVersion": "v1", "kind": "PersistentVolume",
                "metadata": {"name": format!("{name}-{number}"), "labels": {"test": name}},
                "spec": {
                    "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": name,
                    "local": {"path": path}, "nodeAffinity": {"required": {"nodeSelectorTerms": [any_node]}},
                },
            });
            self.network.cluster.kubectl_with(&["create"], &volume)?.ok()?;
        }
        Ok(())
    }

    /// Runs the command, checks its exit code, and returns its output.
    fn recover(&self, options: &str, code: i32) -> anyhow::Result<String> {
        let line = format!("kubectl sorcha recover -n {} --timeout 60s {options}", self.network.namespace);
        let output = self.network.cluster.shell(&self.directory, &line)?;
        let text = output.text() + &output.err;
        ensure!(output.code == Some(code), "{line}: {:?}\n{text}\n{}", output.code, self.network.story());
        Ok(text)
    }

    fn check_new_peer_gets_history(&self) -> anyhow::Result<()> {
        self.add_volumes(4..5)?;
        self.network.change(&json!({"replicas": 3}))?;
        self.network.await_ready()?;
        self.network.await_held(&self.network.peers(3), &self.ids)
    }

    fn delete_namespace(&self) -> anyhow::Result<()> {
        self.network.kubectl(&["delete", "namespace", &self.network.namespace, "--timeout=180s"]).map(drop)
    }
}

impl Drop for Disaster {
    fn drop(&mut self) {
        drop(self.delete_namespace());
        drop(self.network.kubectl(&[
            "delete",
            "pv",
            "-l",
            &format!("test={}", self.network.name),
            "--wait=false",
        ]));
        drop(std::fs::remove_dir_all(&self.directory));
    }
}

#[test]
fn a_deleted_namespace_returns_from_its_volumes_under_a_new_authority() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    let disaster = Disaster::prepare(cluster, "deleted")?;
    let show = ["cert", "show", "/run/sorcha/tls/ca.crt", "-o", "json"];
    let shown = cluster.exec(&disaster.network.namespace, "deleted-peers-0", &show)?.ok()?.json()?;
    let fingerprint = shown[0]["sha256"].as_str().context("no fingerprint")?;
    disaster.delete_namespace()?;

    let plan = disaster.recover("-f network.yaml --dry-run", 0)?;
    ensure!(
        plan.contains("Bind the claim state-deleted-peers-1") && plan.contains("The CA is lost"),
        "{plan}"
    );
    ensure!(
        cluster.json(&["get", "namespace", &disaster.network.namespace]).is_err(),
        "a dry run has created it"
    );
    let report = disaster.recover(&format!("-f network.yaml --yes --trust-root {fingerprint}"), 0)?;
    ensure!(!report.contains("Degraded is True"), "{report}");
    disaster.check_new_peer_gets_history()
}

#[test]
fn a_recreated_network_returns_to_its_old_volumes_despite_an_interruption() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    let disaster = Disaster::prepare(cluster, "recreated")?;
    let network = &disaster.network;
    network.recreate_namespace()?;
    disaster.add_volumes(2..4)?;
    disaster.apply()?;
    network.kubectl(&[
        "patch",
        "pv",
        "recreated-2",
        "-p",
        r#"{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}"#,
    ])?;
    plugin(network, &["register", "create-open", ""])?;
    network.submit("recreated-peers-0", "after the loss")?;
    let new_authority = network.kubectl(&["get", "secret", "recreated-ca", "-o", "jsonpath={.data}"])?;
    let refusal = disaster.recover("-f ca.json --yes", 4)?;
    ensure!(refusal.contains("--use-volumes old"), "{refusal}");

    // The finalizer stops the command after it has moved the first claim.
    let set_finalizers = |finalizers: Value| {
        let patch = json!({"metadata": {"finalizers": finalizers}}).to_string();
        network.kubectl(&["patch", "pvc", "state-recreated-peers-1", "--type=merge", "-p", &patch])
    };
    set_finalizers(json!(["tests.example/hold"]))?;
    let interrupted = disaster.recover("-f ca.json --yes --use-volumes old --wait 45s", 5);
    set_finalizers(Value::Null)?;
    interrupted?;
    disaster.recover("-f ca.json --yes", 0)?;
    disaster.check_new_peer_gets_history()?;

    let set_aside = cluster.json(&["get", "pv", "recreated-2"]).context("the new volume is kept")?;
    ensure!(set_aside["spec"]["persistentVolumeReclaimPolicy"] == "Retain", "{set_aside}");
    ensure!(
        network.kubectl(&["get", "secret", "recreated-ca-replaced", "-o", "jsonpath={.data}"])?
            == new_authority
    );
    let repeated = disaster.recover("-f ca.json --use-volumes old --dry-run", 0)?;
    ensure!(
        repeated.contains("No step is needed") && repeated.contains("No older volume was found"),
        "{repeated}"
    );
    Ok(())
}
