//! What has expired in a private register stays expired when its retention is lengthened or lifted. A member
//! with `retention.privateAge` keeps less than the register declares.

use std::time::Duration;

use anyhow::ensure;
use serde_json::Value;
use sorcha_e2e::client::{
    SOON, await_answer, await_answer_within, await_count, await_empty_outbox, await_register, items,
    run_register_command, submit,
};
use sorcha_e2e::clock::Clock;
use sorcha_e2e::peers::{bootstrap, certify, configure, network, start_linked};

use crate::registers::harness::{ORDERS, create, stored_ids};

#[test]
fn a_member_that_was_off_neither_keeps_nor_brings_back_expired_transactions() -> anyhow::Result<()> {
    let [owner, absent, newcomer] = &network(["owner", "absent", "newcomer"])?;
    let [owner_runs, absent_runs, _newcomer_runs] = start_linked([owner, absent, newcomer])?;
    create(owner, ORDERS, &[absent])?;
    submit(owner, &format!("{ORDERS}&ack=1"), b"personal")?;
    absent_runs.stop()?;

    // The shortest retention is one minute.
    run_register_command(owner, &["set", ORDERS, "--retention-age", "60s", "--yes"])?;
    await_answer_within(owner, &format!("/v1/registers/{ORDERS}"), 3 * SOON, |known| {
        known["transactions"] == 0
    })?;
    for age in ["365d", "none"] {
        run_register_command(owner, &["set", ORDERS, "--retention-age", age])?;
    }
    run_register_command(owner, &["add", ORDERS, "newcomer"])?;
    let later = submit(owner, ORDERS, b"later")?;
    owner_runs.stop()?;

    let _running = (owner.start()?, absent.start()?);
    for peer in [absent, owner, newcomer] {
        await_register(peer, ORDERS, |known| known["caughtUp"] == true)?;
        await_answer(
            peer,
            &format!("/v1/transactions?latest=9&register={ORDERS}"),
            |page| matches!(items(&page["transactions"]), [only] if only["id"] == later),
        )?;
    }
    Ok(())
}

#[test]
fn a_till_deletes_what_the_office_holds_and_fetches_only_recent_sales_after_a_reinstallation()
-> anyhow::Result<()> {
    let clock = Clock::new()?;
    let [office, till] = &network(["office", "till"])?.map(|peer| peer.with_clock(&clock));
    let configure_till =
        |age: &str| till.configure(&format!("{}retention: {{privateAge: {age}}}\n", bootstrap([office])));
    clock.set(-3600)?;
    certify(&clock, &[office, till])?;
    // The shortest age. A peer deletes nothing until its clock has run so long without a jump.
    configure_till("60s")?;
    let [_office_runs, till_runs] = start_linked([office, till])?;
    create(office, ORDERS, &[till])?;
    submit(till, &format!("{ORDERS}&ack=1"), b"an hour old")?;
    clock.set(0)?;
    await_answer_within(till, &format!("/v1/registers/{ORDERS}"), 3 * SOON, |known| {
        known["transactions"] == 0
    })?;

    let recent = submit(till, &format!("{ORDERS}&ack=1"), b"recent")?;
    till_runs.stop()?;
    std::fs::remove_dir_all(till.state())?;
    configure_till("1800s")?;
    let _till_runs = till.start()?;
    await_register(till, ORDERS, |known| known["caughtUp"] == true && known["transactions"] != 0)?;
    let stored = stored_ids(till, ORDERS)?;
    ensure!(stored.iter().eq([&recent]), "{stored:?}");
    await_register(office, ORDERS, |known| known["transactions"] == 2).map(drop)
}

#[test]
fn the_loss_of_the_last_full_member_is_announced_and_reported() -> anyhow::Result<()> {
    let [office, first, second] = &network(["office", "till-1", "till-2"])?;
    for till in [first, second] {
        till.configure(&format!("{}retention: {{privateAge: 7d}}\n", bootstrap([office])))?;
    }
    let _running = start_linked([office, first, second])?;
    create(first, ORDERS, &[office, second])?;
    let is_warned = |known: &Value| known["warnings"].to_string().contains("no full member");
    await_register(first, ORDERS, |known| items(&known["linked"]).len() == 2 && !is_warned(known))?;
    for (member, is_doubted) in [("till-2", false), ("office", true)] {
        let output = first.cli(&["register", "remove", ORDERS, member, "--dry-run"])?.ok()?;
        let printed = output.text() + &output.err;
        ensure!(printed.contains("no member would keep the whole register") == is_doubted, "{printed}");
    }
    // A till cannot count what the office would delete.
    let shortened = first.cli(&["register", "set", ORDERS, "--retention-age", "7d"])?;
    ensure!(shortened.code == Some(4) && shortened.err.contains("that it cannot count"), "{shortened:?}");
    run_register_command(first, &["remove", ORDERS, "office", "--yes"])?;
    await_register(second, ORDERS, is_warned)?;
    await_answer_within(second, "/v1/problems", SOON * 2, |problems| {
        problems.to_string().contains("keeps all of it")
    })
    .map(drop)
}

/// The peer records what has expired when a retention is lifted, and deletes that without the wait for a
/// steady clock. This shows within seconds by which time it deletes.
#[test]
fn a_lone_peer_that_restarts_ten_days_ahead_expires_nothing() -> anyhow::Result<()> {
    let clock = Clock::new()?;
    let [office, shop] = network(["office", "shop"])?;
    let office = office.with_clock(&clock);
    configure(&[&office, &shop], "")?;
    let running = start_linked([&office, &shop])?;
    create(&office, ORDERS, &[&shop])?;
    submit(&office, &format!("{ORDERS}&ack=1"), b"a sale")?;
    await_empty_outbox(&office)?;
    running.into_iter().try_for_each(|running| running.stop().map(drop))?;

    clock.set(10 * 24 * 3600)?;
    // An earlier version has left no `clock.json`.
    for has_file in [true, false] {
        if !has_file {
            std::fs::remove_file(office.state().join("clock.json"))?;
        }
        let running = office.start()?;
        for age in ["7d", "none"] {
            run_register_command(&office, &["set", ORDERS, "--retention-age", age, "--yes"])?;
        }
        // Retention runs every 5 s.
        std::thread::sleep(Duration::from_secs(7));
        await_count(&office, 1)?;
        running.stop()?;
    }
    Ok(())
}
