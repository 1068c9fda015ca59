//! The cases of `sorcha-peer consume` that need a scripted or a released peer.

use anyhow::ensure;
use rustix::process::Signal;
use serde_json::json;
use sorcha_e2e::client::{await_answer, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::released::Release;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{process, programs, released_programs};

use crate::consumers::STEP_MAX;
use crate::consumers::client::await_while;
use crate::consumers::mock::{Mock, answer};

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
        let is_sent = std::sync::atomic::AtomicBool::new(false);
        let mock = Mock::start(move |_| {
            if is_sent.swap(true, std::sync::atomic::Ordering::Relaxed) {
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
fn the_command_works_with_a_peer_of_0_3_0() -> anyhow::Result<()> {
    let released = released_programs!("the_command_works_with_a_peer_of_0_3_0", Release::Fourth);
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
