//! Bridges and peers of the releases work beside new bridges, and can be replaced by them while submissions
//! are on their way.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use sorcha_e2e::client::items;
use sorcha_e2e::released::{Release, Released};
use sorcha_e2e::{programs, released_programs};

use crate::bridge::installation::docket::unique;
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::installation::submission::{changed, valid};
use crate::bridge::installation::validator::SEAL_INTERVAL;
use crate::bridge::site::{self, Sharing, Site, ensure_throughout};
use crate::bridge::submissions::await_sealed_once;
use crate::bridge::{A_WHILE, REGISTER};

/// Makes the next start one of the released bridge, without the settings that it does not know.
pub(crate) fn use_released_bridge(site: &mut Site, released: &Released) {
    site.bridge.program.clone_from(&released.bridge);
    if released.release == Release::Latest {
        return;
    }
    for name in ["SERVICES_REDIS", "SERVICES_SEALED_WITHIN", "HEARTBEAT"] {
        site.bridge.settings.remove(name);
    }
    site.installation.validator.expect_repetitions_after(Duration::MAX);
}

fn submit_wrong_hash(copy: &Site) -> anyhow::Result<String> {
    copy.submit(&changed(REGISTER, &json!({ "payloadHash": "0".repeat(64) })))
}

fn await_refused(copy: &Site, id: &str) -> anyhow::Result<()> {
    let reason = copy.bridge.await_submission(REGISTER, id, "refused")?;
    ensure!(reason.contains("Payload hash mismatch"), "{reason}");
    Ok(())
}

/// New dockets arrive, a repeated submission is sealed once, and a wrong one is refused with the validator's
/// reason.
fn ensure_working(home: &Site, copy: &Site) -> anyhow::Result<()> {
    home.seal(REGISTER, 2);
    copy.await_copy_of(home, REGISTER)?;
    let good = valid(REGISTER);
    let ids = [copy.submit(&good)?, copy.submit(&good)?];
    let wrong = submit_wrong_hash(copy)?;
    await_refused(copy, &wrong)?;
    await_sealed_once(home, copy, &ids)
}

#[test]
fn a_released_bridge_is_the_home_of_a_new_one() -> anyhow::Result<()> {
    skip_without_redis!();
    let released = released_programs!();
    let mut sites = site::prepare(["home", "copy"])?;
    use_released_bridge(&mut sites[0], released);
    site::launch_sharing(Sharing::Listed, &mut sites)?;
    let [home, copy] = &mut sites;
    ensure_working(home, copy)?;

    for restart in ["first", "second"] {
        copy.bridge.start()?;
        copy.await_copy_of(home, REGISTER).with_context(|| format!("after the {restart} restart"))?;
    }
    // Longer than the copy would wait for the heartbeat of a new home.
    ensure_throughout(2 * A_WHILE, || {
        let register = copy.bridge.register(REGISTER);
        ensure!(register["state"] == "current", "{register}");
        Ok(())
    })?;
    ensure_working(home, copy)
}

#[test]
fn a_released_bridge_is_a_copy_of_a_new_one() -> anyhow::Result<()> {
    skip_without_redis!();
    let released = released_programs!();
    for sharing in [Sharing::Listed, Sharing::Public] {
        let mut sites = site::prepare(["home", "copy"])?;
        let listed = format!("{REGISTER}=home");
        sites[0].create(REGISTER, "Orders", 3);
        if sharing == Sharing::Listed {
            sites[0].bridge.set("REGISTERS", &listed);
        }
        use_released_bridge(&mut sites[1], released);
        sites[1].bridge.set("REGISTERS", &listed);
        site::launch(&mut sites)?;
        let [home, copy] = &mut sites;
        if sharing == Sharing::Public {
            home.bridge.cli(&["share", REGISTER, "--public"])?;
        }
        copy.await_copy_of(home, REGISTER).with_context(|| format!("{sharing:?}"))?;
        ensure_working(home, copy).with_context(|| format!("{sharing:?}"))?;
        home.bridge.start()?;
        ensure_working(home, copy).with_context(|| format!("{sharing:?}, after a restart of the home"))?;
    }
    Ok(())
}

#[test]
fn an_upgrade_with_submissions_on_their_way_loses_and_doubles_nothing_and_shares_nothing_new()
-> anyhow::Result<()> {
    skip_without_redis!();
    let released = released_programs!(Release::Imported);
    for is_home_first in [true, false] {
        let mut sites = site::prepare(["home", "copy"])?;
        let settings = sites.each_ref().map(|site| site.bridge.settings.clone());
        let advertised = unique();
        for site in &mut sites {
            use_released_bridge(site, released);
        }
        sites[0].create(&advertised, "Advertised", 2);
        sites[0].installation.registers.update(&advertised, "advertise", true);
        site::launch_sharing(Sharing::Listed, &mut sites)?;
        let [home, copy] = &sites;
        let mut ids = vec![copy.submit(&valid(REGISTER))?];
        let mut wrong = vec![submit_wrong_hash(copy)?];
        await_refused(copy, &wrong[0])?;
        await_sealed_once(home, copy, &ids)?;

        for index in if is_home_first { [0, 1] } else { [1, 0] } {
            // One is in the validator's pool, and others wait at the copy or at the home's peer.
            let [home, copy] = &sites;
            home.installation.validator.seal_every(None);
            let pooled = copy.submit(&valid(REGISTER))?;
            copy.bridge.await_submission(REGISTER, &pooled, "accepted")?;
            ids.extend([pooled, copy.submit(&valid(REGISTER))?]);
            home.peer.set_cut(true);
            ids.push(copy.submit(&valid(REGISTER))?);
            wrong.push(submit_wrong_hash(copy)?);

            let bridge = &mut sites[index].bridge;
            bridge.process.stop()?;
            bridge.program = programs::directory().join("sorcha-bridge");
            bridge.settings.extend(settings[index].clone());
            bridge.start()?;
            let [home, copy] = &sites;
            home.peer.set_cut(false);
            home.installation.validator.seal_every(Some(SEAL_INTERVAL));
            let context =
                || format!("after the upgrade of {}, home first: {is_home_first}", sites[index].name);
            await_sealed_once(home, copy, &ids).with_context(context)?;
            wrong.iter().try_for_each(|id| await_refused(copy, id)).with_context(context)?;
        }

        let [home, copy] = &sites;
        home.seal(&advertised, 1);
        // Longer than the home waits before it sends a transaction again.
        ensure_throughout(2 * A_WHILE, || {
            let shared = home.bridge.get("/bridge/registers");
            let offered = copy.bridge.get("/bridge/available");
            for list in [shared, offered] {
                ensure!(items(&list).len() == 1 && list[0]["id"] == REGISTER, "{list}");
            }
            Ok(())
        })?;
        await_sealed_once(home, copy, &ids)?;
    }
    Ok(())
}

#[test]
fn new_bridges_work_beside_released_peers() -> anyhow::Result<()> {
    skip_without_redis!();
    let released = released_programs!();
    for sharing in [Sharing::Listed, Sharing::Public] {
        let mut sites = site::prepare(["home", "copy"])?;
        for site in &mut sites {
            site.peer.program.path.clone_from(&released.peer);
        }
        let mut check = || {
            site::launch_sharing(sharing, &mut sites)?;
            let [home, copy] = &mut sites;
            ensure_working(home, copy)?;

            // A submission that the validator forgets or fails at holds up no other.
            let validator = &home.installation.validator;
            validator.forget_next(1);
            let unreadable =
                json!([{ "publicKey": "AAAA", "signatureValue": "ab+/", "algorithm": "ED25519" }]);
            let malformed = copy.submit(&changed(REGISTER, &json!({ "signatures": unreadable })))?;
            let mut ids = vec![copy.submit(&valid(REGISTER))?, copy.submit(&valid(REGISTER))?];
            copy.bridge.await_submission(REGISTER, &malformed, "refused")?;
            await_sealed_once(home, copy, &ids)?;

            validator.seal_every(None);
            ids.push(copy.submit(&valid(REGISTER))?);
            copy.bridge.await_submission(REGISTER, &ids[2], "accepted")?;
            home.bridge.start()?;
            copy.bridge.start()?;
            validator.seal_every(Some(SEAL_INTERVAL));
            await_sealed_once(home, copy, &ids).context("after kills of both bridges")
        };
        check().with_context(|| format!("{sharing:?}"))?;
    }
    Ok(())
}

#[test]
fn a_released_site_shares_privately_with_a_new_one_and_is_upgraded() -> anyhow::Result<()> {
    skip_without_redis!();
    let released = released_programs!();
    for old in 0..2 {
        let mut sites = site::prepare(["home", "copy"])?;
        sites[old].bridge.program.clone_from(&released.bridge);
        sites[old].peer.program.path.clone_from(&released.peer);
        site::launch_sharing(Sharing::Private, &mut sites)?;
        ensure_working(&sites[0], &sites[1])?;
        sites[old].bridge.program = programs::directory().join("sorcha-bridge");
        sites[old].bridge.start()?;
        sites[1].await_copy_of(&sites[0], REGISTER)?;
        ensure_working(&sites[0], &sites[1]).context("after the upgrade")?;
    }
    Ok(())
}
