//! A bridge serves while its peer is down, and its states say only what it knows after restarts and during
//! cuts.

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use rustix::process::Signal;
use serde_json::{Value, json};
use sorcha_e2e::client::{items, text};
use sorcha_e2e::clock::Clock;
use sorcha_e2e::peers::certify;
use sorcha_e2e::process::kill;
use sorcha_e2e::{plain, store_files, wait};

use crate::bridge::installation::docket::unique;
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::installation::submission::valid;
use crate::bridge::installation::tenant::ORGANISATION;
use crate::bridge::installation::{grpc, server};
use crate::bridge::site::{self, Sharing, Site, ensure_throughout};
use crate::bridge::{A_WHILE, REGISTER, SOON};

/// Creates a register as a user does, by the Register Service's two routes, and waits for its first docket.
fn create_register(site: &Site) -> anyhow::Result<String> {
    let post = |path, body: Value| {
        server::send(&site.installation.registers.server.address, "POST", path, None, &body.to_string())
    };
    let id = unique();
    let wanted = json!({ "registerId": id, "name": "Local", "tenantId": ORGANISATION, "owners": [{ "walletId": "owner" }] });
    let initiated = post("/api/registers/initiate", wanted)?.json();
    let key = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).ok().context("any seed makes a key")?;
    let signature = key.sign(&hex::decode(text(&initiated["attestationsToSign"][0]["dataToSign"]))?);
    let signed = json!([{ "publicKey": URL_SAFE_NO_PAD.encode(key.public_key()), "signature": URL_SAFE_NO_PAD.encode(signature) }]);
    let answer = post(
        "/api/registers/finalize",
        json!({ "registerId": id, "nonce": initiated["nonce"], "signedAttestations": signed }),
    )?;
    ensure!(answer.code == 201, "{answer:?}");
    site.await_height(&id, 1)?;
    Ok(id)
}

#[test]
fn without_its_peer_a_bridge_serves_the_installations_own_registers() -> anyhow::Result<()> {
    skip_without_redis!();
    for sharing in [Sharing::Listed, Sharing::Private] {
        let [home, copy] = &mut site::start_sharing(sharing, ["home", "copy"])?;
        for is_bridge_restarted in [false, true] {
            for site in [&mut *home, &mut *copy] {
                site.peer.process.kill();
                if is_bridge_restarted {
                    site.bridge.start()?;
                }
                site.submit_and_await(&create_register(site)?)?;
                ensure!(grpc::get_peer_list(&site.installation.bridge_grpc)?.0 == "0");
                ensure!(plain::ask(&site.bridge.http, "/health") == Some((200, "Healthy".to_owned())));
                // The health check of the Compose file.
                let status = site.bridge.try_cli(&["status"])?.ok()?;
                if is_bridge_restarted && sharing == Sharing::Private {
                    ensure!(
                        format!("{}{}", status.text(), status.err).contains("not known"),
                        "{}",
                        status.text()
                    );
                }
            }
            let answer = copy.installation.blueprints.try_submit(&valid(REGISTER))?;
            ensure!(answer.code == 503, "{sharing:?}, restarted: {is_bridge_restarted}: {answer:?}");
            home.submit_and_await(REGISTER)
                .with_context(|| format!("{sharing:?}, restarted: {is_bridge_restarted}"))?;
            copy.bridge.await_register(REGISTER, "the copy is not current", |register| {
                register["state"] != "current"
            })?;
        }
        ensure!(copy.height(REGISTER) == 3, "the copy's own validator has sealed");
        home.peer.start()?;
        copy.peer.start()?;
        copy.await_copy_of(home, REGISTER)?;
        copy.submit_and_await(REGISTER)?;
    }
    Ok(())
}

#[test]
fn a_restarted_bridge_lists_its_registers_or_warns_that_it_cannot() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, _copy] = &mut site::start_sharing(Sharing::Private, ["home", "copy"])?;
    let peer = home.peer.process.id().context("the peer runs")?.cast_signed();
    for path in ["/bridge/registers", "/api/registers/subscriptions"] {
        // The request arrives before the peer has answered the bridge.
        kill(peer, Signal::STOP);
        home.bridge.start()?;
        let listed = std::thread::scope(|scope| {
            scope.spawn(|| {
                std::thread::sleep(A_WHILE / 10);
                kill(peer, Signal::CONT);
            });
            home.bridge.get(path)
        });
        ensure!(items(&listed).len() == 1, "{path}: {listed}");
    }

    home.peer.process.kill();
    home.bridge.start()?;
    let status = home.bridge.try_cli(&["status", "-o", "json"])?.ok()?;
    ensure!(status.err.contains("the list may be incomplete"), "{}", status.err);
    Ok(())
}

#[test]
fn a_complete_copy_is_current_after_a_restart_without_a_new_docket() -> anyhow::Result<()> {
    skip_without_redis!();
    for sharing in [Sharing::Listed, Sharing::Public, Sharing::Private] {
        let [home, copy] = &mut site::start_sharing(sharing, ["home", "copy"])?;
        for restarted in ["its bridge", "its bridge and its peer", "both bridges"] {
            copy.bridge.process.kill();
            match restarted {
                "its bridge and its peer" => copy.peer.start()?,
                "both bridges" => home.bridge.start()?,
                _ => {}
            }
            copy.bridge.start()?;
            copy.await_copy_of(home, REGISTER)
                .with_context(|| format!("{sharing:?}, after a restart of {restarted}"))?;
            copy.bridge.await_answer("/api/registers/subscriptions", |listed| {
                listed[0]["syncState"] == "FullyReplicated" && listed[0]["lastSyncAt"].is_string()
            })?;
        }
    }
    Ok(())
}

/// Waits until the series of a metric whose labels contain these words has a value.
fn await_metric(site: &Site, name: &str, label: &str, value: u64) -> anyhow::Result<()> {
    let read = || plain::ask(&site.bridge.http, "/metrics").unwrap_or_default().1;
    let is_wanted = |line: &str| {
        line.starts_with(&format!("{name}{{")) && line.contains(label) && line.ends_with(&format!(" {value}"))
    };
    wait::until(&format!("{name} is {value}"), SOON, || read().lines().any(is_wanted).then_some(()))
        .with_context(read)
}

#[test]
fn a_copy_says_since_when_its_home_is_not_heard_and_the_home_shows_how_far_each_copy_is() -> anyhow::Result<()>
{
    skip_without_redis!();
    for (sharing, outage) in [
        (Sharing::Listed, "the copy's line"),
        (Sharing::Private, "the home's line"),
        (Sharing::Public, "the home's bridge"),
    ] {
        let [home, copy] = &mut site::start_sharing(sharing, ["home", "copy"])?;
        let await_copy = |home: &Site, state: &str, behind: u64| {
            home.bridge.await_register(REGISTER, &format!("the home shows its copy as {state}"), |register| {
                matches!(items(&register["copies"]), [shown] if shown["state"] == state && shown["behind"] == behind)
            })
        };
        ensure!(await_copy(home, "current", 0)?["copies"][0]["peer"] == copy.uri());
        await_metric(copy, "sorcha_bridge_register_unheard", REGISTER, 0)?;
        match outage {
            "the copy's line" => copy.peer.set_cut(true),
            "the home's line" => home.peer.set_cut(true),
            _ => home.bridge.process.kill(),
        }
        let lost_at = jiff::Timestamp::now().as_millisecond();
        home.seal(REGISTER, 2);

        let register = copy.bridge.await_state(REGISTER, "unheard").context(outage)?;
        let heard_at = register["homeHeardUnixMs"].as_i64().context("it says since when")?;
        // A busy peer may receive the last heartbeat after the outage has begun. The state follows 2.5
        // heartbeats later.
        let heard_at_max = jiff::Timestamp::now().as_millisecond() - 2_500;
        ensure!(
            (lost_at - 10_000..=heard_at_max).contains(&heard_at) && copy.height(REGISTER) == 3,
            "{outage} at {lost_at}: {register}"
        );
        ensure!(copy.bridge.get("/api/registers/subscriptions")[0]["syncState"] != "FullyReplicated");
        await_metric(copy, "sorcha_bridge_register_unheard", REGISTER, 1)?;
        if home.bridge.process.id().is_some() {
            await_copy(home, "behind", 2)?;
            await_metric(home, "sorcha_bridge_copy_behind_dockets", "copy\"", 2)?;
        }
        // The heartbeats that its peer has stored are no news.
        copy.bridge.start()?;
        ensure_throughout(A_WHILE / 2, || {
            ensure!(
                copy.bridge.register(REGISTER)["state"] != "current",
                "{outage}: current after a restart"
            );
            Ok(())
        })?;

        copy.peer.set_cut(false);
        home.peer.set_cut(false);
        if home.bridge.process.id().is_none() {
            home.bridge.start()?;
        }
        copy.await_copy_of(home, REGISTER)?;
        await_copy(home, "current", 0)?;
    }
    Ok(())
}

#[test]
fn a_copy_is_not_current_while_its_home_cannot_read_the_register() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &site::start_sharing(Sharing::Private, ["home", "copy"])?;
    home.installation.registers.server.stop();
    home.seal(REGISTER, 1);
    copy.bridge
        .await_register(REGISTER, "the copy is not current", |register| register["state"] != "current")?;
    home.installation.registers.server.start()?;
    copy.await_copy_of(home, REGISTER)
}

#[test]
fn a_bridge_that_reconnects_misses_no_offer_although_its_peers_clock_is_behind() -> anyhow::Result<()> {
    skip_without_redis!();
    let clock = Clock::new()?;
    let mut sites = site::prepare(["home", "copy"])?;
    clock.set(-3600)?;
    certify(&clock, &sites.each_ref().map(|site| &site.peer.solo))?;
    for site in &mut sites {
        site.peer.program.clock = Some(clock.clone());
    }
    sites[0].create(REGISTER, "Orders", 1);
    sites[0].bridge.set("REGISTERS", format!("{REGISTER}=home"));
    site::launch(&mut sites)?;
    let [home, copy] = &mut sites;
    copy.await_offer(REGISTER)?;

    // The restart of the peer ends the bridge's subscriptions, and the changed offer arrives before the
    // bridge can subscribe again.
    let process = copy.bridge.process.id().context("the bridge runs")?.cast_signed();
    kill(process, Signal::STOP);
    copy.peer.start()?;
    home.installation.registers.update(REGISTER, "name", "Renamed");
    wait::until("the copy's peer has the offer", SOON, || {
        store_files::find_in_log(&copy.peer.solo.state(), "Renamed").ok()
    })?;
    kill(process, Signal::CONT);
    copy.bridge.await_answer("/bridge/available", |offers| offers[0]["name"] == "Renamed").map(drop)
}
