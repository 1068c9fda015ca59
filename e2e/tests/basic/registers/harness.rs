//! Creates registers, and checks what their subscribers get.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::client::{SOON, await_register, id_of, items, run_register_command};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::plain::Answer;

/// The full name of the register `orders` among standalone peers.
pub(crate) const ORDERS: &str = "solo.test/orders";

/// Whether a JSON array of URIs has this peer's.
pub(crate) fn contains_peer(uris: &Value, peer: &Solo) -> bool {
    items(uris).contains(&Value::from(peer.uri()))
}

/// Whether a JSON value is a string that contains `expected`.
pub(crate) fn contains_text(value: &Value, expected: &str) -> bool {
    value.as_str().is_some_and(|text| text.contains(expected))
}

/// Creates a register in which all members write, waits until all know it, and returns its id.
pub(crate) fn create(owner: &Solo, name: &str, others: &[&Solo]) -> anyhow::Result<String> {
    let uris: Vec<String> = others.iter().map(|peer| peer.uri()).collect();
    run_register_command(owner, &["create", name, "--members", &uris.join(",")])?;
    for peer in others {
        await_register(peer, name, |known| known["isMember"] == true)?;
    }
    id_of(&await_register(owner, name, |_| true)?)
}

/// Fails unless a request was refused with this status and a `detail` that contains `expected`.
pub(crate) fn ensure_refused(answer: &Answer, code: u16, expected: &str) -> anyhow::Result<()> {
    ensure!(
        answer.code == code && contains_text(&answer.json()["detail"], expected),
        "not {code} '{expected}': {answer:?}"
    );
    Ok(())
}

/// The ids of the transactions of a register that a subscriber gets now.
pub(crate) fn stored_ids(peer: &Solo, name: &str) -> anyhow::Result<BTreeSet<String>> {
    tail(peer, name, &["--no-follow"])?.iter().map(id_of).collect()
}

/// What `tail` prints of a register. Fails if it reports a gap.
fn tail(peer: &Solo, name: &str, args: &[&str]) -> anyhow::Result<Vec<Value>> {
    let timeout = format!("{}s", SOON.as_secs());
    let output =
        peer.cli(&[&["tail", "--register", name, "--timeout", &timeout, "-o", "json"], args].concat())?;
    let output = output.ok().with_context(|| format!("{name} at {}:\n{}", peer.uri(), peer.log()))?;
    // The peer may not have the declaration yet when the command starts, or be a former member.
    let is_about_membership =
        |line: &str| line.contains("knows no private register") || line.contains("gets no new transactions");
    ensure!(output.err.lines().all(is_about_membership), "{name} at {}: {}", peer.uri(), output.err);
    output.json_lines()
}

/// Waits until a subscriber of a register has got exactly these transactions, and returns them in the order
/// of delivery.
pub(crate) fn await_delivered(peer: &Solo, name: &str, ids: &[String]) -> anyhow::Result<Vec<Value>> {
    let delivered = tail(peer, name, &["--count", &ids.len().to_string()])?;
    let stored = stored_ids(peer, name)?;
    let wanted = ids.iter().cloned().collect::<BTreeSet<_>>();
    ensure!(stored == wanted, "{name} at {} has {stored:?} instead of {wanted:?}", peer.uri());
    Ok(delivered)
}

/// As [`await_delivered`]; the numbers of each start of each origin must also count from 1, in order and
/// without gaps.
pub(crate) fn await_in_order(peer: &Solo, name: &str, ids: &[String]) -> anyhow::Result<()> {
    let mut last: BTreeMap<String, u64> = BTreeMap::new();
    for transaction in await_delivered(peer, name, ids)? {
        let start = format!("{} {}", transaction["origin"], transaction["incarnation"]);
        let number = last.entry(start).or_default();
        *number += 1;
        ensure!(transaction["sequence"] == *number, "not number {number} at {}: {transaction}", peer.uri());
    }
    Ok(())
}
