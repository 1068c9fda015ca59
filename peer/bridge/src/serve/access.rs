//! Authorises HTTP requests to the bridge. Also parses requests and formats responses the way Sorcha's own
//! services do.

use std::sync::Arc;

use axum::Json;
use axum::extract::FromRequestParts;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, StatusCode};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use crate::bridge::Bridge;
use crate::commands::refusal::Refusal;
use crate::installation::callers::{Caller, Right};
use crate::tasks::supervisor::Supervisor;

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let mut response = (self.status, Json(json!({ "error": self.message }))).into_response();
        if self.status == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

fn credentials<'a>(headers: &'a HeaderMap, wanted_scheme: &str) -> Option<&'a str> {
    let (scheme, credentials) = headers.get(AUTHORIZATION)?.to_str().ok()?.trim().split_once(' ')?;
    scheme.eq_ignore_ascii_case(wanted_scheme).then(|| credentials.trim())
}

/// The caller of a request with a Sorcha token that has this right.
pub(super) async fn demand(bridge: &Bridge, headers: &HeaderMap, right: Right) -> Result<Caller, Refusal> {
    let invalid = || {
        Refusal::new(StatusCode::UNAUTHORIZED, "the request needs a valid token of this Sorcha installation")
    };
    let token = credentials(headers, "Bearer").ok_or_else(invalid)?;
    let caller = bridge.callers.identify(&bridge.services, token).await;
    let caller = caller.map_err(|error| Refusal::unavailable(error.to_string()))?.ok_or_else(invalid)?;
    if caller.has(right, &bridge.config.services.client_id) {
        return Ok(caller);
    }
    let needed = match right {
        Right::Administer => "a user in the role Administrator",
        Right::Submit => "a service, or a user in the role Administrator",
        Right::SignedIn | Right::ManagePeers => "a service, or a user of an organisation",
    };
    Err(Refusal::new(StatusCode::FORBIDDEN, format!("the token must belong to {needed}")))
}

/// An argument of a route that only an administrator may call.
pub(super) struct Administrator;

impl FromRequestParts<Arc<Supervisor>> for Administrator {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, supervisor: &Arc<Supervisor>) -> Result<Self, Refusal> {
        demand_secret_or(&supervisor.bridge, &parts.headers, Right::Administer).await.map(|()| Self)
    }
}

/// An argument of a route that every user and service of the installation may call. Sorcha's gateway demands
/// the same for these routes.
pub(super) struct SignedIn;

impl FromRequestParts<Arc<Bridge>> for SignedIn {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, bridge: &Arc<Bridge>) -> Result<Self, Refusal> {
        demand_secret_or(bridge, &parts.headers, Right::SignedIn).await.map(|()| Self)
    }
}

impl FromRequestParts<Arc<Supervisor>> for SignedIn {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, supervisor: &Arc<Supervisor>) -> Result<Self, Refusal> {
        Self::from_request_parts(parts, &supervisor.bridge).await
    }
}

/// The caller has a token with this right, or knows the bridge's client secret, as the password of basic
/// authentication (RFC 7617).
async fn demand_secret_or(bridge: &Bridge, headers: &HeaderMap, right: Right) -> Result<(), Refusal> {
    let Some(encoded) = credentials(headers, "Basic") else {
        return demand(bridge, headers, right).await.map(drop);
    };
    let decoded = STANDARD.decode(encoded).unwrap_or_default();
    let password = decoded.splitn(2, |byte| *byte == b':').nth(1).unwrap_or_default();
    // Hashed, so that the time of the comparison says nothing about the secret.
    if Sha256::digest(password) == Sha256::digest(&bridge.config.services.client_secret) {
        return Ok(());
    }
    Err(Refusal::new(StatusCode::UNAUTHORIZED, "the secret is not the services.clientSecret of this bridge"))
}

/// The fields of a JSON object, with names in lower case because .NET reads them in any case. Empty if the
/// body is not an object.
pub(super) fn fields_of(body: &[u8]) -> Map<String, Value> {
    let fields: Map<String, Value> = serde_json::from_slice(body).unwrap_or_default();
    fields.into_iter().map(|(name, value)| (name.to_ascii_lowercase(), value)).collect()
}
