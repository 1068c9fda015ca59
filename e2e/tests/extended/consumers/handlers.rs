//! `consume`: a handler that returns acknowledges its transaction, one that raises fails it, and cancelling
//! waits for running handlers.

use std::time::Duration;

use anyhow::ensure;
use serde_json::{Value, json};
use sorcha_e2e::peer::Solo;

use crate::consumers::STEP_MAX;
use crate::consumers::client::{Client, await_line, await_while, printed};
use crate::consumers::fetching::take_remaining;
use crate::consumers::leases::read_cursor;
use crate::consumers::mock::{Mock, answer, batch, transaction};
use crate::consumers::once::{administer, submit_events};
use crate::consumers::parking::{count_different, list_parked};

/// Seconds. Such a lease does not end within a test.
const ENDLESS_LEASE: u32 = 3_000;

/// Runs the job `handle` until it prints a line that begins with `last`, and cancels it. Returns what its
/// handlers have printed.
pub(crate) fn handle_until(
    client: &Client,
    address: &str,
    cursor: &str,
    mut options: Value,
    last: &str,
) -> anyhow::Result<Vec<String>> {
    let directory = tempfile::tempdir()?;
    let stop = directory.path().join("stop");
    options["stop"] = json!(stop);
    let mut worker = client.start(["handle", address, cursor, &options.to_string()])?;
    await_line(&mut worker, last)?;
    std::fs::write(stop, "")?;
    let output = worker.finish(STEP_MAX)?.ok()?.text();
    Ok(output.lines().filter(|line| !["stopping", "stopped"].contains(line)).map(str::to_owned).collect())
}

pub(crate) fn consume_retries_a_failed_transaction_before_later_ones(client: &Client) -> anyhow::Result<()> {
    let peer = client.prepare_peer("office")?;
    let _running = peer.start()?;
    submit_events(&peer, 0..3)?;
    let options = json!({"bad": "event-1", "badAttempts": 2, "backoff": 0.02});
    assert_eq!(
        handle_until(client, &peer.api(), "main", options, "done event-2")?,
        ["done event-0 1", "failed event-1 1", "failed event-1 2", "done event-1 3", "done event-2 1"]
    );
    assert_eq!(read_cursor(&peer)["behind"], 0);

    submit_events(&peer, 3..10)?;
    let options = json!({"concurrency": 4, "bad": "event-4", "badAttempts": 1, "backoff": 0.02});
    await_while(&mut [client.handle(&peer.api(), &options)?], "all is done and acknowledged", |workers| {
        count_different(workers, "done") == 7 && read_cursor(&peer)["behind"] == 0
    })
}

pub(crate) fn stopping_consume_finishes_running_handlers_and_returns_the_rest(
    client: &Client,
) -> anyhow::Result<()> {
    let peer = client.prepare_peer("office")?;
    let _running = peer.start()?;
    submit_events(&peer, 0..4)?;
    for (cursor, concurrency) in [("cancelled", 1_usize), ("concurrent", 2), ("closed", 1)] {
        let hold = tempfile::NamedTempFile::new()?;
        let stop = peer.path().join(cursor);
        let options = json!({
            "slow": ["event-0", "event-1"], "hold": hold.path(), "stop": stop, "close": cursor == "closed",
            "concurrency": concurrency, "lease": ENDLESS_LEASE,
        });
        let mut worker = client.start(["handle", &peer.api(), cursor, &options.to_string()])?;
        for number in 0..concurrency {
            await_line(&mut worker, &format!("begun event-{number}"))?;
        }
        std::fs::write(stop, "")?;
        await_line(&mut worker, "stopping")?;
        hold.close()?;
        let output = worker.finish(STEP_MAX)?.ok()?.text();
        ensure!(
            output.matches("done").count() == concurrency && output.ends_with("stopped\n"),
            "{cursor}: {output}"
        );
        let rest: Vec<String> = (concurrency..4).map(|number| format!("event-{number}:1")).collect();
        assert_eq!(take_remaining(&peer, cursor)?, rest, "{cursor}");
    }
    Ok(())
}

pub(crate) fn a_slow_handler_and_a_failing_one_hold_up_no_other(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let hold = tempfile::NamedTempFile::new()?;
    submit_events(&peer, 0..10)?;
    let options = json!({
        "concurrency": 4, "slow": ["event-0"], "hold": hold.path(), "bad": "event-3", "parkAfter": 3, "backoff": 0.02,
    });
    let mut workers = [client.handle(&peer.api(), &options)?];
    await_line(&mut workers[0], "done event-9")?;
    submit_events(&peer, 10..15)?;
    await_while(&mut workers, "one is parked, and only the slow one is left", |workers| {
        printed(workers, "done").len() >= 13 && !list_parked(&peer).is_empty()
    })?;
    hold.close()?;
    await_while(&mut workers, "all is acknowledged", |_| read_cursor(&peer)["behind"] == 0)?;
    assert_eq!((printed(&workers, "done").len(), count_different(&workers, "done")), (14, 14));
    assert_eq!(printed(&workers, "failed"), ["failed event-3 1", "failed event-3 2", "failed event-3 3"]);
    let parked = list_parked(&peer);
    ensure!(parked.len() == 1 && parked[0]["reason"].to_string().contains("no such customer"), "{parked:?}");
    Ok(())
}

pub(crate) fn the_order_survives_a_killed_worker(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    submit_events(&peer, 0..1)?;
    let hanging = json!({"slow": ["event-0"], "hold": peer.config_file(), "lease": ENDLESS_LEASE});
    let mut first = client.handle(&peer.api(), &hanging)?;
    await_line(&mut first, "begun")?;
    drop(first);
    submit_events(&peer, 1..2)?;
    let mut second = client.handle(&peer.api(), &json!({}))?;
    // A worker that does not wait for the leased event takes the next one in this time.
    std::thread::sleep(Duration::from_secs(3));
    administer(&peer, "POST", "/v1/cursors/main/release", "")?;
    await_line(&mut second, "done event-1")?;
    ensure!(second.output().starts_with("done event-0"), "{}", second.output());
    Ok(())
}

pub(crate) fn gaps_and_erasures_are_handled_between_concurrent_handlers(
    client: &Client,
) -> anyhow::Result<()> {
    let event = |id: &str, body: &str| {
        let mut event = transaction(3, Some(body));
        event["id"] = id.repeat(32).into();
        event["attempt"] = 1.into();
        event
    };
    let erasure = json!({
        "event": "erasure", "id": "e1", "register": "solo.test/customers", "signer": "owner", "issuedUnixMs": 1500,
        "reason": "asked", "transactions": ["a1"], "unconfirmed": [],
    });
    let gap = json!({"event": "gap", "from": 1, "to": 81, "reason": "another filter"});
    let first =
        std::cell::Cell::new(Some(batch("7-1", &[event("a1", "b25l"), gap, erasure, event("b2", "dHdv")])));
    let mock = Mock::start(move |request| {
        if request.contains("/extend") {
            return answer("200 OK", r#"{"extended":true}"#);
        }
        std::thread::sleep(Duration::from_millis(50));
        answer("200 OK", &first.take().unwrap_or_else(|| batch("", &[])))
    })?;
    let hold = tempfile::NamedTempFile::new()?;
    let options = json!({"concurrency": 4, "erasures": true, "slow": ["one"], "hold": hold.path()});
    let mut worker = client.handle(&mock.address, &options)?;
    await_line(&mut worker, "begun")?;
    hold.close()?;
    await_line(&mut worker, "done two")?;
    assert_eq!(worker.output(), "begun one 1\ndone one 1\ngap 1 81 another filter\nerasure e1\ndone two 1\n");
    Ok(())
}

pub(crate) fn a_handler_that_cannot_run_acknowledges_nothing(client: &Client) -> anyhow::Result<()> {
    let mock = Mock::with_batch(vec![transaction(3, Some("b25l"))], String::new())?;
    let output = client.handle(&mock.address, &json!({"unusable": true}))?.finish(STEP_MAX)?;
    ensure!(output.code != Some(0) && output.err.contains("AsyncPeer"), "{}", output.err);
    assert_eq!(mock.acknowledged(), 0);
    Ok(())
}
