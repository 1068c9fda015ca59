//! Disks that corrupt or lose data: readers still get correct data, and peers start without manual repair.

use std::path::Path;

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use serde_json::Value;
use sorcha_e2e::client::SOON;
use sorcha_e2e::network::Network;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::bootstrap;
use sorcha_e2e::process::kill;
use sorcha_e2e::store_files::{cut_at, find_in_log, flip_bit, last_segment};
use sorcha_e2e::{programs, wait};

/// Damages the store in a state directory.
type Damage = fn(&Path) -> anyhow::Result<()>;

/// A body around `text` that is too long to be stored in the header's record and has no repeated parts.
fn order(text: &[u8]) -> Vec<u8> {
    let filling = |from: u32| (from..from + 100_000).flat_map(u32::to_le_bytes);
    filling(0).chain(text.iter().copied()).chain(filling(100_000)).collect()
}

#[test]
fn a_corrupted_transaction_reaches_no_reader_and_is_fetched_again() -> anyhow::Result<()> {
    let network = Network::start("rot", 2)?;
    network.await_linked(2)?;
    let file = network.path().join("order");
    let large = order(b"pay 100 to Ann");
    let small = "pay 200 to Bob";
    std::fs::write(&file, &large)?;
    let id = network.cli("0", &["submit", &file.to_string_lossy(), "--ack", "1"])?.ok()?.text();
    let id = id.split_whitespace().next().context("submit prints an id")?.to_owned();
    let other = network.submit("0", small)?;
    network.await_held("1", &[id.clone(), other.clone()], SOON)?;
    // Restart the peer to empty its caches.
    let before = network.endpoint("-1")?;
    kill(before.pid, Signal::KILL);
    wait::until("it is back", SOON, || {
        let now = network.endpoint("-1").ok()?;
        (now.pid != before.pid && network.status("1").ok()?["peersLinked"] == 1).then_some(())
    })?;
    for text in ["pay 100", "pay 200"] {
        flip_bit(&before.directory.join("state"), text)?;
    }
    let got = network.cli("1", &["get", &id])?.ok()?;
    assert!(got.out == large, "{} bytes, not the same", got.out.len());
    let tailed = network.cli("1", &["tail", "--raw", "--from", "earliest", "--no-follow"])?.ok()?;
    assert!(tailed.out == [&large, small.as_bytes()].concat(), "{}", tailed.err);
    let status = network.status("1")?;
    // The small one may still have been in the peer's memory.
    assert!(status["damaged"].as_u64() >= Some(1) && status["damagedMissing"] == 0, "{status}");
    assert!(network.cli("1", &["status"])?.ok()?.text().contains(" damaged, "));
    let points = network.cli("0", &["peers", "-o", "json"])?.ok()?.json()?;
    assert!(points.to_string().contains("\"points\":0"), "the other peer was sent nothing wrong: {points}");
    Ok(())
}

#[test]
fn a_network_starts_by_itself_after_any_damage_to_one_store() -> anyhow::Result<()> {
    let mut network = Network::start("damaged", 3)?;
    network.await_linked(3)?;
    let ids: Vec<String> =
        (0..30).map(|number| network.submit("0", &format!("order {number:03}"))).collect::<Result<_, _>>()?;
    for peer in ["1", "2"] {
        network.await_held(peer, &ids, SOON)?;
    }
    let damages: [Damage; 6] = [
        |state| flip_bit(state, "order 007"),
        |state| cut_at(state, "order 015"),
        |state| Ok(std::fs::write(find_in_log(state, "order 003")?.0, vec![0; 100_000])?),
        |state| Ok(std::fs::write(find_in_log(state, "order 020")?.0, "")?),
        |state| Ok(std::fs::remove_file(state.join("store/tail"))?),
        |state| Ok(std::fs::remove_dir_all(state.join("store"))?),
    ];
    let state = network.endpoint("-2")?.directory.join("state");
    for damage in damages {
        network.restart(|_| damage(&state))?;
        network.await_held("2", &ids, SOON)?;
        let kept = std::fs::read_dir(state.join("damaged"))?.count();
        assert!((1..=3).contains(&kept), "{kept} files are kept");
    }
    assert_eq!(network.status("2")?["damageUncounted"], true, "the whole store was removed last");
    assert!(network.cli("2", &["status"])?.ok()?.text().contains("an unknown number may be lost"));
    assert_eq!(network.stop_and_compare()?, 30);
    Ok(())
}

/// Kills a peer that has 20 transactions, and damages its store. `store check` and the log must report
/// `fault`, the log also the number that is `lost`, and all must come back from another peer.
fn check_damage_after_kill(damage: Damage, fault: &str, lost: &str) -> anyhow::Result<()> {
    let holder = Solo::prepare("holder")?;
    let peer = holder.beside("killed")?;
    peer.configure(&bootstrap([&holder]))?;
    let _holder_runs = holder.start()?;
    let running = peer.start()?;
    let mut submitted = Vec::new();
    for number in 0..20 {
        let text = format!("order {number:03}");
        let id = peer.cli(&["submit", "--text", &text, "--ack", "1", "--wait", "60s"])?.ok()?.text();
        submitted.push((id, text));
    }
    let lines = peer.cli(&["tail", "--from", "earliest", "--no-follow", "-o", "json"])?.ok()?.text();
    let last: Value = serde_json::from_str(lines.lines().next_back().context("tail prints them")?)?;
    drop(running);
    damage(&peer.state())?;

    let output = programs::peer(&["store", "check", &peer.state().to_string_lossy()])?;
    let report = output.text();
    ensure!(output.code == Some(1) && report.contains(fault), "{report}{}", output.err);
    ensure!(report.contains(&format!("at position {} is lost", last["position"])), "{report}");

    let _running = peer.start()?;
    for words in [fault.to_owned(), format!("it has lost {lost} (positions ")] {
        wait::until(&words, SOON, || peer.log().contains(&words).then_some(()))
            .with_context(|| peer.log())?;
    }
    for (id, text) in &submitted {
        wait::until(&format!("'{text}' is back"), SOON, || {
            (peer.cli(&["get", id.trim()]).ok()?.out == text.as_bytes()).then_some(())
        })?;
    }
    wait::for_answer("its status", SOON, || peer.status(), |status| status["damagedMissing"] == 0).map(drop)
}

#[test]
fn a_last_segment_that_is_missing_after_a_kill_is_reported_and_fetched_again() -> anyhow::Result<()> {
    let remove: Damage = |state| Ok(std::fs::remove_file(last_segment(state)?)?);
    check_damage_after_kill(remove, "segment 1 is missing", "20 transactions")
}

#[test]
fn a_last_segment_that_is_cut_after_a_kill_is_reported_and_fetched_again() -> anyhow::Result<()> {
    check_damage_after_kill(|state| cut_at(state, "order 010"), "segment 1 has ", "10 transactions")
}

#[test]
fn a_changed_bit_in_the_last_transaction_after_a_kill_is_reported_and_fetched_again() -> anyhow::Result<()> {
    check_damage_after_kill(
        |state| flip_bit(state, "order 019"),
        "are not as they were written",
        "1 transaction",
    )
}

#[test]
fn lost_only_copies_count_as_missing_until_the_loss_is_accepted() -> anyhow::Result<()> {
    let peer = Solo::prepare("alone")?;
    let running = peer.start()?;
    for number in 0..5 {
        peer.submit(&format!("order {number}"))?.ok()?;
    }
    running.stop()?;
    cut_at(&peer.state(), "order 3")?;
    peer.start()?.stop()?;
    let _running = peer.start()?;
    let status = peer.cli(&["status"])?.ok()?.text();
    ensure!(status.contains("2 not yet restored") && status.contains("store accept-loss"), "{status}");
    assert_eq!(
        peer.cli(&["store", "accept-loss"])?.ok()?.text().trim(),
        "accepted the loss of 2 transactions"
    );
    assert_eq!(peer.status()?["damagedMissing"], 0);
    Ok(())
}

#[test]
fn a_segment_that_is_deleted_under_a_running_peer_is_written_back_and_reported() -> anyhow::Result<()> {
    let peer = Solo::prepare("cleaned")?;
    let running = peer.start()?;
    peer.submit("before")?.ok()?;
    std::fs::remove_file(last_segment(&peer.state())?)?;
    peer.submit("after")?.ok()?;
    wait::until("the status reports it", SOON, || {
        peer.cli(&["status"]).ok()?.text().contains("has written back").then_some(())
    })?;
    drop(running);
    let _running = peer.start()?;
    assert_eq!(peer.status()?["transactions"], 2);
    Ok(())
}
