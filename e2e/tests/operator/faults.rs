//! Faults between the operator and the API server: the operator still converges, without raising its request
//! rate.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use jiff::Timestamp;
use serde_json::json;
use sorcha_e2e::figure;
use sorcha_e2e::proxy::{Fault, Meets, Outage, Rule};

use sorcha_e2e::space::{Space, condition_message, on_newest_server, operator_from};

/// Maximum requests in one second during faults. Allows for startup (a list and a watch for each kind, twice)
/// or for creating a network, but not for a hot loop.
const PEAK_MAX: u32 = 100;
/// Maximum mean requests per second during an outage, including those for the Lease.
const OUTAGE_MEAN_MAX: f64 = 10.0;

/// Duration of an outage: `SORCHA_E2E_OUTAGE_SECONDS`, or 20 s. The requirement is five minutes; set the
/// variable to test that.
fn outage() -> Duration {
    let given = std::env::var("SORCHA_E2E_OUTAGE_SECONDS").ok().and_then(|text| text.parse().ok());
    Duration::from_secs(given.unwrap_or(20))
}

fn rule(meets: Meets, percent: u32, fault: Fault) -> Rule {
    Rule { meets, percent, fault }
}

#[test]
fn a_network_comes_up_through_every_fault() -> anyhow::Result<()> {
    on_newest_server("a_network_comes_up_through_every_fault", |space| {
        let (proxy, setup) = space.setup_behind_proxy()?;
        let operator = operator_from(&setup)?;
        let refuse = |code, retry_after| Fault::Refuse { code, retry_after };
        let faults: [(&str, Vec<Rule>); 8] = [
            ("conflict", vec![rule(Meets::Writes, 20, refuse(409, None))]),
            ("throttled", vec![rule(Meets::All, 20, refuse(429, Some(1)))]),
            ("failing", vec![rule(Meets::All, 20, refuse(500, None))]),
            ("unavailable", vec![rule(Meets::All, 20, refuse(503, None))]),
            ("slow", vec![rule(Meets::All, 100, Fault::Delay(Duration::from_millis(300)))]),
            ("cut-watches", vec![rule(Meets::Watches, 100, Fault::Cut(Duration::from_secs(1)))]),
            ("lost-answers", vec![rule(Meets::Writes, 20, Fault::LoseAnswer)]),
            (
                "all-at-once",
                vec![
                    rule(Meets::Writes, 10, refuse(409, None)),
                    rule(Meets::All, 10, refuse(429, Some(1))),
                    rule(Meets::All, 10, refuse(500, None)),
                    rule(Meets::All, 10, Fault::Close),
                    rule(Meets::Writes, 10, Fault::LoseAnswer),
                    rule(Meets::Watches, 50, Fault::Cut(Duration::from_secs(2))),
                ],
            ),
        ];
        let names = faults.iter().map(|(name, _)| *name).collect::<Vec<_>>();
        for (name, rules) in faults {
            proxy.faults(&rules);
            proxy.cut();
            let begin = Instant::now();
            let second = proxy.second();
            space.network(name, &json!({ "replicas": 1 }))?;
            // Wait twice: the operator backs off after each failure, and with a fifth of requests failing, a
            // long run of failures is possible.
            let ready = space.await_ready(name).or_else(|_| space.await_ready(name));
            ready.with_context(|| format!("through {name}\n{}", operator.log_tail()))?;
            let (total, peak) = proxy.counts().since(second);
            figure(&format!(
                "{name}: ready after {:.1} s, {total} requests, {peak} in the busiest second",
                begin.elapsed().as_secs_f32()
            ))?;
            anyhow::ensure!(peak <= PEAK_MAX, "{name}: {peak} requests in one second");
        }
        proxy.faults(&[]);
        for name in names {
            space.await_silence(name)?;
        }
        space.await_rest()?;
        space.stays_quiet(Duration::from_secs(5))?;
        drop(operator);
        Ok(())
    })
}

#[test]
fn an_object_that_is_removed_before_the_answer_to_its_write_is_put_back() -> anyhow::Result<()> {
    on_newest_server("an_object_that_is_removed_before_the_answer", |space| {
        let rest = &space.world.rest;
        let (proxy, setup) = space.setup_behind_proxy()?;
        proxy.faults(&[rule(Meets::Writes, 100, Fault::DelayAnswer(Duration::from_millis(500)))]);
        space.network("a", &json!({ "replicas": 0 }))?;
        let operator = operator_from(&setup)?;
        let path = space.path("serviceaccounts", "a");
        let await_labels =
            || space.await_held("serviceaccounts", "a", |it| it["metadata"]["labels"].is_object());

        await_labels()?;
        rest.merge(&path, &json!({ "metadata": { "labels": null } }))?.ok()?;
        await_labels().context("after the loss of its labels")?;
        rest.delete(&path, &json!({}))?.ok()?;
        await_labels().context("after its deletion")?;
        drop(operator);
        Ok(())
    })
}

#[test]
fn a_network_is_not_ready_while_its_new_template_cannot_be_written() -> anyhow::Result<()> {
    on_newest_server("not_ready_while_a_template_cannot_be_written", |space| {
        let (proxy, setup) = space.setup_behind_proxy()?;
        space.network("a", &json!({ "replicas": 1 }))?;
        let operator = operator_from(&setup)?;
        space.await_ready("a")?;

        let unavailable = Fault::Refuse { code: 503, retry_after: None };
        proxy.faults(&[rule(Meets::WritesTo("statefulsets"), 100, unavailable)]);
        space.change("a", &json!({ "image": "sorcha-peer:2" }))?;
        let held =
            space.await_held("sorchapeernetworks", "a", |held| held["status"]["observedGeneration"] == 2)?;
        anyhow::ensure!(condition_message(&held, "Ready", "False", None).is_some(), "{}", held["status"]);
        drop(operator);
        Ok(())
    })
}

#[test]
fn an_outage_is_made_good_afterwards() -> anyhow::Result<()> {
    on_newest_server("an_outage_is_made_good_afterwards", |space| {
        let (proxy, setup) = space.setup_behind_proxy()?;
        space.network("a", &json!({ "replicas": 1 }))?;
        let mut operator = operator_from(&setup)?;
        space.await_ready("a")?;
        space.await_silence("a")?;
        space.await_rest()?;
        for kind in [Outage::Closed, Outage::Silent] {
            let second = proxy.second();
            proxy.outage(Some(kind));
            meanwhile(space)?;
            std::thread::sleep(outage());
            anyhow::ensure!(operator.ended().is_none(), "it ended: {}", operator.log_tail());
            let (total, peak) = proxy.counts().since(second);
            let mean = f64::from(total) / outage().as_secs_f64();
            figure(&format!(
                "{kind:?} for {:?}: {total} requests, {mean:.1} a second, {peak} in the busiest",
                outage()
            ))?;
            anyhow::ensure!(mean <= OUTAGE_MEAN_MAX, "{mean:.1} requests a second while nothing is answered");
            let ended = Instant::now();
            proxy.outage(None);
            space.await_held("networkpolicies", "a", |_| true).with_context(|| operator.log_tail())?;
            space.await_held("configmaps", "a-trust", |held| {
                held["data"]["ca.crt"].as_str().is_some_and(|text| text.contains("BEGIN"))
            })?;
            figure(&format!("{kind:?}: made good {:.1} s after its end", ended.elapsed().as_secs_f32()))?;
            let since = Timestamp::now();
            space.await_rest()?;
            space.stays_quiet(Duration::from_secs(3))?;
            let requests = space.world.audit.since(&space.user(), since).len();
            figure(&format!("{kind:?}: {requests} requests until it rested"))?;
        }
        drop(operator);
        Ok(())
    })
}

/// Deletes one object and corrupts another while the operator is cut off.
fn meanwhile(space: &Space<'_>) -> anyhow::Result<()> {
    let rest = &space.world.rest;
    rest.delete(&space.path("networkpolicies", "a"), &json!({}))?.ok()?;
    let spoiled = json!({ "data": { "ca.crt": "spoiled" } });
    rest.merge(&space.path("configmaps", "a-trust"), &spoiled)?.ok()?;
    Ok(())
}
