//! An upgrade from the chart, the operator and the peers of the last release, under load.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use sorcha_e2e::cluster::{Cluster, ClusterNetwork, RELEASE, Traffic};
use sorcha_e2e::programs::run;
use sorcha_e2e::released::{Release, Released};
use sorcha_e2e::{figure, skip};

use crate::sidecar::template;
use crate::{cluster_or_skip, node_or_skip};

#[test]
fn an_upgrade_of_the_released_operator_loses_nothing_and_replaces_no_pod() -> anyhow::Result<()> {
    let test = "an_upgrade_of_the_released_operator_loses_nothing_and_replaces_no_pod";
    let cluster = node_or_skip!(test);
    let [.., latest] = Release::ALL;
    let released = match latest.programs() {
        Ok(released) => released,
        Err(reason) => skip!(test, reason),
    };
    cluster.install()?;
    let outcome = upgrade(test, cluster, released);
    // Later tests need this checkout's chart, whatever the outcome.
    cluster.upgrade(&[])?;
    outcome
}

fn upgrade(test: &str, cluster: &'static Cluster, released: &Released) -> anyhow::Result<()> {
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
    network.apply(&json!({"replicas": 2, "pools": [shops]}))?;
    network.await_ready()?;
    let before = network.pods()?;
    ensure!(before.iter().all(|pod| pod.images["peer"].ends_with(version)), "{before:?}");
    let peers: Vec<String> = before.iter().map(|pod| pod.name.clone()).collect();
    let traffic = Traffic::start(&network, &peers)?;

    cluster.upgrade_as_documented()?;
    // Only the new operator reports this, so it has reconciled the network then.
    network.change(&json!({"storage": {"size": "512Mi"}}))?;
    network.await_condition("Warnings", "VolumesDiffer")?;
    network.await_ready()?;

    let report = traffic.stop();
    ensure!(network.pods()? == before, "the upgrade has changed pods");
    ensure!(!report.ids.is_empty() && report.seconds_without == 0, "{report}");
    network.await_held(&peers, &report.ids).with_context(|| network.story())?;
    figure(test, &report.to_string())
}

/// Imports an image with a program of this machine, and the shared libraries that it needs.
fn import_program(cluster: &Cluster, name: &str, tag: &str, program: &Path) -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let path = |file: &str| folder.path().join(file);
    let tar = |args: &[&str]| run(Command::new("tar").current_dir(folder.path()).args(args))?.ok();
    std::os::unix::fs::symlink(program, path(name))?;
    let libraries = run(Command::new("ldd").arg(program))?.text();
    let mut args = vec!["--create", "--dereference", "--mode=755", "--file=layer.tar", name];
    args.extend(libraries.split_whitespace().filter(|word| word.starts_with('/')));
    tar(&args)?;
    let digest = hex::encode(Sha256::digest(std::fs::read(path("layer.tar"))?));
    let config = json!({
        "architecture": "amd64",
        "os": "linux",
        "config": {"Entrypoint": [format!("/{name}")], "Env": ["PATH=/"], "User": "65532:65532"},
        "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{digest}")]},
    });
    let manifest =
        json!([{"Config": "config.json", "Layers": ["layer.tar"], "RepoTags": [format!("{name}:{tag}")]}]);
    std::fs::write(path("config.json"), config.to_string())?;
    std::fs::write(path("manifest.json"), manifest.to_string())?;
    tar(&["--create", "--file=image.tar", "manifest.json", "config.json", "layer.tar"])?;
    cluster.change_images(&["import", &path("image.tar").to_string_lossy()])
}
