//! A worker is told of the transactions that retention has removed before they were read.

use anyhow::ensure;
use rustix::process::Signal;
use serde_json::json;
use sorcha_e2e::client::await_empty_outbox;
use sorcha_e2e::clock::Clock;
use sorcha_e2e::peers::{await_linked, certify};
use sorcha_e2e::wait;

use crate::consumers::STEP_MAX;
use crate::consumers::client::{Client, await_line, printed};
use crate::consumers::handlers::handle_until;
use crate::consumers::once::{administer, submit_events};
use crate::consumers::pool::Pool;
use crate::consumers::workers::read_only_cursor;

/// Three peers that keep one MiB each, and run by this clock.
fn prepare_small_pool(clock: &Clock) -> anyhow::Result<Pool> {
    let mut pool = Pool::prepare(3)?;
    pool.peers = pool.peers.into_iter().map(|peer| peer.with_clock(clock)).collect();
    for peer in &mut pool.peers {
        peer.set_environment(vec![("SORCHA_RETENTION_BYTES".to_owned(), "1Mi".to_owned())]);
    }
    certify(clock, &Vec::from_iter(&pool.peers))?;
    Ok(pool)
}

pub(crate) fn a_gap_survives_a_new_disk_of_the_serving_peer(client: &Client) -> anyhow::Result<()> {
    let clock = Clock::new()?;
    // Retention removes nothing that is younger than a minute, so the test begins in the past.
    clock.set(-3_600)?;
    let pool = prepare_small_pool(&clock)?;
    let running = pool.start()?;
    submit_events(&pool.peers[0], 0..1)?;
    handle_until(&pool.connect(client, 0), "env", "main", json!({}), "done event-0")?;
    let server = pool.find_server()?;
    let publisher = &pool.peers[(server + 1) % 3];

    submit_events(publisher, 1..21)?;
    for _ in 0..15 {
        administer(
            publisher,
            "POST",
            "/v1/transactions?register=films&ack=2&wait=60000",
            &"x".repeat(100_000),
        )?;
    }
    await_empty_outbox(publisher)?;
    clock.set(0)?;
    wait::until("all peers show the gap", STEP_MAX, || {
        pool.peers.iter().all(|peer| read_only_cursor(peer)["gap"] == true).then_some(())
    })?;

    running[server].signal(Signal::KILL);
    running[server].await_end()?;
    std::fs::remove_dir_all(pool.peers[server].state())?;
    let _restarted = pool.peers[server].start()?;
    await_linked(&pool.peers)?;
    submit_events(publisher, 21..22)?;
    // Once the peer with the new disk has got the cursor back, the worker asks it first.
    pool.find_server()?;
    let mut worker = pool.connect(client, server).handle("env", &json!({}))?;
    await_line(&mut worker, "done event-21")?;
    await_line(&mut worker, "gap ")?;
    let done = printed(&[worker], "done");
    ensure!(done.iter().all(|line| line.starts_with("done event-21 ")), "{done:?}");
    Ok(())
}
