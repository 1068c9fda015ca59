//! Many submissions in one request, at a peer that has room for few.

use serde_json::{Value, json};
use sorcha_e2e::client::{SOON, get, items};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::plain;

#[test]
fn resending_the_rest_after_each_temporary_refusal_keeps_the_order() -> anyhow::Result<()> {
    let peer = Solo::prepare("busy")?;
    peer.configure("limits: {submissionsMax: 9}\n")?;
    let _running = peer.start()?;
    let submissions: Vec<Value> =
        (0..300).map(|at| json!({ "body": "", "key": format!("key-{at}") })).collect();
    let mut ids: Vec<Value> = Vec::new();
    while ids.len() < submissions.len() {
        let rest = &submissions[ids.len()..];
        let body = json!({ "submissions": rest }).to_string();
        let answer =
            plain::request(&peer.api(), "POST", "/v1/submissions", None, body.as_bytes(), SOON)?.json();
        let results = items(&answer["results"]);
        let (accepted, refused) =
            results.split_at(results.iter().take_while(|it| it["status"] == 201).count());
        assert!(!accepted.is_empty() && refused.iter().all(|it| it["status"] == 429), "{answer}");
        ids.extend(accepted.iter().map(|it| it["id"].clone()));
    }
    let page = get(&peer, "/v1/transactions?limit=1000")?;
    assert!(items(&page["transactions"]).iter().map(|it| &it["id"]).eq(&ids), "{page}");
    Ok(())
}
