//! The route by which Sorcha's services submit transactions to their validator. The bridge serves it in the validator's place.
//!
//! If the transaction's register (ledger) is a replica here, the transaction travels through the peer network to the register's home, the
//! installation that writes it. Every other request is forwarded to the local validator.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, StatusCode};
use serde_json::json;
use sorcha_cli::text::{now_unix_ms, time};

use crate::bridge::Bridge;
use crate::messages::{Outcome, Stage, Topic};
use crate::peer_api::key_of;
use crate::registers::{Role, SharedRegister};
use crate::services::VALIDATE_PATH;
use crate::submitted::Submitted;

pub(super) fn routes() -> Router<Arc<Bridge>> {
    Router::new().route(VALIDATE_PATH, post(submit))
}

async fn submit(State(bridge): State<Arc<Bridge>>, headers: HeaderMap, body: Bytes) -> Response {
    let submitted = Submitted::parse(&body);
    let replica = submitted.as_ref().and_then(|submitted| {
        let register = bridge.register(&submitted.register_id)?;
        (register.role == Role::Replica).then_some((submitted, register))
    });
    match replica {
        // The replica's first docket (block) comes from the home, so its genesis transaction is acknowledged and dropped.
        Some((submitted, register)) if submitted.is_genesis => {
            register.has_genesis.store(true, Ordering::Relaxed);
            accepted(submitted)
        }
        Some((submitted, register)) => send_home(&bridge, register, submitted, body).await,
        None => forward(&bridge, &headers, body).await,
    }
}

/// Answers once this peer has the transaction on disk. The home's validator gets it as soon as the network brings it there.
async fn send_home(
    bridge: &Bridge,
    register: &SharedRegister,
    submitted: &Submitted,
    body: Bytes,
) -> Response {
    let id = &submitted.transaction_id;
    let (refused_attempt, is_new) = {
        let (mut submissions, now) = (register.submissions.lock(), now_unix_ms());
        // Record the submission before it is sent, since the home may answer at once.
        (submissions.refused_attempt(id, now), submissions.add(id, now))
    };
    // Sorcha uses the hash of the payload as the id of an action, so a refused transaction has the same id when it is submitted again.
    // The time of the refused attempt makes the idempotency key differ.
    let attempt = refused_attempt.map(|unix_ms| unix_ms.to_string()).unwrap_or_default();
    let key = key_of(&["submission", &register.id, id, &attempt]);
    match bridge.peer.publish(&Topic::Submissions.label(&register.id), &key, body).await {
        Ok(is_duplicate) => {
            // A request may be repeated after its transaction was sealed and taken off the list.
            if is_duplicate
                && is_new
                && bridge.services.has_transaction(&register.id, id).await.unwrap_or(false)
            {
                register.submissions.lock().remove(id);
            }
            accepted(submitted)
        }
        Err(error) => {
            if refused_attempt.is_some() {
                let (transaction_id, reason) = (id.clone(), format!("it was not sent again: {error}"));
                let outcome = Outcome { transaction_id, stage: Stage::Refused, reason };
                register.submissions.lock().update(outcome, now_unix_ms());
            } else if is_new {
                register.submissions.lock().remove(id);
            }
            let problem = json!({ "title": "The transaction was not sent to the register's home", "status": 503, "detail": error.to_string() });
            (StatusCode::SERVICE_UNAVAILABLE, Json(problem)).into_response()
        }
    }
}

/// The response that a validator gives for an accepted transaction.
fn accepted(submitted: &Submitted) -> Response {
    let Submitted { transaction_id, register_id, .. } = submitted;
    let answer = json!({
        "isValid": true,
        "added": true,
        "transactionId": transaction_id,
        "registerId": register_id,
        "addedAt": time(now_unix_ms()),
    });
    Json(answer).into_response()
}

async fn forward(bridge: &Bridge, headers: &HeaderMap, body: Bytes) -> Response {
    match bridge.services.forward(body, headers.get(AUTHORIZATION)).await {
        Ok(answer) => {
            let mut response = (answer.status, answer.body).into_response();
            if let Some(kind) = answer.headers.get(CONTENT_TYPE) {
                response.headers_mut().insert(CONTENT_TYPE, kind.clone());
            }
            response
        }
        Err(error) => {
            let problem = json!({ "title": "The validator does not answer", "status": 502, "detail": error.to_string() });
            (StatusCode::BAD_GATEWAY, Json(problem)).into_response()
        }
    }
}
