//! What peers tell an application so that it can choose among them: that a peer is alone, and that a cursor
//! is in use.

use anyhow::ensure;
use sorcha_e2e::{client, wait};

use crate::failover::caller::{Api, Caller};
use crate::failover::group::{Group, STEP_MAX, ids};

const TAKE: &str = "/v1/cursors/c/take?wait=200ms";

fn await_alone(group: &Group, peer: usize, path: &str, is_alone: bool) -> anyhow::Result<()> {
    wait::until(&format!("{path} at p-{peer} says alone: {is_alone}"), STEP_MAX, || {
        let header = group.client(peer).ok()?.get_header(path, "sorcha-alone").ok()?;
        (header.as_deref() == is_alone.then_some("true")).then_some(())
    })
}

#[test]
fn a_peer_that_is_alone_says_so_and_keeps_serving_while_the_other_peers_serve_its_cursor()
-> anyhow::Result<()> {
    let mut caller = Caller::start(Api::Port)?;
    let first = caller.publish(&["orders"])?;
    caller.expect("", &first)?;
    caller.group.await_cursor("behind", 0)?;
    let group = &caller.group;
    let lone = caller.peer;
    let others = [(lone + 1) % 3, (lone + 2) % 3];
    await_alone(group, lone, "/v1/status", false)?;

    for other in others {
        group.peers[lone].cli(&["ban", &group.peers[other].uri()])?.ok()?;
    }
    await_alone(group, lone, "/v1/status", true)?;
    await_alone(group, lone, "/v1/cursors/missing", true)?;
    await_alone(group, others[0], "/v1/status", false)?;
    client::await_answer(&group.peers[lone], "/v1/status", |status| {
        status["applicationWarnings"].to_string().contains("alone")
    })?;

    for side in [&others[..], std::slice::from_ref(&lone)] {
        let order = client::submit(&group.peers[side[0]], "orders", b"an order")?;
        let delivers =
            |peer: &usize| group.post(*peer, TAKE).is_ok_and(|answer| ids(&answer.body).contains(&order));
        wait::until(&format!("{side:?} deliver without takeOver"), STEP_MAX, || {
            side.iter().any(delivers).then_some(())
        })?;
    }

    for other in others {
        group.peers[lone].cli(&["unban", &group.peers[other].uri()])?.ok()?;
    }
    await_alone(group, lone, "/v1/status", false)
}

#[test]
fn of_two_serving_peers_only_the_one_that_is_cut_off_sends_its_clients_away() -> anyhow::Result<()> {
    let group = Group::prepare_serving(2)?;
    let _running = group.start()?;
    wait::until("p-0 has heard p-1", STEP_MAX, || {
        group.post(0, TAKE).ok().filter(|answer| matches!(answer.code, 200 | 421))
    })?;
    for other in [0, 2] {
        group.peers[1].cli(&["ban", &group.peers[other].uri()])?.ok()?;
    }
    client::await_answer(&group.peers[0], "/v1/status", |status| {
        status["applicationWarnings"].to_string().contains("alone")
    })?;
    await_alone(&group, 1, "/v1/status", true)?;
    await_alone(&group, 0, "/v1/status", false)
}

#[test]
fn a_redirect_says_whether_the_cursor_has_consumers() -> anyhow::Result<()> {
    let mut caller = Caller::start(Api::Port)?;
    caller.post("take")?;
    caller.group.await_cursor("behind", 0)?;
    let redirect =
        |caller: &Caller| caller.group.post((caller.peer + 1) % 3, TAKE).ok().filter(|it| it.code == 421);
    let answer = wait::until("the cursor is in use", STEP_MAX, || {
        caller.post("take?wait=200ms").ok()?;
        redirect(&caller).filter(|answer| answer.body["inUse"] == true)
    })?;
    ensure!(caller.group.redirect_target(&answer.body) == Some(caller.peer), "{answer:?}");
    wait::until("its consumer has gone", STEP_MAX, || {
        redirect(&caller).filter(|answer| answer.body["inUse"] != true)
    })
    .map(drop)
}
