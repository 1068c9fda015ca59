//! The retention of the peers, which a restore can undo, and that of the backup.

use std::time::{Duration, Instant};

use anyhow::ensure;
use sorcha_e2e::client::{await_answer, await_count, run_register_command, submit};
use sorcha_e2e::clock::Clock;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{certify, configure, network, start_linked};
use sorcha_e2e::wait;

use crate::backup::harness::{
    History, ORDERS, SOON, create_orders, ensure_delivers, lose_disks, marked_body,
};
use crate::backup::location::Location;
use crate::backup::refusals::{count_refused, restore_in_part};

/// Two peers whose clock is an hour behind.
fn prepare_in_the_past(clock: &Clock) -> anyhow::Result<[Solo; 2]> {
    let peers = network(["first", "second"])?.map(|peer| peer.with_clock(clock));
    clock.set(-3600)?;
    certify(clock, &peers.each_ref())?;
    Ok(peers)
}

#[test]
fn after_a_wrong_retention_is_corrected_include_expired_brings_the_transactions_back_at_all_peers()
-> anyhow::Result<()> {
    let location = Location::directory()?;
    let clock = Clock::new()?;
    let [first, second] = &prepare_in_the_past(&clock)?;
    let peers = [first, second];
    let running = start_linked(peers)?;
    create_orders(first, &[second])?;
    for (peer, register) in [(first, "news"), (first, ORDERS), (second, "news"), (second, ORDERS)] {
        submit(peer, &format!("{register}&ack=1"), b"an hour old")?;
    }
    location.back_up(first, &[])?;
    let history = History::of(first)?;
    running.into_iter().try_for_each(|running| running.stop().map(drop))?;

    // The shortest age. A peer removes nothing by age until its clock has run so long without a jump.
    configure(&peers, "retention: {age: 60s}\n")?;
    clock.set(0)?;
    let running = start_linked(peers)?;
    run_register_command(first, &["set", ORDERS, "--retention-age", "60s", "--yes"])?;
    std::thread::sleep(Duration::from_secs(60));
    peers.iter().try_for_each(|peer| await_count(peer, 0))?;
    location.back_up(first, &[])?;
    let report = location.restore(first, &[])?;
    ensure!(report["expired"] == 4 && report["stored"] == 0, "{report}");

    run_register_command(first, &["set", ORDERS, "--retention-age", "none"])?;
    running.into_iter().try_for_each(|running| running.stop().map(drop))?;
    configure(&peers, "")?;
    let running = start_linked(peers)?;
    let refused = restore_in_part(&location, first)?;
    ensure!(
        count_refused(&refused, "retention") == 4 && refused.to_string().contains("--include-expired"),
        "{refused}"
    );
    let printed = location.run(first, "restore", &["--include-expired"])?.ok()?.text();
    ensure!(printed.contains("Restored 4 ") && printed.contains("backup accept-expired"), "{printed}");
    second.cli(&["backup", "accept-expired"])?.ok()?;
    peers.iter().try_for_each(|peer| await_count(peer, 4))?;

    // They stay, also beyond the next runs of the retention, which are 5 s apart.
    running.into_iter().try_for_each(|running| running.stop().map(drop))?;
    let _running = start_linked(peers)?;
    std::thread::sleep(Duration::from_secs(6));
    for peer in peers {
        await_count(peer, 4)?;
        for id in history.0.values().flatten() {
            assert_eq!(peer.cli(&["get", id])?.ok()?.text(), "an hour old");
        }
        let delivered = peer.cli(&["tail", "--no-follow", "--raw"])?.ok()?.text();
        assert_eq!(delivered.matches("an hour old").count(), 4, "at {}", peer.uri());
    }
    Ok(())
}

#[test]
fn a_backup_deletes_a_transaction_only_when_its_retention_has_passed_since_the_peer_removed_it()
-> anyhow::Result<()> {
    let location = Location::directory()?;
    let clock = Clock::new()?;
    let [first, second] = &prepare_in_the_past(&clock)?;
    let peers = [first, second];
    let running = start_linked(peers)?;
    submit(first, "news&ack=1", &marked_body(1, 200))?;
    location.back_up(first, &[])?;
    // The next pack has an old and a new transaction.
    submit(second, "news&ack=1", &marked_body(2, 2_000_000))?;
    running.into_iter().try_for_each(|running| running.stop().map(drop))?;
    clock.set(0)?;
    let running = start_linked(peers)?;
    let kept = submit(first, "news&ack=1", b"new")?;
    for _ in 0..2 {
        location.back_up(first, &["--retention=1ms"])?;
    }
    assert_eq!(location.ensure_whole()?, 3, "the peer holds them");
    running.into_iter().try_for_each(|running| running.stop().map(drop))?;

    configure(&peers, "retention: {bytes: 1Mi}\n")?;
    let running = start_linked(peers)?;
    await_count(first, 1)?;
    let preview = location.run(first, "write", &["--retention=1ms", "--dry-run"])?.ok()?.text();
    ensure!(preview.contains("delete up to 2 transactions"), "{preview}");
    let noticed = Instant::now();
    for _ in 0..2 {
        location.back_up(first, &["--retention=600s"])?;
    }
    assert_eq!(location.ensure_whole()?, 3, "they are older than ten minutes, and were removed just now");
    let writer = location.follow(first, &["--retention=3s"])?;
    await_answer(first, "/v1/status", |status| status["backup"]["transactions"] == 1)?;
    ensure!(noticed.elapsed() >= Duration::from_secs(3), "deleted after {:?}", noticed.elapsed());
    drop(writer);
    assert_eq!(location.find_marker()?, [""; 0]);
    wait::until("the writer is at rest", SOON, || {
        location.back_up(first, &["--retention=3s"]).ok().filter(|run| run["changed"] == false)
    })?;
    assert_eq!(location.ensure_whole()?, 1);

    configure(&peers, "")?;
    let _running = lose_disks(peers, running)?;
    location.restore(first, &[])?;
    ensure_delivers(first, &[&kept])
}
