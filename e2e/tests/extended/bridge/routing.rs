//! Every way of submitting that the Compose files set up leads to the bridge, and so to the one validator
//! that seals.

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::text;

use crate::bridge::installation::compose::{self, BRIDGE_URL, VALIDATOR_URL};
use crate::bridge::installation::gateway::{SUBMIT, route};
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::installation::submission::{self, VALIDATE, valid};
use crate::bridge::{REGISTER, site};

const GUIDE: &str = include_str!("../../../../docs/guides/sorcha.md");
const KUBERNETES: &str = include_str!("../../../../crds/examples/bridge.yaml");
const VALIDATOR_VARIABLE: &str = "ServiceClients__ValidatorService__Address";

#[test]
fn the_merged_compose_files_send_every_submission_to_the_bridge() -> anyhow::Result<()> {
    let sorcha = compose::sorcha_file()?;
    let merged = compose::merged_files()?;
    ensure!(text(&merged["services"]["peer-service"]["image"]).contains("sorcha-bridge"));
    let mut submitting = 0;
    for (name, service) in merged["services"].as_object().context("there are services")? {
        ensure!(
            name == "sorcha-peer" || sorcha["services"][name].is_object(),
            "Sorcha has no service {name}"
        );
        if let Some(url) = service["environment"].get(VALIDATOR_VARIABLE) {
            ensure!(url == BRIDGE_URL, "{name} submits to {url}");
            submitting += 1;
        }
    }
    ensure!(submitting == 3);
    for (file, url) in [(&sorcha, VALIDATOR_URL), (&merged, BRIDGE_URL)] {
        let found = route(file, SUBMIT).context("the gateway has a route")?;
        ensure!(found.url == url && found.path == VALIDATE, "{found:?}");
        ensure!(found.policy == Some("RequireAuthenticated"), "{found:?}");
    }
    let other = route(&merged, "/api/validator/validators").context("the gateway has a route")?;
    ensure!(other.url == VALIDATOR_URL, "{other:?}");
    Ok(())
}

#[test]
fn the_guide_and_the_kubernetes_example_set_the_variables_of_the_compose_file() -> anyhow::Result<()> {
    let file = compose::bridge_file()?;
    for service in ["register-service", "api-gateway"] {
        for (name, value) in file["services"][service]["environment"].as_object().context(service)? {
            let setting = format!("{name}={}", text(value));
            let row = format!("| `{name}` | `{}` |", text(value).replace("peer-service", "bridge"));
            ensure!(KUBERNETES.contains(&setting), "the example lacks {setting}");
            ensure!(GUIDE.contains(&row), "the guide lacks {row}");
        }
    }
    Ok(())
}

#[test]
fn the_kubernetes_example_keeps_the_state_of_the_bridge_on_the_volume_of_its_peer() -> anyhow::Result<()> {
    let manifest: serde_json::Value =
        serde_saphyr::from_str(KUBERNETES.split("\n---\n").next().unwrap_or_default())?;
    let bridge = &manifest["spec"]["podTemplate"]["spec"]["containers"][0];
    let mount = &bridge["volumeMounts"][0];
    ensure!(mount["name"] == "state" && mount["subPath"] == "bridge", "{mount}");
    let setting = serde_json::json!({ "name": "SORCHA_BRIDGE_STATE_DIRECTORY", "value": mount["mountPath"] });
    ensure!(bridge["env"].as_array().is_some_and(|variables| variables.contains(&setting)), "{bridge}");
    Ok(())
}

#[test]
fn a_submission_through_the_gateway_is_sealed_at_the_home_or_refused_at_a_reader() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy, reader] = &site::start(["home", "copy", "reader"])?;
    home.bridge.cli(&["share", REGISTER, "--with", "copy", "--readers", "reader"])?;
    for site in [copy, reader] {
        site.subscribe(REGISTER)?;
        site.await_copy_of(home, REGISTER)?;
    }
    for site in [home, copy] {
        let body = valid(REGISTER);
        let answer = site.installation.gateway.submit(&body)?;
        ensure!(answer.code == 200, "{}: {answer:?}", site.name);
        home.await_sealed(REGISTER, submission::id(&body))?;
    }
    let answer = reader.installation.gateway.submit(&valid(REGISTER))?;
    ensure!(answer.code == 403, "{answer:?}");
    for site in [copy, reader] {
        site.await_copy_of(home, REGISTER)?;
        ensure!(site.installation.validator.server.requests() == 0);
    }

    // Without the route, and at the validator's own port, the copy seals by itself, as real services do.
    let bodies = [valid(REGISTER), valid(REGISTER)];
    copy.installation.gateway.set_route_to_bridge(false);
    ensure!(copy.installation.gateway.submit(&bodies[0])?.code == 200);
    ensure!(copy.installation.validator.submit_directly(&bodies[1])?.code == 200);
    bodies.iter().try_for_each(|body| copy.await_sealed(REGISTER, submission::id(body)))?;
    ensure!(copy.height(REGISTER) > home.height(REGISTER));
    Ok(())
}
