//! When applications submit with `ack=1` faster than the link to the other peer carries, the peer refuses the
//! excess and delivers the rest.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::ensure;
use sha2::{Digest as _, Sha256};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::bootstrap;
use sorcha_e2e::plain::{self, Connection};
use sorcha_e2e::{figure, wait};
use sorcha_stopwatch::Stopwatch;

/// More than twice the 256 callers that may always wait, and below the usual limit of 1,024 open files.
const CALLERS: usize = 600;
/// The time that the peer gets to notice the overload and drain its first queue.
const WARM_UP: Duration = Duration::from_secs(6);
const MEASURED: Duration = Duration::from_secs(6);
const RETRY_AFTER: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(60);

struct Submission {
    started: Instant,
    took: Duration,
    is_accepted: bool,
}

/// Submits an incompressible body of 1 KiB with `ack=1`. Each is different, because equal bodies compress
/// together.
fn submit(connection: &mut Connection) -> anyhow::Result<Submission> {
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    let number = NUMBER.fetch_add(1, Ordering::Relaxed);
    let body: Vec<u8> = (0..32).flat_map(|block| Sha256::digest(format!("{number} {block}"))).collect();
    let started = Instant::now();
    let answer = connection.send("POST", "/v1/transactions?ack=1", "", &body)?;
    ensure!([201, 429].contains(&answer.code), "neither confirmed nor refused: {answer:?}");
    Ok(Submission { started, took: started.elapsed(), is_accepted: answer.code == 201 })
}

fn keep_submitting(mut connection: Connection, until: Instant) -> anyhow::Result<Vec<Submission>> {
    let mut submissions = Vec::new();
    while Instant::now() < until {
        let submission = submit(&mut connection)?;
        if !submission.is_accepted {
            std::thread::sleep(RETRY_AFTER);
        }
        submissions.push(submission);
    }
    Ok(submissions)
}

/// Opens a connection and waits until the peer has accepted it, so that its listen queue does not overflow.
fn connect(peer: &Solo) -> anyhow::Result<Connection> {
    let mut connection = Connection::open(&peer.api(), TIMEOUT)?;
    connection.send("GET", "/v1/status", "", &[])?;
    Ok(connection)
}

#[test]
fn an_overloaded_peer_bounds_the_wait_and_delivers_all_that_it_accepted() -> anyhow::Result<()> {
    let alice = Solo::prepare("alice")?;
    let bob = alice.beside("bob")?;
    // About 200 transactions a second, so the link is the bottleneck on every machine.
    alice.configure("links: {uploadMax: 256Ki}\n")?;
    bob.configure(&bootstrap([&alice]))?;
    let _running = [alice.start()?, bob.start()?];
    wait::until("they are linked", TIMEOUT, || (alice.status().ok()?["peersLinked"] == 1).then_some(()))?;

    let connections = (0..CALLERS).map(|_| connect(&alice)).collect::<anyhow::Result<Vec<_>>>()?;
    let began = Stopwatch::start();
    let measured_from = Instant::now() + WARM_UP;
    let spawn =
        |connection| std::thread::spawn(move || keep_submitting(connection, measured_from + MEASURED));
    let callers: Vec<_> = connections.into_iter().map(spawn).collect();
    let mut submissions = Vec::new();
    for caller in callers {
        submissions.extend(caller.join().expect("the caller does not panic")?);
    }
    let slowdown = began.elapsed().div_duration_f64(began.elapsed_without_load());

    let (accepted, refused): (Vec<_>, Vec<_>) = submissions.iter().partition(|one| one.is_accepted);
    let measured_wait = |one: &&Submission| {
        let ended = (one.started + one.took).min(measured_from + MEASURED);
        ended.saturating_duration_since(one.started.max(measured_from))
    };
    // The mean number of waiting callers. Unlike their waiting time, it does not grow on a slow machine.
    let waiting = accepted.iter().map(measured_wait).sum::<Duration>().div_duration_f64(MEASURED);
    let passed = accepted.iter().filter(|one| one.started >= measured_from).count();
    let rate = passed as f64 / MEASURED.as_secs_f64();
    let summary = format!(
        "{waiting:.0} of {CALLERS} callers wait, {rate:.0} a second pass, {} refusals",
        refused.len()
    );
    ensure!(!refused.is_empty() && waiting < 400.0 && rate * slowdown > 60.0, summary);
    for peer in [&alice, &bob] {
        let stored = &peer.status()?["transactions"];
        ensure!(*stored == accepted.len(), "{} stores {stored} of {} accepted", peer.uri(), accepted.len());
        ensure!(!peer.log().contains("link ended"), "the link broke: {}", peer.log());
    }
    let duplicates = plain::metric(&bob.admin(), "sorcha_peer_transactions_duplicate_total");
    ensure!(duplicates.is_some_and(|count| count < 100), "{duplicates:?} transactions were sent twice");
    ensure!(submit(&mut connect(&alice)?)?.is_accepted, "the peer still refuses after the overload");
    figure(&summary)
}
