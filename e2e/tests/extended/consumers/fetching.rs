//! `fetch` takes one batch, whose transactions the program acknowledges or fails one by one.

use anyhow::{Context as _, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use sorcha_e2e::peer::Solo;

use crate::consumers::client::Client;
use crate::consumers::leases::read_cursor;
use crate::consumers::once::{administer, submit_events};

/// Takes the next batch of a cursor. Returns `BODY:ATTEMPT` for each transaction.
pub(crate) fn take_remaining(peer: &Solo, cursor: &str) -> anyhow::Result<Vec<String>> {
    let batch =
        administer(peer, "POST", &format!("/v1/cursors/{cursor}/take?register=events&wait=20s"), "")?.json();
    let describe = |event: &Value| -> anyhow::Result<String> {
        let body = BASE64_STANDARD.decode(event["body"].as_str().unwrap_or_default())?;
        Ok(format!("{}:{}", String::from_utf8(body)?, event["attempt"]))
    };
    batch["events"].as_array().with_context(|| batch.to_string())?.iter().map(describe).collect()
}

fn fetch(client: &Client, peer: &Solo, options: &Value) -> anyhow::Result<String> {
    Ok(client.run(["fetch", &peer.api(), "main", &options.to_string()])?.ok()?.text())
}

pub(crate) fn each_fetched_transaction_has_its_own_result(client: &Client) -> anyhow::Result<()> {
    let peer = client.prepare_peer("office")?;
    let _running = peer.start()?;
    assert_eq!(fetch(client, &peer, &json!({"rounds": [""], "size": 4, "timeout": 0.2}))?, "batch\n");
    submit_events(&peer, 0..5)?;
    assert_eq!(
        fetch(client, &peer, &json!({"rounds": ["af-a", "aa", "a"], "size": 4, "timeout": 20}))?,
        "batch event-0:1 event-1:1 event-2:1 event-3:1\nbatch event-1:2 event-2:1\nbatch event-4:1\n"
    );
    assert_eq!(read_cursor(&peer)["behind"], 0);
    Ok(())
}

pub(crate) fn an_acknowledgement_counts_when_the_loop_over_batches_is_left(
    client: &Client,
) -> anyhow::Result<()> {
    let peer = client.prepare_peer("office")?;
    let _running = peer.start()?;
    submit_events(&peer, 0..4)?;
    fetch(client, &peer, &json!({"rounds": ["a-a-"], "size": 4, "batches": true}))?;
    let rest = take_remaining(&peer, "main")?;
    ensure!(
        rest.len() == 2 && rest[0].starts_with("event-1:") && rest[1].starts_with("event-3:"),
        "{rest:?}"
    );
    Ok(())
}
