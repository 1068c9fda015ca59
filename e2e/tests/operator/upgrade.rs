//! Today's operator takes over networks that a released one made, and replaces no pod.

use std::process::Command;

use anyhow::{Context as _, ensure};
use jiff::Timestamp;
use serde_json::{Value, json};
use sorcha_e2e::operator::Operator;
use sorcha_e2e::released::released;
use sorcha_e2e::space::{SOON, Space, on_newest_server};
use sorcha_e2e::{programs, released_programs, wait};

/// The pod template of each StatefulSet, and the uid of each pod.
fn pods_and_templates(space: &Space<'_>) -> anyhow::Result<Vec<Value>> {
    let list = |resource: &str| space.world.rest.list(&space.path(resource, ""));
    let templates = list("statefulsets")?.into_iter().map(|set| set["spec"]["template"].clone());
    Ok(templates.chain(list("pods")?.into_iter().map(|pod| pod["metadata"]["uid"].clone())).collect())
}

#[test]
fn ports_that_a_released_operator_has_opened_stay_open_until_the_manifest_decides() -> anyhow::Result<()> {
    let released = released_programs!();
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
    let released = released_programs!();
    on_newest_server("a_new_operator", |space| {
        let mut setup = space.setup();
        setup.start.environment.retain(|(name, _)| name != "SORCHA_PEER_IMAGE");
        let old = Operator::start_command(programs::command_of(&released.operator), &setup)?;
        for (name, spec) in &specs {
            space.network(name, spec)?;
            space.await_ready(name).with_context(|| old.log_tail())?;
        }
        old.stop()?;
        let template = pods_and_templates(space)?.remove(0).to_string();
        ensure!(template.contains(&format!("sorcha-peer:{}", released.release.version())), "{template}");
        check_take_over(space)
    })
}

#[test]
fn a_new_operator_keeps_what_each_released_one_has_stored() -> anyhow::Result<()> {
    for commit in ["780105f", "aae4963", "29e9f09", "012bf8a", "fa70361"] {
        // The objects name their namespace.
        on_newest_server(&format!("stored_by_{commit}"), |space| {
            create_stored_objects(space, commit)?;
            check_take_over(space)
        })
        .with_context(|| format!("the objects of {commit}"))?;
    }
    Ok(())
}

/// Creates the networks and objects that a released operator has left, and waits for their pods.
fn create_stored_objects(space: &Space<'_>, commit: &str) -> anyhow::Result<()> {
    let file = released(&format!("{commit}/operator-objects.jsonl.xz"));
    let text = programs::run(Command::new("xzcat").arg(file))?.ok()?.text();
    let mut replicas = 0;
    // Networks come first. Each gets a new uid, by which the later objects must name their owner.
    let mut uids: Vec<(String, String)> = Vec::new();
    for line in text.lines() {
        let line = uids.iter().fold(line.to_owned(), |line, (old, new)| line.replace(old, new));
        let (resource, mut stored): (String, Value) = serde_json::from_str(&line)?;
        let old_uid = stored["metadata"]["uid"].take();
        let created = space.world.rest.create(&space.path(&resource, ""), &stored)?.ok()?;
        // The creator has become the manager of every field, so the recorded managers are put back.
        let name = stored["metadata"]["name"].as_str().context("an object has a name")?;
        let managers = json!({ "metadata": { "managedFields": stored["metadata"]["managedFields"] } });
        space.world.rest.merge(&space.path(&resource, name), &managers)?.ok()?;
        if let Some((old, new)) = old_uid.as_str().zip(created["metadata"]["uid"].as_str()) {
            uids.push((old.to_owned(), new.to_owned()));
        }
        if resource == "statefulsets" {
            replicas += created["spec"]["replicas"].as_u64().unwrap_or_default();
        }
    }
    wait::until("the pods of the stored StatefulSets", SOON, || {
        let pods = space.world.rest.list(&space.path("pods", "")).ok()?;
        (pods.len() as u64 == replicas).then_some(())
    })
}

/// The roots and keys in the Secrets of all CAs.
fn read_authorities(space: &Space<'_>) -> anyhow::Result<Vec<Value>> {
    let mut secrets = space.world.rest.list(&space.path("secrets", ""))?;
    secrets.retain(|secret| {
        let name = secret["metadata"]["name"].as_str().unwrap_or_default();
        name.ends_with("-ca") || name.ends_with("-applications-root")
    });
    ensure!(!secrets.is_empty(), "there is no CA");
    Ok(secrets.into_iter().map(|mut secret| secret["data"].take()).collect())
}

/// Starts today's operator, and checks that it runs every network with the same pods and the same CAs.
fn check_take_over(space: &Space<'_>) -> anyhow::Result<()> {
    let pods = pods_and_templates(space)?;
    let authorities = read_authorities(space)?;
    let since = Timestamp::now();
    let _new = space.operator()?;
    for network in space.world.rest.list(&space.path("sorchapeernetworks", ""))? {
        let name = network["metadata"]["name"].as_str().context("a network has a name")?;
        // The status of a new generation shows that today's operator has applied its objects.
        space.change(name, &json!({ "bans": ["laptop"] }))?;
        space.await_ready(name)?;
        space.await_condition(name, "CertificatesReady", "True", None)?;
    }
    space.await_condition("tuned", "Warnings", "True", Some("DoubtfulValues"))?;
    ensure!(pods_and_templates(space)? == pods, "a pod or its template has changed");
    ensure!(read_authorities(space)? == authorities, "a CA has changed");
    ensure!(space.writes(since).iter().all(|write| write.verb != "delete"), "something was deleted");
    Ok(())
}
