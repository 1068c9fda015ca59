//! What has expired in a private register stays expired when its retention is lengthened or lifted.

use sorcha_e2e::client::{
    SOON, await_answer, await_answer_within, await_register, items, run_register_command, submit,
};
use sorcha_e2e::peers::{network, start_linked};

use crate::registers::harness::{ORDERS, create};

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
