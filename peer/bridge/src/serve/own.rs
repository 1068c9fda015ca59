//! The HTTP routes that the bridge adds to those that Sorcha expects: register status, commands, metrics, and
//! a status page.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use bytes::Bytes;
use http::StatusCode;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sorcha_web::{File, HTML, SCRIPT};

use super::access::Administrator;
use crate::commands::preview::{self, Preview};
use crate::commands::refusal::Refusal;
use crate::commands::target::resolve_register;
use crate::commands::{repair, share, subscribe};
use crate::registers::offers::Offer;
use crate::registers::status::RegisterStatus;
use crate::tasks::supervisor::Supervisor;

/// Where the state of all registers is. A command is posted to `/ID/COMMAND` below it, and to
/// `/ID/COMMAND/preview` for only its effect.
pub(crate) const REGISTERS_PATH: &str = "/bridge/registers";
pub(crate) const AVAILABLE_PATH: &str = "/bridge/available";
pub(crate) const INSTALLATION_PATH: &str = "/bridge/installation";

/// Beside the files that all dashboards share.
const FILES: &[File] =
    &[("", HTML, include_str!("../page/index.html")), ("main.js", SCRIPT, include_str!("../page/main.js"))];

type Shared = State<Arc<Supervisor>>;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct UnsubscribeRequest {
    pub(crate) purge: bool,
}

/// The state of the Sorcha installation as a whole.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct InstallationStatus {
    pub(crate) warnings: Vec<String>,
}

/// The answer to a command.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CommandResult {
    pub(crate) id: String,
    /// Lines for the user.
    pub(crate) message: String,
}

pub(super) fn routes() -> Router<Arc<Supervisor>> {
    Router::new()
        .route(REGISTERS_PATH, get(list_registers))
        .route(&format!("{REGISTERS_PATH}/{{id}}/{{command}}"), post(run_command))
        .route(&format!("{REGISTERS_PATH}/{{id}}/{{command}}/preview"), post(preview_command))
        .route(AVAILABLE_PATH, get(available))
        .route(INSTALLATION_PATH, get(describe_installation))
        .route("/bridge/", get(async || file("")))
        .route("/bridge/{name}", get(async |Path(name): Path<String>| file(&name)))
        .route("/metrics", get(async |State(it): Shared| it.bridge.metrics.encode(&it.bridge.statuses())))
}

async fn list_registers(State(supervisor): Shared, _: Administrator) -> Json<Vec<RegisterStatus>> {
    supervisor.bridge.await_plan().await;
    Json(supervisor.bridge.statuses())
}

async fn available(State(supervisor): Shared, _: Administrator) -> Result<Json<Vec<Offer>>, Refusal> {
    supervisor.bridge.refresh_view().await?;
    supervisor.bridge.await_plan().await;
    Ok(Json(supervisor.bridge.offers()))
}

async fn describe_installation(State(supervisor): Shared, _: Administrator) -> Json<InstallationStatus> {
    let mut warnings = supervisor.bridge.services.warnings();
    if !*supervisor.bridge.is_planned.borrow() {
        warnings.push(
            "the list may be incomplete: the bridge has not yet loaded its shares and subscriptions from the peer".to_owned(),
        );
    }
    Json(InstallationStatus { warnings })
}

async fn run_command(
    State(supervisor): Shared,
    Path((id, command)): Path<(String, String)>,
    _: Administrator,
    body: Bytes,
) -> Result<Response, Refusal> {
    let bridge = &supervisor.bridge;
    bridge.await_plan().await;
    let id = resolve_register(bridge, &id)?;
    let message = match command.as_str() {
        "share" => share::share(&supervisor, &id, parse(&body)?).await?,
        "unshare" => share::unshare(&supervisor, &id, parse(&body)?).await?,
        "subscribe" => subscribe::subscribe(&supervisor, &id, parse(&body)?).await?,
        "unsubscribe" => unsubscribe(&supervisor, &id, parse(&body)?).await?,
        "recover" => repair::recover(&supervisor, &id, parse(&body)?).await?,
        "recopy" => repair::recopy(&supervisor, &id).await?,
        "save" => return Ok(Json(repair::save(bridge, &id, parse(&body)?).await?).into_response()),
        _ => return Err(Refusal::not_found("the bridge has no such command")),
    };
    Ok(Json(CommandResult { id, message }).into_response())
}

async fn preview_command(
    State(supervisor): Shared,
    Path((id, command)): Path<(String, String)>,
    _: Administrator,
    body: Bytes,
) -> Result<Json<Preview>, Refusal> {
    let bridge = &supervisor.bridge;
    bridge.await_plan().await;
    let id = resolve_register(bridge, &id)?;
    Ok(Json(match command.as_str() {
        "share" => preview::share(bridge, &id, &parse(&body)?).await?,
        "unshare" => preview::unshare(bridge, &id, &parse(&body)?)?,
        "unsubscribe" => preview::unsubscribe(bridge, &id, parse::<UnsubscribeRequest>(&body)?.purge).await?,
        "recover" => preview::recover(bridge, &id, &parse(&body)?).await?,
        "recopy" => preview::recopy(bridge, &id).await?,
        _ => return Err(Refusal::not_found("the bridge has no preview of this command")),
    }))
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    let body = if body.is_empty() { b"{}" } else { body };
    serde_json::from_slice(body)
        .map_err(|error| Refusal::invalid(format!("the request cannot be read: {error}")))
}

async fn unsubscribe(
    supervisor: &Supervisor,
    id: &str,
    request: UnsubscribeRequest,
) -> Result<String, Refusal> {
    // Only while the register is copied is it known what the home has.
    let purged =
        if request.purge { Some(repair::check_deletable(&supervisor.bridge, id).await?) } else { None };
    subscribe::unsubscribe(supervisor, id).await?;
    let Some(record) = purged else {
        return Ok(format!(
            "register {id} is no longer copied; it keeps its dockets, and takes no submissions"
        ));
    };
    supervisor.bridge.services.delete_register(&record).await?;
    Ok(format!("register {id} is no longer copied, and is deleted here"))
}

fn file(name: &str) -> Response {
    let none = || (StatusCode::NOT_FOUND, "the page has no such file").into_response();
    sorcha_web::find(FILES, name).map_or_else(none, IntoResponse::into_response)
}
