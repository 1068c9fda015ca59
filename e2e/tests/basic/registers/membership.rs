//! Becoming and staying a member: patterns and roles, the history for a new member, restarts and lost disks.

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::client::{await_register, get, items, run_register_command, submit, try_submit};
use sorcha_e2e::peers::{network, start_linked};
use sorcha_e2e::random::noise;

use crate::registers::harness::{ORDERS, await_in_order, contains_peer, create, ensure_refused};

#[test]
fn patterns_name_members_and_only_writers_publish_and_only_owners_change() -> anyhow::Result<()> {
    let [office, berlin, paris, rome] = &network(["office", "berlin-0", "paris", "rome"])?;
    let _running = start_linked([office, berlin, paris, rome])?;
    let roles = ["--members", "berlin-*,paris", "--writers", "berlin-*", "--retention-age", "365d"];
    run_register_command(office, &[&["create", "orders"][..], &roles].concat())?;
    await_register(berlin, ORDERS, |known| known["isMember"] == true)?;
    let known = await_register(paris, ORDERS, |known| known["isMember"] == true)?;
    assert_eq!(known["members"], json!([berlin.uri(), office.uri(), paris.uri()]));
    assert_eq!([&known["writers"], &known["owners"]], [&json!([berlin.uri()]), &json!([office.uri()])]);
    assert_eq!(known["retentionAgeMs"], 365 * 86_400_000_u64);
    ensure!(
        run_register_command(paris, &["list"])?.contains(ORDERS)
            && !run_register_command(rome, &["list"])?.contains(ORDERS)
    );

    let id = berlin.cli(&["submit", "--register", ORDERS, "--text", "an order"])?.ok()?.text();
    await_in_order(paris, ORDERS, &[id.trim().to_owned()])?;
    assert_eq!(get(paris, &format!("/v1/transactions/{}", id.trim()))?["private"], true);
    ensure_refused(&try_submit(paris, ORDERS, b"of a reader")?, 403, "not a writer")?;
    let refused = paris.cli(&["register", "add", "orders", "rome"])?;
    ensure!(refused.code != Some(0) && refused.err.contains("is not an owner"), "{refused:?}");

    // The name without its trust domain is refused, and so is a mistyped full name.
    ensure_refused(&try_submit(berlin, "orders", b"not for all")?, 409, ORDERS)?;
    for mistyped in ["solo.test/oders", "Solo.Test/Orders"] {
        ensure_refused(&try_submit(berlin, mistyped, b"not for all")?, 409, "does not have the member list")?;
    }

    run_register_command(office, &["set", "orders", "--retention-age", "30d"])?;
    await_register(paris, ORDERS, |known| known["retentionAgeMs"] == 30 * 86_400_000_u64).map(drop)
}

#[test]
fn a_new_member_gets_the_history_and_the_declaration_lists_its_readers() -> anyhow::Result<()> {
    let [owner, member, new] = &network(["owner", "member", "newcomer"])?;
    let _running = start_linked([owner, member, new])?;
    create(owner, ORDERS, &[member])?;
    let mut ids = Vec::new();
    for (seed, bytes) in [10, 200_000, 3000, 10].into_iter().enumerate() {
        ids.push(submit([owner, member][seed % 2], ORDERS, &noise(seed, bytes))?);
    }
    await_in_order(owner, ORDERS, &ids)?;
    let output = new.cli(&["tail", "--register", ORDERS, "--no-follow"])?.ok()?;
    ensure!(output.out.is_empty() && output.err.contains("knows no private register"), "{output:?}");

    run_register_command(owner, &["add", "orders", "newcomer"])?;
    await_in_order(new, ORDERS, &ids)?;
    ensure!(new.cli(&["get", &ids[1]])?.ok()?.out == noise(1, 200_000), "the large body is whole");
    let known = await_register(member, ORDERS, |known| contains_peer(&known["members"], new))?;
    let changes: Vec<_> =
        items(&known["history"]).iter().filter(|change| change["peer"] == new.uri()).collect();
    ensure!(changes.len() == 1 && changes[0]["by"] == owner.uri(), "{known}");
    ensure!(changes[0]["role"] == "member" && changes[0]["action"] == "granted", "{known}");
    let readers = run_register_command(member, &["show", "orders", "--transaction", &ids[0]])?;
    ensure!(readers.contains("newcomer"), "a later member reads earlier transactions: {readers}");
    Ok(())
}

#[test]
fn a_restart_keeps_the_declarations() -> anyhow::Result<()> {
    let [owner, member] = &network(["owner", "member"])?;
    let running = start_linked([owner, member])?;
    create(owner, ORDERS, &[member])?;
    let first = submit(owner, &format!("{ORDERS}&ack=1"), b"before")?;
    run_register_command(owner, &["add", "orders", "not-started-yet", "--yes"])?;
    let before = await_register(owner, ORDERS, |_| true)?;
    // Kills both.
    drop(running);

    let _owner_runs = owner.start()?;
    let after = await_register(owner, ORDERS, |_| true)?;
    for field in ["id", "number", "members", "writers", "owners", "history", "transactions"] {
        assert_eq!(after[field], before[field], "{field}");
    }
    let ids = [first, submit(owner, ORDERS, b"alone, after the restart")?];
    let _member_runs = member.start()?;
    await_in_order(member, ORDERS, &ids)
}

#[test]
fn a_peer_with_a_wiped_store_refuses_submissions_until_it_has_the_declaration() -> anyhow::Result<()> {
    let [owner, wiped, outsider] = &network(["owner", "wiped", "outsider"])?;
    let [owner_runs, wiped_runs, _outsider_runs] = start_linked([owner, wiped, outsider])?;
    create(owner, ORDERS, &[wiped])?;
    let acknowledged = format!("{ORDERS}&ack=1");
    let mut ids =
        vec![submit(owner, &acknowledged, b"one")?, submit(wiped, &acknowledged, &noise(1, 100_000))?];
    owner_runs.stop()?;
    wiped_runs.stop()?;
    std::fs::remove_dir_all(wiped.state())?;

    let _wiped_runs = wiped.start()?;
    await_in_order(outsider, "news", &[submit(wiped, "news", b"open registers work")?])?;
    ensure_refused(&try_submit(wiped, ORDERS, b"for whom?")?, 409, "does not have the member list")?;

    let _owner_runs = owner.start()?;
    await_in_order(wiped, ORDERS, &ids)?;
    ids.push(submit(wiped, ORDERS, b"for the members")?);
    await_in_order(owner, ORDERS, &ids)?;
    assert_eq!(get(outsider, "/v1/status")?["transactions"], 1);
    Ok(())
}
