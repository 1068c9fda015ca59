//! `kubectl sorcha recover` after the loss of the CA, with real peers. `tests/cluster/recover.rs` has the
//! cases that need real volumes.

use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::space::{SOON, Space, on_newest_server};
use sorcha_e2e::{kubelet, wait};

use crate::peers::{await_all_held, cli, names, submit};
use crate::plugin::command;

const NETWORKS: &str = "sorchapeernetworks";

/// What the network had before the loss.
struct History {
    spec: Value,
    ids: Vec<String>,
    root: String,
    fingerprint: String,
}

fn write_history(space: &Space<'_>, delivery: &str) -> anyhow::Result<History> {
    kubelet::start(&space.world.rest)?;
    let registers = json!([{"name": "customers", "members": ["a-peers-*"]}]);
    let spec = json!({"replicas": 2, "tls": {"delivery": delivery}, "registers": registers});
    space.network("a", &spec)?;
    space.await_ready("a")?;
    space.await_condition("a", "RegistersDeclared", "True", None)?;
    let private =
        ["submit", "--private", "--register", "sorcha.local/customers", "--text", "Ann", "--ack", "1"];
    let private = cli(space, "a-peers-1", &private)?.ok()?.text().trim().to_owned();
    cli(space, "a-peers-0", &["register", "create-open", ""])?.ok()?;
    let ids = vec![submit(space, "a-peers-0", "order")?, private];
    let root = read_root(space)?;
    let file = directory(space).join("old.crt");
    std::fs::write(&file, &root)?;
    let shown = programs::peer(&["cert", "show", &file.to_string_lossy(), "-o", "json"])?.ok()?.json()?;
    let fingerprint = shown[0]["sha256"].as_str().context("no fingerprint")?.to_owned();
    Ok(History { spec, ids, root, fingerprint })
}

fn read_root(space: &Space<'_>) -> anyhow::Result<String> {
    Ok(space.held("configmaps", "a-trust")?["data"]["ca.crt"].as_str().context("no root")?.to_owned())
}

fn delete(space: &Space<'_>, resource: &str, name: &str) -> anyhow::Result<()> {
    space
        .world
        .rest
        .delete(&space.path(resource, name), &json!({"propagationPolicy": "Foreground"}))?
        .ok()?;
    wait::until(&format!("{name} is gone"), SOON, || space.get(resource, name).ok()?.is_none().then_some(()))
}

fn lose_network_and_authority(space: &Space<'_>) -> anyhow::Result<()> {
    delete(space, NETWORKS, "a")?;
    delete(space, "secrets", "a-ca")
}

/// The folder in which the simulated node has the namespace's pods.
fn directory(space: &Space<'_>) -> PathBuf {
    space.world.server.directory().join("node").join(&space.name)
}

/// Leaves volumes that have kept no root, as the stored volumes of old networks may be.
fn remove_kept_roots(space: &Space<'_>) -> anyhow::Result<()> {
    for peer in names(2) {
        std::fs::remove_dir_all(directory(space).join(peer).join("state/kept-roots"))?;
    }
    Ok(())
}

fn save_manifest(space: &Space<'_>, spec: &Value) -> anyhow::Result<()> {
    let manifest = json!({
        "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaPeerNetwork", "metadata": {"name": "a"}, "spec": spec,
    });
    Ok(std::fs::write(directory(space).join("a.json"), manifest.to_string())?)
}

/// Runs the command, and checks its exit code and a part of its output.
fn recover(space: &Space<'_>, args: &[&str], code: i32, part: &str) -> anyhow::Result<()> {
    let mut command = command(space, &[&["recover", "--wait", "4m", "--timeout", "60s"], args].concat());
    let output = programs::run(command.current_dir(directory(space)))?;
    let text = output.text() + &output.err;
    ensure!(output.code == Some(code) && text.contains(part), "{args:?}: {:?}\n{text}", output.code);
    Ok(())
}

fn await_advice(space: &Space<'_>, is_expected: bool) -> anyhow::Result<()> {
    let status = || {
        programs::run(&mut command(space, &["status"]))
            .and_then(ProgramOutput::ok)
            .map(|output| output.text())
    };
    wait::for_answer("the status", SOON, status, |text| text.contains("root of the former CA") == is_expected)
        .map(drop)
}

fn check_new_peer_gets(space: &Space<'_>, history: &History) -> anyhow::Result<()> {
    space.change("a", &json!({"replicas": 3}))?;
    space.await_ready("a")?;
    await_all_held(space, "a-peers-2", &history.ids)
}

#[test]
fn a_kept_root_is_reported_and_trusted_only_by_its_fingerprint() -> anyhow::Result<()> {
    for delivery in ["enrol", "secret"] {
        on_newest_server(&format!("peers_kept_root_{delivery}"), |space| {
            let _operator = space.operator()?;
            let history = write_history(space, delivery)?;
            lose_network_and_authority(space)?;
            if delivery == "enrol" {
                remove_kept_roots(space)?;
            }
            space.network("a", &history.spec)?;
            await_advice(space, true)?;
            space.change("a", &json!({"replicas": 3}))?;
            wait::until("the new peer refuses the history", SOON, || {
                (crate::peers::status(space, "a-peers-2")?["quarantined"].as_u64()? > 0).then_some(())
            })?;

            let fingerprint = history.fingerprint.as_str();
            recover(space, &["--yes"], 4, &format!("--trust-root {fingerprint}"))?;
            recover(space, &["--yes", "--trust-root", &"0".repeat(64)], 4, "matches none")?;
            recover(space, &["--trust-root", fingerprint], 4, "add --yes")?;
            recover(space, &["--trust-root", fingerprint, "--yes", "--dry-run"], 0, "Nothing was changed")?;
            ensure!(space.held(NETWORKS, "a")?["spec"]["partners"][0].is_null(), "a root was trusted");

            recover(space, &["--trust-root", fingerprint, "--yes"], 0, "roots of all stored transactions")?;
            check_new_peer_gets(space, &history)?;
            await_advice(space, false)?;
            recover(space, &["--trust-root", fingerprint], 0, "a is running")
        })?;
    }
    Ok(())
}

#[test]
fn a_lost_authority_is_replaced_under_running_peers_once_its_root_is_named() -> anyhow::Result<()> {
    for delivery in ["enrol", "secret"] {
        on_newest_server(&format!("peers_lost_ca_{delivery}"), |space| {
            let _operator = space.operator()?;
            let history = write_history(space, delivery)?;
            delete(space, "secrets", "a-ca")?;
            space.await_condition("a", "CertificatesReady", "False", Some("AuthorityMissing"))?;
            recover(space, &["--yes"], 4, &history.fingerprint)?;
            ensure!(read_root(space)? == history.root, "the CA was replaced before the root was named");
            recover(space, &["--yes", "--trust-root", &history.fingerprint], 0, "a is running")?;
            ensure!(read_root(space)? != history.root);
            check_new_peer_gets(space, &history)
        })?;
    }
    Ok(())
}

#[test]
fn a_recovery_fails_while_the_history_needs_a_root_that_no_volume_has() -> anyhow::Result<()> {
    on_newest_server("peers_root_nowhere", |space| {
        let _operator = space.operator()?;
        let history = write_history(space, "secret")?;
        lose_network_and_authority(space)?;
        remove_kept_roots(space)?;
        recover(space, &[], 2, "a-peers-0, a-peers-1")?;
        save_manifest(space, &json!({"image": "registry.example:5000/sorcha-peer:0.3.0"}))?;
        recover(space, &["-f", "a.json", "--yes"], 4, "would overwrite")?;
        save_manifest(space, &history.spec)?;
        recover(space, &["-f", "a.json", "--yes"], 1, "which no peer has kept")?;
        recover(space, &["--drop-old-roots"], 0, "New peers do not get")?;

        recover(space, &["--roots-file", "old.crt", "--yes"], 4, &history.fingerprint)?;
        recover(
            space,
            &["--roots-file", "old.crt", "--yes", "--trust-root", &history.fingerprint],
            0,
            "a is running",
        )?;
        check_new_peer_gets(space, &history)
    })
}

#[test]
fn an_exported_authority_returns_without_a_retired_root() -> anyhow::Result<()> {
    on_newest_server("peers_exported_ca", |space| {
        let _operator = space.operator()?;
        let history = write_history(space, "enrol")?;
        std::fs::write(directory(space).join("ca.json"), space.held("secrets", "a-ca")?.to_string())?;
        lose_network_and_authority(space)?;
        let args = ["-f", "a.json", "-f", "ca.json", "--yes"];
        save_manifest(space, &json!({"tls": {"trustDomain": "other.example"}}))?;
        recover(space, &args, 2, "the manifest has other.example")?;
        save_manifest(space, &history.spec)?;
        recover(space, &args, 0, "a is running")?;
        ensure!(
            read_root(space)? == history.root && space.held(NETWORKS, "a")?["spec"]["partners"][0].is_null()
        );
        check_new_peer_gets(space, &history)
    })
}

#[test]
fn an_old_root_in_tls_federated_also_verifies_the_registers() -> anyhow::Result<()> {
    on_newest_server("peers_federated_old_root", |space| {
        let _operator = space.operator()?;
        let mut history = write_history(space, "secret")?;
        lose_network_and_authority(space)?;
        history.spec["tls"]["federated"] = json!([history.root]);
        space.network("a", &history.spec)?;
        check_new_peer_gets(space, &history)?;
        space.await_condition("a", "RegistersDeclared", "True", None).map(drop)
    })
}
