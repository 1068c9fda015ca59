//! A rollback to a released chart drops fields from the stored manifests. Afterwards, today's operator names
//! them.

use anyhow::{Context as _, ensure};
use serde_json::json;
use sorcha_e2e::released::Release;
use sorcha_e2e::space::{SOON, Space, World, assets};
use sorcha_e2e::{helm, released_sources, skip, wait};

/// Each network, and how `kubectl apply` writes it.
const NETWORKS: [(&str, &str); 2] = [("client", "--server-side=false"), ("server", "--server-side=true")];

fn apply(space: &Space<'_>, name: &str, mode: &str) -> anyhow::Result<()> {
    // No pods: restoring `applications` would start a rollout, which waits for peers that do not run here.
    let network = json!({
        "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaPeerNetwork", "metadata": { "name": name, "namespace": space.name },
        "spec": {
            "replicas": 0, "backup": { "claimName": "backups", "unencrypted": true },
            "applications": [{ "name": "shop", "serviceAccount": { "name": "web" } }],
        },
    });
    wait::until("the definition accepts the manifest", SOON, || {
        space.world.server.kubectl_with(&["apply", mode], &network.to_string()).ok()?.ok().ok().map(drop)
    })
}

#[test]
fn fields_that_a_released_chart_dropped_are_reported_until_they_are_back() -> anyhow::Result<()> {
    let test = "fields_that_a_released_chart_dropped_are_reported_until_they_are_back";
    let (assets, helms) = match (assets(), helm::helms()?) {
        (Ok(assets), Ok(helms)) => (assets, helms),
        (Err(reason), _) => skip!(test, reason),
        (_, Err(reason)) => skip!(test, reason),
    };
    let released = released_sources!(test, Release::Second, &["charts"]);
    // A server of its own, because the test changes the definition.
    let world = World::start(assets.last().context("there are servers")?)?;
    world
        .server
        .kubectl(&["delete", "crd/sorchapeernetworks.sorcha.org", "crd/sorchaapplications.sorcha.org"])?
        .ok()?;
    let newest = helms.last().context("there is a Helm")?;
    let run_helm = |verb: &str, target: &str| {
        newest
            .run_with(&world.server.kubeconfig(), &[verb, "real", target, "--namespace=default"])?
            .ok()
            .map(drop)
    };
    run_helm("install", &released.path().join("charts/sorcha-operator").to_string_lossy())?;
    let space = Space::create(&world, "rollback")?;
    run_helm("upgrade", &helm::chart().to_string_lossy())?;
    for (name, mode) in NETWORKS {
        apply(&space, name, mode)?;
    }

    run_helm("rollback", "1")?;
    for (name, _) in NETWORKS {
        space.await_held("sorchapeernetworks", name, |held| held["spec"]["backup"].is_null())?;
        // The earlier operator's first write of the status makes the loss permanent.
        let status = json!({
            "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaPeerNetwork", "metadata": { "name": name }, "status": { "peers": 1 },
        });
        world.rest.apply(&space.path("sorchapeernetworks", &format!("{name}/status")), &status)?.ok()?;
    }

    run_helm("rollback", "2")?;
    let _operator = space.operator()?;
    for (name, mode) in NETWORKS {
        let message = space.await_condition(name, "Degraded", "True", None)?;
        ensure!(message.contains("has lost spec.applications, spec.backup"), "{message}");
        apply(&space, name, mode)?;
        // A field that its author removes is not lost.
        space.change(name, &json!({ "backup": null }))?;
        space.await_ready(name)?;
        let status = space.held("sorchapeernetworks", name)?["status"].to_string();
        ensure!(!status.contains("has lost"), "{status}");
    }
    Ok(())
}
