//! The gRPC services. The local API has `sorcha.peer.v1.Node`, `grpc.health.v1` and server reflection; the
//! peer port has `Operate`. Both have `Backup`.
//!
//! A new method of `Node` needs a handler in `node.rs` and a line in `permissions.rs`.

pub mod backup;
mod node;
mod operate;
pub(crate) mod permissions;
mod reflection;
mod submit_stream;

use std::sync::Arc;

use axum::Router;
use axum::middleware::map_response;
use sorcha_peer_node::assembly::PeerPortParts;
use sorcha_proto::v1::node_server::NodeServer;
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic::{Code, Status};
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::{HealthReporter, HealthService};

use self::backup::BackupService;
use self::node::{MESSAGE_BYTES_MAX, NodeService};
use self::operate::OperateService;
use crate::error::{ApiError, ErrorKind};
use crate::state::LocalApi;

/// The gRPC services of the local API.
pub(crate) fn router(api: LocalApi, health: &HealthReporter) -> Router {
    let backup = BackupService::of_local_api(&api).router();
    let node =
        NodeServer::new(NodeService { api: Arc::new(api) }).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let health = HealthServer::new(HealthService::from_health_reporter(health.clone()));
    let node = Routes::from(Router::new()).add_service(node).into_axum_router();
    let app = Routes::from(node.layer(map_response(explain_too_large)));
    reflection::add_routes(app.add_service(health).into_axum_router().merge(backup))
}

/// The gRPC services that the operator and its backup call at the peer port. `config_sha256`: the digest of
/// the configuration file.
pub fn peer_port_router(parts: PeerPortParts, config_sha256: [u8; 32]) -> Router {
    let PeerPortParts { node, tls, readiness, partners, transport } = parts;
    let backup = BackupService::peer_port_router(node.clone(), partners.clone());
    OperateService { node, tls, readiness, partners, config_sha256, transport }.router().merge(backup)
}

/// Replaces tonic's error for a message that is too large by one with advice. No handler returns its code,
/// `OutOfRange`.
async fn explain_too_large(answer: axum::response::Response) -> axum::response::Response {
    if answer.extensions().get::<Status>().is_none_or(|status| status.code() != Code::OutOfRange) {
        return answer;
    }
    let message = format!(
        "the message has more than {MESSAGE_BYTES_MAX} bytes: submit a larger body in parts with SubmitStream, or with POST /v1/transactions"
    );
    ApiError::new(ErrorKind::TooLarge, message).status().into_http()
}

/// Reports that the whole server and `Node` serve.
pub(crate) async fn report_serving(health: &HealthReporter) {
    health.set_serving::<NodeServer<NodeService>>().await;
    health.set_service_status("", ServingStatus::Serving).await;
}

/// Reports that the API stops, and ends the streams of clients that watch its health.
pub(crate) async fn report_stop(mut health: HealthReporter) {
    for service in ["", NodeServer::<NodeService>::NAME] {
        health.set_service_status(service, ServingStatus::NotServing).await;
        health.clear_service_status(service).await;
    }
}
