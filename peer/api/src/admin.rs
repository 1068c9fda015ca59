//! The admin port: metrics, health and readiness for Prometheus and probes.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{ConnectInfo, State};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use axum::{Json, Router};
use http::{Extensions, HeaderMap, HeaderValue, StatusCode, header};
use serde::Serialize;
use sorcha_peer_node::telemetry::metrics::{Metrics, Snapshot};
use sorcha_peer_node::telemetry::readiness::{Check, DRIVER_TIMEOUT};
use sorcha_peer_system::clock::wall_now;

use crate::auth::access::Access;
use crate::error::{ApiError, ErrorKind};
use crate::listen::Caller;
use crate::manage::members;
use crate::state::LocalApi;
use crate::store_reads::read_store;

/// Without an answer in this time the metrics of free disk space are left out. Guess: it takes microseconds.
const DISK_SPACE_TIMEOUT: Duration = Duration::from_secs(1);
/// Without an answer in this time the metrics of members show only the roster. Guess: it takes milliseconds
/// beyond the wait for their reports.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(2);

/// What the handlers of the admin port need.
#[derive(Debug, Clone)]
pub struct AdminState {
    pub api: LocalApi,
    pub metrics: Metrics,
}

/// The response of `/readyz`.
#[derive(Debug, Serialize)]
struct ReadinessJson {
    ready: bool,
    checks: Vec<Check>,
}

const ROOT: &str = "Sorcha peer, admin port

/         the dashboard
/metrics  metrics for Prometheus
/healthz  200 while the process lives and its driver answers
/readyz   200 while the store accepts, submissions are taken, the local API serves and the certificate is valid; JSON with each check
";

/// The routes of the admin port, without the dashboard. With `has_applications`, only the administrator sees
/// the metrics of cursors and applications, which would tell one application about the others.
pub(crate) fn routes(state: AdminState, has_applications: bool) -> Router {
    let scrape = move |State(admin), extensions: Extensions| {
        scrape(admin, !has_applications || Access::of(&extensions).is_full())
    };
    Router::new()
        .route("/", get(root))
        .route("/metrics", get(scrape))
        .route("/healthz", get(healthz))
        .route("/readyz", get(readyz))
        .fallback(async || {
            ApiError::new(ErrorKind::NotFound, "there is no such page here: / lists the pages")
        })
        .method_not_allowed_fallback(async || {
            ApiError::new(ErrorKind::WrongMethod, "this port accepts GET only: / lists the pages")
        })
        .with_state(state)
}

/// Redirects browsers to the dashboard, and lists the routes for other clients.
async fn root(ConnectInfo(caller): ConnectInfo<Caller>, headers: HeaderMap) -> Response {
    let accepts = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or_default();
    if caller != Caller::Remote && accepts.contains("text/html") {
        return Redirect::temporary("/dashboard/").into_response();
    }
    ROOT.into_response()
}

async fn scrape(admin: AdminState, shows_applications: bool) -> Response {
    // The clock is read first, because Prometheus compares its value with the time of the scrape.
    let now = wall_now();
    let status =
        tokio::time::timeout(DRIVER_TIMEOUT, admin.api.node.status()).await.ok().and_then(Result::ok);
    let outbox = match &status {
        Some(status) if status.outbox > 0 => {
            admin.api.node.transactions().outbox(1).await.unwrap_or_default()
        }
        _ => Vec::new(),
    };
    let store = admin.api.node.store().clone();
    // May block.
    let disk_space = tokio::task::spawn_blocking(move || store.disk_space());
    let disk_space =
        tokio::time::timeout(DISK_SPACE_TIMEOUT, disk_space).await.ok().and_then(Result::ok).flatten();
    let cursors = read_store(admin.api.node.store(), |store| store.cursor_lags(None)).await;
    // Other metrics report a failed store.
    let mut cursors = cursors.unwrap_or_default();
    if !shows_applications {
        cursors.clear();
    }
    let members = tokio::time::timeout(MEMBERS_TIMEOUT, members::list_for_metrics(&admin.api)).await;
    let members =
        members.ok().and_then(Result::ok).map_or_else(|| admin.api.node.network().members(), Arc::new);
    let reach = admin.api.node.network().reach().view();
    let backups = admin.api.node.backups().worst_first(now);
    let problems = admin.api.node.problems().latest();
    let snapshot = Snapshot {
        identity: admin.api.node.identity(),
        now,
        outbox_age: outbox.first().map_or_default(|oldest| oldest.age),
        disk_space,
        has_configured_address: reach.is_configured,
        reach: reach.reach,
        status: status.as_ref(),
        store: admin.api.node.store().stats(),
        cursors: &cursors,
        members: &members,
        missed: admin.api.node.sync().missed().count(),
        backups: &backups,
        problems: problems.as_deref().unwrap_or_default(),
        certificate: admin.api.readiness.certificate(),
    };
    let mut text = admin.metrics.render(&snapshot);
    if !shows_applications {
        text = text.split_inclusive('\n').filter(|line| !line.contains("{application=")).collect();
    }
    let kind = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    ([(header::CONTENT_TYPE, kind)], text).into_response()
}

async fn healthz(State(admin): State<AdminState>) -> Result<&'static str, ApiError> {
    let late = |_| {
        let message = format!("the peer's main loop has not responded for {} s", DRIVER_TIMEOUT.as_secs());
        ApiError::new(ErrorKind::Unavailable, message)
    };
    tokio::time::timeout(DRIVER_TIMEOUT, admin.api.node.status()).await.map_err(late)??;
    Ok("ok\n")
}

async fn readyz(State(admin): State<AdminState>) -> Response {
    let checks = admin.api.readiness.checks(&admin.api.node, wall_now()).await;
    let ready = checks.iter().all(|check| check.ok);
    let code = if ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, Json(ReadinessJson { ready, checks })).into_response()
}
