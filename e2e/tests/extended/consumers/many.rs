//! `submit_many` publishes in order, and gives each submission its own result.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::ensure;
use serde_json::{Value, json};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::bootstrap;

use crate::consumers::STEP_MAX;
use crate::consumers::client::{Client, await_while};
use crate::consumers::forwarding::lose_first_answer;
use crate::consumers::mock::{Mock, answer};
use crate::consumers::pool::Pool;
use crate::consumers::tls_mock::{TlsMock, reply};

/// Returns what the worker prints for each submission.
pub(crate) fn submit_many(
    client: &Client,
    api: &str,
    options: &Value,
    submissions: &[Value],
) -> anyhow::Result<Vec<Value>> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, serde_json::to_vec(submissions)?)?;
    let output = client.run(["many", api, &options.to_string(), &file.path().display().to_string()])?.ok()?;
    let results: Vec<Value> = serde_json::from_value(output.json()?)?;
    assert_eq!(results.len(), submissions.len());
    Ok(results)
}

fn make_orders(count: usize) -> Vec<Value> {
    (0..count).map(|number| json!({"body": format!("order-{number} "), "register": "events"})).collect()
}

/// Submits the orders, of which it makes the second one that the peer refuses, and the last a duplicate of
/// the first. Returns the result of the second.
fn check_results_and_order(
    client: &Client,
    peer: &Solo,
    api: &str,
    mut orders: Vec<Value>,
) -> anyhow::Result<Value> {
    let last = orders.len() - 1;
    orders[0]["key"] = "first".into();
    orders[1]["private"] = true.into();
    orders[last] = orders[0].clone();
    let mut results = submit_many(client, api, &json!({}), &orders)?;
    assert_eq!(results[last], json!({"id": results[0]["id"], "duplicate": true}));
    let refused = results.remove(1);
    assert_eq!(results.iter().find(|result| !result["id"].is_string()), None);

    let wanted: String =
        orders[..1].iter().chain(&orders[2..last]).filter_map(|order| order["body"].as_str()).collect();
    let stored = peer.cli(&["tail", "--from", "earliest", "--no-follow", "--raw"])?.ok()?.text();
    ensure!(stored == wanted, "{} bytes instead of {}: {stored:.2000}", stored.len(), wanted.len());
    Ok(refused)
}

pub(crate) fn many_submissions_are_stored_once_and_in_order_although_an_answer_is_lost(
    client: &Client,
) -> anyhow::Result<()> {
    let peer = client.prepare_peer("office")?;
    let _running = peer.start()?;
    // One request takes neither so many submissions, nor this body in base64.
    let mut orders = make_orders(1_010);
    orders[1_005]["body"] = "x".repeat(3 << 20).into();
    let refused_order = json!({"body": "secret", "register": "events", "private": true});
    let retried = check_results_and_order(client, &peer, &lose_first_answer(peer.api())?, orders)?;
    ensure!(retried["error"] == "Unavailable", "the first attempt may have stored it: {retried}");
    let results = submit_many(client, &peer.api(), &json!({}), &[refused_order.clone(), refused_order])?;
    ensure!(results.iter().all(|each| each["error"] == "Refused" && each["status"] == 409), "{results:?}");

    let results = submit_many(client, &peer.api(), &json!({"ack": 1, "wait": 0.1}), &make_orders(2))?;
    ensure!(results.iter().all(|result| result["error"] == "Pending"), "{results:?}");
    Ok(())
}

pub(crate) fn many_submissions_are_stored_before_the_first_waits_for_holders(
    client: &Client,
) -> anyhow::Result<()> {
    let shop = client.prepare_peer("shop")?;
    let _shop = shop.start()?;
    let mut orders = make_orders(1_010);
    orders[1_005]["body"] = "x".repeat(300_000).into();
    let file = shop.path().join("orders.json").display().to_string();
    std::fs::write(&file, serde_json::to_vec(&orders)?)?;
    let mut workers = [client.start(["many", &shop.api(), r#"{"ack": 1, "wait": 3000}"#, &file])?];
    await_while(&mut workers, "all are stored", |_| {
        shop.status().is_ok_and(|status| status["transactions"] == 1_010)
    })?;

    let office = shop.beside("office")?;
    office.configure(&bootstrap([&shop]))?;
    let _office = office.start()?;
    let [worker] = workers;
    let results: Vec<Value> = serde_json::from_value(worker.finish(STEP_MAX)?.ok()?.json()?)?;
    assert_eq!(
        results.iter().find(|result| !result["error"].is_null() || result["duplicate"] != false),
        None
    );
    check_order(&shop, &orders)
}

pub(crate) fn the_next_peer_gets_the_submissions_without_holders_first(
    client: &Client,
) -> anyhow::Result<()> {
    let pool = Pool::prepare(1)?;
    let _running = pool.start()?;
    let has_answered = AtomicBool::new(false);
    let stopping = TlsMock::start(&pool.root, move |_, socket| {
        if has_answered.swap(true, Ordering::Relaxed) {
            return reply(socket, "503 Stopping", "{}");
        }
        let pending =
            json!({"status": 202, "id": "9f".repeat(32), "duplicate": false, "holders": 0, "pending": true});
        reply(socket, "200 OK", &json!({"results": vec![pending; 1_000]}).to_string())
    })?;
    let addresses = format!("https://{},https://{}", stopping.address, pool.address(0));
    let orders = make_orders(1_002);
    submit_many(
        &pool.connect(client, 0).with("SORCHA_API", &addresses),
        "env",
        &json!({"ack": 1, "wait": 0.1}),
        &orders,
    )?;
    check_order(&pool.peers[0], &orders)
}

fn check_order(peer: &Solo, orders: &[Value]) -> anyhow::Result<()> {
    let wanted: String = orders.iter().filter_map(|order| order["body"].as_str()).collect();
    let stored = peer.cli(&["tail", "--from", "earliest", "--no-follow", "--raw"])?.ok()?.text();
    ensure!(stored == wanted, "{} bytes instead of {}: {stored:.200}", stored.len(), wanted.len());
    Ok(())
}

pub(crate) fn submissions_that_a_busy_peer_refuses_are_sent_again(client: &Client) -> anyhow::Result<()> {
    let is_busy = Cell::new(true);
    let mock = Mock::start(move |_| {
        let stored =
            |id: &str| json!({"status": 201, "id": id, "duplicate": false, "holders": 0, "pending": false});
        let busy = json!({"status": 429, "detail": "the peer is busy"});
        let results = if is_busy.take() {
            json!([stored("a1"), busy, busy])
        } else {
            json!([stored("b2"), stored("c3")])
        };
        answer("200 OK", &json!({"results": results}).to_string())
    })?;
    let results = submit_many(client, &mock.address, &json!({}), &make_orders(3))?;
    assert_eq!(results, ["a1", "b2", "c3"].map(|id| json!({"id": id, "duplicate": false})));
    Ok(())
}
