//! The routes that only later versions of Sorcha call, at the Peer Service or at the validator. The bridge
//! stands in for both.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, StatusCode};
use serde_json::{Value, json};

use super::access::demand;
use crate::bridge::Bridge;
use crate::commands::refusal::Refusal;
use crate::installation::callers::Right;
use crate::installation::http_client::JSON;
use crate::installation::services::is_plain_id;
use crate::registers::plan::Role;

pub(super) fn routes() -> Router<Arc<Bridge>> {
    Router::new()
        .route("/api/internal/peer/distribute/{id}", post(distribute))
        .route("/api/validators/{id}", get(list_validators))
        .route("/api/validators/{id}/sequence/{wallet}", get(read_sequence_number))
}

/// Sorcha sends each submission both here and to the validator's route, and succeeds if either accepts it.
/// The bridge carries it from the validator's route. This route accepts nothing, so that a refusal there
/// reaches the user.
async fn distribute(
    State(bridge): State<Arc<Bridge>>,
    Path(id): Path<String>,
    headers: HeaderMap,
    _submission: Bytes,
) -> Result<Json<Value>, Refusal> {
    demand(&bridge, &headers, Right::Submit).await?;
    let is_own = bridge.register(&id).is_none_or(|register| register.assignment.role == Role::Home);
    Ok(Json(json!({ "targetPeerCount": 0, "acceptedCount": 0, "locallyOwned": is_own })))
}

/// The Blueprint Service asks this before each action.
async fn read_sequence_number(
    State(bridge): State<Arc<Bridge>>,
    Path((id, wallet)): Path<(String, String)>,
    headers: HeaderMap,
) -> Result<Response, Refusal> {
    if !is_plain_id(&id) || !is_plain_id(&wallet) {
        return Err(Refusal::invalid(
            "the register and the wallet may have only letters, digits, '-' and '_'",
        ));
    }
    forward_query(&bridge, &format!("{id}/sequence/{wallet}"), &headers).await
}

/// Sorcha asks which validators of a register are running.
async fn list_validators(
    State(bridge): State<Arc<Bridge>>,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> Result<Response, Refusal> {
    if !is_plain_id(&id) {
        return Err(Refusal::invalid("the register may have only letters, digits, '-' and '_'"));
    }
    forward_query(&bridge, &id, &headers).await
}

/// The local validator answers, and checks the token itself.
async fn forward_query(bridge: &Bridge, path: &str, headers: &HeaderMap) -> Result<Response, Refusal> {
    let answer = bridge.services.query_validator(path, headers.get(AUTHORIZATION)).await;
    let answer = answer.map_err(|error| Refusal::new(StatusCode::BAD_GATEWAY, error.to_string()))?;
    Ok((answer.status, [(CONTENT_TYPE, JSON)], answer.body).into_response())
}
