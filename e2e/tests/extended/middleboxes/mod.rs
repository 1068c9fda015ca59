//! Peers behind corporate network equipment: real proxies with typical configurations, and simulated
//! middleboxes.

mod gateway;
mod http_proxy;
mod proxies;
mod rude;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::ports::free_ports;
use sorcha_e2e::wait;
use sorcha_stopwatch::Stopwatch;

/// Timeout for a link to settle on a working transport.
const SETTLES: Duration = Duration::from_secs(60);

/// The peer's only link, if it has one.
fn link(peer: &Solo) -> Option<Value> {
    let peers = peer.cli(&["peers", "-o", "json"]).ok()?.json().ok()?;
    let linked = |peer: &&Value| peer["transport"].as_str().is_some_and(|rung| !rung.is_empty());
    peers["peers"].as_array()?.iter().find(linked).cloned()
}

/// Prepares alice and bob. Alice can reach bob only through the returned port, and bob cannot dial alice.
fn apart() -> anyhow::Result<(Solo, Solo, u16)> {
    let bob = Solo::prepare("bob")?;
    let alice = bob.beside("alice")?;
    let [port, ..] = free_ports()?;
    alice.configure(&format!(
        "bootstrap: {{addresses: ['127.0.0.1:{port}']}}\nadvertise: ['127.0.0.1:1']\n"
    ))?;
    bob.configure(&format!("advertise: ['127.0.0.1:{port}']\n"))?;
    Ok((alice, bob, port))
}

/// Waits until the peer's link uses this transport, and returns how long that took.
fn await_rung_within(peer: &Solo, rung: &str, limit: Duration) -> anyhow::Result<Duration> {
    let began = Instant::now();
    wait::until(&format!("a link on the rung '{rung}'"), limit, || {
        link(peer).filter(|link| link["transport"] == rung)
    })
    .with_context(|| peer.log())?;
    Ok(began.elapsed())
}

fn await_rung(peer: &Solo, rung: &str) -> anyhow::Result<Duration> {
    await_rung_within(peer, rung, SETTLES)
}

/// Like `await_rung`, but fails if the link takes 10 s or more to settle.
fn settle(peer: &Solo, rung: &str) -> anyhow::Result<Duration> {
    let began = Stopwatch::start();
    let settled = await_rung(peer, rung)?;
    ensure!(began.elapsed_without_load() < Duration::from_secs(10), "it took {settled:?}");
    Ok(settled)
}

/// Checks that the link `before` has stayed up without reconnecting.
fn still_stands(peer: &Solo, before: &Value) -> anyhow::Result<Value> {
    let now = link(peer).context("a link")?;
    ensure!(now["linkedSinceUnixMs"] == before["linkedSinceUnixMs"], "it is another: {before} {now}");
    Ok(now)
}

/// Each peer submits `count` transactions. Waits until both hold them all, in addition to the `before`
/// earlier ones.
fn exchange(alice: &Solo, bob: &Solo, before: u64, count: u64) -> anyhow::Result<()> {
    for number in 0..count {
        for peer in [alice, bob] {
            peer.submit(&format!("{number}"))?.ok()?;
        }
    }
    for peer in [alice, bob] {
        wait::until("all transactions are there", SETTLES, || {
            let status = peer.cli(&["status", "-o", "json"]).ok()?.json().ok()?;
            (status["transactions"] == before + 2 * count).then_some(())
        })
        .with_context(|| peer.log())?;
    }
    Ok(())
}

/// Checks that the peer holds exactly `count` transactions and delivers each to a subscriber once.
fn each_once(peer: &Solo, count: u64) -> anyhow::Result<()> {
    let count_text = count.to_string();
    let tail = ["tail", "--from", "earliest", "--count", &count_text, "-o", "json", "--timeout", "30s"];
    let output = peer.cli(&tail)?.ok()?;
    let text = String::from_utf8(output.out)?;
    let lines = text.lines().map(serde_json::from_str::<Value>).collect::<Result<Vec<_>, _>>()?;
    let distinct: BTreeSet<&str> = lines.iter().filter_map(|line| line["id"].as_str()).collect();
    ensure!(distinct.len() as u64 == count, "{count} were submitted, {} came: {text}", distinct.len());
    let status = peer.cli(&["status", "-o", "json"])?.json()?;
    ensure!(status["transactions"] == count, "{status}");
    Ok(())
}
