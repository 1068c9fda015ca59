//! Implements the register routes of Sorcha's Peer Service, which the bridge replaces. Sorcha's Register
//! Service, command line and web pages call them.
//!
//! The Peer Service has a cache of registers, but the bridge has none. The routes for that cache act on the
//! copy in the Register Service.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::{Path, RawQuery, State};
use axum::routing::{delete, get, post};
use axum::{Json, Router};
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use serde_json::{Value, json};
use sorcha_cli::text::time;

use super::access::{SignedIn, demand, fields_of};
use crate::bridge::Bridge;
use crate::commands::refusal::Refusal;
use crate::commands::repair::{check_deletable, delete_copy};
use crate::commands::subscribe::{self, SubscribeRequest};
use crate::config::parse_organisation;
use crate::installation::callers::{Caller, Right};
use crate::installation::services::Register;
use crate::registers::offers::Offer;
use crate::registers::plan::{Activity, Role};
use crate::registers::status::{RegisterStatus, State as RegisterState, Visibility};
use crate::tasks::supervisor::Supervisor;

/// Limit on the register ids from requests that are kept in `advertised`.
const REMEMBERED_MAX: usize = 10_000;

type Shared = State<Arc<Supervisor>>;

pub(super) fn routes() -> Router<Arc<Supervisor>> {
    Router::new()
        .route("/api/registers/bulk-advertise", post(advertise_all))
        .route("/api/registers/available", get(available_registers))
        .route("/api/registers/subscriptions", get(subscriptions))
        .route("/api/registers/cache", get(list_copies))
        .route("/api/registers/{id}/advertise", post(advertise))
        .route("/api/registers/{id}/subscribe", post(subscribe).delete(unsubscribe))
        .route("/api/registers/{id}/cache", delete(purge))
}

/// The Register Service announces its public registers. They are only remembered: what `share.advertised`
/// shares is read from their records, since any caller can send this.
async fn advertise_all(State(supervisor): Shared, body: Bytes) -> Json<Value> {
    let fields = fields_of(&body);
    let items = fields.get("advertisements").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    let ids = items.iter().filter_map(|item| item["registerId"].as_str().or(item["RegisterId"].as_str()));
    let named: BTreeSet<String> = ids.take(REMEMBERED_MAX).map(str::to_owned).collect();
    let mut advertised = supervisor.bridge.advertised.lock();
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

async fn advertise(State(supervisor): Shared, Path(id): Path<String>, body: Bytes) -> Json<Value> {
    let is_public = fields_of(&body).get("ispublic").and_then(Value::as_bool).unwrap_or(false);
    let mut advertised = supervisor.bridge.advertised.lock();
    if !is_public {
        advertised.remove(&id);
    } else if advertised.len() < REMEMBERED_MAX {
        advertised.insert(id.clone());
    }
    Json(json!({ "registerId": id, "isPublic": is_public }))
}

/// What other bridges offer, and then the other registers that this one shares or copies.
async fn available_registers(State(supervisor): Shared, _: SignedIn) -> Json<Vec<Value>> {
    supervisor.bridge.await_plan().await;
    let entry = |id: &str, name: &str, description: Option<&str>, dockets: u64, sharing, peers: usize| {
        json!({
            "registerId": id,
            "name": name,
            "description": description,
            "peerCount": peers,
            "latestVersion": dockets,
            "latestDocketVersion": dockets.saturating_sub(1),
            "isPublic": Visibility::Public == sharing,
            "fullReplicaPeerCount": peers,
        })
    };
    let offers = supervisor.bridge.offers();
    let statuses = supervisor.bridge.statuses();
    let offered = offers.chunk_by(|one, next| one.id == next.id).map(|claims| {
        let Offer { id, name, description, dockets, sharing, .. } =
            claims.iter().find(|it| it.subscribed).unwrap_or(&claims[0]);
        entry(id, name, description.as_deref(), *dockets, *sharing, claims.len())
    });
    let others = statuses
        .iter()
        .filter(|it| it.sharing != Visibility::None && offers.iter().all(|offer| offer.id != it.id));
    let others = others
        .map(|it| entry(&it.id, &it.name, None, it.dockets + it.behind, it.sharing, 1 + it.copies.len()));
    Json(offered.chain(others).collect())
}

/// A register in the words of Sorcha's Peer Service.
fn describe_subscription(status: &RegisterStatus) -> Value {
    let total = status.dockets + status.behind;
    let state = match (status.state, status.role) {
        (RegisterState::Failed | RegisterState::Unheard, _) => "Error",
        (RegisterState::Waiting | RegisterState::Unsubscribed, _) => "Subscribing",
        (_, Role::Home) => "Active",
        (RegisterState::Behind, _) => "Syncing",
        (RegisterState::Current, _) => "FullyReplicated",
    };
    let silence = status.warnings.first().filter(|_| status.state == RegisterState::Unheard);
    let error = Some(&status.error).filter(|error| !error.is_empty()).or(silence);
    let is_synced = matches!(status.state, RegisterState::Current | RegisterState::Unheard);
    let synced_unix_ms = status.updated_unix_ms.max(if is_synced { status.home_heard_unix_ms } else { 0 });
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
        "isReceiving": error.is_none(),
        "lastSyncAt": (synced_unix_ms > 0).then(|| time(synced_unix_ms)),
        "consecutiveFailures": status.failures,
        "errorMessage": error,
    })
}

async fn subscriptions(State(supervisor): Shared, _: SignedIn) -> Json<Vec<Value>> {
    supervisor.bridge.await_plan().await;
    let statuses = supervisor.bridge.statuses();
    let subscribed = statuses.iter().filter(|status| status.state != RegisterState::Unsubscribed);
    Json(subscribed.map(describe_subscription).collect())
}

async fn subscribe(
    State(supervisor): Shared,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<(StatusCode, Json<Value>), Refusal> {
    let bridge = &supervisor.bridge;
    let id = id.to_ascii_lowercase();
    let caller = demand(bridge, &headers, Right::SignedIn).await?;
    let mode = fields_of(&body)
        .get("mode")
        .and_then(Value::as_str)
        .map(|mode| mode.replace('-', "").to_ascii_lowercase());
    if !matches!(mode.as_deref(), Some("fullreplica" | "forwardonly")) {
        return Err(Refusal::invalid("mode must be full-replica or forward-only"));
    }
    let present = bridge.register(&id).map(|register| register.assignment.activity.clone());
    if present.as_ref().is_some_and(|activity| *activity != Activity::Unsubscribed) {
        return Err(Refusal::conflict("the register is subscribed already"));
    }
    let is_open = present.is_none() && bridge.config.sharing.organisation.is_none();
    let organisation = caller.org_id.filter(|_| is_open).and_then(|id| parse_organisation(&id).ok());
    subscribe::subscribe(&supervisor, &id, SubscribeRequest { from: None, organisation }).await?;
    let status = bridge.register(&id).map_or_default(|register| bridge.status(&register));
    Ok((StatusCode::CREATED, Json(describe_subscription(&status))))
}

async fn unsubscribe(
    State(supervisor): Shared,
    Path(id): Path<String>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Result<Json<Value>, Refusal> {
    let bridge = &supervisor.bridge;
    let id = id.to_ascii_lowercase();
    let caller = demand(bridge, &headers, Right::SignedIn).await?;
    // A later Sorcha calls this before it deletes a copy, and ignores a refusal. `recopy` must keep the
    // subscription.
    if bridge.services.is_deleting(&id) {
        return Err(Refusal::conflict("the bridge is deleting this copy: try again in a moment"));
    }
    let is_purged = query.unwrap_or_default().split('&').any(|pair| pair.eq_ignore_ascii_case("purge=true"));
    // Only while the register is copied is it known what the home has.
    let purged = if is_purged { check_purge(bridge, &caller, &id).await.ok() } else { None };
    if !subscribe::unsubscribe(&supervisor, &id).await? {
        return Err(Refusal::not_found("the register is not subscribed"));
    }
    let is_deleted = match purged {
        Some(record) => bridge.services.delete_register(&record).await.is_ok(),
        None => false,
    };
    Ok(Json(json!({ "registerId": id, "unsubscribed": true, "cacheRetained": !is_deleted })))
}

/// As the Register Service, it lets no user delete a register of another organisation.
async fn check_purge(bridge: &Bridge, caller: &Caller, id: &str) -> Result<Register, Refusal> {
    let record = check_deletable(bridge, id).await?;
    let is_own = caller
        .org_id
        .as_ref()
        .is_some_and(|own| !own.is_empty() && own.eq_ignore_ascii_case(&record.tenant_id));
    if is_own || caller.has(Right::Submit, &bridge.config.services.client_id) {
        return Ok(record);
    }
    Err(Refusal::new(StatusCode::FORBIDDEN, "the copy belongs to another organisation: ask an administrator"))
}

async fn list_copies(State(supervisor): Shared, _: SignedIn) -> Json<Vec<Value>> {
    supervisor.bridge.await_plan().await;
    let entry = |status: RegisterStatus| {
        json!({
            "registerId": status.id,
            "transactionCount": status.transactions,
            "docketCount": status.dockets,
            "latestTransactionVersion": status.transactions,
            "latestDocketVersion": status.dockets.saturating_sub(1),
            "lastUpdateTime": time(status.updated_unix_ms),
        })
    };
    let statuses = supervisor.bridge.statuses().into_iter();
    Json(statuses.filter(|status| status.role == Role::Replica && status.dockets > 0).map(entry).collect())
}

async fn purge(
    State(supervisor): Shared,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> Result<Json<Value>, Refusal> {
    let bridge = &supervisor.bridge;
    let id = id.to_ascii_lowercase();
    let record = check_purge(bridge, &demand(bridge, &headers, Right::SignedIn).await?, &id).await?;
    delete_copy(bridge, &record).await?;
    // The Register Service does not count a register's transactions without loading all of them.
    Ok(Json(
        json!({ "registerId": id, "purged": true, "transactionsRemoved": 0, "docketsRemoved": record.height }),
    ))
}
