//! Two Sorcha installations, for which programs stand in, share a register through real bridges and real peers.
//!
//! docs/internals/benchmarks.md says how to run them as a measurement, with 100,000 transactions.

mod bridge;
mod caller;
mod guide;
mod installation;
mod page;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use serde_json::{Value, json};
use sorcha_e2e::network::{self, Network};
use sorcha_e2e::{figure, ports, wait};
use sorcha_stopwatch::Stopwatch;

use bridge::Bridge;
use installation::{Faults, Installation, Storage};

const REGISTER: &str = "0f6d2c1e8b5a4d3f9e7c6b5a49382716";
/// Guess: far longer than anything here takes on a busy machine.
const SOON: Duration = Duration::from_secs(60);

/// MiB of a bridge, however much it has copied. Guess: twice what it takes.
const MEMORY_MAX: u64 = 64;

/// A network of five peers, whose first is beside the register's home and whose last is beside a replica.
struct Pair {
    network: Network,
    home: Installation,
    home_bridge: Bridge,
    replica: Installation,
    replica_bridge: Bridge,
}

impl Pair {
    fn start(name: &str, storage: Storage) -> anyhow::Result<Self> {
        let network = Network::start(name, 5)?;
        let (first, last) = (network.endpoint("-0")?, network.endpoint("-4")?);
        let registers = format!("{REGISTER}={}", first.name);
        let home = Installation::start(Storage::MongoDb, None)?;
        home.create(REGISTER, "Orders");
        let home_bridge = Bridge::start(network.path(), &first.api, &home, &registers, None)?;
        // The replica's Register Service expects its validator where the bridge is.
        let [http, ..] = ports::free_ports()?;
        let replica = Installation::start(storage, Some(SocketAddr::from(([127, 0, 0, 1], http))))?;
        let replica_bridge = Bridge::start(network.path(), &last.api, &replica, &registers, Some(http))?;
        Ok(Self { network, home, home_bridge, replica, replica_bridge })
    }

    /// Waits until the replica has so many dockets.
    fn await_height(&self, height: u64) -> anyhow::Result<()> {
        wait::until(&format!("the replica has {height} dockets"), SOON, || {
            (self.replica.height(REGISTER) >= height).then_some(())
        })
        .with_context(|| format!("home: {}\nreplica: {}", self.home_bridge.log(), self.replica_bridge.log()))
    }

    /// Waits for an error of a bridge that holds these words.
    fn await_error(bridge: &Bridge, expected: &str) -> anyhow::Result<()> {
        let error = || bridge.register()?["error"].as_str().map(str::to_owned);
        wait::until(expected, SOON, || error().filter(|error| error.contains(expected)))
            .map(drop)
            .with_context(|| format!("{:?}", error()))
    }

    fn ensure_equal(&self) -> anyhow::Result<()> {
        let (home, replica) = (self.home.content(REGISTER), self.replica.content(REGISTER));
        ensure!(home.0 == replica.0, "the home has {} dockets, the replica {}", home.0, replica.0);
        for (number, (home, replica)) in home.1.iter().zip(&replica.1).enumerate() {
            ensure!(home == replica, "docket {number} differs:\n{home}\n{replica}");
        }
        ensure!(!self.replica.has_fallen(REGISTER), "the height has fallen");
        Ok(())
    }
}

#[test]
fn dockets_are_copied_in_order_and_quickly_in_little_memory() -> anyhow::Result<()> {
    let pair = Pair::start("bridge-order", Storage::MongoDb)?;
    let is_measured = std::env::var_os("SORCHA_MEASURE").is_some();
    let (started, dockets) = (Instant::now(), if is_measured { 10_000 } else { 1_000 });
    for sealed in (0..dockets).step_by(1_000) {
        pair.home.seal(REGISTER, 1_000, 10);
        // In steps, so that a stall times out and a busy machine does not.
        (1..=4).try_for_each(|step| pair.await_height(sealed + step * 250))?;
    }
    let rate = dockets as f64 / started.elapsed().as_secs_f64();
    let memory = pair.home_bridge.peak_memory()?.max(pair.replica_bridge.peak_memory()?);
    let text = format!("{dockets} dockets of 10 transactions at {rate:.0} a second, with {memory} MiB");
    figure("dockets_are_copied_in_order_and_quickly_in_little_memory", &text)?;
    ensure!(memory < MEMORY_MAX, "a bridge took {memory} MiB");
    ensure!(!is_measured || rate >= 100.0, "{rate:.0} dockets a second");
    pair.ensure_equal()
}

#[test]
fn nothing_is_lost_or_doubled_when_bridges_peers_and_services_are_killed() -> anyhow::Result<()> {
    for storage in [Storage::MongoDb, Storage::Memory] {
        let mut pair = Pair::start("bridge-kills", storage)?;
        for round in 0..4 {
            pair.home.seal(REGISTER, 50, 3);
            match round {
                0 => pair.replica_bridge.kill_and_start()?,
                1 => pair.home_bridge.kill_and_start()?,
                2 => network::kill(pair.network.endpoint("-4")?.pid, Signal::KILL),
                _ => {
                    pair.replica.set_faults(Faults { is_down: true, ..Faults::default() });
                    std::thread::sleep(Duration::from_secs(1));
                    pair.replica.set_faults(Faults { dropped_writes: 2, ..Faults::default() });
                }
            }
        }
        pair.await_height(200)?;
        pair.ensure_equal()?;
        if storage == Storage::MongoDb {
            // As a late repetition of an old docket does.
            pair.replica.set_height(REGISTER, 150);
        } else {
            pair.replica.lose_memory();
        }
        pair.await_height(200)?;
        pair.ensure_equal()?;
    }
    Ok(())
}

#[test]
fn changed_and_foreign_dockets_are_refused_by_name() -> anyhow::Result<()> {
    let pair = Pair::start("bridge-changed", Storage::MongoDb)?;
    pair.home.seal(REGISTER, 3, 2);
    pair.await_height(3)?;

    // A valid docket, published by a peer that is not the home.
    let elsewhere = Installation::start(Storage::MongoDb, None)?;
    elsewhere.create(REGISTER, "Forged");
    elsewhere.seal(REGISTER, 4, 1);
    let peer = pair.network.endpoint("-2")?;
    let forged = Bridge::start(
        pair.network.path(),
        &peer.api,
        &elsewhere,
        &format!("{REGISTER}={}", peer.name),
        None,
    )?;
    wait::until("the forged docket is published", SOON, || {
        (forged.register()?["dockets"] == 4).then_some(())
    })?;
    let last = pair.network.endpoint("-4")?.name;
    pair.network.await_held(&last, &published(&pair.network, "-2")?, SOON)?;
    wait::until("the replica names the peer", SOON, || {
        let refused = pair.replica_bridge.register()?["refused"].as_str()?.to_owned();
        (refused.contains(&peer.name) && refused.contains("docket 3")).then_some(())
    })?;
    ensure!(pair.replica.height(REGISTER) == 3, "a docket of another peer was written");
    drop(forged);

    // The home's peer publishes something else.
    let first = pair.network.endpoint("-0")?.name;
    let label = format!("sorcha/{REGISTER}/dockets");
    pair.network.cli(&first, &["submit", "--register", &label, "--text", "{}"])?.ok()?;
    Pair::await_error(&pair.replica_bridge, "is no docket")?;

    // One changed byte at the home.
    pair.home_bridge.register().context("it answers")?;
    pair.home.set_faults(Faults { is_down: true, ..Faults::default() });
    pair.home.seal(REGISTER, 1, 2);
    let data = |transaction: &mut Value, from: char, to: char| {
        let text = transaction["payloads"][0]["data"].as_str().unwrap_or_default();
        transaction["payloads"][0]["data"] = text.replacen(from, &to.to_string(), 1).into();
    };
    pair.home.corrupt(REGISTER, 3, |_, transaction| data(transaction, 'e', 'f'));
    pair.home.set_faults(Faults::default());
    Pair::await_error(&pair.home_bridge, "payload 1 of transaction")?;
    ensure!(pair.replica.height(REGISTER) == 3, "a damaged docket was copied");
    pair.home.corrupt(REGISTER, 3, |_, transaction| data(transaction, 'f', 'e'));
    pair.await_height(4)?;
    pair.ensure_equal()
}

/// Ids of what a peer has published.
fn published(network: &Network, peer: &str) -> anyhow::Result<Vec<String>> {
    let name = network.endpoint(peer)?.name;
    let args = ["tail", "--no-follow", "--origin", &name, "-o", "json"];
    let lines = network.cli(&name, &args)?.ok()?.text();
    lines
        .lines()
        .map(|line| Ok(serde_json::from_str::<Value>(line)?["id"].as_str().unwrap_or_default().to_owned()))
        .collect()
}

#[test]
fn a_register_with_its_own_validator_is_not_spoilt() -> anyhow::Result<()> {
    let network = Network::start("bridge-own", 2)?;
    let (first, last) = (network.endpoint("-0")?, network.endpoint("-1")?);
    let registers = format!("{REGISTER}={}", first.name);
    let home = Installation::start(Storage::MongoDb, None)?;
    home.create(REGISTER, "Orders");
    home.seal(REGISTER, 2, 1);
    let _home_bridge = Bridge::start(network.path(), &first.api, &home, &registers, None)?;
    let replica = Installation::start(Storage::MongoDb, None)?;
    let bridge = Bridge::start(network.path(), &last.api, &replica, &registers, None)?;
    Pair::await_error(&bridge, "ServiceClients__ValidatorService__Address")?;
    ensure!(replica.height(REGISTER) == 0 && !replica.has_fallen(REGISTER));
    Ok(())
}

fn submission(id: &str, created: jiff::Timestamp, more: &Value) -> Value {
    let mut submission = json!({
        "transactionId": id, "registerId": REGISTER, "blueprintId": "bp-1", "actionId": "1", "payload": { "id": id },
        "payloadHash": "right", "signatures": [], "createdAt": created.to_string(),
    });
    for (name, value) in more.as_object().into_iter().flatten() {
        submission[name] = value.clone();
    }
    submission
}

#[test]
fn a_submission_at_a_replica_is_sealed_once_at_the_home_or_refused_with_the_reason() -> anyhow::Result<()> {
    let mut pair = Pair::start("bridge-submit", Storage::MongoDb)?;
    pair.home.seal(REGISTER, 1, 1);
    pair.await_height(1)?;
    let now = jiff::Timestamp::now();
    let submit = |bridge: &Bridge, submission: &Value| -> anyhow::Result<()> {
        let (code, answer) = bridge.send("POST", "/api/v1/transactions/validate", submission)?;
        ensure!(
            code == 200 && answer["added"] == true && answer["transactionId"] == submission["transactionId"],
            "{code} {answer}"
        );
        Ok(())
    };
    let states = |bridge: &Bridge| -> Option<Vec<(String, String)>> {
        let register = bridge.register()?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let list = register["submissions"].as_array()?.iter();
        Some(list.map(|it| (text(&it["transactionId"]), text(&it["state"]))).collect())
    };
    submit(&pair.replica_bridge, &submission("good", now, &json!({})))?;
    // .NET's clients repeat requests.
    submit(&pair.replica_bridge, &submission("good", now, &json!({})))?;
    submit(&pair.replica_bridge, &submission("wrong", now, &json!({ "payloadHash": "wrong" })))?;
    // An id may be any text, and holds up no other submission.
    submit(&pair.replica_bridge, &submission("../a b?", now, &json!({})))?;
    submit(
        &pair.replica_bridge,
        &submission("silently-refused", now, &json!({ "payload": { "valid": false } })),
    )?;
    let wanted = [
        ("good", "accepted"),
        ("wrong", "refused"),
        ("../a b?", "accepted"),
        ("silently-refused", "accepted"),
    ]
    .map(|(id, state)| (id.to_owned(), state.to_owned()));
    wait::until("the home's validator has all", SOON, || {
        (states(&pair.replica_bridge)? == wanted).then_some(())
    })
    .with_context(|| format!("{:?}\n{}", states(&pair.replica_bridge), pair.home_bridge.log()))?;
    pair.home.seal_pool(REGISTER);
    let sealed = Stopwatch::start();
    pair.await_height(2)?;
    ensure!(sealed.elapsed_without_load() < Duration::from_secs(5), "it took {:?}", sealed.elapsed());
    ensure!(pair.home.times_sealed(REGISTER, "good") == 1);
    // The bridge takes it off the list only after it has read the docket back.
    wait::until("the sealed one is no longer listed", SOON, || {
        states(&pair.replica_bridge)?.iter().all(|(id, _)| id != "good").then_some(())
    })?;
    let reason = pair.replica_bridge.register().context("it answers")?["submissions"][0]["reason"].clone();
    ensure!(reason == "the payload does not match its hash", "{reason}");

    // The refused one is corrected and submitted again under its id; the sealed one is repeated late.
    submit(&pair.replica_bridge, &submission("wrong", now, &json!({})))?;
    submit(&pair.replica_bridge, &submission("good", now, &json!({})))?;
    let wanted = [("silently-refused", "accepted"), ("wrong", "accepted")]
        .map(|(id, state)| (id.to_owned(), state.to_owned()));
    wait::until("the corrected one is accepted", SOON, || {
        (states(&pair.replica_bridge)? == wanted).then_some(())
    })
    .with_context(|| format!("{:?}", states(&pair.replica_bridge)))?;

    // The home is cut off meanwhile, and its bridge is killed.
    pair.home.set_faults(Faults { is_down: true, ..Faults::default() });
    // They were made before the cut, which is as long as a validator allows.
    let before = now - jiff::SignedDuration::from_mins(30);
    for number in 0..5 {
        submit(&pair.replica_bridge, &submission(&format!("later-{number}"), before, &json!({})))?;
    }
    pair.replica_bridge.kill_and_start()?;
    pair.home_bridge.kill_and_start()?;
    pair.home.set_faults(Faults::default());
    wait::until("all are accepted", 3 * SOON, || {
        let states = states(&pair.replica_bridge)?;
        let accepted = states.iter().filter(|(id, state)| id.starts_with("later-") && state == "accepted");
        (accepted.count() == 5).then_some(())
    })
    .with_context(|| format!("{:?}\n{}", states(&pair.replica_bridge), pair.home_bridge.log()))?;
    pair.home.seal_pool(REGISTER);
    pair.await_height(3)?;
    for id in (0..5).map(|number| format!("later-{number}")).chain(["good", "wrong"].map(str::to_owned)) {
        ensure!(pair.home.times_sealed(REGISTER, &id) == 1, "{id}");
    }
    pair.ensure_equal()
}
