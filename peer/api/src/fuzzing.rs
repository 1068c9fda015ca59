//! Fuzzes the REST and gRPC handlers with requests to a test peer.

use std::time::Duration;

use axum::Router;
use axum::body::Body;
use http::{StatusCode, Uri, header};
use http_body_util::BodyExt as _;
use prost::Message as _;
use sorcha_peer_node::handle::Command;
use sorcha_proto::v1::SubmitRequest;
use sorcha_proto::v1::node_server::SERVICE_NAME;
use tokio::runtime::{Builder, Runtime};
use tonic_health::server::HealthReporter;
use tower::Service as _;

use crate::auth::access::Access;
use crate::rest::route::{RequestBody, Route};
use crate::state::LocalApi;
use crate::testing::TestPeer;
use crate::{grpc, rest};

pub use crate::ingest::fuzzing::count_ingested;

/// Methods of `Node`, without the streams of submissions. Inputs select them by index, so add to the end.
const METHODS: [&str; 54] = [
    "Submit",
    "Subscribe",
    "Take",
    "GetTransaction",
    "GetStatus",
    "ListPeers",
    "ListMembers",
    "WatchEvents",
    "Drain",
    "Resume",
    "TraceTransaction",
    "Ping",
    "GetHolders",
    "ListOutbox",
    "RetryOutbox",
    "DiscardOutbox",
    "ListQuarantine",
    "ListCursors",
    "DeleteCursor",
    "ListBans",
    "Ban",
    "Unban",
    "GetReturnedBody",
    "ListRegisters",
    "GetRegister",
    "SubmitPrivate",
    "CheckLabels",
    "CreateRegister",
    "AddToRegister",
    "RemoveFromRegister",
    "SetRegisterRetention",
    "RecoverRegister",
    "ExtendLease",
    "ReleaseLeases",
    "ListParked",
    "RetryParked",
    "DropParked",
    "LeaveRegister",
    "RejoinRegister",
    "ParkFailing",
    "DropFailing",
    "MoveCursor",
    "ResumeLeases",
    "SearchTransactions",
    "ListProblems",
    "MuteProblem",
    "UnmuteProblem",
    "ListAdminEvents",
    "AcceptLoss",
    "ListOpenRegisters",
    "PreviewRegisterChange",
    "Erase",
    "ListErasures",
    "CreateOpenRegister",
];
/// A body that the test peer refuses as busy: accepted transactions would fill the store.
const REFUSED_BODY: &[u8] = b"busy";
/// A request that waits, such as a subscription, is dropped after this time. Guess: the others take about a
/// millisecond.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(50);
/// Frames that are read of a response, because some are endless.
const PARTS_MAX: usize = 8;

/// The parts of a request.
#[derive(Debug, Clone, Copy, Default)]
pub struct Request<'a> {
    /// Index of a route of the REST API, followed by the methods of `Node`.
    pub operation: u8,
    /// The value of the path parameter.
    pub place: &'a str,
    pub query: &'a str,
    /// The header Idempotency-Key.
    pub key: &'a [u8],
    /// The body; for gRPC one message.
    pub body: &'a [u8],
}

/// The names of all routes and methods, in the order of [`Request::operation`].
pub fn list_operations() -> Vec<&'static str> {
    rest::routes::all().iter().map(|route| route.id).chain(METHODS).collect()
}

/// The handlers and their test peer.
#[derive(Debug)]
pub struct Api {
    runtime: Runtime,
    app: Router,
    routes: Vec<Route>,
}

impl Default for Api {
    fn default() -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        let app = runtime.block_on(async {
            // Fuzzing is killed and cannot clean up, so the files are unlinked at once.
            let peer = Box::leak(Box::new(TestPeer::start().await));
            std::fs::remove_dir_all(peer.network.directory()).expect("the directory was just made");
            // Registers would fill the store.
            peer.set_hook(|command| {
                let Command::Admit(_, reply) = command else { return Some(command) };
                drop(reply.send(Err("the fuzzer's peer admits no declaration".to_owned())));
                None
            });
            let api = LocalApi::new(peer.node.clone(), peer.readiness.clone(), peer.shutdown.clone());
            grpc::router(api.clone(), &HealthReporter::default()).merge(rest::router(api))
        });
        let api = Self { runtime, app, routes: rest::routes::all() };
        // The documentation is built once, at its first request. That memory must not count against an input.
        for (operation, route) in (0..=u8::MAX).zip(&api.routes) {
            if matches!(route.id, "getOpenapi" | "getPage") {
                api.ask(&Request { operation, ..Request::default() });
            }
        }
        api
    }
}

impl Api {
    /// Sends a request and reads the response. Panics on an internal server error.
    pub fn ask(&self, request: &Request<'_>) {
        let Some(mut request) = build_request(&self.routes, request) else { return };
        // The routers are called without authentication, which grants the rights.
        request.extensions_mut().insert(Access::Full);
        let shown = format!("{} {}", request.method(), request.uri());
        let mut app = self.app.clone();
        let answered = async {
            let answer = app.call(request).await.unwrap_or_else(|never| match never {});
            assert_ne!(answer.status(), StatusCode::INTERNAL_SERVER_ERROR, "{shown}");
            let mut body = answer.into_body();
            for _ in 0..PARTS_MAX {
                if !matches!(body.frame().await, Some(Ok(_))) {
                    break;
                }
            }
        };
        self.runtime.block_on(async {
            // A stream of events may be silent for ever.
            let _silent = tokio::time::timeout(RESPONSE_TIMEOUT, answered).await;
        });
    }
}

fn build_request(routes: &[Route], request: &Request<'_>) -> Option<http::Request<Body>> {
    let Request { operation, place, query, key, body } = *request;
    let Some(method_index) = usize::from(operation).checked_sub(routes.len()) else {
        let route = &routes[usize::from(operation)];
        // The test peer ends when it leaves.
        if route.id == "leave" {
            return None;
        }
        let path = match route.path.split_once('{') {
            Some((before, after)) => format!("{before}{place}{}", after.rsplit_once('}')?.1),
            None => route.path.to_owned(),
        };
        let uri: Uri = format!("{path}?{query}").parse().ok()?;
        let body = if matches!(route.body, RequestBody::Binary) { REFUSED_BODY } else { body };
        let method = route.method.to_ascii_uppercase();
        let builder =
            http::Request::builder().method(method.as_str()).uri(uri).header("idempotency-key", key);
        return builder.body(Body::from(body.to_vec())).ok();
    };
    let method = METHODS[method_index % METHODS.len()];
    let mut body = body.to_vec();
    if matches!(method, "Submit" | "SubmitPrivate") {
        let asked = SubmitRequest::decode(body.as_slice()).ok()?;
        body = SubmitRequest { body: REFUSED_BODY.into(), ..asked }.encode_to_vec();
    }
    let uri = format!("/{SERVICE_NAME}/{method}");
    let length = u32::try_from(body.len()).ok()?.to_be_bytes();
    let builder = http::Request::post(uri)
        .header(header::CONTENT_TYPE, "application/grpc")
        .header(header::TE, "trailers");
    builder.body(Body::from([&[0], &length[..], &body].concat())).ok()
}
