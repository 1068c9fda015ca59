//! Removing members and writers: who learns of it, and what becomes of a removed writer's later transactions.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::ensure;
use sorcha_e2e::client::{
    SOON, await_answer, await_empty_outbox, await_register, create_open, get, items, request,
    run_register_command, submit, try_submit,
};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{network, start_linked};
use sorcha_e2e::random::noise;
use sorcha_e2e::{figure, wait};
use sorcha_stopwatch::Stopwatch;

use crate::registers::harness::{
    ORDERS, await_delivered, await_in_order, contains_peer, contains_text, create, ensure_refused, stored_ids,
};

/// On a healthy network all members know of a removal within this time.
const KNOWN_WITHIN: Duration = Duration::from_secs(10);

/// An owner removes a writer only when it has compared its transactions with another member.
fn await_caught_up(owner: &Solo) -> anyhow::Result<()> {
    await_register(owner, ORDERS, |known| known["caughtUp"] == true).map(drop)
}

#[test]
fn all_know_of_a_removal_in_seconds_and_the_removed_member_gets_nothing_later() -> anyhow::Result<()> {
    let [owner, member, removed] = &network(["owner", "member", "removed"])?;
    let [_owner_runs, _member_runs, removed_runs] = start_linked([owner, member, removed])?;
    create(owner, ORDERS, &[member, removed])?;
    let earlier = [submit(owner, ORDERS, b"of the owner")?, submit(removed, ORDERS, b"stays valid")?];
    for peer in [owner, member, removed] {
        await_in_order(peer, ORDERS, &earlier)?;
    }
    await_caught_up(owner)?;

    let began = Stopwatch::start();
    run_register_command(owner, &["remove", "orders", "removed"])?;
    for peer in [owner, member, removed] {
        await_register(peer, ORDERS, |known| !contains_peer(&known["members"], removed))?;
    }
    let took = began.elapsed();
    ensure!(began.elapsed_without_load() <= KNOWN_WITHIN, "all knew after {took:?}");
    ensure_refused(&try_submit(removed, ORDERS, b"too late")?, 403, "not a writer")?;

    let later = [submit(owner, ORDERS, b"later")?, submit(member, ORDERS, &noise(1, 100_000))?];
    for peer in [owner, member] {
        await_in_order(peer, ORDERS, &[earlier.clone(), later.clone()].concat())?;
    }
    // Neither pushes nor the reconciliation after a restart bring them.
    removed_runs.stop()?;
    create_open(&[owner, member], "news")?;
    let open = [submit(owner, "news", b"for all")?, submit(member, "news", b"for all, too")?];
    let _removed_runs = removed.start()?;
    await_in_order(removed, "news", &open)?;
    await_in_order(removed, ORDERS, &earlier)?;
    let status = get(removed, "/v1/status")?;
    ensure!(status["registers"]["removed"] == 1 && status["registers"]["held"] == 0, "{status}");
    figure(&format!("all members knew after {took:.2?}"))
}

/// Three members of a register, and the id of a transaction that the last one published and all hold.
fn publish_first([owner, member, writer]: [&Solo; 3]) -> anyhow::Result<String> {
    create(owner, ORDERS, &[member, writer])?;
    submit(writer, &format!("{ORDERS}&ack=2"), b"in time")
}

fn publish_late(writer: &Solo) -> anyhow::Result<[String; 2]> {
    Ok([submit(writer, ORDERS, b"too late")?, submit(writer, ORDERS, &noise(2, 100_000))?])
}

fn remove_writer(owner: &Solo, member: &Solo, writer: &Solo) -> anyhow::Result<()> {
    await_caught_up(owner)?;
    run_register_command(owner, &["remove", "orders", "writer"])?;
    await_register(member, ORDERS, |known| !contains_peer(&known["members"], writer)).map(drop)
}

/// The removed writer is back: its `late` transactions return to its outbox, and reach the members only when
/// it is added again.
fn ensure_returned_until_added(peers: [&Solo; 3], first: &str, late: &[String]) -> anyhow::Result<()> {
    let [owner, member, writer] = peers;
    let reason = format!("{} removed this peer as a writer of register {ORDERS}", owner.uri());
    await_answer(writer, "/v1/outbox", |outbox| {
        let entries = items(&outbox["entries"]);
        entries.len() == late.len()
            && entries.iter().all(|entry| {
                late.iter().any(|id| entry["id"] == *id)
                    && entry["register"] == ORDERS
                    && contains_text(&entry["undeliverable"], &reason)
            })
    })?;
    ensure!(writer.cli(&["outbox", "list"])?.ok()?.text().contains("removed this peer"));
    // Without ids, nothing is discarded of which this peer has the only copy.
    let left = request(writer, "POST", "/v1/outbox/discard")?.json();
    assert_eq!(items(&left["entries"]).len(), late.len());
    for id in late {
        let exported = writer.cli(&["outbox", "export", id, "-"])?.ok()?.out;
        ensure!(exported.ends_with(b"too late") || exported.ends_with(&noise(2, 100_000)), "export of {id}");
        let previewed = writer.cli(&["outbox", "discard", id, "--dry-run"])?.ok()?;
        ensure!(
            previewed.err.contains("only copy") && previewed.text().contains("delete 1"),
            "{previewed:?}"
        );
    }
    create_open(&[writer], "news")?;
    // The links work: an open transaction of the writer arrives.
    let open = [submit(writer, "news", b"still in the network")?];
    for peer in peers {
        await_in_order(peer, "news", &open)?;
        assert_eq!(stored_ids(peer, ORDERS)?, BTreeSet::from([first.to_owned()]), "at {}", peer.uri());
    }

    let meanwhile = submit(member, ORDERS, b"while the writer was out")?;
    run_register_command(owner, &["add", "orders", "writer", "--writer"])?;
    let all = [&[first.to_owned(), meanwhile], late].concat();
    for peer in peers {
        await_in_order(peer, ORDERS, &all)?;
    }
    await_empty_outbox(writer)
}

#[test]
fn a_writer_that_was_stopped_finds_its_later_transactions_in_its_outbox() -> anyhow::Result<()> {
    let [owner, member, writer] = &network(["owner", "member", "writer"])?;
    let [owner_runs, member_runs, writer_runs] = start_linked([owner, member, writer])?;
    let first = publish_first([owner, member, writer])?;
    owner_runs.stop()?;
    member_runs.stop()?;
    let late = publish_late(writer)?;
    writer_runs.stop()?;

    let _running = start_linked([owner, member])?;
    remove_writer(owner, member, writer)?;
    let _writer_runs = writer.start()?;
    ensure_returned_until_added([owner, member, writer], &first, &late)
}

#[test]
fn a_writer_that_was_cut_off_finds_its_later_transactions_in_its_outbox() -> anyhow::Result<()> {
    let [owner, member, writer] = &network(["owner", "member", "writer"])?;
    let _running = start_linked([owner, member, writer])?;
    let first = publish_first([owner, member, writer])?;
    let to_others = |verb: &str| {
        [owner, member].iter().try_for_each(|other| writer.cli(&[verb, &other.uri()])?.ok().map(drop))
    };
    to_others("ban")?;
    await_answer(writer, "/v1/status", |status| status["peersLinked"] == 0)?;

    remove_writer(owner, member, writer)?;
    let late = publish_late(writer)?;
    to_others("unban")?;
    ensure_returned_until_added([owner, member, writer], &first, &late)
}

#[test]
fn a_writer_that_becomes_a_reader_still_gets_everything() -> anyhow::Result<()> {
    let [owner, member, writer] = &network(["owner", "member", "writer"])?;
    let _running = start_linked([owner, member, writer])?;
    let first = publish_first([owner, member, writer])?;
    await_caught_up(owner)?;
    run_register_command(owner, &["remove", "orders", "writer", "--writer"])?;
    await_register(writer, ORDERS, |known| {
        known["isMember"] == true && !contains_peer(&known["writers"], writer)
    })?;
    ensure_refused(&try_submit(writer, ORDERS, b"as a reader")?, 403, "not a writer")?;
    await_delivered(writer, ORDERS, &[first, submit(member, ORDERS, b"for all members")?]).map(drop)
}

#[test]
fn a_revoked_or_denied_peer_is_removed_from_the_members() -> anyhow::Result<()> {
    let [owner, member, stolen, denied] = &network(["owner", "member", "stolen", "denied"])?;
    let _running = start_linked([owner, member, stolen, denied])?;
    create(owner, ORDERS, &[member, stolen, denied])?;
    await_caught_up(owner)?;
    // Only the owner has the rules; the other member learns of the removals from the declaration.
    std::fs::write(owner.config_file().with_file_name("denied"), "revoke stolen\nban denied\n")?;
    for peer in [owner, member] {
        await_register(peer, ORDERS, |known| {
            items(&known["members"]).len() == 2 && contains_peer(&known["members"], member)
        })?;
    }
    let later = submit(member, &format!("{ORDERS}&ack=1"), b"later")?;
    create_open(&[member], "news")?;
    let open = submit(member, "news", b"over a link that still works")?;
    for peer in [stolen, denied] {
        wait::until("the open one arrives", SOON, || {
            stored_ids(peer, "news").ok().filter(|ids| ids.contains(&open))
        })?;
        ensure!(!stored_ids(peer, ORDERS)?.contains(&later), "{} has got it", peer.uri());
    }
    Ok(())
}
