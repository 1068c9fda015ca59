//! What the bridge serves: Sorcha's calls to a Peer Service over gRPC and HTTP, and its own status, page and metrics.
//!
//! The bridge replaces that service in a Sorcha installation. Sorcha's validator waits for its answers without a deadline, so they come at
//! once, from memory. Only a submitted transaction waits: until the peer has it on disk if another installation writes its register,
//! otherwise until the local validator has answered.

mod grpc;
mod own;
mod peer_service;
mod submit;

use std::io;
use std::sync::Arc;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use sorcha_web::listen::listen;

use crate::bridge::Bridge;
use crate::config::Config;

pub(crate) use own::REGISTERS_PATH;

/// Sorcha's services take 30 MB.
const BODY_BYTES_MAX: usize = 30_000_000;

/// Serves both protocols at both ports until the future is dropped.
pub(crate) async fn serve(config: &Config, bridge: &Arc<Bridge>) -> io::Result<()> {
    let app = Router::new()
        .merge(peer_service::routes())
        .merge(submit::routes())
        .merge(own::routes())
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .with_state(Arc::clone(bridge))
        .merge(grpc::routes(bridge));
    let serve = async |address| axum::serve(listen(address)?, app.clone()).await;
    tokio::try_join!(serve(config.listen_http), serve(config.listen_grpc)).map(drop)
}
