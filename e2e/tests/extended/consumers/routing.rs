//! A client uses a peer that can do its work, as long as one of its addresses has such a peer.

use std::cell::Cell;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{figure, ports};
use sorcha_stopwatch::Stopwatch;

use crate::consumers::client::{Client, await_line, await_while};
use crate::consumers::forwarding::start_service;
use crate::consumers::handlers::handle_until;
use crate::consumers::mock::{Mock, answer, batch, transaction};
use crate::consumers::once::submit_events;
use crate::consumers::pool::Pool;
use crate::consumers::submitting::submit;
use crate::consumers::tls::SUBMITTED;
use crate::consumers::tls_mock::{Root, TlsMock, reply};

/// The longest pause that docs/guides/failover.md promises.
const PAUSE_MAX: Duration = Duration::from_secs(10);

pub(crate) fn clients_leave_a_peer_that_is_cut_off_and_return_if_no_other_is_left(
    client: &Client,
) -> anyhow::Result<()> {
    let pool = Pool::prepare(3)?;
    let mut running = pool.start()?;
    let mut workers = vec![pool.connect(client, 0).handle("env", &json!({}))?];
    submit_events(&pool.peers[0], 0..1)?;
    await_line(&mut workers[0], "done event-0")?;
    let lone = pool.find_server()?;
    let others = [(lone + 1) % 3, (lone + 2) % 3];
    let file = |name: &str| pool.peers[0].path().join(name).display().to_string();
    let service = start_service([lone, others[0], others[1]].map(|index| pool.address(index)).to_vec())?;
    let direct = pool.connect(client, lone);
    let balanced = direct.with("SORCHA_API", &format!("https://{service}"));
    workers.push(direct.start(["stream", "env", "direct", &file("stop")])?);
    workers.push(balanced.start(["stream", "env", "balanced", &file("stop")])?);
    let count_lines = |worker: &Worker| worker.output().lines().count();
    await_while(&mut workers, "both publishers work", |workers| {
        workers.iter().all(|worker| count_lines(worker) > 0)
    })?;

    // The bans stand for a firewall between the peers.
    for other in others {
        pool.peers[lone].cli(&["ban", &pool.peers[other].uri()])?.ok()?;
    }
    let stopwatch = Stopwatch::start();
    let before: Vec<usize> = workers.iter().map(count_lines).collect();
    await_while(&mut workers, "the consumer and both publishers go on", |workers| {
        workers.iter().zip(&before).all(|(worker, before)| count_lines(worker) > before + 3)
    })?;
    submit_events(&pool.peers[others[0]], 1..2)?;
    await_line(&mut workers[0], "done event-1")?;
    let pause = stopwatch.elapsed();
    let errors = workers.iter().map(Worker::errors).collect::<String>();
    ensure!(stopwatch.elapsed_without_load() < PAUSE_MAX, "a pause of {pause:.1?}: {errors}");

    workers.truncate(1);
    let _lone = running.swap_remove(lone);
    drop(running);
    let stopwatch = Stopwatch::start();
    direct.run(["publish", "env", &file("offline"), "40"])?.ok()?;
    ensure!(stopwatch.elapsed_without_load() < PAUSE_MAX, "offline work took {:?}", stopwatch.elapsed());
    await_line(&mut workers[0], "done offline-39")?;
    figure(&format!("{:?}: a pause of {pause:.1?}", client.language))
}

pub(crate) fn submissions_without_holders_leave_a_peer_that_is_alone(client: &Client) -> anyhow::Result<()> {
    let root = Root::new()?;
    let directory = tempfile::tempdir()?;
    let start = |status: &'static str| {
        TlsMock::start_raw(&root, move |_, socket| {
            std::thread::sleep(Duration::from_millis(50));
            reply(socket, status, SUBMITTED)
        })
    };
    let lone = start("200 OK\r\nSorcha-Alone: true")?;
    let linked = start("200 OK")?;
    let state = directory.path().join("publisher").display().to_string();
    let publisher = root.connect(client, &[&lone, &linked]).start(["publish", "env", &state, "1000"])?;
    await_while(&mut [publisher], "the linked peer gets the submissions", |_| {
        linked.requests().iter().filter(|request| request.starts_with("POST")).count() > 3
    })
}

pub(crate) fn peers_with_a_wrong_certificate_or_stale_tokens_are_passed_over(
    client: &Client,
) -> anyhow::Result<()> {
    let pool = Pool::prepare(1)?;
    let _running = pool.start()?;
    let untrusted = TlsMock::start(&Root::new()?, |_, socket| reply(socket, "200 OK", SUBMITTED))?;
    let stale = TlsMock::start(&pool.root, |_, socket| reply(socket, "401 Unauthorized", "{}"))?;
    let forbidding = TlsMock::start(&pool.root, |_, socket| reply(socket, "403 Forbidden", "{}"))?;
    let urls = [&untrusted.address, &stale.address, &forbidding.address, &pool.address(0)]
        .map(|address| format!("https://{address}"));
    let client = pool.connect(client, 0).with("SORCHA_API", &urls.join(","));
    let state = pool.peers[0].path().join("order").display().to_string();
    client.run(["publish", "env", &state, "20"])?.ok()?;
    // On a busy machine a timeout may send the client through its addresses again, but not for each
    // submission.
    ensure!(forbidding.requests().len() < 10, "the client does not stay at the peer that works");
    handle_until(&client, "env", "main", json!({}), "done order-19")?;

    let service = start_service(vec![stale.address.clone(), pool.address(0)])?;
    let balanced = client.with("SORCHA_API", &format!("https://{service}"));
    let result = submit(&balanced, "env", &json!({"register": "events"}))?;
    ensure!(result["error"].is_null(), "{result}");
    assert_eq!(untrusted.requests(), [""; 0]);
    Ok(())
}

pub(crate) fn a_refusal_does_not_hide_a_submission_whose_answer_was_lost(
    client: &Client,
) -> anyhow::Result<()> {
    let root = Root::new()?;
    let dying = TlsMock::start(&root, |_, _| Err(std::io::ErrorKind::ConnectionAborted.into()))?;
    let stale = TlsMock::start(&root, |_, socket| reply(socket, "401 Unauthorized", "{}"))?;
    let result = submit(&root.connect(client, &[&dying, &stale]), "env", &json!({"patience": 2}))?;
    // On a busy machine the handshake may time out, so that nothing is sent.
    ensure!(result["error"] == "Unavailable" || dying.requests().is_empty(), "{result}");
    Ok(())
}

pub(crate) fn a_refused_retry_at_the_same_peer_does_not_hide_the_first_attempt(
    client: &Client,
) -> anyhow::Result<()> {
    const FEWER_MEMBERS: &str = r#"{"detail":"ack=1 cannot be met","field":"ack"}"#;
    const PENDING: &str = r#"{"id":"a1","duplicate":false,"holders":0,"pending":true}"#;
    for (first, expected) in [
        (String::new(), "Unavailable"),
        (answer("503 Service Unavailable", "{}"), "Unavailable"),
        (answer("429 Too Many Requests", "{}"), "Refused"),
    ] {
        let first = Cell::new(Some(first));
        let mock =
            Mock::start(move |_| first.take().unwrap_or_else(|| answer("400 Bad Request", FEWER_MEMBERS)))?;
        let result = submit(client, &mock.address, &json!({"ack": 1}))?;
        ensure!(result["error"] == expected, "{result}");
    }

    let root = Root::new()?;
    let answered = OnceLock::new();
    let mock = TlsMock::start(&root, move |_, socket| match answered.set(()) {
        Ok(()) => reply(socket, "202 Accepted", PENDING),
        Err(()) => reply(socket, "400 Bad Request", FEWER_MEMBERS),
    })?;
    let result = submit(&root.connect(client, &[&mock]), "env", &json!({"ack": 1}))?;
    ensure!(result["error"] == "Pending", "{result}");
    Ok(())
}

pub(crate) fn a_private_submission_finds_the_member_of_its_register(client: &Client) -> anyhow::Result<()> {
    let pool = Pool::prepare(2)?;
    let _running = pool.start()?;
    pool.peers[1].cli(&["register", "create", "pay", "--members", "pool-1"])?.ok()?;
    let options = json!({"register": "solo.test/pay", "private": true, "receipt": true});
    let receipt = submit(&pool.connect(client, 0), "env", &options)?;
    ensure!(receipt["error"].is_null() && receipt["private"] == true, "{receipt}");
    Ok(())
}

pub(crate) fn a_standby_takes_a_cursor_over_only_when_it_is_no_longer_in_use(
    client: &Client,
) -> anyhow::Result<()> {
    // This is longer than the 4 s after which a client takes over an unused cursor.
    const IN_USE: Duration = Duration::from_secs(6);
    let root = Root::new()?;
    let first_request = OnceLock::new();
    let unreachable = format!("127.0.0.1:{}", ports::free_ports()?[0]);
    let mock = TlsMock::start(&root, move |request, socket| {
        let is_in_use = first_request.get_or_init(Instant::now).elapsed() < IN_USE;
        if !request.contains("takeOver=true") {
            let problem =
                json!({"detail": "another peer serves it", "peer": unreachable, "inUse": is_in_use});
            reply(socket, "421 Misdirected Request", &problem.to_string())
        } else if is_in_use {
            reply(socket, "400 Bad Request", r#"{"detail":"the standby has taken a cursor that is in use"}"#)
        } else {
            reply(socket, "200 OK", &batch("7-1", &[transaction(3, Some("b25l"))]))
        }
    })?;
    await_line(&mut root.connect(client, &[&mock]).handle("env", &json!({}))?, "done one")
}

pub(crate) fn a_body_in_a_buffer_is_sent_again_to_the_next_peer(client: &Client) -> anyhow::Result<()> {
    let pool = Pool::prepare(1)?;
    let _running = pool.start()?;
    let stopping = TlsMock::start(&pool.root, |_, socket| reply(socket, "503 Stopping", "{}"))?;
    let urls = format!("https://{},https://{}", stopping.address, pool.address(0));
    let client = pool.connect(client, 0).with("SORCHA_API", &urls);
    let result = submit(&client, "env", &json!({"register": "events", "buffer": true}))?;
    let stored = pool.peers[0].cli(&["tail", "--from", "earliest", "--no-follow", "--raw"])?.ok()?.text();
    assert_eq!(stored, "an order", "{result}");
    Ok(())
}

/// Some proxies end a request that gets no answer for 15 s, which a library would log as an outage.
pub(crate) fn a_consumer_behind_a_proxy_keeps_the_path_and_waits_briefly(
    client: &Client,
) -> anyhow::Result<()> {
    let proxy = Mock::start(|_| {
        std::thread::sleep(Duration::from_millis(50));
        answer("200 OK", &batch("", &[]))
    })?;
    let mut workers = [client.handle(&format!("http://{}/sorcha/", proxy.address), &json!({}))?];
    await_while(&mut workers, "it asks for a batch", |_| !proxy.requests().is_empty())?;
    let request = proxy.requests().remove(0);
    ensure!(request.starts_with("POST /sorcha/v1/cursors/main/take?"), "{request}");
    let wait = request.split(['?', '&', ' ']).find_map(|parameter| parameter.strip_prefix("wait="));
    ensure!(
        wait.and_then(|wait| wait.trim_end_matches("ms").parse::<u32>().ok())
            .is_some_and(|wait_ms| wait_ms <= 10_000),
        "{request}"
    );
    Ok(())
}
