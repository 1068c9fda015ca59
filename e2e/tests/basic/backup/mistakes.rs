//! A location that cannot be used gives one message, which the peer's status repeats, and stops nothing else.

use std::process::Command;

use anyhow::ensure;
use sorcha_e2e::client::{await_answer, items, submit, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::random::noise;
use sorcha_e2e::require;
use sorcha_e2e::s3::find_seaweedfs;
use sorcha_e2e::small_disk::SmallDisk;
use sorcha_e2e::worker::Worker;

use crate::backup::harness::{SOON, ensure_one_message};
use crate::backup::location::Location;

/// `program` must fail to write, verify and restore at this address.
fn ensure_unusable(
    peer: &Solo,
    program: impl Fn() -> Command,
    address: &str,
    parts: &[&str],
) -> anyhow::Result<()> {
    for verb in ["write", "verify", "restore"] {
        let output = Worker::start(program().env("SORCHA_API", peer.api()).args(["backup", verb, address]))?
            .finish(SOON)?;
        ensure_one_message(&output, parts)?;
    }
    await_answer(peer, "/v1/status", |status| {
        parts.iter().all(|part| text(&status["backup"]["fault"]).contains(part))
    })?;
    submit(peer, "news", b"the peer goes on").map(drop)
}

#[test]
fn wrong_credentials_and_a_missing_bucket_each_give_one_message() -> anyhow::Result<()> {
    require!(find_seaweedfs());
    let location = Location::bucket()?;
    let peer = &Solo::launch("first")?;
    for variable in ["AWS_SECRET_ACCESS_KEY", "AWS_ACCESS_KEY_ID"] {
        let program = || {
            let mut program = location.program();
            program.env(variable, "mistyped");
            program
        };
        ensure_unusable(peer, program, &location.address(), &["refuses the credentials", variable])?;
    }
    ensure_unusable(
        peer,
        || location.program(),
        "s3://mistyped/ledger",
        &["bucket mistyped does not exist"],
    )?;
    ensure_one_message(&location.inspect("verify", &[])?, &[&location.address(), "has no backup"])?;
    assert_eq!(location.back_up(peer, &[])?["transactions"], 3);
    Ok(())
}

#[test]
fn a_missing_directory_gives_one_message_and_is_not_created() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::launch("first")?;
    let address = format!("{}/not-mounted", location.address());
    ensure_unusable(peer, || location.program(), &address, &[&address, "does not exist"])?;
    ensure!(!std::fs::exists(location.address())?);
    Ok(())
}

#[test]
fn a_mistyped_location_does_not_replace_a_good_backup_in_the_status() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::launch("first")?;
    location.back_up(peer, &[])?;
    let address = format!("{}/not/mounted", location.address());
    let mut write = location.program();
    let output =
        Worker::start(write.args(["--api", &peer.api(), "backup", "write", &address]))?.finish(SOON)?;
    ensure_one_message(&output, &[&address, "does not exist"])?;
    await_answer(peer, "/v1/status", |status| text(&status["backup"]["location"]) == location.address())?;
    Ok(())
}

#[test]
fn a_run_ends_the_fault_of_its_directory_however_the_path_is_written() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::launch("first")?;
    location.back_up(peer, &[])?;
    let write_here = |key_file: &str| {
        let mut write = location.program();
        write.current_dir(location.address()).args(["--api", &peer.api(), "backup", "write", "."]);
        Worker::start(write.args(["--key-file", key_file]))?.finish(SOON)
    };
    write_here("none")?.ok()?;
    ensure_one_message(&write_here("mistyped.key")?, &["mistyped.key"])?;
    location.back_up(peer, &[])?;
    let backups = &peer.status()?["backups"];
    ensure!(matches!(items(backups), [only] if text(&only["fault"]).is_empty()), "{backups}");
    Ok(())
}

#[test]
fn a_writer_that_finds_no_backup_to_restore_does_not_report_success() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::launch("first")?;
    let _writer = location.follow(peer, &["--restore"])?;
    let status = await_answer(peer, "/v1/status", |status| status["backup"]["restorePhase"] == "done")?;
    ensure!(status["backup"]["restoreIncomplete"] == true, "{status}");
    Ok(())
}

#[test]
fn a_bundle_of_many_roots_is_accepted() -> anyhow::Result<()> {
    require!(find_seaweedfs());
    let location = Location::bucket()?;
    let peer = &Solo::launch("first")?;
    let bundle = peer.path().join("bundle.crt");
    std::fs::write(&bundle, std::fs::read(peer.path().join("tls/ca.crt"))?.repeat(150))?;
    let mut write = location.program();
    write.env("AWS_CA_BUNDLE", bundle).args(["--api", &peer.api(), "backup", "write", &location.address()]);
    write.arg("--key-file=none");
    Worker::start(&write)?.finish(SOON)?.ok().map(drop)
}

#[test]
fn a_full_volume_gives_one_message_and_the_writer_goes_on_when_there_is_room() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let peer = &Solo::prepare("first")?;
    let Location::Directory(directory) = &location else { unreachable!() };
    let disk = require!(SmallDisk::mount(directory.path(), 4));
    let _running = peer.start()?;
    submit(peer, "news", b"fits")?;
    location.back_up(peer, &[])?;
    let filler = disk.fill(100_000)?;
    submit(peer, "news", &noise(1, 500_000))?;
    ensure_one_message(&location.run(peer, "write", &[])?, &[&location.address(), "is full"])?;

    let writer = location.follow(peer, &[])?;
    await_answer(peer, "/v1/status", |status| {
        status["backup"]["everyMs"] != 0 && text(&status["backup"]["fault"]).contains("is full")
    })?;
    assert_eq!(location.ensure_whole()?, 1);
    submit(peer, "news", b"the peer goes on")?;
    std::fs::remove_file(filler)?;
    await_answer(peer, "/v1/status", |status| {
        status["backup"]["transactions"] == 3 && text(&status["backup"]["fault"]).is_empty()
    })?;
    assert_eq!(writer.errors().lines().count(), 1, "{}", writer.errors());
    assert_eq!(location.ensure_whole()?, 3);
    Ok(())
}
