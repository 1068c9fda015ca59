//! Exports and submissions of files while the command, its reader or the peer stops.

use anyhow::ensure;
use rustix::process::Signal;
use sorcha_e2e::client::{SOON, await_answer, run_register_command, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::process::kill;
use sorcha_e2e::wait;
use sorcha_e2e::worker::Worker;

use super::harness::{ensure_ends, export_texts, run_script, start_script, write_numbered_lines};

const SUBMIT: &str = "exec sorcha-peer submit --register prices --each-line lines.txt";
const WAGES: &str = "solo.test/wages";

/// Returns how many transactions the peer holds, once they are more than `count`.
fn await_more_than(peer: &Solo, count: u64) -> anyhow::Result<u64> {
    let status = await_answer(peer, "/v1/status", |status| status["transactions"].as_u64() > Some(count))?;
    Ok(status["transactions"].as_u64().unwrap_or_default())
}

/// Starts an export into `all.jsonl` whose reader stalls after the first byte, until the file `go` exists.
fn start_stalled_export(peer: &Solo, options: &str) -> anyhow::Result<Worker> {
    let reader = "dd bs=1 count=1 2>/dev/null; echo stalled >&2; until [ -e go ]; do sleep 0.1; done; cat";
    let script =
        format!("{{ sorcha-peer export {options}; echo code $? >&2; }} | {{ {reader}; }} > all.jsonl");
    let export = start_script(peer, &script)?;
    wait::until("the export stalls", SOON, || export.errors().contains("stalled").then_some(()))?;
    Ok(export)
}

/// Lets the reader of a stalled export go on, and returns what the export says.
fn finish_export(peer: &Solo, export: Worker) -> anyhow::Result<String> {
    std::fs::write(peer.path().join("go"), "")?;
    Ok(export.finish(SOON)?.err)
}

#[test]
fn each_line_is_submitted_once_although_the_command_is_stopped_and_the_peer_is_killed() -> anyhow::Result<()>
{
    let peer = &Solo::prepare("office")?;
    // The limit keeps the submission slow enough to be interrupted.
    peer.configure("limits: {submissionsMax: 4}\n")?;
    let running = peer.start()?;
    let lines = write_numbered_lines(peer, 3_000, 8)?;

    let stopped = start_script(peer, SUBMIT)?;
    await_more_than(peer, 1)?;
    kill(stopped.pid(), Signal::TERM);
    let stopped = stopped.finish(SOON)?;
    ensure!(stopped.code == Some(130) && stopped.err.contains("run the same command"), "{stopped:?}");

    let held = await_more_than(peer, 1)?;
    let repeated = start_script(peer, SUBMIT)?;
    await_more_than(peer, held + 10)?;
    running.kill();
    peer.configure("")?;
    let _running = peer.start()?;
    let repeated = repeated.finish(3 * SOON)?.ok()?;
    ensure!(repeated.err.contains("going on when the peer answers"), "{}", repeated.err);
    ensure!(repeated.text().contains("that the peer had already"), "{}", repeated.text());
    ensure!(export_texts(peer, "")? == lines);
    Ok(())
}

#[test]
fn an_export_goes_on_after_a_restart_and_fails_if_the_peer_stays_away() -> anyhow::Result<()> {
    let peer = &Solo::prepare("office")?;
    let running = peer.start()?;
    // More than the buffers between the peer and the reader hold.
    write_numbered_lines(peer, 200, 60_000)?;
    run_script(peer, SUBMIT)?.ok()?;
    let whole = peer.cli(&["export"])?.ok()?.out;

    let export = start_stalled_export(peer, "")?;
    running.kill();
    let running = peer.start()?;
    let said = finish_export(peer, export)?;
    ensure!(said.contains("the export goes on") && said.contains("code 0"), "{said}");
    ensure!(std::fs::read(peer.path().join("all.jsonl"))? == whole);

    let closed = run_script(peer, "{ sorcha-peer export; echo code $? >&2; } | head -c 1")?;
    assert_eq!(closed.err, "code 0\n");
    ensure_ends(peer, "sorcha-peer export > /dev/full", 1, "cannot write the output")?;

    std::fs::remove_file(peer.path().join("go"))?;
    let export = start_stalled_export(peer, "--timeout 3s")?;
    running.kill();
    let said = finish_export(peer, export)?;
    ensure!(said.contains("The export is incomplete") && said.contains("code 1"), "{said}");
    Ok(())
}

#[test]
fn an_export_fails_if_what_it_has_written_is_erased_before_it_reconnects() -> anyhow::Result<()> {
    let peer = &Solo::prepare("office")?;
    let running = peer.start()?;
    run_register_command(peer, &["create", WAGES, "--members", "office"])?;
    let first = submit(peer, WAGES, b"first")?;
    write_numbered_lines(peer, 200, 60_000)?;
    run_script(peer, SUBMIT)?.ok()?;

    let export = start_stalled_export(peer, "")?;
    run_register_command(peer, &["erase", WAGES, &first, "--reason=request"])?;
    running.kill();
    let _running = peer.start()?;
    let said = finish_export(peer, export)?;
    ensure!(said.contains("changed while the connection was broken") && said.contains("code 1"), "{said}");
    Ok(())
}
