//! With `parkAfter`, a transaction that keeps failing is set aside, but not while everything fails.

use std::collections::BTreeSet;

use anyhow::ensure;
use serde_json::{Value, json};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::worker::Worker;

use crate::consumers::client::{Client, await_while, printed};
use crate::consumers::leases::read_cursor;
use crate::consumers::once::{administer, submit_events};

const ORDERS: u32 = 1_200;
/// Threads that submit them, so that the peer writes them in groups.
const SUBMITTERS: u32 = 12;

/// The parked transactions of the cursor `main`.
pub(crate) fn list_parked(peer: &Solo) -> Vec<Value> {
    let listed = administer(peer, "GET", "/v1/cursors/main/parked", "").map(|answer| answer.json());
    listed.ok().and_then(|listed| listed["parked"].as_array().cloned()).unwrap_or_default()
}

/// The number of different events that the workers have printed with this outcome.
pub(crate) fn count_different(workers: &[Worker], outcome: &str) -> usize {
    printed(workers, outcome).iter().filter_map(|line| line.split(' ').nth(1)).collect::<BTreeSet<_>>().len()
}

pub(crate) fn one_bad_order_is_parked_and_the_others_are_done(client: &Client) -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    let each = ORDERS / SUBMITTERS;
    std::thread::scope(|scope| {
        let spawn = |part: u32| scope.spawn(move || submit_events(peer, part * each..(part + 1) * each));
        let threads: Vec<_> = (0..SUBMITTERS).map(spawn).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("no thread panics"))
    })?;
    let options = json!({"bad": "event-3", "parkAfter": 3, "backoff": 0.05});
    let mut workers = [client.work(&peer.api(), &options)?, client.work(&peer.api(), &options)?];
    await_while(&mut workers, "one is parked, and nothing is left", |_| {
        !list_parked(peer).is_empty() && read_cursor(peer)["behind"] == 0
    })?;
    assert_eq!((printed(&workers, "done").len(), count_different(&workers, "done")), (1_199, 1_199));
    let mut failed = printed(&workers, "failed");
    failed.sort();
    assert_eq!(failed, ["failed event-3 1", "failed event-3 2", "failed event-3 3"]);
    let parked = list_parked(peer);
    ensure!(parked.len() == 1 && parked[0]["reason"] == "no such customer", "{parked:?}");
    Ok(())
}

pub(crate) fn nothing_is_parked_in_an_outage(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let outage = peer.path().join("outage");
    submit_events(&peer, 0..10)?;
    std::fs::write(&outage, "")?;
    let mut workers =
        [client.work(&peer.api(), &json!({"outage": outage, "parkAfter": 2, "backoff": 0.02}))?];
    await_while(&mut workers, "an event has had more attempts than parkAfter", |workers| {
        !list_parked(&peer).is_empty() || printed(workers, "failed").iter().any(|line| line.ends_with(" 4"))
    })?;
    std::fs::remove_file(outage)?;
    await_while(&mut workers, "all are done", |workers| {
        !list_parked(&peer).is_empty() || count_different(workers, "done") == 10
    })?;
    assert_eq!(list_parked(&peer), [Value::Null; 0]);
    Ok(())
}
