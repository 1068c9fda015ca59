//! The operator writes nothing when nothing has changed, and never sends requests in a hot loop.

use std::time::Duration;

use anyhow::Context as _;
use jiff::Timestamp;
use serde_json::{Value, json};
use sorcha_e2e::audit::{self, Rate};
use sorcha_e2e::figure;

use sorcha_e2e::space::{Space, on_every_server, operator_from};

/// How long an idle operator is observed: `SORCHA_E2E_IDLE_SECONDS`, or 20 s. The requirement is a minute;
/// set the variable to test that.
pub(crate) fn idle() -> Duration {
    let given = std::env::var("SORCHA_E2E_IDLE_SECONDS").ok().and_then(|text| text.parse().ok());
    Duration::from_secs(given.unwrap_or(20))
}

/// Maximum requests in 20 s during a persistent fault. Allows for the retries of a few networks, at most two
/// per network and second.
const TROUBLED_REQUESTS_MAX: usize = 60;

/// Fails if the operator sends more requests in 20 s than retries with backoff explain.
///
/// The whole window must pass: no earlier observation shows that a hot loop will not begin later in it.
pub(crate) fn is_bounded(space: &Space<'_>, when: &str) -> anyhow::Result<Rate> {
    let since = Timestamp::now();
    let window = Duration::from_secs(20);
    std::thread::sleep(window);
    let mut asked = space.world.audit.since(&space.user(), since);
    // On a busy machine this thread wakes late.
    asked.retain(|request| request.resource != "leases" && request.received <= since + window);
    let rate = audit::rate(&asked);
    figure(&format!("{when}: {} requests in 20 s, {} in the busiest second", rate.total, rate.peak))?;
    anyhow::ensure!(
        rate.total <= TROUBLED_REQUESTS_MAX,
        "a hot loop {when}:\n{}",
        sorcha_e2e::space::lines(&asked)
    );
    Ok(rate)
}

/// Creates two networks that cover many manifest features.
fn networks(space: &Space<'_>) -> anyhow::Result<()> {
    space.network("a", &json!({ "replicas": 3 }))?;
    space.network(
        "b",
        &json!({
            "replicas": 2,
            "resources": { "requests": { "cpu": "0.25", "memory": "1024Mi" }, "limits": { "memory": "2048Mi" } },
            "storage": { "size": "1024Mi" },
            "bootstrap": { "addresses": ["peers.partner.example:7450"] },
        }),
    )
}

#[test]
fn an_operator_at_rest_writes_nothing() -> anyhow::Result<()> {
    on_every_server("an_operator_at_rest_writes_nothing", |space| {
        networks(space)?;
        let operator = space.operator()?;
        for name in ["a", "b"] {
            space.await_ready(name)?;
            space.await_silence(name)?;
        }
        space.await_rest()?;
        let since = Timestamp::now();
        space.stays_quiet(idle())?;
        let asked = space.world.audit.since(&space.user(), since);
        let leases = asked.iter().filter(|request| request.resource == "leases").count();
        figure(&format!(
            "{}: two networks at rest for {:?}: 0 writes, {} reads, {leases} requests for the Lease",
            space.world.server.version(),
            idle(),
            asked.len() - leases
        ))?;

        // Trigger reconciliation with an annotation that does not affect the desired state.
        let since = Timestamp::now();
        for (resource, name) in
            [("sorchapeernetworks", "a"), ("configmaps", "a-peers"), ("statefulsets", "b-peers")]
        {
            let touched = json!({ "metadata": { "annotations": { "example.org/touched": "yes" } } });
            space.world.rest.merge(&space.path(resource, name), &touched)?.ok()?;
        }
        space.await_rest()?;
        let writes = space.writes(since);
        anyhow::ensure!(writes.is_empty(), "{}", sorcha_e2e::space::lines(&writes));
        drop(operator);
        Ok(())
    })
}

#[test]
fn a_restarted_operator_writes_nothing() -> anyhow::Result<()> {
    on_every_server("a_restarted_operator_writes_nothing", |space| {
        networks(space)?;
        let operator = space.operator()?;
        for name in ["a", "b"] {
            space.await_ready(name)?;
            space.await_silence(name)?;
        }
        space.await_rest()?;
        let status = operator.stop()?;
        anyhow::ensure!(status.success(), "it ends with {status}");
        let since = Timestamp::now();
        let operator = space.operator()?;
        std::thread::sleep(Duration::from_secs(5));
        space.await_rest()?;
        let writes = space.writes(since);
        anyhow::ensure!(writes.is_empty(), "{}", sorcha_e2e::space::lines(&writes));
        drop(operator);
        Ok(())
    })
}

#[test]
fn a_new_operator_changes_no_pod_template() -> anyhow::Result<()> {
    on_every_server("a_new_operator_changes_no_pod_template", |space| {
        space.network("a", &json!({ "replicas": 1 }))?;
        let operator = space.operator()?;
        space.await_ready("a")?;
        space.await_rest()?;
        operator.stop()?;

        // Simulate an earlier version, which rendered a different template and configuration from the same
        // manifest.
        let mut set = space.held("statefulsets", "a-peers")?;
        let pinned = set["metadata"]["annotations"]["sorcha.org/rendered"].as_str().unwrap_or_default();
        let mut rendered: Value = serde_json::from_str(pinned)?;
        let older = json!([{ "name": "SORCHA_OLDER", "value": "yes" }]);
        let variables = rendered["template"]["spec"]["containers"][0]["env"].as_array_mut();
        variables
            .context("a pinned container has variables")?
            .extend(older.as_array().cloned().into_iter().flatten());
        let config = rendered["config"].as_str().unwrap_or_default().to_owned();
        rendered["config"] = json!(format!("# An older version wrote this.\n{config}"));
        let at = space.path("statefulsets", "a-peers");
        let manager = "fieldManager=sorcha-operator&force=true";
        set["metadata"]["annotations"]["sorcha.org/rendered"] = json!(rendered.to_string());
        set["spec"]["template"] = rendered["template"].clone();
        for name in ["uid", "resourceVersion", "generation", "creationTimestamp", "managedFields"] {
            set["metadata"].as_object_mut().map(|metadata| metadata.remove(name));
        }
        set.as_object_mut().map(|object| object.remove("status"));
        let form = "application/apply-patch+yaml";
        space.world.rest.send(&http::Method::PATCH, &format!("{at}?{manager}"), form, Some(&set))?.ok()?;
        let map = json!({ "data": { "peer.yaml": rendered["config"] } });
        space.world.rest.merge(&space.path("configmaps", "a-peers"), &map)?.ok()?;
        let before = space.held("statefulsets", "a-peers")?;

        let mut setup = space.setup();
        setup.args = vec!["--peer-image".to_owned(), "sorcha-peer:of-tomorrow".to_owned()];
        let operator = operator_from(&setup)?;
        std::thread::sleep(Duration::from_secs(5));
        space.await_rest()?;
        let after = space.held("statefulsets", "a-peers")?;
        anyhow::ensure!(after["spec"]["template"] == before["spec"]["template"], "{after}");
        anyhow::ensure!(after["metadata"]["generation"] == before["metadata"]["generation"], "{after}");
        let text = space.held("configmaps", "a-peers")?["data"]["peer.yaml"].clone();
        anyhow::ensure!(text == rendered["config"], "{text}");

        // A user's change re-renders everything except the image.
        space.change("a", &json!({ "log": { "level": "debug" } }))?;
        let set = space.await_held("statefulsets", "a-peers", |set| {
            set["metadata"]["generation"] != before["metadata"]["generation"]
        })?;
        let container = &set["spec"]["template"]["spec"]["containers"][0];
        anyhow::ensure!(!container["env"].to_string().contains("SORCHA_OLDER"), "{container}");
        figure(&format!("image after the user's change: {}", container["image"]))?;
        drop(operator);
        Ok(())
    })
}
