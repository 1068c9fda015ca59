//! The cases of `sorcha-peer consume` that need a scripted peer, a released peer or several serving peers.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::ensure;
use rustix::process::Signal;
use serde_json::json;
use sorcha_e2e::client::{await_answer, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::process::Process;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{process, programs, released_programs};

use crate::consumers::STEP_MAX;
use crate::consumers::client::{Client, await_line, await_while};
use crate::consumers::mock::{Mock, answer};
use crate::consumers::once::administer;
use crate::consumers::pool::Pool;
use crate::consumers::tls_mock::Root;

fn consume(api: &str, options: &[&str]) -> anyhow::Result<Worker> {
    Worker::start(programs::command("sorcha-peer").args(["--api", api, "consume", "billing"]).args(options))
}

#[test]
fn a_gap_stops_the_command_unless_it_is_handled_or_skipped() -> anyhow::Result<()> {
    let cases: [(&[&str], i32, &str, &str); 4] = [
        (&[], 1, "positions 1 to 81 were deleted before they were consumed", "-"),
        (&["--on-missed", "false"], 1, "'gap' has failed: exit code 1", "-"),
        (&["--on-missed", "cat >&2"], 0, r#""to":81"#, "aa"),
        (&["--skip-missed"], 0, "warning: the transactions with the positions 1 to 81", "aa"),
    ];
    for (options, code, message, results) in cases {
        let order = json!({
            "event": "transaction", "id": "9f", "register": "orders", "origin": "office", "publishedUnixMs": 1,
            "bodyBytes": 5, "body": "aGVsbG8=",
        });
        let batch = json!({"batch": "7-1", "acknowledged": false, "events": [{"event": "gap", "from": 1, "to": 81}, order]});
        let is_sent = AtomicBool::new(false);
        let mock = Mock::start(move |_| {
            if is_sent.swap(true, Ordering::Relaxed) {
                let empty =
                    json!({"batch": "", "acknowledged": true, "extended": true, "lost": [], "events": []});
                return answer("200 OK", &empty.to_string());
            }
            answer("200 OK", &batch.to_string())
        })?;
        let mut worker = consume(&mock.address, &[&["--exec", "cat"], options].concat())?;
        let report = format!("done=7-1&results={results} ");
        await_while(std::slice::from_mut(&mut worker), &report, |_| {
            mock.requests().iter().any(|request| request.contains(&report))
        })?;
        if code == 0 {
            process::kill(worker.pid(), Signal::TERM);
        }
        let output = worker.finish(STEP_MAX)?;
        ensure!(output.code == Some(code) && output.err.contains(message), "{options:?}: {output:?}");
        assert_eq!(output.text(), if code == 0 { "hello" } else { "" });
    }
    Ok(())
}

#[test]
fn the_command_works_with_a_peer_of_0_4_0() -> anyhow::Result<()> {
    let released = released_programs!();
    let peer = Solo::prepare("old")?.by(&released.peer);
    let _running = peer.start()?;
    submit(&peer, "orders", b"first ")?;
    submit(&peer, "orders", b"second ")?;
    // The very first run fails.
    let failed = peer.path().join("failed").display().to_string();
    let script = format!("cat; [ -e {failed} ] || {{ touch {failed}; false; }}");
    let worker = consume(&peer.api(), &["--exec", &script, "--backoff", "20ms"])?;
    await_answer(&peer, "/v1/cursors/billing", |cursor| {
        cursor["behind"] == 0 && worker.output().contains("second")
    })?;
    assert_eq!(worker.output(), "first first second ");
    Ok(())
}

/// Disturbs the one of three peers that serves the cursor, and expects an event from another peer to arrive.
fn check_failover(
    client: &Client,
    disturb: impl FnOnce(&Pool, usize, &Process) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let pool = Pool::prepare(3)?;
    let running = pool.start()?;
    let mut worker = pool.connect(client, 0).handle("env", &json!({}))?;
    administer(&pool.peers[0], "POST", "/v1/transactions?register=events&ack=2", "before")?;
    await_line(&mut worker, "done before")?;
    let server = pool.find_server()?;
    disturb(&pool, server, &running[server])?;
    administer(&pool.peers[(server + 1) % 3], "POST", "/v1/transactions?register=events", "after")?;
    await_line(&mut worker, "done after")
}

pub(crate) fn the_worker_leaves_a_serving_peer_that_is_cut_off(client: &Client) -> anyhow::Result<()> {
    // The bans stand for a firewall between the peers.
    check_failover(client, |pool, server, _| {
        for other in [(server + 1) % 3, (server + 2) % 3] {
            pool.peers[server].cli(&["ban", &pool.peers[other].uri()])?.ok()?;
        }
        Ok(())
    })
}

pub(crate) fn the_worker_leaves_a_serving_peer_that_is_frozen(client: &Client) -> anyhow::Result<()> {
    check_failover(client, |_, _, process| {
        process.signal(Signal::STOP);
        Ok(())
    })
}

pub(crate) fn an_empty_register_gets_a_warning_on_the_port_for_applications(
    client: &Client,
) -> anyhow::Result<()> {
    let pool = Pool::prepare(2)?;
    let _running = pool.start()?;
    let mut worker = pool.connect(client, 0).handle("env", &json!({}))?;
    await_while(std::slice::from_mut(&mut worker), "the warning", |workers| {
        workers[0].errors().contains("no transaction in register events")
    })
}

pub(crate) fn a_wrong_root_or_token_ends_the_worker(client: &Client) -> anyhow::Result<()> {
    let pool = Pool::prepare(2)?;
    let _running = pool.start()?;
    let other_root = Root::new()?;
    for (variable, value, code, message) in
        [("SORCHA_CA", other_root.pem.as_str(), 3, "is not trusted"), ("SORCHA_TOKEN", "wrong", 4, "token")]
    {
        let output =
            pool.connect(client, 0).with(variable, value).handle("env", &json!({}))?.finish(STEP_MAX)?;
        ensure!(output.code == Some(code) && output.err.contains(message), "{variable}: {output:?}");
    }
    Ok(())
}
