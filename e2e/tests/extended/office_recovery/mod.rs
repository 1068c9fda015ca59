//! The second year of a network without an operator: backups, lost disks, thieves, new addresses, wrong
//! clocks and upgrades.

mod registers;

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::clock::Clock;
use sorcha_e2e::lab::{Lab, Ports};
use sorcha_e2e::office::{Office, SOON, await_everywhere, await_mesh};
use sorcha_e2e::peer_program::PeerProgram;
use sorcha_e2e::{lab_or_skip, programs, released_programs, wait};

const INIT: [&str; 4] = ["init", "acme", "--name", "office"];
const DAY_SECONDS: i64 = 24 * 3600;

fn is_quarantined(office: &Office, id: &str) -> Option<bool> {
    Some(office.json("quarantine")?.to_string().contains(id))
}

fn await_fault(office: &Office, expected: &str) -> anyhow::Result<()> {
    let has_fault = || office.status()?["certificateFault"].as_str()?.contains(expected).then_some(());
    wait::until(&format!("{} says '{expected}'", office.name), SOON, has_fault)
        .with_context(|| format!("{:?}", office.status()))
}

/// Why a machine cannot join with this invitation.
fn refusal(lab: &Lab, invitation: &str) -> anyhow::Result<String> {
    let directory = tempfile::tempdir()?;
    let mut join = programs::command("sorcha-peer");
    join.args(["join", invitation, "--no-start", "--config"]).arg(directory.path().join("peer.yaml"));
    let host = lab.public.host()?;
    let output = programs::run(&mut host.run(join.arg("--state").arg(directory.path().join("state"))))?;
    ensure!(output.code == Some(4), "{output:?}");
    Ok(output.err)
}

#[test]
fn an_old_backup_of_the_only_issuer_undoes_no_removal_admission_or_cancellation() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let clock = Clock::new()?;
    let mut office = Office::start_program(
        &PeerProgram::current().with_clock(&clock),
        "office",
        lab.public.host()?,
        &INIT,
    )?;
    let shop = office.admit("shop", lab.public.host()?)?;
    let mut laptop = office.admit("laptop", lab.public.host()?)?;
    let spare = office.confirm(&["invite", "laptop", "--for", "30d"])?.ok()?.text();
    let leaked = office.manage(&["invite", "oslo", "--for", "30d"])?.ok()?.text();
    let listed = office.manage(&["invite", "--list", "-o", "json"])?.ok()?.json()?;
    ensure!(
        listed["invitations"][0]["name"] == "laptop" && listed["invitations"][1]["name"] == "oslo",
        "{listed}"
    );
    office.copy("state", "backup")?;
    office.restart()?;

    let newshop = office.admit("newshop", lab.public.host()?)?;
    laptop.stop()?;
    office.manage(&["invite", "--cancel", "oslo"])?.ok()?;
    office.confirm(&["remove", "laptop"])?.ok()?;
    shop.await_state("laptop", "removed")?;
    // A member that has not heard of the removal still links to the laptop.
    newshop.await_state("laptop", "removed")?;
    office.copy("backup", "state")?;
    clock.set(11 * DAY_SECONDS)?;
    office.restart()?;
    office.await_state("laptop", "removed")?;
    laptop.restart()?;
    await_fault(&laptop, "was removed")?;
    ensure!(office.manage(&["invite", "--list"])?.ok()?.text().is_empty());
    ensure!(refusal(&lab, spare.trim())?.contains("when laptop was removed"));
    ensure!(refusal(&lab, leaked.trim())?.contains("cancelled"));

    // The certificate with which the new shop has joined is over.
    clock.set(35 * DAY_SECONDS)?;
    await_everywhere(&[&office, &shop, &newshop], "after the restore")?;
    // The restored office closes a link only some time after it lists the removal again.
    wait::until("the laptop has no link", SOON, || (laptop.links() == 0).then_some(()))
        .with_context(|| laptop.output("err"))?;
    let last = office.submit(&[])?;
    newshop.await_held(&last)?;
    ensure!(!laptop.holds(&last), "{}", laptop.output("err"));
    Ok(())
}

#[test]
fn the_only_reachable_machine_is_reinstalled_and_then_moves() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let first = lab.public.gateway(Ports::Random)?;
    let second = lab.public.gateway(Ports::Random)?;
    let mut office = Office::start("office", lab.public.host()?, &INIT)?;
    let shop = office.admit("shop", first.lan.host()?)?;
    let mut oslo = office.admit("oslo", second.lan.host()?)?;
    let code = office.recovery_code()?;
    let before = office.submit(&["--ack", "2", "--wait", "100s"])?;

    office.stop()?;
    shop.manage(&["promote", "--code-file", &code])?.ok()?;
    office.install(&["join", &shop.invite("office")?])?;
    office.await_held(&before)?;
    oslo.await_held(&shop.submit(&[])?)?;
    for member in [&office, &shop, &oslo] {
        // A transaction can arrive before the newest list of members does.
        let list = || member.json("members").context("members");
        let listed = wait::for_answer("the list of issuers", SOON, list, |listed: &Value| {
            let issuers =
                listed["members"].as_array().into_iter().flatten().filter(|it| it["issuer"] == true);
            issuers.map(|it| it["name"].as_str()).eq([Some("shop")])
        })?;
        ensure!(listed["warning"].as_str().is_some_and(|it| it.contains("only shop")), "{listed}");
    }
    let refused = office.manage(&["invite", "rome"])?;
    ensure!(refused.err.contains("run this command on shop,"), "{}", refused.err);

    let address = lab.public.readdress(&office.host)?.to_string();
    for member in [&shop, &oslo] {
        let output = member.manage(&["connect", &address])?.ok()?.text();
        ensure!(output.contains("office answers"), "{output}");
    }
    oslo.await_held(&shop.submit(&[])?)?;
    oslo.restart()?;
    oslo.await_held(&office.submit(&[])?)
}

#[test]
fn a_shop_behind_a_nat_that_loses_its_store_finds_the_depot_while_the_office_is_down() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let gateway = lab.public.gateway(Ports::Random)?;
    let mut office = Office::start("office", lab.public.host()?, &INIT)?;
    let depot = office.admit("depot", lab.public.host()?)?;
    let before = office.submit(&[])?;
    depot.await_held(&before)?;
    let mut shop = office.admit("shop", gateway.lan.host()?)?;
    await_mesh(&[&office, &depot, &shop])?;
    // The shop saves the address some time after it has dialled the depot. This result only explains a
    // failure below.
    let saved = wait::until("the shop saves the depot's address", SOON, || {
        let addresses = std::fs::read_to_string(shop.path("state/members/fallback-addresses")).ok()?;
        addresses.contains("depot ").then_some(addresses)
    });

    office.stop()?;
    shop.stop()?;
    std::fs::remove_dir_all(shop.path("state/store"))?;
    std::fs::remove_file(shop.path("state/store.redb"))?;
    shop.restart()?;
    await_mesh(&[&depot, &shop]).with_context(|| format!("fallback addresses: {saved:?}"))?;
    shop.await_held(&before)?;
    await_everywhere(&[&depot, &shop], "without the office")
}

#[test]
fn only_transactions_signed_after_a_members_removal_are_quarantined() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let mut office = Office::start("office", lab.public.host()?, &INIT)?;
    let shop = office.admit("shop", lab.public.host()?)?;
    let laptop = office.admit("laptop", lab.public.host()?)?;
    await_mesh(&[&office, &shop, &laptop])?;
    office.stop()?;
    let early = laptop.submit(&[])?;
    office.confirm(&["remove", "laptop"])?.ok()?;
    let late = laptop.submit(&[])?;
    shop.await_held(&early)?;
    shop.await_held(&late)?;
    office.restart()?;
    office.await_held(&early)?;
    wait::until("the late one is in quarantine", SOON, || is_quarantined(&office, &late)?.then_some(()))?;
    ensure!(!office.holds(&late));
    Ok(())
}

#[test]
fn an_absent_member_stays_away_over_restarts_and_its_offline_sale_leaves_the_quarantine() -> anyhow::Result<()>
{
    let lab = lab_or_skip!();
    let clock = Clock::new()?;
    let home = lab.public.gateway(Ports::Random)?;
    let mut office = Office::start_program(
        &PeerProgram::current().with_clock(&clock),
        "office",
        lab.public.host()?,
        &INIT,
    )?;
    let shop = office.admit("shop", lab.public.host()?)?;
    let mut laptop = office.admit("laptop", home.lan.host()?)?;
    office.await_state("laptop", "connected")?;
    laptop.stop()?;
    office.await_state("laptop", "away")?;
    let before = office.member("laptop").context("it is listed")?;
    office.restart()?;
    office.await_state("shop", "connected")?;
    let after = office.member("laptop").context("it is listed")?;
    ensure!(after["state"] == "away" && after["sinceUnixMs"] == before["sinceUnixMs"], "{before}\n{after}");

    drop(shop);
    office.stop()?;
    clock.set(32 * DAY_SECONDS)?;
    laptop.restart()?;
    let sale = laptop.submit(&[])?;
    office.restart()?;
    office.await_held(&sale)?;
    ensure!(is_quarantined(&office, &sale) == Some(false));
    Ok(())
}

#[test]
fn the_unseen_removal_by_a_stolen_issuer_holds_until_one_command_undoes_it() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let mut office = Office::start("office", lab.public.host()?, &INIT)?;
    let code = office.recovery_code()?;
    let mut paris = office.admit("paris", lab.public.host()?)?;
    let shop = office.admit("shop", lab.public.host()?)?;
    let laptop = office.admit("laptop", lab.public.host()?)?;
    paris.manage(&["promote", "--code-file", &code])?.ok()?;
    wait::until("the office knows the issuer", SOON, || {
        (office.member("paris")?["issuer"] == true).then_some(())
    })?;
    await_mesh(&[&office, &paris, &shop, &laptop])?;
    wait::until("the laptop has an address", SOON, || laptop.status()?["addresses"].get(0).map(drop))?;

    office.stop()?;
    paris.confirm(&["remove", "laptop"])?.ok()?;
    shop.await_state("laptop", "removed")?;
    paris.stop()?;
    office.confirm(&["remove", "paris", "--code-file", &code])?.ok()?;
    office.restart()?;
    shop.await_state("paris", "removed")?;
    office.await_state("laptop", "removed")?;
    ensure!(office.member("laptop").is_some_and(|it| it["problem"].to_string().contains("readmit laptop")));

    // A member that has not heard of it would store the thief's next removal, and be its witness.
    laptop.await_state("paris", "removed")?;

    // From now on the thief comes too late.
    paris.confirm(&["remove", "shop"])?.ok()?;
    paris.restart()?;
    await_fault(&paris, "was removed")?;
    let meanwhile = laptop.submit(&[])?;
    office.manage(&["readmit", "laptop"])?.ok()?;
    shop.await_held(&meanwhile)?;
    office.await_state("shop", "connected")
}

#[test]
fn a_removed_machine_does_not_hide_the_removal_of_another() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let office = Office::start("office", lab.public.host()?, &INIT)?;
    // The office cannot call them there to deliver its list.
    let gateway = lab.public.gateway(Ports::Random)?;
    let depot = office.admit("depot", gateway.lan.host()?)?;
    let mut shop = office.admit("shop", gateway.lan.host()?)?;
    await_mesh(&[&office, &depot, &shop])?;
    shop.manage(&["connect", &format!("{}:7450", depot.host.ipv4)])?.ok()?;
    office.confirm(&["remove", "depot"])?.ok()?;
    shop.await_state("depot", "removed")?;
    shop.stop()?;
    office.confirm(&["remove", "shop"])?.ok()?;
    shop.restart()?;
    await_fault(&shop, "shop was removed from the network")
}

#[test]
fn wrong_clocks_harm_no_other_member_and_are_named() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let clock = Clock::new()?;
    let mut office = Office::start("office", lab.public.host()?, &INIT)?;
    clock.set(-3600)?;
    let slow = Office::start_program(
        &PeerProgram::current().with_clock(&clock),
        "slow",
        lab.public.host()?,
        &["join", &office.invite("slow")?],
    )?;
    office.await_held(&slow.submit(&[])?)?;
    drop(slow);
    clock.set(-3 * DAY_SECONDS)?;
    let shop = Office::start_program(
        &PeerProgram::current().with_clock(&clock),
        "shop",
        lab.public.host()?,
        &["join", &office.invite("shop")?],
    )?;
    await_fault(&shop, "the clock of this machine says")?;
    clock.set(0)?;
    office.await_held(&shop.submit(&[])?)?;

    let other_folder = tempfile::tempdir()?;
    let unset = Clock::make(other_folder.path())?;
    unset.set(DAY_SECONDS - jiff::Timestamp::now().as_second())?;
    let before = office.member("shop").context("it is listed")?["certificateNotAfterUnixMs"].clone();
    office.program.clock = Some(unset.clone());
    office.restart()?;
    await_fault(&office, "the clock of this machine says 1970")?;
    ensure!(office.member("shop").is_some_and(|it| it["certificateNotAfterUnixMs"] == before));
    let refused = office.cli(&[
        "init",
        "other",
        "--no-start",
        "--config",
        &office.path("other.yaml"),
        "--state",
        &office.path("other"),
    ])?;
    ensure!(refused.code == Some(1) && refused.err.contains("set the clock"), "{refused:?}");
    unset.set(0)?;
    shop.await_held(&office.submit(&[])?)
}

#[test]
fn an_issuer_whose_clock_jumps_ahead_signs_nothing_for_the_future() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let clock = Clock::new()?;
    let program = PeerProgram::current().with_clock(&clock);
    let office = Office::start_program(&program, "office", lab.public.host()?, &INIT)?;
    let shop = Office::start("shop", lab.public.host()?, &["join", &office.invite("shop")?])?;
    let has_compared = || (office.status()?["clockPeers"] == 1).then_some(());
    wait::until("the office knows the time of the shop", SOON, has_compared)?;

    clock.set(20 * DAY_SECONDS)?;
    let has_renewed = || office.output("err").contains("renewed certificates").then_some(());
    wait::until("the office has renewed its certificate", SOON, has_renewed)?;
    // The office would take the new certificate within this time.
    for _ in 0..3 {
        std::thread::sleep(Duration::from_secs(1));
        shop.await_held(&office.submit(&[])?)?;
    }
    office.cli(&["register", "create", "wages", "--members", "shop"])?.ok()?;
    shop.await_held(&office.submit(&["--register", "acme/wages"])?)
}

#[test]
fn a_released_network_goes_on_while_its_machines_are_upgraded_one_at_a_time() -> anyhow::Result<()> {
    let old = released_programs!();
    for order in [[0, 1, 2], [2, 1, 0]] {
        let lab = lab_or_skip!();
        let mut offices =
            vec![Office::start_program(&PeerProgram::at(&old.peer), "office", lab.public.host()?, &INIT)?];
        for name in ["paris", "shop"] {
            let office = offices[0].admit(name, lab.public.host()?)?;
            offices.push(office);
        }
        offices[1].manage(&["promote", "--code-file", &offices[0].recovery_code()?])?.ok()?;
        await_mesh(&offices.iter().collect::<Vec<_>>())?;
        offices[0].submit(&["--register", "news", "--ack", "2", "--wait", "100s"])?;
        offices[0].cli(&["register", "create", "wages", "--members", "paris,shop"])?.ok()?;
        let unused = offices[0].invite("oslo")?;
        for (step, upgraded) in order.into_iter().enumerate() {
            offices[upgraded].program = PeerProgram::current();
            offices[upgraded].restart()?;
            // One issuer admits a machine of the release, the other one removes it, and all must follow.
            let name = format!("laptop-{step}");
            let admitting = &offices[step % 2];
            let removing = &offices[1 - step % 2];
            let mut laptop = Office::start_program(
                &PeerProgram::at(&old.peer),
                &name,
                lab.public.host()?,
                &["join", &admitting.invite(&name)?],
            )?;
            removing.await_state(&name, "connected")?;
            removing.confirm(&["remove", &name])?.ok()?;
            offices.iter().try_for_each(|office| office.await_state(&name, "removed"))?;
            laptop.install(&["join", &admitting.invite(&name)?])?;
            offices.iter().try_for_each(|office| office.await_state(&name, "connected"))?;
            let private = offices[upgraded].submit(&["--register", "acme/wages"])?;
            offices.iter().try_for_each(|office| office.await_held(&private))?;
            laptop.await_held(&offices[upgraded].submit(&["--register", "news"])?)?;
        }
        let oslo = Office::start("oslo", lab.public.host()?, &["join", &unused])?;
        oslo.await_held(&offices[2].submit(&["--register", "news"])?)?;
        for issuer in ["office", "paris"] {
            ensure!(oslo.member(issuer).is_some_and(|it| it["issuer"] == true), "{:?}", oslo.json("members"));
        }
    }
    Ok(())
}

#[test]
fn a_member_of_the_release_gives_a_restored_issuer_its_removal_back() -> anyhow::Result<()> {
    let old = released_programs!();
    let lab = lab_or_skip!();
    let mut office = Office::start("office", lab.public.host()?, &INIT)?;
    let shop = Office::start_program(
        &PeerProgram::at(&old.peer),
        "shop",
        lab.public.host()?,
        &["join", &office.invite("shop")?],
    )?;
    drop(office.admit("laptop", lab.public.host()?)?);
    drop(office.admit("oslo", lab.public.host()?)?);
    office.copy("state", "backup")?;
    office.restart()?;
    office.confirm(&["remove", "laptop"])?.ok()?;
    shop.await_state("laptop", "removed")?;

    // The restored office signs a newer list before it meets the shop.
    office.copy("backup", "state")?;
    office.confirm(&["remove", "oslo"])?.ok()?;
    office.restart()?;
    office.await_state("laptop", "removed")?;
    shop.await_state("oslo", "removed")?;
    shop.await_state("laptop", "removed")
}

/// Runs each line `on MACHINE: sorcha-peer ...` of a message on that machine.
fn follow(advice: &str, offices: &[&Office]) -> anyhow::Result<()> {
    for (name, command) in
        advice.lines().filter_map(|line| line.strip_prefix("  on ")?.split_once(": sorcha-peer "))
    {
        let office = offices.iter().find(|office| office.name == name).context("a member")?;
        let arguments: Vec<&str> = command.split(' ').collect();
        // A consent is refused until the claim has arrived.
        wait::until(command, SOON, || office.cli(&arguments).ok()?.ok().ok())
            .with_context(|| format!("{:?}", office.cli(&arguments)))?;
    }
    Ok(())
}

fn await_warning(office: &Office, register: &str, expected: &str) -> anyhow::Result<String> {
    wait::until(&format!("a submission at {} says '{expected}'", office.name), SOON, || {
        let output = office.cli(&["submit", "--text", "sale", "--register", register]).ok()?.ok().ok()?;
        output.err.contains(expected).then(|| output.text().trim().to_owned())
    })
}

#[test]
fn a_removal_names_the_roles_that_it_ends_and_the_commands_of_readmit_bring_them_back() -> anyhow::Result<()>
{
    let lab = lab_or_skip!();
    let office = Office::start("office", lab.public.host()?, &INIT)?;
    let berlin = office.admit("berlin", lab.public.host()?)?;
    let shop = office.admit("shop", lab.public.host()?)?;
    let all = [&office, &berlin, &shop];
    await_mesh(&all)?;
    shop.cli(&["register", "create", "orders", "--members", "office", "--owners", "berlin"])?.ok()?;
    berlin.cli(&["register", "create", "staff", "--members", "office,shop"])?.ok()?;
    berlin.cli(&["register", "create", "pair", "--members", "office"])?.ok()?;
    for (founder, register) in [(&shop, "acme/orders"), (&berlin, "acme/staff"), (&berlin, "acme/pair")] {
        office.await_held(&founder.submit(&["--register", register])?)?;
    }
    shop.await_held(&office.submit(&["--register", "acme/staff"])?)?;

    let planned = office.manage(&["remove", "berlin", "--dry-run"])?.ok()?.text();
    for said in [planned, office.confirm(&["remove", "berlin"])?.ok()?.err] {
        ensure!(said.contains("berlin stops being a member, writer and owner of acme/orders"), "{said}");
        ensure!(
            said.contains("only owner of acme/staff") && !said.contains("only owner of acme/orders"),
            "{said}"
        );
    }
    berlin.cli(&["register", "create-open", "news"])?.ok()?;
    await_warning(&berlin, "news", "reaches no other peer")?;
    let for_berlin = await_warning(&office, "acme/pair", "their roles ended")?;
    shop.await_state("berlin", "removed")?;
    let advice = office.manage(&["readmit", "berlin"])?.ok()?.err;
    await_mesh(&all)?;
    let from_berlin = await_warning(&berlin, "acme/staff", "this peer's roles ended")?;

    follow(&advice, &all)?;
    shop.await_held(&from_berlin)?;
    berlin.await_held(&for_berlin)?;
    berlin.await_held(&office.submit(&["--register", "acme/orders"])?)?;
    for register in ["acme/orders", "acme/staff", "acme/pair"] {
        let submitted = berlin.cli(&["submit", "--text", "sale", "--register", register])?.ok()?;
        ensure!(submitted.err.is_empty(), "{submitted:?}");
        office.await_held(submitted.text().trim())?;
        berlin.cli(&["register", "set", register, "--retention-age", "30d"])?.ok()?;
    }
    let left = office.manage(&["readmit", "berlin"])?.ok()?.err;
    ensure!(!left.contains("  on "), "{left}");
    Ok(())
}

/// The issuers `office` and `paris`, the member `shop`, and the file with the recovery code.
fn two_issuers(lab: &Lab) -> anyhow::Result<([Office; 3], String)> {
    let office = Office::start("office", lab.public.host()?, &INIT)?;
    let paris = office.admit("paris", lab.public.host()?)?;
    let shop = office.admit("shop", lab.public.host()?)?;
    let code = office.recovery_code()?;
    paris.manage(&["promote", "--code-file", &code])?.ok()?;
    wait::until("the office knows the issuer", SOON, || {
        (office.member("paris")?["issuer"] == true).then_some(())
    })?;
    await_mesh(&[&office, &paris, &shop])?;
    Ok(([office, paris, shop], code))
}

#[test]
fn inviting_a_members_name_is_refused_and_what_the_false_machine_signed_is_listed() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let ([office, paris, mut shop], code) = two_issuers(&lab)?;
    office.await_held(&paris.submit(&[])?)?;
    let since = jiff::Timestamp::now().to_string();
    let honest = shop.submit(&[])?;
    office.await_held(&honest)?;
    paris.await_state("shop", "connected")?;
    let invited = paris.manage(&["invite", "shop"])?;
    ensure!(invited.code == Some(4) && invited.out.is_empty(), "{invited:?}");
    ensure!(invited.err.contains("warning: shop is connected now"), "{invited:?}");
    shop.stop()?;
    paris.await_state("shop", "away")?;
    let invited = paris.manage(&["invite", "shop"])?;
    ensure!(invited.code == Some(4) && invited.out.is_empty(), "{invited:?}");
    ensure!(invited.err.contains("warning: shop is a member that is away"), "{invited:?}");

    let false_shop = paris.admit("shop", lab.public.host()?)?;
    let forged = false_shop.submit(&[])?;
    office.await_held(&forged)?;
    await_mesh(&[&office, &paris, &false_shop])?;
    let remove = ["remove", "paris", "--since", &since, "--code-file", &code];
    let said = office.manage(&[&remove[..], &["--dry-run"]].concat())?.ok()?.text();
    ensure!(said.contains("loses that name") && said.contains(&forged) && !said.contains(&honest), "{said}");
    office.manage(&remove)?.ok()?;
    let audit = office.manage(&["audit", "--since", &since, "-o", "json"])?.ok()?.json()?;
    let first = &audit["transactions"][0];
    ensure!(
        audit["transactionCount"] == 1 && first["id"] == forged && first["signedAs"] == "shop",
        "{audit}"
    );
    Ok(())
}

#[test]
fn readmit_lists_the_removals_that_the_member_has_from_a_removed_issuer() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let ([mut office, mut paris, mut shop], code) = two_issuers(&lab)?;
    drop(office.admit("laptop", lab.public.host()?)?);
    paris.await_state("laptop", "away")?;
    office.stop()?;
    paris.confirm(&["remove", "laptop"])?.ok()?;
    shop.await_state("laptop", "removed")?;
    paris.stop()?;
    office.confirm(&["remove", "shop"])?.ok()?;
    office.confirm(&["remove", "paris", "--code-file", &code])?.ok()?;
    office.restart()?;
    shop.restart()?;
    office.await_state("laptop", "away")?;

    let said = office.manage(&["readmit", "shop"])?.ok()?.err;
    ensure!(said.contains("laptop is out of the network") && said.contains("readmit laptop"), "{said}");
    office.await_state("laptop", "removed")
}
