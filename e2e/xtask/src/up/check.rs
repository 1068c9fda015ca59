//! `cargo xtask up --check`: a smoke test of what the README promises. It starts a network, submits
//! transactions, kills a peer and waits for its return, restarts the network, and prints one line of timings.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;

use super::network::{Network, Peer};
use crate::processes;
use crate::shell::{print_error, print_line};

/// At its second start a network must be fully linked within this time (limit of this version).
const LINKED_AGAIN_MAX: Duration = Duration::from_secs(3);

/// Number of transactions whose spread to all peers is timed.
const TIMED: usize = 20;

/// Runs the check. Its temporary directory is kept after a failure, with the logs of all peers.
pub(super) fn run(programs: &Path, manifest: &Path, state: Option<&Path>) -> Result<()> {
    let scratch =
        tempfile::Builder::new().prefix("sorcha-up-").tempdir().context("no temporary directory")?;
    let state = state.map_or_else(|| scratch.path().join("state"), Path::to_path_buf);
    let outcome = check(programs, manifest, &state, &scratch.path().join("operator.err"));
    if outcome.is_err() {
        print_error(&format!("State and logs of the failed check are kept in {}.", scratch.keep().display()));
    }
    outcome
}

fn check(programs: &Path, manifest: &Path, state: &Path, errors: &Path) -> Result<()> {
    print_line("Checking: start, submit, kill a peer, see it return, start again (about ten seconds).");
    let network = Network::start(programs, manifest, state, errors)?;
    let linked = network.wait_until_linked()?;
    let peers = network.peers()?;
    ensure!(peers.len() >= 3, "{} describes {} peers; the check needs 3", manifest.display(), peers.len());
    let first = network.submit_by_cli(&peers[0], "hello")?;
    wait_until_held(&network, &peers, &first)?;
    let spread = time_spread(&network, &peers)?;
    let back = kill_and_return(&network, &first)?;
    network.stop().context("stopping the network")?;

    let network = Network::start(programs, manifest, state, errors)?;
    let linked_again = network.wait_until_linked().context("at the second start")?;
    wait_until_held(&network, &network.peers()?, &first).context("after the second start")?;
    network.stop().context("stopping the network after the second start")?;

    print_line(&format!(
        "ok: {} peers linked in {linked:.2?}, at the second start in {linked_again:.2?}; a transaction at all of them in \
         {:.1?} (median of {TIMED}, longest {:.1?}); a killed peer back in {back:.2?} with identity, data and the \
         transaction missed meanwhile; no process left",
        peers.len(),
        spread[spread.len() / 2],
        spread[spread.len() - 1],
    ));
    ensure!(
        linked_again < LINKED_AGAIN_MAX,
        "the second start took {linked_again:.2?} until all were linked; the limit is {LINKED_AGAIN_MAX:?}"
    );
    Ok(())
}

fn wait_until_held(network: &Network, peers: &[Peer], id: &str) -> Result<()> {
    peers.iter().try_for_each(|peer| {
        network.wait_for(&format!("{} holds {id}", peer.name), || peer.holds(id).then_some(()))
    })
}

/// The sorted times from a submission over REST until the last peer serves the transaction.
fn time_spread(network: &Network, peers: &[Peer]) -> Result<Vec<Duration>> {
    let mut times = Vec::with_capacity(TIMED);
    for number in 0..TIMED {
        let started = Instant::now();
        let origin = &peers[number % peers.len()];
        let answer = origin.call("POST", "/v1/transactions", &format!("timed {number}"))?;
        let id = answer["id"].as_str().context("the answer to a submission has no id")?;
        wait_until_held(network, peers, id)?;
        times.push(started.elapsed());
    }
    times.sort();
    Ok(times)
}

/// Kills the last peer and submits at the first. Returns the time until the killed peer is back and holds
/// both the new transaction and the earlier one with the id `before`.
fn kill_and_return(network: &Network, before: &str) -> Result<Duration> {
    let peers = network.peers()?;
    let origin = &peers[0];
    let victim = &peers[peers.len() - 1];
    let name = &victim.name;
    let status = victim.status()?;
    let pid = victim.pid.with_context(|| format!("endpoints.json names no process of {name}"))?;
    let killed = Instant::now();
    processes::signal(pid, Signal::KILL);
    let missed = network.submit_by_cli(origin, "missed meanwhile")?;
    let returned = network.wait_for(&format!("{name} is back after SIGKILL"), || {
        let now = victim.status().ok()?;
        (now["incarnation"] != status["incarnation"]).then_some(now)
    })?;
    let uri = &returned["uri"];
    let uri_before = &status["uri"];
    ensure!(uri == uri_before, "{name} came back as {uri}, it was {uri_before}");
    ensure!(victim.holds(before), "{name} came back without what it held");
    wait_until_held(network, std::slice::from_ref(victim), &missed)?;
    let back = killed.elapsed();
    network.wait_until_linked().context("after the killed peer came back")?;
    Ok(back)
}
