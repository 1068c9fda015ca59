//! The health of a network as Flux (kstatus) and Argo CD (the chart's Lua script) judge it.

use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::space::{SOON, on_every_server};
use sorcha_e2e::{apiserver, helm, programs, require, wait};

const WAITING: &str = "InProgress Progressing";
const READY: &str = "Current Healthy";
const FAILED: &str = "Failed Degraded";

fn find_kstatus() -> Result<std::path::PathBuf, &'static str> {
    let program = apiserver::built("gitops-health/gitops-health").filter(|program| program.is_file());
    program.ok_or("no kstatus here: run `cargo xtask assets`")
}

#[test]
fn flux_and_argo_cd_wait_until_a_network_is_ready_or_stalled() -> anyhow::Result<()> {
    let program = require!(find_kstatus());
    let patch = helm::documents(&std::fs::read_to_string(helm::chart().join("files/argocd-health.yaml"))?)?;
    let script = &patch[0]["data"]["resource.customizations.health.sorcha.org_SorchaPeerNetwork"];
    let script = script.as_str().context("the patch has a script")?;
    on_every_server("flux_and_argo_cd_wait_until_a_network_is_ready_or_stalled", |space| {
        let health = |name: &str| -> anyhow::Result<String> {
            let network = space.held("sorchapeernetworks", name)?.to_string();
            Ok(programs::run(Command::new(&program).arg(network).arg(script))?.ok()?.text().trim().to_owned())
        };
        // Both tools act on the first verdict, so no other one may come before the right one.
        let deploy = |change: Value, expected: &str| -> anyhow::Result<()> {
            space.change("a", &change)?;
            let verdict = wait::until("a verdict", SOON, || health("a").ok().filter(|it| it != WAITING))?;
            ensure!(verdict == expected, "{change} gives {verdict}");
            Ok(())
        };
        space.network("a", &json!({ "replicas": 1, "image": "sorcha-peer:1", "paused": true }))?;
        space.network("unbound", &json!({ "replicas": 1, "storage": { "className": "never" } }))?;
        ensure!(health("a")? == WAITING, "no operator has seen the network");

        let _operator = space.operator()?;
        deploy(json!({ "image": "missing:1", "paused": false }), FAILED)?;
        deploy(json!({ "image": "sorcha-peer:1" }), READY)?;
        deploy(json!({ "image": "sorcha-peer:2", "paused": true }), "Failed Suspended")?;
        deploy(json!({ "image": "sorcha-peer:1" }), READY)?;
        deploy(json!({ "log": { "level": "loud" } }), FAILED)?;

        space.await_condition("unbound", "Ready", "False", Some("PeersNotReady"))?;
        ensure!(health("unbound")? == WAITING, "a volume may still come");
        Ok(())
    })
}

#[test]
fn flux_and_argo_cd_wait_until_an_application_is_ready() -> anyhow::Result<()> {
    let program = require!(find_kstatus());
    let patch = helm::documents(&std::fs::read_to_string(helm::chart().join("files/argocd-health.yaml"))?)?;
    let script = &patch[0]["data"]["resource.customizations.health.sorcha.org_SorchaApplication"];
    let script = script.as_str().context("the patch has a script")?;
    for (generation, ready, expected) in [(2, "True", READY), (1, "True", WAITING), (2, "False", WAITING)] {
        let application = json!({
            "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaApplication", "metadata": { "name": "web", "generation": 2 },
            "status": { "observedGeneration": generation, "conditions": [{ "type": "Ready", "status": ready }] },
        });
        let health =
            programs::run(Command::new(&program).arg(application.to_string()).arg(script))?.ok()?.text();
        ensure!(health.trim() == expected, "{application} gives {health}");
    }
    Ok(())
}
