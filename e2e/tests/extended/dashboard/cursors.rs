//! Workers and parked transactions on a peer's dashboard, also of a cursor that fails over.

use anyhow::{Context as _, ensure};
use http::Method;
use serde_json::json;
use sorcha_e2e::browser::Browser;
use sorcha_e2e::client::{request, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::rest::Rest;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{peers, plain, ports, programs, require, wait};

use super::{HOSTILE, NOTICED, await_text, click, park_next, press};

const IS_CONNECTED: &str = "document.querySelector('#cursors-table .good')";

#[test]
fn a_parked_transaction_is_shown_retried_and_dropped() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 1100)?);
    let peer = Solo::launch("alice")?;
    let id = submit(&peer, "orders", b"a bad order")?;
    browser.open(&format!("http://{}/dashboard/#registers", peer.admin()))?;
    park_next(&peer.api(), &HOSTILE.replace(' ', "+").replace('<', "%3C").replace('>', "%3E"))?;
    await_text(&browser, "parked-table", HOSTILE)?;
    press(&browser, "parked-table", "Retry")?;
    await_text(&browser, "parked-table", "waiting for a worker")?;
    await_text(&browser, "cursors-table", "not connected")?;

    park_next(&peer.api(), "unknown+customer")?;
    browser.run(&format!("location.hash = 'transactions/{id}'"))?;
    await_text(&browser, "passed-table", "billinghas parked itunknown customer")?;
    press(&browser, "passed-table", "Retry")?;
    await_text(&browser, "passed-table", "waiting for a worker")?;

    browser.run("location.hash = 'registers'")?;
    press(&browser, "parked-table", "Drop")?;
    browser.until("that it is gone", NOTICED, "document.getElementById('parked').hidden")?;
    ensure!(browser.run("return document.activeElement.id")? == "parked-said");
    browser.run("history.back()")?;
    await_text(&browser, "passed-table", "never processed it")?;
    let trace = peer.cli(&["trace", &id])?.ok()?.text();
    ensure!(trace.contains("billing (dropped)"), "{trace}");
    Ok(())
}

#[test]
fn workers_are_listed_and_every_parked_transaction_can_be_reached() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 1100)?);
    let peer = Solo::launch("alice")?;
    let batch =
        json!({ "submissions": vec![json!({"register": "orders", "body": "eA=="}); 120] }).to_string();
    plain::request(&peer.api(), "POST", "/v1/submissions", None, batch.as_bytes(), NOTICED)?;
    let take = |query: &str| request(&peer, "POST", &format!("/v1/cursors/billing/take?{query}"));
    let batch = take("max=120")?.json()["batch"].as_str().context("a batch")?.to_owned();
    take(&format!("max=0&done={batch}&results={}", "f".repeat(120)))?;
    peer.cli(&["cursors", "park", "billing", "--all"])?.ok()?;
    let mut consume = programs::command("sorcha-peer");
    let worker = Worker::start(consume.args(["--api", &peer.api(), "consume", "billing", "--exec", "true"]))?;

    browser.open(&format!("http://{}/dashboard/#registers", peer.admin()))?;
    await_text(&browser, "parked", "1 to 25 of 120")?;
    await_text(&browser, "workers-table", "billing")?;
    browser.until("that it is connected", NOTICED, IS_CONNECTED)?;
    drop(worker);
    browser.until("no worker", NOTICED, "document.getElementById('workers').hidden")?;
    await_text(&browser, "cursors-table", "not connected")?;
    let listed = peer.cli(&["cursors", "list"])?.ok()?.text();
    ensure!(!listed.contains("yes"), "{listed}");
    Ok(())
}

#[test]
fn a_cursor_that_has_failed_over_is_shown_at_its_new_peer() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 1100)?);
    let serving = peers::network(["berlin", "paris"])?;
    let [berlin, paris] = &serving;
    let [berlin_port, paris_port, _] = ports::free_ports()?;
    let directory = berlin.path().join("applications");
    let mut init = programs::command("sorcha-peer");
    init.args(["application", "init", "--read=*", "--write=*"]).arg(&directory);
    init.arg(format!("--serving-peer=berlin=127.0.0.1:{berlin_port}"));
    programs::run(init.arg(format!("--serving-peer=paris=127.0.0.1:{paris_port}")))?.ok()?;
    peers::configure_serving(&serving, &[berlin_port, paris_port], &directory, true)?;
    let [at_berlin, _at_paris] = peers::start_linked([berlin, paris])?;
    let secret = |name: &str| std::fs::read_to_string(berlin.path().join("applications-secrets").join(name));
    let take = |port: u16, query: &str| {
        let client = Rest::new(
            &format!("https://127.0.0.1:{port}"),
            secret("ca.crt")?.as_bytes(),
            secret("app.token")?.trim(),
        )?;
        let path = format!("/v1/cursors/billing/take?parkAfter=1&takeOver=true&{query}");
        wait::until("the peer serves the cursor", NOTICED, || {
            let answer = client.send(&Method::POST, &path, "text/plain", None).ok()?;
            (answer.code == 200).then_some(answer.body)
        })
    };
    submit(berlin, "orders&ack=1", b"a bad order")?;
    let batch = take(berlin_port, "wait=20s")?["batch"].as_str().context("a batch")?.to_owned();
    take(berlin_port, &format!("max=0&processed=0&done={batch}&reason=unknown+customer"))?;

    browser.open(&format!("http://{}/dashboard/#registers", paris.admin()))?;
    await_text(&browser, "cursors-table", "last served by berlin")?;
    await_text(&browser, "parked-table", "unknown customer")?;
    press(&browser, "parked-table", "Retry")?;
    await_text(&browser, "parked-table", "to be retried at berlin")?;

    at_berlin.stop()?;
    let batch = take(paris_port, "wait=20s")?["batch"].as_str().context("a batch")?.to_owned();
    await_text(&browser, "parked-table", "being retried")?;
    browser.until("its subscriber", NOTICED, IS_CONNECTED)?;
    click(&browser, "#parked-table a")?;
    take(paris_port, &format!("max=0&done={batch}"))?;
    await_text(&browser, "passed-table", "app/billinghas passed it")
}
