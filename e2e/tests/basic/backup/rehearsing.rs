//! A drill, and a test network that is filled from production's backup, restore everything and change nothing
//! in that backup.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::client::{await_answer, create_open, run_register_command, submit, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::network;
use sorcha_e2e::worker::Worker;

use crate::backup::harness::{ORDERS, SOON, create_orders, ensure_delivers, lose_disks};
use crate::backup::location::Location;

#[test]
fn a_drill_restores_the_private_registers_of_all_peers_and_leaves_nothing_behind() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let temporary = tempfile::tempdir()?;
    for (peer, name) in network(["first", "second"])?.iter().zip(["first", "second"]) {
        // Without links, so that each series has only its own peer's transactions.
        peer.configure("")?;
        let _running = peer.start()?;
        let register = format!("solo.test/of-{name}");
        run_register_command(peer, &["create", &register, "--members", name])?;
        submit(peer, &register, b"private")?;
        create_open(&[peer], "news")?;
        submit(peer, "news", b"open")?;
        location.back_up(peer, &[])?;
    }
    let objects = location.read_all()?;
    let mut drill = location.program();
    drill.env("TMPDIR", temporary.path()).args(["backup", "drill", &location.address(), "-o", "json"]);
    let report = Worker::start(&drill)?.finish(SOON)?.ok()?.json()?;
    ensure!(report["stored"] == 4 && report["registers"] == 2 && report["leftOut"] == 0, "{report}");
    ensure!(location.read_all()? == objects);

    location.delete(objects.keys().find(|path| path.contains("/packs/")).context("a pack")?)?;
    let failed = Worker::start(&drill)?.finish(SOON)?;
    ensure!(failed.code == Some(1) && failed.err.contains("incomplete"), "{}", failed.err);
    assert_eq!(std::fs::read_dir(temporary.path())?.count(), 0);
    Ok(())
}

#[test]
fn a_writer_restores_once_from_a_location_that_it_only_reads() -> anyhow::Result<()> {
    let [production, own] = [Location::directory()?, Location::directory()?];
    let peer = &Solo::prepare("owner")?;
    let running = peer.start()?;
    create_orders(peer, &[])?;
    let order = submit(peer, ORDERS, b"real")?;
    production.back_up(peer, &[])?;
    let objects = production.read_all()?;
    let has_restored = |status: &Value| {
        let report = &status["backup"];
        text(&report["restoreMessage"]).starts_with("Restored 1 ") && report["restoreIncomplete"] == false
    };

    let running = lose_disks([peer], [running])?;
    let writer = production.follow(peer, &["--restore-only"])?;
    await_answer(peer, "/v1/status", has_restored).with_context(|| writer.errors())?;
    let test_order = submit(peer, ORDERS, b"test")?;
    drop((writer, running));

    // A second restore would report that it has stored nothing.
    let _running = peer.start()?;
    let writer = own.follow(peer, &["--restore", "--restore-from", &production.address()])?;
    await_answer(peer, "/v1/status", |status| has_restored(status) && status["backup"]["transactions"] == 2)
        .with_context(|| writer.errors())?;
    ensure!(production.read_all()? == objects);
    ensure_delivers(peer, &[&order, &test_order])
}

#[test]
fn a_restarted_writer_restores_again_only_with_other_options_or_into_a_new_disk() -> anyhow::Result<()> {
    let production = Location::directory()?;
    let peer = &Solo::prepare("owner")?;
    let running = peer.start()?;
    submit(peer, "news", b"real")?;
    production.back_up(peer, &[])?;
    drop(running);
    // The peer is killed too, so that it forgets the previous writer's report.
    let restart = |options: &[&str], expected: &str| {
        let _running = peer.start()?;
        let writer = production.follow(peer, &[&["--restore-only"], options].concat())?;
        let status = await_answer(peer, "/v1/status", |status| status["backup"]["restorePhase"] == "done")
            .with_context(|| writer.errors())?;
        ensure!(text(&status["backup"]["restoreMessage"]).starts_with(expected), "{}", status["backup"]);
        anyhow::Ok(())
    };

    std::fs::remove_dir_all(peer.state())?;
    restart(&[], "Restored 1 ")?;
    // A second restore would report that it has stored nothing.
    restart(&[], "Restored 1 ")?;
    restart(&["--no-cursors"], "Restored 0 ")?;
    std::fs::remove_dir_all(peer.state())?;
    restart(&["--no-cursors"], "Restored 1 ")
}
