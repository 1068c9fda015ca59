//! Named workers keep what they are running when their peer stops.

use anyhow::{Context as _, ensure};
use http::Method;
use serde_json::json;
use sorcha_e2e::client::text;

use crate::failover::caller::{Api, Caller};
use crate::failover::group::ids;

#[test]
fn the_next_peer_gives_no_other_worker_what_a_worker_is_running() -> anyhow::Result<()> {
    let mut caller = Caller::start(Api::Port)?;
    let orders = caller.publish(&["orders"; 2])?;
    let running = caller.take_exactly(1, "worker=slow")?;
    ensure!(ids(&running) == orders[..1]);
    caller.stop_peer(caller.peer)?;

    let early = caller.post("take?worker=idle")?;
    ensure!(early["batch"] == "", "the next peer waits for the slow worker: {early}");
    let refused = caller.post("take?worker=slow&held=1")?;
    ensure!(refused["resume"] == true, "{refused}");
    let body = json!({ "batches": [{ "batch": running["batch"], "ids": [orders[0]] }] });
    let path = "/v1/cursors/c/resume?worker=slow&lease=10m";
    let resumed =
        caller.group.client(caller.peer)?.send(&Method::POST, path, "application/json", Some(&body))?;
    ensure!(resumed.body["lost"] == json!([]), "{resumed:?}");

    caller.expect("worker=idle", &orders[1..]).context("only the second order is free")?;
    let extension = caller.post(&format!("extend?batch={}", text(&running["batch"])))?;
    ensure!(extension["extended"] == true, "{extension}");
    caller.finish(&running, "worker=slow")?;
    caller.post("release")?;
    caller.expect("worker=idle", &[]).map(drop)
}
