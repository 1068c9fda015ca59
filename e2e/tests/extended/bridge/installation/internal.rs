//! The internal routes of a later Register Service. They follow Sorcha's source; no real service has
//! confirmed them.

use std::sync::{Arc, Mutex};

use axum::extract::{Path, Request, State};
use axum::middleware::{self, Next};
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use http::StatusCode;
use serde_json::{Value, json};
use sorcha_e2e::client::text;

use super::docket::{milliseconds, now};
use super::server::{lock, send};
use super::store::Store;
use super::tenant::{Claims, Tokens};

const CLOCK_SKEW_MAX_MS: u64 = 300_000;

type Shared = State<Arc<Mutex<Store>>>;

/// How the Register Service calls its Peer Service, which is the bridge.
#[derive(Clone)]
struct PeerService {
    address: String,
    tokens: Tokens,
}

pub(super) fn routes(store: Arc<Mutex<Store>>, tokens: Tokens, bridge: &str) -> Router {
    let peer_service = PeerService { address: bridge.to_owned(), tokens: tokens.clone() };
    Router::new()
        .route("/api/internal/registers", get(list_summaries))
        .route("/api/internal/register-subscriptions", post(change_subscription))
        .route("/api/internal/register-sync-status", post(set_sync_state))
        .route("/api/internal/registers/{id}/peer-height-observation", post(observe_height))
        .route_layer(middleware::from_fn_with_state((Arc::clone(&store), tokens), check_request))
        .layer(Extension(peer_service))
        .with_state(store)
}

async fn check_request(
    State((store, tokens)): State<(Arc<Mutex<Store>>, Tokens)>,
    request: Request,
    next: Next,
) -> Result<Response, StatusCode> {
    if !lock(&store).is_later {
        return Err(StatusCode::NOT_FOUND);
    }
    tokens.demand(request.headers(), Claims::is_service)?;
    Ok(next.run(request).await)
}

async fn list_summaries(State(store): Shared) -> Json<Vec<Value>> {
    let store = lock(&store);
    let summaries = store.registers.iter().map(|(id, register)| {
        json!({ "id": id, "name": register.record["name"], "height": register.height(), "status": "Online" })
    });
    Json(summaries.collect())
}

async fn change_subscription(
    State(store): Shared,
    Extension(peer_service): Extension<PeerService>,
    Json(request): Json<Value>,
) -> StatusCode {
    if request["action"] != "unsubscribe" {
        return create_placeholder(&store, &request);
    }
    let id = text(&request["registerId"]);
    let is_remote =
        lock(&store).registers.get(id).is_some_and(|register| !register.record["syncState"].is_null());
    if is_remote {
        // Sorcha waits for its Peer Service, and ignores the answer.
        let path = format!("/api/registers/{id}/subscribe");
        let token = peer_service.tokens.service();
        let unsubscribe = move || send(&peer_service.address, "DELETE", &path, Some(&token), "");
        drop(tokio::task::spawn_blocking(unsubscribe).await);
        let mut store = lock(&store);
        store.registers.remove(id);
        store.deletions += 1;
    }
    StatusCode::OK
}

/// Sorcha then subscribes at its Peer Service. Tests make that call themselves.
fn create_placeholder(store: &Mutex<Store>, request: &Value) -> StatusCode {
    let mut store = lock(store);
    let id = text(&request["registerId"]);
    if id.is_empty() || request["action"] != "subscribe" {
        return StatusCode::BAD_REQUEST;
    }
    if !store.registers.contains_key(id) {
        let name = request["registerName"].as_str().unwrap_or("Syncing...");
        store.create(&json!({ "registerId": id, "name": name, "description": request["description"], "syncState": "Syncing" }));
    }
    StatusCode::OK
}

async fn set_sync_state(State(store): Shared, Json(report): Json<Value>) -> Result<(), StatusCode> {
    let mut store = lock(&store);
    let register = store.registers.get_mut(text(&report["registerId"])).ok_or(StatusCode::NOT_FOUND)?;
    register.record["syncState"] = Value::from(match text(&report["syncState"]) {
        "Subscribing" | "Syncing" => "Syncing",
        "FullyReplicated" | "Active" => "CaughtUp",
        "Error" => "Error",
        _ => "Indeterminate",
    });
    Ok(())
}

async fn observe_height(
    State(store): Shared,
    Path(id): Path<String>,
    Json(report): Json<Value>,
) -> Result<StatusCode, StatusCode> {
    let skew = milliseconds(&report["observedAt"]).abs_diff(milliseconds(&now()));
    if report["registerId"] != id || text(&report["sourcePeerId"]).is_empty() || skew > CLOCK_SKEW_MAX_MS {
        return Err(StatusCode::BAD_REQUEST);
    }
    lock(&store).registers.get_mut(&id).ok_or(StatusCode::NOT_FOUND)?.network_height =
        report["networkHeight"].as_u64();
    Ok(StatusCode::ACCEPTED)
}
