//! A store of format 7 and a backup, both written by 0.2.0, open with everything that was in them.

use anyhow::Context as _;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use sorcha_e2e::client::SOON;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::plain::{self, Answer};
use sorcha_e2e::released::{extract, released};
use sorcha_e2e::{needs, require};

use crate::released::assert_includes;

/// The first transactions of the store, which the backup has too. The others are in the outbox.
const BACKED_UP: usize = 288;

/// The peer `stored-peers-0` with its store, and the backup beside it. It runs alone, so that no other peer
/// can refill it.
fn unpack() -> anyhow::Result<Solo> {
    let peer = Solo::prepare_in("sorcha.local", "stored-peers-0")?;
    for archive in ["29e9f09/network-of-three.tar.xz", "29e9f09/backup.tar.xz"] {
        extract(archive, peer.path())?;
    }
    std::fs::remove_dir_all(peer.path().join("tls"))?;
    for folder in ["state", "tls"] {
        std::fs::rename(peer.path().join("stored/stored-peers-0").join(folder), peer.path().join(folder))?;
    }
    peer.configure("registers: {declaredBy: operator}\n")?;
    let configuration = std::fs::read_to_string(peer.config_file())?;
    std::fs::write(peer.config_file(), configuration.replace("networkId: solo", "networkId: stored"))?;
    Ok(peer)
}

fn get(peer: &Solo, path: &str) -> anyhow::Result<Answer> {
    plain::request(&peer.api(), "GET", path, None, &[], SOON)
}

fn read_lines(file: &str) -> anyhow::Result<Vec<Value>> {
    let text = std::fs::read_to_string(released(file))?;
    Ok(text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?)
}

/// Compares headers and bodies with `held`, and registers, erasures and parked transactions with the
/// release's answers.
fn check_contents(peer: &Solo, held: &[Value]) -> anyhow::Result<()> {
    let mut found = get(peer, "/v1/transactions?limit=1000")?.json()["transactions"].take();
    let bodies = peer.cli(&["tail", "--from", "earliest", "--no-follow", "--raw"])?.ok()?.out;
    let mut rest = bodies.as_slice();
    for header in found.as_array_mut().into_iter().flatten().filter(|header| header["erased"] != true) {
        let length = header["bodyBytes"].as_u64().context("a length")? as usize;
        let body = rest.split_off(..length).context("a body is missing")?;
        header["sha256"] = hex::encode(Sha256::digest(body)).into();
    }
    assert!(rest.is_empty(), "an erased body is delivered");
    assert_includes(&found, &held.into(), "transactions");
    for line in read_lines("29e9f09/answers-of-peers-0.jsonl")? {
        let path = line["path"].as_str().context("a path")?;
        assert_includes(&get(peer, path)?.json(), &line["answer"], path);
    }
    let next = peer.cli(&[
        "tail",
        "--cursor",
        "billing",
        "--yes",
        "--register",
        "sorcha.local/orders",
        "--count",
        "1",
        "-o",
        "json",
    ])?;
    assert_eq!(next.ok()?.json()?["id"], held[8]["id"], "the cursor stands where it stood");
    Ok(())
}

#[test]
fn the_store_of_a_killed_peer_opens_whole() -> anyhow::Result<()> {
    require!(needs::program("xz"));
    let peer = unpack()?;
    let held = read_lines("29e9f09/held-by-peers-0.jsonl")?;
    let _running = peer.start()?;
    check_contents(&peer, &held)?;
    let status = json!({ "outbox": held.len() - BACKED_UP, "damaged": 0, "quarantined": 0 });
    assert_includes(&peer.status()?, &status, "status");
    assert_eq!(get(&peer, "/v1/bans")?.json()["bans"][0]["who"], "198.51.100.0/24");
    Ok(())
}

#[test]
fn a_released_backup_is_verified_restored_and_continued() -> anyhow::Result<()> {
    require!(needs::program("xz"));
    let peer = unpack()?;
    let mut held = read_lines("29e9f09/held-by-peers-0.jsonl")?;
    std::fs::remove_dir_all(peer.state())?;
    let _running = peer.start()?;
    let backup = peer.path().join("backup").display().to_string();
    for verb in ["verify", "restore", "write", "verify"] {
        peer.cli(&["backup", verb, &backup])?.ok()?;
    }
    held.truncate(BACKED_UP);
    for header in held.iter_mut().filter_map(Value::as_object_mut) {
        header.remove("position");
    }
    check_contents(&peer, &held)
}
