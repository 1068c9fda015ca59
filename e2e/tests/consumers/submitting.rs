//! A submission reports no more than the peer has done.

use std::io::Write as _;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::all_released_programs;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::plain;

use crate::STEP_MAX;
use crate::client::Client;
use crate::mock::{Mock, answer};

const ORDERS: &str = "solo.test/orders";

/// Submits a body, and returns what the worker prints, with its standard error as `log`.
fn submit_body(client: &Client, api: &str, options: &Value, body: &[u8]) -> anyhow::Result<Value> {
    let mut file = tempfile::NamedTempFile::new()?;
    file.write_all(body)?;
    let output =
        client.run(["submit", api, &options.to_string(), &file.path().display().to_string()])?.ok()?;
    let mut result = output.json()?;
    result["log"] = output.err.into();
    Ok(result)
}

fn submit(client: &Client, api: &str, options: &Value) -> anyhow::Result<Value> {
    submit_body(client, api, options, b"an order")
}

fn contains(value: &Value, text: &str) -> bool {
    value.as_str().is_some_and(|found| found.contains(text))
}

/// The ids of all transactions that a peer holds.
fn stored(peer: &Solo) -> anyhow::Result<Vec<Value>> {
    let page = plain::request(&peer.api(), "GET", "/v1/transactions", None, &[], STEP_MAX)?.json();
    let transactions = page["transactions"].as_array().with_context(|| page.to_string())?;
    Ok(transactions.iter().map(|transaction| transaction["id"].clone()).collect())
}

pub(crate) fn too_few_holders_are_an_error_with_the_id(client: &Client) -> anyhow::Result<()> {
    let alice = Solo::prepare("alice")?;
    let (_running, api) = (alice.start()?, alice.api());
    // An empty key is no key, so that the library makes one.
    let alone = submit(client, &api, &json!({"ack": 2, "wait": 0.1, "key": ""}))?;
    ensure!(alone["error"] == "Pending" && contains(&alone["message"], "0 of 2"), "{alone}");
    let (id, key) = (&alone["id"], &alone["key"]);
    assert_eq!(stored(&alice)?, std::slice::from_ref(id));

    let bob = alice.beside("bob")?;
    bob.configure(&format!("bootstrap: {{addresses: ['{}']}}\n", alice.peer_address()))?;
    let _bob = bob.start()?;
    let held = submit(client, &api, &json!({"ack": 1, "wait": 120, "key": key, "receipt": true}))?;
    ensure!(held["error"].is_null() && held["id"] == *id, "{held}");
    ensure!(held["duplicate"] == true && held["holders"] == 1, "{held}");
    let short = submit(client, &api, &json!({"ack": 2, "wait": 0.1, "key": key, "receipt": true}))?;
    ensure!(short["error"] == "Pending" && short["id"] == *id && short["holders"] == 1, "{short}");
    assert_eq!(stored(&alice)?, std::slice::from_ref(id));
    Ok(())
}

pub(crate) fn an_answer_without_an_id_is_no_success(client: &Client) -> anyhow::Result<()> {
    // A client that follows the redirect asks with GET, and gets the list of transactions.
    let redirect = "302 Found\r\nLocation: /v1/transactions";
    for (status, body) in [("200 OK", "{}"), ("200 OK", "null"), ("200 OK", "<html>"), (redirect, "")] {
        let mock = Mock::start(move |request| {
            if request.starts_with("GET ") {
                answer("200 OK", r#"{"transactions":[]}"#)
            } else {
                answer(status, body)
            }
        })?;
        let result = submit(client, &mock.address, &json!({"patience": 0.01}))?;
        ensure!(result["error"] == "Unavailable", "{status} {body}: {result}");
    }
    Ok(())
}

pub(crate) fn a_private_submission_is_private_or_refused(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::prepare("member")?;
    let (_running, api) = (peer.start()?, peer.api());
    peer.cli(&["register", "create", "orders", "--members", "member"])?.ok()?;
    for register in ["", "orders", "news", "other.test/orders", "solo.test/invoices"] {
        let refused = submit(client, &api, &json!({"register": register, "private": true}))?;
        ensure!(refused["error"] == "Refused" && refused["status"] == 409, "{register}: {refused}");
    }
    ensure!(stored(&peer)?.is_empty(), "a refused transaction is stored");

    for (register, is_demanded, is_private) in
        [(ORDERS, true, true), (ORDERS, false, true), ("news", false, false)]
    {
        let key = format!("{register}-{is_demanded}");
        let options = json!({"register": register, "private": is_demanded, "key": key, "receipt": true});
        let receipt = submit(client, &api, &options)?;
        ensure!(receipt["private"] == is_private && receipt["log"] == "", "{options}: {receipt}");
    }
    let reused = submit(client, &api, &json!({"register": ORDERS, "private": true, "key": "news-false"}))?;
    ensure!(reused["error"] == "Refused", "the key is that of an open transaction: {reused}");
    let bare = submit(client, &api, &json!({"register": "orders"}))?;
    ensure!(bare["error"].is_null() && contains(&bare["log"], ORDERS), "the warning is lost: {bare}");
    Ok(())
}

pub(crate) fn released_peers_refuse_a_private_submission_and_store_nothing(
    client: &Client,
) -> anyhow::Result<()> {
    for released in all_released_programs!(client.test) {
        let peer = Solo::prepare("old")?.by(&released.peer);
        let (_running, api) = (peer.start()?, peer.api());
        for (register, size) in [("orders", 8), (ORDERS, 8), ("other.test/orders", 4 << 20)] {
            let options = json!({"register": register, "private": true});
            let refused = submit_body(client, &api, &options, &vec![b'x'; size])?;
            let has_reason = contains(&refused["message"], "older than 0.2.0");
            ensure!(
                refused["error"] == "Refused" && has_reason,
                "{}, {register}: {refused}",
                released.release
            );
        }
        ensure!(stored(&peer)?.is_empty(), "{} has stored a private submission", released.release);

        let receipt = submit(client, &api, &json!({"register": "news", "receipt": true}))?;
        ensure!(receipt["private"].is_null(), "{} does not say which it is: {receipt}", released.release);
        assert_eq!(stored(&peer)?, [receipt["id"].clone()]);
        let alone = submit(client, &api, &json!({"ack": 1, "wait": 0.1}))?;
        ensure!(alone["error"] == "Pending", "{}: {alone}", released.release);
    }
    Ok(())
}
