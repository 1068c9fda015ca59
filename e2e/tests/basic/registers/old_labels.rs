//! Open labels of the form `<trust domain>/<name>`, which the first release accepted, after an upgrade.

use std::path::Path;

use anyhow::ensure;
use sorcha_e2e::client::{await_answer, get, items, submit, try_submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{bootstrap, network, start_linked};
use sorcha_e2e::released::Release;
use sorcha_e2e::{programs, released_programs};

use crate::registers::harness::{ORDERS, await_delivered, create, ensure_refused};

const INVOICES: &str = "solo.test/invoices";

fn upgrade(peer: Solo) -> Solo {
    peer.by(&programs::directory().join("sorcha-peer"))
}

/// The stopped peer after it has stored one transaction under [`ORDERS`], and that transaction's id.
fn with_old_label(peer: Solo, first_release: &Path) -> anyhow::Result<(Solo, String)> {
    let peer = peer.wholly_by(first_release);
    let running = peer.start()?;
    let id = submit(&peer, ORDERS, b"old")?;
    running.stop()?;
    Ok((peer, id))
}

#[test]
fn all_old_labels_stay_readable_and_only_a_peers_own_stay_writable() -> anyhow::Result<()> {
    let released =
        released_programs!("all_old_labels_stay_readable_and_only_a_peers_own_stay_writable", Release::First);
    let [shop, office] = network(["shop", "office"])?.map(|peer| peer.wholly_by(&released.peer));
    let mut orders = Vec::new();
    {
        let _running = start_linked([&shop, &office])?;
        orders.push(submit(&shop, &format!("{ORDERS}&ack=1"), b"own")?);
        submit(&office, &format!("{INVOICES}&ack=1"), b"of another peer")?;
    }
    let [shop, office] = &[shop, office].map(upgrade);
    for _start in 0..2 {
        let _running = start_linked([shop, office])?;
        orders.push(submit(shop, ORDERS, b"new")?);
        for peer in [shop, office] {
            await_delivered(peer, ORDERS, &orders)?;
        }
        ensure_refused(&try_submit(shop, INVOICES, b"secret")?, 409, "does not have the member list")?;
        let read = shop.cli(&["tail", "--register", INVOICES, "--no-follow", "--raw"])?.ok()?;
        assert_eq!(read.text(), "of another peer");
    }
    Ok(())
}

#[test]
fn an_old_label_is_kept_across_the_second_release() -> anyhow::Result<()> {
    let first = released_programs!("an_old_label_is_kept_across_the_second_release", Release::First);
    let second = released_programs!("an_old_label_is_kept_across_the_second_release", Release::Second);
    let (peer, old) = with_old_label(Solo::prepare("shop")?, &first.peer)?;
    let peer = peer.wholly_by(&second.peer);
    peer.start()?.stop()?;
    let peer = &upgrade(peer);
    let _running = peer.start()?;
    await_delivered(peer, ORDERS, &[old, submit(peer, ORDERS, b"new")?]).map(drop)
}

#[test]
fn once_an_old_label_is_private_earlier_transactions_stay_readable_and_later_open_ones_are_hidden()
-> anyhow::Result<()> {
    let released = released_programs!(
        "once_an_old_label_is_private_earlier_transactions_stay_readable_and_later_open_ones_are_hidden",
        Release::First
    );
    let (owner, old) = with_old_label(Solo::prepare("shop")?, &released.peer)?;
    let (outsider, of_outsider) = with_old_label(owner.beside("outsider")?, &released.peer)?;
    let [owner, outsider] = &[owner, outsider].map(upgrade);
    outsider.configure(&bootstrap([owner]))?;
    let [owner_runs, _outsider_runs] = start_linked([owner, outsider])?;
    await_answer(owner, "/v1/status", |status| status["transactions"] == 2)?;
    create(owner, ORDERS, &[owner])?;
    let private = submit(owner, ORDERS, b"secret")?;
    assert_eq!(get(owner, &format!("/v1/transactions/{private}"))?["private"], true);
    submit(outsider, ORDERS, b"poses as private")?;
    await_answer(owner, "/v1/status", |status| status["transactions"] == 4)?;

    let readable = [old, of_outsider, private];
    await_delivered(owner, ORDERS, &readable)?;
    owner_runs.stop()?;
    let _running = owner.start()?;
    await_delivered(owner, ORDERS, &readable)?;
    let page = get(owner, &format!("/v1/transactions?latest=9&register={ORDERS}"))?;
    ensure!(items(&page["transactions"]).len() == 3, "{page}");
    Ok(())
}
