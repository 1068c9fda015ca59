//! A copy gets exactly the dockets of its home: quickly, through kills, and from no other peer.
//!
//! docs/internals/benchmarks.md says how to run the first test as a measurement, with 100,000 transactions.

use std::time::Instant;

use anyhow::ensure;
use serde_json::Value;
use sorcha_e2e::client::text;
use sorcha_e2e::figure;

use crate::bridge::installation::docket::unique;
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::installation::store::Storage;
use crate::bridge::site::{self, Sharing};
use crate::bridge::{A_WHILE, REGISTER};

/// MiB of a bridge, however much it has copied. Guess: twice what it takes.
const MEMORY_MAX: u64 = 64;

#[test]
fn dockets_are_copied_in_order_and_quickly_in_little_memory() -> anyhow::Result<()> {
    skip_without_redis!();
    let mut sites = site::prepare(["home", "copy", "third", "fourth", "fifth"])?;
    sites[0].create(REGISTER, "Orders", 0);
    sites[..2].iter_mut().for_each(|site| site.bridge.set("REGISTERS", format!("{REGISTER}=home")));
    site::launch(&mut sites)?;
    let [home, copy, ..] = &sites;
    let is_measured = std::env::var_os("SORCHA_MEASURE").is_some();
    let started = Instant::now();
    let dockets = if is_measured { 10_000 } else { 1_000 };
    for sealed in (0..dockets).step_by(1_000) {
        home.installation.validator.seal(REGISTER, 1_000, 10);
        // In steps, so that a stall times out and a busy machine does not.
        (1..=10).try_for_each(|step| copy.await_height(REGISTER, sealed + step * 100))?;
    }
    let rate = dockets as f64 / started.elapsed().as_secs_f64();
    let memory = home.bridge.process.peak_memory()?.max(copy.bridge.process.peak_memory()?);
    let text = format!("{dockets} dockets of 10 transactions at {rate:.0} a second, with {memory} MiB");
    figure(&text)?;
    ensure!(memory < MEMORY_MAX, "a bridge took {memory} MiB");
    ensure!(!is_measured || rate >= 100.0, "{rate:.0} dockets a second");
    copy.ensure_equal(home, REGISTER)
}

#[test]
fn nothing_is_lost_or_doubled_when_bridges_peers_and_services_are_killed() -> anyhow::Result<()> {
    skip_without_redis!();
    for (storage, sharing) in [(Storage::MongoDb, Sharing::Listed), (Storage::Memory, Sharing::Private)] {
        let [home, copy] = &mut site::start_sharing(sharing, ["home", "copy"])?;
        copy.installation.registers.with_store(|store| store.storage = storage);
        for round in 0..4 {
            home.installation.validator.seal(REGISTER, 50, 3);
            match round {
                0 => copy.bridge.start()?,
                1 => home.bridge.start()?,
                2 => copy.peer.start()?,
                _ => {
                    let registers = &copy.installation.registers;
                    registers.server.fail_with(Some(503));
                    std::thread::sleep(std::time::Duration::from_secs(1));
                    registers.with_store(|store| store.dropped_writes = 2);
                    registers.server.fail_with(None);
                }
            }
        }
        copy.await_copy_of(home, REGISTER)?;
        if storage == Storage::MongoDb {
            // As a late repetition of an old docket does.
            copy.installation.registers.update(REGISTER, "height", 150);
        } else {
            copy.installation.registers.with_store(|store| store.registers.clear());
        }
        copy.await_copy_of(home, REGISTER)?;
    }
    Ok(())
}

#[test]
fn backlogs_of_several_registers_do_not_block_each_other() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &mut site::start(["home", "copy"])?;
    let ids = [(); 3].map(|()| unique());
    for id in &ids {
        home.create(id, "Orders", 1);
        home.bridge.cli(&["share", id, "--public"])?;
    }
    ids.iter().try_for_each(|id| copy.subscribe(id))?;
    ids.iter().try_for_each(|id| copy.await_copy_of(home, id))?;
    copy.bridge.process.kill();
    for id in &ids {
        // About 4 MB, which is more than a window of HTTP/2.
        home.installation.validator.seal(id, 40, 100);
        home.bridge.await_register(id, "all is published", |register| {
            register["dockets"] == 41 && register["state"] == "current"
        })?;
    }
    copy.bridge.start()?;
    ids.iter().try_for_each(|id| copy.await_copy_of(home, id))
}

#[test]
fn changed_and_foreign_dockets_are_refused_by_name() -> anyhow::Result<()> {
    skip_without_redis!();
    let mut sites = site::prepare(["home", "copy", "other"])?;
    sites[0].create(REGISTER, "Orders", 3);
    for (site, home) in sites.iter_mut().zip(["home", "home", "other"]) {
        site.bridge.set("REGISTERS", format!("{REGISTER}={home}"));
    }
    site::launch(&mut sites)?;
    let [home, copy, other] = &mut sites;
    copy.await_copy_of(home, REGISTER)?;

    // A valid docket, published by a peer that is not the home.
    other.create(REGISTER, "Not the original", 4);
    copy.bridge.await_register(REGISTER, "the copy names the peer", |register| {
        let refused = text(&register["refused"]);
        refused.contains(&other.uri()) && refused.starts_with("docket ")
    })?;
    ensure!(copy.height(REGISTER) == 3, "a docket of another peer was written");
    other.bridge.process.kill();

    // The home's peer publishes something else.
    let label = format!("sorcha/{REGISTER}/dockets");
    home.peer.solo.cli(&["submit", "--register", &label, "--text", "{}"])?.ok()?;
    copy.bridge.await_error(REGISTER, "is not a docket")?;

    // One changed byte at the home.
    let registers = &home.installation.registers;
    let change_payload = |from: &str, to: &str| {
        registers.with(REGISTER, |register| {
            let id = text(&register.dockets[&3]["transactionIds"][0]);
            let data = &mut register.transactions.get_mut(id).expect("it was sealed")["payloads"][0]["data"];
            *data = Value::from(text(data).replacen(from, to, 1));
        })
    };
    registers.server.stop();
    home.seal(REGISTER, 1);
    change_payload("e", "f");
    registers.server.start()?;
    home.bridge.await_error(REGISTER, "payload 1 of transaction")?;
    ensure!(copy.height(REGISTER) == 3, "a damaged docket was copied");
    change_payload("f", "e");
    copy.await_copy_of(home, REGISTER)
}

#[test]
fn a_docket_that_is_published_again_beside_a_new_one_does_not_lower_the_height_of_the_home()
-> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &site::start_sharing(Sharing::Public, ["home", "copy"])?;
    let peer = &home.peer.solo;
    let label = format!("sorcha/{REGISTER}/dockets");
    let held =
        peer.cli(&["tail", "--from=earliest", "--no-follow", "--register", &label, "-o", "json"])?.ok()?;
    let first: Value = serde_json::from_str(held.text().lines().next().unwrap_or_default())?;
    let old_message = peer.cli(&["get", text(&first["id"])])?.ok()?;
    home.seal(REGISTER, 1);
    copy.await_copy_of(home, REGISTER)?;
    // Until the home's note has the new height. No further note follows.
    copy.bridge.await_answer("/bridge/available", |offers| offers[0]["dockets"] == 4)?;
    peer.cli(&["submit", "--register", &label, "--text", &old_message.text()])?.ok()?;
    std::thread::sleep(A_WHILE);
    copy.await_copy_of(home, REGISTER)
}

#[test]
fn a_register_with_its_own_validator_is_not_spoilt() -> anyhow::Result<()> {
    skip_without_redis!();
    let mut sites = site::prepare(["home", "copy"])?;
    sites[0].create(REGISTER, "Orders", 2);
    for site in &mut sites {
        site.bridge.set("REGISTERS", format!("{REGISTER}=home"));
    }
    let installation = &sites[1].installation;
    installation.registers.set_validator(&installation.validator.server.address);
    // Sorcha's validator takes 10 s, in which the bridge removes the record.
    installation.validator.seal_every(None);
    site::launch(&mut sites)?;
    sites[1].bridge.await_error(REGISTER, "ServiceClients__ValidatorService__Address")?;
    ensure!(sites[1].height(REGISTER) == 0);
    Ok(())
}
