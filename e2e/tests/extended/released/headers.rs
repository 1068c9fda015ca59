//! A released peer stores and relays an application's headers.

use serde_json::json;
use sorcha_e2e::client::{SOON, await_count, get, id_of, items};
use sorcha_e2e::peers::{network, start_linked};
use sorcha_e2e::{plain, released_programs};

#[test]
fn a_released_peer_stores_and_relays_the_largest_headers() -> anyhow::Result<()> {
    // Enough to share signatures and frames.
    const COUNT: usize = 100;
    let released = released_programs!();
    let [origin, relay, reader] = network(["origin", "relay", "reader"])?;
    let relay = relay.by(&released.peer);
    let [origin_runs, relay_runs] = start_linked([&origin, &relay])?;
    let headers = json!({ "a": "x".repeat(1021) });
    let submissions = vec![json!({ "register": "r".repeat(128), "body": "YQ==", "headers": headers }); COUNT];
    let body = json!({ "submissions": submissions }).to_string();
    let answer =
        plain::request(&origin.api(), "POST", "/v1/submissions", None, body.as_bytes(), SOON)?.json();
    assert_eq!(items(&answer["results"]).len(), COUNT, "{answer}");
    await_count(&relay, COUNT)?;

    // The reader can get the transactions only from the released peer's disk.
    origin_runs.stop()?;
    relay_runs.stop()?;
    let _running = start_linked([&relay, &reader])?;
    await_count(&reader, COUNT)?;
    for result in items(&answer["results"]) {
        let path = format!("/v1/transactions/{}", id_of(result)?);
        assert_eq!(get(&reader, &path)?["headers"], headers);
        assert_eq!(get(&relay, &path)?["headers"], headers);
    }
    Ok(())
}
