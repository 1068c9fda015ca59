//! Plays the calls that unmodified Sorcha services make to their Peer Service.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::network::Network;
use sorcha_e2e::plain;

use crate::bridge::REGISTER;
use crate::bridge::installation::Installation;
use crate::bridge::installation::grpc::{self, call};
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::program::{Bridge, ask_with_secret};

const OK: &str = "0";
const UNAVAILABLE: &str = "14";

/// JSON that .NET's callers can read: of each kind a value, lists with one item that all items are like.
fn shapes() -> [(&'static str, Value); 8] {
    let peer = json!({
        "peerId": "", "address": "", "port": 1, "supportedProtocols": [""], "firstSeen": "", "lastSeen": "", "failureCount": 1, "isSeedNode": false,
        "averageLatencyMs": 1, "isBanned": false, "qualityScore": 0.5, "qualityRating": "", "advertisedRegisterCount": 1,
        "advertisedRegisters": [{ "registerId": "", "syncState": "", "latestVersion": 1, "isPublic": false }],
    });
    let statistics = json!({
        "timestamp": "",
        "peerStats": { "totalPeers": 1, "healthyPeers": 1, "unhealthyPeers": 1, "seedNodes": 1, "averageLatencyMs": 0.5, "totalFailures": 1 },
        "qualityStats": { "totalTrackedPeers": 1, "excellentPeers": 1, "goodPeers": 1, "fairPeers": 1, "poorPeers": 1, "averageQualityScore": 0.5 },
        "queueStats": { "queueSize": 1, "isEmpty": false },
        "circuitBreakerStats": { "totalCircuitBreakers": 1, "openCircuits": 1, "halfOpenCircuits": 1, "closedCircuits": 1 },
    });
    [
        ("/api/peers", json!([peer])),
        ("/api/peers/connected", json!({ "connectedPeerCount": 1 })),
        ("/api/peers/stats", statistics),
        (
            "/api/peers/health",
            json!({
                "totalPeers": 1, "healthyPeers": 1, "unhealthyPeers": 1, "healthPercentage": 0.5,
                "peers": [{ "peerId": "", "address": "", "port": 1, "lastSeen": "", "averageLatencyMs": 1 }],
            }),
        ),
        (
            "/api/peers/quality",
            json!([{
                "peerId": "", "averageLatencyMs": 0.5, "minLatencyMs": 0.5, "maxLatencyMs": 0.5, "successRate": 0.5, "totalRequests": 1,
                "successfulRequests": 1, "failedRequests": 1, "qualityScore": 0.5, "qualityRating": "", "lastUpdated": "",
            }]),
        ),
        (
            "/api/registers/available",
            json!([{
                "registerId": "", "peerCount": 1, "latestVersion": 1, "latestDocketVersion": 1, "isPublic": false, "fullReplicaPeerCount": 1,
            }]),
        ),
        (
            "/api/registers/subscriptions",
            json!([{
                "registerId": "", "mode": "", "syncState": "", "lastSyncedDocketVersion": 1, "lastSyncedTransactionVersion": 1,
                "totalDocketsInChain": 1, "syncProgressPercent": 0.5, "canParticipateInValidation": false, "isReceiving": false,
                "consecutiveFailures": 1,
            }]),
        ),
        (
            "/api/health",
            json!({ "status": "", "service": "", "timestamp": "", "version": "", "uptime": "", "metrics": {} }),
        ),
    ]
}

/// Fails where a value is missing or of another kind. A whole number may stand for one with decimals, not the
/// other way round.
fn fit(value: &Value, shape: &Value, path: &str) -> anyhow::Result<()> {
    match (value, shape) {
        (Value::Object(fields), Value::Object(wanted)) => {
            for (name, shape) in wanted {
                let value = fields.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
                fit(
                    value.with_context(|| format!("{path}.{name} is missing"))?.1,
                    shape,
                    &format!("{path}.{name}"),
                )?;
            }
            Ok(())
        }
        (Value::Array(items), Value::Array(shape)) => {
            items.iter().enumerate().try_for_each(|(at, item)| fit(item, &shape[0], &format!("{path}[{at}]")))
        }
        (Value::Number(number), Value::Number(wanted)) => {
            ensure!(wanted.is_f64() || !number.is_f64(), "{path} is {number}, no whole number");
            Ok(())
        }
        _ => {
            ensure!(std::mem::discriminant(value) == std::mem::discriminant(shape), "{path} is {value}");
            Ok(())
        }
    }
}

/// All calls of the services, the command line and the pages.
fn play(bridge: &Bridge, installation: &Installation) -> anyhow::Result<()> {
    let address = &installation.bridge_grpc;
    let (status, peers) = grpc::get_peer_list(address)?;
    ensure!(status == OK, "GetPeerList: {status}");
    // Field 6 of a peer would make it a validator whose vote is waited for. Its key is 0x32, which no other
    // field has here.
    ensure!(!has_capabilities(&peers)?, "a peer would be asked to vote");

    let (status, answer) = grpc::send_message(address, &vec![b'x'; 8 << 20])?;
    ensure!(status == OK && answer.starts_with(&[0x08, 1]), "SendMessage: {status} {answer:?}");

    let (status, answer) = call(address, "sorcha.peer.DocketSyncService/GetLatestDocketNumber", &[])?;
    ensure!(status == OK && answer.is_empty(), "a network is said to be available: {status} {answer:?}");
    let (status, _) = call(address, "sorcha.peer.DocketSyncService/SyncDockets", &[])?;
    ensure!(status == UNAVAILABLE, "SyncDockets: {status}");

    ensure!(plain::ask(&bridge.http, "/health") == Some((200, "Healthy".to_owned())));
    for (path, shape) in shapes() {
        let (code, text) = ask_with_secret(&bridge.http, path).with_context(|| path.to_owned())?;
        ensure!(code == 200, "{path}: {code}");
        fit(&serde_json::from_str(&text)?, &shape, path)?;
    }

    let advertised = json!({ "advertisements": [{ "registerId": REGISTER, "name": "n", "isPublic": true }], "fullSync": true });
    let answer = bridge.send("POST", "/api/registers/bulk-advertise", None, &advertised)?;
    ensure!(answer.code == 200 && answer.json()["processed"] == 1, "{answer:?}");
    let path = format!("/api/registers/{REGISTER}/advertise");
    let answer = bridge.send("POST", &path, None, &json!({ "isPublic": true }))?;
    ensure!(answer.code == 200, "{answer:?}");
    Ok(())
}

/// Whether a peer in the list has field 6. All fields here have keys of one byte.
fn has_capabilities(list: &[u8]) -> anyhow::Result<bool> {
    let mut rest = list;
    while let [key, tail @ ..] = rest {
        let (value, after) = read_varint(tail)?;
        rest = after;
        if key & 7 == 2 {
            let (content, after) = rest.split_at_checked(value as usize).context("a field is cut off")?;
            // Field 1 of the list is a peer.
            if *key == 0x0a && keys(content)?.contains(&(6 << 3 | 2)) {
                return Ok(true);
            }
            rest = after;
        }
    }
    Ok(false)
}

fn keys(mut rest: &[u8]) -> anyhow::Result<Vec<u8>> {
    let mut keys = Vec::new();
    while let [key, tail @ ..] = rest {
        keys.push(*key);
        let (value, after) = read_varint(tail)?;
        let skipped = if key & 7 == 2 { value as usize } else { 0 };
        rest = after.get(skipped..).context("a field is cut off")?;
    }
    Ok(keys)
}

fn read_varint(bytes: &[u8]) -> anyhow::Result<(u64, &[u8])> {
    let end = bytes.iter().position(|byte| byte & 0x80 == 0).context("a number is cut off")?;
    let value = bytes[..=end].iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f));
    Ok((value, &bytes[end + 1..]))
}

#[test]
fn sorchas_services_get_their_answers_with_ten_peers_and_with_none() -> anyhow::Result<()> {
    skip_without_redis!();
    for peers in [10, 1] {
        let network = Network::start("bridge-calls", peers)?;
        network.await_linked(peers as usize)?;
        let installation = Installation::start()?;
        let mut bridge =
            Bridge::prepare(&network.path().join("bridge.log"), &network.endpoint("-0")?.api, &installation);
        bridge.set("REGISTERS", format!("{REGISTER}=spiffe://example.org/other/peer"));
        bridge.start()?;
        bridge.await_answer("/api/peers/connected", |answer| answer["connectedPeerCount"] == peers - 1)?;
        play(&bridge, &installation).with_context(|| format!("with {} other peers", peers - 1))?;
    }
    Ok(())
}
