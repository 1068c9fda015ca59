//! Implements the peer and health routes of Sorcha's Peer Service, which the bridge replaces. Sorcha's
//! gateway, command line and web pages call them.
//!
//! The routes return the local peer's state in the JSON format that Sorcha expects. Statistics that the
//! bridge does not collect are zero.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::routing::{get, post};
use axum::{Json, Router};
use bytes::Bytes;
use http::HeaderMap;
use serde_json::{Value, json};
use sorcha_cli::text::{now_unix_ms, span, time};
use sorcha_proto::v1::{BanRequest, PeerInfo, UnbanRequest};

use super::access::{SignedIn, demand, fields_of};
use crate::bridge::Bridge;
use crate::commands::refusal::Refusal;
use crate::installation::callers::Right;
use crate::network::error::PeerError;
use crate::network::view::PeerView;
use crate::registers::offers::Offer;
use crate::registers::status::Visibility;

/// Of a ban (node.proto).
const REASON_CHARS_MAX: usize = 200;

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
        .route("/api/peers/{id}/ban", post(ban).delete(unban))
        .route("/api/peers/{id}/reset", post(reset))
}

/// The parts of `host:port`; brackets of IPv6 are removed.
pub(super) fn host_and_port(address: &str) -> (&str, u16) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "0"));
    (host.trim_matches(['[', ']']), port.parse().unwrap_or_default())
}

fn milliseconds(peer: &PeerInfo) -> f64 {
    peer.rtt_us as f64 / 1e3
}

/// A score from 0 to 100, and Sorcha's rating for it: 100 less the peer's penalty points, or 0 without a
/// link.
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

fn describe_peer(bridge: &Bridge, offers: &[Offer], peer: &PeerInfo) -> Value {
    let register = |offer: &Offer| {
        let is_public = offer.sharing == Visibility::Public;
        json!({ "registerId": offer.id, "syncState": "Active", "latestVersion": offer.dockets, "isPublic": is_public })
    };
    let registers: Vec<Value> = offers.iter().filter(|offer| offer.home == peer.uri).map(register).collect();
    let (address, port) = host_and_port(&peer.address);
    let (score, rating) = quality(peer);
    let ban = describe_ban(bridge, peer);
    let counts = bridge.link_counters.lock().of(peer);
    json!({
        "peerId": peer.name,
        "address": address,
        "port": port,
        "supportedProtocols": ["GrpcStream"],
        "firstSeen": time(peer.linked_since_unix_ms),
        "lastSeen": time(peer.last_seen_unix_ms),
        "failureCount": counts.failures,
        "isSeedNode": false,
        "averageLatencyMs": milliseconds(peer).round() as u64,
        "isBanned": peer.banned,
        "bannedAt": ban["bannedAt"],
        "banReason": ban["banReason"],
        "qualityScore": f64::from(score),
        "qualityRating": rating,
        "advertisedRegisterCount": registers.len(),
        "advertisedRegisters": registers,
    })
}

async fn list_peers(State(bridge): Shared, _: SignedIn) -> Json<Vec<Value>> {
    let offers = bridge.offers();
    Json(bridge.view().peers.iter().map(|peer| describe_peer(&bridge, &offers, peer)).collect())
}

async fn one_peer(
    State(bridge): Shared,
    _: SignedIn,
    Path(id): Path<String>,
) -> Result<Json<Value>, Refusal> {
    Ok(Json(describe_peer(&bridge, &bridge.offers(), &find_peer(&bridge.view(), &id)?)))
}

/// Linked and all peers, and the mean round trip of the linked ones in milliseconds.
fn count_peers(peers: &[PeerInfo]) -> (usize, usize, f64) {
    let linked = || peers.iter().filter(|peer| peer.linked);
    let count = linked().count();
    (count, peers.len(), linked().map(milliseconds).sum::<f64>() / count.max(1) as f64)
}

/// Transactions that were submitted here and are not sealed.
fn count_submissions(bridge: &Bridge) -> usize {
    bridge.registers.read().iter().map(|register| register.submissions.lock().len()).sum()
}

async fn peers_health(State(bridge): Shared) -> Json<Value> {
    let peers = &bridge.view().peers;
    let (healthy, total, _) = count_peers(peers);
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
    let (connected, ..) = count_peers(&bridge.view().peers);
    // Sorcha's dashboard reads only the capitalised name.
    Json(json!({ "connectedPeerCount": connected, "ConnectedPeerCount": connected }))
}

async fn peer_statistics(State(bridge): Shared) -> Json<Value> {
    let peers = &bridge.view().peers;
    let (healthy, total, latency) = count_peers(peers);
    let rated = |wanted: &str| peers.iter().filter(|peer| quality(peer).1 == wanted).count();
    let score = peers.iter().map(|peer| f64::from(quality(peer).0)).sum::<f64>() / total.max(1) as f64;
    let failures: u32 = peers.iter().map(|peer| bridge.link_counters.lock().of(peer).failures).sum();
    let waiting = count_submissions(&bridge);
    Json(json!({
        "timestamp": time(now_unix_ms()),
        "peerStats": {
            "totalPeers": total, "healthyPeers": healthy, "unhealthyPeers": total - healthy, "seedNodes": 0,
            "averageLatencyMs": latency, "totalFailures": failures,
        },
        "qualityStats": {
            "totalTrackedPeers": total, "excellentPeers": rated("Excellent"), "goodPeers": rated("Good"),
            "fairPeers": rated("Fair"), "poorPeers": rated("Poor"), "averageQualityScore": score,
        },
        "queueStats": { "queueSize": waiting, "isEmpty": waiting == 0 },
        "circuitBreakerStats": { "totalCircuitBreakers": 0, "openCircuits": 0, "halfOpenCircuits": 0, "closedCircuits": 0 },
    }))
}

async fn peer_quality(State(bridge): Shared, _: SignedIn) -> Json<Vec<Value>> {
    let entry = |peer: &PeerInfo| {
        let latency = milliseconds(peer);
        let (score, rating) = quality(peer);
        let counts = bridge.link_counters.lock().of(peer);
        json!({
            "peerId": peer.name,
            "averageLatencyMs": latency,
            "minLatencyMs": counts.rtt_min_us as f64 / 1e3,
            "maxLatencyMs": counts.rtt_max_us as f64 / 1e3,
            // Peers exchange streams, not requests.
            "successRate": 0.0,
            "totalRequests": 0,
            "successfulRequests": 0,
            "failedRequests": 0,
            "qualityScore": f64::from(score),
            "qualityRating": rating,
            "lastUpdated": time(peer.last_seen_unix_ms),
        })
    };
    Json(bridge.view().peers.iter().map(entry).collect())
}

async fn health(State(bridge): Shared) -> Json<Value> {
    let (healthy, total, latency) = count_peers(&bridge.view().peers);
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

/// Sorcha's answer about a ban.
fn describe_ban(bridge: &Bridge, peer: &PeerInfo) -> Value {
    let view = bridge.view();
    let ban = view.bans.iter().find(|ban| ban.who == peer.uri);
    json!({
        "peerId": peer.name,
        "isBanned": peer.banned,
        "bannedAt": ban.map(|ban| time(ban.since_unix_ms)),
        "banReason": ban.map(|ban| &ban.reason).filter(|reason| !reason.is_empty()),
    })
}

/// The peer that a request to manage one names, as it is now.
async fn managed_peer(bridge: &Bridge, headers: &HeaderMap, id: &str) -> Result<PeerInfo, Refusal> {
    demand(bridge, headers, Right::ManagePeers).await?;
    find_peer(&*bridge.refresh_view().await?, id)
}

fn find_peer(view: &PeerView, id: &str) -> Result<PeerInfo, Refusal> {
    view.peer(id).cloned().ok_or_else(|| Refusal::not_found("there is no such peer"))
}

async fn ban(
    State(bridge): Shared,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<Value>, Refusal> {
    let peer = managed_peer(&bridge, &headers, &id).await?;
    if peer.banned {
        return Err(Refusal::conflict("the peer is banned already"));
    }
    let fields = fields_of(&body);
    let reason =
        fields.get("reason").and_then(Value::as_str).unwrap_or_default().replace(char::is_control, " ");
    let request = BanRequest {
        who: peer.uri.clone(),
        reason: reason.chars().take(REASON_CHARS_MAX).collect(),
        duration_ms: 0,
    };
    bridge.peer.client().await?.node().ban(request).await.map_err(PeerError::from)?;
    bridge.refresh_view().await?;
    Ok(Json(describe_ban(&bridge, &PeerInfo { banned: true, ..peer })))
}

async fn unban(
    State(bridge): Shared,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> Result<Json<Value>, Refusal> {
    let peer = managed_peer(&bridge, &headers, &id).await?;
    if !peer.banned {
        return Err(Refusal::conflict("the peer is not banned"));
    }
    let request = UnbanRequest { who: peer.uri.clone() };
    bridge.peer.client().await?.node().unban(request).await.map_err(PeerError::from)?;
    if bridge.refresh_view().await?.bans.iter().any(|ban| ban.who == peer.uri) {
        return Err(Refusal::conflict("the peer's configuration bans it: remove the ban there"));
    }
    Ok(Json(describe_ban(&bridge, &PeerInfo { banned: false, ..peer })))
}

async fn reset(
    State(bridge): Shared,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> Result<Json<Value>, Refusal> {
    let peer = managed_peer(&bridge, &headers, &id).await?;
    let before = bridge.link_counters.lock().reset_failures(&peer);
    Ok(Json(json!({ "peerId": peer.name, "failureCount": 0, "previousFailureCount": before })))
}
