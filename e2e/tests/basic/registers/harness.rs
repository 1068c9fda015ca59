//! What the tests share: networks of standalone peers, and the commands and requests by which people use registers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::peer::{Running, Solo};
use sorcha_e2e::plain::{self, Answer};
use sorcha_e2e::wait;

/// Timeout for whatever has no target of its own, with a debug build on a busy machine.
pub(crate) const SOON: Duration = Duration::from_secs(60);
/// The full name of the register `orders` in a [`network`].
pub(crate) const ORDERS: &str = "solo.test/orders";

/// Prepares peers of one organisation that bootstrap from one another.
pub(crate) fn network<const N: usize>(names: [&str; N]) -> anyhow::Result<[Solo; N]> {
    let mut peers = vec![Solo::prepare(names[0])?];
    for name in &names[1..] {
        let peer = peers[0].beside(name)?;
        peers.push(peer);
    }
    let settings = bootstrap(&peers);
    peers.iter().try_for_each(|peer| peer.configure(&settings))?;
    peers.try_into().ok().context("each name has its peer")
}

/// The line of a configuration file by which a peer contacts these.
pub(crate) fn bootstrap<'a>(peers: impl IntoIterator<Item = &'a Solo>) -> String {
    let addresses: Vec<String> = peers.into_iter().map(Solo::peer_address).collect();
    format!("bootstrap: {{addresses: {addresses:?}}}\n")
}

/// Starts peers, and waits until each is linked to all others.
pub(crate) fn start_linked<const N: usize>(peers: [&Solo; N]) -> anyhow::Result<[Running<'_>; N]> {
    let running = peers.into_iter().map(Solo::start).collect::<anyhow::Result<Vec<_>>>()?;
    for peer in peers {
        await_answer(peer, "/v1/status", SOON, |status| status["peersLinked"] == N - 1)?;
    }
    running.try_into().ok().context("each peer runs")
}

/// The JSON that a peer's API answers.
pub(crate) fn get(peer: &Solo, path: &str) -> anyhow::Result<Value> {
    let answer = plain::request(&peer.api(), "GET", path, None, &[], SOON)?;
    ensure!(answer.code == 200, "{path} at {}: {answer:?}", peer.uri());
    Ok(answer.json())
}

/// Repeats a request until its answer is as wanted, and returns that. The error shows the last answer.
pub(crate) fn await_answer(
    peer: &Solo,
    path: &str,
    limit: Duration,
    is_wanted: impl Fn(&Value) -> bool,
) -> anyhow::Result<Value> {
    wait::for_answer(&format!("{path} at {}", peer.uri()), limit, || get(peer, path), is_wanted)
        .with_context(|| peer.log())
}

/// Waits until what a peer knows of a register is as wanted, and returns that.
pub(crate) fn await_register(
    peer: &Solo,
    name: &str,
    is_wanted: impl Fn(&Value) -> bool,
) -> anyhow::Result<Value> {
    await_answer(peer, &format!("/v1/registers/{name}"), SOON, is_wanted)
}

/// The items of a JSON array; none if it is something else.
pub(crate) fn items(array: &Value) -> &[Value] {
    array.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Whether a JSON array of URIs has this peer's.
pub(crate) fn contains_peer(uris: &Value, peer: &Solo) -> bool {
    items(uris).contains(&Value::from(peer.uri()))
}

/// Whether a JSON value is a string that contains `expected`.
pub(crate) fn contains_text(value: &Value, expected: &str) -> bool {
    value.as_str().is_some_and(|text| text.contains(expected))
}

/// Runs `sorcha-peer register ARGS`, which must succeed, and returns its standard output.
pub(crate) fn run_register_command(peer: &Solo, args: &[&str]) -> anyhow::Result<String> {
    Ok(peer.cli(&[&["register"], args].concat())?.ok()?.text())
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

/// Submits a body, whatever the answer. `query` is the register, and perhaps further parameters.
pub(crate) fn try_submit(peer: &Solo, query: &str, body: &[u8]) -> anyhow::Result<Answer> {
    plain::request(&peer.api(), "POST", &format!("/v1/transactions?register={query}"), None, body, SOON)
}

/// Submits a body, and returns the transaction's id.
pub(crate) fn submit(peer: &Solo, query: &str, body: &[u8]) -> anyhow::Result<String> {
    let answer = try_submit(peer, query, body)?;
    ensure!(answer.code == 201, "{query} at {}: {answer:?}", peer.uri());
    id_of(&answer.json())
}

/// Fails unless a request was refused with this status and a `detail` that contains `expected`.
pub(crate) fn ensure_refused(answer: &Answer, code: u16, expected: &str) -> anyhow::Result<()> {
    ensure!(
        answer.code == code && contains_text(&answer.json()["detail"], expected),
        "not {code} '{expected}': {answer:?}"
    );
    Ok(())
}

fn id_of(object: &Value) -> anyhow::Result<String> {
    Ok(object["id"].as_str().with_context(|| format!("no id in {object}"))?.to_owned())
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
    // The peer may not have the declaration yet when the command starts.
    let is_early = |line: &str| line.contains("knows no private register");
    ensure!(output.err.lines().all(is_early), "{name} at {}: {}", peer.uri(), output.err);
    Ok(output.text().lines().map(serde_json::from_str).collect::<Result<_, _>>()?)
}

/// Waits until a subscriber of a register has got exactly these transactions, and returns them in the order of delivery.
pub(crate) fn await_delivered(peer: &Solo, name: &str, ids: &[String]) -> anyhow::Result<Vec<Value>> {
    let delivered = tail(peer, name, &["--count", &ids.len().to_string()])?;
    let (stored, wanted) = (stored_ids(peer, name)?, ids.iter().cloned().collect::<BTreeSet<_>>());
    ensure!(stored == wanted, "{name} at {} has {stored:?} instead of {wanted:?}", peer.uri());
    Ok(delivered)
}

/// As [`await_delivered`]; the numbers of each start of each origin must also count from 1, in order and without gaps.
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

/// The sum of all series of a metric.
pub(crate) fn metric_sum(peer: &Solo, name: &str) -> anyhow::Result<u64> {
    let (_, text) = plain::ask(&peer.admin(), "/metrics").context("the metrics port answers")?;
    let series = text.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
    let values: Vec<u64> = series.filter_map(|line| line.rsplit(' ').next()?.parse().ok()).collect();
    ensure!(!values.is_empty(), "{} has no metric {name}", peer.uri());
    Ok(values.iter().sum())
}

/// Incompressible bytes, different for each seed.
pub(crate) fn noise(seed: usize, bytes: usize) -> Vec<u8> {
    let mut state = seed as u64;
    let next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 56) as u8
    };
    std::iter::repeat_with(next).take(bytes).collect()
}
