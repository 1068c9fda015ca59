//! The home makes the blueprints that are sealed in a register known to its validator, so that workflows
//! complete at a copy.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::client::{items, text};
use sorcha_e2e::wait;

use crate::bridge::installation::blueprint::{blueprint, publication};
use crate::bridge::installation::docket::unique;
use crate::bridge::installation::redis::{blueprint_key, skip_without_redis};
use crate::bridge::installation::submission;
use crate::bridge::site::{self, Sharing, Site};
use crate::bridge::{A_WHILE, REGISTER, SOON};

/// What a site's validator knows under a blueprint's id.
fn known(site: &Site, blueprint: &Value) -> Option<String> {
    site.installation.redis.client().blueprint(text(&blueprint["id"]))
}

fn await_known(site: &Site, blueprint: &Value) -> anyhow::Result<()> {
    let found = wait::until("the validator knows the blueprint", SOON, || known(site, blueprint))?;
    ensure!(serde_json::from_str::<Value>(&found)? == *blueprint, "{found}");
    Ok(())
}

#[test]
fn a_workflow_completes_at_a_copy_also_after_redis_was_emptied() -> anyhow::Result<()> {
    skip_without_redis!();
    for sharing in [Sharing::Listed, Sharing::Private] {
        let mut sites = site::prepare(["home", "copy"])?;
        // Longer than an action waits, so that none passes by being sent again.
        sites[0].set_sealed_within(Duration::from_secs(60));
        if sharing == Sharing::Private {
            let url = format!("redis://{}", sites[0].installation.redis.client().address);
            sites[0].bridge.set("SERVICES_REDIS", url);
        }
        site::launch_sharing(sharing, &mut sites)?;
        let [home, copy] = &mut sites;
        let service = &copy.installation.blueprints;
        let ping_pong = blueprint("Grüße <&> 注文");
        let mut instance = service.start_instance(REGISTER, &ping_pong)?;
        if sharing == Sharing::Listed {
            service.await_docket(&instance)?;
            ensure!(
                known(home, &ping_pong).is_some(),
                "the docket was published before the validator knew its blueprint"
            );
        }
        service.execute(&mut instance, "ping")?;
        service.execute(&mut instance, "pong")?;

        home.installation.redis.client().run(&["FLUSHALL"])?;
        service.execute(&mut instance, "at once").context("after FLUSHALL")?;
        home.installation.redis.restart()?;
        await_known(home, &ping_pong).context("without a submission")?;

        // Redis is down when the action arrives.
        home.installation.redis.stop();
        let follower = json!({ "blueprintId": ping_pong["id"], "previousTransactionId": instance.previous });
        instance.previous = copy.submit(&submission::changed(REGISTER, &follower))?;
        std::thread::sleep(A_WHILE / 2);
        home.installation.redis.restart()?;
        service.await_docket(&instance).context("after an outage of Redis")?;

        // A second instance of the blueprint submits it again.
        let mut second = service.start_instance(REGISTER, &ping_pong)?;
        let sealed = second.previous.clone();
        service.execute(&mut second, "ping")?;
        ensure!(home.installation.registers.times_sealed(REGISTER, &sealed) == 1);
    }
    Ok(())
}

#[test]
fn without_redis_status_says_what_fails_and_with_it_earlier_blueprints_become_known() -> anyhow::Result<()> {
    skip_without_redis!();
    let mut sites = site::prepare(["home", "copy"])?;
    let address = sites[0].bridge.settings.remove("SERVICES_REDIS").context("it is set")?;
    site::launch_sharing(Sharing::Private, &mut sites)?;
    let [home, copy] = &mut sites;
    let blueprints = [blueprint("First"), blueprint("Second")];
    let mut instances = Vec::new();
    for blueprint in &blueprints {
        instances.push(copy.installation.blueprints.start_instance(REGISTER, blueprint)?);
        copy.installation.blueprints.await_docket(&instances[instances.len() - 1])?;
        home.seal(REGISTER, 20);
    }
    let warns = |register: &Value| {
        items(&register["warnings"]).iter().any(|warning| text(warning).contains("services.redis"))
    };
    home.bridge.await_register(REGISTER, "it warns", warns)?;
    ensure!(home.bridge.cli(&["status"])?.contains("services.redis"));
    copy.await_copy_of(home, REGISTER)?;

    home.bridge.set("SERVICES_REDIS", address);
    home.bridge.start()?;
    instances.iter_mut().try_for_each(|instance| copy.installation.blueprints.execute(instance, "ping"))?;
    ensure!(!warns(&home.bridge.register(REGISTER)));

    // Redis is emptied while the bridge is down.
    home.bridge.process.kill();
    home.installation.redis.restart()?;
    home.bridge.start()?;
    blueprints.iter().try_for_each(|blueprint| await_known(home, blueprint))
}

#[test]
fn a_known_blueprint_is_never_replaced_and_only_a_sealed_blueprint_becomes_known() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &mut site::start_sharing(Sharing::Private, ["home", "copy"])?;
    let own = blueprint("The home's own");
    home.installation.blueprints.publish(&own)?;
    let [other_id, other_payload, last] =
        ["Under another transaction id", "With another payload", "Last"].map(blueprint);
    let submissions = [
        publication(REGISTER, &submission::change(own.clone(), &json!({ "title": "The copy's" }))),
        submission::change(publication(REGISTER, &other_id), &json!({ "transactionId": unique() })),
        {
            let different = submission::with_payload(REGISTER, &blueprint("Different"));
            let changes = json!({ "payload": different["payload"], "payloadHash": different["payloadHash"] });
            submission::change(publication(REGISTER, &other_payload), &changes)
        },
        publication(REGISTER, &last),
    ];
    for is_bridge_restarted in [false, true] {
        if is_bridge_restarted {
            home.installation.redis.client().run(&["DEL", &blueprint_key(text(&last["id"]))])?;
            home.bridge.start()?;
        } else {
            submissions
                .iter()
                .try_for_each(|submission| copy.await_sealed(REGISTER, &copy.submit(submission)?))?;
        }
        await_known(home, &last)?;
        ensure!(known(home, &own) == Some(own.to_string()), "the home's blueprint was replaced");
        ensure!(known(home, &other_id).is_none() && known(home, &other_payload).is_none());
    }
    Ok(())
}
