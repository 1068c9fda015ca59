//! `consume` commits the work of a handler together with its record, and `prune` deletes old records.

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::libraries::Language;
use sorcha_e2e::peer::Solo;

use crate::consumers::STEP_MAX;
use crate::consumers::client::Client;
use crate::consumers::handlers::handle_until;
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

    let prune = |cursor: &str, seconds: u32| {
        client.run(["prune", &api, cursor, &json!({"database": database, "olderThan": seconds}).to_string()])
    };
    ensure!(prune("billing", 60_000)?.code != Some(0), "an age below that of idempotency keys is accepted");
    for (cursor, left) in [("billing", 4), ("stock", 0)] {
        assert_eq!(prune(cursor, PRUNE_AGE)?.ok()?.text(), "0\n", "{cursor}");
        query("UPDATE sorcha_processed_at SET processed_ms = 1")?;
        assert_eq!(prune(cursor, PRUNE_AGE)?.ok()?.text(), "4\n", "{cursor}");
        assert_eq!((count("sorcha_processed")?, count("sorcha_processed_by")?), (left, left), "{cursor}");
    }
    assert_eq!((count("sorcha_processed_at")?, count("handled")?), (0, 8));
    Ok(())
}

pub(crate) fn consume_commits_each_transaction_once_and_its_records_are_pruned(
    client: &Client,
) -> anyhow::Result<()> {
    let peer = Solo::prepare("office")?;
    let _running = peer.start()?;
    let database = peer.path().join("handled.db");
    consume_and_prune(client, &peer, &database.display().to_string(), |statement| {
        client.query_sqlite(&database, statement)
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
