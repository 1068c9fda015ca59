//! Sorcha's own routes and the bridge's commands find registers, subscribe and unsubscribe, and a copy's
//! record follows its home.

use anyhow::ensure;
use serde_json::{Value, json};
use sorcha_e2e::client::items;
use sorcha_e2e::wait;

use crate::bridge::installation::docket::unique;
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::installation::server;
use crate::bridge::installation::submission::valid;
use crate::bridge::installation::tenant::ORGANISATION;
use crate::bridge::site::{self, Sharing, Site, ensure_throughout};
use crate::bridge::{A_WHILE, REGISTER, SOON};

const OTHER_ORGANISATION: &str = "52de4f65-315b-4970-acec-03a6f5adf3e4";

/// Calls one of Sorcha's routes below a register, and returns the status and the answer.
fn call(site: &Site, method: &str, path: &str, token: Option<&str>) -> anyhow::Result<(u16, Value)> {
    let body = if method == "POST" { json!({ "mode": "full-replica" }) } else { Value::Null };
    let answer = site.bridge.send(method, &format!("/api/registers/{path}"), token, &body)?;
    Ok((answer.code, answer.json()))
}

#[test]
fn sorchas_routes_list_a_register_and_subscribe_to_it() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &site::start(["home", "copy"])?;
    let private = unique();
    let user = copy.tokens().user(Some(ORGANISATION), &["Member"]);
    home.create(&private, "Payroll", 3);
    for (id, name, how) in
        [(REGISTER, "Orders", &["--public"][..]), (&private, "Payroll", &["--with", "copy"])]
    {
        let path = format!("{id}/subscribe");
        ensure!(
            call(copy, "POST", &path, Some(&user))?.0 == 404
                && call(copy, "DELETE", &path, Some(&user))?.0 == 404
        );
        home.bridge.cli(&[&["share", id], how].concat())?;
        copy.bridge.await_answer("/api/registers/available", |offers| {
            items(offers).iter().any(|offer| {
                offer["registerId"] == id
                    && offer["name"] == name
                    && offer["isPublic"] == (id == REGISTER)
                    && offer["peerCount"] == 1
            })
        })?;
        ensure!(copy.bridge.cli(&["available"])?.contains(name));
        ensure!(copy.installation.registers.record(id).is_null(), "it was copied without a subscription");

        for token in [None, Some(home.tokens().administrator())] {
            ensure!(call(copy, "POST", &path, token.as_deref())?.0 == 401);
        }
        let answer = copy.bridge.send(
            "POST",
            &format!("/api/registers/{path}"),
            Some(&user),
            &json!({ "mode": "sometimes" }),
        )?;
        ensure!(answer.code == 400, "{answer:?}");
        let (code, answer) = call(copy, "POST", &path, Some(&user))?;
        ensure!(
            code == 201 && answer["registerId"] == id && answer["mode"] == "FullReplica",
            "{code} {answer}"
        );
        ensure!(call(copy, "POST", &path, Some(&user))?.0 == 409);
        copy.await_copy_of(home, id)?;
        copy.bridge.await_answer("/api/registers/subscriptions", |listed| {
            items(listed).iter().any(|it| {
                it["registerId"] == id
                    && it["syncState"] == "FullyReplicated"
                    && it["totalDocketsInChain"] == 3
            })
        })?;
        ensure!(copy.await_offer(id)?["subscribed"] == true);
    }
    Ok(())
}

/// A home and its copy. A copy refuses a purge after 2.5 heartbeats of silence, so that time must outlast a
/// stall of a busy machine.
fn start_for_purging(sharing: Sharing) -> anyhow::Result<[Site; 2]> {
    let mut sites = site::prepare(["home", "copy"])?;
    for site in &mut sites {
        site.bridge.set("HEARTBEAT", "5s");
    }
    site::launch_sharing(sharing, &mut sites)?;
    Ok(sites)
}

#[test]
fn unsubscribing_lasts_and_shows() -> anyhow::Result<()> {
    skip_without_redis!();
    for sharing in [Sharing::Listed, Sharing::Private] {
        let [home, copy] = &mut start_for_purging(sharing)?;
        let path = format!("{REGISTER}/subscribe");
        let user = copy.tokens().user(Some(ORGANISATION), &["Member"]);
        ensure!(call(copy, "DELETE", &path, None)?.0 == 401);
        let (code, answer) = call(copy, "DELETE", &format!("{path}?purge=False"), Some(&user))?;
        ensure!(
            code == 200
                && answer == json!({ "registerId": REGISTER, "unsubscribed": true, "cacheRetained": true }),
            "{answer}"
        );
        ensure!(copy.bridge.register(REGISTER)["state"] == "unsubscribed");
        home.seal(REGISTER, 1);
        copy.bridge.start()?;
        copy.bridge.await_state(REGISTER, "unsubscribed")?;
        ensure_throughout(A_WHILE, || {
            ensure!(
                copy.height(REGISTER) == 3 && copy.bridge.get("/api/registers/subscriptions") == json!([])
            );
            Ok(())
        })?;
        // Its own validator would fork the copy.
        ensure!(copy.installation.blueprints.try_submit(&valid(REGISTER))?.code == 403);
        ensure!(call(copy, "DELETE", &path, Some(&user))?.0 == 404);

        ensure!(call(copy, "POST", &path, Some(&user))?.0 == 201);
        copy.await_copy_of(home, REGISTER)?;
        let (code, answer) = call(copy, "DELETE", &format!("{path}?purge=True"), Some(&user))?;
        ensure!(code == 200 && answer["cacheRetained"] == false, "{code} {answer}");
        copy.bridge.start()?;
        ensure_throughout(A_WHILE, || {
            ensure!(
                copy.installation.registers.record(REGISTER).is_null()
                    && copy.bridge.register(REGISTER)["state"] != "current"
            );
            Ok(())
        })?;
        copy.subscribe(REGISTER)?;
        copy.await_copy_of(home, REGISTER)?;
    }
    Ok(())
}

#[test]
fn a_copy_is_purged_only_by_its_organisation_and_only_if_its_home_has_all_of_it() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &mut start_for_purging(Sharing::Private)?;
    let cache = format!("{REGISTER}/cache");
    let purge = format!("{REGISTER}/subscribe?purge=true");
    let [member, stranger] = [ORGANISATION, OTHER_ORGANISATION]
        .map(|organisation| copy.tokens().user(Some(organisation), &["Member"]));
    let listed = copy.bridge.get("/api/registers/cache");
    ensure!(listed[0]["registerId"] == REGISTER && listed[0]["docketCount"] == 3, "{listed}");
    let deletions = |site: &Site| site.installation.registers.with_store(|store| store.deletions);
    ensure!(
        call(copy, "DELETE", &cache, None)?.0 == 401
            && call(copy, "DELETE", &cache, Some(&stranger))?.0 == 403
    );
    ensure!(call(copy, "DELETE", &format!("{}/cache", unique()), Some(&member))?.0 == 404);
    // The original is no cache.
    for path in [&cache, &purge] {
        ensure!(
            call(home, "DELETE", path, Some(&home.tokens().administrator()))?.0 >= 400
                && deletions(home) == 0,
            "{path}"
        );
    }

    let (code, answer) = call(copy, "DELETE", &cache, Some(&member))?;
    ensure!(
        code == 200 && answer["purged"] == true && answer["docketsRemoved"] == 3 && deletions(copy) == 1,
        "{code} {answer}"
    );
    copy.await_copy_of(home, REGISTER)?;
    let (code, answer) = call(copy, "DELETE", &purge, Some(&stranger))?;
    ensure!(code == 200 && answer["cacheRetained"] == true && deletions(copy) == 1, "{code} {answer}");

    // The home is restored, and cannot write its dockets back: the copy has the only ones.
    copy.subscribe(REGISTER)?;
    let backup = home.installation.registers.backup();
    home.seal(REGISTER, 2);
    copy.await_copy_of(home, REGISTER)?;
    copy.bridge.await_answer("/bridge/available", |offers| offers[0]["dockets"] == 5)?;
    home.installation.registers.with_store(|store| store.dropped_writes = u32::MAX);
    home.installation.registers.restore(&backup);
    copy.bridge.await_register(REGISTER, "the copy says that it differs", |register| {
        register["state"] != "current"
    })?;
    ensure!(call(copy, "DELETE", &cache, Some(&member))?.0 == 409);
    copy.bridge.try_cli(&["unsubscribe", REGISTER, "--purge"])?;
    ensure!(copy.height(REGISTER) == 5 && deletions(copy) == 1, "the only complete register was deleted");
    Ok(())
}

#[test]
fn the_name_of_a_copy_follows_its_home() -> anyhow::Result<()> {
    skip_without_redis!();
    for sharing in [Sharing::Listed, Sharing::Private] {
        let [home, copy] = &mut site::start_sharing(sharing, ["home", "copy"])?;
        for (name, is_copy_down) in [("Aufträge <A&B> 注文 🙂", false), ("Orders", true)] {
            if is_copy_down {
                copy.bridge.process.kill();
            }
            home.installation.registers.update(REGISTER, "name", name);
            home.bridge
                .await_register(REGISTER, "the home has the name", |register| register["name"] == name)?;
            if is_copy_down {
                copy.bridge.start()?;
            }
            wait::until(name, SOON, || {
                (copy.installation.registers.record(REGISTER)["name"] == name).then_some(())
            })?;
            copy.bridge
                .await_register(REGISTER, "status has the name", |register| register["name"] == name)?;
        }
    }
    Ok(())
}

#[test]
fn a_copy_is_listed_under_the_chosen_organisation() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &mut site::start(["home", "copy"])?;
    let [by_option, by_user, by_setting] = &[(); 3].map(|()| unique());
    for id in [by_option, by_user, by_setting] {
        home.create(id, "Orders", 1);
        home.bridge.cli(&["share", id, "--public"])?;
        copy.await_offer(id)?;
    }
    let user = copy.tokens().user(Some(OTHER_ORGANISATION), &["Member"]);
    copy.bridge.cli(&["subscribe", by_option, "--organisation", OTHER_ORGANISATION])?;
    ensure!(call(copy, "POST", &format!("{by_user}/subscribe"), Some(&user))?.0 == 201);
    [by_option, by_user].into_iter().try_for_each(|id| copy.await_copy_of(home, id))?;
    // The choice holds when a copy is made again.
    copy.bridge.process.kill();
    copy.installation.registers.with_store(|store| store.registers.remove(by_user));
    copy.bridge.start()?;
    copy.await_copy_of(home, by_user)?;
    copy.bridge.set("ORGANISATION", OTHER_ORGANISATION);
    copy.bridge.set("SUBSCRIBE", format!("{by_setting}=home"));
    copy.bridge.start()?;
    copy.await_copy_of(home, by_setting)?;

    let path = format!("/api/registers?tenantId={OTHER_ORGANISATION}");
    let listed =
        server::send(&copy.installation.registers.server.address, "GET", &path, Some(&user), "")?.json();
    ensure!(items(&listed).len() == 3, "{listed}");
    Ok(())
}

#[test]
fn the_user_chooses_between_two_homes_and_the_choice_stays() -> anyhow::Result<()> {
    skip_without_redis!();
    let [first, second, early, late] = &mut site::start(["first", "second", "early", "late"])?;
    first.bridge.cli(&["share", REGISTER, "--public"])?;
    early.subscribe(REGISTER)?;
    second.create(REGISTER, "Other orders", 5);
    second.bridge.cli(&["share", REGISTER, "--public"])?;
    late.bridge.await_answer("/bridge/available", |offers| items(offers).len() == 2)?;

    let refused = late.bridge.try_cli(&["subscribe", REGISTER])?;
    ensure!(
        refused.code == Some(4)
            && ["first", "second", "--from"].iter().all(|word| refused.err.contains(word)),
        "{refused:?}"
    );
    ensure!(
        call(late, "POST", &format!("{REGISTER}/subscribe"), Some(&late.tokens().administrator()))?.0 == 409
    );
    late.bridge.cli(&["subscribe", REGISTER, "--from", "second"])?;
    for _ in 0..2 {
        for (home, copy, other) in [(&*first, &mut *early, &*second), (&*second, &mut *late, &*first)] {
            home.seal(REGISTER, 1);
            copy.await_copy_of(home, REGISTER)?;
            let id = copy.submit(&valid(REGISTER))?;
            copy.await_sealed(REGISTER, &id)?;
            ensure!(
                other.installation.validator.times_submitted(&id) == 0,
                "{} has got a submission for {}",
                other.name,
                home.name
            );
            copy.bridge.start()?;
        }
    }
    for home in [first, second] {
        let register = home.bridge.await_state(REGISTER, "current")?;
        ensure!(items(&register["copies"]).len() == 1, "{register}");
    }
    Ok(())
}

#[test]
fn a_submission_that_crosses_a_change_of_the_home_is_refused_by_the_new_home() -> anyhow::Result<()> {
    skip_without_redis!();
    let [first, second, copy] = &mut site::start(["first", "second", "copy"])?;
    // The second continues the register, as after a move to another machine.
    second.installation.registers.restore(&first.installation.registers.backup());
    for home in [&*first, &*second] {
        home.bridge.cli(&["share", REGISTER, "--public"])?;
    }
    copy.bridge.await_answer("/bridge/available", |offers| items(offers).len() == 2)?;
    copy.bridge.cli(&["subscribe", REGISTER, "--from", "first"])?;
    copy.await_copy_of(first, REGISTER)?;
    copy.peer.set_cut(true);
    let id = copy.submit(&valid(REGISTER))?;
    copy.bridge.cli(&["subscribe", REGISTER, "--from", "second"])?;
    copy.peer.set_cut(false);
    copy.submit_and_await(REGISTER)?;
    copy.await_copy_of(second, REGISTER)?;
    let times_sealed = |site: &Site| site.installation.registers.times_sealed(REGISTER, &id);
    // The first home seals it if the news of the change arrives later, so the second never may.
    ensure!(times_sealed(second) == 0, "the second home has sealed what was submitted to the first");
    copy.bridge.await_submission(REGISTER, &id, "refused")?;
    std::thread::sleep(A_WHILE / 2);
    ensure!(times_sealed(first) <= 1 && times_sealed(second) == 0, "it is sealed twice");
    Ok(())
}
