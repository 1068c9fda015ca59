//! Commands that would lose transactions or a register, or miss their aim: the peer refuses them, or says so.

use std::time::{Duration, Instant};

use anyhow::ensure;
use serde_json::Value;
use sorcha_e2e::client::{
    await_answer, await_register, get, items, metric_sum, request, run_register_command, submit, try_submit,
};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{network, start_linked};

use crate::registers::harness::{
    ORDERS, await_delivered, contains_peer, contains_text, create, ensure_refused,
};

/// Whether a register has a warning with these words.
pub(crate) fn warns(register: &Value, expected: &str) -> bool {
    items(&register["warnings"]).iter().any(|warning| contains_text(warning, expected))
}

/// Runs a command that must fail with all these words.
fn ensure_fails(peer: &Solo, args: &[&str], expected: &[&str]) -> anyhow::Result<()> {
    let output = peer.cli(args)?;
    ensure!(
        output.code != Some(0) && expected.iter().all(|part| output.err.contains(part)),
        "{args:?}: {output:?}"
    );
    Ok(())
}

#[test]
fn a_writer_is_not_removed_together_with_an_absent_member_that_may_hold_its_transactions()
-> anyhow::Result<()> {
    let [owner, member, writer, holder] = &network(["owner", "member", "writer", "holder"])?;
    let [owner_runs, member_runs, writer_runs, holder_runs] = start_linked([owner, member, writer, holder])?;
    create(owner, ORDERS, &[member, writer, holder])?;
    owner_runs.stop()?;
    member_runs.stop()?;
    let confirmed = [submit(writer, &format!("{ORDERS}&ack=1"), b"confirmed by the holder")?];
    writer_runs.stop()?;
    holder_runs.stop()?;

    let _running = start_linked([owner, member])?;
    await_register(owner, ORDERS, |known| known["caughtUp"] == true)?;
    ensure_fails(owner, &["register", "remove", "orders", "writer,holder"], &["could void", "--force"])?;
    let _holder_runs = holder.start()?;
    await_register(owner, ORDERS, |known| contains_peer(&known["linked"], holder))?;
    run_register_command(owner, &["remove", "orders", "writer"])?;
    for peer in [owner, member, holder] {
        await_register(peer, ORDERS, |known| !contains_peer(&known["members"], writer))?;
        await_delivered(peer, ORDERS, &confirmed)?;
    }
    Ok(())
}

#[test]
fn a_member_that_was_just_removed_still_counts_as_a_holder_and_a_linked_writer_needs_none()
-> anyhow::Result<()> {
    let [owner, member, writer, holder] = &network(["owner", "member", "writer", "holder"])?;
    let [_owner_runs, _member_runs, writer_runs, holder_runs] =
        start_linked([owner, member, writer, holder])?;
    create(owner, ORDERS, &[member, writer, holder])?;
    writer_runs.stop()?;
    holder_runs.stop()?;
    await_register(owner, ORDERS, |known| items(&known["linked"]).len() == 1)?;
    run_register_command(owner, &["remove", "orders", "holder", "--force"])?;
    ensure_fails(owner, &["register", "remove", "orders", "writer"], &[&holder.uri(), "--force"])?;
    run_register_command(owner, &["remove", "orders", "member", "--writer"]).map(drop)
}

#[test]
fn the_last_owner_leaves_only_by_force_and_the_members_report_that_it_is_gone() -> anyhow::Result<()> {
    let [first, last, member] = &network(["first", "last", "member"])?;
    let _running = start_linked([first, last, member])?;
    create(first, ORDERS, &[last, member])?;
    // An owner that does not exist is no successor.
    run_register_command(first, &["add", "orders", "mistyped", "--owner", "--yes"])?;
    ensure_fails(first, &["drain", "--leave"], &["only owner", ORDERS, "--force"])?;
    for path in ["/v1/drain?leave=true", "/v1/leave"] {
        ensure_refused(&request(first, "POST", path)?, 409, "only owner")?;
    }
    submit(first, ORDERS, b"a refusal starts no drain")?;

    run_register_command(first, &["add", "orders", "last", "--owner"])?;
    await_register(last, ORDERS, |known| contains_peer(&known["owners"], last))?;
    first.cli(&["drain", "--leave"])?.ok()?;
    await_answer(last, "/v1/status", |status| status["peersKnown"] == 1)?;
    ensure_fails(last, &["drain", "--leave"], &["only owner"])?;
    last.cli(&["drain", "--leave", "--force"])?.ok()?;
    await_register(member, ORDERS, |known| warns(known, "no owner is online")).map(drop)
}

#[test]
fn an_emptied_owner_that_creates_a_register_again_warns_that_it_reaches_no_member() -> anyhow::Result<()> {
    let [owner, member] = &network(["owner", "member"])?;
    let [owner_runs, member_runs] = start_linked([owner, member])?;
    create(owner, ORDERS, &[member])?;
    let first = submit(owner, &format!("{ORDERS}&ack=1"), b"before the loss")?;
    owner_runs.stop()?;
    member_runs.stop()?;
    std::fs::remove_dir_all(owner.state())?;

    let started = Instant::now();
    let owner_runs = owner.start()?;
    let created = run_register_command(owner, &["create", "orders", "--members", "member", "--yes"])?;
    ensure!(started.elapsed() >= Duration::from_secs(2), "the members had no time to bring the register");
    ensure!(created.contains("no member was asked"), "{created}");
    let stranded = submit(owner, ORDERS, b"stranded")?;
    let _member_runs = member.start()?;
    await_register(owner, ORDERS, |known| {
        warns(known, "reaches none of them") && warns(known, "not shared")
    })?;
    ensure!(owner.cli(&["status"])?.ok()?.text().contains("1 not shared"));
    ensure!(metric_sum(owner, "sorcha_peer_private_registers")? == 3, "held, conflict and not_shared");
    let answer = try_submit(owner, ORDERS, b"stranded too")?;
    ensure!(contains_text(&answer.json()["warning"], "reaches no member"), "{answer:?}");

    // The way out that the warning names.
    ensure!(items(&get(owner, "/v1/outbox")?["entries"]).iter().any(|entry| entry["id"] == stranded));
    let saved = owner.cli(&["get", &stranded])?.ok()?.out;
    run_register_command(owner, &["recover", "orders", "--owner", "owner", "--yes"])?;
    await_delivered(owner, ORDERS, std::slice::from_ref(&first))?;
    owner_runs.stop()?;
    std::fs::remove_dir_all(owner.state())?;
    let _owner_runs = owner.start()?;
    await_register(owner, ORDERS, |known| known["isMember"] == true)?;
    // A script that creates the register at each start makes no second one.
    ensure_fails(owner, &["register", "create", "orders", "--members", "member"], &["exists already"])?;
    await_delivered(member, ORDERS, &[first, submit(owner, ORDERS, &saved)?]).map(drop)
}
