//! The dashboard of a peer, on its admin port.
//!
//! Its files are part of the program, load nothing from other origins, and read the same APIs as any client.

mod ban_target;
mod health;
mod history;
mod local_mode;
mod missing_bodies;
pub mod settings;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::extract::{ConnectInfo, Path, Request};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use http::{HeaderMap, header};
use sorcha_config::Setting;
use sorcha_web::{File, HTML, SCRIPT};
use tokio::time::Instant;

use crate::auth::access::Access;
use crate::auth::browser_guard::BrowserGuard;
use crate::auth::token;
use crate::dashboard::history::History;
pub use crate::dashboard::local_mode::OperatorProblem;
use crate::dashboard::settings::SettingJson;
use crate::error::{ApiError, ErrorKind};
use crate::listen::{BoundAddress, Caller};
use crate::rest;
use crate::state::LocalApi;

/// Beside the files that all dashboards share.
const FILES: &[File] = &[
    ("", HTML, include_str!("files/index.html")),
    ("main.js", SCRIPT, include_str!("files/main.js")),
    ("status.js", SCRIPT, include_str!("files/status.js")),
    ("charts.js", SCRIPT, include_str!("files/charts.js")),
    ("peers.js", SCRIPT, include_str!("files/peers.js")),
    ("network.js", SCRIPT, include_str!("files/network.js")),
    ("bans.js", SCRIPT, include_str!("files/bans.js")),
    ("grid.js", SCRIPT, include_str!("files/grid.js")),
    ("transactions.js", SCRIPT, include_str!("files/transactions.js")),
    ("transaction.js", SCRIPT, include_str!("files/transaction.js")),
    ("search.js", SCRIPT, include_str!("files/search.js")),
    ("form.js", SCRIPT, include_str!("files/form.js")),
    ("hints.js", SCRIPT, include_str!("files/hints.js")),
    ("body.js", SCRIPT, include_str!("files/body.js")),
    ("parked.js", SCRIPT, include_str!("files/parked.js")),
    ("whereabouts.js", SCRIPT, include_str!("files/whereabouts.js")),
    ("json.js", SCRIPT, include_str!("files/json.js")),
    ("cursors.js", SCRIPT, include_str!("files/cursors.js")),
    ("registers.js", SCRIPT, include_str!("files/registers.js")),
    ("events.js", SCRIPT, include_str!("files/events.js")),
    ("actions.js", SCRIPT, include_str!("files/actions.js")),
    ("mutes.js", SCRIPT, include_str!("files/mutes.js")),
    ("settings.js", SCRIPT, include_str!("files/settings.js")),
];

/// The routes of the dashboard: its files, and the REST routes that they use. Starts to record the history
/// for its charts.
pub fn routes(api: LocalApi, settings: &[Setting]) -> Router {
    let settings: Arc<[SettingJson]> = settings.iter().map(SettingJson::from).collect();
    let history = History::default();
    let recording = history.clone().record(api.node.clone(), api.metrics.clone());
    tokio::spawn(api.shutdown.clone().run_until_cancelled_owned(recording));
    Router::new()
        .route("/dashboard/", get(async || file("")))
        .route("/dashboard/{name}", get(async |Path(name): Path<String>| file(&name)))
        .route("/dashboard/open", get(forget_credentials))
        .route("/dashboard/settings", get(async move || Json(settings.to_vec())))
        .route("/dashboard/history", get(async move || Json(history.samples(Instant::now()))))
        .route("/dashboard/problems", get(health::report_health))
        .route("/dashboard/ban-target", get(ban_target::resolve))
        .route("/dashboard/missing-bodies", post(missing_bodies::check))
        .with_state(api.clone())
        .merge(rest::dashboard_router(api))
        .route_layer(middleware::from_fn(require_administrator))
}

fn file(name: &str) -> Response {
    sorcha_web::find(FILES, name).map_or_else(
        || ApiError::new(ErrorKind::NotFound, "the dashboard has no such file").into_response(),
        IntoResponse::into_response,
    )
}

/// Ends the address of `sorcha-peer dashboard --open`, which holds the token. The browser keeps the token for
/// later requests, and a redirect that names the host removes it from the address.
async fn forget_credentials(headers: HeaderMap) -> Redirect {
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    Redirect::to(&format!("{}/dashboard/", host.map_or_default(|host| format!("//{host}"))))
}

/// Allows the administrator: callers with the token of `listen.tokenFile`, or at a peer without tokens those
/// on its machine, including forwarded ports.
async fn require_administrator(
    ConnectInfo(caller): ConnectInfo<Caller>,
    request: Request,
    next: Next,
) -> Response {
    let access = Access::of(request.extensions());
    let local = BrowserGuard::local(BoundAddress::Tcp(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))));
    let error = match caller {
        Caller::Remote => {
            let message = "the dashboard is open to the peer's own machine only: forward the port (ssh -L 7452:127.0.0.1:7452 HOST, or kubectl port-forward POD 7452) and open http://127.0.0.1:7452, or set listen.tokenFile";
            Some(ApiError::new(ErrorKind::Forbidden, message))
        }
        _ if !access.is_full() => {
            return token::refusal(access.refuse_administration("the dashboard"), request.headers());
        }
        Caller::Local => local.check(caller, request.uri(), request.headers()).err(),
        // The port's own guard has checked the origin.
        Caller::Authenticated | Caller::Unauthenticated => None,
    };
    match error {
        None => next.run(request).await,
        Some(error) => error.into_response(),
    }
}
