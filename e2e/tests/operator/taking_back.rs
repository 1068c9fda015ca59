//! A change of the manifest can be taken back, and whatever keeps the operator from acting stands in the
//! conditions.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use sorcha_e2e::space::{Space, World, on_newest_server};

/// Deletes a claim, with the finalizer that a controller of a real cluster would remove.
pub(crate) fn delete_claim(world: &World, at: &str) -> anyhow::Result<()> {
    world.rest.merge(at, &json!({ "metadata": { "finalizers": null } }))?.ok()?;
    world.rest.delete(at, &json!({}))?.ok().map(drop)
}

fn set_quota(space: &Space<'_>, resource: &str, limit: &str) -> anyhow::Result<()> {
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": { "name": "few" }, "spec": { "hard": { resource: limit } },
    });
    space.world.rest.apply(&space.path("resourcequotas", "few"), &quota)?.ok()?;
    space.await_held("resourcequotas", "few", |held| held["status"]["hard"][resource] == limit).map(drop)
}

/// Binds a claim that has no pod, as a StorageClass with `volumeBindingMode: Immediate` does.
fn bind(space: &Space<'_>, claim: &str) -> anyhow::Result<()> {
    let held = space.await_held("persistentvolumeclaims", claim, |_| true)?;
    let status = json!({ "status": { "phase": "Bound", "capacity": held["spec"]["resources"]["requests"] } });
    space
        .world
        .rest
        .merge(&space.path("persistentvolumeclaims", &format!("{claim}/status")), &status)?
        .ok()
        .map(drop)
}

/// Applies `change` to the rules of the operator's role, and returns the patch that restores them.
pub(crate) fn change_role(space: &Space<'_>, change: impl Fn(&mut Value)) -> anyhow::Result<(String, Value)> {
    let roles = space.world.rest.list(&space.path("roles", ""))?;
    let role = roles
        .iter()
        .find(|role| role["rules"].to_string().contains("networkpolicies"))
        .context("the chart has a role")?;
    let mut rules = role["rules"].clone();
    rules.as_array_mut().into_iter().flatten().for_each(change);
    let at = space.path("roles", role["metadata"]["name"].as_str().unwrap_or_default());
    space.world.rest.merge(&at, &json!({ "rules": rules }))?.ok()?;
    Ok((at, json!({ "rules": role["rules"] })))
}

#[test]
fn scaling_past_a_quota_for_pods_is_taken_back() -> anyhow::Result<()> {
    on_newest_server("scaling_past_a_quota_for_pods_is_taken_back", |space| {
        set_quota(space, "pods", "2")?;
        let mut operator = space.operator()?;
        space.network("a", &json!({ "replicas": 2 }))?;
        space.await_ready("a")?;
        // The second time the claim exists already, and another operator takes over meanwhile.
        for restarts in [false, true] {
            space.change("a", &json!({ "replicas": 3 }))?;
            bind(space, "state-a-peers-2")?;
            let version =
                || anyhow::Ok(space.held("statefulsets", "a-peers")?["metadata"]["resourceVersion"].clone());
            space.await_condition("a", "Degraded", "True", Some("QuotaExceeded"))?;
            if restarts {
                space.await_held("persistentvolumeclaims", "state-a-peers-2", |held| {
                    version().is_ok_and(|version| {
                        held["metadata"]["annotations"]["sorcha.org/unused-at-version"] == version
                    })
                })?;
                operator.stop()?;
                operator = space.operator()?;
            }
            space.change("a", &json!({ "replicas": 2 }))?;
            space.await_ready("a").with_context(|| operator.log_tail())?;
        }
        Ok(())
    })
}

#[test]
fn a_peer_that_ran_and_gets_no_pod_is_waited_for_until_it_is_given_up() -> anyhow::Result<()> {
    on_newest_server("a_peer_that_ran_and_gets_no_pod_is_waited_for_until_it_is_given_up", |space| {
        let _operator = space.operator()?;
        space.network("a", &json!({ "replicas": 2 }))?;
        space.await_ready("a")?;
        set_quota(space, "pods", "1")?;
        space.world.rest.delete(&space.path("pods", "a-peers-1"), &json!({}))?.ok()?;
        space.await_condition("a", "Degraded", "True", Some("QuotaExceeded"))?;
        space.change("a", &json!({ "replicas": 1 }))?;
        let message = space.await_condition("a", "Degraded", "True", Some("DrainStuck"))?;
        ensure!(message.contains("exceeded quota") && message.contains("state-a-peers-1"), "{message}");
        ensure!(space.held("statefulsets", "a-peers")?["spec"]["replicas"] == 2);
        delete_claim(space.world, &space.path("persistentvolumeclaims", "state-a-peers-1"))?;
        space.await_ready("a")
    })
}

#[test]
fn volumes_that_a_quota_keeps_small_are_reported_until_it_is_raised() -> anyhow::Result<()> {
    on_newest_server("volumes_that_a_quota_keeps_small_are_reported", |space| {
        set_quota(space, "requests.storage", "1Gi")?;
        let _operator = space.operator()?;
        space.network("a", &json!({ "replicas": 1, "storage": { "size": "1Gi" } }))?;
        space.await_ready("a")?;
        space.change("a", &json!({ "storage": { "size": "2Gi" } }))?;
        let message = space.await_condition("a", "Degraded", "True", Some("QuotaExceeded"))?;
        ensure!(message.contains("state-a-peers-0"), "{message}");
        set_quota(space, "requests.storage", "2Gi")?;
        space.await_held("sorchapeernetworks", "a", |held| {
            !held["status"].to_string().contains("exceeded quota")
        })?;
        space.await_ready("a")
    })
}

#[test]
fn claims_that_are_deleted_during_a_pause_are_forgotten() -> anyhow::Result<()> {
    on_newest_server("claims_that_are_deleted_during_a_pause_are_forgotten", |space| {
        let _operator = space.operator()?;
        space.network("a", &json!({ "replicas": 2 }))?;
        space.await_ready("a")?;
        space.change("a", &json!({ "replicas": 0 }))?;
        space.await_ready("a")?;
        space.change("a", &json!({ "replicas": 1 }))?;
        space.await_condition("a", "Degraded", "True", Some("PeersLeftBehind"))?;
        space.change("a", &json!({ "paused": true }))?;
        space.await_condition("a", "Progressing", "False", Some("Paused"))?;
        delete_claim(space.world, &space.path("persistentvolumeclaims", "state-a-peers-1"))?;
        space.change("a", &json!({ "paused": false, "bans": ["laptop"] }))?;
        space.await_held("configmaps", "a-peers", |held| held["data"].to_string().contains("laptop"))?;
        space.await_held("statefulsets", "a-peers", |held| {
            held["metadata"]["annotations"]["sorcha.org/stopped-peers"].is_null()
        })?;
        Ok(())
    })
}

#[test]
fn a_refused_request_is_named_in_the_conditions() -> anyhow::Result<()> {
    on_newest_server("a_refused_request_is_named_in_the_conditions", |space| {
        space.expect_denials();
        space.network("a", &json!({ "replicas": 1 }))?;
        // They end the start of the operator, its view of the network, and the execution of its plan.
        for (verb, resource) in [("list", "statefulsets"), ("get", "secrets"), ("get", "networkpolicies")] {
            let (role, restore) = change_role(space, |rule| {
                if rule["resources"].to_string().contains(resource) {
                    rule["verbs"].as_array_mut().into_iter().for_each(|verbs| verbs.retain(|it| it != verb));
                }
            })?;
            let operator = sorcha_e2e::operator::Operator::start(&space.setup())?;
            let expected = format!("cannot {verb} resource \"{resource}\"");
            space.await_held("sorchapeernetworks", "a", |held| {
                sorcha_e2e::space::condition_message(held, "Degraded", "True", None)
                    .is_some_and(|message| message.contains(&expected))
            })?;
            space.world.rest.merge(&role, &restore)?.ok()?;
            space.await_held("sorchapeernetworks", "a", |held| {
                !held["status"].to_string().contains("cannot go on")
            })?;
            space.await_ready("a")?;
            operator.stop()?;
        }
        Ok(())
    })
}
