//! A library reads the version of each address once, and sends nothing else to a peer that is too old.

use std::cell::Cell;

use anyhow::ensure;
use serde_json::json;

use crate::consumers::client::Client;
use crate::consumers::many::submit_many;
use crate::consumers::mock::{Mock, STATUS, answer, asks_for_status};
use crate::consumers::pool::Pool;
use crate::consumers::submitting::submit;
use crate::consumers::tls::SUBMITTED;
use crate::consumers::tls_mock::{TlsMock, reply};

const OLD_STATUS: &str = r#"{"version":"0.3.0"}"#;

/// Answers the requests for the status with `status`, and accepts every submission.
fn start_mock(status: String) -> anyhow::Result<Mock> {
    Mock::start_raw(
        move |request| {
            if asks_for_status(request) { status.clone() } else { answer("201 Created", SUBMITTED) }
        },
    )
}

pub(crate) fn every_call_refuses_a_peer_that_is_too_old(client: &Client) -> anyhow::Result<()> {
    let old = start_mock(answer("200 OK", OLD_STATUS))?;
    let address = &old.address;
    let refusal = format!("the peer at http://{address} runs 0.3.0: upgrade it to 0.4.0 first");
    let order = json!({"body": "secret", "register": "orders", "private": true});
    let mut results = submit_many(client, address, &json!({}), &[order.clone(), order])?;
    for options in [json!({}), json!({"private": true}), json!({"headers": {"note": "urgent"}})] {
        let result = submit(client, address, &options)?;
        ensure!(result["message"] == *refusal, "{options}: {result}");
        results.push(result);
    }
    ensure!(results.iter().all(|each| each["error"] == "Refused" && each["status"] == 426), "{results:?}");
    for (job, argument) in [
        ("handle", "{}"),
        ("list", "1"),
        ("fetch", r#"{"rounds": ["a"], "size": 1}"#),
        ("cursor", "earliest"),
    ] {
        let output = client.run([job, address, "main", argument])?;
        ensure!(output.code != Some(0) && output.err.contains(&refusal), "{job}: {}", output.err);
    }
    ensure!(old.requests().iter().all(|request| asks_for_status(request)), "{:?}", old.requests());
    Ok(())
}

pub(crate) fn a_peer_that_is_too_old_is_passed_over(client: &Client) -> anyhow::Result<()> {
    let pool = Pool::prepare(1)?;
    let _running = pool.start()?;
    let old = TlsMock::start_raw(&pool.root, |_, socket| reply(socket, "200 OK", OLD_STATUS))?;
    let addresses = format!("https://{},https://{}", old.address, pool.address(0));
    let client = pool.connect(client, 0).with("SORCHA_API", &addresses);
    let result = submit(&client, "env", &json!({"register": "events"}))?;
    ensure!(result["error"].is_null(), "{result}");
    ensure!(old.requests().iter().all(|request| asks_for_status(request)), "{:?}", old.requests());
    Ok(())
}

pub(crate) fn the_version_is_read_once_even_if_a_proxy_hides_it(client: &Client) -> anyhow::Result<()> {
    for status in [
        answer("200 OK", STATUS),
        answer("200 OK", r#"{"version":"0.10.0"}"#),
        answer("200 OK", r#"{"version":"1.0.0"}"#),
        answer("200 OK", "<html>"),
        answer("404 Not Found", ""),
    ] {
        let mock = start_mock(status.clone())?;
        let directory = tempfile::tempdir()?;
        let state = directory.path().join("publisher").display().to_string();
        client.run(["publish", &mock.address, &state, "3"])?.ok()?;
        let asked: Vec<bool> = mock.requests().iter().map(|request| asks_for_status(request)).collect();
        assert_eq!(asked, [true, false, false, false], "{status}");
    }
    Ok(())
}

pub(crate) fn a_lost_status_does_not_make_a_refusal_uncertain(client: &Client) -> anyhow::Result<()> {
    for first in [String::new(), answer("503 Service Unavailable", "{}")] {
        let first = Cell::new(Some(first));
        let old = Mock::start_raw(move |_| first.take().unwrap_or_else(|| answer("200 OK", OLD_STATUS)))?;
        let result = submit(client, &old.address, &json!({}))?;
        ensure!(result["error"] == "Refused" && result["status"] == 426, "{result}");
    }
    Ok(())
}
