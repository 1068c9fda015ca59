//! A cursor outlives the peer that serves it.

use anyhow::{Context as _, ensure};
use http::Method;
use sorcha_e2e::load::submit_many;
use sorcha_e2e::small_disk::SmallDisk;
use sorcha_e2e::{plain, require, wait};

use crate::failover::group::{Consumer, Group, STEP_MAX, ids};

/// Each peer publishes as many orders, and as many transactions of another register.
fn publish(group: &Group, each: usize, total: u64) -> anyhow::Result<()> {
    for (peer, register) in group.peers.iter().flat_map(|peer| [(peer, "orders"), (peer, "noise")]) {
        submit_many(&peer.api(), register, each, 10)?;
    }
    group.await_status("all have all", |status| status["transactions"] == total)
}

#[test]
fn after_a_stop_or_a_drain_only_what_was_not_acknowledged_comes_at_the_next_peer() -> anyhow::Result<()> {
    let group = Group::prepare()?;
    let mut running = group.start()?;
    publish(&group, 100, 600)?;
    let mut consumer = Consumer { group: &group, peer: 0 };
    let take = |consumer: &mut Consumer<'_>| consumer.take("register=orders&max=40&wait=30s");
    // The earlier batch stays unfinished: progress that is a maximum would skip it.
    let unfinished = take(&mut consumer)?;
    let finished = take(&mut consumer)?;
    let first = consumer.peer;
    for other in [1, 2].map(|step| (first + step) % 3) {
        let mut other = Consumer { group: &group, peer: other };
        other.take("register=orders&max=1")?;
        ensure!(other.peer == first, "the workers of one cursor end up at one peer");
    }
    consumer.finish(&finished, "")?;
    running[first].take().context("it runs")?.stop()?;

    let next = take(&mut consumer)?;
    let second = consumer.peer;
    consumer.finish(&next, "")?;
    group.peers[second].cli(&["drain"])?.ok()?;
    let done = [ids(&finished), ids(&next)].concat();
    let rest = consumer.process(300 - done.len(), "register=orders")?;
    ensure!(![first, second].contains(&consumer.peer));
    ensure!(done.iter().all(|id| !rest.contains(id)), "an acknowledged transaction has come again");
    ensure!(ids(&unfinished).iter().all(|id| rest.contains(id) || ids(&next).contains(id)));
    ensure!(
        plain::metric(&group.peers[consumer.peer].admin(), "sorcha_peer_cursor_takeovers_total") == Some(1)
    );

    running[first] = Some(group.peers[first].start()?);
    group.await_cursor("behind", 0)
}

#[test]
fn a_cursor_and_its_parked_transaction_survive_the_loss_of_every_disk_one_after_another() -> anyhow::Result<()>
{
    let group = Group::prepare()?;
    let mut running = group.start()?;
    publish(&group, 5, 30)?;
    let mut consumer = Consumer { group: &group, peer: 0 };
    let query = "register=orders&parkAfter=1&from=latest";
    consumer.process(0, query)?;
    publish(&group, 10, 90)?;
    let failing = consumer.take(&format!("{query}&max=1&wait=30s"))?;
    consumer.finish(&failing, "processed=0&reason=no%20such%20customer")?;
    consumer.process(29, query)?;
    for (peer, process) in group.peers.iter().zip(&mut running) {
        group.await_cursor("behind", 0)?;
        group.await_cursor("parked", 1)?;
        drop(process.take());
        std::fs::remove_dir_all(peer.state())?;
        // `from=latest` at a peer that had to create the cursor would skip these.
        let survivor = group.peers.iter().find(|other| other.api() != peer.api()).context("another")?;
        submit_many(&survivor.api(), "orders", 3, 10)?;
        *process = Some(peer.start()?);
        consumer.process(3, query)?;
    }
    let other = &group.peers[(consumer.peer + 1) % 3];
    let listed = other.cli(&["cursors", "parked", "app/c"])?.ok()?.text();
    ensure!(listed.contains(&ids(&failing)[0]) && listed.contains("no such customer"), "{listed}");
    group.await_status("all have all", |status| status["transactions"] == 99)?;
    other.cli(&["cursors", "retry", "app/c"])?.ok()?;
    ensure!(consumer.process(1, query)?.contains(&ids(&failing)[0]));
    group.await_cursor("parked", 0)
}

#[test]
fn a_peer_with_a_full_disk_leaves_its_cursor_to_another_and_serves_again_later() -> anyhow::Result<()> {
    let group = Group::prepare()?;
    std::fs::create_dir_all(group.peers[0].state())?;
    let disk = require!(SmallDisk::mount(&group.peers[0].state(), 24));
    let _running = group.start()?;
    let mut consumer = Consumer { group: &group, peer: 0 };
    let take_over = "/v1/cursors/c/take?takeOver=true&wait=50ms";
    let serves = || group.post(0, take_over).ok().filter(|answer| answer.code == 200);
    wait::until("the first peer serves the cursor", STEP_MAX, serves)?;
    group.await_cursor("behind", 0)?;

    let filler = disk.fill(0)?;
    submit_many(&group.peers[1].api(), "orders", 100, 40_000)?;
    let is_sent_away =
        || group.post(0, "/v1/cursors/c/take?max=1&lease=1s").ok().filter(|answer| answer.code == 421);
    wait::until("it names another peer", STEP_MAX, is_sent_away)?;
    consumer.process(100, "")?;
    ensure!(consumer.peer != 0);

    std::fs::remove_file(filler)?;
    group.await_cursor("behind", 0)?;
    wait::until("it can serve again", STEP_MAX, serves).map(drop)
}

#[test]
fn a_deleted_cursor_is_gone_everywhere_and_begins_anew_also_for_a_peer_that_was_away() -> anyhow::Result<()> {
    let group = Group::prepare()?;
    let mut running = group.start()?;
    publish(&group, 2, 12)?;
    let mut consumer = Consumer { group: &group, peer: 0 };
    consumer.process(12, "")?;
    group.await_cursor("behind", 0)?;
    running[0].take().context("it runs")?.stop()?;
    ensure!(group.client(1)?.send(&Method::DELETE, "/v1/cursors/c", "text/plain", None)?.code == 204);
    wait::until("it is gone at the other peer", STEP_MAX, || group.cursor(2).is_none().then_some(()))?;
    let batch = consumer.take("max=5&wait=30s")?;
    consumer.finish(&batch, "")?;
    running[0] = Some(group.peers[0].start()?);
    group.await_cursor("behind", 12 - ids(&batch).len() as u64)?;

    // A client that cannot reach the serving peer.
    consumer.peer = 0;
    let rest = consumer.process(12 - ids(&batch).len(), "takeOver=true")?;
    ensure!(ids(&batch).iter().all(|id| !rest.contains(id)));
    Ok(())
}

#[test]
fn progress_in_a_private_register_fails_over_among_its_members_and_reaches_no_other_peer()
-> anyhow::Result<()> {
    const NAME: &str = "solo.test/wages-of-the-board";
    let group = Group::prepare()?;
    let mut running = group.start()?;
    let created =
        group.peers[0].cli(&["register", "create", NAME, "--members", "p-1", "-o", "json"])?.ok()?.json()?;
    let id = hex::decode(created["id"].as_str().context("an id")?)?;
    submit_many(&group.peers[0].api(), NAME, 20, 10)?;
    let holds_all = || group.peers[1].status().ok().filter(|status| status["transactions"] == 20);
    wait::until("the other member has all", STEP_MAX, holds_all)?;
    let mut consumer = Consumer { group: &group, peer: 0 };
    let query = format!("register={NAME}");
    let batch = consumer.take(&format!("{query}&max=8&wait=30s"))?;
    consumer.finish(&batch, "")?;
    let first = consumer.peer;
    ensure!(first != 2, "only a member serves it");
    running[first].take().context("it runs")?.stop()?;
    consumer.peer = 2;
    consumer.process(20 - ids(&batch).len(), &query)?;

    running[2].take().context("it runs")?.stop()?;
    for file in std::fs::read_dir(group.peers[2].state().join("store"))? {
        let content = std::fs::read(file?.path()).unwrap_or_default();
        let has = |secret: &[u8]| content.windows(secret.len()).any(|window| window == secret);
        ensure!(!has(NAME.as_bytes()) && !has(&id), "the outsider's store names the register");
    }
    Ok(())
}
