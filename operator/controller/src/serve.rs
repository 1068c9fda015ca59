//! The operator's HTTP server for Prometheus metrics and for its liveness and readiness probes (port 7461 by
//! default).

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use tokio::net::TcpListener;

use crate::term::Replica;

/// Serves until the future is dropped.
pub(crate) async fn serve(listener: TcpListener, replica: Arc<Replica>) -> std::io::Result<()> {
    let router = Router::new()
        .route("/metrics", get(metrics))
        .route("/healthz", get(healthz))
        .route("/readyz", get(readyz))
        .with_state(replica);
    axum::serve(listener, router).await
}

async fn metrics(State(replica): State<Arc<Replica>>) -> impl IntoResponse {
    let text = replica.metrics.text(replica.health.waiting());
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text)
}

async fn healthz(State(replica): State<Arc<Replica>>) -> (StatusCode, String) {
    answer(replica.health.hang())
}

async fn readyz(State(replica): State<Arc<Replica>>) -> (StatusCode, String) {
    answer(replica.health.not_ready())
}

/// 200, or 503 with the reason.
fn answer(fault: Option<String>) -> (StatusCode, String) {
    match fault {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(fault) => (StatusCode::SERVICE_UNAVAILABLE, format!("{fault}\n")),
    }
}
