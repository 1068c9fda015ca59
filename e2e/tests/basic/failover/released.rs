//! Peers of a release and of today serve one cursor, as during an upgrade.

use anyhow::ensure;
use sorcha_e2e::{released_programs, wait};

use crate::failover::caller::{Api, Caller};
use crate::failover::group::{Group, STEP_MAX};

const ORDERS: &str = "register=orders&parkAfter=1";

/// Makes this peer serve the cursor, without taking a transaction for good.
fn take_over(caller: &mut Caller, peer: usize) -> anyhow::Result<()> {
    let path = format!("/v1/cursors/c/take?takeOver=true&max=1&{ORDERS}");
    let answer = wait::until("the peer takes the cursor over", STEP_MAX, || {
        caller.group.post(peer, &path).ok().filter(|it| it.code == 200)
    })?;
    caller.peer = peer;
    if answer.body["batch"] == "" { Ok(()) } else { caller.finish(&answer.body, "processed=0&failed=0") }
}

/// Passes the cursor from the first peer to the second, and back.
fn pass_cursor_both_ways(caller: &mut Caller) -> anyhow::Result<()> {
    for (from, to) in [(0, 1), (1, 0)] {
        take_over(caller, from)?;
        let published = caller.publish(&["orders", "noise"].repeat(10))?;
        let orders: Vec<String> = published.into_iter().step_by(2).collect();
        // The first order is parked, the next three stay leased, and three more are acknowledged.
        let failing = caller.take_exactly(1, ORDERS)?;
        caller.finish(&failing, "processed=0&reason=unreadable")?;
        caller.take_exactly(3, ORDERS)?;
        let finished = caller.take_exactly(3, ORDERS)?;
        caller.finish(&finished, "")?;
        ensure!(caller.peer == from);
        caller.group.await_cursor("parked", 1)?;
        caller.stop_peer(from)?;

        take_over(caller, to)?;
        caller.expect(ORDERS, &[&orders[1..4], &orders[7..]].concat())?;
        caller.administer("retry", &[])?.ok()?;
        caller.expect(ORDERS, &orders[..1])?;
        ensure!(caller.peer == to);
        caller.start_stopped_peers()?;
        caller.group.await_cursor("parked", 0)?;
        caller.group.await_cursor("behind", 0)?;
    }
    Ok(())
}

#[test]
fn a_cursor_passes_between_the_latest_release_and_today_in_both_directions() -> anyhow::Result<()> {
    let released = released_programs!();
    let mut caller = Caller::start_in(Group::prepare()?.with_first_peer_by(&released.peer), Api::Port)?;
    pass_cursor_both_ways(&mut caller)
}

#[test]
fn a_cursor_of_a_release_gets_the_backlog_of_an_added_register() -> anyhow::Result<()> {
    let released = released_programs!();
    let mut caller = Caller::start_in(Group::prepare()?.with_first_peer_by(&released.peer), Api::Port)?;
    take_over(&mut caller, 0)?;
    let published = caller.publish(&["orders", "refunds", "orders"])?;
    caller.expect(ORDERS, &[published[0].clone(), published[2].clone()])?;
    ensure!(caller.peer == 0);
    caller.stop_peer(0)?;
    caller.expect("register=orders&register=refunds", &published[1..2]).map(drop)
}
