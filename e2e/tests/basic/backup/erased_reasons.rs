//! An erasure removes the reason for which its transaction was parked, and says what it does not reach.

use anyhow::ensure;
use sorcha_e2e::client::{get, items, request, run_register_command, submit, text};
use sorcha_e2e::peers::{network, start_linked};
use sorcha_e2e::wait;

use crate::backup::harness::{
    MARKER, ORDERS, SOON, await_membership, create_orders, ensure_erased, erase, erase_and_wait, lose_disks,
};
use crate::backup::location::Location;

#[test]
fn a_reason_that_quotes_an_erased_body_leaves_the_store_and_the_backups_of_all_disks() -> anyhow::Result<()> {
    let [owner] = &network(["owner"])?;
    let location = Location::directory()?;
    let running = start_linked([owner])?;
    create_orders(owner, &[])?;
    let ids = [submit(owner, ORDERS, b"cannot be parsed")?];
    let take = |more: &str| {
        request(owner, "POST", &format!("/v1/cursors/crm/take?register={ORDERS}&parkAfter=1&{more}"))
    };
    let batch = take("wait=20s")?.json();
    take(&format!("max=0&done={}&processed=0&failed=1&reason={MARKER}", text(&batch["batch"])))?;
    location.back_up(owner, &[])?;
    let _running = lose_disks([owner], running)?;
    location.restore(owner, &[])?;
    let read_reason =
        || get(owner, "/v1/cursors/crm/parked").map(|list| items(&list["parked"])[0]["reason"].clone());
    ensure!(read_reason()? == MARKER && !location.find_marker()?.is_empty());

    erase_and_wait(owner, &ids)?;
    // The backup still has the reason.
    location.restore(owner, &[])?;
    ensure_erased(owner, &ids)?;
    assert_eq!(read_reason()?, "its body is erased");
    wait::until("the delay has passed", SOON, || {
        location.back_up(owner, &["--erasure-delay=1s"]).ok().filter(|report| report["pendingErasures"] == 0)
    })?;
    assert_eq!(location.find_marker()?, [""; 0]);
    location.verify().map(drop)
}

#[test]
fn an_erasure_names_former_members_and_the_ids_that_the_peer_lacks() -> anyhow::Result<()> {
    let [owner, former] = &network(["owner", "former"])?;
    let _running = start_linked([owner, former])?;
    create_orders(owner, &[former])?;
    let ids = [submit(owner, &format!("{ORDERS}&ack=1"), b"text")?, "7".repeat(64)];
    run_register_command(owner, &["remove", ORDERS, "former", "--force"])?;
    await_membership(former, false)?;
    let warnings = erase(owner, &ids, &["--force", "--wait=90s"])?.ok()?.err;
    ensure!(
        warnings.contains(&former.uri()) && warnings.contains(&ids[1]) && !warnings.contains(&ids[0]),
        "{warnings}"
    );
    ensure!(warnings.contains(&format!("register leave {ORDERS} --force")), "{warnings}");
    run_register_command(former, &["leave", ORDERS, "--force"])?;
    assert_eq!(request(former, "GET", &format!("/v1/transactions/{}/body", ids[0]))?.code, 404);
    Ok(())
}
