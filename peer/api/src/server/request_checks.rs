//! The checks that every request to the local API and the admin port passes first: its origin, its token, and
//! the permission of a gRPC method. A REST route checks its permission itself.
//!
//! They share one middleware, because axum clones all inner layers for each layer and request.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use http::{HeaderValue, Version, header};
use sorcha_peer_net::unread_body::discard_after;

use crate::auth::access::Access;
use crate::auth::actor::RequestOrigin;
use crate::auth::browser_guard::BrowserGuard;
use crate::auth::token::{self, ApiAuth};
use crate::grpc::permissions;
use crate::listen::{Caller, ConnectionInfo, ConnectionState};
use crate::shares::Shares;

/// Bytes of a refused body that are read and discarded. Guess: 16 times the largest default body.
const DISCARDED_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// The port whose requests are checked.
#[derive(Debug, Clone, Copy)]
pub(super) enum Port {
    /// Other machines need a token for every route.
    LocalApi,
    /// Metrics and probes need no token, and the dashboard checks its callers itself.
    Admin,
}

/// The checks of one port.
pub(super) struct RequestChecks {
    pub(super) guard: BrowserGuard,
    pub(super) auth: ApiAuth,
    /// `None` without applications, where all callers are one.
    pub(super) connections: Option<Shares>,
    pub(super) port: Port,
}

impl RequestChecks {
    /// Puts the checks before all routes.
    pub(super) fn protect(self, routes: Router) -> Router {
        routes.layer(from_fn_with_state(Arc::new(self), check_request))
    }

    /// Counts the connection against its caller. Beyond the caller's share, returns a refusal and closes the
    /// connection.
    fn admit_connection(&self, connection: &ConnectionState, request: &Request) -> Option<Response> {
        let connections = self.connections.as_ref()?;
        let mut share = connection.share.lock();
        if share.is_some() {
            return None;
        }
        let taken = connections.take(Access::of(request.extensions()).share_owner());
        let error = taken.map(|taken| *share = Some(taken)).err()?;
        let mut refusal = error.into_response_for(request.headers());
        if request.version() == Version::HTTP_2 {
            connection.is_closing.store(true, Ordering::Relaxed);
        } else {
            refusal.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        Some(refusal)
    }

    /// The response for a request that fails a check.
    fn refuse(&self, request: &Request) -> Option<Response> {
        let caller = Caller::of(request.extensions());
        let headers = request.headers();
        if let Err(error) = self.guard.check(caller, request.uri(), headers) {
            return Some(error.into_response_for(headers));
        }
        match self.port {
            Port::LocalApi => token::refuse_unauthenticated(request).or_else(|| {
                let error = permissions::check(request).err()?;
                Some(token::refusal(error, headers))
            }),
            Port::Admin => None,
        }
    }
}

async fn check_request(
    State(checks): State<Arc<RequestChecks>>,
    ConnectInfo(connection): ConnectInfo<ConnectionInfo>,
    request: Request,
    next: Next,
) -> Response {
    let answer = |mut request: Request| async move {
        request.extensions_mut().insert(ConnectInfo(connection.caller));
        token::authenticate(&checks.auth, &mut request).await;
        let origin = RequestOrigin {
            remote: connection.remote,
            has_token: Caller::of(request.extensions()) == Caller::Authenticated,
            is_dashboard: matches!(checks.port, Port::Admin),
            stated_user: request.headers().get(sorcha_proto::USER_HEADER).cloned(),
        };
        request.extensions_mut().insert(origin);
        let is_ingest = request.uri().path() == token::INGEST_PATH;
        let refusal =
            checks.admit_connection(&connection.state, &request).or_else(|| checks.refuse(&request));
        let mut response = match refusal {
            Some(refusal) => refusal,
            None => next.run(request).await,
        };
        if is_ingest {
            response.headers_mut().remove(header::WWW_AUTHENTICATE);
        }
        response
    };
    discard_after(DISCARDED_BYTES_MAX, request, answer).await
}
