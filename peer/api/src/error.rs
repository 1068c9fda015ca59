//! Errors of the REST and gRPC handlers, sent as problem+json (RFC 9457) or as a gRPC status.

use std::time::Duration;

use axum::Json;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use prost::Message as _;
use prost_types::{Any, Duration as Delay};
use schemars::JsonSchema;
use serde::Serialize;
use sorcha_peer_core::event::{StoreFault, SubmitRefused};
use sorcha_peer_core::types::TxId;
use sorcha_peer_node::handle::Stopped;
use sorcha_peer_node::registers::RegisterError;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

/// For errors that last while the peer restarts or its disk is full. Guess.
const RETRY_LATER: Duration = Duration::from_secs(5);
/// For errors that last while other requests are served. Guess.
const RETRY_SOON: Duration = Duration::from_millis(200);

/// The class of an error: each has an HTTP status, a gRPC code and a title.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorKind {
    /// A value is malformed or out of range. Retries do not help.
    InvalidInput,
    /// The body is longer than the peer allows. Retries do not help.
    TooLarge,
    /// The body has a format or an encoding that the route cannot read.
    Unsupported,
    NotFound,
    Erased,
    /// The path has no such method.
    WrongMethod,
    /// The request comes from a web page of another origin, or names another host.
    Forbidden,
    /// The application, or this peer, lacks a right.
    Denied,
    /// The request needs a token, and has no valid one.
    Unauthenticated,
    /// The client stopped sending.
    TimedOut,
    /// The peer is at a limit.
    Busy,
    /// The state directory is full.
    StoreFull,
    /// The store, the signing key or the driver cannot serve this now.
    Unavailable,
    /// The request contradicts the state of the peer, or needs another method or protocol.
    Conflict,
    /// The idempotency key belongs to a transaction with another body or register.
    KeyReused,
    /// Another subscriber has taken over the cursor.
    Fenced,
    /// Another peer serves the cursor.
    Misdirected,
}

impl ErrorKind {
    /// HTTP status, gRPC code and title.
    const fn describe(self) -> (u16, Code, &'static str) {
        match self {
            Self::InvalidInput => (400, Code::InvalidArgument, "A value is not valid"),
            Self::TooLarge => (413, Code::InvalidArgument, "The body is too large"),
            Self::Unsupported => (415, Code::InvalidArgument, "The format is not supported"),
            Self::NotFound => (404, Code::NotFound, "Not found"),
            Self::Erased => (410, Code::NotFound, "The body is erased"),
            Self::WrongMethod => (405, Code::Unimplemented, "The method is not allowed here"),
            Self::Forbidden => (403, Code::PermissionDenied, "Not allowed from here"),
            Self::Denied => (403, Code::PermissionDenied, "Permission denied"),
            Self::Unauthenticated => (401, Code::Unauthenticated, "A token is needed"),
            Self::TimedOut => (408, Code::DeadlineExceeded, "The request took too long"),
            Self::Busy => (429, Code::ResourceExhausted, "The peer is busy"),
            Self::StoreFull => (507, Code::ResourceExhausted, "The store is full"),
            Self::Unavailable => (503, Code::Unavailable, "The peer cannot do this now"),
            Self::Conflict => (409, Code::FailedPrecondition, "This request does not fit"),
            Self::KeyReused => (422, Code::FailedPrecondition, "The idempotency key is already used"),
            Self::Fenced => (409, Code::Aborted, "Another subscriber took over"),
            Self::Misdirected => (421, Code::Unavailable, "Another peer serves this"),
        }
    }
}

pub(crate) type GrpcResult<T> = Result<tonic::Response<T>, Status>;

/// The result of a REST handler that responds with JSON.
pub(crate) type JsonResult<T> = Result<Json<T>, ApiError>;

/// A refused request, which has changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(crate) struct ApiError {
    pub(crate) kind: ErrorKind,
    /// Names the value at fault and what to do.
    pub(crate) message: String,
    /// The field, header or parameter at fault.
    pub(crate) field: Option<&'static str>,
    /// When to retry, if that helps.
    pub(crate) retry_after: Option<Duration>,
    /// The address of the peer to ask instead.
    pub(crate) peer: Option<Box<str>>,
    /// The cursor has consumers at that peer.
    pub(crate) is_in_use: bool,
    /// The transaction to which a reused idempotency key belongs.
    pub(crate) first_transaction: Option<Box<TxId>>,
}

impl ApiError {
    /// With the usual `retry_after` of its class.
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        let retry_after = match kind {
            ErrorKind::Busy => Some(RETRY_SOON),
            ErrorKind::StoreFull | ErrorKind::Unavailable => Some(RETRY_LATER),
            _ => None,
        };
        Self {
            kind,
            message: message.into(),
            field: None,
            retry_after,
            peer: None,
            is_in_use: false,
            first_transaction: None,
        }
    }

    /// Names the field, header or parameter at fault.
    pub(crate) fn with_field(self, field: &'static str) -> Self {
        Self { field: Some(field), ..self }
    }

    /// A field's value is wrong.
    pub(crate) fn invalid(field: &'static str, message: impl Into<String>) -> Self {
        Self::new(ErrorKind::InvalidInput, message).with_field(field)
    }

    /// A header shows that the request comes from a place that may not use the API.
    pub(crate) fn forbidden(header: &'static str, message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Forbidden, message).with_field(header)
    }

    /// The peer is stopping.
    pub(crate) fn draining() -> Self {
        SubmitRefused::Draining.into()
    }

    /// Says that this error of a read has followed a change, which the caller must not take for refused.
    pub(crate) fn after_change(self) -> Self {
        let message = format!("the change was made, but its result cannot be read in full: {self}");
        Self { message, ..self }
    }

    /// Whether the client should continue at another peer.
    pub(crate) fn is_failover(&self) -> bool {
        matches!(self.kind, ErrorKind::Misdirected | ErrorKind::Unavailable)
    }

    pub(crate) fn status(&self) -> Status {
        let (_, code, _) = self.kind.describe();
        if let Some(after) = self.retry_after {
            let mut status =
                Status::with_details(code, &self.message, retry_info(code, &self.message, after));
            // gRFC A6: clients with a retry policy wait this long.
            status.metadata_mut().insert("grpc-retry-pushback-ms", (after.as_millis() as u64).into());
            return status;
        }
        let mut status = Status::new(code, &self.message);
        let metadata = status.metadata_mut();
        if let Some(peer) = self.peer.as_ref().and_then(|peer| peer.parse().ok()) {
            metadata.insert("sorcha-peer", peer);
        }
        if let Some(id) = self.first_transaction.as_ref().and_then(|id| id.to_string().parse().ok()) {
            metadata.insert("sorcha-first-transaction", id);
        }
        if self.is_in_use {
            metadata.insert("sorcha-in-use", MetadataValue::from_static("true"));
        }
        status
    }

    /// The response in the protocol of the request with these headers.
    pub(crate) fn into_response_for(self, request: &HeaderMap) -> Response {
        if is_grpc(request) { self.status().into_http() } else { self.into_response() }
    }

    /// As a problem in JSON.
    pub(crate) fn problem(&self) -> serde_json::Value {
        let (status, _, title) = self.kind.describe();
        let problem = Problem {
            title,
            status,
            detail: &self.message,
            field: self.field,
            peer: self.peer.as_deref(),
            is_in_use: self.is_in_use,
            first_transaction: self.first_transaction.as_ref().map(ToString::to_string),
        };
        serde_json::to_value(problem).expect("a problem has only text and numbers")
    }
}

impl From<ApiError> for Status {
    fn from(error: ApiError) -> Self {
        error.status()
    }
}

impl From<SubmitRefused> for ApiError {
    fn from(refused: SubmitRefused) -> Self {
        let message = refused.to_string();
        match refused {
            SubmitRefused::BodyTooLarge { .. } => Self::new(ErrorKind::TooLarge, message).with_field("body"),
            SubmitRefused::BadRegister { .. } => Self::invalid("register", message),
            SubmitRefused::BadKey { .. } => Self::invalid("idempotencyKey", message),
            SubmitRefused::Busy { retry_after, .. } => {
                Self { retry_after: Some(retry_after), ..Self::new(ErrorKind::Busy, message) }
            }
            SubmitRefused::Undeclared { .. }
            | SubmitRefused::NotPrivate { .. }
            | SubmitRefused::Ambiguous { .. }
            | SubmitRefused::NotListed { .. }
            | SubmitRefused::NotHeld { .. } => Self::new(ErrorKind::Conflict, message).with_field("register"),
            SubmitRefused::NotAWriter { .. } | SubmitRefused::Withdrawn(_) => {
                Self::new(ErrorKind::Denied, message).with_field("register")
            }
            SubmitRefused::TooFewHolders { .. } => Self::invalid("ack", message),
            SubmitRefused::Store(fault) => fault.into(),
            SubmitRefused::Unsigned(_) | SubmitRefused::Draining => {
                Self::new(ErrorKind::Unavailable, message)
            }
        }
    }
}

impl From<StoreFault> for ApiError {
    fn from(fault: StoreFault) -> Self {
        let (kind, advice) = match fault {
            StoreFault::Full(_) => {
                (ErrorKind::StoreFull, ": free some disk space, and the peer goes on automatically")
            }
            StoreFault::Busy(_) => (ErrorKind::Busy, ""),
            StoreFault::Refused(_) => (ErrorKind::Conflict, ""),
            StoreFault::Failed(_) => (ErrorKind::Unavailable, ""),
        };
        Self::new(kind, format!("{fault}{advice}"))
    }
}

impl From<RegisterError> for ApiError {
    fn from(error: RegisterError) -> Self {
        let kind = match error {
            RegisterError::Invalid(_) => ErrorKind::InvalidInput,
            RegisterError::NotFound(_) => ErrorKind::NotFound,
            RegisterError::Exists(_) | RegisterError::NotReady(_) => ErrorKind::Conflict,
            RegisterError::NotAllowed(_) => ErrorKind::Denied,
            RegisterError::Failed(_) | RegisterError::Stopped => ErrorKind::Unavailable,
        };
        Self::new(kind, error.to_string())
    }
}

impl From<Stopped> for ApiError {
    fn from(stopped: Stopped) -> Self {
        Self::new(ErrorKind::Unavailable, stopped.to_string())
    }
}

/// `google.rpc.Status`, as it travels in `grpc-status-details-bin`.
#[derive(Clone, PartialEq, prost::Message)]
struct RpcStatus {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(message, repeated, tag = "3")]
    details: Vec<Any>,
}

/// `google.rpc.RetryInfo`.
#[derive(Clone, PartialEq, prost::Message)]
struct RetryInfo {
    #[prost(message, optional, tag = "1")]
    retry_delay: Option<Delay>,
}

/// Encodes when to retry as gRPC libraries expect it.
fn retry_info(code: Code, message: &str, after: Duration) -> bytes::Bytes {
    let delay = Delay { seconds: after.as_secs() as i64, nanos: after.subsec_nanos() as i32 };
    let value = RetryInfo { retry_delay: Some(delay) }.encode_to_vec();
    let details = vec![Any { type_url: "type.googleapis.com/google.rpc.RetryInfo".to_owned(), value }];
    RpcStatus { code: code.into(), message: message.to_owned(), details }.encode_to_vec().into()
}

/// RFC 9457. Without `type`, which would say no more than the title.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Problem<'a> {
    title: &'static str,
    status: u16,
    detail: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "&str")]
    field: Option<&'static str>,
    /// With status 421: `host:port` of the peer to ask instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "&str")]
    peer: Option<&'a str>,
    /// With status 421: the cursor has consumers at that peer. A client that cannot reach it should wait, and not take the cursor over.
    #[serde(rename = "inUse", skip_serializing_if = "std::ops::Not::not")]
    is_in_use: bool,
    /// With status 422: the id of the transaction to which the idempotency key belongs.
    #[serde(rename = "firstTransaction", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    first_transaction: Option<String>,
}

pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let (status, ..) = self.kind.describe();
        let mut response = self.problem().to_string().into_response();
        *response.status_mut() = StatusCode::from_u16(status).expect("a valid status");
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        if let Some(after) = self.retry_after {
            // In seconds (RFC 9110 § 10.2.3), rounded up.
            let seconds = after.as_millis().div_ceil(1000).max(1) as u64;
            headers.insert(header::RETRY_AFTER, seconds.into());
        }
        // For middleware that reports refusals.
        response.extensions_mut().insert(self);
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_temporary_error_carries_retry_info() {
        let error = ApiError {
            retry_after: Some(Duration::from_millis(1_500)),
            ..ApiError::new(ErrorKind::Busy, "busy")
        };
        let status = error.status();
        let read = RpcStatus::decode(status.details()).expect("google.rpc.Status");
        assert_eq!((read.code, read.message.as_str()), (Code::ResourceExhausted.into(), "busy"));
        assert_eq!(read.details[0].type_url, "type.googleapis.com/google.rpc.RetryInfo");
        let info = RetryInfo::decode(read.details[0].value.as_slice()).expect("RetryInfo");
        assert_eq!(info.retry_delay, Some(Delay { seconds: 1, nanos: 500_000_000 }));
        assert!(ApiError::invalid("x", "never").status().details().is_empty());
    }
}
