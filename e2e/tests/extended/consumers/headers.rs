//! Headers reach the consumer unchanged, or their submission is refused.

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::released::Release;
use sorcha_e2e::released_programs;

use crate::consumers::client::Client;
use crate::consumers::handlers::handle_until;
use crate::consumers::many::submit_many;
use crate::consumers::once::administer;
use crate::consumers::submitting::submit;

/// Has the characters that mean something in a query or in `NAME:VALUE`.
const NOTE: &str = "Müller: a+b&c=100%, d";

pub(crate) fn headers_reach_the_handler(client: &Client) -> anyhow::Result<()> {
    let peer = Solo::prepare("office")?;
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
    let shown = format!("content-type=text/plain note={NOTE}");
    assert_eq!(
        handle_until(client, &api, "main", json!({}), "done bare")?.join("\n"),
        format!("done an order 1 {shown}\ndone another 1 {shown}\ndone bare 1")
    );
    Ok(())
}

pub(crate) fn headers_and_moves_ask_for_an_upgrade_of_a_released_peer(client: &Client) -> anyhow::Result<()> {
    let released = released_programs!(client.test, Release::Third);
    let peer = Solo::prepare("old")?.by(&released.peer);
    let _running = peer.start()?;
    let api = peer.api();
    let refused = submit(client, &api, &json!({"headers": {"note": NOTE}}))?;
    ensure!(refused["error"] == "Refused" && refused["message"].to_string().contains("upgrade"), "{refused}");
    assert_eq!(peer.status()?["transactions"], 0);

    administer(&peer, "POST", "/v1/cursors/main/take", "")?;
    let moved = client.run(["cursor", &api, "main", "earliest"])?;
    ensure!(moved.code != Some(0) && moved.err.contains("upgrade"), "{}", moved.err);
    Ok(())
}
