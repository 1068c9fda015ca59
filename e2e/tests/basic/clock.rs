//! A peer with a wrong clock reports it, and accepts the transactions that it held back once the clock is
//! corrected. The transactions of a peer whose clock is ahead reach the others.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::{await_answer, await_count, try_submit};
use sorcha_e2e::clock::Clock;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{certify, configure, network, start_linked};
use sorcha_e2e::{plain, wait};

/// Several heartbeat intervals, with a margin for a busy machine.
const SOON: Duration = Duration::from_secs(30);

fn offset_seconds(peer: &Solo) -> Option<f64> {
    let (_, text) = plain::ask(&peer.admin(), "/metrics")?;
    let value = text.lines().find_map(|line| line.strip_prefix("sorcha_peer_clock_offset_seconds "))?;
    value.parse().ok()
}

#[test]
fn a_peer_reports_its_wrong_clock_until_it_is_set() -> anyhow::Result<()> {
    let clock = Clock::new()?;
    let first = Solo::prepare("first")?;
    let second = first.beside("second")?;
    let late = first.beside("late")?.with_clock(&clock);
    let settings = format!(
        "discovery: {{heartbeatInterval: 1s}}\nbootstrap: {{addresses: ['{}']}}\n",
        first.peer_address()
    );
    for peer in [&first, &second, &late] {
        peer.configure(&settings)?;
    }
    // Backdate the certificates: to a clock that is behind, new ones would not be valid yet.
    clock.set(-24 * 3600)?;
    certify(&clock, &[&first, &second, &late])?;
    clock.set(-600)?;
    let _running = [first.start()?, second.start()?, late.start()?];
    wait::until("all are linked", SOON, || {
        let all = [&first, &second, &late].map(|peer| peer.status().ok().map(|it| it["peersLinked"] == 2));
        (all == [Some(true); 3]).then_some(())
    })
    .with_context(|| late.log())?;
    let id = first.submit("an order")?.ok()?.json()?["id"].as_str().context("an id")?.to_owned();

    let message = "this clock is 10 minutes behind that of 2 peers: set it by NTP";
    let found = wait::for_answer(
        "its status",
        SOON,
        || late.status(),
        |it| {
            it["clockFault"] == message
                && it["heldBack"] == 1
                && it["state"] == "online"
                && it["caughtUp"] == true
        },
    )?;
    ensure!(found["clockPeers"] == 2 && found["transactions"] == 0, "{found}");
    let text = late.cli(&["status"])?.ok()?.text();
    ensure!(text.contains(message) && text.contains("held back     1 transaction,"), "{text}");
    ensure!(offset_seconds(&late).is_some_and(|seconds| (seconds + 600.0).abs() < 5.0));
    for right in [&first, &second] {
        let found = wait::for_answer("its status", SOON, || right.status(), |it| it["clockPeers"] == 2)?;
        ensure!(found["clockFault"] == "", "{found}");
        let peers = right.cli(&["peers"])?.ok()?.text();
        ensure!(peers.matches("its clock is 10 minutes behind this peer's").count() == 1, "{peers}");
    }

    clock.set(0)?;
    wait::until("it has what it held back", SOON, || {
        late.cli(&["get", &id]).ok().filter(|output| output.code == Some(0)).map(drop)
    })?;
    // The next Pong from each peer shows that the clocks agree.
    wait::until("its status is in order again", SOON, || {
        late.status().ok().filter(|it| it["clockFault"] == "" && it["heldBack"] == 0)
    })?;
    wait::until("its metric shows no offset", SOON, || {
        offset_seconds(&late).filter(|seconds| seconds.abs() < 5.0)
    })?;
    let again = "this clock agrees with those of other peers again";
    wait::until("its log says so", SOON, || late.log().contains(again).then_some(()))?;
    ensure!(late.log().matches(message).count() == 1, "{}", late.log());
    Ok(())
}

#[test]
fn the_sales_of_a_till_whose_clock_is_ahead_reach_the_office() -> anyhow::Result<()> {
    let clock = Clock::new()?;
    clock.set(9 * 3600)?;
    let [office, till] = network(["office", "till"])?;
    let till = till.with_clock(&clock);
    configure(&[&office, &till], "discovery: {heartbeatInterval: 1s}\n")?;
    let _running = start_linked([&office, &till])?;

    await_answer(&till, "/v1/status", |status| status["clockPeers"] == 1)?;
    // The clock is ahead from the start, jumps further ahead, and is corrected.
    for hours in [9, 30, 0] {
        clock.set(hours * 3600)?;
        let receipt = try_submit(&till, "sales&ack=1", b"a sale")?.json();
        ensure!(receipt["holders"] == 1 && receipt["warning"] == "", "{hours} h: {receipt}");
    }
    await_count(&office, 3)
}
