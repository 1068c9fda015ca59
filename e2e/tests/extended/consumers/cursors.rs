//! A cursor is read, moved, used with another filter, and freed from a transaction that keeps failing.

use std::time::{Duration, SystemTime};

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::peer::Solo;

use crate::consumers::STEP_MAX;
use crate::consumers::client::{Client, await_line, await_while, printed};
use crate::consumers::handlers::handle_until;
use crate::consumers::leases::read_cursor;
use crate::consumers::mock::{Mock, answer};
use crate::consumers::once::{administer, submit_events};

pub(crate) fn a_cursor_is_moved_and_reports_its_lag(client: &Client) -> anyhow::Result<()> {
    let peer = client.prepare_peer("office")?;
    let _running = peer.start()?;
    administer(&peer, "POST", "/v1/cursors/main/take?register=events", "")?;
    submit_events(&peer, 0..3)?;
    std::thread::sleep(Duration::from_millis(100));
    let between = SystemTime::UNIX_EPOCH.elapsed()?.as_millis().to_string();
    std::thread::sleep(Duration::from_millis(100));
    submit_events(&peer, 3..5)?;
    for (to, behind) in [("latest", 0), (between.as_str(), 2), ("earliest", 5)] {
        let cursor = client.run(["cursor", &peer.api(), "main", to])?.ok()?.json()?;
        assert_eq!(cursor, json!({"behind": behind, "parked": 0, "retrying": 0, "stuck": false}), "{to}");
    }

    let mut stuck = read_cursor(&peer);
    stuck["parked"] = 2.into();
    stuck["retrying"] = 3.into();
    stuck["stuck"] = "a transaction keeps failing".into();
    let mock = Mock::start(move |_| answer("200 OK", &stuck.to_string()))?;
    let cursor = client.run(["cursor", &mock.address, "main", "-"])?.ok()?.json()?;
    assert_eq!(cursor, json!({"behind": 5, "parked": 2, "retrying": 3, "stuck": true}));
    Ok(())
}

pub(crate) fn a_worker_with_another_filter_waits_its_turn_and_skips_nothing(
    client: &Client,
) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let start = |name: &str, registers: &[&str]| {
        client.handle(&peer.api(), &json!({"registers": registers, "stop": peer.path().join(name)}))
    };
    submit_events(&peer, 0..1)?;
    let mut billing = start("billing", &["events", "stock"])?;
    await_line(&mut billing, "done event-0")?;
    let mut mistaken = start("mistaken", &["news"])?;
    await_while(std::slice::from_mut(&mut mistaken), "the second worker warns", |workers| {
        !workers[0].errors().is_empty()
    })?;
    std::fs::write(peer.path().join("billing"), "")?;
    billing.finish(STEP_MAX)?.ok()?;

    submit_events(&peer, 1..3)?;
    administer(&peer, "POST", "/v1/transactions?register=news", "headline")?;
    await_line(&mut mistaken, "done headline")?;
    std::fs::write(peer.path().join("mistaken"), "")?;
    mistaken.finish(STEP_MAX)?.ok()?;
    let done =
        handle_until(client, &peer.api(), "main", json!({"registers": ["stock", "events"]}), "done event-2")?;
    assert_eq!(done, ["done event-1 1", "done event-2 1"]);
    Ok(())
}

pub(crate) fn a_worker_goes_on_when_its_failing_transaction_is_dropped(
    client: &Client,
) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    submit_events(&peer, 0..3)?;
    let mut workers = [client.handle(&peer.api(), &json!({"bad": "event-0", "backoff": 0.2}))?];
    await_line(&mut workers[0], "failed event-0 2")?;
    let dropped = administer(&peer, "POST", "/v1/cursors/main/failing/drop?all=true", "")?.json();
    ensure!(dropped["count"] == 1, "{dropped}");
    await_while(&mut workers, "the rest is acknowledged", |_| read_cursor(&peer)["behind"] == 0)?;
    assert_eq!(printed(&workers, "done"), ["done event-1 1", "done event-2 1"]);
    Ok(())
}
