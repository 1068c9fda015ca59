//! `/v1/ingest` as the administrator sees it: refused senders, and forwarding between networks.

use anyhow::ensure;
use sorcha_e2e::client::{SOON, await_answer, await_count, await_log, get, items, metric_sum, submit, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::plain::{Answer, Connection};
use sorcha_e2e::programs;
use sorcha_e2e::worker::Worker;

fn post(peer: &Solo, query: &str, headers: &str, body: &str) -> anyhow::Result<Answer> {
    Connection::open(&peer.api(), SOON)?.send(
        "POST",
        &format!("/v1/ingest?{query}"),
        headers,
        body.as_bytes(),
    )
}

#[test]
fn a_sender_that_keeps_being_refused_shows_in_the_log_the_metrics_and_the_status() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let lines = "content-type: application/x-ndjson\r\n";
    assert_eq!(post(&peer, "register=fridges", lines, "4.5\n")?.code, 201);
    assert_eq!(post(&peer, "regster=fridges", lines, "4.5\n")?.code, 400);
    await_log(&peer, "parameter 'regster' is not known")?;
    for _ in 0..4 {
        assert_eq!(post(&peer, "register=fridges", lines, "4.5\nNaN\n")?.code, 400);
    }
    assert_eq!(metric_sum(&peer, "sorcha_peer_ingest_refusals_total")?, 5);
    await_answer(&peer, "/v1/problems", |answer| {
        let mut problems = items(&answer["problems"]).iter();
        problems
            .any(|problem| problem["code"] == "SenderRefused" && text(&problem["message"]).contains("line 2"))
    })
    .map(drop)
}

#[test]
fn two_networks_that_forward_to_each_other_hold_each_event_once() -> anyhow::Result<()> {
    let north = Solo::launch("north")?;
    let south = Solo::launch("south")?;
    submit(&north, "orders", b"plain")?;
    let event = "ce-specversion: 1.0\r\nce-id: order-7\r\nce-source: /till\r\nce-type: sale\r\n";
    assert_eq!(post(&north, "register=orders", event, "event")?.code, 201);
    submit(&south, "orders", b"plain")?;
    let forward = |from: &Solo, to: &Solo| {
        let url = format!("http://{}/v1/ingest?register=orders", to.api());
        Worker::start(programs::command("sorcha-peer").args([
            "--api",
            &from.api(),
            "consume",
            "out",
            "--post",
            &url,
        ]))
    };
    let _workers = [forward(&north, &south)?, forward(&south, &north)?];
    for peer in [&north, &south] {
        await_count(peer, 3)?;
        await_answer(peer, "/v1/cursors/out", |cursor| cursor["behind"] == 0)?;
    }
    for peer in [&north, &south] {
        let page = get(peer, "/v1/transactions")?;
        let held = items(&page["transactions"]);
        let has_event = held.iter().any(|transaction| transaction["headers"]["ce-id"] == "order-7");
        ensure!(held.len() == 3 && has_event, "{page}");
    }
    Ok(())
}
