//! Two tills keep their sales for a minute, and the office keeps them for ever. While the office is away, the
//! till next door is no delivery.

use std::fs;

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::{SOON, await_answer, await_answer_within, await_count, get, metric_sum, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{await_linked, bootstrap, network, start_linked};
use sorcha_e2e::process::Process;
use sorcha_e2e::small_disk::SmallDisk;
use sorcha_e2e::{require, wait};

use crate::joining::{manage, prepare_machine, set_up};

/// The shortest that a peer accepts.
const RETENTION: &str = "retention: {age: 60s}\n";
const SALES: usize = 3;

/// The office and the two tills, which all have the further `settings`.
fn prepare_shop(settings: &str) -> anyhow::Result<[Solo; 3]> {
    let peers = network(["office", "till-1", "till-2"])?;
    let [office, tills @ ..] = &peers;
    let common = bootstrap(&peers) + settings;
    office.configure(&common)?;
    tills.iter().try_for_each(|till| till.configure(&format!("{common}{RETENTION}")))?;
    Ok(peers)
}

/// Stops the office once both tills know it.
fn stop_office(office: Process, tills: [&Solo; 2]) -> anyhow::Result<()> {
    for till in tills {
        await_answer(till, "/v1/status", |status| status["peersKnown"] == 2)?;
    }
    office.stop().map(drop)
}

/// The other till is enough for `ack=1`.
fn sell(till: &Solo) -> anyhow::Result<()> {
    (0..SALES).try_for_each(|_| submit(till, "sales&ack=1", b"a sale").map(drop))
}

/// Waits until the other till has all sales, and this till still waits for the office.
fn await_undelivered(till: &Solo) -> anyhow::Result<()> {
    await_answer(till, "/v1/status", |status| {
        status["outbox"] == 0
            && status["undelivered"] == SALES
            && status["deliveryWaits"][0]["peers"] == serde_json::json!(["office"])
    })
    .map(drop)
}

/// Checks that a command runs out of time and names its obstacle. It is repeated, because the peer may not
/// have answered in time on a busy machine.
fn ensure_times_out(till: &Solo, command: &str, obstacle: &str) -> anyhow::Result<()> {
    let arguments: Vec<&str> = command.split(' ').collect();
    let mut last = None;
    let ended = wait::until(&format!("`{command}` names its obstacle"), SOON, || {
        let output = last.insert(till.cli(&arguments).ok()?);
        (output.code != Some(5) || output.err.contains(obstacle)).then_some(output.code)
    });
    ensure!(ended.with_context(|| format!("{last:?}"))? == Some(5), "{command}: {last:?}");
    Ok(())
}

fn await_synced(till: &Solo) -> anyhow::Result<()> {
    till.cli(&["wait", "--synced", "--timeout", "2m"])?.ok()?;
    let status = get(till, "/v1/status")?;
    ensure!(status["undelivered"] == 0, "{status}");
    Ok(())
}

#[test]
fn sales_outlast_their_retention_and_a_drain_until_the_office_has_them() -> anyhow::Result<()> {
    let [office, first, second] = &prepare_shop("")?;
    let [office_runs, _first_runs, _second_runs] = start_linked([office, first, second])?;
    stop_office(office_runs, [first, second])?;
    sell(first)?;
    await_undelivered(first)?;
    let shown = first.cli(&["status"])?.ok()?.text();
    ensure!(shown.contains("undelivered   3 transactions, waiting for office"), "{shown}");
    let listed = first.cli(&["outbox", "list"])?.ok()?;
    ensure!(listed.err.contains("undelivered: 3 transactions, waiting for office"), "{listed:?}");
    assert_eq!(metric_sum(first, "sorcha_peer_undelivered_transactions")?, SALES as u64);
    ensure_times_out(first, "wait --synced --timeout 2s", "waiting for office")?;
    for till in [first, second] {
        ensure_times_out(till, "drain --wait 1s", "must reach office")?;
        let status = get(till, "/v1/status")?;
        ensure!(!status["stateReason"].to_string().contains("hold everything"), "{status}");
        till.cli(&["resume"])?.ok()?;
    }

    await_answer_within(second, "/v1/status", 3 * SOON, |status| status["transactions"] == 0)?;
    await_answer(first, "/v1/status", |status| {
        status["transactions"] == SALES && status["deliveryWaits"][0]["pastRetention"] == true
    })?;

    let _office_runs = office.start()?;
    await_synced(first)?;
    await_count(office, SALES)?;
    first.cli(&["drain"])?.ok().map(drop)
}

#[test]
fn a_restarted_till_still_waits_for_a_forgotten_office_until_that_is_banned() -> anyhow::Result<()> {
    let [office, first, second] = &prepare_shop("discovery: {heartbeatInterval: 1s, forgetAfter: 5s}\n")?;
    let [office_runs, first_runs, _second_runs] = start_linked([office, first, second])?;
    stop_office(office_runs, [first, second])?;
    sell(first)?;
    // Once no till has the office's record, only `holders.json` tells of the office.
    for till in [first, second] {
        await_answer(till, "/v1/status", |status| status["peersKnown"] == 1)?;
    }
    first_runs.stop()?;
    ensure!(fs::read_to_string(first.state().join("holders.json"))?.contains(&office.uri()));

    let _first_runs = first.start()?;
    await_undelivered(first)?;
    first.cli(&["ban", &office.uri(), "--yes"])?.ok()?;
    await_synced(first)
}

#[test]
fn removing_the_office_from_the_network_ends_the_wait() -> anyhow::Result<()> {
    let start_till = |till: &Solo| {
        fs::write(till.config_file(), fs::read_to_string(till.config_file())? + RETENTION)?;
        till.start()
    };
    let issuer = &prepare_machine("till-1")?;
    set_up(issuer, &["init", "solo", "--name", "till-1"])?.ok()?;
    let _issuer_runs = start_till(issuer)?;
    let join = |name: &str| {
        let machine = prepare_machine(name)?;
        let invitation = manage(issuer, &["invite", name, "--yes"])?.ok()?.text();
        set_up(&machine, &["join", invitation.trim()])?.ok()?;
        anyhow::Ok(machine)
    };
    let office = &join("office")?;
    let till = &join("till-2")?;
    let office_runs = office.start()?;
    let _till_runs = start_till(till)?;
    await_linked([office, issuer, till])?;
    stop_office(office_runs, [issuer, till])?;
    sell(till)?;
    await_undelivered(till)?;

    manage(issuer, &["remove", "office", "--yes"])?.ok()?;
    await_synced(till)
}

#[test]
fn a_till_without_room_for_a_transaction_is_not_in_sync() -> anyhow::Result<()> {
    let [office, till] = &network(["office", "till"])?;
    fs::create_dir_all(till.state())?;
    let disk = require!(SmallDisk::mount(&till.state(), 64));
    let _running = start_linked([office, till])?;
    await_synced(till)?;
    let filler = disk.fill(16 << 20)?;
    submit(office, "prices", &vec![7; 20 << 20])?;
    await_answer(till, "/v1/status", |status| status["room"]["unfetchedBodyBytes"].as_u64() > Some(0))?;
    ensure_times_out(till, "wait --synced --timeout 2s", "disk is full")?;
    let exported = till.cli(&["export"])?;
    ensure!(exported.code == Some(1) && exported.err.contains("disk is full"), "{exported:?}");

    fs::remove_file(filler)?;
    await_synced(till)?;
    await_count(till, 1)
}
