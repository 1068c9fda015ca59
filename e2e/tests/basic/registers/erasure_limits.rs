//! The limit of erasures counts for each trust domain, and a peer that cannot follow an erasure serves
//! nothing of its register.

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::client::{SOON, await_answer_within, await_register, run_register_command, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::start_linked;
use sorcha_e2e::{plain, wait};

use crate::registers::harness::{ORDERS, await_delivered, contains_text, create, stored_ids};
use crate::registers::partners::firms;

const DEALS: &str = "b.test/deals";

/// Erases as many ids in a new register as one takes.
fn fill_register(owner: &Solo, name: &str, member: &Solo) -> anyhow::Result<()> {
    create(owner, name, &[member])?;
    let zeros = "0".repeat(48);
    // An unoptimised peer indexes ids faster if they differ in their first bytes and sort before those that
    // it has.
    for erasure in (1..=250).rev() {
        let ids: Vec<String> = (0..1000).map(|number| format!("{erasure:08x}{number:08x}{zeros}")).collect();
        let body = json!({"ids": ids, "reason": "yearly", "force": true}).to_string();
        let answer = plain::request(
            &owner.api(),
            "POST",
            &format!("/v1/registers/{name}/erase"),
            None,
            body.as_bytes(),
            SOON,
        )?;
        ensure!(answer.code == 200, "{answer:?}");
    }
    await_answer_within(member, &format!("/v1/registers/{name}/erasures?limit=1"), 3 * SOON, |found| {
        found["count"] == 250
    })
    .map(drop)
}

#[test]
fn a_partner_that_uses_up_its_erasures_suspends_only_its_own_register_and_nothing_is_lost()
-> anyhow::Result<()> {
    let [ours, partner] = &firms([("solo.test", "ours"), ("b.test", "partner")])?;
    let [ours_runs, _partner_runs] = start_linked([ours, partner])?;
    create(ours, ORDERS, &[partner])?;
    create(partner, DEALS, &[ours])?;
    let query = format!("{DEALS}&ack=1");
    let order = submit(ours, ORDERS, b"order")?;
    let erased = submit(ours, &query, b"erased")?;
    let kept = submit(partner, &query, b"kept")?;
    for name in ["b.test/r1", "b.test/r2", "b.test/r3"] {
        fill_register(partner, name, ours)?;
    }
    run_register_command(ours, &["erase", ORDERS, &order, "--reason=request 1"])?;

    // The partner makes room at its own peer only.
    let erase = ["register", "erase", DEALS, &erased, "--reason=request 2"];
    ensure!(partner.cli(&erase)?.err.contains("register leave"));
    run_register_command(partner, &["leave", "r1", "--force"])?;
    partner.cli(&erase)?.ok()?;
    await_register(ours, DEALS, |known| known["withdrawal"] == "suspended" && known["transactions"] == 0)?;
    drop(ours_runs);
    // An unoptimised peer takes longer than a usual start to load so many erased ids.
    let _ours_runs = ours.spawn()?;
    await_answer_within(ours, "/v1/status", 3 * SOON, |status| {
        contains_text(&status["refusedRegisters"][0], "cannot follow an erasure")
    })?;
    ensure!(stored_ids(ours, DEALS)?.is_empty() && ours.cli(&["get", &erased])?.out.is_empty());

    run_register_command(ours, &["rejoin", DEALS])?;
    wait::until("the erasure is followed", SOON, || {
        ours.cli(&["get", &erased]).ok().filter(|it| it.err.contains("is erased"))
    })?;
    await_delivered(ours, DEALS, &[kept]).map(drop)
}
