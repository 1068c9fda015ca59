//! Unusual manifests give one working network, and a slip is cured by correcting the manifest and following
//! the status.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use sorcha_e2e::cluster::{Cluster, ClusterNetwork};
use sorcha_e2e::{require, wait};

#[test]
fn pools_find_each_other_without_the_default_pool() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    cluster.install()?;
    let network = ClusterNetwork::new(cluster, "zones")?;
    network.apply(
        &json!({"replicas": 0, "pools": [{"name": "a", "replicas": 1}, {"name": "b", "replicas": 1}]}),
    )?;
    network.await_ready()?;
    let id = network.submit("zones-a-0", "from one zone")?;
    network.await_held(&["zones-b-0".to_owned()], &[id])
}

#[test]
fn a_mistyped_storage_class_is_cured_by_the_command_in_the_status() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    cluster.install()?;
    let network = ClusterNetwork::new(cluster, "class")?;
    network.apply(&json!({"replicas": 1, "storage": {"className": "standrad"}}))?;
    network.await_condition("Degraded", "correct storage.className")?;
    network.apply(&json!({"replicas": 1}))?;
    let read = || network.kubectl(&["get", "spn", "class", "-o", "jsonpath={.status.problems[*].command}"]);
    let command = wait::for_answer("the next step", Duration::from_secs(240), read, |text: &String| {
        text.contains("delete pvc")
    });
    cluster.shell(Path::new("/"), &command.with_context(|| network.story())?)?.ok()?;
    network.await_ready()
}

#[test]
fn common_labels_reach_every_object_and_are_removed_again() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    cluster.install()?;
    let network = ClusterNetwork::new(cluster, "labels")?;
    let kinds =
        "pods,pvc,secrets,services,configmaps,serviceaccounts,statefulsets,deployments,pdb,networkpolicies";
    let list = |selector: &str| {
        network.kubectl(&[
            "get",
            kinds,
            "-o",
            "name",
            "-l",
            &format!("app.kubernetes.io/instance=labels,{selector}"),
        ])
    };
    for (key, other) in [("team", "owner"), ("owner", "team")] {
        network.apply(
            &json!({"replicas": 1, "backup": {"claimName": "copies", "unencrypted": true}, "commonLabels": {key: "finance"}}),
        )?;
        network.await_ready()?;
        let wrong = || Ok(list(&format!("!{key}"))? + &list(other)?);
        wait::for_answer(
            "no object has the wrong labels",
            Duration::from_secs(120),
            wrong,
            String::is_empty,
        )?;
        let labelled = list(key)?;
        ensure!(
            ["pod/labels-backup", "secret/labels-ca"].iter().all(|name| labelled.contains(name)),
            "{labelled}"
        );
    }
    Ok(())
}
