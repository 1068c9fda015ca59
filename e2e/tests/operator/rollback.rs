//! The CRD of the latest release drops newer fields from the stored manifests. Afterwards, today's operator
//! names them.

use anyhow::{Context as _, ensure};
use serde_json::json;
use sorcha_e2e::released::Release;
use sorcha_e2e::space::{SOON, Space, World, assets, define};
use sorcha_e2e::{released_sources, require, wait};

/// Each network, and how `kubectl apply` writes it.
const NETWORKS: [(&str, &str); 2] = [("client", "--server-side=false"), ("server", "--server-side=true")];

fn apply(space: &Space<'_>, name: &str, mode: &str) -> anyhow::Result<()> {
    let network = json!({
        "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaPeerNetwork", "metadata": { "name": name, "namespace": space.name },
        "spec": {
            "replicas": 0, "networkPolicy": { "openContainerPorts": true },
            "applicationGrants": [{ "namespaces": ["shop"], "read": ["prices"] }],
        },
    });
    wait::until("the definition accepts the manifest", SOON, || {
        space.world.server.kubectl_with(&["apply", mode], &network.to_string()).ok()?.ok().ok().map(drop)
    })
}

#[test]
fn fields_that_a_released_crd_dropped_are_reported_until_they_are_back() -> anyhow::Result<()> {
    let assets = require!(assets());
    let released = released_sources!(Release::Latest, &["crds/generated"]);
    // A server of its own, because the test changes the definition.
    let world = World::start(assets.last().context("there are servers")?)?;
    let space = Space::create(&world, "rollback")?;
    for (name, mode) in NETWORKS {
        apply(&space, name, mode)?;
    }

    let earlier = released.path().join("crds/generated");
    let roll_back = ["apply", "--server-side", "--force-conflicts", "--filename", &earlier.to_string_lossy()];
    world.server.kubectl(&roll_back)?.ok()?;
    for (name, _) in NETWORKS {
        space.await_held("sorchapeernetworks", name, |held| held["spec"]["applicationGrants"].is_null())?;
        // The earlier operator's first write of the status makes the loss permanent.
        let status = json!({
            "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaPeerNetwork", "metadata": { "name": name }, "status": { "peers": 1 },
        });
        world.rest.apply(&space.path("sorchapeernetworks", &format!("{name}/status")), &status)?.ok()?;
    }

    define(&world.server)?;
    let _operator = space.operator()?;
    for (name, mode) in NETWORKS {
        let message = space.await_condition(name, "Degraded", "True", None)?;
        let lost = "has lost spec.applicationGrants, spec.networkPolicy.openContainerPorts";
        ensure!(message.contains(lost), "{message}");
        apply(&space, name, mode)?;
        // A field that its author removes is not lost.
        space.change(name, &json!({ "applicationGrants": null }))?;
        space.await_ready(name)?;
        let status = space.held("sorchapeernetworks", name)?["status"].to_string();
        ensure!(!status.contains("has lost"), "{status}");
    }
    Ok(())
}
