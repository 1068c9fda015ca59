//! A real Prometheus scrapes real peers. Every panel has data, no alert fires on a healthy network, and
//! faults that can be caused within a minute fire their alerts.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, Resource, Rlimit, Signal, prlimit};
use sorcha_e2e::network::Network;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::ports::free_ports;
use sorcha_e2e::process::kill;
use sorcha_e2e::prometheus::{self, Prometheus, dashboard, queries};
use sorcha_e2e::{plain, programs, require, skip, wait};

/// Timeout for an alert to fire on a busy machine, with its `for` duration shortened to seconds.
const FIRES: Duration = Duration::from_secs(90);

/// Alerts that may rightly fire: a build machine's disk may be slow, nearly full, or filling up with other
/// processes' files.
const TRUE_OF_THIS_MACHINE: [&str; 3] =
    ["SorchaPeerStoreSlow", "SorchaPeerDiskNearlyFull", "SorchaPeerDiskFillsUp"];

#[test]
fn a_healthy_network_fills_the_dashboards_and_fires_no_alert() -> anyhow::Result<()> {
    require!(prometheus::check_installed());
    let network = Network::start("ledger", 3)?;
    network.await_linked(3)?;
    let peers = network.endpoints()?;
    let targets: Vec<(&str, String)> = peers.iter().map(|peer| ("peers", peer.admin.clone())).collect();
    let prometheus = Prometheus::start(&targets)?;
    prometheus.finds("count(sorcha_peer_info{network=\"ledger\"})", "3")?;
    for round in 0..3 {
        for peer in &peers {
            network.submit(&peer.name, &format!("{round} from {}", peer.name))?;
        }
    }
    let chosen = [("namespace", ".*"), ("network", "ledger"), ("peer", peers[0].name.as_str())];
    for name in ["network", "peer"] {
        for (title, query) in queries(&dashboard(name)?, &chosen) {
            prometheus.has_data(&query).with_context(|| format!("{name}: {title}"))?;
        }
    }
    // An alert needs some seconds of samples before it can fire.
    prometheus.has_data("min(count_over_time(up[5m])) >= 10")?;
    let firing = prometheus.firing()?;
    let wrong: Vec<&String> =
        firing.iter().filter(|it| !TRUE_OF_THIS_MACHINE.contains(&it.as_str())).collect();
    ensure!(wrong.is_empty(), "{wrong:?} fire though nothing is wrong");

    // A stopped process does not answer scrapes.
    let stopped = &peers[2];
    kill(stopped.pid, Signal::STOP);
    let fired = prometheus.fires("SorchaPeerDown", "instance", &stopped.admin, FIRES);
    kill(stopped.pid, Signal::CONT);
    fired
}

#[test]
fn an_application_fills_its_dashboard_and_a_parked_transaction_is_reported() -> anyhow::Result<()> {
    require!(prometheus::check_installed());
    let mut solo = Solo::prepare("office")?;
    let [port, ..] = free_ports()?;
    let directory = solo.path().join("applications");
    let secrets = solo.path().join("applications-secrets");
    let serving = format!("office=127.0.0.1:{port}");
    programs::peer(&[
        "application",
        "init",
        &directory.to_string_lossy(),
        "--serving-peer",
        &serving,
        "--read=*",
        "--write=*",
    ])?
    .ok()?;
    solo.set_environment(vec![
        ("SORCHA_LISTEN_APPLICATIONS".into(), format!("127.0.0.1:{port}")),
        ("SORCHA_LISTEN_APPLICATIONS_DIRECTORY".into(), directory.to_string_lossy().into_owned()),
    ]);
    let _running = solo.start()?;
    let prometheus = Prometheus::start(&[("peers", solo.admin())])?;
    let token = std::fs::read_to_string(secrets.join("app.token"))?;
    let post = |path: &str, body: &str| {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--fail-with-body", "--noproxy", "*", "--data-binary", body]);
        curl.args(["--oauth2-bearer", token.trim(), "--cacert"]).arg(secrets.join("ca.crt"));
        programs::run(curl.arg(format!("https://127.0.0.1:{port}/v1/{path}")))?.ok()?.json()
    };

    // The first order fails, and the others do not: a peer parks nothing while everything fails.
    let bad = post("transactions?register=orders", "bad")?["id"].take();
    let mut done = String::new();
    wait::until("the order is parked", FIRES, || {
        post("transactions?register=orders", "good").ok()?;
        let take = format!("cursors/billing/take?from=earliest&max=1&parkAfter=1&backoff=10ms{done}");
        let taken = post(&take, "").ok()?;
        let has_failed = usize::from(taken["events"][0]["id"] == bad);
        let batch = taken["batch"].as_str().filter(|batch| !batch.is_empty());
        let report = |batch| format!("&done={batch}&processed={}&failed={has_failed}", 1 - has_failed);
        done = batch.map_or_default(report);
        let parked = prometheus.query("sorcha_peer_cursor_parked_transactions == 1").ok()?;
        (!parked.is_empty()).then_some(())
    })?;
    prometheus.fires("SorchaTransactionsParked", "cursor", "app/billing", FIRES)?;
    for (title, query) in queries(&dashboard("applications")?, &[("namespace", ".*"), ("network", "solo")]) {
        prometheus.has_data(&query).context(title)?;
    }
    ensure!(!prometheus.firing()?.iter().any(|alert| alert == "SorchaApplicationCertificateEnds"));
    Ok(())
}

#[test]
fn faults_of_peers_are_reported() -> anyhow::Result<()> {
    require!(prometheus::check_installed());
    let [closed_port, ..] = free_ports()?;
    let lonely = Solo::prepare("lonely")?;
    lonely.configure(&format!("bootstrap: {{addresses: ['127.0.0.1:{closed_port}']}}\n"))?;
    let full = lonely.beside("full")?;
    let stranger = lonely.beside("stranger")?;
    let targets = [&lonely, &full, &stranger].map(|solo| ("peers", solo.admin()));
    let prometheus = Prometheus::start(&targets)?;

    for _ in 0..4 {
        let running = lonely.start()?;
        let incarnation =
            plain::metric(&lonely.admin(), "sorcha_peer_incarnation").context("it was started")?;
        let seen = format!("sorcha_peer_incarnation{{instance=\"{}\"}} == {incarnation}", lonely.admin());
        prometheus.has_data(&seen)?;
        running.stop()?;
    }
    let running = lonely.start()?;
    prometheus.fires("SorchaPeerRestarts", "name", "lonely", FIRES)?;
    prometheus.fires("SorchaPeerNoLinks", "name", "lonely", FIRES)?;

    let open = plain::metric(&lonely.admin(), "process_open_fds").context("it tells")?;
    let few = Rlimit { current: Some(open + 2), maximum: Some(open + 2) };
    prlimit(Pid::from_raw(running.pid()), Resource::Nofile, few)?;
    prometheus.fires("SorchaPeerFilesNearlyOut", "name", "lonely", FIRES)?;

    std::fs::create_dir(full.state())?;
    let mounted =
        Command::new("mount").args(["-t", "tmpfs", "-o", "size=16m", "tmpfs"]).arg(full.state()).status();
    if !mounted.is_ok_and(|status| status.success()) {
        skip!("the rest needs a full disk: mounting a tmpfs needs root");
    }
    let result = stranger.start().and_then(|_runs| full_disk(&full, &prometheus));
    Command::new("umount").arg("-l").arg(full.state()).status()?;
    result
}

/// Starts a peer that is isolated from another running peer of its network, then fills its disk. Checks the
/// alerts for both.
fn full_disk(full: &Solo, prometheus: &Prometheus) -> anyhow::Result<()> {
    let _running = full.start()?;
    prometheus.fires("SorchaNetworkPartitionSuspected", "network", "solo", FIRES)?;
    let ballast = full.state().join("ballast");
    drop(Command::new("dd").args(["if=/dev/zero", "bs=64k", &format!("of={}", ballast.display())]).output()?);
    prometheus.fires("SorchaPeerDiskNearlyFull", "name", "full", FIRES)?;
    let body = "x".repeat(100_000);
    wait::until("a refusal", Duration::from_secs(20), || {
        full.submit(&body).ok().filter(|output| output.code != Some(0)).map(drop)
    })?;
    for alert in ["SorchaPeerStoreRefuses", "SorchaPeerRefusesSubmissions"] {
        let again = wait::until("it refuses and that is reported", FIRES, || {
            drop(full.submit(&body));
            prometheus.fires(alert, "name", "full", Duration::from_secs(1)).ok()
        });
        again.with_context(|| alert)?;
    }
    Ok(())
}
