//! Stores written by the released version open intact: two peers that were killed resume with the current
//! programs.

use std::time::Duration;

use serde_json::Value;
use sorcha_e2e::network::Network;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs::directory;
use sorcha_e2e::released::{extract, released};
use sorcha_e2e::{needs, released_programs, require, wait};

const SOON: Duration = Duration::from_secs(30);

/// Uses the maximum retention, because the stored transactions have fixed timestamps and grow older.
const MANIFEST: &str = "apiVersion: sorcha.org/v1alpha1\nkind: SorchaPeerNetwork\nmetadata: {name: released}\n\
                        spec: {replicas: 2, retention: {age: 87600h}}\n";

#[test]
fn a_released_store_opens_with_everything_that_was_in_it() -> anyhow::Result<()> {
    require!(needs::program("xz"));
    let directory = tempfile::Builder::new().prefix("sorcha-released-").tempdir()?;
    std::fs::write(directory.path().join("network.yaml"), MANIFEST)?;
    let state = directory.path().join("state");
    std::fs::create_dir(&state)?;
    extract("780105f/network-of-two.tar.xz", &state)?;
    let network = Network::start_in(directory)?;

    let held = std::fs::read_to_string(released("780105f/held-by-peers-0.jsonl"))?;
    let held: Vec<Value> = held.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let tail = |arguments: &[&str]| -> anyhow::Result<Vec<Value>> {
        let text = network
            .cli("peers-0", &[&["tail", "--no-follow", "-o", "json"], arguments].concat())?
            .ok()?
            .text();
        Ok(text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?)
    };
    let found = tail(&["--from", "earliest"])?;
    assert_eq!(found.len(), held.len());
    for (found, held) in found.iter().zip(&held) {
        for (field, value) in held.as_object().into_iter().flatten() {
            assert_eq!(found[field], *value, "{field} of {}", held["id"]);
        }
    }
    assert_eq!(
        tail(&["--cursor", "billing", "--yes"])?[0]["position"],
        13,
        "the cursor stands where it stood"
    );
    let bans = network.cli("peers-0", &["bans", "-o", "json"])?.ok()?.json()?;
    assert_eq!(bans["bans"][0]["who"], "10.9.8.0/24");

    // Transactions that only one peer held reach the other intact.
    let ids: Vec<String> = held.iter().map(|it| it["id"].as_str().unwrap_or_default().to_owned()).collect();
    network.await_held("peers-1", &ids, SOON)?;
    for (id, held) in ids.iter().zip(&held) {
        let body = network.cli("peers-1", &["get", id])?.ok()?.out;
        assert_eq!(body.len() as u64, held["bodyBytes"].as_u64().unwrap_or_default());
    }
    wait::until("the outbox is empty", SOON, || {
        (network.status("peers-0").ok()?["outbox"] == 0).then_some(())
    })?;
    assert_eq!(network.stop_and_compare()?, held.len() as u64);
    Ok(())
}

#[test]
fn going_back_to_the_latest_release_takes_only_the_program() -> anyhow::Result<()> {
    let released = released_programs!();
    let mut peer = Solo::prepare("returns")?;
    let running = peer.start()?;
    peer.cli(&["register", "create", "orders", "--members", &peer.uri()])?.ok()?;
    let submit = |peer: &Solo, text: &str| {
        peer.cli(&["submit", "--text", text, "--register", "solo.test/orders", "--idempotency-key", text])?
            .ok()
    };
    submit(&peer, "a")?;
    running.stop()?;
    let today = directory().join("sorcha-peer");
    for (program, waiting, new) in
        [(&released.peer, "a", "b"), (&today, "b", "c"), (&released.peer, "c", "d")]
    {
        peer = peer.by(program);
        let running = peer.start()?;
        // The key is known, so this adds no transaction.
        submit(&peer, waiting)?;
        assert_eq!(
            peer.cli(&["tail", "--cursor", "billing", "--yes", "--no-follow", "--raw"])?.ok()?.text(),
            waiting
        );
        submit(&peer, new)?;
        assert_eq!(peer.status()?["damaged"], 0);
        running.stop()?;
    }
    Ok(())
}
