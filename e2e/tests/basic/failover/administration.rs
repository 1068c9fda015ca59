//! Moves a cursor, and parks and drops its failing transactions, over REST and with the command line.

use std::time::Duration;

use anyhow::ensure;
use http::Method;
use jiff::Timestamp;
use serde_json::json;
use sorcha_e2e::client::{await_log, items, text};
use sorcha_e2e::wait;

use crate::failover::caller::{Api, Caller, on_both_apis};

/// Failed transactions stay failing for the whole test.
const PATIENT: &str = "parkAfter=1000&backoff=1h";

#[test]
fn a_cursor_moves_back_and_forward_and_stays_there_when_its_peer_stops() -> anyhow::Result<()> {
    on_both_apis(|caller| {
        let missing = caller.administer("move", &["--to", "earliest"])?;
        ensure!(missing.code == Some(4) && missing.err.contains("no cursor"), "{missing:?}");
        let early = caller.publish(&["orders"])?;
        caller.expect("", &early)?;
        // Times of arrival count milliseconds.
        std::thread::sleep(Duration::from_millis(5));
        let between = format!("{:.3}", Timestamp::now());
        let late = caller.publish(&["orders"; 3])?;
        caller.expect("", &late)?;

        let moved = caller.post(&format!("move?to={between}"))?;
        ensure!(moved["behind"] == 3, "{moved}");
        caller.expect("", &late)?;
        caller.administer("move", &["--to", &between])?.ok()?;
        caller.take_exactly(3, "")?;

        // Neither that lease nor the progress at the other peers undoes the move.
        let moved = caller.administer("move", &["--to", "earliest", "-o", "json"])?.ok()?.json()?;
        ensure!(moved["behind"] == 4, "{moved}");
        caller.stop_peer(caller.peer)?;
        if caller.api == Api::Local {
            caller.start_stopped_peers()?;
        }
        caller.expect("", &[early, late].concat())?;
        caller.start_stopped_peers()?;

        caller.publish(&["orders"])?;
        let moved = caller.post("move?to=latest")?;
        ensure!(moved["behind"] == 0, "{moved}");
        let next = caller.publish(&["orders"])?;
        caller.expect("", &next).map(drop)
    })
}

#[test]
fn failing_transactions_are_parked_or_dropped_on_request() -> anyhow::Result<()> {
    on_both_apis(|caller| {
        let orders = caller.publish(&["orders"; 5])?;
        let batch = caller.take_exactly(5, PATIENT)?;
        caller.finish(&batch, &format!("results=fffff&reason=unreadable&{PATIENT}"))?;
        for output in [caller.administer("drop", &["--all"])?.ok()?, caller.administer("retry", &[])?.ok()?] {
            ensure!(
                output.text().contains("so nothing was") && output.err.contains("--failing"),
                "{output:?}"
            );
        }
        let not_parked = caller.administer("drop", &[&orders[0]])?;
        ensure!(not_parked.code == Some(4) && not_parked.err.contains("--failing"), "{not_parked:?}");
        let unnamed = caller.send(caller.peer, &Method::POST, "/v1/cursors/c/failing/drop")?;
        ensure!(unnamed.code == 400, "{unnamed:?}");

        assert_eq!(
            caller.post(&format!("failing/park?id={}", orders[0]))?,
            json!({"count": 1, "remaining": 4})
        );
        assert_eq!(
            caller.administer("park", &[&orders[1][..8]])?.ok()?.text(),
            "parked 1 of 4 failing transactions\n"
        );
        assert_eq!(
            caller.post(&format!("failing/drop?id={}", orders[2]))?,
            json!({"count": 1, "remaining": 2})
        );
        assert_eq!(
            caller.administer("drop", &["--failing", "--all"])?.ok()?.text(),
            "dropped 2 of 2 failing transactions\n"
        );
        ensure!(caller.administer("park", &["--all"])?.ok()?.text().contains("nothing was parked"));

        caller.stop_peer(caller.peer)?;
        caller.start_stopped_peers()?;
        caller.expect(PATIENT, &[])?;
        let listed = caller.administer("parked", &[])?.ok()?.text();
        ensure!(listed.matches("unreadable").count() == 2, "{listed}");
        caller.administer("retry", &[])?.ok()?;
        caller.expect(PATIENT, &orders[..2]).map(drop)
    })
}

#[test]
fn a_cursor_whose_first_transaction_keeps_failing_is_shown_as_stuck_until_that_is_parked()
-> anyhow::Result<()> {
    let mut caller = Caller::start(Api::Port)?;
    let orders = caller.publish(&["orders"; 2])?;
    for _ in 0..10 {
        let batch = caller.take_exactly(1, "")?;
        caller.finish(&batch, "results=f")?;
    }
    let count_reports = |caller: &Caller| -> anyhow::Result<usize> {
        let peer = &caller.group.peers[caller.peer];
        let outputs = [
            caller.administer("show", &[])?.ok()?,
            peer.cli(&["cursors", "list"])?.ok()?,
            peer.cli(&["status"])?.ok()?,
        ];
        let cursor = caller.send(caller.peer, &Method::GET, "/v1/cursors/c")?.ok()?;
        let printed = outputs.iter().filter(|output| output.text().contains("is stuck")).count();
        Ok(printed + usize::from(cursor["stuck"].is_string()))
    };
    assert_eq!(count_reports(&caller)?, 4, "show, list, status and REST");
    let hint = "Only that peer shows";
    assert!(!caller.administer("show", &[])?.ok()?.text().contains(hint));
    let other = &caller.group.peers[(caller.peer + 1) % 3];
    wait::until("another peer names the serving peer", Duration::from_secs(60), || {
        other.cli(&["cursors", "show", "app/c"]).ok().filter(|shown| shown.text().contains(hint))
    })?;
    let commands: [&[&str]; 8] = [
        &["show", "c"],
        &["release", "c"],
        &["parked", "c"],
        &["retry", "c"],
        &["park", "c", "--all"],
        &["drop", "c", "--all"],
        &["move", "c", "--to", "latest"],
        &["delete", "c", "--dry-run"],
    ];
    for command in commands {
        let missing = other.cli(&[&["cursors"], command].concat())?;
        ensure!(missing.code == Some(4) && missing.err.contains("did you mean 'app/c'?"), "{missing:?}");
    }
    caller.administer("park", &["--all"])?.ok()?;
    caller.expect("", &orders[1..])?;
    assert_eq!(count_reports(&caller)?, 0);
    Ok(())
}

#[test]
fn the_peer_logs_a_worker_whose_lease_expires() -> anyhow::Result<()> {
    let mut caller = Caller::start(Api::Port)?;
    caller.publish(&["orders"])?;
    wait::until("the worker has a batch", Duration::from_secs(60), || {
        let batch = caller.post("take?wait=1s&worker=sleeper&lease=50ms").ok()?;
        (!items(&batch["events"]).is_empty()).then_some(())
    })?;
    caller.take_exactly(1, "")?;
    let peer = &caller.group.peers[caller.peer];
    await_log(peer, "a worker has let its lease expire")?;
    let log = peer.log();
    ensure!(
        log.lines().any(|line| ["WARN", "app/c", "sleeper", "events"].iter().all(|part| line.contains(part))),
        "{log}"
    );
    Ok(())
}

#[test]
fn a_deletion_at_another_peer_ends_the_consumers_instead_of_restarting_them() -> anyhow::Result<()> {
    let mut caller = Caller::start(Api::Port)?;
    caller.publish(&["orders"])?;
    let batch = caller.take_exactly(1, "")?;
    let take = format!("/v1/cursors/c/take?wait=30s&done={}", text(&batch["batch"]));
    let group = &caller.group;
    let serving = caller.peer;
    let (answer, deleted) = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| group.post(serving, &take));
        // The request waits for the next batch once it has acknowledged this one.
        let acknowledged = group.await_cursor("behind", 0);
        let deleted = acknowledged
            .and_then(|()| group.peers[(serving + 1) % 3].cli(&["cursors", "delete", "app/c", "--yes"]));
        (waiting.join().expect("no panic"), deleted)
    });
    let answer = answer?;
    let deleted = deleted?.ok()?;
    ensure!(deleted.err.contains("may be using cursor app/c"), "{deleted:?}");
    ensure!(answer.code == 409 && answer.body.to_string().contains("it was deleted"), "{answer:?}");
    Ok(())
}
