//! A backup drops erased bodies after its delay, and no restore brings them back.

use anyhow::{Context as _, ensure};
use serde_json::json;
use sorcha_e2e::client::{await_answer, await_count, items, submit, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{network, start_linked};
use sorcha_e2e::require;
use sorcha_e2e::s3::{S3Server, find_seaweedfs};

use crate::backup::harness::{
    ORDERS, await_states, create_orders, ensure_delivers, ensure_erased, erase_and_wait, has_marker,
    is_encryption_warning, lose_disks, read_body, submit_marked,
};
use crate::backup::location::{BUCKET, Location};

#[test]
fn a_directory_drops_erased_bodies_after_its_delay_and_no_restore_brings_them_back() -> anyhow::Result<()> {
    drop_after_delay(&Location::directory()?)
}

#[test]
fn a_bucket_drops_erased_bodies_after_its_delay_and_no_restore_brings_them_back() -> anyhow::Result<()> {
    require!(find_seaweedfs());
    drop_after_delay(&Location::bucket()?)
}

fn drop_after_delay(location: &Location) -> anyhow::Result<()> {
    let abandoned = Location::directory()?;
    let [owner, member] = &network(["owner", "member"])?;
    let peers = [owner, member];
    let running = start_linked(peers)?;
    create_orders(owner, &[member])?;
    let erased = submit_marked(member)?;
    let kept = submit(member, ORDERS, b"stays")?;
    await_count(owner, 4)?;
    let bodies: Vec<Vec<u8>> = erased.iter().map(|id| read_body(owner, id)).collect::<anyhow::Result<_>>()?;
    location.back_up(owner, &[])?;
    abandoned.back_up(owner, &[])?;
    erase_and_wait(owner, &erased)?;

    assert_eq!(location.back_up(owner, &[])?["pendingErasures"], 1);
    let saved = tempfile::tempdir()?;
    let extract = || {
        Ok::<_, anyhow::Error>(
            location.inspect("extract-erased", &[&saved.path().display().to_string()])?.ok()?.text(),
        )
    };
    ensure!(extract()?.starts_with("Wrote 3 of 3 "));
    for (id, body) in erased.iter().zip(&bodies) {
        ensure!(std::fs::read(saved.path().join(id))? == *body, "{id} differs");
    }

    // The backup still has the bodies. So has one that knows nothing of the erasure.
    let running = lose_disks(peers, running)?;
    for backup in [location, &abandoned] {
        backup.restore(owner, &[])?;
        for peer in peers {
            await_count(peer, 4)?;
            ensure_erased(peer, &erased)?;
        }
    }

    // The bodies are now in the series of the peer's earlier disk.
    ensure!(!location.find_marker()?.is_empty());
    let writer = location.follow(owner, &["--erasure-delay=1s"])?;
    let is_dropped = |status: &serde_json::Value| {
        status["backup"]["transactions"] == 4 && status["backup"]["pendingErasures"] == 0
    };
    await_answer(owner, "/v1/status", is_dropped).with_context(|| writer.errors())?;
    drop(writer);
    assert_eq!(location.find_marker()?, [""; 0]);
    assert_eq!(location.ensure_whole()?, 8);
    ensure!(extract()?.starts_with("Wrote 0 of 3 "));

    let _running = lose_disks(peers, running)?;
    assert_eq!(location.restore(owner, &[])?["stored"], 4);
    await_states(owner, &[(owner, "confirmed"), (member, "confirmed")])?;
    for peer in peers {
        await_count(peer, 4)?;
        ensure_erased(peer, &erased)?;
        ensure_delivers(peer, &[&kept])?;
    }
    Ok(())
}

#[test]
fn a_locked_object_keeps_an_erased_body_and_the_writer_names_it() -> anyhow::Result<()> {
    require!(find_seaweedfs());
    let location = Location::Bucket(S3Server::start()?);
    let peer = &Solo::prepare("owner")?;
    let Location::Bucket(server) = &location else { unreachable!() };
    server.create_locked_bucket(BUCKET)?;
    let running = peer.start()?;
    create_orders(peer, &[])?;
    let kept = submit(peer, ORDERS, b"stays")?;
    location.back_up(peer, &[])?;
    let erased = submit_marked(peer)?;
    location.back_up(peer, &[])?;
    let [locked] = &location.find_marker()?[..] else { anyhow::bail!("the bodies are not in one pack") };
    erase_and_wait(peer, &erased)?;

    let written = location.run(peer, "write", &["--erasure-delay=1ms"])?;
    let lines: Vec<&str> = written.err.lines().filter(|line| !is_encryption_warning(line)).collect();
    ensure!(
        written.code == Some(0) && lines.len() == 1 && lines[0].contains(locked.as_str()),
        "{}",
        written.err
    );
    ensure!(peer.cli(&["status"])?.ok()?.text().contains(locked.as_str()));
    let versions = server.list_versions(BUCKET)?;
    let report = location.run(peer, "write", &["--erasure-delay=1ms", "-o", "json"])?.json()?;
    ensure!(report["lockedObjects"] == json!([locked]) && report["pendingErasures"] == 1, "{report}");
    assert_eq!(server.list_versions(BUCKET)?, versions, "another attempt writes nothing");
    assert_eq!(versions.len(), server.list(BUCKET)?.len(), "each object is written once, and none is hidden");
    for version in &versions {
        assert_eq!(
            has_marker(&server.get_version(BUCKET, version)?),
            version.key.ends_with(text(&items(&report["lockedObjects"])[0]))
        );
    }
    let verdict = location.verify()?;
    let is_locked = |warning: &serde_json::Value| {
        warning["kind"] == "erasure-locked" && warning["path"] == locked.as_str()
    };
    ensure!(items(&verdict["warnings"]).iter().any(is_locked), "{verdict}");
    ensure!(items(&verdict["problems"]).is_empty(), "{verdict}");
    let status = peer.cli(&["status", "-o", "json"])?.ok()?.json()?;
    ensure!(items(&status["problems"]).iter().all(|problem| problem["code"] != "BackupNotWhole"), "{status}");
    assert_eq!(verdict["series"][0]["transactions"], 4);

    let _running = lose_disks([peer], [running])?;
    assert_eq!(location.restore(peer, &[])?["stored"], 4);
    ensure_erased(peer, &erased)?;
    ensure_delivers(peer, &[&kept])
}
