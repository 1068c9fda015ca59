//! `spec.backup` with real peers and the real writer. No controller of Deployments runs here, so the tests
//! start the writer themselves, with the arguments and the Secret that the operator has written.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use sorcha_e2e::node::address_of;
use sorcha_e2e::s3::{S3Server, find_seaweedfs};
use sorcha_e2e::space::{SOON, Space, condition_message, on_newest_server, on_two_servers};
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{kubelet, programs, require, wait};

use crate::peers::{await_all_held, cli, names, network, submit};
use crate::plugin;
use crate::taking_back::change_role;

const SOURCE: &str = "a-peers-0";
const ORDERS: &str = "sorcha.local/orders";

/// A running writer, with the directory that stands for both its Secrets.
struct Writer {
    process: Worker,
    _secrets: tempfile::TempDir,
}

/// Starts the writer once the Deployment has an argument that contains `awaited`.
fn start_writer(space: &Space<'_>, server: &S3Server, awaited: &str) -> anyhow::Result<Writer> {
    let args = |held: &Value| held["spec"]["template"]["spec"]["containers"][0]["args"].clone();
    let deployment =
        space.await_held("deployments", "a-backup", |held| args(held).to_string().contains(awaited))?;
    let secrets = tempfile::tempdir()?;
    for (file, content) in
        space.held("secrets", "a-backup-identity")?["data"].as_object().into_iter().flatten()
    {
        std::fs::write(secrets.path().join(file), STANDARD.decode(content.as_str().unwrap_or_default())?)?;
    }
    for (file, content) in server.variables() {
        std::fs::write(secrets.path().join(file), content)?;
    }
    let mut command = programs::command("sorcha-peer");
    for arg in serde_json::from_value::<Vec<String>>(args(&deployment))? {
        let host = format!("{SOURCE}.a-peers.{}.svc", space.name);
        let arg = arg.replace(&host, &address_of(&space.name, SOURCE).to_string());
        let arg = arg.replace("/run/sorcha/tls", &secrets.path().to_string_lossy());
        command.arg(arg.replace("/run/sorcha/credentials", &secrets.path().to_string_lossy()));
    }
    for variable in
        deployment["spec"]["template"]["spec"]["containers"][0]["env"].as_array().into_iter().flatten()
    {
        command.envs(variable["name"].as_str().zip(variable["value"].as_str()));
    }
    let process = Worker::start(&command)?;
    let status = json!({ "status": {
        "observedGeneration": deployment["metadata"]["generation"],
        "replicas": 1, "updatedReplicas": 1, "readyReplicas": 1, "availableReplicas": 1,
    }});
    space.world.rest.merge(&space.path("deployments", "a-backup/status"), &status)?.ok()?;
    Ok(Writer { process, _secrets: secrets })
}

fn pod_uids(space: &Space<'_>) -> anyhow::Result<Vec<Value>> {
    let pods = space.world.rest.list(&space.path("pods", ""))?;
    Ok(pods.iter().map(|pod| pod["metadata"]["uid"].clone()).collect())
}

#[test]
fn the_writer_comes_and_goes_without_a_restart_of_a_peer_or_needless_writes() -> anyhow::Result<()> {
    on_newest_server("backup_objects", |space| {
        let _operator = space.operator()?;
        space.network("a", &json!({ "replicas": 1 }))?;
        space.await_ready("a")?;
        let pods = pod_uids(space)?;
        let resources = json!({ "requests": { "cpu": "0.25", "memory": "1024Mi" } });
        let backup = json!({ "to": "s3://bucket/a", "credentialsSecret": "keys", "unencrypted": true, "resources": resources });
        space.change("a", &json!({ "backup": backup }))?;
        space.await_condition("a", "BackedUp", "False", Some("NoReport"))?;
        for (resource, name) in [("deployments", "a-backup"), ("secrets", "a-backup-identity")] {
            let uid = space.await_held(resource, name, |_| true)?["metadata"]["uid"].take();
            space.world.rest.delete(&space.path(resource, name), &json!({}))?.ok()?;
            space.await_held(resource, name, |held| held["metadata"]["uid"] != uid)?;
        }
        space.await_silence("a")?;
        space.await_rest()?;
        space.stays_quiet(Duration::from_secs(8))?;

        space.change("a", &json!({ "backup": null }))?;
        for (resource, name) in [("deployments", "a-backup"), ("secrets", "a-backup-identity")] {
            wait::until(&format!("{name} goes"), SOON, || {
                space.get(resource, name).ok()?.is_none().then_some(())
            })?;
        }
        space
            .await_held("sorchapeernetworks", "a", |held| !held["status"].to_string().contains("BackedUp"))?;
        space.await_ready("a")?;
        ensure!(pod_uids(space)? == pods, "a pod was replaced");
        Ok(())
    })
}

#[test]
fn a_writer_that_has_only_restored_gets_the_key_of_a_new_backup() -> anyhow::Result<()> {
    on_newest_server("backup_gets_key", |space| {
        let has_key = |held: &Value| held["spec"].to_string().contains("--key-file");
        let _operator = space.operator()?;
        let restore = json!({ "from": "s3://bucket/a", "credentialsSecret": "keys" });
        space.network("a", &json!({ "replicas": 1, "backup": { "restore": restore } }))?;
        space.await_ready("a")?;
        space.await_held("deployments", "a-backup", |held| !has_key(held))?;
        space.change(
            "a",
            &json!({ "backup": { "claimName": "backups", "keySecret": "key", "restore": null } }),
        )?;
        space.await_held("deployments", "a-backup", has_key).map(drop)
    })
}

#[test]
fn an_operator_without_rights_for_deployments_runs_the_network_and_says_what_it_lacks() -> anyhow::Result<()>
{
    on_newest_server("backup_without_rights", |space| {
        space.expect_denials();
        let (role, restore) = change_role(space, |rule| {
            if rule["resources"] == json!(["deployments"]) {
                rule["resources"] = json!(["controllerrevisions"]);
            }
        })?;
        let _operator = space.operator()?;
        space.network(
            "a",
            &json!({ "replicas": 1, "backup": { "claimName": "backups", "unencrypted": true } }),
        )?;
        let message = space.await_condition("a", "BackedUp", "False", Some("WriterRefused"))?;
        ensure!(message.contains("deployments") && message.contains("as the chart"), "{message}");
        space.await_ready("a")?;
        space.world.rest.merge(&role, &restore)?.ok()?;
        space.await_held("deployments", "a-backup", |_| true).map(drop)
    })
}

/// What the cursor `app` has not read yet.
fn read_on(space: &Space<'_>, options: &[&str]) -> anyhow::Result<String> {
    Ok(cli(space, SOURCE, &[&["tail", "--cursor", "app", "--yes", "--raw"], options].concat())?.ok()?.text())
}

/// Backs up a network with an open, a private and an erased transaction. A cursor has read the first. Returns
/// their ids.
fn back_up(space: &Space<'_>, spec: &Value, server: &S3Server) -> anyhow::Result<[String; 3]> {
    kubelet::start(&space.world.rest)?;
    let _operator = space.operator()?;
    network(space, 2, spec)?;
    space.await_condition("a", "RegistersDeclared", "True", None)?;
    let submit_private = |text: &str| {
        let output = cli(space, SOURCE, &["submit", "--private", "--register", ORDERS, "--text", text])?;
        anyhow::Ok(output.ok()?.text().trim().to_owned())
    };
    programs::run(&mut plugin::command(space, &["register", "create-open", ""]))?.ok()?;
    let ids = [submit(space, SOURCE, "open")?, submit_private("kept")?, submit_private("erased")?];
    await_all_held(space, "a-peers-1", &ids)?;
    ensure!(read_on(space, &["--count", "1"])?.contains("open"));
    let erase = ["register", "erase", "orders", &ids[2], "--reason", "request 1", "--wait", "60s"];
    programs::run(&mut plugin::command(space, &erase))?.ok()?;
    let shown =
        programs::run(&mut plugin::command(space, &["register", "show", "orders", "--erasures"]))?.ok()?;
    ensure!(shown.text().contains("request 1"), "{}", shown.text());
    let writer = start_writer(space, server, "--follow")?;
    space
        .await_condition("a", "BackedUp", "True", Some("Current"))
        .with_context(|| writer.process.errors())?;
    let status = programs::run(&mut plugin::command(space, &["status"]))?.ok()?.text();
    ensure!(status.contains("is less than 1m3s old"), "{status}");
    // The running writer still succeeds, which says nothing about other credentials.
    space.change("a", &json!({ "backup": { "credentialsSecret": "wrong" } }))?;
    space.await_condition("a", "BackedUp", "Unknown", Some("SettingsUntried"))?;
    Ok(ids)
}

#[test]
fn a_network_under_a_new_authority_restores_once_its_old_root_is_confirmed() -> anyhow::Result<()> {
    require!(find_seaweedfs());
    on_two_servers("peers_restore", |old, new| {
        let server = S3Server::start()?;
        server.create_bucket("backups")?;
        let mut spec = json!({
            "registers": [{ "name": "orders", "members": ["a-*"] }],
            "backup": { "to": "s3://backups/a", "credentialsSecret": "keys", "unencrypted": true, "every": "1s" },
        });
        let ids = back_up(old, &spec, &server)?;

        let operator = new.operator()?;
        spec["backup"]["restore"] = json!({});
        network(new, 2, &spec)?;
        let writer = start_writer(new, &server, "--restore")?;
        let message = new.await_condition("a", "Restored", "False", Some("UnknownRoots"))?;
        let is_fingerprint =
            |word: &&str| word.len() == 64 && word.bytes().all(|digit| digit.is_ascii_hexdigit());
        let fingerprint = message.split(' ').find(is_fingerprint).context("it names the root")?;
        let held = new.held("sorchapeernetworks", "a")?;
        let declared = condition_message(&held, "RegistersDeclared", "False", None).unwrap_or_default();
        ensure!(declared.contains("before the restore"), "{}", held["status"]);

        drop(writer);
        new.change("a", &json!({ "backup": { "restore": { "trustRoots": [fingerprint.to_uppercase()] } } }))?;
        let writer = start_writer(new, &server, "--trust-root")?;
        let story = || format!("{}\n{}", writer.process.errors(), operator.log_tail());
        new.await_condition("a", "Restored", "True", None).with_context(story)?;
        new.await_condition("a", "RegistersDeclared", "True", Some("AllDeclared")).with_context(story)?;
        new.await_condition("a", "BackedUp", "True", Some("Current")).with_context(story)?;
        for pod in names(2) {
            for (id, text) in ids.iter().zip(["open", "kept", "is erased"]) {
                wait::until(&format!("{pod} answers '{text}' for {id}"), SOON, || {
                    let output = cli(new, &pod, &["get", id]).ok()?;
                    (output.text() == text || output.err.contains(text) && *id == ids[2]).then_some(())
                })?;
            }
        }
        let held = new.held("sorchapeernetworks", "a")?;
        ensure!(held["status"]["registers"][0]["number"] == 2, "it is signed again: {}", held["status"]);

        ensure!(read_on(new, &["--no-follow"])? == "kept");

        // Other options restore again, and neither add a transaction nor move the cursor back.
        drop(writer);
        new.change("a", &json!({ "backup": { "restore": { "until": "2999-01-01T00:00:00Z" } } }))?;
        let _writer = start_writer(new, &server, "--until")?;
        let message = new.await_condition("a", "Restored", "True", None)?;
        ensure!(message.starts_with("Restored 0 transactions"), "{message}");
        ensure!(read_on(new, &["--no-follow"])?.is_empty());

        // The old root stays for transactions, and never counts for links.
        new.change("a", &json!({ "backup": null }))?;
        new.await_ready("a")?;
        let root = old.held("configmaps", "a-trust")?;
        let trust = new.held("configmaps", "a-trust")?;
        let has_root = |key: &str| {
            trust["data"][key]
                .as_str()
                .zip(root["data"]["ca.crt"].as_str())
                .is_some_and(|(all, root)| all.contains(root))
        };
        ensure!(has_root("retired.crt") && !has_root("ca.crt") && !has_root("peers.crt"), "{trust}");
        Ok(())
    })
}
