//! One validator seals a register. Where a second one has sealed, both sides say so, and following `status`
//! repairs the register.

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::text;
use sorcha_e2e::{plain, wait};

use crate::bridge::advice::{Administrator, find_command, find_problem, looks_healthy};
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::installation::register::Backup;
use crate::bridge::installation::submission::{self, valid};
use crate::bridge::site::{self, Sharing, Site};
use crate::bridge::{REGISTER, SOON};

/// Waits until a site has a problem with these words, and checks that the command line and the metrics show
/// it too.
fn await_problem(site: &Site, code: &str, words: &str) -> anyhow::Result<()> {
    site.bridge.await_register(REGISTER, &format!("{} says '{words}'", site.name), |status| {
        find_problem(status, code).is_some_and(|problem| text(&problem["message"]).contains(words))
    })?;
    let printed = site.bridge.cli(&["status"])?;
    let metrics = plain::ask(&site.bridge.http, "/metrics").unwrap_or_default().1;
    ensure!(printed.starts_with("REGISTER") && printed.contains(code), "{printed}");
    ensure!(metrics.contains(&format!("code=\"{code}\"")), "{metrics}");
    Ok(())
}

/// Runs the commands that `status` advises, until all sites are healthy and have the same home and the same
/// dockets.
fn follow_advice(home: &Site, copies: &[&Site]) -> anyhow::Result<Administrator> {
    let mut administrator = Administrator::default();
    let sites = [copies, &[home]].concat();
    let mut follow = || -> anyhow::Result<Option<()>> {
        let mut is_repaired = true;
        for site in &sites {
            let status = site.bridge.register(REGISTER);
            is_repaired &= looks_healthy(&status)
                && status["home"] == home.uri()
                && site.ensure_equal(home, REGISTER).is_ok();
            if let Some(command) = find_command(&status) {
                administrator.run(site, REGISTER, command)?;
            }
        }
        Ok(is_repaired.then_some(()))
    };
    let repaired = wait::until("the register is repaired", 2 * SOON, || follow().transpose());
    repaired.with_context(|| administrator.journal.join("\n"))??;
    Ok(administrator)
}

fn stop(site: &mut Site) {
    site.bridge.process.kill();
    site.peer.process.kill();
}

/// Makes a copy the home, as the manual says. `members`: the options of `share`.
fn take_over(copy: &Site, members: &[&str]) -> anyhow::Result<()> {
    copy.bridge.cli(&["unsubscribe", REGISTER])?;
    copy.bridge.cli(&[&["share", REGISTER], members].concat())?;
    copy.bridge.await_register(REGISTER, "the new home is healthy", looks_healthy).map(drop)
}

#[test]
fn a_copy_that_has_sealed_by_itself_names_the_cause_and_its_advice_repairs_it() -> anyhow::Result<()> {
    skip_without_redis!();
    for (sharing, is_bridge_down) in [(Sharing::Private, false), (Sharing::Listed, true)] {
        let [home, copy] = &mut site::start_sharing(sharing, ["home", "copy"])?;
        if is_bridge_down {
            copy.bridge.process.kill();
            home.seal(REGISTER, 2);
        }
        let stray = valid(REGISTER);
        copy.installation.gateway.set_route_to_bridge(false);
        ensure!(copy.installation.gateway.submit(&stray)?.code == 200);
        copy.await_sealed(REGISTER, submission::id(&stray))?;
        if is_bridge_down {
            copy.bridge.start()?;
        }
        await_problem(copy, "CopySealedItself", "from docket 3 on")?;
        await_problem(home, "CopyForked", "own validator")?;
        let status = home.bridge.await_state(REGISTER, "current")?;
        ensure!(status["copies"][0]["state"] == "forked" && find_command(&status).is_none(), "{status}");

        let administrator = follow_advice(home, &[&*copy])?;
        ensure!(administrator.saved == [submission::id(&stray).to_owned()].into(), "{administrator:?}");
    }
    Ok(())
}

#[test]
fn two_homes_both_name_the_first_different_docket_and_their_advice_leaves_one() -> anyhow::Result<()> {
    skip_without_redis!();
    for (sharing, members) in [(Sharing::Private, &["--with", "third"][..]), (Sharing::Public, &["--public"])]
    {
        let [old, new, third] = &mut site::start_sharing(sharing, ["old", "new", "third"])?;
        // More than one exchange of hashes is needed.
        old.seal(REGISTER, 20);
        new.await_copy_of(old, REGISTER)?;
        stop(old);
        take_over(new, members)?;
        new.seal(REGISTER, 20);
        old.seal(REGISTER, 1);
        old.peer.start()?;
        old.bridge.start()?;
        for home in [&*old, &*new] {
            await_problem(home, "TwoHomes", "they differ from docket 23 on")?;
        }
        await_problem(third, "TwoHomes", "old and another")?;
        let given_up = old.submit(&valid(REGISTER))?;
        old.await_sealed(REGISTER, &given_up).context("a claim has stopped a home")?;

        let administrator = follow_advice(new, &[&*old, &*third])?;
        ensure!(administrator.saved.contains(&given_up) && new.height(REGISTER) == 43, "{administrator:?}");
        old.submit_and_await(REGISTER)?;

        // The first home takes over again, and its peer still holds the dockets that it has given up.
        stop(new);
        take_over(old, members)?;
        old.submit_and_await(REGISTER)?;
    }
    Ok(())
}

#[test]
fn a_submission_for_a_lost_home_is_listed_as_refused_until_the_new_home_seals_it() -> anyhow::Result<()> {
    skip_without_redis!();
    let [old, new, third] = &mut site::start_sharing(Sharing::Private, ["old", "new", "third"])?;
    stop(old);
    let bodies = [valid(REGISTER), valid(REGISTER)];
    new.submit(&bodies[0])?;
    third.submit(&bodies[1])?;
    take_over(new, &["--with", "third"])?;
    wait::until("the new home is offered", SOON, || {
        third.bridge.cli(&["subscribe", REGISTER, "--from", "new"]).ok()
    })?;
    for (site, body) in [new, third].into_iter().zip(&bodies) {
        let id = submission::id(body);
        ensure!(site.bridge.await_submission(REGISTER, id, "refused")?.contains("submit it again"));
        site.bridge.start()?;
        ensure!(site.bridge.await_submission(REGISTER, id, "refused")?.contains("submit it again"));
        site.await_sealed(REGISTER, &site.submit(body)?)?;
        site.bridge
            .await_register(REGISTER, "it has left the list", |status| status["submissions"][0].is_null())?;
    }
    Ok(())
}

#[test]
fn without_its_peer_a_bridge_serves_a_recovered_register_and_one_that_was_a_copy() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &mut site::start_sharing(Sharing::Private, ["home", "copy"])?;
    home.installation.registers.restore(&Backup::default());
    home.bridge.await_error(REGISTER, "recover")?;
    home.bridge.cli(&["recover", REGISTER])?;
    home.await_copy_of(copy, REGISTER)?;
    stop(home);
    take_over(copy, &["--with", "paris"])?;
    stop(copy);
    for site in [home, copy] {
        site.bridge.start()?;
        site.submit_and_await(REGISTER).context(site.name)?;
    }
    Ok(())
}

#[test]
fn a_bridge_that_cannot_write_its_state_warns_and_still_protects_its_copies() -> anyhow::Result<()> {
    skip_without_redis!();
    let mut sites = site::prepare(["home", "copy"])?;
    for site in &mut sites {
        std::fs::write(site.bridge.directory.join("a-file"), "")?;
        site.bridge.set("STATE_DIRECTORY", "a-file/state");
    }
    site::launch_sharing(Sharing::Private, &mut sites)?;
    for (site, code) in sites.iter_mut().zip([200, 503]) {
        ensure!(site.bridge.cli(&["status"])?.contains("state.directory"));
        stop(site);
        site.bridge.start()?;
        ensure!(site.installation.blueprints.try_submit(&valid(REGISTER))?.code == code, "{}", site.name);
    }
    Ok(())
}
