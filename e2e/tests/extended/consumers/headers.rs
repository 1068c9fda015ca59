//! Headers reach the consumer unchanged, or their submission is refused.

use anyhow::ensure;
use serde_json::json;

use crate::consumers::client::Client;
use crate::consumers::handlers::handle_until;
use crate::consumers::many::submit_many;
use crate::consumers::submitting::submit;

/// Has the characters that mean something in a query or in `NAME:VALUE`.
const NOTE: &str = "Müller: a+b&c=100%, d";

pub(crate) fn headers_reach_the_handler(client: &Client) -> anyhow::Result<()> {
    let peer = client.prepare_peer("office")?;
    let _running = peer.start()?;
    let api = peer.api();
    let headers = json!({"Content-Type": "text/plain", "note": NOTE});
    let single = submit(client, &api, &json!({"register": "events", "headers": headers}))?;
    ensure!(single["error"].is_null(), "{single}");
    let submissions = [
        json!({"body": "oversized", "register": "events", "headers": {"note": "x".repeat(1_100)}}),
        json!({"body": "another", "register": "events", "headers": headers}),
        json!({"body": "bare", "register": "events"}),
    ];
    let results = submit_many(client, &api, &json!({}), &submissions)?;
    ensure!(results[0]["status"] == 400, "{results:?}");
    // What a library sends reaches other readers, and what others send reaches the library.
    let exported = peer.cli(&["export", "--register", "events"])?.ok()?.json_lines()?;
    assert_eq!(exported[0]["headers"], json!({"content-type": "text/plain", "note": NOTE}));
    assert_eq!(exported[0]["text"], "an order");
    let note = format!("--header=note:{NOTE}");
    peer.cli(&["submit", "--register=events", "--header=content-type:text/plain", &note, "--text=typed"])?
        .ok()?;
    let shown = format!("content-type=text/plain note={NOTE}");
    assert_eq!(
        handle_until(client, &api, "main", json!({}), &format!("done typed 1 {shown}"))?.join("\n"),
        format!("done an order 1 {shown}\ndone another 1 {shown}\ndone bare 1\ndone typed 1 {shown}")
    );
    Ok(())
}
