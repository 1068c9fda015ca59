//! Registers after their owners were lost, were stolen, or have removed each other.

use anyhow::ensure;
use serde_json::Value;
use sorcha_e2e::client::{await_register, items, run_register_command, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{network, start_linked};

use crate::registers::harness::{ORDERS, await_delivered, contains_peer, contains_text, create, stored_ids};

fn warns(known: &Value, expected: &str) -> bool {
    items(&known["warnings"]).iter().any(|warning| contains_text(warning, expected))
}

/// Creates a register in which all write, and which the first two own.
fn create_with_two_owners(peers: &[&Solo]) -> anyhow::Result<()> {
    create(peers[0], ORDERS, &peers[1..])?;
    run_register_command(peers[0], &["add", "orders", &peers[1].uri(), "--owner"])?;
    peers.iter().try_for_each(|peer| {
        await_register(peer, ORDERS, |known| contains_peer(&known["owners"], peers[1])).map(drop)
    })
}

#[test]
fn a_removal_outlives_its_owner_voids_nothing_and_is_undone_with_one_command() -> anyhow::Result<()> {
    let [lost, second, member, laptop] = &network(["lost", "second", "member", "laptop"])?;
    let [lost_runs, second_runs, member_runs, laptop_runs] = start_linked([lost, second, member, laptop])?;
    create_with_two_owners(&[lost, second, member, laptop])?;
    let earlier = submit(laptop, &format!("{ORDERS}&ack=3"), b"before its removal")?;
    second_runs.stop()?;
    run_register_command(lost, &["remove", "orders", "laptop", "--force"])?;
    await_register(member, ORDERS, |known| !contains_peer(&known["members"], laptop))?;
    let later = submit(member, ORDERS, b"after its removal")?;
    [lost_runs, member_runs, laptop_runs].into_iter().try_for_each(|running| running.stop().map(drop))?;

    let _second_runs = second.start()?;
    run_register_command(second, &["remove", "orders", "lost", "--force"])?;
    let _others = [member.start()?, laptop.start()?];
    for peer in [second, member] {
        await_register(peer, ORDERS, |known| {
            !contains_peer(&known["members"], laptop) && !contains_peer(&known["members"], lost)
        })?;
        await_delivered(peer, ORDERS, &[earlier.clone(), later.clone()])?;
    }
    ensure!(!stored_ids(laptop, ORDERS)?.contains(&later));

    run_register_command(second, &["add", "orders", "laptop", "--writer"])?;
    await_register(laptop, ORDERS, |known| known["isMember"] == true)?;
    await_delivered(laptop, ORDERS, &[earlier, later]).map(drop)
}

#[test]
fn one_command_limits_a_writer_that_a_removed_owner_had_removed() -> anyhow::Result<()> {
    let [lost, second, member, shop] = &network(["lost", "second", "member", "shop"])?;
    let [lost_runs, second_runs, member_runs, shop_runs] = start_linked([lost, second, member, shop])?;
    create_with_two_owners(&[lost, second, member, shop])?;
    submit(shop, &format!("{ORDERS}&ack=3"), b"stays valid")?;
    second_runs.stop()?;
    run_register_command(lost, &["remove", "orders", "shop", "--writer", "--force"])?;
    await_register(member, ORDERS, |known| !contains_peer(&known["writers"], shop))?;
    [lost_runs, member_runs, shop_runs].into_iter().try_for_each(|running| running.stop().map(drop))?;

    let _second_runs = second.start()?;
    run_register_command(second, &["remove", "orders", "lost", "--force"])?;
    let _others = [member.start()?, shop.start()?];
    let last_valid = |known: &Value| {
        let is_of_shop = |change: &&Value| change["peer"] == shop.uri() && change["role"] == "writer";
        items(&known["history"]).iter().rfind(is_of_shop).and_then(|change| change["lastSequence"].as_u64())
    };
    await_register(second, ORDERS, |known| last_valid(known) == Some(u64::MAX - 1))?;
    run_register_command(second, &["remove", "orders", "shop", "--writer"])?;
    await_register(member, ORDERS, |known| last_valid(known) == Some(1)).map(drop)
}

#[test]
fn owners_that_have_removed_each_other_recover_the_register_with_the_consent_of_its_members()
-> anyhow::Result<()> {
    let [one, two, left, right] = &network(["one", "two", "left", "right"])?;
    let running = start_linked([one, two, left, right])?;
    create_with_two_owners(&[one, two, left, right])?;
    let kept = submit(two, &format!("{ORDERS}&ack=3"), b"stays valid")?;
    running.into_iter().try_for_each(|running| running.stop().map(drop))?;
    for (owner, rival, witness) in [(one, two, left), (two, one, right)] {
        let running = [owner.start()?, witness.start()?];
        run_register_command(owner, &["remove", "orders", &rival.uri(), "--force"])?;
        await_register(witness, ORDERS, |known| !contains_peer(&known["members"], rival))?;
        running.into_iter().try_for_each(|running| running.stop().map(drop))?;
    }

    let _running = [one.start()?, left.start()?, right.start()?];
    for peer in [one, left, right] {
        await_register(peer, ORDERS, |known| warns(known, "no owner: "))?;
    }
    let printed = run_register_command(one, &["recover", "orders"])?;
    ensure!(printed.contains(&format!("register recover {ORDERS} --owner {}", one.uri())), "{printed}");
    for peer in [left, right] {
        let known = await_register(peer, ORDERS, |known| warns(known, "claimed: "))?;
        ensure!(items(&known["owners"]).is_empty(), "followed without consent: {known}");
        ensure!(peer.cli(&["register", "recover", "orders", "--owner", "two"])?.code != Some(0));
        run_register_command(peer, &["recover", "orders", "--owner", "one"])?;
    }
    run_register_command(one, &["add", "orders", "one", "--writer"])?;
    let later = submit(one, ORDERS, b"after the recovery")?;
    for peer in [one, left, right] {
        await_register(peer, ORDERS, |known| {
            contains_peer(&known["writers"], one) && items(&known["warnings"]).is_empty()
        })?;
        await_delivered(peer, ORDERS, &[kept.clone(), later.clone()])?;
    }
    Ok(())
}

#[test]
fn a_member_takes_over_from_an_owner_that_is_lost_for_good() -> anyhow::Result<()> {
    let [owner, heir, member] = &network(["owner", "heir", "member"])?;
    let [owner_runs, _heir_runs, member_runs] = start_linked([owner, heir, member])?;
    create(owner, ORDERS, &[heir, member])?;
    owner_runs.stop()?;
    let refused = heir.cli(&["register", "recover", "orders"])?;
    ensure!(refused.code != Some(0) && refused.err.contains("--force"), "{refused:?}");
    run_register_command(heir, &["recover", "orders", "--force"])?;
    await_register(member, ORDERS, |known| warns(known, "claimed: "))?;
    run_register_command(member, &["recover", "orders", "--owner", "heir"])?;

    member_runs.stop()?;
    let _member_runs = member.start()?;
    run_register_command(heir, &["remove", "orders", "owner", "--force"])?;
    await_register(member, ORDERS, |known| {
        contains_peer(&known["owners"], heir) && !contains_peer(&known["members"], owner)
    })
    .map(drop)
}

#[test]
fn a_second_claim_by_mistake_reaches_the_first_claimant_and_splits_nothing() -> anyhow::Result<()> {
    let [lost, first, second] = &network(["lost", "first", "second"])?;
    let [lost_runs, _first_runs, _second_runs] = start_linked([lost, first, second])?;
    create(lost, ORDERS, &[first, second])?;
    lost_runs.stop()?;
    for (claimant, other) in [(first, second), (second, first)] {
        run_register_command(claimant, &["recover", "orders", "--force"])?;
        await_register(other, ORDERS, |known| known["warnings"].to_string().contains("claimed: "))?;
    }
    run_register_command(first, &["recover", "orders", "--owner", "second"])?;
    await_register(first, ORDERS, |known| contains_peer(&known["owners"], second)).map(drop)
}
