//! The route by which Sorcha's services submit transactions to their validator. The bridge serves it in the
//! validator's place.
//!
//! If the transaction's register is a replica here, the transaction travels through the peer network to the
//! register's home. Every other request is forwarded to the local validator, which checks its token itself.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderMap, StatusCode};
use serde_json::json;
use sorcha_cli::text::{now_unix_ms, time};
use tokio::time::timeout;

use super::access::demand;
use crate::bridge::Bridge;
use crate::commands::refusal::Refusal;
use crate::installation::callers::Right;
use crate::installation::services::VALIDATE_PATH;
use crate::installation::submitted::{AMBIGUOUS, Submitted};
use crate::network::channel::{Channel, is_register_id, peer_name};
use crate::network::error::PeerError;
use crate::network::messages::{NoteContent, Progress};
use crate::network::peer_api::key_of;
use crate::registers::plan::{Activity, Role};
use crate::registers::shared::{Gate, SharedRegister};
use crate::tasks::await_open;

/// How long a request waits for a register's record, and for a home that gets its dockets back. Sorcha's
/// services give up after 10 s.
const RECORD_WAIT: Duration = Duration::from_secs(2);
const GATE_WAIT: Duration = Duration::from_secs(3);
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn routes() -> Router<Arc<Bridge>> {
    Router::new().route(VALIDATE_PATH, post(submit))
}

async fn submit(State(bridge): State<Arc<Bridge>>, headers: HeaderMap, body: Bytes) -> Response {
    let Some(submitted) = Submitted::parse(&body) else { return forward(&bridge, &headers, body).await };
    let Some(route) = find_route(&bridge, &submitted).await.transpose() else {
        return forward(&bridge, &headers, body).await;
    };
    let handled = async {
        demand(&bridge, &headers, Right::Submit).await?;
        match route? {
            Route::Home(register, channel) => send_home(&bridge, &register, &channel, &submitted, body).await,
            Route::Genesis(register) => {
                register.awaits_genesis.store(false, Ordering::Relaxed);
                Ok(())
            }
        }
    };
    match handled.await {
        Ok(()) => accepted(&submitted),
        Err(refusal) => refused(refusal),
    }
}

/// Where a transaction goes instead of the local validator.
enum Route {
    Home(Arc<SharedRegister>, Channel),
    /// The register's first docket comes from the home, or from the peer, so this transaction is acknowledged
    /// and dropped.
    Genesis(Arc<SharedRegister>),
}

async fn find_route(bridge: &Bridge, submitted: &Submitted) -> Result<Option<Route>, Refusal> {
    if bridge.view().error.is_none() {
        bridge.await_plan().await;
    }
    let is_replica = |id: &String| bridge.register(id).is_some_and(|it| it.assignment.role == Role::Replica);
    if submitted.is_ambiguous()
        && submitted.other_register_ids.iter().chain([&submitted.register_id]).any(is_replica)
    {
        return Err(Refusal::invalid(AMBIGUOUS));
    }
    let id = submitted.register_id.to_ascii_lowercase();
    let Some(register) = bridge.register(&id).filter(|_| *bridge.is_planned.borrow()) else {
        return check_unlisted(bridge, &id, submitted).await.map(|()| None);
    };
    let assignment = &register.assignment;
    let view = bridge.view();
    if submitted.is_genesis()
        && (assignment.role == Role::Replica || register.awaits_genesis.load(Ordering::Relaxed))
    {
        return Ok(Some(Route::Genesis(register)));
    }
    let forbidden = |reason: String| Err(Refusal::new(StatusCode::FORBIDDEN, reason));
    let home = peer_name(&assignment.home, &view.uri);
    match (assignment.role, &assignment.activity) {
        (Role::Home, Activity::Active(_)) => check_gate(bridge, &register).await.map(|()| None),
        (Role::Home, _) => Ok(None),
        (_, Activity::Active(channel)) if view.is_reader(channel) => forbidden(format!(
            "this installation may only read register {id}: ask the administrator of its home {home} for write access"
        )),
        (_, Activity::Active(channel)) => Ok(Some(Route::Home(Arc::clone(&register), channel.clone()))),
        (_, Activity::Waiting(reason)) => Err(Refusal::unavailable(reason)),
        (_, Activity::Failed(reason)) => forbidden(reason.clone()),
        (_, Activity::Unsubscribed) => forbidden(format!(
            "register {id} is a copy that is not subscribed: subscribe, or submit at {home}"
        )),
    }
}

/// Keeps the local validator from forking a replica whose subscription is not known, because the peer is down
/// or has lost it.
async fn check_unlisted(bridge: &Bridge, id: &str, submitted: &Submitted) -> Result<(), Refusal> {
    let is_known = *bridge.is_plan_complete.borrow() && bridge.view().is_caught_up();
    match (is_register_id(id) && is_foreign(bridge, id, submitted, is_known).await, is_known) {
        (false, _) => Ok(()),
        (true, false) => Err(Refusal::unavailable(format!(
            "register {id} is a copy or unknown here, and the bridge's peer is down or offline"
        ))),
        (true, true) => Err(Refusal::new(
            StatusCode::FORBIDDEN,
            format!(
                "register {id} is a copy that is not subscribed: subscribe to it, or share it to make this installation its home"
            ),
        )),
    }
}

/// Whether a register outside the plan is a copy, or may become one. `is_known`: the plan has all choices
/// that any peer holds.
async fn is_foreign(bridge: &Bridge, id: &str, submitted: &Submitted, is_known: bool) -> bool {
    let (role, are_roles_complete) = {
        let roles = bridge.roles.lock();
        (roles.role(id, &bridge.config.sharing), roles.is_complete)
    };
    if role == Some(Role::Replica) {
        return true;
    }
    let is_offered = bridge.offers().iter().any(|offer| offer.id == id);
    if is_known && !is_offered {
        return false;
    }
    let is_own = role == Some(Role::Home) || are_roles_complete && !is_offered;
    let by_record = async {
        match bridge.services.register(id).await.ok()? {
            // The validator would keep the transaction, and seal it once the register is copied or recovered.
            None => Some(!submitted.is_genesis()),
            Some(record) if is_own || record.height == 0 => None,
            Some(record) => bridge.services.is_copy(&record).await.ok(),
        }
    };
    // In doubt, a register of the setting `registers` counts as a copy.
    let is_listed = !is_own && !submitted.is_genesis() && bridge.config.sharing.lists(id);
    timeout(RECORD_WAIT, by_record).await.ok().flatten().unwrap_or(is_listed)
}

/// Fails only if the register is known to lack published dockets: otherwise the home must be as available as
/// without a bridge.
async fn check_gate(bridge: &Bridge, register: &SharedRegister) -> Result<(), Refusal> {
    if *register.gate.borrow() != Gate::Unchecked || bridge.status(register).error.is_empty() {
        drop(timeout(GATE_WAIT, await_open(bridge, register)).await);
    }
    if *register.gate.borrow() != Gate::Held {
        return Ok(());
    }
    let id = register.id();
    Err(Refusal::unavailable(format!(
        "register {id} lacks dockets that it has published: see `sorcha-bridge status`"
    )))
}

/// A home takes a submission only from a copy whose last note names it. Right after a change of the home,
/// that note may not be out yet.
async fn report_new_home(
    bridge: &Bridge,
    register: &SharedRegister,
    channel: &Channel,
) -> Result<(), PeerError> {
    let home = &register.assignment.home;
    let is_outdated = {
        let view = bridge.view();
        let notes = bridge.notes.borrow();
        notes.home_of(channel, &view.uri).is_some_and(|noted| noted != home)
            || notes.has_left(channel, &view.uri)
    };
    if !is_outdated {
        return Ok(());
    }
    let progress =
        Progress { home: home.clone(), height: register.observed.lock().next, ..Progress::default() };
    bridge.publish_note(channel, NoteContent::Progress(progress)).await
}

/// Returns once this peer has the transaction on disk. The home's validator gets it as soon as the network
/// brings it there.
async fn send_home(
    bridge: &Bridge,
    register: &SharedRegister,
    channel: &Channel,
    submitted: &Submitted,
    body: Bytes,
) -> Result<(), Refusal> {
    let id = &submitted.transaction_id;
    let (refused_attempt, is_new) = {
        let mut submissions = register.submissions.lock();
        // Record the submission before it is sent, since the home may answer at once.
        (submissions.refused_attempt(id), submissions.add(id, now_unix_ms()))
    };
    // Sorcha uses the hash of the payload as the id of an action, so a refused transaction has the same id
    // when it is submitted again. The time of the refused attempt makes the idempotency key differ.
    let attempt = refused_attempt.map_or_default(|unix_ms| unix_ms.to_string());
    let home = &register.assignment.home;
    let key = key_of(&["submission", register.id(), id, &attempt]);
    let publish = async {
        report_new_home(bridge, register, channel).await?;
        let is_duplicate = bridge.peer.send_submission(channel, home, &key, body.clone()).await?.duplicate;
        // The first one has left the list: it is sealed, or its docket was given up after a fork. The home
        // sends neither twice.
        if is_duplicate && is_new {
            if bridge.services.sealed_in(register.id(), id).await.is_ok_and(|number| number.is_some()) {
                register.submissions.lock().remove(id);
            } else {
                bridge.peer.send_submission(channel, home, "", body).await?;
            }
        }
        Ok::<_, PeerError>(())
    };
    let error = match timeout(PUBLISH_TIMEOUT, publish).await {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the bridge's peer does not answer in time".to_owned(),
    };
    if refused_attempt.is_some() {
        register.submissions.lock().refuse(id, format!("the transaction could not be sent again: {error}"));
    } else if is_new {
        register.submissions.lock().remove(id);
    }
    Err(Refusal::unavailable(error))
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

/// In the forms of a validator's refusal and failure.
fn refused(refusal: Refusal) -> Response {
    let status = refusal.status;
    let message = &refusal.message;
    let body = match status {
        StatusCode::UNAUTHORIZED => return refusal.into_response(),
        _ if status.is_client_error() => {
            json!({ "isValid": false, "errors": [{ "code": "BRIDGE", "message": message }] })
        }
        _ => {
            json!({ "title": "The transaction was not passed on", "status": status.as_u16(), "detail": message })
        }
    };
    (status, Json(body)).into_response()
}

async fn forward(bridge: &Bridge, headers: &HeaderMap, body: Bytes) -> Response {
    match bridge.services.forward(body, headers.get(AUTHORIZATION)).await {
        Ok(answer) => {
            let mut response = (answer.status, answer.body).into_response();
            for name in [CONTENT_TYPE, WWW_AUTHENTICATE] {
                if let Some(value) = answer.headers.get(&name) {
                    response.headers_mut().insert(name, value.clone());
                }
            }
            response
        }
        Err(error) => refused(Refusal::new(StatusCode::BAD_GATEWAY, error.to_string())),
    }
}
