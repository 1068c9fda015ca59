//! Decides which calls a connection to the peer port may make, by its certificate and by the transport that
//! carries it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::extract::State;
use axum::middleware::Next;
use axum::response::IntoResponse as _;
use http::{StatusCode, header};
use sorcha_peer_core::event::TransportKind;
use tokio::sync::Semaphore;
use tonic::{Code, Status};

use crate::transport::connection::RemoteSide;
use crate::transport::context::TransportContext;
use crate::transport::tunnel::EXCHANGE_PATH;

/// Calls of members without a certificate at a time; each may carry a roster of 1 MiB.
const MEMBER_CALLS_MAX: usize = 16;
/// Calls for members whose certificate has expired, and for new ones. The call itself proves their identity.
const MEMBER_CALLS: [&str; 2] = ["/sorcha.peer.v1.Members/Update", "/sorcha.peer.v1.Members/Join"];

/// The state of the middleware [`authorize`].
pub(super) struct Authorizer {
    context: Arc<TransportContext>,
    member_calls: Semaphore,
}

impl Authorizer {
    pub(super) fn new(context: Arc<TransportContext>) -> Self {
        Self { context, member_calls: Semaphore::new(MEMBER_CALLS_MAX) }
    }
}

/// A peer on a TCP connection may make every call, except those of a disabled transport. A tunnel may not
/// carry the calls of another tunnel, and a relayed connection carries only a link. Without a certificate
/// only tunnel calls over HTTP/1.1 and `MEMBER_CALLS` are allowed.
pub(super) async fn authorize(
    State(authorizer): State<Arc<Authorizer>>,
    mut request: axum::extract::Request,
    next: Next,
) -> axum::response::Response {
    let Authorizer { context, member_calls } = &*authorizer;
    let transport = match request.uri().path() {
        EXCHANGE_PATH => Some(TransportKind::Rest),
        "/sorcha.peer.v1.PeerLink/Exchange" => Some(TransportKind::Exchange),
        "/sorcha.peer.v1.PeerLink/Stream" => Some(TransportKind::Stream),
        _ => None,
    };
    let is_call = matches!(transport, Some(TransportKind::Exchange | TransportKind::Rest));
    let refusal = match request.extensions().get::<RemoteSide>().cloned() {
        // The transport of a tunnel was checked when its calls came.
        Some(RemoteSide::Peer(info))
            if info.transport == TransportKind::Stream
                && transport.is_some_and(|it| !context.is_enabled(it)) =>
        {
            Status::permission_denied("links.rungs of this peer does not include this transport")
        }
        Some(RemoteSide::Peer(info)) if info.is_relayed() && transport != Some(TransportKind::Stream) => {
            Status::permission_denied("a relayed connection carries only a link")
        }
        Some(RemoteSide::Peer(info)) if is_call && info.transport != TransportKind::Stream => {
            Status::permission_denied("a tunnel cannot carry another tunnel")
        }
        Some(RemoteSide::Peer(info)) => {
            if is_call {
                info.connection.calls.fetch_add(1, Ordering::AcqRel);
            }
            request.extensions_mut().insert(info.connection.clone());
            request.extensions_mut().insert(info);
            return next.run(request).await;
        }
        // HTTP/1.1 has one request at a time on a connection, which bounds their memory.
        Some(RemoteSide::Anonymous(connection))
            if transport == Some(TransportKind::Rest) && request.version() < http::Version::HTTP_2 =>
        {
            connection.calls.fetch_add(1, Ordering::AcqRel);
            request.extensions_mut().insert(connection);
            return next.run(request).await;
        }
        Some(RemoteSide::Anonymous(connection))
            if MEMBER_CALLS.contains(&request.uri().path()) && context.tls.current().has_roster =>
        {
            connection.calls.fetch_add(1, Ordering::AcqRel);
            match member_calls.try_acquire() {
                Ok(_permit) => return next.run(request).await,
                Err(_) => Status::resource_exhausted("too many peers are asking at once: try again later"),
            }
        }
        _ => no_certificate(),
    };
    let content_type = request.headers().get(header::CONTENT_TYPE);
    if content_type.is_some_and(|it| it.as_bytes().starts_with(b"application/grpc")) {
        return refusal.into_http();
    }
    http_refusal(&refusal)
}

/// The answer over HTTP/1.1 to a call that is refused over gRPC with this status.
pub(super) fn http_refusal(status: &Status) -> axum::response::Response {
    let code = match status.code() {
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::InvalidArgument => StatusCode::BAD_REQUEST,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    (code, format!("{}\n", status.message())).into_response()
}

pub(super) fn no_certificate() -> Status {
    Status::unauthenticated("the connection has no certificate, which every peer must present")
}
