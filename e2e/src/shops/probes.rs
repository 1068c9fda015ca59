//! Observes links and orders through the peers' REST API, which is cheap enough to poll while time is
//! measured.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;

use crate::client::{SOON, id_of, items, text};
use crate::office::Office;
use crate::plain::Connection;
use crate::wait;

/// A register that every peer gets.
pub const OPEN_REGISTER: &str = "sales";
/// The register that [`create_private_register`] creates.
pub const PRIVATE_REGISTER: &str = "acme/orders";

/// Bounds of the pause between two requests for an order. Between them, the pause adds at most a tenth to the
/// measured time.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(50);

fn connect(machine: &Office) -> anyhow::Result<Connection> {
    let connection = machine.host.enter(|| Connection::open("127.0.0.1:7451", SOON))??;
    let Some(file) = machine.token_file() else { return Ok(connection) };
    Ok(connection.with_token(&std::fs::read_to_string(file)?))
}

/// The peers that a machine knows, as in `peers -o json`.
pub fn list_peers(machine: &Office) -> anyhow::Result<Vec<Value>> {
    let answer = connect(machine)?.send("GET", "/v1/peers", "", &[])?;
    ensure!(answer.code == 200, "{} lists no peers: {answer:?}", machine.name);
    Ok(items(&answer.json()["peers"]).to_vec())
}

/// What `machine` lists about `other`.
pub fn find_peer(machine: &Office, other: &Office) -> anyhow::Result<Value> {
    let found = list_peers(machine)?.into_iter().find(|peer| peer["name"] == other.name);
    found.with_context(|| format!("{} does not know {}", machine.name, other.name))
}

/// Waits until two peers both show this `path` to each other.
pub fn await_path(first: &Office, second: &Office, path: &str, limit: Duration) -> anyhow::Result<()> {
    let has_path = |from: &Office, to: &Office| find_peer(from, to).is_ok_and(|peer| peer["path"] == path);
    let description = format!("the path between {} and {} is '{path}'", first.name, second.name);
    wait::until(&description, limit, || (has_path(first, second) && has_path(second, first)).then_some(()))
}

/// Waits until local links and links through NATs connect all these tills.
pub fn await_connected(tills: &[Office]) -> anyhow::Result<()> {
    wait::until("the tills are connected without the head office", SOON, || {
        let mut reached = BTreeSet::new();
        let mut pending = vec![tills.first()?];
        while let Some(till) = pending.pop() {
            if reached.insert(&till.name) {
                let peers = list_peers(till).ok()?;
                let linked = peers.iter().filter(|peer| matches!(text(&peer["path"]), "local" | "nat"));
                pending
                    .extend(linked.filter_map(|peer| tills.iter().find(|other| peer["name"] == other.name)));
            }
        }
        (reached.len() == tills.len()).then_some(())
    })
}

/// Creates [`OPEN_REGISTER`] at one peer. Releases before 0.5.0 lack the method, and need no creation.
pub fn create_open_register(machine: &Office) -> anyhow::Result<()> {
    let body = serde_json::json!({ "name": OPEN_REGISTER }).to_string();
    let answer = connect(machine)?.send("POST", "/v1/open-registers", "", body.as_bytes())?;
    ensure!(matches!(answer.code, 204 | 404 | 405), "{}: {answer:?}", machine.name);
    Ok(())
}

/// Creates [`PRIVATE_REGISTER`], and waits until a first order in it has reached the member. Both peers also
/// get [`OPEN_REGISTER`].
pub fn create_private_register(owner: &Office, member: &Office) -> anyhow::Result<()> {
    wait::until("the owner knows the member", SOON, || find_peer(owner, member).ok())?;
    [owner, member].into_iter().try_for_each(create_open_register)?;
    owner.cli(&["register", "create", "orders", "--members", &member.name])?.ok()?;
    deliver_order(owner, [member], PRIVATE_REGISTER, SOON).map(drop)
}

/// Submits an order, and returns the time from before the submission until all `receivers` serve it. Fails
/// after `limit`.
pub fn deliver_order<'a>(
    sender: &Office,
    receivers: impl IntoIterator<Item = &'a Office>,
    register: &str,
    limit: Duration,
) -> anyhow::Result<Duration> {
    let mut connection = connect(sender)?;
    let began = Instant::now();
    let answer = connection.send("POST", &format!("/v1/transactions?register={register}"), "", b"order")?;
    let path = format!("/v1/transactions/{}", id_of(&answer.json())?);
    for receiver in receivers {
        let mut connection = connect(receiver)?;
        loop {
            let answer = connection.send("GET", &path, "", &[])?;
            ensure!(
                began.elapsed() <= limit,
                "an order of {} in {register} has not reached {} within {limit:?}",
                sender.name,
                receiver.name
            );
            if answer.code == 200 {
                break;
            }
            std::thread::sleep((began.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX));
        }
    }
    Ok(began.elapsed())
}

/// Fails if a machine has banned a peer or an address, or has given penalty points.
pub fn check_no_penalties(machine: &Office) -> anyhow::Result<()> {
    let bans = machine.json("bans").context("`bans` has failed")?;
    ensure!(items(&bans["bans"]).is_empty(), "{} has bans: {bans}", machine.name);
    for peer in list_peers(machine)? {
        ensure!(peer["points"] == 0, "{} has given penalty points: {peer}", machine.name);
    }
    Ok(())
}
