//! Load, a rollout and the replacement of the certificate authority are no problems.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::client::{SOON, items};
use sorcha_e2e::network::{Network, manifest};
use sorcha_e2e::{load, plain, wait};

const PEERS: u32 = 3;
/// Between two submissions to one peer. The mishaps need the rest of the processor.
const SUBMIT_INTERVAL: Duration = Duration::from_millis(50);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A problem that a change has caused may appear only after a minute.
const WATCH_AFTERWARDS: Duration = Duration::from_secs(65);
const STAGE_TIMEOUT: Duration = Duration::from_secs(240);

/// Returns the number of accepted transactions. The peer refuses some while it restarts.
fn submit_until(stop: &AtomicBool, api: &str) -> u64 {
    let mut accepted = 0;
    while !stop.load(Ordering::Relaxed) {
        accepted += u64::from(load::submit(api, None, &[7; 1024]).is_ok_and(|answer| answer.code == 201));
        std::thread::sleep(SUBMIT_INTERVAL);
    }
    accepted
}

/// Fails if a peer or the network's dashboard lists a problem. Returns whether all of them have answered that
/// the network works.
fn check_lists(network: &Network, dashboard: &str) -> anyhow::Result<bool> {
    let peers = network.endpoints()?;
    let of_peers = peers.iter().map(|peer| (peer.api.as_str(), "/v1/problems?all=true"));
    let mut is_working = true;
    for (address, path) in of_peers.chain([(dashboard, "/v1/networks/local/calm")]) {
        let (_, body) = plain::ask(address, path).unwrap_or_default();
        let list: Value = serde_json::from_str(&body).unwrap_or_default();
        ensure!(items(&list["problems"]).is_empty(), "{address}{path} lists {}", list["problems"]);
        is_working &= list["health"] == "working" && items(&list["unknownPeers"]).is_empty();
    }
    Ok(is_working)
}

fn roll_out_and_rotate(network: &Network, dashboard: &str) -> anyhow::Result<()> {
    let watch_until = |stage: &str, is_done: &dyn Fn() -> bool| {
        let watched = wait::until(stage, STAGE_TIMEOUT, || {
            std::thread::sleep(POLL_INTERVAL);
            let was_done = is_done();
            check_lists(network, dashboard)
                .map(|is_working| (is_working && was_done).then_some(()))
                .transpose()
        });
        watched?.with_context(|| format!("before {stage}"))
    };
    watch_until("all peers report", &|| true)?;

    let changed = manifest("calm", PEERS) + "  discovery: {heartbeatInterval: 6s}\n";
    std::fs::write(network.manifest_file(), &changed)?;
    watch_until("each peer has restarted", &|| network.events("started").len() == 2 * PEERS as usize)?;

    let annotation = "metadata:\n  annotations: {sorcha.org/rotate-authority: first}\n";
    std::fs::write(network.manifest_file(), changed.replace("metadata:\n", annotation))?;
    watch_until("the old root is retired", &|| {
        network.events("authority").iter().any(|it| it["step"] == "retired")
    })?;

    let retired = Instant::now();
    watch_until("a minute has passed", &|| retired.elapsed() >= WATCH_AFTERWARDS)
}

#[test]
fn a_network_under_load_shows_no_problem_through_a_rollout_and_a_ca_rotation() -> anyhow::Result<()> {
    let mut network = Network::start("calm", PEERS)?;
    let dashboard = network.dashboard()?;
    let peers = network.endpoints()?;
    let stop = &AtomicBool::new(false);
    let accepted = std::thread::scope(|scope| {
        let clients: Vec<_> =
            peers.iter().map(|peer| scope.spawn(move || submit_until(stop, &peer.api))).collect();
        let result = roll_out_and_rotate(&network, &dashboard);
        stop.store(true, Ordering::Relaxed);
        result
            .map(|()| clients.into_iter().map(|client| client.join().expect("no client panics")).sum::<u64>())
    })
    .with_context(|| network.supervisor_stderr())?;
    ensure!(accepted >= 300, "{accepted} transactions are no load");
    network.await_equal(accepted, SOON)?;

    // The events and the logs also have a problem that came and went between two requests.
    ensure!(network.events("problems").is_empty(), "{:?}", network.events("problems"));
    for peer in &peers {
        let log = std::fs::read_to_string(peer.directory.join("peer.log"))?;
        ensure!(!log.contains("a problem has appeared"), "{}: {log}", peer.name);
    }
    Ok(())
}
