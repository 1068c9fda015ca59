//! What removals, readmissions and new machines do to the roles and the transactions of private registers.

use anyhow::{Context as _, ensure};
use sorcha_e2e::office::{Office, SOON, await_mesh};
use sorcha_e2e::{lab_or_skip, wait};

use super::INIT;

#[test]
fn a_name_that_is_invited_again_after_a_removal_has_no_role_and_a_reinstalled_one_keeps_its()
-> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let office = Office::start("office", lab.public.host()?, &INIT)?;
    let mut owner = office.admit("owner", lab.public.host()?)?;
    let mut shop = office.admit("shop", lab.public.host()?)?;
    let mut laptop = office.admit("laptop", lab.public.host()?)?;
    await_mesh(&[&office, &owner, &shop, &laptop])?;
    owner.cli(&["register", "create", "wages", "--members", "office,shop,laptop"])?.ok()?;
    let secret = owner.submit(&["--register", "acme/wages", "--ack", "3", "--wait", "100s"])?;

    owner.stop()?;
    office.confirm(&["remove", "laptop"])?.ok()?;
    laptop.install(&["join", &office.invite("laptop")?])?;
    shop.install(&["join", &office.invite("shop")?])?;
    shop.await_held(&secret)?;
    shop.cli(&["register", "create-open", ""])?.ok()?;
    laptop.await_held(&shop.submit(&[])?)?;
    ensure!(!laptop.holds(&secret), "it is served while no owner runs");

    owner.restart()?;
    let members = || {
        office
            .cli(&["register", "show", "wages", "-o", "json"])
            .ok()?
            .json()
            .ok()
            .map(|it| it["members"].to_string())
    };
    let left =
        wait::until("the owner removes the laptop", SOON, || members().filter(|it| !it.contains("laptop")))?;
    ensure!(left.contains("shop") && !laptop.holds(&secret), "{left}");
    owner.cli(&["register", "add", "wages", "laptop"])?.ok()?;
    laptop.await_held(&secret)
}

#[test]
fn the_only_owner_gets_its_register_back_after_a_reinstall_and_changes_it() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let office = Office::start("office", lab.public.host()?, &INIT)?;
    let mut owner = office.admit("owner", lab.public.host()?)?;
    let shop = office.admit("shop", lab.public.host()?)?;
    await_mesh(&[&office, &owner, &shop])?;
    owner.cli(&["register", "create", "wages", "--members", "shop"])?.ok()?;
    let secret = owner.submit(&["--register", "acme/wages", "--ack", "1", "--wait", "100s"])?;

    owner.install(&["join", &office.invite("owner")?])?;
    owner.await_held(&secret)?;
    owner.cli(&["register", "add", "wages", "office"])?.ok()?;
    office.await_held(&secret)?;
    shop.await_held(&owner.submit(&["--register", "acme/wages"])?)
}

#[test]
fn the_register_of_a_removed_owner_is_claimed_and_given_to_the_machine_that_replaces_it() -> anyhow::Result<()>
{
    let lab = lab_or_skip!();
    let office = Office::start("office", lab.public.host()?, &INIT)?;
    let mut owner = office.admit("owner", lab.public.host()?)?;
    let shop = office.admit("shop", lab.public.host()?)?;
    let mut kiosk = office.admit("kiosk", lab.public.host()?)?;
    await_mesh(&[&office, &owner, &shop, &kiosk])?;
    owner.cli(&["register", "create", "wages", "--members", "shop,kiosk"])?.ok()?;
    let secret = owner.submit(&["--register", "acme/wages", "--ack", "2", "--wait", "100s"])?;

    // Without another member the shop cannot remove the earlier machine by itself.
    kiosk.stop()?;
    owner.stop()?;
    office.invite("owner")?;
    let removed = office.confirm(&["remove", "owner"])?.ok()?;
    ensure!(removed.err.contains("Its invitation has ended"), "{removed:?}");
    owner.install(&["join", &office.invite("owner")?])?;
    owner.cli(&["register", "create-open", ""])?.ok()?;
    shop.await_held(&owner.submit(&[])?)?;
    // The shop links to the new machine only once it has applied the removal and the admission.
    await_mesh(&[&office, &owner, &shop])?;
    let shown = shop.cli(&["register", "show", "wages"])?.ok()?.text();
    ensure!(shown.contains("no owner is online: the network has removed"), "{shown}");

    shop.cli(&["register", "recover", "wages"])?.ok()?;
    shop.cli(&["register", "add", "wages", "owner"])?.ok()?;
    owner.await_held(&secret)
}

#[test]
fn a_readmitted_owner_whose_register_was_claimed_is_advised_to_consent_and_nothing_else() -> anyhow::Result<()>
{
    let lab = lab_or_skip!();
    let office = Office::start("office", lab.public.host()?, &INIT)?;
    let shop = office.admit("shop", lab.public.host()?)?;
    await_mesh(&[&office, &shop])?;
    shop.cli(&["register", "create", "staff", "--members", "office"])?.ok()?;
    shop.submit(&["--register", "acme/staff", "--ack", "1", "--wait", "100s"])?;

    office.confirm(&["remove", "shop"])?.ok()?;
    office.cli(&["register", "recover", "staff"])?.ok().context("the claim follows the removal at once")?;
    let steps = office.manage(&["readmit", "shop"])?.ok()?.err;
    ensure!(steps.contains("on shop: sorcha-peer register recover acme/staff --owner office"), "{steps}");
    office.cli(&["register", "create-open", ""])?.ok()?;
    shop.await_held(&office.submit(&[])?)?;
    office.cli(&["register", "add", "staff", "shop", "--writer"])?.ok()?;
    let show = || Ok(shop.cli(&["register", "show", "staff"])?.ok()?.text());
    let shown = wait::for_answer("the register at the shop", SOON, show, |text| text.contains("claimed:"))?;
    ensure!(shown.matches("register recover").count() == 1, "{shown}");
    shop.cli(&["register", "recover", "staff", "--owner", "office"])?.ok()?;
    shop.await_held(&office.submit(&["--register", "acme/staff"])?)
}

#[test]
fn an_audit_warns_when_its_list_may_be_incomplete() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let office = Office::start("office", lab.public.host()?, &INIT)?;
    let mut shop = office.admit("shop", lab.public.host()?)?;
    let laptop = office.admit("laptop", lab.public.host()?)?;
    await_mesh(&[&office, &shop, &laptop])?;
    office.cli(&["register", "create", "orders", "--members", "shop,laptop"])?.ok()?;
    office.submit(&["--register", "acme/orders", "--ack", "2", "--wait", "100s"])?;
    let warnings = |since| anyhow::Ok(office.manage(&["audit", "--since", since])?.ok()?.err);
    ensure!(warnings("2020-01-01")?.is_empty() && warnings("2999-01-01")?.contains("is in the future"));

    shop.stop()?;
    office.cli(&["register", "remove", "orders", "laptop"])?.ok()?;
    let warning = warnings("2020-01-01")?;
    ensure!(warning.contains("of laptop in acme/orders may still arrive from shop"), "{warning}");
    Ok(())
}

#[test]
fn what_a_shop_confirmed_before_it_heard_of_a_removal_stays_valid_whatever_its_date() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let mut office = Office::start("office", lab.public.host()?, &INIT)?;
    let mut shop = office.admit("shop", lab.public.host()?)?;
    let mut laptop = office.admit("laptop", lab.public.host()?)?;
    await_mesh(&[&office, &shop, &laptop])?;
    for machine in [&shop, &laptop] {
        wait::until("it has an address", SOON, || machine.status()?["addresses"].get(0).map(drop))?;
    }
    office.cli(&["register", "create", "orders", "--members", "shop,laptop"])?.ok()?;
    office.submit(&["--register", "acme/orders", "--ack", "2", "--wait", "100s"])?;
    shop.stop()?;
    laptop.stop()?;
    office.confirm(&["remove", "laptop"])?.ok()?;
    office.stop()?;

    shop.restart()?;
    laptop.restart()?;
    let order = laptop.submit(&["--register", "acme/orders", "--ack", "1", "--wait", "100s"])?;
    office.restart()?;
    office.await_held(&order)?;
    wait::until("the shop lists the order", SOON, || {
        shop.cli(&["register", "show", "orders"]).ok()?.text().contains(&order).then_some(())
    })
}

#[test]
fn a_machine_that_is_no_member_does_not_publish_the_short_name_of_a_private_register() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let mut office = Office::start("office", lab.public.host()?, &INIT)?;
    let mut shop = office.admit("shop", lab.public.host()?)?;
    let is_refused = |machine: &Office| {
        let tried = machine.cli(&["submit", "--register", "wages", "--text", "secret", "--dry-run"]).ok()?;
        (tried.code == Some(4) && tried.err.contains("register create-open")).then_some(())
    };
    shop.submit(&["--register", "news"])?;
    office.cli(&["register", "create", "wages"])?.ok()?;
    wait::until("the shop refuses the name", SOON, || is_refused(&shop))?;
    let laptop = office.admit("laptop", lab.public.host()?)?;
    ensure!(is_refused(&laptop).is_some(), "a new machine accepts the name");

    office.stop()?;
    shop.stop()?;
    shop.restart()?;
    ensure!(shop.submit(&["--register", "wages"]).is_err(), "a restarted machine accepts the name");
    shop.submit(&["--register", "news"]).map(drop)
}

#[test]
fn a_machine_that_is_away_is_removed_only_with_consent() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let office = Office::start("office", lab.public.host()?, &INIT)?;
    let mut shop = office.admit("shop", lab.public.host()?)?;
    await_mesh(&[&office, &shop])?;
    shop.stop()?;
    office.await_state("shop", "away")?;
    let refused = office.manage(&["remove", "shop"])?;
    ensure!(refused.code == Some(4) && refused.err.contains("shop is away"), "{refused:?}");
    office.confirm(&["remove", "shop"])?.ok().map(drop)
}

#[test]
fn a_replaced_member_that_meets_no_other_member_does_not_publish_a_short_name() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let mut office = Office::start("office", lab.public.host()?, &INIT)?;
    let mut shop = office.admit("shop", lab.public.host()?)?;
    let outsider = office.admit("outsider", lab.public.host()?)?;
    outsider.manage(&["promote", "--code-file", &office.recovery_code()?])?.ok()?;
    await_mesh(&[&office, &shop, &outsider])?;
    let own = shop.submit(&["--register", "weather"])?;
    let unnamed = shop.submit(&[])?;
    let stray = outsider.submit(&["--register", "wages"])?;
    office.cli(&["register", "create", "wages", "--members", "shop"])?.ok()?;
    for id in [&own, &unnamed] {
        outsider.await_held(id)?;
    }
    shop.stop()?;

    let mut new = Office::prepare(&shop.program, "shop", lab.public.host()?)?;
    let config = new.path("peer.yaml");
    let state = new.path("state");
    new.cli(&["join", &outsider.invite("shop")?, "--no-start", "--config", &config, "--state", &state])?
        .ok()?;
    office.stop()?;
    new.restart()?;
    new.await_state("outsider", "connected")?;
    for id in [&own, &unnamed, &stray] {
        new.await_held(id)?;
    }
    for name in ["wages", "salaries"] {
        let refused = new.cli(&["submit", "--register", name, "--text", "secret"])?;
        ensure!(
            refused.code == Some(4) && refused.err.contains("must first reach all other members"),
            "{refused:?}"
        );
    }
    // The programs of the earlier machine keep working.
    new.submit(&["--register", "weather"])?;
    new.submit(&[])?;
    Ok(())
}

#[test]
fn a_removed_member_is_named_by_an_import_and_warns_its_readers() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let office = Office::start("office", lab.public.host()?, &INIT)?;
    let shop = office.admit("shop", lab.public.host()?)?;
    await_mesh(&[&office, &shop])?;
    for name in ["wages", "sales"] {
        office.cli(&["register", "create", name, "--members", "shop"])?.ok()?;
    }
    shop.await_held(&office.submit(&["--register", "acme/wages"])?)?;
    office.cli(&["register", "remove", "wages", "shop", "--yes", "--force"])?.ok()?;
    wait::until("the shop warns its readers", SOON, || {
        let tail = shop.cli(&["tail", "--no-follow", "--register", "acme/wages"]).ok()?;
        tail.err.contains("gets no new transactions").then_some(())
    })?;

    let file = office.path("wages.jsonl");
    let exported = office.cli(&["export", "--allow-incomplete", "--register", "acme/wages"])?.ok()?;
    std::fs::write(&file, exported.out)?;
    let refused = office.cli(&["submit", "--import", &file, "--register", "acme/sales"])?;
    ensure!(
        refused.code == Some(4) && refused.err.contains("shop is no member of acme/wages"),
        "{refused:?}"
    );
    Ok(())
}
