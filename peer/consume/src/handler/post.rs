//! `--post`: sends each event to a web service, as a CloudEvent 1.0 in the binary mode of its HTTP binding.
//!
//! A transaction that was posted to the peer as a CloudEvent has its attributes in headers `ce-NAME`, and
//! keeps them. Its other headers get a prefix, so that a publisher cannot set one such as `Authorization`.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimeParser;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use serde::de::IgnoredAny;
use sorcha_cli::Failure;
use sorcha_text::{error_chain, excerpt, format_time};

use super::delivery::{Delivery, HandlerError};
use crate::event::Transaction;
use crate::random::random_number;
use crate::tls::client_config;

/// What the binding encodes in a header's value, besides all that is not ASCII (§ 3.1.3.2).
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'%');
/// Headers of a transaction that mean the same in HTTP.
const PLAIN_HEADERS: [&str; 3] = ["content-type", "traceparent", "tracestate"];
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Below the 2 s after which common servers close an idle connection. A request that meets such a close would
/// count as a failed attempt.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// Limits of reading a response's body, which only explains a failure and frees the connection.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest wait that `Retry-After` causes, so that one wrong value cannot stop a worker for days (guess).
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);
const JSON: &str = "application/json";
/// What curl states for any body, unless its user names a type.
const FORM: &str = "application/x-www-form-urlencoded";

/// The HTTP headers of a post, by names in lower case. The values are encoded.
type EventHeaders = BTreeMap<String, String>;

/// A URL with its pool of connections.
#[derive(Debug)]
pub(super) struct WebService {
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    /// Without user and password.
    url: Uri,
    authorization: Option<HeaderValue>,
}

impl WebService {
    /// A user and password in the URL are sent by Basic authentication.
    pub(super) fn new(text: &str) -> Result<Self, Failure> {
        let (url, authorization) = parse_url(text.trim()).ok_or_else(|| {
            Failure::Usage("the URL is not valid: write it as http://localhost:8080/orders".to_owned())
        })?;
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let tls = HttpsConnectorBuilder::new().with_tls_config(client_config(Vec::new())?);
        let connector = tls.https_or_http().enable_http1().wrap_connector(tcp);
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build(connector);
        Ok(Self { client, url, authorization })
    }

    pub(super) async fn post(&self, delivery: Delivery<'_>, body: Bytes) -> Result<(), HandlerError> {
        let headers = build_headers(delivery, &body);
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.url.clone();
        *request.headers_mut() = headers;
        if let Some(authorization) = &self.authorization {
            request.headers_mut().insert(header::AUTHORIZATION, authorization.clone());
        }
        let response = self.client.request(request).await.map_err(|error| {
            // The rest of the URL may hold a secret.
            let server = self.url.authority().map_or_default(ToString::to_string);
            let cause = error_chain(&error);
            if error.is_connect() {
                HandlerError::Unavailable(format!("the service at {server} cannot be reached: {cause}"))
            } else {
                HandlerError::Failed(format!("the service at {server} has not answered: {cause}"))
            }
        })?;
        let status = response.status();
        let wait = read_retry_after(response.headers(), Timestamp::now()).unwrap_or_default();
        let reading = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect();
        let text = tokio::time::timeout(RESPONSE_TIMEOUT, reading).await.ok().and_then(Result::ok);
        if status.is_success() {
            return Ok(());
        }
        if matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
            return Err(HandlerError::Busy { reason: format!("the service answered {status}"), wait });
        }
        let text = text.map_or_default(http_body_util::Collected::to_bytes);
        let text = String::from_utf8_lossy(&text).split_whitespace().collect::<Vec<_>>().join(" ");
        // The response may quote a private body, and an erasure does not reach logs.
        let is_private = matches!(delivery, Delivery::Transaction(transaction) if transaction.private);
        let detail =
            if is_private || text.is_empty() { String::new() } else { format!(": {}", excerpt(&text)) };
        Err(HandlerError::Failed(format!("the service answered {status}{detail}")))
    }
}

/// The wait that a response asks for, in seconds or as a date (RFC 9110 § 10.2.3).
fn read_retry_after(headers: &HeaderMap, now: Timestamp) -> Option<Duration> {
    let value = headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim();
    let wait = if let Ok(seconds) = value.parse() {
        Duration::try_from_secs_f64(seconds).ok()?
    } else {
        DateTimeParser::new().parse_timestamp(value).ok()?.duration_since(now).try_into().ok()?
    };
    Some(wait.min(RETRY_AFTER_MAX))
}

/// The type of a post. Web frameworks ignore a body without one, and some still answer with success.
fn choose_content_type<'a>(stated: Option<&'a str>, body: &[u8]) -> &'a str {
    let stated = stated.filter(|kind| !kind.trim().is_empty());
    if let Some(kind) = stated.filter(|kind| *kind != FORM) {
        return kind;
    }
    let Ok(text) = std::str::from_utf8(body) else { return stated.unwrap_or("application/octet-stream") };
    let text = text.trim_start_matches('\u{feff}').trim_start();
    if text.starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(text).is_ok() {
        JSON
    } else {
        stated.unwrap_or("text/plain; charset=utf-8")
    }
}

/// Returns the URL without its user and password, and the header `Authorization` for them.
fn parse_url(text: &str) -> Option<(Uri, Option<HeaderValue>)> {
    let url: Uri = text.parse().ok()?;
    url.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https"))?;
    url.host().filter(|host| !host.is_empty())?;
    let authority = url.authority()?.clone();
    let Some((user, server)) = authority.as_str().rsplit_once('@') else { return Some((url, None)) };
    let credentials: Vec<u8> = percent_decode_str(user).collect();
    let mut authorization = HeaderValue::from_str(&format!("Basic {}", STANDARD.encode(credentials))).ok()?;
    authorization.set_sensitive(true);
    let mut parts = url.into_parts();
    parts.authority = Some(server.parse().ok()?);
    Some((Uri::from_parts(parts).ok()?, Some(authorization)))
}

fn build_headers(delivery: Delivery<'_>, body: &[u8]) -> HeaderMap {
    let mut headers = match delivery {
        Delivery::Transaction(transaction) => describe_transaction(transaction),
        Delivery::Notice { kind, cursor } => EventHeaders::from([
            ("ce-id".to_owned(), format!("{:016x}{:016x}", random_number(), random_number())),
            ("ce-source".to_owned(), encode(&format!("/v1/cursors/{cursor}"))),
            ("ce-type".to_owned(), format!("org.sorcha.{kind}")),
        ]),
    };
    let content_type = choose_content_type(headers.get("content-type").map(String::as_str), body).to_owned();
    headers.insert("content-type".to_owned(), content_type);
    headers.insert("ce-specversion".to_owned(), "1.0".to_owned());
    // The peer accepts only names and values that are valid in HTTP.
    let valid = headers.iter().filter_map(|(name, value)| {
        Some((HeaderName::from_bytes(name.as_bytes()).ok()?, HeaderValue::from_bytes(value.as_bytes()).ok()?))
    });
    valid.collect()
}

fn describe_transaction(transaction: &Transaction) -> EventHeaders {
    let mut headers = EventHeaders::from([
        ("ce-source".to_owned(), encode(&transaction.origin)),
        ("ce-type".to_owned(), "org.sorcha.transaction".to_owned()),
        ("ce-time".to_owned(), format_time(transaction.published_unix_ms)),
    ]);
    for (name, value) in &transaction.headers {
        let (name, value) = match name.as_str() {
            // With such a type, the receiver would take the attributes from the body, where a publisher
            // could forge them.
            "content-type" if value.trim().to_ascii_lowercase().starts_with("application/cloudevents") => {
                (format!("sorcha-header-{name}"), encode(value))
            }
            plain if PLAIN_HEADERS.contains(&plain) => (name.clone(), value.clone()),
            "ce-id" => ("ce-sorchaeventid".to_owned(), encode(value)),
            attribute if is_attribute(attribute) && !value.is_empty() => (name.clone(), encode(value)),
            _ => (format!("sorcha-header-{name}"), encode(value)),
        };
        headers.insert(name, value);
    }
    headers.extend([
        ("ce-id".to_owned(), transaction.id.clone()),
        ("ce-sorcharegister".to_owned(), encode(&transaction.register)),
        ("ce-sorchaorigin".to_owned(), encode(&transaction.origin)),
        ("ce-sorchaattempt".to_owned(), transaction.attempt.to_string()),
    ]);
    headers
}

/// Whether this header of a transaction names a valid attribute that binary mode may carry.
fn is_attribute(header: &str) -> bool {
    header.strip_prefix("ce-").is_some_and(|name| {
        !matches!(name, "" | "data" | "datacontenttype")
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric())
    })
}

fn encode(value: &str) -> String {
    utf8_percent_encode(value, ENCODED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_publisher_sets_attributes_but_neither_the_id_nor_a_header_of_http() {
        let given = [
            ("authorization", "Bearer x"),
            ("ce-id", "order 1"),
            ("ce-sorchaorigin", "forged"),
            ("ce-subject", "5 € \"off\" 100%"),
            ("content-type", "application/cloudevents+json"),
        ];
        let headers = given.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let transaction =
            Transaction { id: "9f".to_owned(), origin: "a".to_owned(), headers, ..Transaction::default() };
        let sent = build_headers(Delivery::Transaction(&transaction), b"{}");
        for (name, expected) in [
            ("ce-id", "9f"),
            ("ce-sorchaeventid", "order%201"),
            ("ce-sorchaorigin", "a"),
            ("ce-subject", "5%20%E2%82%AC%20%22off%22%20100%25"),
            ("sorcha-header-authorization", "Bearer%20x"),
        ] {
            assert_eq!(sent[name], expected, "{name}");
        }
        assert!(!sent.contains_key("authorization"));
        assert_eq!(sent["content-type"], JSON);
    }

    #[test]
    fn retry_after_gives_seconds_or_a_date() {
        let now: Timestamp = "2027-01-06T08:00:00Z".parse().expect("a time");
        for (value, seconds) in [
            ("120", Some(120)),
            ("Wed, 06 Jan 2027 08:00:30 GMT", Some(30)),
            ("Wed, 06 Jan 2027 07:00:00 GMT", None),
            ("1799222400", Some(3600)),
            ("-1", None),
            ("soon", None),
        ] {
            let headers = HeaderMap::from_iter([(header::RETRY_AFTER, HeaderValue::from_static(value))]);
            assert_eq!(read_retry_after(&headers, now), seconds.map(Duration::from_secs), "{value}");
        }
    }

    #[test]
    fn a_url_needs_its_scheme_and_may_have_a_password() {
        for wrong in ["localhost:8080/orders", "/orders", "ftp://host/", "http://", ""] {
            assert!(parse_url(wrong).is_none(), "{wrong}");
        }
        let (url, authorization) = parse_url("https://me:p%40ss@host:8443/orders?a=1").expect("valid");
        assert_eq!(url, "https://host:8443/orders?a=1");
        assert_eq!(authorization.expect("a password"), "Basic bWU6cEBzcw==");
    }
}
