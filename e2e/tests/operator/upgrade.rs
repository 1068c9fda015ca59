//! Today's operator takes over networks that a released one made, and replaces no pod.

use anyhow::{Context as _, ensure};
use jiff::Timestamp;
use serde_json::{Value, json};
use sorcha_e2e::operator::Operator;
use sorcha_e2e::{all_released_programs, programs};

use sorcha_e2e::space::{Space, on_newest_server};

/// The pod template of each StatefulSet, and the uid of each pod.
fn pods_and_templates(space: &Space<'_>) -> anyhow::Result<Vec<Value>> {
    let list = |resource: &str| space.world.rest.list(&space.path(resource, ""));
    let templates = list("statefulsets")?.into_iter().map(|set| set["spec"]["template"].clone());
    Ok(templates.chain(list("pods")?.into_iter().map(|pod| pod["metadata"]["uid"].clone())).collect())
}

#[test]
fn ports_that_a_released_operator_has_opened_stay_open_until_the_manifest_decides() -> anyhow::Result<()> {
    let test = "ports_that_a_released_operator_has_opened_stay_open_until_the_manifest_decides";
    let releases = all_released_programs!(test);
    let released = releases.last().context("there are releases")?;
    on_newest_server("held_after_an_upgrade", |space| {
        let has_port = |policy: &Value| policy["spec"].to_string().contains("8080");
        let old = Operator::start_command(programs::command_of(&released.operator), &space.setup())?;
        let container = json!({ "name": "app", "image": "app:1", "ports": [{ "containerPort": 8080 }] });
        space.network(
            "a",
            &json!({ "replicas": 0, "podTemplate": { "spec": { "containers": [container] } } }),
        )?;
        space.await_ready("a")?;
        old.stop()?;

        let _new = space.operator()?;
        let message = space.await_condition("a", "Degraded", "True", Some("InvalidManifest"))?;
        ensure!(message.contains("spec.networkPolicy.openContainerPorts"), "{message}");
        space.change("a", &json!({ "bans": ["laptop"] }))?;
        space.await_held("configmaps", "a-peers", |held| held["data"]["denied"].is_string())?;
        ensure!(has_port(&space.held("networkpolicies", "a")?), "the application is cut off");

        space.change("a", &json!({ "networkPolicy": { "openContainerPorts": false } }))?;
        space.await_held("networkpolicies", "a", |held| !has_port(held))?;
        space.await_ready("a")?;
        Ok(())
    })
}

#[test]
fn a_new_operator_replaces_no_pod_of_a_released_one() -> anyhow::Result<()> {
    let specs = [
        ("plain", json!({ "replicas": 2 })),
        (
            "secret",
            json!({ "replicas": 1, "tls": { "delivery": "secret" }, "pools": [{ "name": "edge", "replicas": 1 }] }),
        ),
        (
            "tuned",
            json!({
                "replicas": 1, "image": "sorcha-peer:1", "retention": { "age": "720h", "bytes": "100Mi" },
                "discovery": { "forgetAfter": "600s" }, "bootstrap": { "addresses": ["127.0.0.1:9"] },
                "podTemplate": { "spec": { "containers": [{ "name": "peer", "envFrom": [{ "configMapRef": { "name": "more" } }] }] } },
            }),
        ),
    ];
    for released in all_released_programs!("a_new_operator_replaces_no_pod_of_a_released_one") {
        on_newest_server(&format!("a_new_operator_after_{}", released.release), |space| {
            let mut setup = space.setup();
            setup.start.environment.retain(|(name, _)| name != "SORCHA_PEER_IMAGE");
            let old = Operator::start_command(programs::command_of(&released.operator), &setup)?;
            for (name, spec) in &specs {
                space.network(name, spec)?;
                space.await_ready(name).with_context(|| old.log_tail())?;
            }
            old.stop()?;
            let before = pods_and_templates(space)?;
            let since = Timestamp::now();
            let image = format!("sorcha-peer:{}", released.release.version());
            ensure!(before[0].to_string().contains(&image), "{}", before[0]);

            let _new = space.operator()?;
            for (name, _) in &specs {
                // The status of a new generation shows that today's operator has applied its objects.
                space.change(name, &json!({ "bans": ["laptop"] }))?;
                space.await_ready(name)?;
            }
            space.await_condition("tuned", "Warnings", "True", Some("DoubtfulValues"))?;
            ensure!(pods_and_templates(space)? == before, "a pod or its template has changed");
            ensure!(space.writes(since).iter().all(|write| write.verb != "delete"), "something was deleted");
            Ok(())
        })?;
    }
    Ok(())
}
