//! Each change through the local API is on disk before its answer: the peer is killed as soon as it has
//! answered.

use anyhow::ensure;
use serde_json::{Value, json};
use sorcha_e2e::client::{SOON, await_answer, get, items, request, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::network;
use sorcha_e2e::plain::Connection;

use crate::registers::harness::{ORDERS, contains_text, ensure_refused};

/// Without the wait for the disk, three of four bans are lost.
const ROUNDS: usize = 4;

/// Starts the peer, sends one request, and kills the peer at once. Returns what `view` shows after the next
/// start.
fn change_and_kill(
    peer: &Solo,
    (method, path, body): (&str, &str, &str),
    view: &str,
) -> anyhow::Result<Value> {
    let running = peer.start()?;
    let mut connection = Connection::open(&peer.api(), SOON)?;
    let answer = connection.send(
        method,
        path,
        "connection: close\r\ncontent-type: application/json\r\n",
        body.as_bytes(),
    )?;
    drop(running);
    ensure!(answer.code < 300, "{path}: {answer:?}");
    let _running = peer.start()?;
    get(peer, view)
}

#[test]
fn a_ban_and_its_end_survive_a_kill() -> anyhow::Result<()> {
    let [peer] = &network(["peer"])?;
    for _ in 0..ROUNDS {
        for (method, count) in [("POST", 1), ("DELETE", 0)] {
            let after = change_and_kill(peer, (method, "/v1/bans?who=stranger", ""), "/v1/bans")?;
            ensure!(items(&after["bans"]).len() == count, "after {method}: {after}");
        }
    }
    Ok(())
}

#[test]
fn a_ban_that_cannot_be_saved_is_not_confirmed() -> anyhow::Result<()> {
    let [peer] = &network(["peer"])?;
    let _running = peer.start()?;
    let file = peer.state().join("bans.json");
    let ban = || request(peer, "POST", "/v1/bans?who=stranger");
    std::fs::create_dir(&file)?;
    for _ in 0..2 {
        ensure_refused(&ban()?, 503, "bans.json")?;
    }
    std::fs::remove_dir(&file)?;
    ensure!(ban()?.code == 200 && std::fs::read_to_string(file)?.contains("stranger"));
    Ok(())
}

#[test]
fn damaged_bans_are_a_problem_until_the_kept_file_is_deleted() -> anyhow::Result<()> {
    let [peer] = &network(["peer"])?;
    let await_problem = |is_expected: bool| {
        await_answer(peer, "/v1/problems", |list| {
            let names_file = |problem: &Value| {
                problem["code"] == "ConfigFaulty"
                    && contains_text(&problem["message"], "bans.json.unreadable")
            };
            items(&list["problems"]).iter().any(names_file) == is_expected
        })
    };
    peer.start()?.stop()?;
    let damaged = r#"[{"who":"stranger""#;
    std::fs::write(peer.state().join("bans.json"), damaged)?;
    let running = peer.start()?;
    await_problem(true)?;
    ensure!(request(peer, "POST", "/v1/bans?who=stranger")?.code == 200);
    running.stop()?;

    let _running = peer.start()?;
    await_problem(true)?;
    let shown = peer.cli(&["status"])?.text();
    ensure!(shown.contains("bans.json was damaged"), "{shown}");
    let kept = peer.state().join("bans.json.unreadable");
    assert_eq!(std::fs::read_to_string(&kept)?, damaged);
    std::fs::remove_file(kept)?;
    await_problem(false).map(drop)
}

#[test]
fn a_discarded_transaction_stays_out_of_the_outbox_after_a_kill() -> anyhow::Result<()> {
    let [peer] = &network(["peer"])?;
    let id = peer.start().and_then(|_running| submit(peer, "news", b"for no other peer"))?;
    let after = change_and_kill(peer, ("POST", &format!("/v1/outbox/discard?id={id}"), ""), "/v1/status")?;
    ensure!(after["outbox"] == 0, "{after}");
    Ok(())
}

#[test]
fn changes_of_cursors_and_registers_survive_a_kill() -> anyhow::Result<()> {
    let [peer] = &network(["peer"])?;
    let after = change_and_kill(peer, ("POST", "/v1/cursors/shop/take?wait=50", ""), "/v1/cursors")?;
    assert_eq!(after["cursors"][0]["name"], "shop");
    let after = change_and_kill(peer, ("DELETE", "/v1/cursors/shop", ""), "/v1/cursors")?;
    assert_eq!(after["cursors"], json!([]));

    let register = format!("/v1/registers/{ORDERS}");
    let changes = [
        ("/v1/registers".to_owned(), r#"{"name": "orders"}"#),
        (format!("{register}/add"), r#"{"peers": ["shop"]}"#),
        (format!("{register}/remove"), r#"{"peers": ["shop"]}"#),
        (format!("{register}/retention"), r#"{"age": "30d"}"#),
    ];
    for (number, (path, body)) in changes.iter().enumerate() {
        assert_eq!(change_and_kill(peer, ("POST", path, body), &register)?["number"], number + 1, "{path}");
    }
    Ok(())
}
