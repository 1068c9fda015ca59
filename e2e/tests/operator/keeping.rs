//! Protection against mistakes and other tools. An unreadable manifest does not affect other networks, and
//! objects that outlive their network are annotated against pruning.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::{require, wait};

use sorcha_e2e::space::{SOON, Space, World, assets, define, on_every_server};

/// The objects that Argo CD would prune from an Application of this name: they carry its label, have no
/// owner, are not in Git, and have no sync option that protects them.
fn pruned_by_argo_cd(space: &Space<'_>, application: &str) -> anyhow::Result<Vec<String>> {
    let mut pruned = Vec::new();
    for resource in ["secrets", "persistentvolumeclaims", "configmaps", "services", "statefulsets"] {
        for object in space.world.rest.list(&space.path(resource, ""))? {
            let metadata = &object["metadata"];
            let is_tracked = metadata["labels"]["app.kubernetes.io/instance"] == application;
            let is_owned = metadata["ownerReferences"].as_array().is_some_and(|owners| !owners.is_empty());
            let options =
                metadata["annotations"]["argocd.argoproj.io/sync-options"].as_str().unwrap_or_default();
            let is_kept =
                ["Prune=false", "Delete=false"].iter().all(|it| options.split(',').any(|one| one == *it));
            if is_tracked && !is_owned && !is_kept {
                pruned.push(format!("{resource}/{}", metadata["name"].as_str().unwrap_or_default()));
            }
        }
    }
    Ok(pruned)
}

#[test]
fn tools_that_prune_leave_authority_and_volumes_alone() -> anyhow::Result<()> {
    on_every_server("tools_that_prune_leave_authority_and_volumes_alone", |space| {
        space.network("a", &json!({ "replicas": 3 }))?;
        let operator = space.operator()?;
        space.await_ready("a").with_context(|| operator.log_tail())?;
        let nothing = || pruned_by_argo_cd(space, "a").ok()?.is_empty().then_some(());
        wait::until("everything without an owner is marked", SOON, nothing)?;
        // Remove the annotations, as in objects created by an earlier version.
        let bare = json!({ "metadata": { "annotations": {
            "argocd.argoproj.io/sync-options": null, "kustomize.toolkit.fluxcd.io/prune": null,
        }}});
        for (resource, name) in [("secrets", "a-ca"), ("persistentvolumeclaims", "state-a-peers-1")] {
            space.world.rest.merge(&space.path(resource, name), &bare)?.ok()?;
        }
        wait::until("existing ones are marked too", SOON, nothing)?;
        let claim = space.held("persistentvolumeclaims", "state-a-peers-1")?;
        ensure!(
            claim["metadata"]["annotations"]["kustomize.toolkit.fluxcd.io/prune"] == "disabled",
            "{claim}"
        );
        Ok(())
    })
}

#[test]
fn the_authority_is_deleted_with_the_network_only_while_configured() -> anyhow::Result<()> {
    on_every_server("the_authority_is_deleted_with_the_network_only_while_configured", |space| {
        space.network("a", &json!({ "replicas": 1 }))?;
        let operator = space.operator()?;
        space.await_ready("a").with_context(|| operator.log_tail())?;
        let owners = |held: &Value| held["metadata"]["ownerReferences"].as_array().map_or(0, Vec::len);
        let retain = |retain: bool| space.change("a", &json!({ "tls": { "retainAuthority": retain } }));
        retain(false)?;
        space.await_held("secrets", "a-ca", |held| owners(held) == 1)?;
        retain(true)?;
        space.await_held("secrets", "a-ca", |held| owners(held) == 0)?;
        retain(false)?;
        space.await_held("secrets", "a-ca", |held| owners(held) == 1)?;
        drop(operator);
        space.world.rest.delete(&space.path("sorchapeernetworks", "a"), &json!({}))?.ok()?;
        wait::until("it goes too", SOON, || matches!(space.get("secrets", "a-ca"), Ok(None)).then_some(()))
    })
}

#[test]
fn a_manifest_that_cannot_be_read_stops_its_own_network_alone() -> anyhow::Result<()> {
    // Needs its own server, because it changes the cluster-wide CRD.
    let assets = require!(assets());
    let world = World::start(assets.last().context("there are assets")?)?;
    let known = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/links/properties/compression/enum/-";
    let later = json!([{ "op": "add", "path": known, "value": "zstd" }]);
    let name = "sorchapeernetworks.sorcha.org";
    world.server.kubectl(&["patch", "crd", name, "--type", "json", "-p", &later.to_string()])?.ok()?;
    let space = Space::create(&world, "unreadable-manifest")?;
    wait::until("a manifest of a later version is taken", SOON, || {
        space.network("later", &json!({ "replicas": 1, "links": { "compression": "zstd" } })).ok()
    })?;
    define(&world.server)?;
    // One network exists before the operator starts, and another is created while it watches.
    space.network("a", &json!({ "replicas": 1 }))?;
    let operator = space.operator()?;
    space.await_ready("a").with_context(|| operator.log_tail())?;
    let message = space.await_condition("later", "Degraded", "True", Some("InvalidManifest"))?;
    ensure!(message.contains("spec.links.compression") && message.contains("zstd"), "{message}");
    space.network("b", &json!({ "replicas": 1 }))?;
    space.await_ready("b")?;
    space.change("later", &json!({ "links": { "compression": "none" } }))?;
    space.await_ready("later")
}
