//! Erasures reach the consumers that have a callback for them, and erased bodies hold up no consumer.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::{plain, wait};

use crate::consumers::STEP_MAX;
use crate::consumers::client::{Client, await_while, printed};
use crate::consumers::mock::{Mock, answer, transaction};

const REGISTER: &str = "solo.test/customers";

/// Returns the id. An empty text ends the workers.
fn submit(api: &str, text: &str) -> anyhow::Result<String> {
    let path = format!("/v1/transactions?register={REGISTER}");
    let answer = plain::request(api, "POST", &path, None, text.as_bytes(), STEP_MAX)?;
    Ok(answer.json()["id"].as_str().with_context(|| format!("{answer:?}"))?.to_owned())
}

/// Returns what a worker prints for the erasure.
fn erase(api: &str, id: &str) -> anyhow::Result<String> {
    let body = json!({"ids": [id], "reason": "request 14"}).to_string();
    let path = format!("/v1/registers/{REGISTER}/erase");
    let headers = "content-type: application/json\r\n";
    let answer = plain::Connection::open(api, STEP_MAX)?.send("POST", &path, headers, body.as_bytes())?;
    ensure!(answer.code == 200, "{answer:?}");
    let erasure = answer.json();
    let text = |field: &str| erasure.get(field).and_then(Value::as_str).unwrap_or_default();
    Ok(format!("{} {REGISTER} {} {} request 14 {id}", text("id"), text("signer"), erasure["issuedUnixMs"]))
}

pub(crate) fn erasures_reach_a_callback_and_disturb_no_other_consumer(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::prepare("member")?;
    let running = peer.start()?;
    let api = peer.api();
    peer.cli(&["register", "create", "customers", "--members", "member"])?.ok()?;
    let with = ["erasures", &api, "crm", "prints"];
    let without = ["erasures", &api, "stock", "absent"];
    let ada = submit(&api, "ada")?;
    let bob = submit(&api, "bob")?;
    let mut workers = [client.start(with)?, client.start(without)?];
    await_while(&mut workers, "both have read", |workers| printed(workers, "bob").len() == 2)?;
    let first = erase(&api, &ada)?;
    await_while(&mut workers, "the callback has run", |workers| !printed(workers, &first).is_empty())?;
    submit(&api, "cy")?;
    await_while(&mut workers, "both have gone on", |workers| printed(workers, "cy").len() == 2)?;
    assert_eq!(workers[0].output(), format!("ada\nbob\n{first}\ncy\n"));
    assert_eq!((workers[1].output().as_str(), workers[1].errors().as_str()), ("ada\nbob\ncy\n", ""));
    submit(&api, "")?;
    for worker in workers {
        worker.finish(STEP_MAX)?.ok()?;
    }

    // While the consumers are away. The peer forgets its subscriptions, and what they have read ahead.
    let second = erase(&api, &bob)?;
    drop(running);
    let _running = peer.start()?;
    let output = client.run(with)?.ok()?.text();
    ensure!(output.lines().any(|line| line == second), "{output}");
    assert_eq!(client.run(without)?.ok()?.text(), "");
    Ok(())
}

pub(crate) fn an_erasure_is_acknowledged_only_after_it_is_handled(client: &Client) -> anyhow::Result<()> {
    let erasure = json!({
        "event": "erasure", "id": "e1", "register": REGISTER, "signer": "owner", "issuedUnixMs": 1500,
        "reason": "asked", "transactions": ["a1", "b2"], "unconfirmed": [],
    });
    for (handler, printed, error, acknowledged) in [
        ("absent", "hello\nhello\n", "is skipped", 3),
        ("fails", "hello\n", "the archive is away", 1),
        ("prints", "hello\ne1 solo.test/customers owner 1500 asked a1 b2\nhello\n", "", 3),
    ] {
        let hello = transaction(5, Some("aGVsbG8="));
        let mock = Mock::with_batch(vec![hello.clone(), erasure.clone(), hello], String::new())?;
        let output = client.run(["erasures", &mock.address, "crm", handler])?;
        let case = format!("{handler}: {}{:?}", output.err, mock.requests());
        assert_eq!((output.text().as_str(), mock.acknowledged()), (printed, acknowledged), "{case}");
        assert_eq!(mock.requests()[0].contains("erasures=true"), handler != "absent", "{case}");
        ensure!(output.err.contains(error), "{case}");
    }
    Ok(())
}

pub(crate) fn a_transaction_whose_body_is_erased_is_skipped(client: &Client) -> anyhow::Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    for (status, acknowledged) in [("410 Gone", 1), ("404 Not Found", 0)] {
        // The first job calls `fail`, and the second leaves its loop with the error.
        for [job, first, second] in
            [["erasures", "crm", "absent"], ["copy", "whole", &file.path().display().to_string()]]
        {
            let mock =
                Mock::with_batch(vec![transaction(10, None)], answer(status, r#"{"detail":"no body"}"#))?;
            let output = client.run([job, &mock.address, first, second])?;
            assert_eq!(mock.acknowledged(), acknowledged, "{job}, {status}: {}", output.err);
            ensure!(job == "copy" || output.text().trim() == &status[..3], "{}", output.text());
        }
    }
    Ok(())
}

/// Takes one batch, acknowledges it, and returns the name of each event, with the body of a transaction.
fn take(api: &str, cursor: &str, options: &str) -> anyhow::Result<Vec<String>> {
    let post = |query: String| {
        plain::request(api, "POST", &format!("/v1/cursors/{cursor}/take?{query}"), None, b"", STEP_MAX)
    };
    let batch = post(format!("wait=500{options}"))?.json();
    post(format!("max=0&done={}", batch["batch"].as_str().unwrap_or_default()))?;
    let text = |event: &Value, field: &str| event[field].as_str().unwrap_or_default().to_owned();
    let events = batch["events"].as_array().with_context(|| format!("{batch}"))?;
    Ok(events.iter().map(|event| text(event, "event") + &text(event, "body")).collect())
}

#[test]
fn consumers_of_one_cursor_get_no_gap_for_an_erased_body_and_erasures_only_if_they_ask() -> anyhow::Result<()>
{
    let peer = Solo::launch("member")?;
    let api = peer.api();
    peer.cli(&["register", "create", "customers", "--members", "member"])?.ok()?;
    let cursors = [("upgraded", ""), ("mixed", "&erasures=true")];
    for (cursor, options) in cursors {
        take(&api, cursor, options)?;
    }
    // Both cursors have read it ahead when it is erased.
    erase(&api, &submit(&api, "ada")?)?;
    submit(&api, "bob")?;
    for (cursor, _) in cursors {
        for (options, wanted) in [("", "transactionYm9i"), ("&erasures=true", "erasure")] {
            let events =
                wait::until("a batch has events", STEP_MAX, || match take(&api, cursor, options) {
                    Ok(events) if events.is_empty() => None,
                    taken => Some(taken),
                })??;
            assert_eq!(events, [wanted], "{cursor}");
        }
    }
    Ok(())
}
