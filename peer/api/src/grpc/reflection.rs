//! gRPC server reflection for the local API, by which tools such as `grpcurl` list its services and messages.
//!
//! The decoded descriptors take more than half a MiB, and most peers are never asked for them. They are
//! decoded at the first request.

use std::sync::LazyLock;

use axum::Router;
use axum::extract::Request;
use sorcha_proto::v1::node_server;
use tonic::service::Routes;
use tonic_health::pb::health_server;
use tonic_reflection::pb::{v1, v1alpha};
use tonic_reflection::server::Builder;
use tower::{ServiceExt as _, service_fn};

static SERVICES: LazyLock<Routes> = LazyLock::new(|| {
    let v1 = describe_services().build_v1().expect("our own descriptors are complete");
    let v1alpha = describe_services().build_v1alpha().expect("our own descriptors are complete");
    Routes::new(v1).add_service(v1alpha)
});

fn describe_services() -> Builder<'static> {
    Builder::configure()
        .register_encoded_file_descriptor_set(sorcha_proto::DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        // The descriptors also hold `PeerLink`, which is served to peers only.
        .with_service_name(node_server::SERVICE_NAME)
        .with_service_name(health_server::SERVICE_NAME)
        .with_service_name(v1::server_reflection_server::SERVICE_NAME)
}

/// Adds both versions of the reflection service.
pub(super) fn add_routes(mut router: Router) -> Router {
    for name in [v1::server_reflection_server::SERVICE_NAME, v1alpha::server_reflection_server::SERVICE_NAME]
    {
        let service = service_fn(|request: Request| SERVICES.clone().oneshot(request));
        router = router.route_service(&format!("/{name}/{{*method}}"), service);
    }
    router
}
