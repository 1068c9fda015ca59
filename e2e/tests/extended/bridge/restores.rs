//! After a restore of the home or of a copy, no sealed docket is lost, a fork shows at both ends, and no
//! advice destroys data.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::client::{await_answer, await_empty_outbox, items, text};
use sorcha_e2e::clock::Clock;
use sorcha_e2e::peers::certify;
use sorcha_e2e::{plain, programs, wait};

use crate::bridge::installation::docket::unique;
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::installation::register::Backup;
use crate::bridge::installation::submission;
use crate::bridge::site::{self, Sharing, Site, ensure_throughout};
use crate::bridge::{A_WHILE, REGISTER, SOON};

/// Makes a backup of the home, and seals two more dockets, which the copy gets.
fn back_up_and_seal(home: &Site, copy: &Site) -> anyhow::Result<Backup> {
    let backup = home.installation.registers.backup();
    home.seal(REGISTER, 2);
    copy.await_copy_of(home, REGISTER)?;
    Ok(backup)
}

/// Waits until the home has the copy's dockets again, and checks that it goes on from them.
fn await_recovered(home: &Site, copy: &Site) -> anyhow::Result<()> {
    home.await_copy_of(copy, REGISTER)?;
    home.bridge
        .await_register(REGISTER, "submissions pass", |register| register["holdsSubmissions"] == false)?;
    copy.submit_and_await(REGISTER)?;
    copy.await_copy_of(home, REGISTER)?;
    ensure!(copy.installation.registers.with_store(|store| store.deletions) == 0, "the copy was deleted");
    Ok(())
}

#[test]
fn a_home_stops_reporting_a_missing_docket_when_it_is_back() -> anyhow::Result<()> {
    skip_without_redis!();
    let mut sites = site::prepare(["home", "copy"])?;
    sites[0].create(REGISTER, "Orders", 6);
    let backup = sites[0].installation.registers.backup();
    sites[0].installation.registers.with(REGISTER, |register| register.dockets.remove(&2));
    for site in &mut sites {
        site.bridge.set("REGISTERS", format!("{REGISTER}=home"));
        site.bridge.set("HEARTBEAT", "500ms");
    }
    site::launch(&mut sites)?;
    let [home, copy] = &mut sites;
    home.bridge.await_error(REGISTER, "docket 2 is missing")?;
    // No further request comes, whose answer would clear the error.
    copy.bridge.process.kill();
    std::thread::sleep(A_WHILE);
    home.bridge.await_error(REGISTER, "docket 2 is missing")?;
    home.installation.registers.restore(&backup);
    home.bridge.await_state(REGISTER, "current").map(drop)
}

#[test]
fn a_restored_home_gets_its_dockets_back_and_a_restored_copy_fills_up() -> anyhow::Result<()> {
    skip_without_redis!();
    for sharing in [Sharing::Listed, Sharing::Private] {
        let [home, copy] = &mut site::start_sharing(sharing, ["home", "copy"])?;
        let without_register = Backup::default();
        let oldest = home.installation.registers.backup();
        let old_copy = copy.installation.registers.backup();

        let backup = back_up_and_seal(home, copy)?;
        home.bridge.process.kill();
        home.installation.registers.restore(&backup);
        home.bridge.start()?;
        await_recovered(home, copy).context("the bridge was stopped for the restore")?;

        home.installation.registers.restore(&oldest);
        await_recovered(home, copy).context("the bridge ran during the restore")?;

        home.bridge.process.kill();
        home.peer.lose_disk()?;
        home.installation.registers.restore(&oldest);
        home.bridge.start()?;
        home.peer.start()?;
        await_recovered(home, copy).context("the peer has lost its disk too")?;

        home.installation.registers.update(REGISTER, "name", "Renamed");
        copy.bridge
            .await_register(REGISTER, "the name is published", |register| register["name"] == "Renamed")?;
        home.installation.registers.restore(&without_register);
        home.bridge.await_error(REGISTER, "recover")?;
        home.bridge.cli(&["recover", REGISTER])?;
        await_recovered(home, copy).context("the backup is older than the register")?;
        ensure!(home.installation.registers.record(REGISTER)["name"] == "Renamed");

        for backup in [&old_copy, &without_register] {
            copy.installation.registers.restore(backup);
            copy.await_copy_of(home, REGISTER).context("the copy was restored")?;
        }
    }
    Ok(())
}

#[test]
fn a_home_whose_peer_starts_empty_gives_no_old_submission_to_its_validator() -> anyhow::Result<()> {
    skip_without_redis!();
    for (sharing, has_bootstrap) in
        [(Sharing::Listed, true), (Sharing::Listed, false), (Sharing::Private, true)]
    {
        let [home, copy] = &mut site::start_sharing(sharing, ["home", "copy"])?;
        let backup = home.installation.registers.backup();
        let id = copy.submit(&submission::valid(REGISTER))?;
        copy.await_sealed(REGISTER, &id)?;
        home.bridge.process.kill();
        home.peer.lose_disk()?;
        home.installation.registers.restore(&backup);
        if !has_bootstrap {
            // As the first machine of a network.
            home.peer.settings = home
                .peer
                .settings
                .lines()
                .filter(|line| !line.starts_with("bootstrap:"))
                .collect::<Vec<_>>()
                .join("\n");
        }
        // The bridge starts before the peer has a link, and so before it gets its transactions back.
        home.peer.set_cut(true);
        home.peer.start()?;
        home.bridge.start()?;
        std::thread::sleep(A_WHILE / 2);
        home.peer.set_cut(false);
        await_recovered(home, copy)
            .with_context(|| format!("{sharing:?}, bootstrap addresses: {has_bootstrap}"))?;
        ensure!(home.installation.validator.times_submitted(&id) == 1, "{sharing:?}: it was submitted again");
    }
    Ok(())
}

#[test]
fn a_restored_home_holds_the_submissions_of_that_register_until_its_dockets_are_back() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &mut site::start_sharing(Sharing::Private, ["home", "copy"])?;
    let unshared = unique();
    home.create(&unshared, "Not shared", 1);
    let backup = back_up_and_seal(home, copy)?;
    home.bridge.process.kill();
    home.installation.registers.restore(&backup);
    home.installation.registers.with_store(|store| store.dropped_writes = u32::MAX);
    let from_copy = copy.submit(&submission::valid(REGISTER))?;
    home.bridge.start()?;

    // From the bridge's first answer on.
    ensure_throughout(A_WHILE, || {
        let answer = home.installation.blueprints.try_submit(&submission::valid(REGISTER))?;
        ensure!(answer.code == 503, "{answer:?}");
        ensure!(home.installation.validator.times_submitted(&from_copy) == 0 && home.height(REGISTER) == 3);
        Ok(())
    })?;
    home.submit_and_await(&unshared)?;
    home.bridge.await_register(REGISTER, "the home says that it holds", |register| {
        register["holdsSubmissions"] == true && register["state"] != "current"
    })?;

    home.installation.registers.with_store(|store| store.dropped_writes = 0);
    copy.await_sealed(REGISTER, &from_copy)?;
    await_recovered(home, copy)?;
    ensure!(home.installation.registers.times_sealed(REGISTER, &from_copy) == 1);
    Ok(())
}

#[test]
fn a_home_does_not_wait_for_a_copy_to_send_dockets_that_its_own_peer_has_supplied() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &mut site::start_sharing(Sharing::Private, ["home", "copy"])?;
    let backup = back_up_and_seal(home, copy)?;
    home.bridge.await_register(REGISTER, "the copy has reported", |it| it["copies"][0]["dockets"] == 5)?;
    home.bridge.process.kill();
    home.installation.registers.restore(&backup);
    home.installation.registers.with_store(|store| store.dropped_writes = u32::MAX);
    home.bridge.start()?;
    home.bridge.await_error(REGISTER, "did not store it")?;

    home.bridge.cli(&["recover", REGISTER, "--from", "copy"])?;
    home.installation.registers.with_store(|store| store.dropped_writes = 0);
    await_recovered(home, copy)?;
    ensure_no_recall_timed_out(home)
}

fn ensure_no_recall_timed_out(home: &Site) -> anyhow::Result<()> {
    let log = home.bridge.process.log();
    ensure!(!log.contains("has not sent docket"), "{log}");
    Ok(())
}

#[test]
fn dockets_that_retention_has_removed_are_recovered_from_a_named_copy() -> anyhow::Result<()> {
    skip_without_redis!();
    let clock = Clock::new()?;
    let mut sites = site::prepare(["home", "copy"])?;
    // The first dockets are published an hour ago, by the peers' clock, and take more than the peers keep.
    clock.set(-3600)?;
    certify(&clock, &sites.each_ref().map(|site| &site.peer.solo))?;
    for site in &mut sites {
        site.peer.program.clock = Some(clock.clone());
        site.peer.settings += "retention: {bytes: 1Mi}\n";
        site.bridge.set("REGISTERS", format!("{REGISTER}=home"));
    }
    sites[0].create(REGISTER, "Orders", 3);
    let backup = sites[0].installation.registers.backup();
    sites[0].installation.validator.seal(REGISTER, 20, 100);
    site::launch(&mut sites)?;
    let [home, copy] = &mut sites;
    copy.await_height(REGISTER, 23)?;
    home.bridge.process.kill();
    copy.bridge.process.kill();
    await_empty_outbox(&home.peer.solo)?;
    clock.set(0)?;
    for site in [&*home, &*copy] {
        wait::until("retention removes dockets", SOON, || {
            site.peer.status().filter(|status| status["expired"].as_u64() > Some(8))
        })?;
    }
    home.installation.registers.restore(&backup);
    copy.bridge.start()?;
    home.bridge.start()?;

    let register = home.bridge.await_error(REGISTER, "--from")?;
    ensure!(register["holdsSubmissions"] == true && register["state"] == "failed", "{register}");
    ensure!(home.installation.blueprints.try_submit(&submission::valid(REGISTER))?.code == 503);
    copy.bridge.await_register(REGISTER, "the copy says that it differs", |register| {
        register["state"] != "current"
    })?;
    ensure_throughout(A_WHILE, || {
        ensure!(home.height(REGISTER) < 23, "dockets were taken from a copy that the user has not named");
        Ok(())
    })?;
    home.bridge.cli(&["recover", REGISTER, "--from", "copy"])?;
    await_recovered(home, copy)?;

    // While the home waits for a copy that is down, it notices that a newer backup was restored.
    let newer = home.installation.registers.backup();
    copy.bridge.process.kill();
    home.installation.registers.restore(&backup);
    home.bridge.await_error(REGISTER, "--from COPY")?;
    home.bridge.cli(&["recover", REGISTER, "--from", "copy"])?;
    std::thread::sleep(A_WHILE / 2);
    home.installation.registers.restore(&newer);
    home.bridge.await_state(REGISTER, "current")?;
    ensure_no_recall_timed_out(home)
}

#[test]
fn expired_dockets_of_a_private_register_are_recovered_from_a_named_reader() -> anyhow::Result<()> {
    skip_without_redis!();
    let clock = Clock::new()?;
    let mut sites = site::prepare(["home", "copy"])?;
    clock.set(-3600)?;
    certify(&clock, &sites.each_ref().map(|site| &site.peer.solo))?;
    for site in &mut sites {
        site.peer.program.clock = Some(clock.clone());
    }
    sites[0].create(REGISTER, "Orders", 3);
    let backup = sites[0].installation.registers.backup();
    sites[0].seal(REGISTER, 2);
    site::launch(&mut sites)?;
    let [home, copy] = &mut sites;
    home.bridge.cli(&["share", REGISTER, "--readers", "copy"])?;
    copy.subscribe(REGISTER)?;
    copy.await_height(REGISTER, 5)?;
    home.bridge.process.kill();
    let listed = home.peer.solo.cli(&["register", "list", "-o", "json"])?.ok()?.json()?;
    let mut names = items(&listed["registers"]).iter().map(|register| text(&register["name"]));
    let dockets = names.find(|name| name.ends_with(".dockets")).with_context(|| listed.to_string())?;
    await_empty_outbox(&home.peer.solo)?;
    // A running peer would notice the jump of its clock, and count nothing as expired.
    home.peer.process.kill();
    clock.set(0)?;
    home.peer.start()?;
    // The hour counts once the other peer has confirmed it.
    await_answer(&home.peer.solo, "/v1/status", |status| status["clockPeers"] == 1)?;
    // What has expired is removed at once when the retention is lifted, and otherwise only after the clock
    // was stable for a while.
    for age in ["600s", "none"] {
        home.peer.solo.cli(&["register", "set", dockets, "--retention-age", age, "--yes"])?.ok()?;
    }
    wait::until("retention removes the dockets", SOON, || {
        let (_, known) = plain::ask(&home.peer.solo.api(), &format!("/v1/registers/{dockets}"))?;
        (serde_json::from_str::<Value>(&known).ok()?["transactions"] == 0).then_some(())
    })?;
    home.installation.registers.restore(&backup);
    home.bridge.start()?;
    home.bridge.await_error(REGISTER, "--from")?;
    home.bridge.cli(&["recover", REGISTER, "--from", "copy"])?;
    home.await_copy_of(copy, REGISTER)?;
    home.seal(REGISTER, 1);
    copy.await_copy_of(home, REGISTER)
}

/// Restores the home, whose validator seals before the bridge can look. `sealed`: registers, each with its
/// number of new dockets.
fn fork(home: &Site, backup: &Backup, sealed: &[(&str, usize)]) -> anyhow::Result<()> {
    let registers = &home.installation.registers;
    registers.server.stop();
    registers.restore(backup);
    for (id, dockets) in sealed {
        home.seal(id, *dockets);
    }
    registers.server.start()
}

fn await_fork(site: &Site, id: &str, number: usize) -> anyhow::Result<()> {
    let register =
        site.bridge.await_register(id, &format!("{} shows a fork at {number}", site.name), |register| {
            register["forkedAt"] == number && register["state"] == "failed"
        })?;
    let advice = text(&register["error"]);
    let saves_at =
        advice.find("save").with_context(|| format!("{} does not advise saving: {advice}", site.name))?;
    ensure!(!["delete", "recopy"].iter().any(|word| advice[..saves_at].contains(word)), "{advice}");
    Ok(())
}

#[test]
fn a_fork_at_any_height_shows_at_both_ends_and_changes_neither() -> anyhow::Result<()> {
    skip_without_redis!();
    // The dockets in the backup, and those that the home seals after the restore. The copy has five.
    let cases =
        [(3, 1), (3, 2), (3, 4), (4, 1), (1, 2), (0, 5)].map(|(kept, sealed)| (unique(), kept, sealed));
    for is_bridge_restarted in [false, true] {
        let [home, copy] = &mut site::start(["home", "copy"])?;
        for (id, kept, _) in &cases {
            home.create(id, "Orders", *kept);
        }
        let backup = home.installation.registers.backup();
        for (index, (id, kept, _)) in cases.iter().enumerate() {
            home.seal(id, 5 - kept);
            let how: &[&str] = if index % 2 == usize::from(is_bridge_restarted) {
                &["--public"]
            } else {
                &["--with", "copy"]
            };
            home.bridge.cli(&[&["share", id], how].concat())?;
        }
        cases.iter().try_for_each(|(id, ..)| copy.subscribe(id))?;
        cases.iter().try_for_each(|(id, ..)| copy.await_copy_of(home, id))?;
        if is_bridge_restarted {
            home.bridge.process.kill();
        }
        let content = |site: &Site| cases.each_ref().map(|(id, ..)| site.installation.registers.content(id));
        let at_copy = content(copy);
        fork(home, &backup, &cases.each_ref().map(|(id, _, sealed)| (id.as_str(), *sealed)))?;
        let at_home = content(home);
        if is_bridge_restarted {
            home.bridge.start()?;
        }
        for (id, kept, sealed) in &cases {
            [&*home, &*copy]
                .into_iter()
                .try_for_each(|site| await_fork(site, id, *kept))
                .with_context(|| format!("{kept} kept, {sealed} sealed, restarted: {is_bridge_restarted}"))?;
        }
        copy.bridge.start()?;
        cases
            .iter()
            .try_for_each(|(id, kept, _)| await_fork(copy, id, *kept))
            .context("after a restart of the copy")?;
        ensure!(content(home) == at_home && content(copy) == at_copy, "a side of the fork has changed");
    }
    Ok(())
}

/// Fails unless `save` prints exactly this site's dockets from a number on, with their transactions.
fn ensure_saved(site: &Site, first: u64) -> anyhow::Result<()> {
    let saved = site.bridge.cli(&["save", REGISTER])?;
    ensure!(saved.lines().count() as u64 == site.height(REGISTER) - first, "{saved}");
    let register =
        site.installation.registers.with(REGISTER, |register| register.clone()).context("it exists")?;
    for (number, line) in (first..).zip(saved.lines()) {
        serde_json::from_str::<Value>(line)?;
        let payloads = register
            .transactions_of(number)
            .into_iter()
            .map(|transaction| &transaction["payloads"][0]["data"]);
        ensure!(
            payloads.chain([&register.dockets[&number]["hash"]]).all(|part| line.contains(text(part))),
            "{line}"
        );
    }
    Ok(())
}

#[test]
fn to_keep_the_homes_side_of_a_fork_a_copy_is_saved_before_it_is_made_again() -> anyhow::Result<()> {
    skip_without_redis!();
    for (sharing, sealed) in [(Sharing::Listed, 1), (Sharing::Private, 3)] {
        let [home, copy] = &mut site::start_sharing(sharing, ["home", "copy"])?;
        let backup = home.installation.registers.backup();
        let given_up = submission::valid(REGISTER);
        copy.await_sealed(REGISTER, &copy.submit(&given_up)?)?;
        back_up_and_seal(home, copy)?;
        fork(home, &backup, &[(REGISTER, sealed)])?;
        [&*home, &*copy].into_iter().try_for_each(|site| await_fork(site, REGISTER, 3))?;
        let before = copy.installation.registers.content(REGISTER);
        // A save that fails at a full disk does not count.
        let mut save = copy.bridge.command_with_secret(&["save", REGISTER]);
        let failed = programs::run(save.stdout(std::fs::File::options().write(true).open("/dev/full")?))?;
        ensure!(failed.code == Some(1), "{failed:?}");
        let refused = copy.bridge.try_cli(&["recopy", REGISTER])?;
        ensure!(refused.code == Some(4) && refused.err.contains("save"), "{refused:?}");
        let answer = copy.bridge.send(
            "DELETE",
            &format!("/api/registers/{REGISTER}/cache"),
            Some(&copy.tokens().service()),
            &Value::Null,
        )?;
        ensure!(answer.code == 409, "{answer:?}");
        ensure!(copy.installation.registers.content(REGISTER) == before, "the copy has changed");

        ensure_saved(home, 3)?;
        ensure_saved(copy, 3)?;
        home.bridge.cli(&["recover", REGISTER, "--keep"])?;
        // It refuses until the copy has heard that the home needs it no more.
        wait::until("recopy is accepted", SOON, || copy.bridge.cli(&["recopy", REGISTER]).ok())
            .with_context(|| format!("{:?}", copy.bridge.try_cli(&["recopy", REGISTER])))?;
        copy.await_copy_of(home, REGISTER)?;
        // The peers still hold the other side's dockets.
        home.bridge.start()?;
        copy.bridge.start()?;
        copy.await_sealed(REGISTER, &copy.submit(&given_up)?)
            .context("a saved transaction is submitted again")?;
        copy.await_copy_of(home, REGISTER)?;
        ensure!(home.height(REGISTER) == 4 + sealed as u64);
        home.bridge.await_register(REGISTER, "the fork is over", |register| {
            register["state"] == "current"
                && register["forkedAt"].is_null()
                && register["copies"][0]["state"] == "current"
        })?;
    }
    Ok(())
}

#[test]
fn to_keep_the_copies_side_of_a_fork_the_home_is_restored_again() -> anyhow::Result<()> {
    skip_without_redis!();
    for (sharing, sealed) in [(Sharing::Public, 3), (Sharing::Private, 1)] {
        let [home, copy] = &mut site::start_sharing(sharing, ["home", "copy"])?;
        let backup = back_up_and_seal(home, copy)?;
        fork(home, &backup, &[(REGISTER, sealed)])?;
        [&*home, &*copy].into_iter().try_for_each(|site| await_fork(site, REGISTER, 3))?;
        home.installation.registers.restore(&backup);
        await_recovered(home, copy)?;

        fork(home, &backup, &[(REGISTER, sealed)])?;
        await_fork(home, REGISTER, 3)?;
        home.installation.registers.restore(&Backup::default());
        home.bridge.await_error(REGISTER, "does not have the register")?;
        home.bridge.cli(&["recover", REGISTER])?;
        await_recovered(home, copy).context("the second backup is older than the register")?;
    }
    Ok(())
}
