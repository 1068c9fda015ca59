//! A program that is written the obvious way loses nothing: with a wrong body, a failure within `once`, or a
//! loop that it enters again.

use std::collections::BTreeSet;
use std::sync::Mutex;

use anyhow::ensure;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;
use sorcha_e2e::libraries::Language;
use sorcha_e2e::peer::Solo;

use crate::consumers::client::{Client, await_while};
use crate::consumers::mock::{Mock, answer, batch, transaction};
use crate::consumers::once::{administer, count_handled, submit_events};

const EVENTS: u32 = 5;

pub(crate) fn a_body_is_published_as_it_is_or_refused(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let file = peer.path().join("order.txt");
    std::fs::write(&file, "Müller")?;
    let output = client.run(["bodies", &peer.api(), "-", &file.display().to_string()])?.ok()?.text();
    let (good, bad): (Vec<_>, Vec<_>) = output.lines().partition(|line| *line == "good published");
    ensure!(
        bad.len() > 1 && bad.iter().all(|line| line.starts_with("bad ") && line.contains("the body is")),
        "{output}"
    );
    assert_eq!(peer.status()?["transactions"], good.len());
    let stored = peer.cli(&["tail", "--from", "earliest", "--no-follow", "--raw"])?.ok()?.text();
    assert_eq!(stored, "Müller".repeat(good.len()));
    Ok(())
}

pub(crate) fn a_loop_that_is_entered_again_gets_what_it_had_not_finished(
    client: &Client,
) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    submit_events(&peer, 0..EVENTS)?;
    for how in ["single", "batches"] {
        let output = client.run(["again", &peer.api(), how, "event-4"])?.ok()?.text();
        assert_eq!(output, "event-0 1\nevent-1 2\nevent-2 2\nevent-3 1\nevent-4 1\n", "{how}");
    }
    Ok(())
}

/// Lets the job `bill` fail once in each of its ways, with a cursor for each. Returns how many rows the
/// database must have then.
pub(crate) fn bill_with_failures(client: &Client, database: &str) -> anyhow::Result<u32> {
    let mut ways = vec!["rollback", "continue", "stop", "batch", "late", "savepoint"];
    // Go cannot observe a loop over a slice. Only two libraries take a connection that has no transaction.
    ways.extend((client.language != Language::Go).then_some("break"));
    let is_sqlite = !database.starts_with("postgres:");
    if client.language == Language::Python || client.language == Language::TypeScript && is_sqlite {
        ways.extend(["autocommit-continue", "autocommit-batch", "autocommit-raise"]);
    }
    let cursors = Mutex::new(BTreeSet::new());
    let mock = Mock::start(move |request| {
        if request.contains("/extend") {
            return answer("200 OK", r#"{"extended":true}"#);
        }
        if request.contains("&max=0") {
            return answer("200 OK", &batch("", &[]));
        }
        let path = request.split('?').next().unwrap_or_default().to_owned();
        let attempt = if cursors.lock().expect("no holder panics").insert(path) { 1 } else { 2 };
        let event = |number: u32| {
            let mut event = transaction(1, Some(&BASE64_STANDARD.encode(number.to_string())));
            event["id"] = format!("{number:064x}").into();
            event["idempotencyHash"] = format!("{number:032x}").into();
            event["attempt"] = attempt.into();
            event
        };
        answer("200 OK", &batch(&format!("7-{attempt}"), &(0..EVENTS).map(event).collect::<Vec<_>>()))
    })?;
    client.run(["bill", &mock.address, &ways.join(","), database])?.ok()?;
    ensure!(mock.acknowledged() == 0, "a batch with a failure is acknowledged: {:?}", mock.requests());
    Ok(EVENTS * ways.len() as u32)
}

pub(crate) fn once_gives_a_failed_transaction_again_and_no_other(client: &Client) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let database = directory.path().join("handled.db");
    let rows = bill_with_failures(client, &database.display().to_string())?;
    assert_eq!(count_handled(&database)?, (rows, rows));
    Ok(())
}

pub(crate) fn a_key_or_register_that_is_no_text_is_converted_or_refused(
    client: &Client,
) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let output = client.run(["keys", &peer.api(), "-", "-"])?.ok()?.text();
    let lines: Vec<&str> = output.lines().collect();
    ensure!(lines.len() == 5, "{output}");
    for (first, second) in [(lines[0], lines[1]), (lines[2], lines[3])] {
        ensure!(if first.starts_with("error") { first.contains("key") } else { first == second }, "{output}");
    }
    ensure!(!lines[4].starts_with("error") || lines[4].contains("register"), "{output}");
    let stored = administer(&peer, "GET", "/v1/transactions", "")?.body;
    ensure!(!stored.contains(r#""None""#), "{stored}");
    Ok(())
}

pub(crate) fn every_duration_is_sent_with_its_unit(client: &Client) -> anyhow::Result<()> {
    let mock = Mock::start(|request| {
        if request.contains("/extend") {
            return answer("200 OK", r#"{"extended":true}"#);
        }
        answer("200 OK", &batch("7-1", &[transaction(7, Some(&BASE64_STANDARD.encode("event-0")))]))
    })?;
    let options = json!({"lease": 1.5, "parkAfter": 2, "backoff": 0.6, "slow": "event-0", "seconds": 3_000});
    let mut workers = [client.work(&mock.address, &options)?];
    await_while(&mut workers, "it extends its lease", |_| mock.requests().concat().contains("/extend"))?;
    for request in mock.requests() {
        for (name, value) in request.split(['?', '&', ' ']).filter_map(|parameter| parameter.split_once('='))
        {
            ensure!(!["lease", "backoff", "wait"].contains(&name) || value.ends_with("ms"), "{request}");
        }
    }
    Ok(())
}
