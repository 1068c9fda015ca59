//! A consumer keeps its batch while it works, saves its progress, and says when it has lost the batch or
//! failed.

use anyhow::ensure;
use serde_json::{Value, json};
use sorcha_e2e::peer::Solo;

use crate::consumers::client::{Client, await_while, printed};
use crate::consumers::mock::{Mock, answer, batch, transaction};
use crate::consumers::once::{administer, submit_events};

/// Seconds. The libraries extend a lease every 2 s, so a worker on a busy machine may stall for 10 s.
const LEASE: u32 = 12;
const LOST: &str = "the lease of a batch is lost";

/// The state of the cursor `main`; null while there is none.
pub(crate) fn read_cursor(peer: &Solo) -> Value {
    administer(peer, "GET", "/v1/cursors/main", "").map_or_default(|answer| answer.json())
}

pub(crate) fn a_handler_that_takes_longer_than_the_lease_keeps_its_batch(
    client: &Client,
) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    submit_events(&peer, 0..20)?;
    let options = json!({"batches": true, "lease": LEASE, "slow": "event-3", "seconds": LEASE + 2});
    let mut workers = [client.work(&peer.api(), &options)?, client.work(&peer.api(), &options)?];
    await_while(&mut workers, "all is acknowledged", |workers| {
        printed(workers, "begun").len() > 1
            || (printed(workers, "done").len() >= 20 && read_cursor(&peer)["behind"] == 0)
    })?;
    assert_eq!(printed(&workers, "begun"), ["begun event-3 1"]);
    assert_eq!(printed(&workers, "done").len(), 20);
    assert_eq!(workers.map(|worker| worker.errors()), ["", ""]);
    Ok(())
}

pub(crate) fn progress_within_a_batch_survives_a_kill(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    submit_events(&peer, 0..5)?;
    let first = client.work(&peer.api(), &json!({"lease": LEASE, "slow": "event-3", "seconds": 3_000}))?;
    await_while(&mut [first], "three events are acknowledged", |_| read_cursor(&peer)["behind"] == 2)?;
    let mut second = [client.work(&peer.api(), &json!({}))?];
    await_while(&mut second, "the rest is handled", |workers| printed(workers, "done").len() >= 2)?;
    let done = printed(&second, "done");
    ensure!(done[0] == "done event-3 2" && done[1].starts_with("done event-4 "), "{done:?}");
    Ok(())
}

pub(crate) fn a_lost_lease_is_reported_and_its_rest_is_left(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    submit_events(&peer, 0..3)?;
    let hold = tempfile::NamedTempFile::new()?;
    let mut workers =
        vec![client.work(&peer.api(), &json!({"slow": "event-0", "seconds": 0, "hold": hold.path()}))?];
    await_while(&mut workers, "the slow event is begun", |workers| !printed(workers, "begun").is_empty())?;
    administer(&peer, "POST", "/v1/cursors/main/release", "")?;
    workers.push(client.work(&peer.api(), &json!({}))?);
    await_while(&mut workers, "the loss is reported", |workers| workers[0].errors().contains(LOST))?;
    hold.close()?;
    await_while(&mut workers, "all is acknowledged", |workers| {
        let has_finished = !printed(&workers[..1], "done event-0").is_empty();
        has_finished && read_cursor(&peer)["behind"] == 0
    })?;
    assert_eq!(printed(&workers, "done event-2").len(), 1, "{:?}", printed(&workers, ""));
    Ok(())
}

pub(crate) fn a_handler_that_hangs_loses_its_batch(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    submit_events(&peer, 0..1)?;
    let hanging = json!({"lease": 1, "workMax": 1, "slow": "event-0", "seconds": 3_000});
    let mut workers = vec![client.work(&peer.api(), &hanging)?];
    await_while(&mut workers, "the event is begun", |workers| !printed(workers, "begun").is_empty())?;
    workers.push(client.work(&peer.api(), &json!({}))?);
    await_while(&mut workers, "the other worker has it", |workers| {
        let errors = workers[0].errors();
        printed(workers, "done") == ["done event-0 2"]
            && (errors.contains("no progress") || errors.contains(LOST))
    })
}

pub(crate) fn a_failure_is_reported_with_what_is_processed(client: &Client) -> anyhow::Result<()> {
    let event = |body| {
        let mut event = transaction(3, Some(body));
        event["attempt"] = 1.into();
        event
    };
    for (options, acknowledgement) in [
        (json!({"bad": "two"}), "processed=1&failed=1&reason=no+such+customer"),
        (json!({"bad": "two", "leave": true}), "processed=1&failed=1&reason=the+consumer+has+left+its+loop"),
        (json!({"bad": "two", "batches": true}), "processed=0&failed=3&reason=no+such+customer"),
        (json!({}), "processed=3&failed=0 "),
    ] {
        // "one", "two" and "six".
        let events = ["b25l", "dHdv", "c2l4"].map(event);
        let mock = Mock::start(move |request| {
            let late = r#"{"batch":"","events":[],"acknowledged":false,"warning":"everything is leased"}"#;
            match (request.contains("/extend"), request.contains("&done=")) {
                (true, _) => answer("200 OK", r#"{"extended":true}"#),
                (_, true) => answer("200 OK", late),
                _ => answer("200 OK", &batch("7-1", &events)),
            }
        })?;
        let mut options = options;
        options["backoff"] = 0.01.into();
        let mut workers = [client.work(&mock.address, &options)?];
        let count_done = || mock.requests().iter().filter(|request| request.contains("&done=")).count();
        await_while(&mut workers, "the answer is reported", |workers| {
            let errors = workers[0].errors();
            let has_repeated = count_done() > 3 || options["leave"] == true;
            errors.contains(LOST) && errors.contains("everything is leased") && has_repeated
        })?;
        assert_eq!(
            workers[0].errors().matches("everything is leased").count(),
            1,
            "it is logged once a minute"
        );
        let requests = mock.requests().join("\n").replace("%20", "+");
        ensure!(requests.contains(&format!("&done=7-1&{acknowledgement}")), "{options}: {requests}");
        ensure!(!requests.contains("parkAfter") && !requests.contains("backoff"), "{requests}");
    }
    Ok(())
}

pub(crate) fn a_loop_keeps_its_lease_through_slow_and_failing_work(client: &Client) -> anyhow::Result<()> {
    let peer = client.prepare_peer("office")?;
    let _running = peer.start()?;
    submit_events(&peer, 0..3)?;
    // The slow event outlasts an attempt to extend the lease.
    let options = json!({"slow": "event-0", "seconds": 2.5, "bad": "event-2", "backoff": 0.01});
    let mut workers = [client.work(&peer.api(), &options)?];
    await_while(&mut workers, "the bad event comes again", |workers| printed(workers, "failed").len() > 1)?;
    assert_eq!(printed(&workers, "done"), ["done event-0 1", "done event-1 1"]);
    ensure!(!workers[0].errors().contains(LOST), "{}", workers[0].errors());
    Ok(())
}
