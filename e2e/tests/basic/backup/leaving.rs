//! `register leave`: a member discards its copy, stays out against owners, restarts and restores, and can
//! come back.

use anyhow::ensure;
use sorcha_e2e::client::{await_answer, await_count, get, items, request, run_register_command, submit};
use sorcha_e2e::peers::{network, start_linked};
use sorcha_e2e::plain;

use crate::backup::harness::{
    ORDERS, SOON, create_orders, ensure_delivers, ensure_one_message, erase_and_wait, find_marker,
    lose_disks, submit_marked,
};
use crate::backup::location::Location;

#[test]
fn a_member_that_has_left_holds_nothing_is_not_waited_for_and_is_not_added_again() -> anyhow::Result<()> {
    let [owner, member] = &network(["owner", "member"])?;
    let [_owner_runs, member_runs] = start_linked([owner, member])?;
    create_orders(owner, &[member])?;
    let orders = submit_marked(member)?;
    let news = submit(member, "news", b"stays")?;
    await_count(owner, 4)?;
    ensure_one_message(&owner.cli(&["register", "leave", "orders"])?, &["only owner", "--force"])?;
    ensure!(run_register_command(member, &["leave", "orders"])?.contains("discarded 3 transactions"));
    drop(member_runs);
    let _member_runs = member.start()?;

    let path = format!("/v1/registers/{ORDERS}");
    await_answer(owner, &path, |known| known["warnings"].to_string().contains("a member has left"))?;
    ensure!(find_marker(member)?.is_empty());
    erase_and_wait(owner, &orders[..1])?;
    ensure_one_message(&owner.cli(&["register", "leave", "orders"])?, &["only copy"])?;
    run_register_command(owner, &["remove", "orders", "member"])?;
    run_register_command(owner, &["add", "orders", "member", "--writer"])?;
    let later = submit(owner, ORDERS, b"later")?;
    let barrier = submit(owner, "news&ack=1", b"arrives after the declarations")?;
    assert_eq!(get(member, &path)?["withdrawal"], "left");
    ensure_one_message(
        &member.cli(&["submit", "--register", ORDERS, "--text", "x"])?,
        &["has left", "rejoin"],
    )?;
    ensure_delivers(member, &[&news, &barrier])?;

    run_register_command(member, &["rejoin", "orders"])?;
    await_count(member, 6)?;
    ensure_delivers(member, &[&news, &barrier, &orders[1], &orders[2], &later])?;
    await_answer(owner, &path, |known| items(&known["warnings"]).is_empty()).map(drop)
}

#[test]
fn a_member_is_told_of_its_only_copies_and_gets_the_others_back_without_a_restart() -> anyhow::Result<()> {
    let [owner, member] = &network(["owner", "member"])?;
    let [owner_runs, _member_runs] = start_linked([owner, member])?;
    create_orders(owner, &[member])?;
    let query = format!("{ORDERS}&ack=1");
    let shared = [submit(owner, &query, b"theirs")?, submit(member, &query, b"ours")?];
    owner_runs.stop()?;
    submit(member, ORDERS, b"only here")?;
    let leave = |body: &str| {
        plain::request(
            &member.api(),
            "POST",
            &format!("/v1/registers/{ORDERS}/leave"),
            None,
            body.as_bytes(),
            SOON,
        )
    };
    assert_eq!(leave("{}")?.code, 409);
    let told = leave(r#"{"dryRun": true, "force": true}"#)?.json();
    ensure!(
        told["transactions"] == 3 && told["risks"].to_string().contains("1 in `sorcha-peer outbox list`"),
        "{told}"
    );
    await_count(member, 3)?;
    assert_eq!(leave(r#"{"force": true}"#)?.code, 200);
    await_answer(member, "/v1/status", |status| status["transactions"] == 0 && status["outbox"] == 0)?;

    let _owner_runs = owner.start()?;
    assert_eq!(request(member, "POST", &format!("/v1/registers/{ORDERS}/rejoin"))?.code, 200);
    await_count(member, 2)?;
    ensure_delivers(member, &[&shared[0], &shared[1]])
}

#[test]
fn of_the_last_two_members_that_leave_at_once_one_keeps_its_copy() -> anyhow::Result<()> {
    let [first, second] = &network(["first", "second"])?;
    let _running = start_linked([first, second])?;
    create_orders(first, &[second])?;
    run_register_command(first, &["add", ORDERS, "second", "--owner"])?;
    let path = format!("/v1/registers/{ORDERS}");
    await_answer(second, &path, |known| items(&known["owners"]).len() == 2)?;
    submit(first, &format!("{ORDERS}&ack=1"), b"deal")?;
    await_answer(first, "/v1/status", |status| status["outbox"] == 0)?;

    let together = std::sync::Barrier::new(2);
    let leave = |api: String| {
        together.wait();
        plain::request(&api, "POST", &format!("{path}/leave"), None, b"{}", SOON).map(|answer| answer.code)
    };
    let [first_api, second_api] = [first.api(), second.api()];
    let codes = std::thread::scope(|scope| {
        let other = scope.spawn(|| leave(second_api));
        anyhow::Ok([leave(first_api)?, other.join().expect("no panic")?])
    })?;
    ensure!(codes.contains(&409), "both have left: {codes:?}");
    await_count(if codes[0] == 409 { first } else { second }, 1)
}

#[test]
fn a_restore_brings_back_a_register_that_was_left_only_on_request() -> anyhow::Result<()> {
    let [peer] = &network(["peer"])?;
    let location = Location::directory()?;
    let running = start_linked([peer])?;
    create_orders(peer, &[])?;
    let order = submit(peer, ORDERS, b"order")?;
    let news = submit(peer, "news", b"stays")?;
    location.back_up(peer, &[])?;
    run_register_command(peer, &["leave", "orders", "--force"])?;
    location.back_up(peer, &[])?;
    let _running = lose_disks([peer], running)?;
    location.restore(peer, &[])?;
    assert_eq!(get(peer, &format!("/v1/registers/{ORDERS}"))?["withdrawal"], "left");
    ensure_delivers(peer, &[&news])?;

    run_register_command(peer, &["rejoin", "orders"])?;
    location.restore(peer, &["--register", ORDERS])?;
    location.restore(peer, &[])?;
    ensure_delivers(peer, &[&news, &order])
}
