//! A private register that was created again before its backup was restored.

use anyhow::ensure;
use sorcha_e2e::client::{await_register, submit};
use sorcha_e2e::peers::{network, start_linked};

use crate::backup::harness::{ORDERS, create_orders, ensure_delivers, lose_disks};
use crate::backup::location::Location;
use crate::backup::refusals::restore_in_part;

#[test]
fn a_register_that_was_created_before_the_restore_gives_way_only_if_it_is_unused() -> anyhow::Result<()> {
    let location = Location::directory()?;
    let [first, second] = &network(["first", "second"])?;
    let peers = [first, second];
    let running = start_linked(peers)?;
    create_orders(first, &[second])?;
    let id = submit(first, &format!("{ORDERS}&ack=1"), b"before the loss")?;
    location.back_up(first, &[])?;

    let running = lose_disks(peers, running)?;
    create_orders(first, &[second])?;
    let later = submit(first, &format!("{ORDERS}&ack=1"), b"in the duplicate")?;
    let refused = restore_in_part(&location, first)?;
    ensure!(refused.to_string().contains("register recover"), "{refused}");
    ensure_delivers(first, &[&later])?;

    let _running = lose_disks(peers, running)?;
    create_orders(first, &[second])?;
    await_register(first, ORDERS, |known| known["caughtUp"] == true)?;
    location.restore(first, &[])?;
    for peer in peers {
        await_register(peer, ORDERS, |known| known["transactions"] == 1)?;
        ensure_delivers(peer, &[&id])?;
    }
    Ok(())
}
