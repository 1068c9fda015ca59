//! A client goes on at another peer when its own stops, dies or falls silent.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use serde_json::json;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::await_linked;
use sorcha_e2e::process::Process;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{figure, ports, wait};
use sorcha_stopwatch::Stopwatch;

use crate::consumers::STEP_MAX;
use crate::consumers::client::{Client, await_while, printed};
use crate::consumers::mock::{Mock, answer, batch, transaction};
use crate::consumers::once::{count_handled, submit_events};
use crate::consumers::pool::Pool;
use crate::consumers::submitting::submit;
use crate::consumers::tls::SUBMITTED;
use crate::consumers::tls_mock::{Root, TlsMock, reply};

const MISDIRECTED: &str = "421 Misdirected Request";
/// Lines that publisher and consumer each print to show that they work steadily.
const STEADY_LINES: usize = 15;

pub(crate) fn only_the_port_for_applications_moves_a_client(client: &Client) -> anyhow::Result<()> {
    let root = Root::new()?;
    let state = tempfile::tempdir()?;
    let stopping =
        TlsMock::start(&root, |_, socket| reply(socket, "503 Stopping\r\nRetry-After: 3600", "{}"))?;
    let is_limited = AtomicBool::new(true);
    let busy = TlsMock::start(&root, move |_, socket| {
        let status =
            if is_limited.swap(false, Ordering::Relaxed) { "429 Too Many Requests" } else { "201 Created" };
        reply(socket, status, SUBMITTED)
    })?;
    let state = state.path().join("publisher").display().to_string();
    root.connect(client, &[&stopping, &busy]).run(["publish", "env", &state, "3"])?.ok()?;
    // On a busy machine any handshake may time out, which sends the client to the other peer.
    let visits_max = 1 + busy.unused_connections();
    ensure!(
        stopping.requests().len() <= visits_max && busy.requests().len() == 4,
        "{:?}",
        stopping.requests()
    );
    for head in busy.requests() {
        let time = head.lines().find_map(|line| line.strip_prefix("Sorcha-Time: ")?.parse().ok());
        let submitted = UNIX_EPOCH + Duration::from_millis(time.context("a submission lacks Sorcha-Time")?);
        ensure!(submitted.elapsed()? < Duration::from_secs(1_000), "{head}");
    }

    let problem = json!({"detail": "another peer serves it", "peer": busy.address}).to_string();
    let plain = Mock::start(move |_| answer(MISDIRECTED, &problem))?;
    let output = client.run(["list", &plain.address, "main", "1"])?;
    ensure!(output.code != Some(0) && output.err.contains("another peer serves it"), "{}", output.err);
    assert_eq!(busy.requests().len(), 4);
    Ok(())
}

pub(crate) fn a_cursor_is_taken_over_if_its_peer_cannot_be_reached(client: &Client) -> anyhow::Result<()> {
    let root = Root::new()?;
    let impostor = TlsMock::start(&Root::new()?, |_, socket| reply(socket, "200 OK", "{}"))?;
    let unreachable = [format!("127.0.0.1:{}", ports::free_ports()?[0]), impostor.address.clone()];
    let is_first = AtomicBool::new(true);
    let first_request = Arc::new(OnceLock::new());
    let note_request = Arc::clone(&first_request);
    let mock = TlsMock::start(&root, move |request, socket| {
        note_request.get_or_init(Stopwatch::start);
        if request.contains("&takeOver=true") || request.contains("&done=") {
            return reply(socket, "200 OK", &batch("7-1", &[transaction(0, Some(""))]));
        }
        let peer = &unreachable[usize::from(is_first.swap(false, Ordering::Relaxed))];
        reply(socket, MISDIRECTED, &json!({"detail": "another peer serves it", "peer": peer}).to_string())
    })?;
    let stopwatch = Stopwatch::start();
    root.connect(client, &[&mock]).run(["list", "env", "main", "2"])?.ok()?;
    ensure!(stopwatch.elapsed() > Duration::from_secs(4), "it took over after {:?}", stopwatch.elapsed());
    // With 5 s to notice a silent peer before, the pause stays below 10 s.
    let took = first_request.get().context("a request")?.elapsed_without_load();
    ensure!(took < Duration::from_secs(5), "it took over after {took:?}");
    assert_eq!(mock.requests().iter().filter(|request| request.contains("takeOver")).count(), 1);
    assert_eq!(impostor.requests(), [""; 0]);
    Ok(())
}

pub(crate) fn a_newly_named_peer_is_tried_before_the_cursor_is_taken_over(
    client: &Client,
) -> anyhow::Result<()> {
    // Three of these pauses are longer than the 4 s after which a client takes a cursor over.
    const ANSWER_AFTER: Duration = Duration::from_millis(1_500);
    let root = Root::new()?;
    let successor = TlsMock::start(&root, |_, socket| {
        reply(socket, "200 OK", &batch("7-1", &[transaction(0, Some(""))]))
    })?;
    // The client cannot use the first three peers that are named, because it does not trust their root.
    let other_root = Root::new()?;
    let start_untrusted = || TlsMock::start(&other_root, |_, socket| reply(socket, "200 OK", "{}"));
    let untrusted = [start_untrusted()?, start_untrusted()?, start_untrusted()?];
    let named: Vec<String> = untrusted.iter().chain([&successor]).map(|peer| peer.address.clone()).collect();
    let redirects = AtomicUsize::new(0);
    let mock = TlsMock::start(&root, move |_, socket| {
        std::thread::sleep(ANSWER_AFTER);
        let peer = &named[redirects.fetch_add(1, Ordering::Relaxed).min(named.len() - 1)];
        reply(socket, MISDIRECTED, &json!({"detail": "another peer serves it", "peer": peer}).to_string())
    })?;
    root.connect(client, &[&mock]).run(["list", "env", "main", "1"])?.ok()?;
    let requests = [mock.requests(), successor.requests()].concat();
    ensure!(!requests.iter().any(|request| request.contains("takeOver")), "{requests:?}");
    Ok(())
}

pub(crate) fn workers_that_start_at_different_peers_share_a_cursor(client: &Client) -> anyhow::Result<()> {
    let pool = Pool::prepare(2)?;
    let _running = pool.start()?;
    // Each knows one peer only. The first one hangs in its event, so that the other has to do the rest.
    let start = |index: usize| {
        let client = pool.connect(client, 0).with("SORCHA_API", &format!("https://{}", pool.address(index)));
        client.work("env", &json!({"slow": "event-0", "seconds": 3_000}))
    };
    submit_events(&pool.peers[0], 0..1)?;
    let mut workers = vec![start(0)?];
    await_while(&mut workers, "the first worker is busy", |workers| !printed(workers, "begun").is_empty())?;
    workers.push(start(1)?);
    submit_events(&pool.peers[1], 1..20)?;
    await_while(&mut workers, "the second has done the rest", |workers| {
        printed(workers, "done").len() >= 19 || printed(workers, "begun").len() > 1
    })?;
    assert_eq!((printed(&workers, "begun").len(), printed(&workers[1..], "done").len()), (1, 19));
    Ok(())
}

pub(crate) fn a_submission_that_overtook_its_first_attempt_is_handled_once(
    client: &Client,
) -> anyhow::Result<()> {
    let pool = Pool::prepare(2)?;
    pool.configure(false)?;
    let _first = pool.peers[0].start()?;
    let second = pool.peers[1].start()?;
    let submit_at = |index: usize| {
        let client = pool.connect(client, 0).with("SORCHA_API", &format!("https://{}", pool.address(index)));
        let result = submit(&client, "env", &json!({"register": "events", "key": "order-7"}))?;
        result["id"].as_str().map(str::to_owned).with_context(|| result.to_string())
    };
    assert_ne!(submit_at(0)?, submit_at(1)?, "the peers are not linked yet");
    second.stop()?;
    pool.configure(true)?;
    let _second = pool.peers[1].start()?;
    let database = pool.peers[0].path().join("handled.db");
    await_linked(&pool.peers)?;
    let consumer =
        pool.connect(client, 0).start(["consume", "env", "main", &database.display().to_string()])?;
    await_while(&mut [consumer], "both transactions are delivered", |workers| {
        count_delivered(&workers[0]) >= 2
    })?;
    assert_eq!(count_handled(&database)?, (1, 1));
    Ok(())
}

/// The transactions that the job `consume` has got, also repeated ones.
fn count_delivered(consumer: &Worker) -> u32 {
    consumer.output().lines().filter_map(|size| size.parse::<u32>().ok()).sum()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Disturbance {
    Stop,
    KillAndErase,
    Freeze,
}

/// Waits until each worker has printed `STEADY_LINES` more lines after `is_disturbed`. Returns the longest
/// pause of any, in real time and without the machine's load.
fn measure_pause(
    workers: &mut [Worker],
    mut is_disturbed: impl FnMut() -> bool,
) -> anyhow::Result<[Duration; 2]> {
    let count_lines = |worker: &Worker| worker.output().lines().count();
    let mut progress: Vec<_> =
        workers.iter().map(|worker| (count_lines(worker), Stopwatch::start(), 0)).collect();
    let mut longest = [Duration::ZERO; 2];
    await_while(workers, "publisher and consumer work steadily", |workers| {
        let counts = is_disturbed();
        for (worker, (lines, pause, steady)) in workers.iter().zip(&mut progress) {
            longest = [longest[0].max(pause.elapsed()), longest[1].max(pause.elapsed_without_load())];
            let now = count_lines(worker);
            if now > *lines {
                *steady += if counts { now - *lines } else { 0 };
                *lines = now;
                *pause = Stopwatch::start();
            }
        }
        progress.iter().all(|(_, _, steady)| *steady >= STEADY_LINES)
    })?;
    Ok(longest)
}

/// Disturbs a peer, and returns the longest pause of the workers, and the peer when it runs again.
fn disturb(
    how: Disturbance,
    (peer, running): (&Solo, Process),
    workers: &mut [Worker],
) -> anyhow::Result<([Duration; 2], Process)> {
    if how == Disturbance::Freeze {
        running.signal(Signal::STOP);
        let pause = measure_pause(workers, || true)?;
        running.signal(Signal::CONT);
        return Ok((pause, running));
    }
    running.signal(if how == Disturbance::Stop { Signal::TERM } else { Signal::KILL });
    let pause = std::thread::scope(|scope| {
        let ending = scope.spawn(move || running.await_end());
        let pause = measure_pause(workers, || ending.is_finished())?;
        ending.join().expect("no thread panics").map(|_| pause)
    })?;
    if how == Disturbance::KillAndErase {
        std::fs::remove_dir_all(peer.state())?;
    }
    Ok((pause, peer.start()?))
}

pub(crate) fn each_order_is_handled_once_while_peers_stop_die_and_freeze(
    client: &Client,
) -> anyhow::Result<()> {
    let pool = Pool::prepare(3)?;
    let mut running = pool.start()?;
    let database = pool.peers[0].path().join("handled.db");
    let mut workers =
        vec![pool.connect(client, 0).start(["consume", "env", "main", &database.display().to_string()])?];
    let mut published = 0;
    let mut pauses = Vec::new();
    for (how, seconds_max) in
        [(Disturbance::Stop, 2), (Disturbance::KillAndErase, 10), (Disturbance::Freeze, 10)]
    {
        // A new publisher starts at the consumer's peer, so that both lose it.
        let victim = pool.find_server()?;
        let stop = pool.peers[0].path().join(format!("{how:?}"));
        workers.push(pool.connect(client, victim).start([
            "stream",
            "env",
            &format!("{how:?}"),
            &stop.display().to_string(),
        ])?);
        measure_pause(&mut workers, || true)?;
        let ([real, unloaded], restarted) =
            disturb(how, (&pool.peers[victim], running.remove(victim)), &mut workers)?;
        running.insert(victim, restarted);
        let errors: String = workers.iter().map(Worker::errors).collect();
        ensure!(unloaded < Duration::from_secs(seconds_max), "{how:?}: a pause of {real:.1?}: {errors}");
        pauses.push(format!("{how:?} {real:.1?}"));
        await_linked(&pool.peers)?;
        measure_pause(&mut workers, || true)?;
        std::fs::write(stop, "")?;
        published += workers.remove(1).finish(STEP_MAX)?.ok()?.text().lines().count() as u32;
    }
    let handled = wait::until("every order is handled", STEP_MAX, || {
        count_handled(&database).ok().filter(|(_, different)| *different >= published)
    });
    assert_eq!(handled.with_context(|| workers[0].errors())?, (published, published));
    let repeated = count_delivered(&workers[0]).saturating_sub(published);
    figure(&format!(
        "{:?}: {published} orders, {repeated} repeated; pauses: {}",
        client.language,
        pauses.join(", ")
    ))
}
