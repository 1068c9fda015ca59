//! What a member has confirmed stays valid when its writer is removed while that member is away.

use anyhow::ensure;
use serde_json::Value;
use sorcha_e2e::client::{await_register, items, run_register_command, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{network, start_linked};
use sorcha_e2e::random::noise;
use sorcha_e2e::released_programs;

use crate::registers::harness::{ORDERS, await_delivered, contains_peer, create, stored_ids};

/// The laptop publishes while only the shop runs. Returns the confirmed transactions; all three peers are
/// stopped then.
fn confirm_at_shop([office, shop, laptop]: [&Solo; 3]) -> anyhow::Result<[String; 2]> {
    let [office_runs, shop_runs, laptop_runs] = start_linked([office, shop, laptop])?;
    create(office, ORDERS, &[shop, laptop])?;
    office_runs.stop()?;
    let query = format!("{ORDERS}&ack=1");
    let confirmed = [submit(laptop, &query, b"order")?, submit(laptop, &query, &noise(3, 100_000))?];
    shop_runs.stop()?;
    submit(laptop, ORDERS, b"stored by no member")?;
    laptop_runs.stop()?;
    Ok(confirmed)
}

fn await_waiting_for(at: &Solo, member: &Solo) -> anyhow::Result<Value> {
    await_register(at, ORDERS, |known| contains_peer(&known["pendingRemovals"][0]["awaitedMembers"], member))
}

fn await_final(at: &Solo, writer: &Solo) -> anyhow::Result<Value> {
    await_register(at, ORDERS, |known| {
        !contains_peer(&known["writers"], writer) && known["pendingRemovals"].is_null()
    })
}

#[test]
fn a_ban_cuts_a_writer_off_at_once_and_keeps_what_a_closed_shop_has_confirmed() -> anyhow::Result<()> {
    let [office, shop, laptop] = &network(["office", "shop", "laptop"])?;
    let confirmed = confirm_at_shop([office, shop, laptop])?;
    std::fs::write(office.config_file().with_file_name("denied"), "ban laptop\n")?;
    let office_runs = office.start()?;
    ensure!(!contains_peer(&await_waiting_for(office, shop)?["members"], laptop));
    ensure!(run_register_command(office, &["list"])?.contains("a removal waits for members"));
    office_runs.stop()?;

    let _running = start_linked([office, shop])?;
    for peer in [office, shop] {
        await_final(peer, laptop)?;
        await_delivered(peer, ORDERS, &confirmed)?;
    }
    let shown = run_register_command(office, &["show", "orders"])?;
    ensure!(shown.contains("stored after") && confirmed.iter().all(|id| shown.contains(id)), "{shown}");
    let at_shop = await_final(shop, laptop)?;
    ensure!(at_shop["storedAfterRemoval"].is_null() && at_shop["voidTransactions"].is_null(), "{at_shop}");
    Ok(())
}

#[test]
fn a_writer_that_stays_as_a_reader_has_no_say_in_what_stays_valid() -> anyhow::Result<()> {
    let [office, shop, laptop] = &network(["office", "shop", "laptop"])?;
    let confirmed = confirm_at_shop([office, shop, laptop])?;
    let _office_runs = office.start()?;
    run_register_command(office, &["remove", "orders", "laptop", "--writer"])?;
    let laptop_runs = laptop.start()?;
    await_waiting_for(laptop, shop)?;
    laptop_runs.stop()?;

    let _shop_runs = shop.start()?;
    await_final(shop, laptop)?;
    let _laptop_runs = laptop.start()?;
    for peer in [office, shop, laptop] {
        await_final(peer, laptop)?;
        await_delivered(peer, ORDERS, &confirmed)?;
        assert_eq!(stored_ids(peer, ORDERS)?, confirmed.clone().into());
    }
    Ok(())
}

#[test]
fn forcing_the_removal_of_a_former_owner_warns_of_the_writers_that_it_may_have_added() -> anyhow::Result<()> {
    let [office, shop, laptop] = &network(["office", "shop", "laptop"])?;
    confirm_at_shop([office, shop, laptop])?;
    let _office_runs = office.start()?;
    run_register_command(office, &["add", "orders", "laptop", "--owner"])?;
    run_register_command(office, &["remove", "orders", "laptop"])?;
    await_waiting_for(office, shop)?;
    let said = office.cli(&["register", "remove", "orders", "laptop", "--force"])?.ok()?.err;
    ensure!(said.contains("--force also voids the transactions of writers"), "{said}");
    Ok(())
}

#[test]
fn a_forced_removal_says_what_it_voids_and_the_member_lists_it() -> anyhow::Result<()> {
    let [office, shop, laptop] = &network(["office", "shop", "laptop"])?;
    let confirmed = confirm_at_shop([office, shop, laptop])?;
    let _office_runs = office.start()?;
    run_register_command(office, &["remove", "orders", "laptop"])?;
    await_waiting_for(office, shop)?;
    let said = office.cli(&["register", "remove", "orders", "laptop", "--force"])?.ok()?.err;
    ensure!(said.contains("--force voids") && said.contains(&shop.uri()), "{said}");

    let _shop_runs = shop.start()?;
    await_register(shop, ORDERS, |known| items(&known["voidTransactions"]).len() == confirmed.len())?;
    let shown = run_register_command(shop, &["show", "orders"])?;
    ensure!(shown.contains("Void") && confirmed.iter().all(|id| shown.contains(id)), "{shown}");
    ensure!(stored_ids(shop, ORDERS)?.is_empty());

    ensure!(
        run_register_command(office, &["add", "orders", "laptop", "--writer"])?
            .contains("become valid again")
    );
    await_delivered(office, ORDERS, &confirmed).map(drop)
}

#[test]
fn a_shop_that_was_removed_by_mistake_brings_what_it_confirmed_when_it_is_added_again() -> anyhow::Result<()>
{
    let [office, shop, laptop] = &network(["office", "shop", "laptop"])?;
    let confirmed = confirm_at_shop([office, shop, laptop])?;
    let denied = office.config_file().with_file_name("denied");
    std::fs::write(&denied, "ban laptop\nban shop\n")?;
    let office_runs = office.start()?;
    await_register(office, ORDERS, |known| {
        contains_peer(&known["pendingRemovals"][0]["awaitedFormerMembers"], shop)
    })?;
    office_runs.stop()?;

    std::fs::write(&denied, "ban laptop\n")?;
    let _running = start_linked([office, shop])?;
    await_register(shop, ORDERS, |known| known["isMember"] == false)?;
    run_register_command(office, &["add", "orders", "shop", "--writer"])?;
    await_delivered(office, ORDERS, &confirmed)?;
    await_final(office, laptop).map(drop)
}

#[test]
fn a_removal_waits_and_ends_with_an_owner_or_a_member_of_the_release() -> anyhow::Result<()> {
    let released = released_programs!();
    let today = sorcha_e2e::programs::directory().join("sorcha-peer");
    for (owner, member) in [(&released.peer, &today), (&today, &released.peer)] {
        let [office, shop, laptop] = network(["office", "shop", "laptop"])?;
        let office = office.by(owner);
        let shop = shop.by(member);
        let confirmed = confirm_at_shop([&office, &shop, &laptop])?;
        let _office_runs = office.start()?;
        run_register_command(&office, &["remove", "orders", "laptop"])?;
        await_waiting_for(&office, &shop)?;

        let _shop_runs = shop.start()?;
        for peer in [&office, &shop] {
            await_final(peer, &laptop)?;
            await_delivered(peer, ORDERS, &confirmed)?;
        }
    }
    Ok(())
}
