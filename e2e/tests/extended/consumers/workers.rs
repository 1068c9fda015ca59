//! The workers of a cursor share the work, what a live worker is running is not started again, and one bad
//! transaction harms no other.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::ensure;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use rustix::process::Signal;
use serde_json::{Value, json};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::process::Process;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{figure, process};
use sorcha_stopwatch::Stopwatch;
use tempfile::NamedTempFile;

use crate::consumers::client::{Client, await_line, await_while, printed};
use crate::consumers::leases::read_cursor;
use crate::consumers::once::administer;
use crate::consumers::parking::{count_different, list_parked};
use crate::consumers::pool::Pool;

/// Submits events with one request, so that they arrive together. Returns the peer's result for each.
fn submit_together(peer: &Solo, count: u32) -> anyhow::Result<Value> {
    let submissions: Vec<Value> = (0..count)
        .map(
            |number| json!({"register": "events", "body": BASE64_STANDARD.encode(format!("event-{number}"))}),
        )
        .collect();
    let body = json!({"submissions": submissions}).to_string();
    Ok(administer(peer, "POST", "/v1/submissions", &body)?.json()["results"].clone())
}

/// The state of the peer's only cursor; null while there is none.
pub(crate) fn read_only_cursor(peer: &Solo) -> Value {
    let listed = administer(peer, "GET", "/v1/cursors", "");
    listed.map_or_default(|answer| answer.json()["cursors"][0].clone())
}

fn count_workers(peer: &Solo) -> usize {
    read_only_cursor(peer)["workers"].as_array().map_or(0, Vec::len)
}

/// The events that the workers have printed with this outcome, without their attempts.
fn list_events(workers: &[Worker], outcome: &str) -> Vec<String> {
    printed(workers, outcome).iter().filter_map(|line| line.split(' ').nth(1)).map(str::to_owned).collect()
}

pub(crate) fn four_workers_share_the_jobs(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let start = |_| client.handle(&peer.api(), &json!({"parkAfter": 5, "seconds": 1}));
    let mut workers = (0..4).map(start).collect::<anyhow::Result<Vec<_>>>()?;
    await_while(&mut workers, "the peer knows four workers", |_| count_workers(&peer) == 4)?;
    submit_together(&peer, 24)?;
    let stopwatch = Stopwatch::start();
    await_while(&mut workers, "all jobs are done", |workers| count_different(workers, "done") == 24)?;
    let shares: Vec<usize> = workers.chunks(1).map(|worker| printed(worker, "done").len()).collect();
    let result = format!("24 jobs of a second took {:.1?}, divided as {shares:?}", stopwatch.elapsed());
    ensure!(stopwatch.elapsed_without_load() < Duration::from_secs(8), "{result}");
    // The stopwatch runs slowly on a busy machine, where the time alone would accept one worker doing all.
    ensure!(shares.iter().sum::<usize>() == 24 && shares.iter().all(|share| *share <= 12), "{result}");
    figure(&format!("{:?}: {result}", client.language))
}

/// Stops the serving peer while one of two workers runs the first of three events. Returns the workers when
/// all is acknowledged.
fn stop_the_peer_during_a_job(client: &Client, concurrency: u32) -> anyhow::Result<[Worker; 2]> {
    let pool = Pool::prepare(2)?;
    let mut running = pool.start()?;
    let hold = NamedTempFile::new()?;
    let options = json!({"concurrency": concurrency, "slow": ["event-0"], "hold": hold.path()});
    let start = |first: usize| pool.connect(client, first).handle("env", &options);
    let mut workers = [start(0)?, start(1)?];
    await_both_workers(&mut workers, &pool.peers)?;
    let server = pool.find_server()?;
    let successor = &pool.peers[1 - server];
    submit_together(successor, 3)?;
    await_while(&mut workers, "the job is begun", |workers| !printed(workers, "begun").is_empty())?;

    running.remove(server).stop()?;
    await_while(&mut workers, "the successor knows both workers", |_| count_workers(successor) == 2)?;
    // A successor that has forgotten the lease gives the job to a free handler in this time.
    std::thread::sleep(Duration::from_secs(1));
    ensure!(concurrency > 1 || printed(&workers, "done").is_empty(), "{:?}", printed(&workers, "done"));
    hold.close()?;
    await_while(&mut workers, "all is acknowledged", |workers| {
        count_different(workers, "done") == 3 && read_only_cursor(successor)["behind"] == 0
    })?;
    assert_eq!(printed(&workers, "begun"), ["begun event-0 1"]);
    Ok(workers)
}

pub(crate) fn a_stopped_peer_keeps_the_order(client: &Client) -> anyhow::Result<()> {
    let workers = stop_the_peer_during_a_job(client, 1)?;
    assert_eq!(printed(&workers, "done").len(), 3);
    Ok(())
}

pub(crate) fn a_stopped_peer_starts_no_running_job_again(client: &Client) -> anyhow::Result<()> {
    stop_the_peer_during_a_job(client, 8).map(drop)
}

/// The options of a worker that has free slots, and that runs the first two events until `hold` is removed.
fn make_holding_options(hold: &NamedTempFile) -> Value {
    json!({"concurrency": 8, "lease": 120, "slow": ["event-0", "event-1"], "hold": hold.path()})
}

/// Gives two idle workers a long job each.
fn begin_two_jobs(workers: &mut [Worker], peers: &[Solo]) -> anyhow::Result<()> {
    await_both_workers(workers, peers)?;
    submit_together(&peers[0], 2)?;
    await_while(workers, "both jobs are begun", |workers| printed(workers, "begun").len() >= 2)
}

fn await_both_workers(workers: &mut [Worker], peers: &[Solo]) -> anyhow::Result<()> {
    await_while(workers, "a peer knows both workers", |_| peers.iter().any(|peer| count_workers(peer) == 2))
}

/// Lets the two jobs end after a restart, and checks that each was begun once.
fn finish_two_jobs(workers: &mut [Worker], peer: &Solo, hold: NamedTempFile) -> anyhow::Result<()> {
    submit_together(peer, 1)?;
    // The new event also bears the name `event-0`. Its start shows that the peer delivers again.
    await_while(workers, "a third job is begun", |workers| printed(workers, "begun").len() >= 3)?;
    hold.close()?;
    await_while(workers, "all is acknowledged", |workers| {
        printed(workers, "done").len() >= 3 && read_only_cursor(peer)["behind"] == 0
    })?;
    let mut begun = list_events(workers, "begun");
    begun.sort();
    assert_eq!(begun, ["event-0", "event-0", "event-1"]);
    Ok(())
}

pub(crate) fn a_crash_of_all_peers_starts_no_running_job_again(client: &Client) -> anyhow::Result<()> {
    let pool = Pool::prepare(2)?;
    let running = pool.start()?;
    let hold = NamedTempFile::new()?;
    let start = |first: usize| pool.connect(client, first).handle("env", &make_holding_options(&hold));
    let mut workers = [start(0)?, start(1)?];
    begin_two_jobs(&mut workers, &pool.peers)?;
    pool.find_server()?;

    running.iter().for_each(Process::kill);
    let _restarted = pool.start()?;
    await_both_workers(&mut workers, &pool.peers)?;
    finish_two_jobs(&mut workers, &pool.peers[0], hold)
}

pub(crate) fn a_long_outage_starts_no_running_job_again(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::prepare("office")?;
    let running = peer.start()?;
    let hold = NamedTempFile::new()?;
    let start = || client.handle(&peer.api(), &make_holding_options(&hold));
    let mut workers = [start()?, start()?];
    begin_two_jobs(&mut workers, std::slice::from_ref(&peer))?;

    running.kill();
    // In this time, the pauses of a client without a batch grow to 5 s.
    std::thread::sleep(Duration::from_secs(10));
    let _restarted = peer.start()?;
    let stopwatch = Stopwatch::start();
    await_both_workers(&mut workers, std::slice::from_ref(&peer))?;
    let waited = stopwatch.elapsed_without_load();
    ensure!(waited < Duration::from_secs(2), "the workers came back after {waited:.1?}");
    finish_two_jobs(&mut workers, &peer, hold)
}

pub(crate) fn an_order_that_kills_its_worker_is_parked_alone(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let results = submit_together(&peer, 3)?;
    // The good orders still run when the bad one begins, and it never ends.
    let options = json!({
        "concurrency": 8, "parkAfter": 2, "lease": 2, "backoff": 0.02, "seconds": 0.5,
        "slow": ["event-1"], "hold": peer.config_file(),
    });
    let is_finished = || read_cursor(&peer)["behind"] == 0 && !list_parked(&peer).is_empty();
    let mut done = BTreeSet::new();
    for _start in 0..6 {
        // Dropping the worker kills it.
        let mut workers = [client.handle(&peer.api(), &options)?];
        await_while(&mut workers, "the bad order is begun or parked", |workers| {
            !printed(workers, "begun").is_empty() || is_finished()
        })?;
        done.extend(list_events(&workers, "done"));
        if is_finished() {
            break;
        }
    }
    let parked = list_parked(&peer);
    ensure!(parked.len() == 1 && parked[0]["id"] == results[1]["id"], "{parked:?}");
    assert_eq!(done.into_iter().collect::<Vec<_>>(), ["event-0", "event-2"]);
    Ok(())
}

pub(crate) fn a_success_after_the_lease_counts(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    submit_together(&peer, 2)?;
    let hold = NamedTempFile::new()?;
    let mut workers =
        [client.handle(&peer.api(), &json!({"lease": 1, "slow": ["event-0"], "hold": hold.path()}))?];
    await_line(&mut workers[0], "begun")?;
    // To the peer, a frozen process looks like one whose handler blocks the event loop.
    process::kill(workers[0].pid(), Signal::STOP);
    std::thread::sleep(Duration::from_millis(2_500));
    hold.close()?;
    process::kill(workers[0].pid(), Signal::CONT);
    await_while(&mut workers, "all is acknowledged", |_| read_cursor(&peer)["behind"] == 0)?;
    assert_eq!(list_events(&workers, "done"), ["event-0", "event-1"]);
    Ok(())
}
