//! A web service without a client library gets its orders from `consume`, as docs/guides/tools.md sets it up.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::cluster::{Cluster, ClusterNetwork};
use sorcha_e2e::files::read_source;
use sorcha_e2e::{require, wait};

use super::shop::Shop;

/// The guide's Deployment, with the test's web service and what a restricted namespace demands.
fn read_deployment() -> anyhow::Result<Value> {
    let guide = read_source("docs/guides/tools.md")?;
    let (_, section) = guide.split_once("### In a pod").context("the guide has no section on pods")?;
    let block = section.split("```").nth(1).and_then(|block| block.strip_prefix("yaml\n"));
    let mut pod: Value = serde_saphyr::from_str(block.context("the section has no YAML")?)?;
    pod["securityContext"] = json!({"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}});
    pod["containers"][0]["image"] = json!("shop:example");
    pod["containers"][0]["args"] = json!(["serve"]);
    for container in pod["containers"].as_array_mut().context("the pod has no containers")? {
        container["securityContext"] =
            json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
    }
    let labels = json!({"app": "web"});
    Ok(json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
    }))
}

#[test]
fn lines_of_a_file_reach_a_web_service_and_are_found_and_exported() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    cluster.install()?;
    let network = ClusterNetwork::new(cluster, "tools")?;
    let shop = Shop::prepare(&network)?;
    network.apply(&json!({"replicas": 2, "applications": [shop.application(&[])]}))?;
    network.await_ready()?;
    let run = |args: &[&str]| anyhow::Ok(cluster.plugin(&network.namespace, args)?.ok()?.text());

    let orders = [r#"{"order":1001}"#, r#"{"order":1002}"#];
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, orders.join("\r\n"))?;
    let path = file.path().to_str().context("the file's name is not UTF-8")?;
    run(&["submit", "--register", "orders", "--ack", "1", "--each-line", path])?;
    let found = run(&["search", "1002", "--register", "orders"])?;
    ensure!(found.contains(orders[1]) && !found.contains(orders[0]), "the search finds: {found}");
    let export = run(&["export", "--register", "orders", "--allow-incomplete"])?;
    let lines = export.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    ensure!(lines.iter().map(|line| &line["text"]).eq(&orders), "the export is: {export}");

    cluster.kubectl_with(&["create", "-n", &shop.space.namespace], &read_deployment()?)?.ok()?;
    let patch = run(&["application", "show", "shop", "--container", "consume"])?;
    shop.space.kubectl(&["patch", "deployment", "web", "--patch", &patch])?;
    let arrived = wait::until("the web service gets both orders", Duration::from_secs(120), || {
        let log = shop.space.kubectl(&["logs", "--selector", "app=web", "--container", "web"]).ok()?;
        lines
            .iter()
            .zip(orders)
            .all(|(line, order)| line["id"].as_str().is_some_and(|id| log.contains(&format!("{id} {order}"))))
            .then_some(())
    });
    arrived.with_context(|| shop.space.story())
}
