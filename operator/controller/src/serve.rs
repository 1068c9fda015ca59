//! Port 7461: metrics and probes.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use tokio::net::TcpListener;

use crate::health::Health;
use crate::metrics::Metrics;

/// The state that the handlers read.
#[derive(Clone)]
pub(crate) struct Served {
    /// Metrics.
    pub metrics: Arc<Metrics>,
    /// Probes.
    pub health: Arc<Health>,
}

/// Serves until the future is dropped.
pub(crate) async fn serve(listener: TcpListener, served: Served) -> std::io::Result<()> {
    let router = Router::new()
        .route("/metrics", get(metrics))
        .route("/healthz", get(healthz))
        .route("/readyz", get(readyz))
        .with_state(served);
    axum::serve(listener, router).await
}

async fn metrics(State(served): State<Served>) -> impl IntoResponse {
    let text = served.metrics.text(served.health.waiting());
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text)
}

async fn healthz(State(served): State<Served>) -> (StatusCode, String) {
    answer(served.health.hang())
}

async fn readyz(State(served): State<Served>) -> (StatusCode, String) {
    answer(served.health.not_ready())
}

/// 200, or 503 with the reason.
fn answer(fault: Option<String>) -> (StatusCode, String) {
    match fault {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(fault) => (StatusCode::SERVICE_UNAVAILABLE, format!("{fault}\n")),
    }
}
