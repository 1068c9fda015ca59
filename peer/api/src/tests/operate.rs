//! The service `Operate`, which only the operator may use.

use std::sync::Arc;

use axum::body::Body;
use http::{Request, header};
use sorcha_peer_node::assembly::PeerPortParts;
use sorcha_proto::v1::operate_server::SERVICE_NAME;
use tonic::Code;
use tower::ServiceExt as _;

use crate::grpc::peer_port_router;
use crate::testing::TestPeer;
use crate::tests::method_names;

/// The gRPC frame of a message without fields.
const EMPTY_MESSAGE: &[u8] = &[0; 5];

#[tokio::test]
async fn every_method_refuses_a_caller_without_a_certificate() {
    let peer = TestPeer::start().await;
    let parts = PeerPortParts {
        node: peer.node.clone(),
        tls: Arc::clone(&peer.running.parts.tls),
        readiness: peer.readiness.clone(),
        partners: sorcha_peer_node::partners::Partners::default(),
        transport: Arc::default(),
    };
    let router = peer_port_router(parts, [0; 32]);
    for method in method_names("Operate") {
        let request = Request::post(format!("/{SERVICE_NAME}/{method}"))
            .header(header::CONTENT_TYPE, "application/grpc")
            .body(Body::from(EMPTY_MESSAGE));
        let response = router.clone().oneshot(request.expect("a request")).await.expect("a response");
        assert_eq!(response.headers()["grpc-status"], (Code::Unauthenticated as i32).to_string(), "{method}");
    }
}
