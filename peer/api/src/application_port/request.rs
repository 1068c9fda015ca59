//! The checks of every request to the port for applications: its token, its application's share, and the
//! permission of a gRPC method.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use http::{HeaderMap, HeaderValue, StatusCode, Version, header};
use http_body_util::BodyExt as _;
use sorcha_peer_net::unread_body::{discard_after, discard_after_in_any_version};
use sorcha_peer_node::telemetry::metrics::RequestResult;
use sorcha_problems::{Code as ProblemCode, Problem, Severity};
use sorcha_text::clean_token;
use tonic::{Code, Status};
use tower::Service as _;

use super::session::Session;
use crate::auth::access::Access;
use crate::auth::grant::{ApplicationSource, Grant};
use crate::auth::refusal::TokenRefusal;
use crate::auth::token::{INGEST_PATH, bearer_token, presented_token};
use crate::error::{ApiError, is_grpc};
use crate::grpc::permissions;
use crate::shares::Shares;
use crate::state::LocalApi;

/// Bytes of a body without a valid token that are discarded, so that a client that sends before it reads gets
/// its refusal. Guess: most bodies are smaller.
const ANONYMOUS_DISCARDED_BYTES_MAX: u64 = 1024 * 1024;

/// Answers the requests of all connections.
#[derive(Debug)]
pub(super) struct RequestHandler {
    pub(super) api: LocalApi,
    pub(super) routes: Router,
    pub(super) applications: ApplicationSource,
    pub(super) connections: Shares,
    pub(super) requests: Shares,
}

impl RequestHandler {
    pub(super) async fn respond(&self, session: &Session, request: Request) -> Response {
        let is_http1 = request.version() <= Version::HTTP_11;
        let is_ingest = request.uri().path() == INGEST_PATH;
        let mut response = match self.authenticate(session, request.headers(), is_ingest).await {
            Ok(grant) => {
                let answer = |request| self.respond_to_application(Arc::new(grant), request);
                // A body that is somewhat too large gets its refusal too.
                let bytes_max = 2 * self.api.node.transactions().settings().limits.body_bytes_max;
                discard_unread(bytes_max.max(ANONYMOUS_DISCARDED_BYTES_MAX), request, answer).await
            }
            Err(error) => {
                if is_http1 {
                    session.allow_bytes(ANONYMOUS_DISCARDED_BYTES_MAX);
                } else if session.owner().is_none() {
                    // The client's next request might stand behind a body that is not read.
                    session.closing.cancel();
                }
                let answer = |request: Request| std::future::ready(refuse(error, request.headers()));
                discard_unread(ANONYMOUS_DISCARDED_BYTES_MAX, request, answer).await
            }
        };
        if is_ingest {
            response.headers_mut().remove(header::WWW_AUTHENTICATE);
        }
        // On a new connection, a Service gives the client another peer.
        if is_http1
            && (response.status() == StatusCode::SERVICE_UNAVAILABLE || session.closing.is_cancelled())
        {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    async fn authenticate(
        &self,
        session: &Session,
        headers: &HeaderMap,
        accepts_basic: bool,
    ) -> Result<Grant, ApiError> {
        let presented = read_token(headers, accepts_basic).inspect_err(|_| session.count_refusal())?;
        let presented = String::from_utf8_lossy(&presented);
        let grant = match clean_token(&presented) {
            "" => Err(TokenRefusal::Missing),
            token => self.applications.authenticate(token, &session.signature_turn).await,
        };
        let grant = grant.inspect_err(|refusal| {
            self.api.metrics.count_port_refusal(refusal.reason());
            session.count_refusal();
        })?;
        let name = &grant.caller.application.name;
        session.assign_to(name, &self.connections, &self.api.metrics).inspect_err(|_| {
            self.api.metrics.count_request(name, RequestResult::Limited);
        })?;
        Ok(grant)
    }

    async fn respond_to_application(&self, grant: Arc<Grant>, mut request: Request) -> Response {
        let access = Access::Application(Arc::clone(&grant));
        let owner = access.share_owner();
        request.extensions_mut().insert(access);
        let is_for_cursor = request.uri().path().starts_with("/v1/cursors");
        let share = permissions::check(&request).and_then(|()| self.requests.take(owner));
        let mut response = match share {
            Ok(share) => {
                // A router is always ready.
                let Ok(response) = self.routes.clone().call(request).await;
                // The request is in progress until its response has been sent.
                let holding_share = move |error| {
                    let _held = &share;
                    error
                };
                response.map(|body| Body::new(body.map_err(holding_share)))
            }
            Err(error) => refuse(error, request.headers()),
        };
        self.api.metrics.count_request(&grant.caller.application.name, result_of(&response));
        // A linked peer keeps its cursors, so the other peers would only send a consumer back.
        if self.api.cursors.is_cut_off() || (!is_for_cursor && self.is_distrusted()) {
            response.headers_mut().insert("sorcha-alone", HeaderValue::from_static("true"));
        }
        response
    }

    /// Whether the other peers may set this peer's transactions aside although they are linked to it.
    fn is_distrusted(&self) -> bool {
        // Only the peer's own clock can be an error, and only if it is far off.
        let is_cause = |problem: &Problem| {
            problem.is(ProblemCode::CertificateInvalid)
                || (problem.is(ProblemCode::ClockWrong) && problem.severity == Severity::Error)
        };
        self.api.node.problems().latest().is_some_and(|problems| problems.iter().any(is_cause))
    }
}

/// The token of a request; empty if it has none. A browser never sends a bearer token by itself, but it may
/// add a remembered password to the request of a foreign page. Every POST from a page has an `Origin`.
fn read_token(headers: &HeaderMap, accepts_basic: bool) -> Result<Vec<u8>, ApiError> {
    if let Some(token) = bearer_token(headers) {
        return Ok(token.to_vec());
    }
    let password = presented_token(headers).filter(|_| accepts_basic);
    if password.is_some() && headers.contains_key(header::ORIGIN) {
        let message = "a web page may not use Basic authentication here: post from a program";
        return Err(ApiError::forbidden("Origin", message));
    }
    Ok(password.unwrap_or_default())
}

/// Over TLS, REST clients choose HTTP/2 by themselves. A gRPC stream has no end to wait for.
async fn discard_unread<F: Future<Output = Response>>(
    bytes_max: u64,
    request: Request,
    answer: impl FnOnce(Request) -> F,
) -> Response {
    if is_grpc(request.headers()) {
        discard_after(bytes_max, request, answer).await
    } else {
        discard_after_in_any_version(bytes_max, request, answer).await
    }
}

/// The challenge is `Bearer` (RFC 6750 § 3), for which browsers ask for no password.
fn refuse(error: ApiError, request: &HeaderMap) -> Response {
    let mut response = error.into_response_for(request);
    if response.status() == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

fn result_of(response: &Response) -> RequestResult {
    match (response.status(), response.extensions().get::<Status>().map(Status::code)) {
        (StatusCode::FORBIDDEN, _) | (_, Some(Code::PermissionDenied)) => RequestResult::Denied,
        (StatusCode::TOO_MANY_REQUESTS, _) | (_, Some(Code::ResourceExhausted)) => RequestResult::Limited,
        _ => RequestResult::Ok,
    }
}
