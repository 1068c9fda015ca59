//! `links.uploadMax` and `links.downloadMax` throttle large bodies without breaking the link.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::await_count;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::{figure, peers};
use sorcha_stopwatch::Stopwatch;

const LIMIT: usize = 256 * 1024;
/// Takes four seconds at the limit.
const BYTES: usize = 4 * LIMIT;

fn body() -> Vec<u8> {
    let mut state = 1_u64;
    let next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 56) as u8
    };
    std::iter::repeat_with(next).take(BYTES).collect()
}

/// How long a body takes to reach the other peer. `limits` is the extra configuration of the sender and of
/// the receiver.
fn transfer(limits: [&str; 2]) -> anyhow::Result<Duration> {
    let alice = Solo::prepare("alice")?;
    let bob = alice.beside("bob")?;
    alice.configure(limits[0])?;
    bob.configure(&format!("bootstrap: {{addresses: ['{}']}}\n{}", alice.peer_address(), limits[1]))?;
    let _running = peers::start_linked([&alice, &bob])?;
    let file = alice.path().join("body");
    std::fs::write(&file, body())?;
    let began = Stopwatch::start();
    alice.cli(&["submit", &file.display().to_string()])?.ok()?;
    await_count(&bob, 1)?;
    let took = began.elapsed();
    let is_in_range =
        took >= Duration::from_secs(3) && began.elapsed_without_load() < Duration::from_secs(12);
    ensure!(is_in_range, "1 MiB at 256 KiB/s took {took:?}");
    let dropped = alice.log().contains("link ended") || bob.log().contains("link ended");
    ensure!(!dropped, "the link broke: {}", alice.log());
    Ok(took)
}

#[test]
fn a_peer_keeps_to_its_limits() -> anyhow::Result<()> {
    let limit = |direction: &str| format!("links: {{{direction}Max: 256Ki}}\n");
    let upload = transfer([&limit("upload"), ""]).context("upload")?;
    let download = transfer(["", &limit("download")]).context("download")?;
    figure(&format!("1 MiB at 256 KiB/s: {upload:.1?} for a sender, {download:.1?} for a reader"))
}
