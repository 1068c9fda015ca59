//! Follows the guide to S3 buckets on a real server: its IAM policy, and its commands after an attack.

use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::client::{await_answer, create_open, submit, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::random::noise;
use sorcha_e2e::require;
use sorcha_e2e::s3::{S3Server, find_seaweedfs};
use sorcha_e2e::worker::Worker;

use crate::backup::harness::{History, MARKER, ORDERS, SOON, create_orders, erase_and_wait, lose_disks};
use crate::backup::location::{BUCKET, Location};

const GUIDE: &str = include_str!("../../../../docs/operating/backup.md");

fn read_section(heading: &str) -> anyhow::Result<&'static str> {
    GUIDE
        .split("\n## ")
        .find(|section| section.starts_with(heading))
        .with_context(|| format!("no section {heading}"))
}

/// Starts a server whose users `writer` and `reader` have the rights that the guide gives them.
fn start_server() -> anyhow::Result<S3Server> {
    let block = read_section("Grant access")?.split("```").find_map(|block| block.strip_prefix("json"));
    let writer: Value = serde_json::from_str(block.context("no policy")?)?;
    let mut reader = writer.clone();
    reader["Statement"]
        .as_array_mut()
        .context("no statements")?
        .retain(|statement| statement["Sid"] != "Write");
    S3Server::start_with_users(&[("writer", writer), ("reader", reader)])
}

/// The backup commands of a section, as one of the server's users runs them in the peer's directory.
fn read_commands(
    heading: &str,
    location: &Location,
    peer: &Solo,
    user: &str,
) -> anyhow::Result<Vec<Command>> {
    let lines =
        read_section(heading)?.lines().filter_map(|line| line.trim().strip_prefix("sorcha-peer backup "));
    let commands = lines.map(|line| {
        let mut command = location.program();
        command.current_dir(peer.path()).env("AWS_ACCESS_KEY_ID", user);
        command.args(["--api", &peer.api(), "backup"]).args(line.split_whitespace());
        command
    });
    Ok(commands.collect())
}

#[test]
fn the_guide_restores_everything_after_each_object_was_overwritten_and_deleted() -> anyhow::Result<()> {
    require!(find_seaweedfs());
    let location = Location::Bucket(start_server()?);
    let peer = &Solo::prepare("owner")?;
    let Location::Bucket(server) = &location else { unreachable!() };
    server.create_locked_bucket(BUCKET)?;
    let running = peer.start()?;
    std::fs::write(peer.path().join("backup.key"), peer.cli(&["backup", "key"])?.ok()?.out)?;
    create_orders(peer, &[])?;
    create_open(&[peer], "offers")?;
    for register in ["news", ORDERS, "offers"] {
        submit(peer, register, b"text")?;
        for command in read_commands("Connect to the bucket", &location, peer, "writer")? {
            let written = Worker::start(&command)?.finish(SOON)?.ok()?;
            ensure!(written.err.is_empty(), "{}", written.err);
        }
    }
    let history = History::of(peer)?;
    assert_eq!(history.count(), 3);

    // Only its hash tells the first replacement from the original.
    for (path, content) in location.read_all()? {
        location.put(&path, &noise(1, content.len()))?;
        location.put(&path, b"pay the ransom")?;
        location.delete(&path)?;
    }
    ensure!(server.list(BUCKET)?.is_empty());
    for version in server.list_versions(BUCKET)? {
        ensure!(server.delete_version(BUCKET, &version).is_err(), "{version:?} was not locked");
    }

    let _running = lose_disks([peer], [running])?;
    for command in read_commands("After an attack", &location, peer, "reader")? {
        Worker::start(&command)?.finish(SOON)?.ok()?;
    }
    history.await_at(peer)
}

#[test]
fn the_policy_lets_a_writer_erase_and_changed_credentials_apply_in_the_next_run() -> anyhow::Result<()> {
    require!(find_seaweedfs());
    let server = start_server()?;
    let peer = &Solo::prepare("owner")?;
    let secret = tempfile::tempdir()?;
    server.create_bucket(BUCKET)?;
    let location = Location::Bucket(server);
    let _running = peer.start()?;
    let switch_user = |user: &str| std::fs::write(secret.path().join("AWS_ACCESS_KEY_ID"), user);
    let credentials = format!("--credentials={}", secret.path().display());
    switch_user("writer")?;
    create_orders(peer, &[])?;
    let id = submit(peer, ORDERS, MARKER.as_bytes())?;
    location.back_up(peer, &[&credentials])?;
    ensure!(!location.find_marker()?.is_empty());
    erase_and_wait(peer, &[id])?;
    location.back_up(peer, &[&credentials])?;
    location.back_up(peer, &[&credentials, "--erasure-delay=1ms"])?;
    ensure!(location.find_marker()?.is_empty());

    let _writer = location.follow(peer, &[&credentials])?;
    submit(peer, "news", b"before")?;
    await_answer(peer, "/v1/status", |status| status["backup"]["transactions"] == 2)?;
    switch_user("reader")?;
    submit(peer, "news", b"after")?;
    await_answer(peer, "/v1/status", |status| text(&status["backup"]["fault"]).contains("allow s3:PutObject"))
        .map(drop)
}
