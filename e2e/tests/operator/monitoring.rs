//! A real Prometheus, if installed, scrapes the operator and a peer.

use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::json;
use sorcha_e2e::node::address_of;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs::run_with_input;
use sorcha_e2e::prometheus::{self, Prometheus, dashboard, queries};
use sorcha_e2e::{plain, require, wait};

use sorcha_e2e::space::{SOON, on_newest_server};

/// Fails if `promtool check metrics` reports anything.
fn is_clean(whose: &str, metrics: &str) -> anyhow::Result<()> {
    let output = run_with_input(Command::new("promtool").args(["check", "metrics"]), metrics)?;
    let printed = output.text() + &output.err;
    anyhow::ensure!(
        output.code == Some(0) && printed.is_empty(),
        "promtool on the metrics of {whose}: {printed}"
    );
    Ok(())
}

#[test]
fn prometheus_scrapes_operator_and_peer() -> anyhow::Result<()> {
    require!(prometheus::check_installed());
    on_newest_server("prometheus_scrapes_operator_and_peer", |space| {
        space.network("a", &json!({ "replicas": 1 }))?;
        let operator = space.operator()?;
        space.await_ready("a")?;
        let solo = Solo::launch("solo-0")?;
        solo.submit("measured")?.ok()?;

        let prometheus = Prometheus::start(&[("operator", operator.admin()), ("peer", solo.admin())])?;
        prometheus.finds("up{job=\"operator\"}", "1")?;
        prometheus.finds("up{job=\"peer\"}", "1")?;
        prometheus.finds("sorcha_operator_networks", "1")?;
        prometheus.finds("sorcha_operator_leader", "1")?;
        prometheus.finds("sorcha_operator_network_peers_ready{network=\"a\"}", "1")?;
        // The peer is alone in its network, so the transaction stays in its outbox.
        prometheus.finds("sorcha_peer_outbox_transactions", "1")?;

        let (_, metrics) = wait::until("the operator answers", SOON, || operator.ask("/metrics"))?;
        is_clean("the operator", &metrics)?;
        let (_, metrics) = wait::until("the peer answers", SOON, || plain::ask(&solo.admin(), "/metrics"))?;
        is_clean("a peer", &metrics)
    })
}

#[test]
fn the_operators_dashboard_has_data_and_its_alerts_fire() -> anyhow::Result<()> {
    require!(prometheus::check_installed());
    on_newest_server("the_operators_dashboard_has_data_and_its_alerts_fire", |space| {
        // Use Secret delivery: no peer runs in these pods to report its certificate.
        space.network("a", &json!({ "replicas": 1, "tls": { "delivery": "secret" } }))?;
        let operator = space.operator()?;
        space.await_ready("a")?;
        let prometheus = Prometheus::start(&[("operator", operator.admin())])?;
        for (title, query) in queries(&dashboard("operator")?, &[("operator", "operator")]) {
            // The tests of partners have data for that panel.
            if title != "Partners" {
                prometheus.has_data(&query).with_context(|| title)?;
            }
        }
        // A starting network may be degraded for longer than the shortened `for` durations of these alerts.
        wait::until("no alert fires", SOON, || prometheus.firing().ok()?.is_empty().then_some(()))
            .with_context(|| format!("{:?}", prometheus.firing()))?;

        let quota = json!({
            "apiVersion": "v1", "kind": "ResourceQuota", "metadata": { "name": "few" },
            "spec": { "hard": { "pods": "2" } },
        });
        space.world.rest.create(&space.path("resourcequotas", ""), &quota)?.ok()?;
        space.await_held("resourcequotas", "few", |held| held["status"]["hard"]["pods"] == "2")?;
        space.network("b", &json!({ "replicas": 3 }))?;
        for alert in ["SorchaNetworkPeersMissing", "SorchaNetworkDegraded"] {
            prometheus.fires(alert, "network", "b", SOON)?;
        }
        space.world.rest.delete(&space.path("resourcequotas", "few"), &json!({}))?.ok()?;
        operator.stop()?;
        prometheus.fires("SorchaOperatorGone", "job", "operator", Duration::from_secs(60))
    })
}

#[test]
fn peers_that_run_alone_raise_no_alert_until_they_vanish() -> anyhow::Result<()> {
    require!(prometheus::check_installed());
    on_newest_server("peers_that_run_alone_raise_no_alert_until_they_vanish", |space| {
        space.network("a", &json!({ "replicas": 1 }))?;
        let operator = space.operator()?;
        space.await_ready("a")?;
        let pod_uid = || anyhow::Ok(space.held("pods", "a-peers-0")?["metadata"]["uid"].clone());
        let first_uid = pod_uid()?;
        let peer = format!("{}:7452", address_of(&space.name, "a-peers-0"));
        let prometheus = Prometheus::start(&[("operator", operator.admin()), ("peer", peer)])?;
        for replicas in [1, 2, 1] {
            space.change("a", &json!({ "replicas": replicas }))?;
            space.await_ready("a")?;
            prometheus.finds("sorcha_operator_network_peers_ready", &replicas.to_string())?;
            prometheus.finds("sorcha_peer_peers_linked + 1", &replicas.to_string())?;
            prometheus.finds("sorcha:network_available", "1")?;
            // Pending alerts count too. The disk is that of the machine that runs the test.
            let alerts = r#"ALERTS{alertname!~"SorchaPeer(Disk.*|StoreSlow)", code!="DiskNearlyFull"}"#;
            prometheus.awaits(alerts, SOON, <[_]>::is_empty)?;
        }
        anyhow::ensure!(pod_uid()? == first_uid, "scaling has replaced the first pod");

        let quota = json!({
            "apiVersion": "v1", "kind": "ResourceQuota", "metadata": { "name": "none" },
            "spec": { "hard": { "pods": "0" } },
        });
        space.world.rest.create(&space.path("resourcequotas", ""), &quota)?.ok()?;
        space.await_held("resourcequotas", "none", |held| held["status"]["hard"]["pods"] == "0")?;
        space.world.rest.delete(&space.path("pods", "a-peers-0"), &json!({}))?.ok()?;
        // Only the operator's series have a namespace here, so this alert does not rely on the peer's target,
        // which a cluster removes.
        let page = format!(
            r#"ALERTS{{alertname="SorchaNetworkDown", alertstate="firing", severity="critical", namespace="{}"}}"#,
            space.name
        );
        prometheus.finds(&page, "1")?;
        prometheus.finds("sorcha:network_available", "0")
    })
}
