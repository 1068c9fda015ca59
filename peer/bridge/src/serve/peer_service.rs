//! The HTTP routes of Sorcha's Peer Service, which the bridge replaces. Sorcha's gateway, command line and pages call them.
//!
//! They present the bridge's in-memory state in the JSON that Sorcha expects; fields without a counterpart here get fixed values. A
//! register is a Sorcha ledger, a docket one of its blocks, and its home the installation that writes it.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use bytes::Bytes;
use http::StatusCode;
use serde_json::{Map, Value, json};
use sorcha_cli::text::{now_unix_ms, span, time};
use sorcha_proto::v1::PeerInfo;

use crate::bridge::Bridge;
use crate::registers::{RegisterStatus, Role, SharedRegister, State as RegisterState};

/// Limit on the register ids from requests that are kept in `advertised` and in `wanted`.
const REMEMBERED_MAX: usize = 10_000;

type Shared = State<Arc<Bridge>>;

pub(super) fn routes() -> Router<Arc<Bridge>> {
    Router::new()
        .route("/health", get(async || "Healthy"))
        .route("/api/health", get(health))
        .route("/api/peers", get(list_peers))
        .route("/api/peers/health", get(peers_health))
        .route("/api/peers/connected", get(connected_peers))
        .route("/api/peers/stats", get(peer_statistics))
        .route("/api/peers/quality", get(peer_quality))
        .route("/api/peers/{id}", get(one_peer))
        .route("/api/registers/bulk-advertise", post(advertise_all))
        .route("/api/registers/available", get(available_registers))
        .route("/api/registers/subscriptions", get(subscriptions))
        .route("/api/registers/{id}/advertise", post(advertise))
        .route("/api/registers/{id}/subscribe", post(subscribe).delete(unsubscribe))
}

/// The parts of `host:port`; brackets of IPv6 are removed.
pub(super) fn host_and_port(address: &str) -> (&str, u16) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "0"));
    (host.trim_matches(['[', ']']), port.parse().unwrap_or_default())
}

fn problem(status: StatusCode, message: &str) -> Response {
    (status, Json(json!({ "error": message }))).into_response()
}

/// The fields of a JSON object, with names in lower case because .NET reads them in any case. Empty if the body is not an object.
fn fields_of(body: &[u8]) -> Map<String, Value> {
    let fields: Map<String, Value> = serde_json::from_slice(body).unwrap_or_default();
    fields.into_iter().map(|(name, value)| (name.to_ascii_lowercase(), value)).collect()
}

// Peers

fn milliseconds(peer: &PeerInfo) -> f64 {
    peer.rtt_us as f64 / 1e3
}

/// A score from 0 to 100, and Sorcha's rating for it: 100 less the peer's penalty points, or 0 without a link.
fn quality(peer: &PeerInfo) -> (u32, &'static str) {
    let score = if peer.linked { 100_u32.saturating_sub(peer.points) } else { 0 };
    let rating = match score {
        80.. => "Excellent",
        60.. => "Good",
        40.. => "Fair",
        _ => "Poor",
    };
    (score, rating)
}

/// The registers whose home is the installation of this peer.
fn registers_of(bridge: &Bridge, peer: &PeerInfo) -> Vec<Value> {
    let is_home = |register: &&Arc<SharedRegister>| register.home == peer.uri;
    let entry = |register: &Arc<SharedRegister>| {
        let status = register.status();
        json!({ "registerId": status.id, "syncState": "Active", "latestVersion": status.dockets + status.behind, "isPublic": true })
    };
    bridge.registers.iter().filter(is_home).map(entry).collect()
}

fn describe_peer(bridge: &Bridge, peer: &PeerInfo) -> Value {
    let (address, port) = host_and_port(&peer.address);
    let ((score, rating), registers) = (quality(peer), registers_of(bridge, peer));
    json!({
        "peerId": peer.name,
        "address": address,
        "port": port,
        "supportedProtocols": ["GrpcStream"],
        "firstSeen": time(peer.linked_since_unix_ms),
        "lastSeen": time(peer.last_seen_unix_ms),
        "failureCount": u8::from(!peer.last_error.is_empty()),
        "isSeedNode": false,
        "averageLatencyMs": milliseconds(peer).round() as u64,
        "isBanned": peer.banned,
        "bannedAt": null,
        "banReason": null,
        "qualityScore": f64::from(score),
        "qualityRating": rating,
        "advertisedRegisterCount": registers.len(),
        "advertisedRegisters": registers,
    })
}

async fn list_peers(State(bridge): Shared) -> Json<Vec<Value>> {
    Json(bridge.peers.read().iter().map(|peer| describe_peer(&bridge, peer)).collect())
}

async fn one_peer(State(bridge): Shared, Path(id): Path<String>) -> Response {
    match bridge.peers.read().iter().find(|peer| peer.name == id || peer.uri == id) {
        Some(peer) => Json(describe_peer(&bridge, peer)).into_response(),
        None => problem(StatusCode::NOT_FOUND, "there is no such peer"),
    }
}

/// Linked and all peers, and the mean round trip of the linked ones in milliseconds.
fn count_peers(peers: &[PeerInfo]) -> (usize, usize, f64) {
    let linked = || peers.iter().filter(|peer| peer.linked);
    let count = linked().count();
    (count, peers.len(), linked().map(milliseconds).sum::<f64>() / count.max(1) as f64)
}

/// Transactions that were submitted here and are not sealed.
fn count_submissions(bridge: &Bridge) -> usize {
    bridge.registers.iter().map(|register| register.submissions.lock().len()).sum()
}

async fn peers_health(State(bridge): Shared) -> Json<Value> {
    let peers = bridge.peers.read();
    let (healthy, total, _) = count_peers(&peers);
    // An installation without other peers is healthy; with 0, Sorcha's gateway would show an alert.
    let percentage = if total == 0 { 100.0 } else { 100.0 * healthy as f64 / total as f64 };
    let entry = |peer: &PeerInfo| {
        let (address, port) = host_and_port(&peer.address);
        json!({
            "peerId": peer.name,
            "address": address,
            "port": port,
            "lastSeen": time(peer.last_seen_unix_ms),
            "averageLatencyMs": milliseconds(peer).round() as u64,
        })
    };
    Json(json!({
        "totalPeers": total,
        "healthyPeers": healthy,
        "unhealthyPeers": total - healthy,
        "healthPercentage": percentage,
        "peers": peers.iter().filter(|peer| peer.linked).map(entry).collect::<Vec<_>>(),
    }))
}

async fn connected_peers(State(bridge): Shared) -> Json<Value> {
    let (connected, ..) = count_peers(&bridge.peers.read());
    // Sorcha's dashboard reads only the capitalised name.
    Json(json!({ "connectedPeerCount": connected, "ConnectedPeerCount": connected }))
}

async fn peer_statistics(State(bridge): Shared) -> Json<Value> {
    let peers = bridge.peers.read();
    let (healthy, total, latency) = count_peers(&peers);
    let rated = |wanted: &str| peers.iter().filter(|peer| quality(peer).1 == wanted).count();
    let score = peers.iter().map(|peer| f64::from(quality(peer).0)).sum::<f64>() / total.max(1) as f64;
    let waiting = count_submissions(&bridge);
    Json(json!({
        "timestamp": time(now_unix_ms()),
        "peerStats": {
            "totalPeers": total, "healthyPeers": healthy, "unhealthyPeers": total - healthy, "seedNodes": 0,
            "averageLatencyMs": latency, "totalFailures": peers.iter().filter(|peer| !peer.last_error.is_empty()).count(),
        },
        "qualityStats": {
            "totalTrackedPeers": total, "excellentPeers": rated("Excellent"), "goodPeers": rated("Good"),
            "fairPeers": rated("Fair"), "poorPeers": rated("Poor"), "averageQualityScore": score,
        },
        "queueStats": { "queueSize": waiting, "isEmpty": waiting == 0 },
        "circuitBreakerStats": { "totalCircuitBreakers": 0, "openCircuits": 0, "halfOpenCircuits": 0, "closedCircuits": 0 },
    }))
}

async fn peer_quality(State(bridge): Shared) -> Json<Vec<Value>> {
    let entry = |peer: &PeerInfo| {
        let (latency, (score, rating)) = (milliseconds(peer), quality(peer));
        let failures = u8::from(!peer.last_error.is_empty());
        json!({
            "peerId": peer.name,
            "averageLatencyMs": latency,
            "minLatencyMs": latency,
            "maxLatencyMs": latency,
            "successRate": if peer.linked { 1.0 } else { 0.0 },
            "totalRequests": 1,
            "successfulRequests": 1 - failures,
            "failedRequests": failures,
            "qualityScore": f64::from(score),
            "qualityRating": rating,
            "lastUpdated": time(peer.last_seen_unix_ms),
        })
    };
    Json(bridge.peers.read().iter().map(entry).collect())
}

async fn health(State(bridge): Shared) -> Json<Value> {
    let (healthy, total, latency) = count_peers(&bridge.peers.read());
    let waiting = count_submissions(&bridge);
    Json(json!({
        "status": "healthy",
        "service": "peer-service",
        "timestamp": time(now_unix_ms()),
        "version": env!("CARGO_PKG_VERSION"),
        "uptime": span(bridge.started.elapsed().as_millis() as u64),
        "metrics": {
            "totalPeers": total, "healthyPeers": healthy, "unhealthyPeers": total - healthy,
            "averageLatencyMs": latency, "queueSize": waiting,
        },
    }))
}

// Registers

/// The Register Service announces its public registers. They are only remembered: the bridge's configuration decides which are replicated.
async fn advertise_all(State(bridge): Shared, body: Bytes) -> Json<Value> {
    let fields = fields_of(&body);
    let items = fields.get("advertisements").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    let ids = items.iter().filter_map(|item| item["registerId"].as_str().or(item["RegisterId"].as_str()));
    let named: BTreeSet<String> = ids.take(REMEMBERED_MAX).map(str::to_owned).collect();
    let mut advertised = bridge.advertised.lock();
    let added = named.difference(&advertised).count();
    let is_whole = fields.get("fullsync").and_then(Value::as_bool).unwrap_or(false);
    let removed = if is_whole { advertised.difference(&named).count() } else { 0 };
    if is_whole {
        advertised.clone_from(&named);
    } else if advertised.len() < REMEMBERED_MAX {
        advertised.extend(named.iter().cloned());
    }
    Json(
        json!({ "processed": items.len(), "added": added, "updated": named.len() - added, "removed": removed }),
    )
}

async fn advertise(State(bridge): Shared, Path(id): Path<String>, body: Bytes) -> Json<Value> {
    let is_public = fields_of(&body).get("ispublic").and_then(Value::as_bool).unwrap_or(false);
    let mut advertised = bridge.advertised.lock();
    if !is_public {
        advertised.remove(&id);
    } else if advertised.len() < REMEMBERED_MAX {
        advertised.insert(id.clone());
    }
    Json(json!({ "registerId": id, "isPublic": is_public }))
}

async fn available_registers(State(bridge): Shared) -> Json<Vec<Value>> {
    let entry = |register: &Arc<SharedRegister>| {
        let status = register.status();
        let total = status.dockets + status.behind;
        json!({
            "registerId": status.id,
            "name": status.name,
            "description": null,
            "peerCount": 1,
            "latestVersion": total,
            "latestDocketVersion": total.saturating_sub(1),
            "isPublic": true,
            "fullReplicaPeerCount": 1,
        })
    };
    Json(bridge.registers.iter().map(entry).collect())
}

/// A register in the words of Sorcha's Peer Service.
fn describe_subscription(status: &RegisterStatus) -> Value {
    let total = status.dockets + status.behind;
    let state = match (status.state, status.role) {
        (RegisterState::Failed, _) => "Error",
        (RegisterState::Waiting, _) => "Subscribing",
        (_, Role::Home) => "Active",
        (RegisterState::Behind, _) => "Syncing",
        (RegisterState::Current, _) => "FullyReplicated",
    };
    let progress =
        if total == 0 { 0.0 } else { (1000.0 * status.dockets as f64 / total as f64).round() / 10.0 };
    json!({
        "registerId": status.id,
        "mode": "FullReplica",
        "syncState": state,
        "lastSyncedDocketVersion": status.dockets.saturating_sub(1),
        "lastSyncedTransactionVersion": status.transactions,
        "totalDocketsInChain": total,
        "syncProgressPercent": progress,
        "canParticipateInValidation": status.role == Role::Home,
        "isReceiving": status.error.is_empty(),
        "lastSyncAt": (status.updated_unix_ms > 0).then(|| time(status.updated_unix_ms)),
        "consecutiveFailures": status.failures,
        "errorMessage": (!status.error.is_empty()).then_some(&status.error),
    })
}

/// A register that a person wants, but whose home is not configured.
fn describe_wanted(id: &str) -> Value {
    let error = "add the register with its home to the bridge's setting `registers`".to_owned();
    describe_subscription(&RegisterStatus { id: id.to_owned(), error, ..RegisterStatus::default() })
}

async fn subscriptions(State(bridge): Shared) -> Json<Vec<Value>> {
    let subscribed = bridge.registers.iter().filter(|register| *register.is_subscribed.borrow());
    let mut list: Vec<Value> = subscribed.map(|register| describe_subscription(&register.status())).collect();
    list.extend(bridge.wanted.lock().iter().map(|id| describe_wanted(id)));
    Json(list)
}

async fn subscribe(State(bridge): Shared, Path(id): Path<String>, body: Bytes) -> Response {
    let mode = fields_of(&body).get("mode").and_then(Value::as_str).map(str::to_ascii_lowercase);
    if !matches!(mode.as_deref(), Some("full-replica" | "forward-only")) {
        return problem(StatusCode::BAD_REQUEST, "mode must be full-replica or forward-only");
    }
    let already = || problem(StatusCode::CONFLICT, "the register is subscribed already");
    let Some(register) = bridge.register(&id) else {
        let mut wanted = bridge.wanted.lock();
        if wanted.len() >= REMEMBERED_MAX || !wanted.insert(id.clone()) {
            return already();
        }
        return (StatusCode::CREATED, Json(describe_wanted(&id))).into_response();
    };
    if register.is_subscribed.send_replace(true) {
        return already();
    }
    (StatusCode::CREATED, Json(describe_subscription(&register.status()))).into_response()
}

async fn unsubscribe(State(bridge): Shared, Path(id): Path<String>) -> Response {
    let was_subscribed = match bridge.register(&id) {
        // The home of a register serves its replicas in any case.
        Some(register) if register.role == Role::Home => false,
        Some(register) => register.is_subscribed.send_replace(false),
        None => bridge.wanted.lock().remove(&id),
    };
    if !was_subscribed {
        return problem(StatusCode::NOT_FOUND, "the register is not subscribed");
    }
    Json(json!({ "registerId": id, "unsubscribed": true, "cacheRetained": true })).into_response()
}
