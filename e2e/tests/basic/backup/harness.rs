//! Compares the histories of peers, erases bodies, and searches for what is left of them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;
use serde_json::Value;
use sorcha_e2e::client::{
    await_answer, await_answer_within, await_count, create_open, items, request, run_register_command,
    submit, text,
};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::start_linked;
use sorcha_e2e::process::Process;
use sorcha_e2e::programs::ProgramOutput;
use sorcha_e2e::random::noise;
use sorcha_e2e::{store_files, wait};

/// Timeout for anything, with a debug build on a busy machine. A peer pauses 20 s between two purges of
/// erased bodies.
pub(crate) const SOON: Duration = Duration::from_secs(90);
/// A private register.
pub(crate) const ORDERS: &str = "solo.test/orders";
/// In every body that a test erases.
pub(crate) const MARKER: &str = "Q7x-personal-Zk4-data-9fJ";

/// Kills peers, deletes their disks, and starts them again with the same certificates.
pub(crate) fn lose_disks<const N: usize>(
    peers: [&Solo; N],
    running: [Process; N],
) -> anyhow::Result<[Process; N]> {
    drop(running);
    peers.iter().try_for_each(|peer| std::fs::remove_dir_all(peer.state()))?;
    start_linked(peers)
}

/// Fails unless a command has failed with one line on standard error, which has all these parts.
pub(crate) fn ensure_one_message(output: &ProgramOutput, parts: &[&str]) -> anyhow::Result<()> {
    let ProgramOutput { code, err, .. } = output;
    ensure!(code.is_some_and(|code| code != 0), "it has not failed: {}{err}", output.text());
    ensure!(err.lines().count() == 1 && parts.iter().all(|part| err.contains(part)), "not {parts:?}: {err}");
    Ok(())
}

/// Whether a line is the warning that a writer without a key prints for private registers.
pub(crate) fn is_encryption_warning(line: &str) -> bool {
    line.starts_with("sorcha-peer: warning: ") && line.contains("encrypt")
}

/// Waits until a peer knows whether it is a member of [`ORDERS`].
pub(crate) fn await_membership(peer: &Solo, is_member: bool) -> anyhow::Result<Value> {
    await_answer(peer, &format!("/v1/registers/{ORDERS}"), |known| known["isMember"] == is_member)
}

/// Creates [`ORDERS`], in which all members write, and waits until all know it. The members also get the open
/// register `news`.
pub(crate) fn create_orders(owner: &Solo, others: &[&Solo]) -> anyhow::Result<()> {
    let uris: Vec<String> = others.iter().chain([&owner]).map(|peer| peer.uri()).collect();
    run_register_command(owner, &["create", ORDERS, "--members", &uris.join(",")])?;
    create_open(&[others, &[owner]].concat(), "news")?;
    others.iter().try_for_each(|peer| await_membership(peer, true).map(drop))
}

/// The body of a transaction, as `get` prints it.
pub(crate) fn read_body(peer: &Solo, id: &str) -> anyhow::Result<Vec<u8>> {
    Ok(peer.cli(&["get", id])?.ok()?.out)
}

/// The transactions that `tail` prints with these arguments. Fails if it reports a gap.
pub(crate) fn tail(peer: &Solo, args: &[&str]) -> anyhow::Result<Vec<Value>> {
    let timeout = format!("--timeout={}s", SOON.as_secs());
    let output = peer.cli(&[&["tail", &timeout, "-o", "json"], args].concat())?.ok()?;
    ensure!(output.err.is_empty(), "tail at {}: {}", peer.uri(), output.err);
    output.json_lines()
}

pub(crate) fn ids_of(transactions: &[Value]) -> Vec<String> {
    transactions.iter().map(|transaction| text(&transaction["id"]).to_owned()).collect()
}

/// Fails unless a subscriber gets exactly these transactions, each once.
pub(crate) fn ensure_delivers(peer: &Solo, wanted: &[&String]) -> anyhow::Result<()> {
    let delivered = ids_of(&tail(peer, &["--no-follow"])?);
    let is_equal = delivered.iter().collect::<BTreeSet<_>>() == wanted.iter().copied().collect();
    ensure!(
        is_equal && delivered.len() == wanted.len(),
        "{} delivers {delivered:?}, not {wanted:?}",
        peer.uri()
    );
    Ok(())
}

/// The ids that a subscriber gets, in their order, by register and origin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct History(pub(crate) BTreeMap<(String, String), Vec<String>>);

impl History {
    pub(crate) fn of(peer: &Solo) -> anyhow::Result<Self> {
        let mut history = Self(BTreeMap::new());
        for transaction in tail(peer, &["--no-follow"])? {
            let [register, origin, id] =
                ["register", "origin", "id"].map(|field| text(&transaction[field]).to_owned());
            history.0.entry((register, origin)).or_default().push(id);
        }
        Ok(history)
    }

    pub(crate) fn count(&self) -> usize {
        self.0.values().map(Vec::len).sum()
    }

    /// Waits until a peer has the same history.
    pub(crate) fn await_at(&self, peer: &Solo) -> anyhow::Result<()> {
        await_count(peer, self.count())?;
        let found = Self::of(peer)?;
        for (stream, ids) in &self.0 {
            let there = found.0.get(stream).map_or_default(Vec::as_slice);
            if let Some(at) = (0..ids.len()).find(|at| there.get(*at) != ids.get(*at)) {
                let place = there.iter().position(|id| *id == ids[at]);
                anyhow::bail!(
                    "{} delivers number {at} of {} in {stream:?} at {place:?}",
                    peer.uri(),
                    ids.len()
                );
            }
        }
        ensure!(found == *self, "{} has further transactions", peer.uri());
        Ok(())
    }
}

/// Noise with [`MARKER`] in every kilobyte, so that a search finds any part that is left.
pub(crate) fn marked_body(seed: usize, bytes: usize) -> Vec<u8> {
    let mut body = noise(seed, bytes);
    for part in body.chunks_mut(1024).filter(|part| part.len() >= MARKER.len()) {
        part[..MARKER.len()].copy_from_slice(MARKER.as_bytes());
    }
    body
}

/// Submits marked bodies to [`ORDERS`]: one that travels with its header, and two that travel in pieces.
pub(crate) fn submit_marked(peer: &Solo) -> anyhow::Result<Vec<String>> {
    [200, 200_000, 2_000_000]
        .into_iter()
        .map(|bytes| submit(peer, ORDERS, &marked_body(bytes, bytes)))
        .collect()
}

pub(crate) fn has_marker(content: &[u8]) -> bool {
    regex::bytes::Regex::new(MARKER).expect("a plain text").is_match(content)
}

/// The files of a peer that have [`MARKER`], its log included.
pub(crate) fn find_marker(peer: &Solo) -> anyhow::Result<Vec<PathBuf>> {
    // A running peer may delete a file between the listing and the reading.
    let files = wait::until("all files are read", SOON, || store_files::read_files(peer.path()).ok())?;
    Ok(files.into_iter().filter(|(_, content)| has_marker(content)).map(|(path, _)| path).collect())
}

/// Runs `register erase` for [`ORDERS`], whatever its result.
pub(crate) fn erase(peer: &Solo, ids: &[String], more: &[&str]) -> anyhow::Result<ProgramOutput> {
    let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
    peer.cli(&[&["register", "erase", ORDERS, "--reason", "request 2027-014"], &ids[..], more].concat())
}

/// Erases, and waits until all members have confirmed.
pub(crate) fn erase_and_wait(peer: &Solo, ids: &[String]) -> anyhow::Result<()> {
    erase(peer, ids, &[&format!("--wait={}s", SOON.as_secs())])?.ok().map(drop)
}

/// Waits until `observer` shows these states of members of [`ORDERS`].
pub(crate) fn await_states(observer: &Solo, states: &[(&Solo, &str)]) -> anyhow::Result<()> {
    let shows = |found: &Value, (peer, state): &(&Solo, &str)| {
        items(&found["members"]).iter().any(|member| member["uri"] == peer.uri() && member["state"] == *state)
    };
    let path = format!("/v1/registers/{ORDERS}/erasures");
    await_answer_within(observer, &path, SOON, |found| {
        found["count"] != 0 && states.iter().all(|one| shows(found, one))
    })
    .map(drop)
}

/// Fails unless a peer has the headers of these transactions, refuses their bodies, and has [`MARKER`] in no
/// file.
pub(crate) fn ensure_erased(peer: &Solo, ids: &[String]) -> anyhow::Result<()> {
    let files = find_marker(peer)?;
    ensure!(files.is_empty(), "{} keeps erased bytes in {files:?}", peer.uri());
    for id in ids {
        let header = await_answer(peer, &format!("/v1/transactions/{id}"), |_| true)?;
        ensure!(
            header["erased"] == true && header["register"] == ORDERS && header["bodyBytes"] != 0,
            "{header}"
        );
        assert_eq!(
            request(peer, "GET", &format!("/v1/transactions/{id}/body"))?.code,
            410,
            "at {}",
            peer.uri()
        );
        let refused = peer.cli(&["get", id])?;
        ensure_one_message(&refused, &["erased"])?;
        ensure!(refused.out.is_empty(), "`get` prints a body at {}", peer.uri());
    }
    Ok(())
}
