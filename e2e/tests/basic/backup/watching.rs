//! What a writer notices by itself: damaged objects, a swapped disk, and a network that is split.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::client::{await_answer, get, items, submit, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{configure, network, start_linked};
use sorcha_e2e::small_disk::SmallDisk;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{require, wait};

use crate::backup::harness::SOON;
use crate::backup::location::Location;

fn has_kind(findings: &Value, kind: &str) -> bool {
    items(findings).iter().any(|finding| finding["kind"] == kind)
}

/// Flips a bit in the only pack, which no listing reveals. Returns the pack's path.
fn damage_pack(location: &Location) -> anyhow::Result<String> {
    let mut objects = location.read_all()?.into_iter();
    let (path, mut content) = objects.find(|(path, _)| path.contains("/packs/")).context("a pack")?;
    content[0] ^= 4;
    location.put(&path, &content)?;
    Ok(path)
}

#[test]
fn a_following_writer_repairs_a_flipped_bit_or_keeps_reporting_it() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::prepare("first")?;
    let running = peer.start()?;
    submit(peer, "news", b"1")?;
    location.back_up(peer, &[])?;
    let path = damage_pack(&location)?;
    let writer = location.follow(peer, &[])?;
    wait::until("the writer repairs the pack", SOON, || location.ensure_whole().ok())?;
    ensure!(writer.errors().contains(&path), "{}", writer.errors());
    drop(writer);

    // With a new disk, the peer cannot copy the transaction again.
    running.stop()?;
    std::fs::remove_dir_all(peer.state())?;
    damage_pack(&location)?;
    let running = peer.start()?;
    let writer = location.follow(peer, &[])?;
    await_answer(peer, "/v1/status", |status| has_kind(&status["backup"]["problems"], "damaged"))
        .with_context(|| writer.errors())?;
    drop(writer);

    // A single run reads no sample, so it knows the damage only from the peer.
    running.stop()?;
    let _running = peer.start()?;
    let output = location.run(peer, "write", &[])?;
    ensure!(output.code == Some(1) && output.err.contains("does not match the hash"), "{output:?}");
    Ok(())
}

#[test]
fn a_following_writer_goes_on_with_a_swapped_disk() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let mount_point = std::path::PathBuf::from(location.address());
    std::fs::create_dir(&mount_point)?;
    let disk = require!(SmallDisk::mount(&mount_point, 4));
    let peer = &Solo::launch("first")?;
    let mut follow = location.command(peer, "write", &["--follow", "--every=100ms"]);
    let writer = Worker::start(follow.env("XDG_STATE_HOME", peer.path()))?;
    let await_backup = |transactions: u64, has_fault: bool| {
        await_answer(peer, "/v1/status", |status| {
            status["backup"]["transactions"] == transactions
                && text(&status["backup"]["fault"]).is_empty() != has_fault
        })
        .with_context(|| writer.errors())
    };
    submit(peer, "news", b"1")?;
    await_backup(1, false)?;

    drop(disk);
    await_backup(1, true)?;
    ensure!(mount_point.read_dir()?.next().is_none(), "the writer has begun a second copy");
    let _other_disk = SmallDisk::mount(&mount_point, 4).context("cannot mount the other disk")?;
    submit(peer, "news", b"2")?;
    await_backup(2, false)?;
    drop(writer);
    assert_eq!(location.ensure_whole()?, 2);
    Ok(())
}

#[test]
fn the_backup_of_a_group_without_a_majority_is_not_dated_now() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let [first, second, third, fourth] = &network(["first", "second", "third", "fourth"])?;
    let [_first_runs, _second_runs, third_runs, fourth_runs] = start_linked([first, second, third, fourth])?;
    let await_warning = |kind: &str| {
        wait::until(&format!("the writer warns with '{kind}'"), SOON, || {
            let report = location.back_up(first, &[]).ok()?;
            let is_found =
                has_kind(&report["warnings"], kind) && report["warnings"].to_string().contains("fourth");
            is_found.then_some(report)
        })
    };
    drop(fourth_runs);
    let of_majority = await_warning("away")?;
    ensure!(of_majority["completedUnixMs"].as_u64() > Some(0), "{of_majority}");
    ensure!(location.run(first, "write", &[])?.ok()?.err.is_empty(), "cron would mail that");

    drop(third_runs);
    await_warning("behind")?;
    let now_unix_ms = std::time::UNIX_EPOCH.elapsed()?.as_millis() as u64;
    let of_half = location.back_up(first, &[])?;
    ensure!(of_half["completedUnixMs"].as_u64() < Some(now_unix_ms), "{of_half}");
    Ok(())
}

#[test]
fn a_peer_that_restarts_during_a_partition_does_not_date_its_backup_now() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let [first, second, third, fourth] = &network(["first", "second", "third", "fourth"])?;
    let peers = [first, second, third, fourth];
    configure(&peers, "discovery: {heartbeatInterval: 1s, forgetAfter: 3s}\n")?;
    let [first_runs, _second_runs, third_runs, fourth_runs] = start_linked(peers)?;
    third_runs.kill();
    fourth_runs.kill();
    for peer in [first, second] {
        await_answer(peer, "/v1/status", |status| status["peersKnown"] == 1)?;
    }
    // A request for the problems makes the peer check for them.
    get(first, "/v1/problems")?;
    first_runs.stop()?;

    let _first_runs = first.start()?;
    await_answer(first, "/v1/status", |status| status["peersLinked"] == 1 && status["caughtUp"] == true)?;
    let report = location.back_up(first, &[])?;
    let warnings = &report["warnings"];
    ensure!(has_kind(warnings, "behind") && warnings.to_string().contains("fourth"), "{report}");

    let _returned = [third.start()?, fourth.start()?];
    let back_up = || location.back_up(first, &[]);
    wait::for_answer("the backup is current", SOON, back_up, |report| items(&report["warnings"]).is_empty())?;
    Ok(())
}
