//! An erasure removes bodies from the disks of all members, and only an owner can order it.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::{await_count, get, run_register_command, submit};
use sorcha_e2e::files::copy_directory;
use sorcha_e2e::network::Network;
use sorcha_e2e::peers::{network, start_linked};
use sorcha_e2e::random::noise;
use sorcha_e2e::{store_files, wait};

use crate::backup::harness::{
    MARKER, ORDERS, SOON, await_states, create_orders, ensure_delivers, ensure_erased, ensure_one_message,
    erase, erase_and_wait, find_marker, has_marker, read_body, submit_marked,
};

#[test]
fn erased_bodies_leave_every_member_also_one_that_was_off_one_with_an_old_disk_and_a_new_one()
-> anyhow::Result<()> {
    let [owner, restored, absent, newcomer] = &network(["owner", "restored", "absent", "newcomer"])?;
    let [owner_runs, restored_runs, absent_runs, _newcomer_runs] =
        start_linked([owner, restored, absent, newcomer])?;
    create_orders(owner, &[restored, absent])?;
    let kept_body = noise(1, 200_000);
    let before = submit(restored, ORDERS, &kept_body)?;
    let erased = submit_marked(restored)?;
    let after = submit(restored, ORDERS, b"stays")?;
    for peer in [owner, restored, absent] {
        await_count(peer, 5)?;
        ensure!(!find_marker(peer)?.is_empty(), "the search finds the bodies at {}", peer.uri());
    }
    let copies = tempfile::tempdir()?;
    restored_runs.stop()?;
    copy_directory(&restored.state(), &copies.path().join("state"))?;
    let restored_runs = restored.start()?;
    drop(absent_runs);

    let late = erase(owner, &erased, &["--wait=1s"])?;
    ensure_one_message(&late, &["the erasure holds", "absent"])?;
    await_states(owner, &[(owner, "confirmed"), (restored, "confirmed"), (absent, "away")])?;
    let shown = run_register_command(owner, &["show", ORDERS, "--erasures"])?;
    let has_line = |parts: [&str; 2]| shown.lines().any(|line| parts.iter().all(|part| line.contains(part)));
    ensure!(has_line([&restored.uri(), "confirmed"]) && has_line([&absent.uri(), "away"]), "{shown}");
    ensure!(has_line(["2 of 3", "request 2027-014"]), "{shown}");
    for peer in [owner, restored] {
        ensure_erased(peer, &erased)?;
    }

    // The absent member learns of the erasure from another member.
    drop(owner_runs);
    let _absent_runs = absent.start()?;
    await_states(restored, &[(absent, "confirmed")])?;
    ensure_erased(absent, &erased)?;

    drop(restored_runs);
    std::fs::remove_dir_all(restored.state())?;
    copy_directory(&copies.path().join("state"), &restored.state())?;
    ensure!(!find_marker(restored)?.is_empty());
    let _running = [restored.start()?, owner.start()?];
    wait::until("the older disk is purged", SOON, || find_marker(restored).ok().filter(Vec::is_empty))
        .with_context(|| restored.log())?;

    run_register_command(owner, &["add", ORDERS, "newcomer"])?;
    await_count(newcomer, 5)?;
    erase_and_wait(owner, &erased)?;
    for peer in [owner, restored, absent, newcomer] {
        ensure_erased(peer, &erased)?;
        await_count(peer, 5)?;
        ensure_delivers(peer, &[&before, &after])?;
        ensure!(read_body(peer, &before)? == kept_body, "another body has changed at {}", peer.uri());
        assert_eq!(get(peer, &format!("/v1/registers/{ORDERS}/erasures"))?["count"], 1);
    }
    Ok(())
}

#[test]
fn a_member_that_is_no_owner_an_id_of_another_register_and_an_unknown_id_are_refused() -> anyhow::Result<()> {
    let [owner, member] = &network(["owner", "member"])?;
    let _running = start_linked([owner, member])?;
    create_orders(owner, &[member])?;
    run_register_command(owner, &["create", "invoices", "--members", "owner"])?;
    let order = submit(member, &format!("{ORDERS}&ack=1"), b"text")?;
    let [invoice, news] = [submit(owner, "solo.test/invoices", b"text")?, submit(owner, "news", b"text")?];
    let unknown = "7".repeat(64);

    ensure_one_message(&erase(member, std::slice::from_ref(&order), &[])?, &["is not an owner"])?;
    for (other, part) in [(&invoice, "solo.test/invoices"), (&news, "open register"), (&unknown, "--force")] {
        ensure_one_message(&erase(owner, &[order.clone(), other.clone()], &[])?, &[other, part])?;
    }
    ensure_one_message(
        &erase(owner, std::slice::from_ref(&invoice), &["--force"])?,
        &["solo.test/invoices"],
    )?;
    ensure_one_message(&owner.cli(&["register", "erase", "news", &news, "--reason=open"])?, &["news"])?;
    ensure!(run_register_command(owner, &["show", ORDERS, "--erasures"])?.contains("nothing is erased"));
    for id in [&order, &invoice, &news] {
        assert_eq!(read_body(owner, id)?, b"text");
    }
    erase(owner, &[unknown], &["--force"])?.ok().map(drop)
}

#[test]
fn in_local_mode_the_folder_of_the_ca_erases_in_a_register_of_the_manifest() -> anyhow::Result<()> {
    const REGISTER: &str = "sorcha.local/orders";
    let directory = tempfile::tempdir()?;
    let registers = "  registers: [{name: orders, members: ['trade-peers-*']}]\n";
    std::fs::write(
        directory.path().join("network.yaml"),
        sorcha_e2e::network::manifest("trade", 2) + registers,
    )?;
    let network = Network::start_in(directory)?;
    let submit =
        || network.cli("peers-0", &["submit", "--register", REGISTER, "--text", MARKER]).ok()?.ok().ok();
    let id = wait::until("the register is declared", SOON, submit)?.text().trim().to_owned();
    wait::until("the other peer has it", SOON, || network.cli("peers-1", &["get", &id]).ok()?.ok().ok())?;
    let count_marked_files = || {
        let read = || store_files::read_files(network.path()).ok();
        wait::until("all files are read", Duration::from_secs(10), read)
            .map(|files| files.values().filter(|it| has_marker(it)).count())
    };
    ensure!(count_marked_files()? >= 2);

    let erase = ["register", "erase", REGISTER, &id, "--reason=request 2027-014"];
    ensure_one_message(&network.cli("peers-0", &erase)?, &["only the operator", "--ca"])?;
    let ca = format!("--ca={}", network.endpoints_file()?.with_file_name("ca").display());
    let wait = format!("--wait={}s", SOON.as_secs());
    let printed = network.cli("peers-0", &[&erase[..], &[&ca, &wait]].concat())?.ok()?.text();
    ensure!(printed.contains("All 2 members have confirmed."), "{printed}");
    assert_eq!(count_marked_files()?, 0);
    ensure_one_message(&network.cli("peers-1", &["get", &id])?, &["erased"])
}
