//! Calls the REST API and the metrics port of a standalone peer, as an application would.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;

use crate::peer::Solo;
use crate::plain::{self, Answer};
use crate::wait;

/// Timeout for whatever has no target of its own, with a debug build on a busy machine.
pub const SOON: Duration = Duration::from_secs(60);

/// Sends a request without a body.
pub fn request(peer: &Solo, method: &str, path: &str) -> anyhow::Result<Answer> {
    plain::request(&peer.api(), method, path, None, &[], SOON)
}

/// The JSON that a peer's API answers.
pub fn get(peer: &Solo, path: &str) -> anyhow::Result<Value> {
    let answer = request(peer, "GET", path)?;
    ensure!(answer.code == 200, "{path} at {}: {answer:?}", peer.uri());
    Ok(answer.json())
}

/// Repeats a request until its answer is as wanted, and returns that. The error shows the last answer.
pub fn await_answer(peer: &Solo, path: &str, is_wanted: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
    await_answer_within(peer, path, SOON, is_wanted)
}

/// As [`await_answer`], with another timeout.
pub fn await_answer_within(
    peer: &Solo,
    path: &str,
    limit: Duration,
    is_wanted: impl Fn(&Value) -> bool,
) -> anyhow::Result<Value> {
    wait::for_answer(&format!("{path} at {}", peer.uri()), limit, || get(peer, path), is_wanted)
        .with_context(|| peer.log())
}

/// Waits until a peer's log has this text. A peer writes its log in the background.
pub fn await_log(peer: &Solo, part: &str) -> anyhow::Result<()> {
    wait::for_answer(&format!("a log with '{part}'"), SOON, || Ok(peer.log()), |log| log.contains(part))
        .map(drop)
}

/// Waits until a peer holds exactly so many transactions.
pub fn await_count(peer: &Solo, count: usize) -> anyhow::Result<()> {
    let counted = await_answer(peer, "/v1/status", |status| status["transactions"] == count);
    counted.map(drop).with_context(|| format!("not {count} transactions"))
}

/// Waits until a peer has learned that others hold its transactions. A test must do so before it makes them
/// old with a jump of the clock, because the peer would otherwise republish them with a new date.
pub fn await_empty_outbox(peer: &Solo) -> anyhow::Result<()> {
    await_answer(peer, "/v1/status", |status| status["outbox"] == 0).map(drop)
}

/// Waits until what a peer knows of a register is as wanted, and returns that.
pub fn await_register(peer: &Solo, name: &str, is_wanted: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
    await_answer(peer, &format!("/v1/registers/{name}"), is_wanted)
}

/// Submits a body, whatever the answer. `query` is the register, and perhaps further parameters.
pub fn try_submit(peer: &Solo, query: &str, body: &[u8]) -> anyhow::Result<Answer> {
    plain::request(&peer.api(), "POST", &format!("/v1/transactions?register={query}"), None, body, SOON)
}

/// Submits a body, and returns the transaction's id.
pub fn submit(peer: &Solo, query: &str, body: &[u8]) -> anyhow::Result<String> {
    let answer = try_submit(peer, query, body)?;
    ensure!(answer.code == 201, "{query} at {}: {answer:?}", peer.uri());
    id_of(&answer.json())
}

/// Runs `sorcha-peer register ARGS`, which must succeed, and returns its standard output.
pub fn run_register_command(peer: &Solo, args: &[&str]) -> anyhow::Result<String> {
    Ok(peer.cli(&[&["register"], args].concat())?.ok()?.text())
}

/// Creates an open register, which peers that belong to a private register need before its first transaction.
/// Releases before 0.5.0 lack the method, and need no creation.
pub fn create_open(peers: &[&Solo], name: &str) -> anyhow::Result<()> {
    let body = serde_json::json!({ "name": name }).to_string();
    for peer in peers {
        let answer = plain::request(&peer.api(), "POST", "/v1/open-registers", None, body.as_bytes(), SOON)?;
        ensure!(matches!(answer.code, 204 | 404 | 405), "{name} at {}: {answer:?}", peer.uri());
    }
    Ok(())
}

/// The sum of all series of a metric.
pub fn metric_sum(peer: &Solo, name: &str) -> anyhow::Result<u64> {
    let text = plain::request(&peer.admin(), "GET", "/metrics", None, &[], SOON)?.body;
    let series = text.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
    let values: Vec<u64> = series.filter_map(|line| line.rsplit(' ').next()?.parse().ok()).collect();
    ensure!(!values.is_empty(), "{} has no metric {name}", peer.uri());
    Ok(values.iter().sum())
}

/// The field `id` of a transaction or of a register.
pub fn id_of(object: &Value) -> anyhow::Result<String> {
    Ok(object["id"].as_str().with_context(|| format!("no id in {object}"))?.to_owned())
}

/// The items of a JSON array; none if it is something else.
pub fn items(array: &Value) -> &[Value] {
    array.as_array().map_or_default(Vec::as_slice)
}

/// A JSON string; empty if it is something else.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
