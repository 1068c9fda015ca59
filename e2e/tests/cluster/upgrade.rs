//! An upgrade from the chart, the operator and the peers of the last release, under load, as
//! docs/operating/upgrade.md says.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use sorcha_e2e::client::id_of;
use sorcha_e2e::cluster::{Cluster, ClusterNetwork, RELEASE, Traffic};
use sorcha_e2e::programs::run;
use sorcha_e2e::released::{Release, Released};
use sorcha_e2e::{figure, require};

use crate::sidecar::template;

/// An open register and a private one.
const REGISTERS: [&str; 2] = ["prices", "acme/orders"];

#[test]
fn a_network_of_the_latest_release_is_upgraded_under_load_and_loses_nothing() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    let released = require!(Release::Latest.programs());
    cluster.install()?;
    let outcome = upgrade(cluster, released);
    // Later tests need this checkout's chart, whatever the outcome.
    cluster.upgrade(&[])?;
    outcome
}

fn upgrade(cluster: &'static Cluster, released: &Released) -> anyhow::Result<()> {
    let version = released.release.version();
    import_program(cluster, "sorcha-peer", version, &released.peer)?;
    import_program(cluster, "sorcha-operator", version, &released.operator)?;
    let sources = released.release.sources(&["charts"])?;
    cluster.uninstall(RELEASE)?;
    cluster.deploy(
        &["install", RELEASE, &sources.path().join("charts/sorcha-operator").to_string_lossy()],
        &[],
    )?;

    let network = ClusterNetwork::new(cluster, "released")?;
    let shops = json!({"name": "shops", "replicas": 1, "podTemplate": template(&json!({}))});
    let peers = ["released-peers-0", "released-peers-1", "released-shops-0"].map(str::to_owned);
    let orders = json!({"name": "orders", "members": peers, "writers": peers});
    network.apply(
        &json!({"replicas": 2, "pools": [shops], "tls": {"trustDomain": "acme"}, "registers": [orders]}),
    )?;
    network.await_ready()?;
    let before = network.pods()?;
    ensure!(before.iter().all(|pod| pod.images["peer"].ends_with(version)), "{before:?}");
    let traffic = Traffic::start_in(&network, &peers, &REGISTERS)?;

    cluster.upgrade_as_documented()?;
    // Only the new operator reports this, so it has reconciled the network then.
    network.change(&json!({"storage": {"size": "512Mi"}}))?;
    network.await_condition("Warnings", "VolumesDiffer")?;
    network.await_ready()?;
    ensure!(network.pods()? == before, "the operator's upgrade has changed pods");
    let mut submitted = submit_everywhere(&network, &peers)?;
    let read_before = read_cursor(&network, &peers[0])?;

    let image = concat!("sorcha-peer:", env!("CARGO_PKG_VERSION"));
    network.change(&json!({"image": image}))?;
    let after = network.await_pods(peers.len(), &before)?;
    network.await_ready()?;
    ensure!(after.iter().all(|pod| pod.images["peer"] == image), "{after:?}");
    submitted.extend(submit_everywhere(&network, &peers)?);

    let report = traffic.stop();
    ensure!(!report.ids.is_empty() && report.seconds_without == 0, "{report}");
    submitted.extend_from_slice(&report.ids);
    network.await_held(&peers, &submitted).with_context(|| network.story())?;
    let read_after = read_cursor(&network, &peers[0])?;
    let skipped = submitted.iter().filter(|id| !read_before.contains(*id) && !read_after.contains(*id));
    ensure!(skipped.count() == 0, "the cursor has skipped transactions");
    ensure!(!read_before.is_empty() && read_before.is_disjoint(&read_after), "the cursor has started over");
    figure(&report.to_string())
}

/// Submits to both registers at each peer, because the load passes over refusals. Returns the ids.
fn submit_everywhere(network: &ClusterNetwork, peers: &[String]) -> anyhow::Result<Vec<String>> {
    let mut ids = Vec::new();
    for peer in peers {
        for register in REGISTERS {
            let submit = ["submit", "--register", register, "--ack", "2", "--text", "sale"];
            ids.push(network.cluster.exec(&network.namespace, peer, &submit)?.ok()?.text().trim().to_owned());
        }
    }
    Ok(ids)
}

/// Acknowledges all that waits for a cursor, with the pod's own program. Returns the ids.
fn read_cursor(network: &ClusterNetwork, peer: &str) -> anyhow::Result<BTreeSet<String>> {
    let tail = ["tail", "--cursor", "billing", "--no-follow", "--yes", "-o", "json"];
    let output = network.cluster.exec(&network.namespace, peer, &tail)?.ok()?;
    output.json_lines()?.iter().map(id_of).collect()
}

/// Imports an image with a program of this machine, and the shared libraries that it needs.
fn import_program(cluster: &Cluster, name: &str, tag: &str, program: &Path) -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let path = |file: &str| folder.path().join(file);
    let tar = |args: &[&str]| run(Command::new("tar").current_dir(folder.path()).args(args))?.ok();
    std::os::unix::fs::symlink(program, path(name))?;
    let libraries = run(Command::new("ldd").arg(program))?.text();
    let libraries: Vec<&str> = libraries.split_whitespace().filter(|word| word.starts_with('/')).collect();
    tar(&[&["--create", "--dereference", "--mode=755", "--file=layer.tar", name], &libraries[..]].concat())?;
    // The image lacks this machine's list of library folders, /etc/ld.so.cache.
    let folders: Vec<&str> = libraries.iter().filter_map(|file| Some(file.rsplit_once('/')?.0)).collect();
    let variables = ["PATH=/".to_owned(), format!("LD_LIBRARY_PATH={}", folders.join(":"))];
    let digest = hex::encode(Sha256::digest(std::fs::read(path("layer.tar"))?));
    let config = json!({
        "architecture": "amd64",
        "os": "linux",
        "config": {"Entrypoint": [format!("/{name}")], "Env": variables, "User": "65532:65532"},
        "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{digest}")]},
    });
    let manifest =
        json!([{"Config": "config.json", "Layers": ["layer.tar"], "RepoTags": [format!("{name}:{tag}")]}]);
    std::fs::write(path("config.json"), config.to_string())?;
    std::fs::write(path("manifest.json"), manifest.to_string())?;
    tar(&["--create", "--file=image.tar", "manifest.json", "config.json", "layer.tar"])?;
    cluster.change_images(&["import", &path("image.tar").to_string_lossy()])
}
