//! The axum extractors that REST handlers take as arguments, besides `Query`.

use std::convert::Infallible;

use axum::extract::rejection::PathRejection;
use axum::extract::{FromRequest, FromRequestParts, Path, Request};
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use serde::de::DeserializeOwned;
use sorcha_peer_core::types::TxId;
use sorcha_text::excerpt;

use crate::body_budget::{PART_TIMEOUT, part_timed_out};
use crate::context::RequestContext;
use crate::error::ApiError;
use crate::rest::route::ApiState;
use crate::transactions::lookup::IdPrefix;

/// Bytes of a request: far more than fits into a declaration.
const BODY_BYTES_MAX: usize = 1024 * 1024;

impl FromRequestParts<ApiState> for RequestContext {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, api: &ApiState) -> Result<Self, Infallible> {
        Ok(Self::new(api, &parts.extensions))
    }
}

/// From the `{id}` of the path.
impl<S: Send + Sync> FromRequestParts<S> for IdPrefix {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Response> {
        let Path(id) =
            Path::<String>::from_request_parts(parts, state).await.map_err(IntoResponse::into_response)?;
        id.parse().map_err(ApiError::into_response)
    }
}

/// The full name of a private register, from the `{domain}/{name}` of the path.
#[derive(Debug)]
pub(super) struct RegisterName(pub(super) String);

impl<S: Send + Sync> FromRequestParts<S> for RegisterName {
    type Rejection = PathRejection;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, PathRejection> {
        let Path((domain, name)) = Path::<(String, String)>::from_request_parts(parts, state).await?;
        Ok(Self(format!("{domain}/{name}")))
    }
}

/// A body in JSON. Unlike axum's `Json` it accepts any `Content-Type`, has a timeout, and fails with an
/// `ApiError`.
#[derive(Debug)]
pub(super) struct JsonBody<T>(pub(super) T);

impl<S: Sync, T: DeserializeOwned> FromRequest<S> for JsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let reading =
            tokio::time::timeout(PART_TIMEOUT, axum::body::to_bytes(request.into_body(), BODY_BYTES_MAX));
        let bytes = reading.await.map_err(|_| part_timed_out())?.map_err(|_| {
            let message = format!("the body ended early, or has more than {BODY_BYTES_MAX} bytes");
            ApiError::invalid("body", message)
        })?;
        parse_json(&bytes).map(Self)
    }
}

pub(super) fn parse_json<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(body).map_err(|error| {
        ApiError::invalid("body", format!("the body is not the JSON that /openapi.json describes: {error}"))
    })
}

/// Parses an item of the field `ids` of a body.
pub(super) fn parse_listed_id(text: &str) -> Result<TxId, ApiError> {
    hex::decode(text).ok().and_then(|bytes| TxId::from_slice(&bytes)).ok_or_else(|| {
        let message = format!("'{}' is not an id: write its 64 hexadecimal digits", excerpt(text));
        ApiError::invalid("ids", message)
    })
}
