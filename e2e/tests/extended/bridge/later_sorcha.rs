//! Bridges work beside later versions of Sorcha, and `status` names what they cannot work with.

use anyhow::ensure;
use serde_json::{Value, json};
use sorcha_e2e::client::items;
use sorcha_e2e::wait;

use crate::bridge::installation::docket::unique;
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::installation::server::send;
use crate::bridge::installation::submission::{self, valid};
use crate::bridge::installation::tenant::ORGANISATION;
use crate::bridge::site::{self, Sharing, Site};
use crate::bridge::{REGISTER, SOON};

const NEWER: &str = "newer than commit 2ad09eb";

fn start_later_sites() -> anyhow::Result<[Site; 2]> {
    let mut sites = site::prepare(["home", "copy"])?;
    for site in &sites {
        site.installation.upgrade();
    }
    site::launch_sharing(Sharing::Private, &mut sites)?;
    Ok(sites)
}

fn first_docket(site: &Site, id: &str) -> Value {
    site.installation.registers.with(id, |register| register.dockets[&0].clone()).unwrap_or_default()
}

#[test]
fn a_later_sorcha_gets_whole_copies_and_their_state_and_status_warns_once() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &start_later_sites()?;
    let registers = &copy.installation.registers;
    ensure!(items(&first_docket(copy, REGISTER)["votes"]).len() == 1);
    ensure!(registers.record(REGISTER)["advertise"] == false, "a private copy is advertised");
    wait::until("Sorcha knows that the copy is complete", SOON, || {
        let height = registers.with(REGISTER, |register| register.network_height)?;
        (height == Some(3) && registers.record(REGISTER)["syncState"] == "CaughtUp").then_some(())
    })?;
    ensure!(home.installation.registers.record(REGISTER)["syncState"].is_null());

    // Only the list of registers shows a new name.
    home.installation.registers.update(REGISTER, "name", "Renamed");
    copy.bridge.await_register(REGISTER, "it has the new name", |register| register["name"] == "Renamed")?;

    // When a user subscribes, Sorcha creates the record first.
    let second = unique();
    let token = copy.tokens().service();
    home.create(&second, "Invoices", 2);
    home.bridge.cli(&["share", &second, "--with", "copy"])?;
    copy.await_offer(&second)?;
    let notice = json!({ "action": "subscribe", "registerId": second }).to_string();
    let path = "/api/internal/register-subscriptions";
    ensure!(send(&registers.server.address, "POST", path, Some(&token), &notice)?.code == 200);
    let path = format!("/api/registers/{second}/subscribe");
    let answer = copy.bridge.send("POST", &path, Some(&token), &json!({ "mode": "full-replica" }))?;
    ensure!(answer.code == 201, "{answer:?}");
    copy.await_copy_of(home, &second)?;

    for site in [home, copy] {
        let status = site.bridge.cli(&["status"])?;
        ensure!(status.matches(NEWER).count() == 1, "{status}");
    }
    copy.await_copy_of(home, REGISTER)
}

#[test]
fn a_copy_in_a_later_sorcha_is_copied_again_and_purged() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &start_later_sites()?;
    let registers = &copy.installation.registers;
    for command in
        [&["recopy", REGISTER, "--dry-run"][..], &["unsubscribe", REGISTER, "--purge", "--dry-run"]]
    {
        let effect = copy.bridge.cli(command)?;
        ensure!(effect.contains("delete") && registers.with_store(|store| store.deletions) == 0, "{effect}");
    }
    copy.bridge.cli(&["recopy", REGISTER])?;
    ensure!(registers.with_store(|store| store.deletions) == 1);
    home.seal(REGISTER, 1);
    copy.await_copy_of(home, REGISTER)?;

    copy.bridge.cli(&["unsubscribe", REGISTER, "--purge"])?;
    ensure!(registers.record(REGISTER).is_null());
    Ok(())
}

#[test]
fn recopy_fails_if_a_later_sorcha_takes_the_copy_for_its_own_register() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &mut site::start_sharing(Sharing::Private, ["home", "copy"])?;
    copy.installation.upgrade();
    copy.bridge.start()?;
    copy.await_copy_of(home, REGISTER)?;
    let refused = copy.bridge.try_cli(&["recopy", REGISTER])?;
    ensure!(refused.code == Some(4) && refused.err.contains("does not let the bridge delete"), "{refused:?}");
    Ok(())
}

#[test]
fn an_action_of_a_later_sorcha_gets_its_sequence_number_and_is_sealed_once() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &start_later_sites()?;
    for site in [home, copy] {
        let token = site.tokens().service();
        let body = valid(REGISTER);
        let sequence = format!("/api/validators/{REGISTER}/sequence/ws1abc");
        ensure!(site.bridge.send("GET", &sequence, None, &Value::Null)?.code == 401);
        let answer = site.bridge.send("GET", &sequence, Some(&token), &Value::Null)?;
        ensure!(answer.json()["nextSequenceNumber"] == 1, "{answer:?}");

        let validators = format!("/api/validators/{REGISTER}");
        ensure!(site.bridge.send("GET", &validators, None, &Value::Null)?.code == 401);
        let answer = site.bridge.send("GET", &validators, Some(&token), &Value::Null)?;
        ensure!(answer.json()["validators"][0]["validatorId"] == "local", "{answer:?}");

        site.submit(&body)?;
        let distribute = format!("/api/internal/peer/distribute/{REGISTER}");
        let answer = site.bridge.send("POST", &distribute, Some(&token), &body)?;
        ensure!(answer.code == 200 && answer.json()["acceptedCount"] == 0, "{answer:?}");
        copy.await_sealed(REGISTER, submission::id(&body))?;
        ensure!(home.installation.registers.times_sealed(REGISTER, submission::id(&body)) == 1);
    }
    Ok(())
}

#[test]
fn installations_of_both_versions_copy_from_each_other() -> anyhow::Result<()> {
    skip_without_redis!();
    let mut sites = site::prepare(["later", "tested"])?;
    let of_tested = unique();
    sites[0].installation.upgrade();
    site::launch(&mut sites)?;
    let [later, tested] = &sites;
    let directions = [(later, tested, REGISTER), (tested, later, of_tested.as_str())];
    for (home, copy, id) in directions {
        home.create(id, "Orders", 3);
        home.bridge.cli(&["share", id, "--with", copy.name])?;
        copy.subscribe(id)?;
    }
    tested.bridge.await_error(REGISTER, "--organisation")?;
    tested.bridge.cli(&["subscribe", REGISTER, "--organisation", ORGANISATION])?;
    for (_, copy, id) in directions {
        copy.await_height(id, 3)?;
        let new = first_docket(later, id);
        let old = first_docket(tested, id);
        ensure!(new["hash"] == old["hash"] && new["proposerValidatorId"] == old["votes"], "{new}\n{old}");
    }
    ensure!(!tested.bridge.cli(&["status"])?.contains(NEWER));
    Ok(())
}

#[test]
fn status_names_a_record_while_it_cannot_be_read() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home] = &site::start(["home"])?;
    for (height, warnings) in [(json!("three"), 1), (json!(3), 0)] {
        home.installation.registers.update(REGISTER, "height", height);
        home.bridge.await_answer("/bridge/installation", |answer| {
            items(&answer["warnings"]).len() == warnings
                && answer.to_string().matches(REGISTER).count() == warnings
        })?;
        let status = home.bridge.cli(&["status"])?;
        ensure!(status.matches(REGISTER).count() == warnings, "{status}");
    }
    Ok(())
}
