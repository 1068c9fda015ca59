//! Open labels of the form `<trust domain>/<name>`, which the first release accepted, after an upgrade.

use anyhow::ensure;
use sorcha_e2e::client::{await_answer, get, items, submit, try_submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{bootstrap, network, start_linked};

use crate::registers::harness::{ORDERS, await_delivered, create, ensure_refused};

const INVOICES: &str = "solo.test/invoices";

/// Lets a stopped peer store one open transaction under a label, and returns its id. The peer then lacks the
/// list of its labels, as one of the first release did.
fn store_old_label(peer: &Solo, label: &str) -> anyhow::Result<String> {
    let configuration = std::fs::read(peer.config_file())?;
    peer.configure(&format!("registers: {{open: ['{label}']}}\n"))?;
    let running = peer.start()?;
    let id = submit(peer, label, label.as_bytes())?;
    running.stop()?;
    std::fs::write(peer.config_file(), configuration)?;
    std::fs::remove_file(peer.state().join("open-labels.json"))?;
    Ok(id)
}

#[test]
fn all_old_labels_stay_readable_and_only_a_peers_own_stay_writable() -> anyhow::Result<()> {
    let [shop, office] = &network(["shop", "office"])?;
    let mut orders = vec![store_old_label(shop, ORDERS)?];
    let invoice = [store_old_label(office, INVOICES)?];
    for _start in 0..2 {
        let _running = start_linked([shop, office])?;
        orders.push(submit(shop, ORDERS, b"new")?);
        for peer in [shop, office] {
            await_delivered(peer, ORDERS, &orders)?;
        }
        await_delivered(shop, INVOICES, &invoice)?;
        ensure_refused(&try_submit(shop, INVOICES, b"secret")?, 409, "does not have the member list")?;
    }
    Ok(())
}

#[test]
fn once_an_old_label_is_private_earlier_transactions_stay_readable_and_later_open_ones_are_hidden()
-> anyhow::Result<()> {
    let owner = &Solo::prepare("shop")?;
    let outsider = &owner.beside("outsider")?;
    let old = store_old_label(owner, ORDERS)?;
    let of_outsider = store_old_label(outsider, ORDERS)?;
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
