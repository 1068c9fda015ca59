//! While a transfer makes progress, nothing times out and nothing is sent twice.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use sorcha_e2e::lab::Host;
use sorcha_e2e::{lab_or_skip, wait};
use sorcha_stopwatch::Stopwatch;

use crate::consumers::STEP_MAX;
use crate::consumers::client::{Client, await_while, printed};
use crate::consumers::once::administer;
use crate::consumers::pool::Pool;
use crate::consumers::submitting::submit_body;
use crate::consumers::workers::read_only_cursor;

/// Runs a case with one peer on a host of its own, whose loopback is the line.
fn run_on_host(case: impl FnOnce(&Host, &Pool) -> anyhow::Result<()> + Send) -> anyhow::Result<()> {
    let lab = lab_or_skip!("tc");
    let host = lab.public.host()?;
    host.script(
        "ip link set lo mtu 1500 gso_max_segs 1; echo 4096 1000000 4000000 >/proc/sys/net/ipv4/tcp_wmem",
    )?;
    // BBR loses a sixth of all packets in this small buffer, so that a second connection can take any time to
    // open.
    host.script("echo reno >/proc/sys/net/ipv4/tcp_congestion_control")?;
    host.enter(|| {
        let pool = Pool::prepare(1)?;
        let _running = pool.start()?;
        case(&host, &pool)
    })?
}

fn throttle(host: &Host, kbit: u32) -> anyhow::Result<()> {
    host.script(&format!("tc qdisc add dev lo root tbf rate {kbit}kbit burst 8k latency 500ms"))
}

/// The bytes that the loopback of this thread's host has carried.
fn count_bytes() -> anyhow::Result<usize> {
    let table = std::fs::read_to_string("/proc/thread-self/net/dev")?;
    let bytes = table.split_once("lo:").and_then(|(_, row)| row.split_whitespace().next());
    Ok(bytes.context("the host has no loopback")?.parse()?)
}

pub(crate) fn a_slow_upload_that_waits_for_holders_is_sent_once(client: &Client) -> anyhow::Result<()> {
    run_on_host(|host, pool| {
        throttle(host, 256)?;
        let body = vec![b'x'; 250_000];
        let before = count_bytes()?;
        let options = json!({"register": "events", "ack": 1, "wait": 2.5, "patience": 20});
        let result = submit_body(&pool.connect(client, 0), "env", &options, &body)?;
        let carried = count_bytes()? - before;
        ensure!(result["error"] == "Pending" && carried < body.len() * 3 / 2, "{carried} bytes: {result}");
        Ok(())
    })
}

pub(crate) fn a_peer_that_dies_during_a_slow_upload_is_noticed(client: &Client) -> anyhow::Result<()> {
    run_on_host(|host, pool| {
        throttle(host, 256)?;
        let file = pool.peers[0].path().join("film");
        std::fs::write(&file, vec![b'x'; 2_000_000])?;
        let before = count_bytes()?;
        let options = json!({"register": "events", "patience": 10}).to_string();
        let worker =
            pool.connect(client, 0).start(["submit", "env", &options, &file.display().to_string()])?;
        wait::until("the upload runs", STEP_MAX, || {
            count_bytes().ok().filter(|bytes| *bytes > before + 80_000)
        })?;
        host.fall_silent()?;
        let stopwatch = Stopwatch::start();
        assert_eq!(worker.finish(STEP_MAX)?.ok()?.json()?["error"], "Unavailable");
        ensure!(stopwatch.elapsed_without_load() < Duration::from_secs(15), "{:?}", stopwatch.elapsed());
        Ok(())
    })
}

/// Lets a worker take these transactions as one batch, and watches its lease of 12 s during the download.
fn download_batch(client: &Client, count: usize, body_bytes: usize) -> anyhow::Result<()> {
    run_on_host(|host, pool| {
        let peer = &pool.peers[0];
        for _ in 0..count {
            administer(peer, "POST", "/v1/transactions?register=events", &"x".repeat(body_bytes))?;
        }
        throttle(host, 256)?;
        // The first batch of a worker has one transaction for each slot.
        let options = json!({"lease": 12, "concurrency": count});
        let mut workers = [pool.connect(client, 0).handle("env", &options)?];
        await_while(&mut workers, "the whole batch is leased", |_| {
            read_only_cursor(peer)["leases"][0]["events"] == count
        })?;
        let mut has_expired = false;
        await_while(&mut workers, "the batch has arrived", |workers| {
            let is_free = read_only_cursor(peer)["leases"][0].is_null();
            let has_arrived = !printed(workers, "done").is_empty();
            has_expired = is_free && !has_arrived;
            is_free || has_arrived
        })?;
        ensure!(!has_expired, "the lease has expired during the download: {}", workers[0].errors());
        await_while(&mut workers, "the batch is acknowledged", |_| read_only_cursor(peer)["behind"] == 0)?;
        ensure!(!workers[0].errors().contains("is lost"), "{}", workers[0].errors());
        assert_eq!(printed(&workers, "done").len(), count);
        Ok(())
    })
}

pub(crate) fn a_batch_whose_download_outlasts_its_lease_comes_once(client: &Client) -> anyhow::Result<()> {
    // 26 s of this line.
    download_batch(client, 13, 45_000)
}

pub(crate) fn a_large_body_whose_download_outlasts_its_lease_comes_once(
    client: &Client,
) -> anyhow::Result<()> {
    // 20 s of this line.
    download_batch(client, 1, 600_000)
}

#[test]
fn commands_transfer_a_body_for_longer_than_their_timeout() -> anyhow::Result<()> {
    run_on_host(|host, pool| {
        let peer = &pool.peers[0];
        let file = peer.path().join("film").display().to_string();
        std::fs::write(&file, vec![b'x'; 250_000])?;
        throttle(host, 256)?;
        let id = peer.cli(&["--timeout", "5s", "submit", "--ack", "local", &file])?.ok()?.text();
        assert_eq!(peer.cli(&["--timeout", "5s", "get", id.trim()])?.ok()?.text().len(), 250_000);
        Ok(())
    })
}
