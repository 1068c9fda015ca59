//! Exports and submissions of files while the command, its reader or the peer stops.

use anyhow::ensure;
use rustix::process::Signal;
use sorcha_e2e::client::{SOON, await_answer, await_empty_outbox, create_open, run_register_command, submit};
use sorcha_e2e::clock::Clock;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{certify, configure, network, start_linked};
use sorcha_e2e::process::kill;
use sorcha_e2e::wait;
use sorcha_e2e::worker::Worker;

use super::harness::{
    count_held, ensure_ends, export_texts, run_script, start_script, start_with_shop, write_numbered_lines,
};

const SUBMIT: &str = "exec sorcha-peer submit --register prices --each-line lines.txt";
const WAGES: &str = "solo.test/wages";

/// Returns how many transactions the peer holds, once they are more than `count`.
fn await_more_than(peer: &Solo, count: u64) -> anyhow::Result<u64> {
    wait::for_answer("the count of transactions", SOON, || count_held(peer), |held| *held > count)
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
    // The rate keeps the submission slow enough to be interrupted.
    let running = start_with_shop(peer, 5)?;
    let script = format!("{SUBMIT} --token-file shop.token");
    let lines = write_numbered_lines(peer, 2_000, 8)?;

    let stopped = start_script(peer, &script)?;
    await_more_than(peer, 1)?;
    kill(stopped.pid(), Signal::TERM);
    let stopped = stopped.finish(SOON)?;
    ensure!(stopped.code == Some(130) && stopped.err.contains("run the same command"), "{stopped:?}");

    let held = await_more_than(peer, 1)?;
    let repeated = start_script(peer, &script)?;
    await_more_than(peer, held)?;
    running.kill();
    let _running = start_with_shop(peer, 100_000)?;
    let repeated = repeated.finish(3 * SOON)?.ok()?;
    ensure!(repeated.err.contains("going on when the peer answers"), "{}", repeated.err);
    ensure!(repeated.text().contains("that the peer had already"), "{}", repeated.text());
    ensure!(export_texts(peer, "--token-file shop.token")? == lines);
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
    create_open(&[peer], "prices")?;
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

#[test]
fn an_export_that_retention_overtakes_has_whole_lines_and_fails() -> anyhow::Result<()> {
    let clock = Clock::new()?;
    let [office, till] = network(["office", "till"])?.map(|peer| peer.with_clock(&clock));
    let peers = [&office, &till];
    configure(&peers, "retention: {bytes: 1Mi}\n")?;
    // Retention spares what is younger than a minute, so it begins when the clock is set forward.
    clock.set(-3600)?;
    certify(&clock, &peers)?;
    let _running = start_linked(peers)?;
    write_numbered_lines(&office, 200, 60_000)?;
    run_script(&office, SUBMIT)?.ok()?;
    await_empty_outbox(&office)?;

    run_script(&office, "sorcha-peer wait --synced")?.ok()?;
    let export = start_stalled_export(&office, "")?;
    clock.set(0)?;
    await_answer(&office, "/v1/status", |status| status["expired"].as_u64() > Some(170))?;
    let said = finish_export(&office, export)?;
    ensure!(said.contains("retention has deleted") && said.contains("code 1"), "{said}");
    run_script(&office, "sorcha-peer submit --import --dry-run all.jsonl")?.ok()?;
    Ok(())
}

#[test]
fn a_key_whose_transaction_is_deleted_is_refused_but_a_file_still_resumes() -> anyhow::Result<()> {
    let clock = Clock::new()?;
    let [office, till] = network(["office", "till"])?.map(|peer| peer.with_clock(&clock));
    let peers = [&office, &till];
    configure(&peers, "retention: {bytes: 1Mi}\n")?;
    // Retention spares what is younger than a minute, so it begins when the clock is set forward.
    clock.set(-3600)?;
    certify(&clock, &peers)?;
    let _running = start_linked(peers)?;
    let order = "sorcha-peer submit --register prices --idempotency-key order-7 --text";
    run_script(&office, &format!("{order} tea"))?.ok()?;
    write_numbered_lines(&office, 40, 60_000)?;
    run_script(&office, SUBMIT)?.ok()?;
    await_empty_outbox(&office)?;
    clock.set(0)?;
    await_answer(&office, "/v1/status", |status| status["expired"].as_u64() > Some(20))?;

    ensure_ends(&office, &format!("{order} rum"), 4, "has deleted since")?;
    ensure_ends(&office, SUBMIT, 4, "an earlier run has submitted every line")
}
