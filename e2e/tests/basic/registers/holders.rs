//! Only members count as holders: for acknowledgement levels, the outbox and drains.

use anyhow::ensure;
use sorcha_e2e::client::{
    SOON, await_answer, await_register, create_open, get, items, run_register_command, submit, try_submit,
};
use sorcha_e2e::peers::{bootstrap, network, start_linked};
use sorcha_e2e::wait;

use crate::registers::harness::{ORDERS, await_in_order, contains_text, create, ensure_refused};

#[test]
fn more_acknowledgements_than_other_members_are_refused_at_once() -> anyhow::Result<()> {
    let [owner, member, outsider] = &network(["owner", "member", "outsider"])?;
    let _running = start_linked([owner, member, outsider])?;
    create(owner, ORDERS, &[member])?;
    // A peer that waited would exceed the timeout of the request.
    let refused = try_submit(owner, &format!("{ORDERS}&ack=2&wait=1h"), b"for two")?;
    ensure_refused(&refused, 400, "ack=2 cannot be met")?;
    assert_eq!(get(owner, "/v1/status")?["transactions"], 0, "it was not accepted");
    submit(owner, &format!("{ORDERS}&ack=1"), b"for one")?;
    create_open(&[owner], "news")?;
    submit(owner, "news&ack=2", b"for all").map(drop)
}

#[test]
fn a_single_holder_is_flagged_and_cannot_be_drained() -> anyhow::Result<()> {
    let [owner, other] = &network(["owner", "other"])?;
    let _running = start_linked([owner, other])?;
    run_register_command(owner, &["create", "orders", "--members", "owner"])?;
    let ids = [submit(owner, ORDERS, b"the only copy")?];
    await_register(owner, ORDERS, |known| !items(&known["warnings"]).is_empty())?;
    assert_eq!(get(owner, "/v1/status")?["registers"]["singleHolder"], 1);
    await_answer(owner, "/v1/outbox", |outbox| {
        contains_text(&outbox["entries"][0]["undeliverable"], "no other member")
    })?;
    let reason = format!("no staying member of register {ORDERS}");
    let blocked = wait::until("the drain names the register", SOON, || {
        owner
            .cli(&["drain", "--wait", "200ms"])
            .ok()
            .filter(|output| output.code == Some(0) || output.err.contains(&reason))
    })?;
    ensure!(blocked.code == Some(5), "{blocked:?}");

    // The remedy works while the drain goes on.
    run_register_command(owner, &["add", "orders", "other"])?;
    owner.cli(&["drain"])?.ok()?;
    await_in_order(other, ORDERS, &ids)?;
    assert_eq!(get(owner, "/v1/status")?["registers"]["singleHolder"], 0);
    Ok(())
}

#[test]
fn a_holder_at_another_site_is_not_awaited_if_no_member_is_there() -> anyhow::Result<()> {
    let peers @ [owner, near, far] = &network(["owner", "near", "far"])?;
    for (peer, site) in peers.iter().zip(["us", "us", "uk"]) {
        peer.configure(&format!("{}site: {site}\n", bootstrap(peers)))?;
    }
    let _running = start_linked([owner, near, far])?;
    create(owner, ORDERS, &[near])?;
    // A peer that waited would exceed the timeout of the request.
    let query = format!("{ORDERS}&ack=site&wait=1h");
    let pending = try_submit(owner, &query, b"stays at one site")?;
    ensure!(pending.code == 202 && pending.body.contains("ack=site cannot be met"), "{pending:?}");
    run_register_command(owner, &["add", "orders", "far"])?;
    submit(owner, &query, b"reaches the other site").map(drop)
}
