//! Backups that fail, stop or lose data.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::{await_answer, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{programs, store_files};

use super::scenario::Scenario;
use super::shell::{ensure_says, try_run};

pub(super) fn the_volume_is_not_mounted(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let berlin = scenario.start(Solo::prepare("berlin")?)?;
    let location = berlin.path().join("volume/backup").display().to_string();
    let back_up = || berlin.cli(&["backup", "write", "--key-file=none", &location]);
    ensure_says(&back_up()?.err, "does not exist")?;
    let problem = scenario.await_problem(&berlin, "BackupFails", &location)?;

    ensure_says(&problem.step, "Correct that, and run the same backup command again")?;
    fs::create_dir(berlin.path().join("volume"))?;
    back_up()?.ok()?;
    scenario.await_cure(&berlin, &problem)
}

pub(super) fn the_writer_has_died(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let berlin = scenario.start(Solo::prepare("berlin")?)?;
    let location = berlin.path().join("backup").display().to_string();
    let mut follow = programs::command("sorcha-peer");
    follow.args([
        "--api",
        &berlin.api(),
        "backup",
        "write",
        "--key-file=none",
        &location,
        "--follow",
        "--every=1s",
    ]);
    let writer = Worker::start(&follow)?;
    await_answer(&berlin, "/v1/status", |status| status["backup"]["completedUnixMs"].as_u64() > Some(0))?;
    drop(writer);
    let problem = scenario.await_problem(&berlin, "BackupFails", &location)?;

    ensure_says(&problem.step, "Start the backup command for this location again")?;
    let _writer = Worker::start(&follow)?;
    scenario.await_cure(&berlin, &problem)
}

pub(super) fn a_pack_is_moved_away(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let berlin = scenario.start(Solo::prepare("berlin")?)?;
    // The printed command has to quote this name.
    let location = berlin.path().join("nightly backup").display().to_string();
    let back_up = || berlin.cli(&["backup", "write", "--key-file=none", &location]);
    submit(&berlin, "news", b"only in the backup")?;
    back_up()?.ok()?;
    // With its old disk, the peer would simply copy the transaction again.
    scenario.stop(&berlin)?;
    fs::remove_dir_all(berlin.state())?;
    scenario.restart(&berlin)?;
    let mut files = store_files::read_files(Path::new(&location))?.into_iter();
    let (pack, content) =
        files.find(|(path, _)| path.iter().any(|part| part == "packs")).context("a pack")?;
    fs::remove_file(&pack)?;
    submit(&berlin, "news", b"on the new disk")?;
    let output = back_up()?;
    ensure!(output.code == Some(1), "the writer has not noticed the loss: {}", output.err);
    let problem = scenario.await_problem(&berlin, "BackupNotWhole", &location)?;

    ensure_says(&try_run(&berlin, &problem.command)?.text(), "back from another copy")?;
    fs::write(&pack, content)?;
    ensure_says(&problem.step, "and then back up again")?;
    back_up()?.ok()?;
    scenario.await_cure(&berlin, &problem)
}
