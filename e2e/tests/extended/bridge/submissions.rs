//! A transaction that is submitted at a copy is sealed once at the home, or shown as refused with the reason,
//! and holds up no other.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use sorcha_e2e::client::items;
use sorcha_e2e::wait;

use crate::bridge::installation::Installation;
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::installation::submission::{self, changed, valid};
use crate::bridge::installation::validator::{NOT_BASE64, NULL_REFERENCE, SEAL_INTERVAL};
use crate::bridge::site::{self, Sharing, Site, ensure_throughout};
use crate::bridge::{A_WHILE, REGISTER, SOON};

/// A home and a copy. `sealed_within`: the time after which the home sends an accepted transaction again.
fn start(sharing: Sharing, sealed_within: Duration) -> anyhow::Result<[Site; 2]> {
    let mut sites = site::prepare(["home", "copy"])?;
    sites[0].set_sealed_within(sealed_within);
    site::launch_sharing(sharing, &mut sites)?;
    Ok(sites)
}

/// Waits until the copy has these transactions and lists them no more; each must be in one docket.
pub(crate) fn await_sealed_once(home: &Site, copy: &Site, ids: &[String]) -> anyhow::Result<()> {
    ids.iter().try_for_each(|id| copy.await_sealed(REGISTER, id))?;
    copy.bridge.await_register(REGISTER, "sealed submissions are not listed", |register| {
        items(&register["submissions"])
            .iter()
            .all(|listed| ids.iter().all(|id| listed["transactionId"] != *id))
    })?;
    // A repetition would be sealed before this one.
    copy.submit_and_await(REGISTER)?;
    for id in ids {
        let times = home.installation.registers.times_sealed(REGISTER, id);
        ensure!(times == 1, "{id} is sealed {times} times");
    }
    copy.await_copy_of(home, REGISTER)
}

fn await_pooled(home: &Site, id: &str) -> anyhow::Result<()> {
    wait::until("the validator has it", SOON, || home.installation.validator.is_pooled(id).then_some(()))
}

#[test]
fn a_submission_at_a_copy_is_sealed_once_at_the_home_or_refused_with_the_reason() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &mut start(Sharing::Listed, Duration::from_secs(60))?;
    home.installation.validator.seal_every(None);
    let good = valid(REGISTER);
    let corrected = valid(REGISTER);
    // .NET's clients repeat requests.
    let mut ids = vec![copy.submit(&good)?, copy.submit(&good)?];
    let wrong =
        copy.submit(&submission::change(corrected.clone(), &json!({ "payloadHash": "0".repeat(64) })))?;
    // An id may be any text.
    ids.push(copy.submit(&changed(REGISTER, &json!({ "transactionId": "../a b?" })))?);
    ids.iter().try_for_each(|id| copy.bridge.await_submission(REGISTER, id, "accepted").map(drop))?;
    let reason = copy.bridge.await_submission(REGISTER, &wrong, "refused")?;
    ensure!(reason.starts_with("Payload hash mismatch"), "{reason}");
    home.installation.validator.seal_pool();
    home.installation.validator.seal_every(Some(SEAL_INTERVAL));
    await_sealed_once(home, copy, &ids)?;

    // The refused one is corrected and submitted again under its id; the sealed one is repeated late.
    ids.extend([copy.submit(&corrected)?, copy.submit(&good)?]);
    await_sealed_once(home, copy, &ids)?;

    // These wait for half as long as a validator allows, through a cut and kills.
    home.peer.set_cut(true);
    let before = jiff::Timestamp::now() - jiff::SignedDuration::from_mins(30);
    for _ in 0..5 {
        ids.push(copy.submit(&changed(REGISTER, &json!({ "createdAt": before.to_string() })))?);
    }
    copy.bridge.start()?;
    home.bridge.start()?;
    copy.bridge.await_submission(REGISTER, &ids[ids.len() - 1], "sent")?;
    home.peer.set_cut(false);
    await_sealed_once(home, copy, &ids)
}

#[test]
fn a_submission_at_which_the_validator_fails_is_refused_with_its_detail_and_others_pass() -> anyhow::Result<()>
{
    skip_without_redis!();
    let [home, copy, other] = &mut site::start_sharing(Sharing::Listed, ["home", "copy", "other"])?;
    let signed = |key: &str, signature: &str| {
        changed(
            REGISTER,
            &json!({ "signatures": [{ "publicKey": key, "signatureValue": signature, "algorithm": "ED25519" }] }),
        )
    };
    let inexplicable = valid(REGISTER);
    let mut unsigned = valid(REGISTER);
    home.installation.validator.fail_at(submission::id(&inexplicable));
    unsigned.as_object_mut().context("an object")?.remove("signatures");
    let cases = [
        (signed("AAAA", "ab+/AA=="), NOT_BASE64),
        (signed("ab+/", "AAAA"), NOT_BASE64),
        (changed(REGISTER, &json!({ "signatures": null })), "Value cannot be null"),
        (inexplicable, NULL_REFERENCE),
        (unsigned, "Failed to read parameter"),
        (changed(REGISTER, &json!({ "signatures": [] })), "At least one signature"),
    ];
    cases.iter().try_for_each(|(bad, _)| copy.submit(bad).map(drop))?;
    let good = [copy.submit(&valid(REGISTER))?, other.submit(&valid(REGISTER))?];
    await_sealed_once(home, copy, &good)?;
    for (bad, detail) in &cases {
        let reason = copy.bridge.await_submission(REGISTER, submission::id(bad), "refused")?;
        ensure!(reason.contains(detail), "{reason} instead of {detail}");
    }

    home.bridge.start()?;
    copy.bridge.start()?;
    other.submit_and_await(REGISTER)?;
    for (bad, detail) in &cases {
        ensure!(copy.bridge.await_submission(REGISTER, submission::id(bad), "refused")?.contains(detail));
    }
    Ok(())
}

#[test]
fn nothing_is_refused_while_the_validator_fails_for_all() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &start(Sharing::Private, Duration::from_millis(600))?;
    let server = &home.installation.validator.server;
    copy.submit_and_await(REGISTER)?;
    let mut ids = Vec::new();
    // None: its port is closed.
    for status in [Some(500), Some(503), Some(429), Some(401), None] {
        server.fail_with(status);
        if status.is_none() {
            server.stop();
        }
        ids.extend([copy.submit(&valid(REGISTER))?, copy.submit(&valid(REGISTER))?]);
        // The first outage lasts longer than three sends of an accepted transaction would.
        ensure_throughout(if status == Some(500) { 2 * A_WHILE } else { A_WHILE / 2 }, || {
            let register = copy.bridge.register(REGISTER);
            ensure!(
                items(&register["submissions"]).iter().all(|it| it["state"] != "refused"),
                "{status:?}: {register}"
            );
            Ok(())
        })?;
    }
    server.start()?;
    await_sealed_once(home, copy, &ids)
}

#[test]
fn a_forgotten_transaction_is_sent_again_a_bounded_number_of_times() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &start(Sharing::Listed, Duration::from_secs(1))?;
    let validator = &home.installation.validator;
    for times in [1, 2] {
        validator.forget_next(times);
        let id = copy.submit(&valid(REGISTER))?;
        await_sealed_once(home, copy, &[id]).with_context(|| format!("forgotten {times} times"))?;
    }

    validator.seal_every(None);
    let id = copy.submit(&valid(REGISTER))?;
    await_pooled(home, &id)?;
    validator.restart()?;
    validator.seal_every(Some(SEAL_INTERVAL));
    await_sealed_once(home, copy, &[id])?;

    // The validator accepts these, and drops them without a word.
    let old = (jiff::Timestamp::now() - jiff::SignedDuration::from_hours(2)).to_string();
    let dropped = [
        json!({ "blueprintId": "unknown" }),
        json!({ "createdAt": old }),
        json!({ "previousTransactionId": "f".repeat(64) }),
    ];
    let ids = dropped
        .iter()
        .map(|changes| copy.submit(&changed(REGISTER, changes)))
        .collect::<anyhow::Result<Vec<_>>>()?;
    for id in ids {
        let reason = copy.bridge.await_submission(REGISTER, &id, "refused")?;
        let times = validator.times_submitted(&id);
        ensure!(!reason.is_empty() && times <= 3, "sent {times} times, and refused with '{reason}'");
    }
    Ok(())
}

#[test]
fn only_transactions_that_depend_on_an_unsealed_one_wait_for_it() -> anyhow::Result<()> {
    skip_without_redis!();
    // Longer than the test waits for the independent one.
    let [home, copy] = &mut start(Sharing::Private, Duration::from_secs(120))?;
    home.installation.validator.forget_next(1);
    let mut ids = vec![copy.submit(&valid(REGISTER))?];
    copy.bridge.await_submission(REGISTER, &ids[0], "accepted")?;
    for previous in 0..2 {
        ids.push(copy.submit(&changed(REGISTER, &json!({ "previousTransactionId": ids[previous] })))?);
    }
    copy.submit_and_await(REGISTER)?;
    ensure!(
        home.installation.validator.times_submitted(&ids[1]) == 0,
        "it was sent before its predecessor was sealed"
    );

    home.set_sealed_within(Duration::from_secs(2));
    home.bridge.start()?;
    await_sealed_once(home, copy, &ids)
}

#[test]
fn a_slow_answer_of_the_register_service_does_not_make_the_home_send_again() -> anyhow::Result<()> {
    const SEALED_WITHIN: Duration = Duration::from_secs(15);
    skip_without_redis!();
    let [home, copy] = &mut start(Sharing::Listed, SEALED_WITHIN)?;
    let Installation { validator, registers, .. } = &home.installation;
    validator.seal_every(None);
    let id = copy.submit(&valid(REGISTER))?;
    copy.bridge.await_submission(REGISTER, &id, "accepted")?;

    // After its restart, the bridge asks whether the transaction is sealed. The answer "no" is outdated when
    // it arrives.
    registers.server.delay_answer(&id, SEALED_WITHIN);
    home.bridge.start()?;
    wait::until("the bridge asks", SOON, || registers.server.has_delay_begun().then_some(()))?;
    validator.seal_pool();
    validator.seal_every(Some(SEAL_INTERVAL));

    await_sealed_once(home, copy, std::slice::from_ref(&id))?;
    ensure!(validator.times_submitted(&id) == 1, "it was sent again");
    Ok(())
}

#[test]
fn a_home_that_is_killed_under_load_has_each_submission_sealed_once() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &mut start(Sharing::Private, Duration::from_secs(2))?;
    let mut ids = Vec::new();

    // The validator seals while the bridge is down, which so has not seen the docket when it starts.
    home.installation.validator.seal_every(None);
    ids.push(copy.submit(&valid(REGISTER))?);
    await_pooled(home, &ids[0])?;
    home.bridge.process.kill();
    home.installation.validator.seal_pool();
    home.installation.validator.seal_every(Some(SEAL_INTERVAL));
    home.bridge.start()?;

    for round in 0..6 {
        for _ in 0..25 {
            ids.push(copy.submit(&valid(REGISTER))?);
        }
        std::thread::sleep(Duration::from_millis(40) * round);
        if round % 3 == 2 {
            home.installation.validator.restart()?;
        }
        home.bridge.start()?;
    }
    await_sealed_once(home, copy, &ids)
}
