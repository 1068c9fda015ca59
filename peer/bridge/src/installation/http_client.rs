//! HTTP requests to Sorcha's services, over connections that are kept open.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Empty, LengthLimitError, Limited, StreamBody};
use hyper::body::Frame;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::net::TcpStream;
use tower::util::MapResponse;

use super::quick_ack::QuickAck;

/// Longest response: Sorcha accepts requests of 30 MB, and returns their content with some added fields.
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// Guess: a service that writes a large docket to a busy disk.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The services run beside the bridge.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) const JSON: &str = "application/json";

/// Why a call to a service failed.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum ServiceError {
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error(
        "the Tenant Service refuses the client id '{0}': set services.clientId and services.clientSecret"
    )]
    Credentials(String),
    #[error("{service} answered {status} to {request}: {answer}")]
    Refused { service: &'static str, request: String, status: StatusCode, answer: String },
    #[error("{service}'s answer to {request} cannot be read: {error}")]
    Unreadable { service: &'static str, request: String, error: String },
    #[error(
        "the register has no organisation at its home, but this version of Sorcha needs one: run `sorcha-bridge subscribe {0} --organisation TENANT-ID`"
    )]
    NoOrganisation(String),
    #[error(
        "this version of Sorcha does not let the bridge delete register {0}: see docs/guides/sorcha.md#later-versions-of-sorcha"
    )]
    Undeletable(String),
}

/// Why a request got no complete response.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum HttpError {
    /// The service has not got the request.
    #[error("{0} does not answer: {1}")]
    NotSent(String, String),
    /// The service may have handled the request.
    #[error("{0} has not finished its answer: {1}")]
    Uncertain(String, String),
}

/// An answer with any status.
#[derive(Debug, Clone)]
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Answer {
    /// The beginning of the body, for messages.
    pub(crate) fn excerpt(&self) -> String {
        sorcha_text::excerpt(&String::from_utf8_lossy(&self.body))
    }

    /// Fails unless the status is one of success.
    pub(super) fn successful(self, service: &'static str, request: &str) -> Result<Self, ServiceError> {
        if self.status.is_success() {
            return Ok(self);
        }
        Err(ServiceError::Refused {
            service,
            request: request.to_owned(),
            status: self.status,
            answer: self.excerpt(),
        })
    }

    pub(super) fn parse<T: DeserializeOwned>(
        &self,
        service: &'static str,
        request: &str,
    ) -> Result<T, ServiceError> {
        serde_json::from_slice(&self.body).map_err(|error| ServiceError::Unreadable {
            service,
            request: request.to_owned(),
            error: error.to_string(),
        })
    }

    /// What a validator says about its refusal or failure.
    pub(crate) fn reason(&self) -> String {
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let errors = body["errors"].as_array().into_iter().flatten();
        let messages: Vec<&str> = errors.filter_map(|error| error["message"].as_str()).collect();
        if !messages.is_empty() {
            return messages.join("; ");
        }
        let message = ["detail", "message", "error"].into_iter().find_map(|name| body[name].as_str());
        message.map_or_else(|| self.excerpt(), str::to_owned)
    }
}

type Connector = MapResponse<HttpConnector, fn(TokioIo<TcpStream>) -> QuickAck>;

/// A client for all services.
#[derive(Debug, Clone)]
pub(crate) struct HttpClient(Client<Connector, UnsyncBoxBody<Bytes, Infallible>>);

impl HttpClient {
    pub(crate) fn new() -> Self {
        let mut connector = HttpConnector::new();
        connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
        connector.set_nodelay(true);
        Self(Client::builder(TokioExecutor::new()).build(Connector::new(connector, QuickAck)))
    }

    /// Sends a request. `authorization`: the whole header.
    pub(crate) async fn send(
        &self,
        method: Method,
        url: &str,
        authorization: Option<&HeaderValue>,
        body: Option<(&'static str, Bytes)>,
    ) -> Result<Answer, HttpError> {
        let service = || url.split('/').take(3).collect::<Vec<_>>().join("/");
        let mut request = Request::builder().method(method).uri(url);
        if let Some(value) = authorization {
            request = request.header(AUTHORIZATION, value);
        }
        if let Some((kind, _)) = &body {
            request = request.header(CONTENT_TYPE, *kind);
        }
        let request = request
            .body(body.map_or_else(|| Empty::new().boxed_unsync(), |(_, bytes)| chunked(bytes)))
            .map_err(|error| HttpError::NotSent(service(), error.to_string()))?;
        let answer = async {
            let answer = self.0.request(request).await.map_err(|error| {
                let kind = if error.is_connect() { HttpError::NotSent } else { HttpError::Uncertain };
                kind(service(), innermost(&error))
            })?;
            let (head, body) = answer.into_parts();
            let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await.map_err(|error| {
                let message = if error.is::<LengthLimitError>() {
                    format!("the answer has more than {ANSWER_BYTES_MAX} bytes")
                } else {
                    error.to_string()
                };
                HttpError::Uncertain(service(), message)
            })?;
            Ok(Answer { status: head.status, headers: head.headers, body: body.to_bytes() })
        };
        let late = || HttpError::Uncertain(service(), format!("no response within {} s", TIMEOUT.as_secs()));
        tokio::time::timeout(TIMEOUT, answer).await.unwrap_or_else(|_| Err(late()))
    }
}

/// A chunked body, as .NET's clients send JSON: Sorcha refuses more than 10 MiB in a request that has
/// `Content-Length`.
fn chunked(bytes: Bytes) -> UnsyncBoxBody<Bytes, Infallible> {
    StreamBody::new(stream::once(async { Ok(Frame::data(bytes)) })).boxed_unsync()
}

/// The cause that the operating system names.
fn innermost(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), innermost)
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::time::Instant;

    use super::*;

    #[tokio::test]
    async fn a_server_that_writes_head_and_body_separately_is_not_waited_for() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let url = format!("http://{}/", listener.local_addr().expect("it is bound"));
        std::thread::spawn(move || -> std::io::Result<()> {
            let (mut connection, _) = listener.accept()?;
            while connection.read(&mut [0; 1024])? > 0 {
                connection.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n")?;
                connection.write_all(b"{}")?;
            }
            Ok(())
        });
        let client = HttpClient::new();
        let mut times = Vec::new();
        for _ in 0..21 {
            let began = Instant::now();
            let answer = client.send(Method::GET, &url, None, None).await.expect("an answer");
            times.push(began.elapsed());
            assert_eq!(answer.body, "{}");
            // Lets the connection return to the pool.
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        // A delayed acknowledgement costs each later request 40 ms. A busy machine delays only some of them.
        assert!(times[10..].iter().any(|took| *took < Duration::from_millis(30)), "{times:?}");
    }
}
