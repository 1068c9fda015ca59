//! Compares a running peer with `expected.json`. That file lists each transaction once, and refers to it by
//! its index elsewhere.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Context as _;
use bytes::Bytes;
use http::{Method, Request};
use http_body_util::Full;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use sorcha_e2e::client::{SOON, get, items, request, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::released::released;
use sorcha_e2e::rest::Rest;
use sorcha_e2e::{http_client, wait};

use crate::released::assert_includes;

pub(super) fn read_expected() -> anyhow::Result<Value> {
    Ok(serde_json::from_slice(&std::fs::read(released("012bf8a/expected.json"))?)?)
}

/// Configures the peer for a stored network, with folders of an extracted archive.
pub(super) fn configure(
    peer: &Solo,
    network: &str,
    state: &Path,
    tls: &Path,
    more: &str,
) -> anyhow::Result<()> {
    peer.configure(&format!(
        "{more}discovery: {{lan: false, heartbeatInterval: 2s}}\nnat: {{portMapping: false}}\n"
    ))?;
    let configuration = std::fs::read_to_string(peer.config_file())?
        .replace("networkId: solo", &format!("networkId: {network}"))
        .replace(&*peer.state().to_string_lossy(), &state.to_string_lossy())
        .replace(&*peer.path().join("tls").to_string_lossy(), &tls.to_string_lossy());
    Ok(std::fs::write(peer.config_file(), configuration)?)
}

/// Whether a stored mute, invitation or idempotency key that expires at this time outlasts the test.
pub(super) fn is_unexpired(expires_unix_ms: &Value) -> bool {
    expires_unix_ms.as_i64().expect("a time") > jiff::Timestamp::now().as_millisecond() + 3_600_000
}

pub(super) fn look_up<'a>(transactions: &'a Value, index: &Value) -> &'a Value {
    &transactions[index.as_u64().expect("an index") as usize]
}

/// The transactions that `rows` refers to. A row is an index, or a list of index, position and time of
/// arrival.
pub(super) fn select(transactions: &Value, rows: &Value) -> Vec<Value> {
    let resolve = |row: &Value| {
        let [index, position, received] = items(row) else { return look_up(transactions, row).clone() };
        let mut transaction = look_up(transactions, index).clone();
        transaction["position"] = position.clone();
        transaction["receivedUnixMs"] = received.clone();
        transaction
    };
    items(rows).iter().map(resolve).collect()
}

pub(super) fn collect_field<'a>(objects: &'a [Value], field: &str) -> BTreeSet<&'a str> {
    objects.iter().map(|object| text(&object[field])).collect()
}

/// The SHA-256 of a body, or the status with which the peer refuses it.
pub(super) fn hash_body(peer: &Solo, transaction: &Value) -> anyhow::Result<Value> {
    let path = format!("/v1/transactions/{}/body", text(&transaction["id"]));
    let request = Request::get(path).header("host", peer.api()).body(Full::new(Bytes::new()))?;
    let response = http_client::send(&peer.api(), request, |_| false)?;
    Ok(match response.status {
        200 => hex::encode(Sha256::digest(&response.body)).into(),
        status => status.into(),
    })
}

/// The peer holds exactly these transactions, in this order.
pub(super) fn check_transactions(peer: &Solo, wanted: &[Value]) -> anyhow::Result<()> {
    let mut wanted = wanted.to_vec();
    for transaction in &mut wanted {
        let hash =
            transaction.as_object_mut().and_then(|fields| fields.remove("sha256")).context("a hash")?;
        let answer = if transaction["erased"] == true { json!(410) } else { hash };
        assert_eq!(hash_body(peer, transaction)?, answer, "the body of {transaction}");
    }
    assert_includes(
        &get(peer, "/v1/transactions?limit=1000")?["transactions"],
        &wanted.into(),
        "transactions",
    );
    let healthy = json!({ "damaged": 0, "damageUncounted": false, "storeFault": "", "quarantined": 0 });
    assert_includes(&get(peer, "/v1/status")?, &healthy, "status");
    Ok(())
}

pub(super) fn check_registers(peer: &Solo, wanted: &Value) -> anyhow::Result<()> {
    let listed = get(peer, "/v1/registers")?;
    assert_eq!(
        collect_field(items(&listed["registers"]), "name"),
        collect_field(items(&wanted["registers"]), "name")
    );
    for register in items(&wanted["registers"]) {
        let name = text(&register["name"]);
        let found = get(peer, &format!("/v1/registers/{name}"))?;
        assert_includes(&found, register, name);
        assert_eq!(
            items(&found["pendingRemovals"]).len(),
            items(&register["pendingRemovals"]).len(),
            "{found}"
        );
        let erasures = request(peer, "GET", &format!("/v1/registers/{name}/erasures"))?.json();
        assert_includes(&items(&erasures["erasures"]).into(), &wanted["erasures"][name], "erasures");
    }
    Ok(())
}

pub(super) fn check_admin_log_and_mutes(peer: &Solo, wanted: &Value) -> anyhow::Result<()> {
    let log = get(peer, "/v1/events/admin?recent=1000")?;
    // The start may have added entries.
    let stored = items(&log["events"]).iter().take(items(&wanted["adminLog"]).len()).cloned().collect();
    assert_includes(&stored, &wanted["adminLog"], "admin log");
    if items(&wanted["mutes"]).iter().all(|mute| is_unexpired(&mute["untilUnixMs"])) {
        assert_includes(&get(peer, "/v1/problems")?["mutes"], &wanted["mutes"], "mutes");
    }
    Ok(())
}

/// Reads each cursor to its end. A name with a slash is a cursor of the port for applications.
pub(super) fn check_cursors(
    peer: &Solo,
    port: Option<&Rest>,
    transactions: &Value,
    cursors: &Value,
) -> anyhow::Result<()> {
    let cursors = cursors.as_object().context("cursors by name")?;
    let listed = get(peer, "/v1/cursors")?;
    assert_eq!(
        collect_field(items(&listed["cursors"]), "name"),
        cursors.keys().map(String::as_str).collect()
    );
    for (name, wanted) in cursors {
        let reader = match name.split_once('/') {
            Some((_, cursor)) => CursorReader { peer, port, cursor },
            None => CursorReader { peer, port: None, cursor: name },
        };
        for part in std::iter::once(wanted).chain(wanted.get("heldBack")) {
            let due = select(transactions, &part["delivers"]);
            let delivered = reader.take_all(text(&part["query"]), due.len())?;
            let ids: Value = due.iter().map(|transaction| json!({ "id": transaction["id"] })).collect();
            assert_includes(&delivered.into(), &ids, name);
        }
        assert_includes(&reader.call(&Method::GET, "parked")?["parked"], &wanted["parked"], name);
        for parked in items(&wanted["parked"]) {
            reader.call(&Method::POST, &format!("parked/retry?id={}", text(&parked["id"])))?;
            let delivered = reader.take_all(text(&wanted["query"]), 1)?;
            assert_includes(&delivered.into(), &json!([{ "id": parked["id"] }]), name);
        }
    }
    Ok(())
}

struct CursorReader<'a> {
    peer: &'a Solo,
    /// Without it, the reader calls the local API.
    port: Option<&'a Rest>,
    cursor: &'a str,
}

impl CursorReader<'_> {
    fn call(&self, method: &Method, action: &str) -> anyhow::Result<Value> {
        let path = format!("/v1/cursors/{}/{action}", self.cursor);
        Ok(match self.port {
            Some(port) => port.send(method, &path, "text/plain", None)?.body,
            None => request(self.peer, method.as_str(), &path)?.json(),
        })
    }

    /// Waits for `count_min` events, and continues until a batch is empty.
    fn take_all(&self, query: &str, count_min: usize) -> anyhow::Result<Vec<Value>> {
        let take_over = if self.port.is_some() { "&takeOver=true" } else { "" };
        let take = format!("take?wait=200ms&{query}{take_over}");
        let has_events = |batch: &Value| !items(&batch["events"]).is_empty();
        let mut events = Vec::new();
        while events.len() < count_min {
            // A serving peer that starts alone first waits for the other serving peers.
            let mut batch =
                wait::for_answer(self.cursor, SOON, || self.call(&Method::POST, &take), has_events)?;
            while has_events(&batch) {
                events.extend_from_slice(items(&batch["events"]));
                batch = self.call(&Method::POST, &format!("{take}&done={}", text(&batch["batch"])))?;
            }
        }
        Ok(events)
    }
}
