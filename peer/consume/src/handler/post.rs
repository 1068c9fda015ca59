//! `--post`: sends each event to a web service, and judges the response.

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
use percent_encoding::percent_decode_str;
use sorcha_cli::Failure;
use sorcha_text::{error_chain, excerpt};

use super::cloud_event::CloudEvent;
use super::delivery::{Delivery, HandlerError};
use super::fixed_headers::FixedHeaders;
use super::proxy::{Connector, WebProxy};
use crate::args::ConsumeArgs;
use crate::tls::client_config;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Below the 2 s after which common servers close an idle connection. A request that meets such a close would
/// count as a failed attempt.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// Limits of reading a response's body, which only explains a failure and frees the connection.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest wait that `Retry-After` causes, so that one wrong value cannot stop a worker for days (guess).
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);
const USER_AGENT: &str = concat!("sorcha-peer/", env!("CARGO_PKG_VERSION"));

/// A URL with its pool of connections.
#[derive(Debug)]
pub(super) struct WebService {
    client: Client<HttpsConnector<Connector>, Full<Bytes>>,
    /// Without user and password.
    url: Uri,
    /// What messages call the service. The rest of the URL may hold a secret.
    name: String,
    /// Those of every request, unless `--header` replaces them.
    default_headers: HeaderMap,
    fixed_headers: FixedHeaders,
    passed_headers: Vec<HeaderName>,
    is_structured: bool,
}

impl WebService {
    /// A user and password in the URL are sent by Basic authentication.
    pub(super) fn new(text: &str, args: &ConsumeArgs) -> Result<Self, Failure> {
        let (url, authorization) = parse_url(text.trim()).ok_or_else(|| {
            Failure::Usage("the URL is not valid: write it as http://localhost:8080/orders".to_owned())
        })?;
        let proxy = WebProxy::find(&url)?;
        let through =
            proxy.as_ref().map_or_default(|proxy| format!(" (through the proxy {})", proxy.address()));
        let name = format!("the service at {}{through}", url.authority().map_or_default(ToString::to_string));
        let mut default_headers = HeaderMap::from_iter([
            (header::USER_AGENT, HeaderValue::from_static(USER_AGENT)),
            (header::ACCEPT, HeaderValue::from_static("*/*")),
        ]);
        default_headers.extend(authorization.map(|value| (header::AUTHORIZATION, value)));
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let tls = HttpsConnectorBuilder::new().with_tls_config(client_config(Vec::new())?);
        let connector = tls.https_or_http().enable_http1().wrap_connector(Connector { tcp, proxy });
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            // Some small servers look only for `Content-Length` in this spelling.
            .http1_title_case_headers(true)
            .build(connector);
        Ok(Self {
            client,
            url,
            name,
            default_headers,
            fixed_headers: FixedHeaders::new(&args.headers)?,
            passed_headers: args.passed_headers.clone(),
            is_structured: args.structured,
        })
    }

    fn build_request(
        &self,
        delivery: Delivery<'_>,
        body: Bytes,
    ) -> Result<Request<Full<Bytes>>, HandlerError> {
        let event = CloudEvent::new(delivery, body, &self.passed_headers);
        let (mut headers, body) =
            if self.is_structured { event.into_structured() } else { event.into_binary() };
        headers.extend(self.default_headers.clone());
        headers.extend(self.fixed_headers.read().map_err(HandlerError::Unavailable)?);
        // hyper would leave it out for an empty body, which some servers answer with 411.
        headers.insert(header::CONTENT_LENGTH, body.len().into());
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.url.clone();
        *request.headers_mut() = headers;
        Ok(request)
    }

    pub(super) async fn post(&self, delivery: Delivery<'_>, body: Bytes) -> Result<(), HandlerError> {
        let name = &self.name;
        let response = self.client.request(self.build_request(delivery, body)?).await.map_err(|error| {
            let cause = error_chain(&error);
            if let Some(advice) = sorcha_tls::web::advise(&error, "name its root in SSL_CERT_FILE") {
                HandlerError::Unavailable(format!("{name} is not trusted: {advice} ({cause})"))
            } else if error.is_connect() {
                HandlerError::Unavailable(format!("{name} cannot be reached: {cause}"))
            } else {
                HandlerError::Failed(format!("{name} has not answered: {cause}"))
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

#[cfg(test)]
mod tests {
    use super::*;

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
