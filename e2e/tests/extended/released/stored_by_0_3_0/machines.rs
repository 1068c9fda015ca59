//! Four machines of `init` and `join`. The laptop was removed while the shop was off, and only the shop holds
//! its last confirmed orders.

use serde_json::{Value, json};
use sorcha_e2e::client::{SOON, await_answer, await_register, get, items, request, submit, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::bootstrap;
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::released::extract;
use sorcha_e2e::{needs, released_programs, require, wait};

use super::contents::{
    check_admin_log_and_mutes, check_cursors, check_registers, check_transactions, configure, hash_body,
    is_unexpired, read_expected, select,
};
use crate::released::assert_includes;

const ORDERS: &str = "acme/orders";

/// A machine with its own copy of the archive. It bootstraps from `others`.
fn unpack(name: &str, others: &[&Solo]) -> anyhow::Result<Solo> {
    let peer = Solo::prepare_in("acme", name)?;
    extract("012bf8a/machines.tar.xz", peer.path())?;
    std::fs::rename(peer.path().join("acme").join(name).join("state"), peer.state())?;
    let settings = format!("advertise: ['{}']\n{}", peer.peer_address(), bootstrap(others.iter().copied()));
    configure(&peer, "acme", &peer.state(), &peer.state().join("tls"), &settings)?;
    Ok(peer)
}

fn administer(peer: &Solo, args: &[&str]) -> anyhow::Result<ProgramOutput> {
    programs::run(programs::command("sorcha-peer").args(args).arg("--config").arg(peer.config_file()))?.ok()
}

/// Returns the option that names the file.
fn save_recovery_code(peer: &Solo, expected: &Value) -> anyhow::Result<String> {
    let file = peer.path().join("recovery-code");
    std::fs::write(&file, text(&expected["recoveryCode"]))?;
    Ok(format!("--code-file={}", file.display()))
}

/// The members by name, in the form of `expected.json`.
fn list_members(peer: &Solo) -> anyhow::Result<Value> {
    let mut members = json!({});
    for member in items(&get(peer, "/v1/members")?["members"]) {
        let name = text(&member["name"]);
        members[name] = member.clone();
        members[name]["removed"] = (member["state"] == "removed").into();
    }
    Ok(members)
}

/// Waits for the laptop's confirmed transactions, and checks that its void ones cannot be read.
fn await_confirmed(peer: &Solo, expected: &Value) -> anyhow::Result<()> {
    for confirmed in select(&expected["transactions"], &expected["onlyAtShop"]) {
        wait::for_answer(
            "a confirmed body",
            SOON,
            || hash_body(peer, &confirmed),
            |hash| *hash == confirmed["sha256"],
        )?;
    }
    for void in select(&expected["transactions"], &expected["void"]) {
        assert_ne!(hash_body(peer, &void)?, void["sha256"], "{void}");
    }
    Ok(())
}

#[test]
fn each_machine_opens_whole() -> anyhow::Result<()> {
    require!(needs::program("xz"));
    let expected = &read_expected()?["machines"];
    for name in ["office", "berlin", "shop"] {
        let peer = unpack(name, &[])?;
        let _running = peer.start()?;
        let wanted = &expected[name];
        check_transactions(&peer, &select(&expected["transactions"], &wanted["held"]))?;
        check_registers(&peer, wanted)?;
        check_admin_log_and_mutes(&peer, wanted)?;
        assert_includes(&list_members(&peer)?, &wanted["members"], name);
        if name == "office" && is_unexpired(&expected["invitations"][0]["expiresUnixMs"]) {
            let listed = administer(&peer, &["invite", "--list", "-o", "json"])?.json()?;
            assert_includes(&listed["invitations"], &expected["invitations"], "invitations");
        }
    }
    Ok(())
}

#[test]
fn the_pending_removal_ends_when_the_shop_returns() -> anyhow::Result<()> {
    require!(needs::program("xz"));
    finish_removal(&unpack("office", &[])?)
}

#[test]
fn the_pending_removal_ends_while_the_office_still_runs_the_release() -> anyhow::Result<()> {
    require!(needs::program("xz"));
    let released = released_programs!();
    finish_removal(&unpack("office", &[])?.by(&released.peer))
}

fn finish_removal(office: &Solo) -> anyhow::Result<()> {
    let expected = &read_expected()?["machines"];
    let berlin = &unpack("berlin", &[office])?;
    let _running = [office.start()?, berlin.start()?];
    let draft = submit(office, "acme/drafts", b"new")?;
    let order = submit(office, ORDERS, b"new")?;
    await_answer(berlin, &format!("/v1/transactions/{order}"), |found| found["id"] == order)?;
    check_registers(office, &expected["office"])?;

    let shop = &unpack("shop", &[office, berlin])?;
    let _shop_runs = shop.start()?;
    for peer in [office, berlin, shop] {
        wait::for_answer(
            "the laptop",
            SOON,
            || list_members(peer),
            |members| members["laptop"]["removed"] == true,
        )?;
        await_register(peer, ORDERS, |register| items(&register["pendingRemovals"]).is_empty())?;
        await_confirmed(peer, expected)?;
    }
    assert_eq!(
        request(berlin, "GET", &format!("/v1/transactions/{draft}"))?.code,
        404,
        "berlin has left acme/drafts"
    );

    let laptop = &unpack("laptop", &[office])?;
    let _laptop_runs = laptop.start()?;
    administer(berlin, &["promote", &save_recovery_code(berlin, expected)?])?;
    wait::for_answer("berlin", SOON, || list_members(office), |members| members["berlin"]["issuer"] == true)?;
    assert_eq!(laptop.status()?["peersLinked"], 0);
    administer(office, &["readmit", "laptop"])?;
    await_answer(laptop, "/v1/status", |status| status["peersLinked"].as_u64() > Some(0)).map(drop)
}

#[test]
fn the_backup_and_the_recovery_code_bring_the_network_back() -> anyhow::Result<()> {
    require!(needs::program("xz"));
    let expected = &read_expected()?["machines"];
    let office = &unpack("office", &[])?;
    std::fs::remove_dir_all(office.state())?;
    let location = office.path().join("office-backup").display().to_string();
    let key = format!("--key-file={location}.key");
    let mut recover = programs::command("sorcha-peer");
    recover.args(["recover", &location, &key, &save_recovery_code(office, expected)?, "--yes", "--no-start"]);
    recover.args(["--advertise", &office.peer_address(), "--state"]).arg(office.state());
    programs::run(recover.arg("--config").arg(office.path().join("recovered.yaml")))?.ok()?;

    let _office_runs = office.start()?;
    let restored = office.cli(&["backup", "restore", &location, &key, "-o", "json"])?.ok()?.json()?;
    assert_includes(&restored, &expected["restore"], "restore");
    let indices = items(&expected["office"]["held"]).iter().map(|row| row[0].clone()).collect();
    check_transactions(office, &select(&expected["transactions"], &indices))?;
    check_cursors(office, None, &expected["transactions"], &expected["cursors"])?;
    assert_includes(&list_members(office)?, &expected["office"]["members"], "members");
    let pending = json!({ "pendingRemovals": [{ "writer": "spiffe://acme/acme/laptop" }] });
    assert_includes(&get(office, &format!("/v1/registers/{ORDERS}"))?, &pending, ORDERS);

    let shop = unpack("shop", &[office])?;
    let _shop_runs = shop.start()?;
    await_confirmed(office, expected)
}
