//! A submission reports no more than the peer has done.

use std::io::Write as _;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use serde_json::{Value, json};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::bootstrap;
use sorcha_e2e::{plain, programs};
use sorcha_stopwatch::Stopwatch;

use crate::consumers::STEP_MAX;
use crate::consumers::client::Client;
use crate::consumers::mock::{Mock, answer};
use crate::consumers::pool::Pool;

const ORDERS: &str = "solo.test/orders";

/// Submits a body, and returns what the worker prints, with its standard error as `log`.
pub(crate) fn submit_body(client: &Client, api: &str, options: &Value, body: &[u8]) -> anyhow::Result<Value> {
    let mut file = tempfile::NamedTempFile::new()?;
    file.write_all(body)?;
    let output =
        client.run(["submit", api, &options.to_string(), &file.path().display().to_string()])?.ok()?;
    let mut result = output.json()?;
    result["log"] = output.err.into();
    Ok(result)
}

pub(crate) fn submit(client: &Client, api: &str, options: &Value) -> anyhow::Result<Value> {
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

pub(crate) fn a_holder_in_another_zone_is_not_one_in_another_site(client: &Client) -> anyhow::Result<()> {
    let alice = Solo::prepare("alice")?;
    let bob = alice.beside("bob")?;
    alice.configure("site: uk\nzone: a\n")?;
    bob.configure(&format!("site: uk\nzone: b\nbootstrap: {{addresses: ['{}']}}\n", alice.peer_address()))?;
    let _alice = alice.start()?;
    let _bob = bob.start()?;
    let api = alice.api();
    let held = submit(client, &api, &json!({"ack": "zone", "wait": 120, "receipt": true}))?;
    ensure!(held["error"].is_null() && held["holders"] == 1, "{held}");
    let short = submit(client, &api, &json!({"ack": "site", "wait": 0.3}))?;
    ensure!(short["error"] == "Pending" && contains(&short["message"], "no peer of another site"), "{short}");
    Ok(())
}

pub(crate) fn too_few_holders_are_an_error_with_the_id(client: &Client) -> anyhow::Result<()> {
    let alice = client.prepare_peer("alice")?;
    let _running = alice.start()?;
    let api = alice.api();
    // An empty key is no key, so that the library makes one.
    let alone = submit(client, &api, &json!({"ack": 2, "wait": 0.1, "key": ""}))?;
    ensure!(alone["error"] == "Pending" && contains(&alone["message"], "0 of 2"), "{alone}");
    let id = &alone["id"];
    let key = &alone["key"];
    assert_eq!(stored(&alice)?, std::slice::from_ref(id));

    let bob = alice.beside("bob")?;
    bob.configure(&bootstrap([&alice]))?;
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

pub(crate) fn a_redirect_that_keeps_the_method_is_followed(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::launch("behind-a-proxy")?;
    let redirect = format!("307 Temporary Redirect\r\nLocation: http://{}/v1/transactions", peer.api());
    let proxy = Mock::start(move |_| answer(&redirect, ""))?;
    let result = submit(client, &proxy.address, &json!({"patience": 5}))?;
    ensure!(result["error"].is_null() && peer.status()?["transactions"] == 1, "{result}");
    Ok(())
}

pub(crate) fn a_private_submission_is_private_or_refused(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::launch("member")?;
    let api = peer.api();
    peer.cli(&["register", "create", "orders", "--members", "member"])?.ok()?;
    for register in ["", "orders", "news", "other.test/orders", "solo.test/invoices"] {
        let refused = submit(client, &api, &json!({"register": register, "private": true}))?;
        ensure!(refused["error"] == "Refused" && refused["status"] == 409, "{register}: {refused}");
    }
    ensure!(stored(&peer)?.is_empty(), "a refused transaction is stored");

    peer.cli(&["register", "create-open", "news"])?.ok()?;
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
    ensure!(bare["status"] == 409 && contains(&bare["message"], ORDERS), "{bare}");
    Ok(())
}

pub(crate) fn the_default_ack_is_the_peers(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::prepare("volatile")?;
    let config = std::fs::read_to_string(peer.config_file())?;
    std::fs::write(peer.config_file(), config.replace("state: {", "state: {durable: false, "))?;
    let _running = peer.start()?;
    let alone = submit(client, &format!("http://{}/", peer.api()), &json!({"wait": 0.1}))?;
    ensure!(alone["error"] == "Pending" && contains(&alone["message"], "0 of 1"), "{alone}");
    Ok(())
}

pub(crate) fn a_key_of_another_register_or_alphabet_is_refused(client: &Client) -> anyhow::Result<()> {
    let peer = client.prepare_peer("office")?;
    let _running = peer.start()?;
    let api = peer.api();
    // The empty register is one, too.
    let first = submit(client, &api, &json!({"key": "1001"}))?;
    let id = first["id"].as_str().with_context(|| first.to_string())?;
    let invoice = submit(client, &api, &json!({"register": "invoices", "key": "1001"}))?;
    ensure!(invoice["status"] == 422 && contains(&invoice["message"], id), "{invoice}");
    assert_eq!(submit(client, &api, &json!({"key": "1001"}))?["id"], id);
    let changed = submit_body(client, &api, &json!({"key": "1001"}), b"another order")?;
    ensure!(changed["status"] == 422 && contains(&changed["message"], "has another body"), "{changed}");
    for key in ["订单-7", "two\nlines"] {
        let refused = submit(client, &api, &json!({"key": key}))?;
        ensure!(refused["status"] == 400 && contains(&refused["message"], "visible ASCII"), "{refused}");
    }
    assert_eq!(stored(&peer)?, [id]);
    Ok(())
}

pub(crate) fn a_slow_pipe_is_submitted_whole(client: &Client) -> anyhow::Result<()> {
    let pool = Pool::prepare(1)?;
    let _running = pool.start()?;
    let pipe = pool.peers[0].path().join("pipe");
    programs::run(Command::new("mkfifo").arg(&pipe))?.ok()?;
    let options = json!({"register": "events", "wait": 0.1, "patience": 20}).to_string();
    let worker = pool.connect(client, 0).start(["submit", "env", &options, &pipe.display().to_string()])?;
    // It takes longer than the peer may be silent. The thread is left behind if the worker does not open the
    // pipe.
    std::thread::spawn(move || -> std::io::Result<()> {
        let mut writer = std::fs::File::options().write(true).open(pipe)?;
        writer.write_all(b"an ")?;
        std::thread::sleep(Duration::from_secs(4));
        writer.write_all(b"order")
    });
    let result = worker.finish(STEP_MAX)?.ok()?.json()?;
    let path =
        format!("/v1/transactions/{}/body", result["id"].as_str().with_context(|| result.to_string())?);
    assert_eq!(plain::request(&pool.peers[0].api(), "GET", &path, None, &[], STEP_MAX)?.body, "an order");
    Ok(())
}

pub(crate) fn a_frozen_peer_ends_a_submission_after_its_patience(client: &Client) -> anyhow::Result<()> {
    let pool = Pool::prepare(1)?;
    let running = pool.start()?;
    running[0].signal(Signal::STOP);
    let stopwatch = Stopwatch::start();
    let result = submit(&pool.connect(client, 0), "env", &json!({"register": "events", "patience": 1}))?;
    ensure!(result["error"] == "Unavailable", "{result}");
    ensure!(stopwatch.elapsed_without_load() < Duration::from_secs(10), "{:?}", stopwatch.elapsed());
    Ok(())
}

pub(crate) fn a_long_wait_for_holders_is_made_of_short_ones(client: &Client) -> anyhow::Result<()> {
    let pool = Pool::prepare(1)?;
    let _running = pool.start()?;
    let stopwatch = Stopwatch::start();
    let alone = submit(&pool.connect(client, 0), "env", &json!({"register": "events", "ack": 1, "wait": 3}))?;
    ensure!(alone["error"] == "Pending" && alone["duplicate"] == false, "{alone}");
    ensure!(stopwatch.elapsed() >= Duration::from_secs(3), "it gave up after {:?}", stopwatch.elapsed());
    assert_eq!(stored(&pool.peers[0])?, [alone["id"].clone()]);
    Ok(())
}
