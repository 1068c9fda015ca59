//! `consume` commits the work of a handler together with its record, and `prune` deletes old records.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::libraries::Language;
use sorcha_e2e::peer::Solo;

use crate::consumers::STEP_MAX;
use crate::consumers::client::{Client, query_sqlite};
use crate::consumers::handlers::handle_until;
use crate::consumers::mock::{Mock, answer, batch};
use crate::consumers::once::{administer, submit_events};

/// Seconds. This is more than the day for which a peer remembers idempotency keys.
const PRUNE_AGE: u32 = 2 * 86_400;

/// Lets two cursors process four events into the empty table `handled`, and prunes their records. `query`
/// runs a statement.
pub(crate) fn consume_and_prune(
    client: &Client,
    peer: &Solo,
    database: &str,
    query: impl Fn(&str) -> anyhow::Result<String>,
) -> anyhow::Result<()> {
    let api = peer.api();
    let count = |table: &str| -> anyhow::Result<u32> {
        Ok(query(&format!("SELECT count(*) FROM {table}"))?.trim().parse()?)
    };
    submit_events(peer, 0..3)?;
    let failing = json!({"database": database, "bad": "event-1", "badAttempts": 2, "backoff": 0.02});
    let lines = handle_until(client, &api, "billing", failing, "done event-2")?;
    ensure!(count("handled")? == 3 && count("handled WHERE event = 'event-1'")? == 1, "{lines:?}");

    administer(peer, "POST", "/v1/cursors/billing/move?to=earliest", "")?;
    submit_events(peer, 3..4)?;
    for (cursor, new) in [("billing", 1), ("stock", 4)] {
        let lines = handle_until(client, &api, cursor, json!({"database": database}), "done event-3")?;
        assert_eq!(lines.len(), new, "{cursor}: {lines:?}");
    }

    let prune = |api: &str, cursor: &str, seconds: u32| {
        client.run(["prune", api, cursor, &json!({"database": database, "olderThan": seconds}).to_string()])
    };
    let too_young = prune(&api, "billing", 60_000)?;
    ensure!(too_young.code != Some(0), "an age below that of idempotency keys is accepted");
    // It stands for the peer after retention has deleted the transactions.
    let emptied = Solo::launch("emptied")?;
    for (cursor, left) in [("billing", 4), ("stock", 0)] {
        assert_eq!(prune(&emptied.api(), cursor, PRUNE_AGE)?.ok()?.text(), "0\n", "{cursor}");
        for (api, deleted) in [(&api, "0\n"), (&emptied.api(), "4\n")] {
            query("UPDATE sorcha_processed_at SET processed_ms = 1")?;
            assert_eq!(prune(api, cursor, PRUNE_AGE)?.ok()?.text(), deleted, "{cursor}");
        }
        assert_eq!((count("sorcha_processed")?, count("sorcha_processed_by")?), (left, left), "{cursor}");
    }
    assert_eq!((count("sorcha_processed_at")?, count("handled")?), (0, 8));
    Ok(())
}

pub(crate) fn consume_commits_each_transaction_once_and_its_records_are_pruned(
    client: &Client,
) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let database = peer.path().join("handled.db");
    consume_and_prune(client, &peer, &database.display().to_string(), |statement| {
        query_sqlite(&database, statement)
    })?;

    if matches!(client.language, Language::Python | Language::TypeScript) {
        let options = json!({"database": database, "concurrency": 2, "shared": true});
        let refused = client.handle(&peer.api(), &options)?.finish(STEP_MAX)?;
        ensure!(
            refused.code != Some(0) && refused.out.is_empty() && refused.err.contains("oncurrency"),
            "{}",
            refused.err
        );
    }
    Ok(())
}

pub(crate) fn pruning_keeps_the_records_on_every_page_although_the_peer_changes(
    client: &Client,
) -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let database = peer.path().join("handled.db");
    let query = |statement: &str| query_sqlite(&database, statement);
    let options = json!({"database": database, "olderThan": PRUNE_AGE}).to_string();
    submit_events(&peer, 0..4)?;
    handle_until(client, &peer.api(), "billing", json!({"database": database}), "done event-3")?;
    client.run(["prune", &peer.api(), "billing", &options])?.ok()?;
    query("UPDATE sorcha_processed_at SET processed_ms = 1")?;
    query(
        "CREATE TABLE IF NOT EXISTS sorcha_processed_keys (key_hash TEXT, cursor_name TEXT, published_ms BIGINT)",
    )?;
    let published_ms = 2_000 * PRUNE_AGE;
    query(&format!(
        "INSERT INTO sorcha_processed_keys VALUES ('gone', 'billing', 1), ('held', 'billing', {published_ms})"
    ))?;

    // After the first page, another peer answers. Its second page is empty, and it lacks event-3.
    let listed = administer(&peer, "GET", "/v1/transactions", "")?.json();
    let has_moved = AtomicBool::new(false);
    let mock = Mock::start(move |request| {
        let page = |numbers: &[usize], next: u32| {
            let describe = |number: &usize| json!({"id": listed["transactions"][number]["id"], "publishedUnixMs": published_ms});
            let transactions: Vec<_> = numbers.iter().map(describe).collect();
            answer("200 OK", &json!({"transactions": transactions, "next": next, "head": 3}).to_string())
        };
        let after = request.split_once("after=").and_then(|(_, rest)| rest.chars().next());
        match (after, has_moved.load(Ordering::Relaxed)) {
            (None, _) => answer("200 OK", &batch("", &[])),
            (Some('0'), false) => page(&[0], 1),
            (_, false) => {
                has_moved.store(true, Ordering::Relaxed);
                answer("503 Service Unavailable", "{}")
            }
            (Some('0'), true) => page(&[1], 1),
            (Some('1'), true) => page(&[], 2),
            _ => page(&[2], 3),
        }
    })?;
    assert_eq!(client.run(["prune", &mock.address, "billing", &options])?.ok()?.text(), "1\n");
    assert_eq!(query("SELECT group_concat(key_hash) FROM sorcha_processed_keys")?, "held\n");
    Ok(())
}
