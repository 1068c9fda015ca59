//! What has expired in a private register stays expired when its retention is lengthened or lifted. A member
//! with `retention.privateAge` keeps less than the register declares.

use anyhow::ensure;
use sorcha_e2e::client::{
    SOON, await_answer, await_answer_within, await_register, items, run_register_command, submit,
};
use sorcha_e2e::clock::Clock;
use sorcha_e2e::peers::{bootstrap, certify, network, start_linked};

use crate::registers::harness::{ORDERS, create, stored_ids};

#[test]
fn a_member_that_was_off_neither_keeps_nor_brings_back_expired_transactions() -> anyhow::Result<()> {
    let [owner, absent, newcomer] = &network(["owner", "absent", "newcomer"])?;
    let [owner_runs, absent_runs, _newcomer_runs] = start_linked([owner, absent, newcomer])?;
    create(owner, ORDERS, &[absent])?;
    submit(owner, &format!("{ORDERS}&ack=1"), b"personal")?;
    absent_runs.stop()?;

    // The shortest retention is one minute.
    run_register_command(owner, &["set", ORDERS, "--retention-age", "1m", "--yes"])?;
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
    let folder = tempfile::tempdir()?;
    let clock = Clock::make(folder.path())?;
    let [office, till] = &network(["office", "till"])?.map(|peer| peer.with_clock(&clock));
    let configure_till =
        |age: &str| till.configure(&format!("{}retention: {{privateAge: {age}}}\n", bootstrap([office])));
    clock.set(-3600)?;
    certify(&clock, &[office, till])?;
    // The shortest age. A peer deletes nothing until its clock has run so long without a jump.
    configure_till("1m")?;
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
    configure_till("30m")?;
    let _till_runs = till.start()?;
    await_register(till, ORDERS, |known| known["caughtUp"] == true && known["transactions"] != 0)?;
    let stored = stored_ids(till, ORDERS)?;
    ensure!(stored.iter().eq([&recent]), "{stored:?}");
    await_register(office, ORDERS, |known| known["transactions"] == 2).map(drop)
}
