//! Erasures in a register that has members of a release which cannot erase.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::{await_answer, await_count, get, items, run_register_command, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{network, start_linked};
use sorcha_e2e::released::Release;
use sorcha_e2e::{figure, plain, released_programs, wait};

use crate::backup::harness::{
    ORDERS, SOON, await_states, create_orders, ensure_erased, erase, find_marker, marked_body, submit_marked,
};

/// So many that a request for them stands out in a peer's traffic.
const ERASED: u64 = 400;
/// The least that names a transaction.
const ID_PREFIX_BYTES: u64 = 8;
/// Comparisons that are watched, and the least time for them. Two peers compare about every 5 s (measured).
const ROUNDS: u64 = 5;
const ROUNDS_TIME_MIN: Duration = Duration::from_secs(2);

/// The sum of all series of a metric.
fn sum_metric(peer: &Solo, name: &str) -> anyhow::Result<u64> {
    let (_, text) = plain::ask(&peer.admin(), "/metrics").context("the metrics port answers")?;
    let series = text.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
    let values: Vec<u64> = series.filter_map(|line| line.rsplit(' ').next()?.parse().ok()).collect();
    ensure!(!values.is_empty(), "{} has no metric {name}", peer.uri());
    Ok(values.iter().sum())
}

/// Fails if a peer asks for the erased transactions during its next periodic comparisons, or compares more
/// often than those.
fn ensure_not_asking(peer: &Solo) -> anyhow::Result<()> {
    let count_rounds = || sum_metric(peer, "sorcha_peer_sync_rounds_total");
    let count_bytes = || sum_metric(peer, "sorcha_peer_frames_sent_bytes_total");
    let began = Instant::now();
    let rounds = count_rounds()?;
    let bytes = count_bytes()?;
    let now =
        wait::until("it compares again", SOON, || count_rounds().ok().filter(|now| *now >= rounds + ROUNDS))?;
    let took = began.elapsed();
    let sent = (count_bytes()? - bytes) / (now - rounds);
    figure(
        "released member after an erasure",
        &format!("{} comparisons in {took:?}, {sent} bytes each", now - rounds),
    )?;
    ensure!(took >= ROUNDS_TIME_MIN, "{ROUNDS} comparisons within {took:?}");
    ensure!(sent < ERASED * ID_PREFIX_BYTES, "it sends {sent} bytes in each comparison");
    assert_eq!(sum_metric(peer, "sorcha_peer_fetches_pending")?, 0);
    Ok(())
}

#[test]
fn released_members_catch_up_after_an_erasure_and_neither_ban_nor_keep_asking() -> anyhow::Result<()> {
    let released = released_programs!(
        "released_members_catch_up_after_an_erasure_and_neither_ban_nor_keep_asking",
        Release::Second
    );
    let [owner, keeper, joiner] = network(["owner", "keeper", "joiner"])?;
    let owner = &owner;
    let keeper = &keeper.by(&released.peer);
    let joiner = &joiner.by(&released.peer);
    let [_owner_runs, keeper_runs, _joiner_runs] = start_linked([owner, keeper, joiner])?;
    create_orders(owner, &[keeper])?;
    let before = submit(owner, ORDERS, b"before")?;
    let erased = submit_marked(owner)?;
    let mut all = erased.clone();
    for number in all.len() as u64..ERASED {
        all.push(submit(owner, ORDERS, &marked_body(number as usize, 100))?);
    }
    await_count(keeper, all.len() + 1)?;
    erase(owner, &all, &[])?.ok()?;
    await_states(owner, &[(owner, "confirmed"), (keeper, "unsupported")])?;
    let shown = run_register_command(owner, &["show", ORDERS, "--erasures"])?;
    ensure!(
        shown.lines().any(|line| line.contains(&keeper.uri()) && line.contains("cannot erase")),
        "{shown}"
    );

    // No member that runs has the bodies.
    keeper_runs.stop()?;
    let after = submit(owner, ORDERS, b"after")?;
    run_register_command(owner, &["add", ORDERS, "joiner", "--writer"])?;
    let register = format!("/v1/registers/{ORDERS}");
    await_answer(joiner, &register, |known| known["caughtUp"] == true && known["transactions"] == 2)?;
    let timeout = format!("--timeout={}s", SOON.as_secs());
    let delivered =
        joiner.cli(&["tail", "--register", ORDERS, "--count=2", &timeout, "-o", "json"])?.ok()?.text();
    ensure!(delivered.contains(&before) && delivered.contains(&after), "{delivered}");
    ensure_not_asking(joiner)?;
    ensure!(find_marker(joiner)?.is_empty());

    // A member with the bodies returns, and must not give them to the owner again.
    let _keeper_runs = keeper.start()?;
    let own = submit(joiner, &format!("{ORDERS}&ack=2"), b"of the released member")?;
    for peer in [owner, keeper] {
        await_answer(peer, &format!("/v1/transactions/{own}"), |_| true)?;
        await_count(peer, all.len() + 3)?;
    }
    for peer in [owner, keeper, joiner] {
        await_answer(peer, &register, |known| known["caughtUp"] == true)?;
        await_answer(peer, "/v1/status", |status| status["peersLinked"] == 2 && status["quarantined"] == 0)?;
        ensure!(items(&get(peer, "/v1/bans")?["bans"]).is_empty(), "{}", peer.log());
        assert_eq!(sum_metric(peer, "sorcha_peer_evidence_total")?, 0, "at {}", peer.uri());
    }
    ensure_erased(owner, &erased)
}
