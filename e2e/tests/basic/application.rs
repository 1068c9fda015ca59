//! The application-facing behaviour of real peers: acknowledgement levels, states, streams.

use std::process::Stdio;

use anyhow::Context as _;
use rustix::process::Signal;
use sorcha_e2e::client::SOON;
use sorcha_e2e::network::Network;
use sorcha_e2e::process::kill;
use sorcha_e2e::{plain, programs, wait};

fn json(text: &[u8]) -> anyhow::Result<serde_json::Value> {
    Ok(serde_json::from_slice(text)?)
}

#[test]
fn a_submission_waits_for_holders_and_reports_their_number() -> anyhow::Result<()> {
    let network = Network::start("holders", 3)?;
    network.await_linked(3)?;
    let submit = ["submit", "--text", "held", "--ack", "2", "--wait", "30s", "-o", "json"];
    let receipt = json(&network.cli("peers-0", &submit)?.ok()?.out)?;
    assert_eq!((&receipt["holders"], &receipt["pending"]), (&2.into(), &false.into()));

    // One of the two other peers is frozen, so only one can hold the transaction. The submission is still
    // accepted.
    let frozen = network.endpoint("-2")?;
    kill(frozen.pid, Signal::STOP);
    let submit = ["submit", "--text", "half", "--ack", "2", "--wait", "10s", "-o", "json"];
    let ran = network.cli("peers-0", &submit)?;
    kill(frozen.pid, Signal::CONT);
    assert_eq!(ran.code, Some(5), "{}", ran.err);
    assert!(ran.err.contains("is accepted and durable at this peer"), "{}", ran.err);
    let receipt = json(&ran.out)?;
    assert_eq!((&receipt["holders"], &receipt["pending"]), (&1.into(), &true.into()));
    let id = receipt["id"].as_str().context("an id")?;
    let held = ["holders", id, "--wanted", "2", "--wait", "30s"];
    network.cli("peers-0", &held)?.ok().context("the other one gets it when it goes on")?;
    Ok(())
}

#[test]
fn a_lone_peer_is_offline_keeps_its_submissions_and_comes_back_online() -> anyhow::Result<()> {
    let network = Network::start("offline", 2)?;
    network.await_linked(2)?;
    let other = network.endpoint("-1")?;
    kill(other.pid, Signal::STOP);
    wait::until("it is offline", SOON, || {
        let status = network.status("peers-0").ok()?;
        (status["state"] == "offline").then_some(())
    })?;
    let ran = network.cli("peers-0", &["submit", "--text", "kept", "--ack", "1", "--wait", "1s"])?;
    assert_eq!(ran.code, Some(5), "{}", ran.err);
    let listed = json(&network.cli("peers-0", &["outbox", "list", "-o", "json"])?.ok()?.out)?;
    let entries = listed["entries"].as_array().context("entries")?;
    assert_eq!(entries.len(), 1, "{listed}");
    assert_eq!(entries[0]["undeliverable"], "", "being offline is no fault of a transaction");
    kill(other.pid, Signal::CONT);
    wait::until("it is online and the outbox is empty", SOON, || {
        let status = network.status("peers-0").ok()?;
        (status["state"] == "online" && status["outbox"] == 0).then_some(())
    })?;
    Ok(())
}

#[test]
fn a_stream_over_http_delivers_transactions_of_other_peers() -> anyhow::Result<()> {
    let network = Network::start("streams", 2)?;
    network.await_linked(2)?;
    let id = network.submit("peers-1", "over http")?;
    network.await_held("peers-0", std::slice::from_ref(&id), SOON)?;
    let peer = network.endpoint("-0")?;
    let (code, cursors) = plain::ask(&peer.api, "/v1/cursors").context("it answers")?;
    assert_eq!((code, cursors.contains("\"cursors\":[]")), (200, true), "{cursors}");
    let tail = [
        "tail",
        "--cursor",
        "app",
        "--yes",
        "--origin",
        "streams-peers-1",
        "--count",
        "1",
        "--raw",
        "--timeout",
        "20s",
    ];
    let output = network.cli("peers-0", &tail)?.ok()?;
    assert_eq!(output.out, b"over http");
    let output = network.cli("peers-0", &["cursors", "show", "app", "-o", "json"])?.ok()?;
    assert_eq!(json(&output.out)?["behind"], 0);
    Ok(())
}

#[test]
fn a_reader_with_a_cursor_goes_on_when_its_peer_is_restarted_and_prints_nothing_twice() -> anyhow::Result<()>
{
    let network = Network::start("reader", 2)?;
    network.await_linked(2)?;
    let endpoints = network.endpoints_file()?;
    let reader = programs::command("sorcha-peer")
        .arg("--endpoints")
        .arg(endpoints)
        .args([
            "--peer",
            "0",
            "--timeout",
            "120s",
            "tail",
            "--cursor",
            "billing",
            "--yes",
            "--raw",
            "--count",
            "6",
        ])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let mut wanted = String::new();
    for (number, signal) in [(0, Some(Signal::TERM)), (1, Some(Signal::KILL)), (2, None)] {
        for part in ["a", "b"] {
            let text = format!("{number}{part};");
            network.submit("1", &text)?;
            wanted += &text;
        }
        // The reader acknowledges a transaction after printing it.
        wait::until("the reader has got them", SOON, || {
            let cursors = json(&network.cli("0", &["cursors", "list", "-o", "json"]).ok()?.out).ok()?;
            let held = network.status("0").ok()?["transactions"].as_u64()?;
            (cursors["cursors"][0]["behind"] == 0 && held == 2 * (number + 1)).then_some(())
        })?;
        if let Some(signal) = signal {
            let pid = network.endpoint("-0")?.pid;
            kill(pid, signal);
            wait::until("the peer is restarted", SOON, || {
                network.endpoint("-0").ok().filter(|now| now.pid != pid)
            })?;
            network.await_linked(2)?;
        }
    }
    let ended = reader.wait_with_output()?;
    let stderr = String::from_utf8_lossy(&ended.stderr);
    assert_eq!(ended.status.code(), Some(0), "{stderr}");
    assert_eq!(String::from_utf8(ended.stdout)?, wanted, "{stderr}");
    assert!(stderr.contains("cursor billing goes on when the peer answers"), "{stderr}");
    Ok(())
}
