//! `once` skips what its own cursor has processed, and nothing else.

use std::path::Path;

use anyhow::{Context as _, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;
use sorcha_e2e::files::read_source;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::plain::{Answer, Connection};
use sorcha_e2e::released::released;
use sorcha_e2e::wait;

use crate::consumers::STEP_MAX;
use crate::consumers::client::{Client, await_while, query_sqlite};
use crate::consumers::mock::{Mock, answer, batch, transaction};

/// A peer without `listen.tokenFile` ignores it.
const ADMIN_TOKEN: &str = "token-of-the-administrator";

/// Sends a request as the administrator.
pub(crate) fn administer(peer: &Solo, method: &str, path: &str, body: &str) -> anyhow::Result<Answer> {
    let headers = format!("connection: close\r\nauthorization: Bearer {ADMIN_TOKEN}\r\n");
    let answer = Connection::open(&peer.api(), STEP_MAX)?.send(method, path, &headers, body.as_bytes())?;
    ensure!(answer.code < 300, "{method} {path}: {answer:?}");
    Ok(answer)
}

pub(crate) fn submit_events(peer: &Solo, numbers: std::ops::Range<u32>) -> anyhow::Result<()> {
    for number in numbers {
        administer(peer, "POST", "/v1/transactions?register=events", &format!("event-{number}"))?;
    }
    Ok(())
}

/// Events in a worker's database, and how many of them are different.
pub(crate) fn count_handled(database: &Path) -> anyhow::Result<(u32, u32)> {
    // A copy, so that the count does not compete with the worker for SQLite's locks.
    let directory = tempfile::tempdir()?;
    for suffix in ["", "-journal", "-wal"] {
        if let Ok(bytes) = std::fs::read(format!("{}{suffix}", database.display())) {
            std::fs::write(directory.path().join(format!("copy{suffix}")), bytes)?;
        }
    }
    let statement = "SELECT count(*), count(DISTINCT event) FROM handled";
    let text = query_sqlite(&directory.path().join("copy"), statement)?;
    let (all, different) = text.trim().split_once(' ').context("two numbers")?;
    Ok((all.parse()?, different.parse()?))
}

/// Lets a new cursor process all events into the database of this test, and deletes it. `cursor` is `NAME` or
/// `APPLICATION:NAME`. Returns the events in the database, and the worker's standard error.
pub(crate) fn consume(client: &Client, peer: &Solo, cursor: &str) -> anyhow::Result<(u32, String)> {
    let database = peer.path().join("handled.db");
    let path = format!("/v1/cursors/{cursor}");
    let name = cursor.rsplit(':').next().unwrap_or(cursor);
    let mut worker = client.start(["consume", &peer.api(), name, &database.display().to_string()])?;
    let is_done = wait::until("the cursor has acknowledged everything", STEP_MAX, || {
        let state = administer(peer, "GET", &path, "").map_or_default(|answer| answer.json());
        let is_done = state["behind"] == 0 && state["position"].as_u64() > Some(0);
        (is_done || !matches!(worker.status(), Ok(None))).then_some(is_done)
    });
    let errors = worker.errors();
    ensure!(is_done.with_context(|| errors.clone())?, "the worker has ended: {errors}");
    // A deletion ends only a consumer that is waiting. One that is between two requests creates the cursor
    // again.
    administer(peer, "DELETE", &path, "")?;
    wait::until("the worker ends", STEP_MAX, || {
        let has_ended = !matches!(worker.status(), Ok(None));
        if administer(peer, "GET", &path, "").is_ok_and(|answer| has_ended || answer.json()["behind"] == 0) {
            administer(peer, "DELETE", &path, "").ok()?;
        }
        has_ended.then_some(())
    })?;
    worker.finish(STEP_MAX)?;
    Ok((count_handled(&database)?.0, errors))
}

pub(crate) fn cursors_that_share_a_database_each_get_every_event_once(client: &Client) -> anyhow::Result<()> {
    let peer = client.prepare_peer("office")?;
    let _running = peer.start()?;
    submit_events(&peer, 0..20)?;
    assert_eq!(consume(client, &peer, "billing")?.0, 20);
    assert_eq!(consume(client, &peer, "stock")?.0, 40);
    submit_events(&peer, 20..25)?;
    assert_eq!(consume(client, &peer, "stock")?.0, 45);
    let (handled, errors) = consume(client, &peer, "billing")?;
    ensure!(handled == 50 && !errors.contains("once skips"), "{handled}: {errors}");
    Ok(())
}

pub(crate) fn applications_with_equal_cursor_names_each_get_every_event(
    client: &Client,
) -> anyhow::Result<()> {
    let peer = Solo::prepare("office")?;
    let running = peer.start()?;
    submit_events(&peer, 0..5)?;
    assert_eq!(consume(client, &peer, "main")?.0, 5);
    running.stop()?;

    let application =
        |name| format!("- {{name: {name}, token: token-of-the-application-{name}, read: [events]}}\n");
    let applications = format!("applications:\n{}{}", application("billing"), application("stock"));
    std::fs::write(peer.path().join("applications.yaml"), applications)?;
    std::fs::write(peer.path().join("admin.token"), ADMIN_TOKEN)?;
    peer.require_tokens()?;
    let _running = peer.start()?;
    submit_events(&peer, 5..25)?;
    // What the cursor processed before it had a token stays processed.
    for (name, handled) in [("billing", 25), ("stock", 45), ("billing", 45)] {
        let application = client.with_token(&format!("token-of-the-application-{name}"));
        assert_eq!(consume(&application, &peer, &format!("{name}:main"))?.0, handled, "{name}");
    }
    Ok(())
}

pub(crate) fn a_driver_that_counts_no_rows_is_an_error(client: &Client) -> anyhow::Result<()> {
    let mock = Mock::with_batch(vec![transaction(5, Some("aGVsbG8="))], String::new())?;
    let output = client.run(["uncounted", &mock.address, "billing", "-"])?;
    ensure!(
        output.code != Some(0) && output.err.contains("counts changed rows"),
        "{}{}",
        output.text(),
        output.err
    );
    assert_eq!(mock.acknowledged(), 0);
    Ok(())
}

/// Delivers a batch twice, of which `once` must leave `first`, `reused`, `other` and `keyless`, and waits
/// until both are acknowledged.
pub(crate) fn consume_duplicates(client: &Client, cursor: &str, database: &str) -> anyhow::Result<()> {
    let began = 1_800_000_000_000_i64;
    let all = [
        ("first", "aa", 10, 0),
        ("earlier duplicate", "aa", 0, 0),
        ("later duplicate", "aa", 60_009, 0),
        ("duplicate by a clock that is ahead", "aa", 20, 600_000),
        ("duplicate by a clock that is behind", "aa", 30, -600_000),
        ("reused", "aa", 60_010, 0),
        ("duplicate of reused", "aa", 60_020, 0),
        ("other", "bb", 10, 600_000),
        ("duplicate of other", "bb", 20, 0),
        ("keyless", "", 10, 0),
    ];
    let event = |(number, (body, hash, after_ms, clock_error_ms)): (usize, (&str, &str, i64, i64))| {
        let mut event = transaction(body.len(), Some(&BASE64_STANDARD.encode(body)));
        event["id"] = format!("{number:064x}").into();
        event["publishedUnixMs"] = (began + after_ms + clock_error_ms).into();
        if clock_error_ms != 0 {
            event["submittedUnixMs"] = (began + after_ms).into();
        }
        if !hash.is_empty() {
            event["idempotencyHash"] = hash.repeat(16).into();
        }
        event
    };
    consume_twice(client, cursor, database, all.into_iter().enumerate().map(event).collect())?;
    Ok(())
}

/// Delivers a batch twice, and waits until both are acknowledged. Returns the worker's standard error.
fn consume_twice(
    client: &Client,
    cursor: &str,
    database: &str,
    events: Vec<Value>,
) -> anyhow::Result<String> {
    let acknowledgement = format!("&done=7-2&processed={}", events.len());
    let mock = Mock::start(move |request| {
        let name = if request.contains("&done=") { "7-2" } else { "7-1" };
        if request.contains("&done=7-2") {
            answer("503 Service Unavailable", "")
        } else {
            answer("200 OK", &batch(name, &events))
        }
    })?;
    let mut workers = [client.start(["consume", &mock.address, cursor, database])?];
    await_while(&mut workers, "both batches are acknowledged", |_| {
        mock.requests().iter().any(|request| request.contains(&acknowledgement))
    })?;
    Ok(workers[0].errors())
}

pub(crate) fn a_duplicate_is_dropped_and_a_reused_key_is_not(client: &Client) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let database = directory.path().join("handled.db");
    for (cursor, handled) in [("billing", 4), ("stock", 8)] {
        consume_duplicates(client, cursor, &database.display().to_string())?;
        assert_eq!(count_handled(&database)?, (handled, 4), "{cursor}");
    }
    Ok(())
}

/// The first libraries recorded no cursor. The fixture has 15 transactions, and the records of the first ten.
pub(crate) fn the_first_table_of_once_keeps_working(client: &Client) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let database = directory.path().join("handled.db");
    std::fs::copy(released("aae4963/once.db"), &database)?;
    let transactions = std::fs::read_to_string(released("aae4963/once-transactions.jsonl"))?;
    let events: Vec<Value> = transactions.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let consume = |cursor: &str| -> anyhow::Result<(u32, String)> {
        let errors = consume_twice(client, cursor, &database.display().to_string(), events.clone())?;
        Ok((count_handled(&database)?.0, errors))
    };
    assert_eq!(consume("billing")?.0, 15);
    let (handled, errors) = consume("stock")?;
    ensure!(handled == 20 && errors.contains("once skips"), "{handled}: {errors}");

    let readme = read_source("clients/README.md")?;
    let assign =
        readme.lines().find(|line| line.starts_with("    INSERT")).context("the README's statement")?;
    query_sqlite(&database, assign)?;
    for cursor in ["stock", "billing"] {
        let (handled, errors) = consume(cursor)?;
        ensure!(handled == 30 && !errors.contains("once skips"), "{cursor}: {handled}: {errors}");
    }
    Ok(())
}
