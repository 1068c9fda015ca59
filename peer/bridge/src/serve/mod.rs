//! What the bridge serves: Sorcha's calls to a Peer Service over gRPC and HTTP, and its own commands, status,
//! page and metrics.
//!
//! The bridge replaces that service in a Sorcha installation. Sorcha's validator waits for its answers
//! without a deadline, so they come at once, from memory, also while the peer is down. Lists of registers
//! wait briefly for a bridge that starts.

mod access;
mod grpc;
mod later;
mod own;
mod peers;
mod registers;
mod submit;

use std::io;
use std::sync::Arc;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::response::{IntoResponse as _, Response};
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use sorcha_web::listen::listen;

use crate::commands::refusal::Refusal;
use crate::tasks::supervisor::Supervisor;

pub(crate) use own::{
    AVAILABLE_PATH, CommandResult, INSTALLATION_PATH, InstallationStatus, REGISTERS_PATH, UnsubscribeRequest,
};

/// Sorcha's services take 30 MB.
const BODY_BYTES_MAX: usize = 30_000_000;

/// Serves both protocols at both ports until the future is dropped.
pub(crate) async fn serve(supervisor: &Arc<Supervisor>) -> io::Result<()> {
    let bridge = &supervisor.bridge;
    let app = Router::new()
        .merge(peers::routes().merge(submit::routes()).merge(later::routes()).with_state(Arc::clone(bridge)))
        .merge(registers::routes().merge(own::routes()).with_state(Arc::clone(supervisor)))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .merge(grpc::routes(bridge))
        .fallback(unknown_route);
    let serve = async |address| axum::serve(listen(address)?, app.clone()).await;
    tokio::try_join!(serve(bridge.config.listen.http), serve(bridge.config.listen.grpc)).map(drop)
}

async fn unknown_route(headers: HeaderMap) -> Response {
    if headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc")) {
        return tonic::Status::unimplemented("").into_http();
    }
    Refusal::not_found("the bridge has no such route").into_response()
}
