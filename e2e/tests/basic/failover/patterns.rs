//! A cursor with a pattern, among serving peers of which one lacks a matching register.

use anyhow::ensure;
use sorcha_e2e::client::{await_register, id_of, run_register_command, submit};
use sorcha_e2e::wait;

use crate::failover::caller::{Api, Caller};
use crate::failover::group::STEP_MAX;

const SALES: &str = "registerPattern=solo.test/sales.*";
const BERLIN: &str = "solo.test/sales.berlin";
const PARIS: &str = "solo.test/sales.paris";
/// The peer that is no member of [`PARIS`].
const OUTSIDER: usize = 2;

/// Publishes a sale in each register, and waits until all members hold it.
fn sell(caller: &Caller) -> anyhow::Result<Vec<String>> {
    let first = &caller.group.peers[0];
    Ok(vec![
        submit(first, &format!("{PARIS}&ack=1&wait=60s"), b"a sale")?,
        submit(first, &format!("{BERLIN}&ack=2&wait=60s"), b"a sale")?,
    ])
}

#[test]
fn a_member_takes_a_pattern_over_from_a_peer_that_lacks_a_register_and_never_learns_of_it()
-> anyhow::Result<()> {
    let mut caller = Caller::start(Api::Port)?;
    let take_over = format!("/v1/cursors/c/take?takeOver=true&{SALES}");
    wait::until("the outsider serves the cursor", STEP_MAX, || {
        caller.group.post(OUTSIDER, &take_over).ok().filter(|answer| answer.code == 200)
    })?;
    caller.peer = OUTSIDER;

    run_register_command(&caller.group.peers[0], &["create", BERLIN, "--members", "p-1,p-2"])?;
    run_register_command(&caller.group.peers[0], &["create", PARIS, "--members", "p-1"])?;
    let id = hex::decode(id_of(&await_register(&caller.group.peers[1], PARIS, |_| true)?)?)?;
    let sales = sell(&caller)?;
    caller.expect(SALES, &sales)?;
    ensure!(caller.peer != OUTSIDER);

    let sales = sell(&caller)?;
    caller.stop_peer(caller.peer)?;
    caller.expect(SALES, &sales)?;

    caller.stop_peer(OUTSIDER)?;
    for file in std::fs::read_dir(caller.group.peers[OUTSIDER].state().join("store"))? {
        let content = std::fs::read(file?.path()).unwrap_or_default();
        let has = |secret: &[u8]| content.windows(secret.len()).any(|window| window == secret);
        ensure!(!has(PARIS.as_bytes()) && !has(&id), "the outsider's store names the register");
    }
    Ok(())
}
