//! GET requests to the admin port of a peer (HTTP: metrics, health checks, dashboard), each on its own
//! connection.

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use sorcha_web::client::send_request;
use tokio::io::{AsyncRead, AsyncWrite};

use sorcha_cli::Failure;

/// Longest response. The list of 16,384 peers takes 10 MiB.
const ANSWER_BYTES_MAX: usize = 32 << 20;

/// A connection: TCP, or through the API server of a cluster.
pub trait Connection: AsyncRead + AsyncWrite + Send {}

impl<T: AsyncRead + AsyncWrite + Send> Connection for T {}

/// An owned [`Connection`].
pub type Connected = Pin<Box<dyn Connection>>;

/// Requests a path. A status other than 2xx is an error with the peer's message, except for `/readyz`, whose
/// body is always returned.
pub async fn get(
    connected: Connected,
    path: &str,
    token: Option<&str>,
    within: Duration,
) -> Result<Bytes, Failure> {
    let late = |_| Failure::TimedOut(format!("{path} was not answered within {within:?}"));
    tokio::time::timeout(within, ask(connected, path, token)).await.map_err(late)?
}

async fn ask(connected: Connected, path: &str, token: Option<&str>) -> Result<Bytes, Failure> {
    // The port refuses other host names (DNS rebinding).
    let mut request = http::Request::get(path).header(http::header::HOST, "localhost");
    if let Some(token) = token {
        request = request.header(http::header::AUTHORIZATION, format!("Bearer {token}"));
    }
    let request =
        request.body(Bytes::new()).map_err(|_| Failure::Usage("a token is one line of text".to_owned()))?;
    let answer = send_request(connected, request, ANSWER_BYTES_MAX).await;
    let answer = answer.map_err(|error| {
        Failure::Failed(format!("the admin port closed the connection while sending {path}: {error}"))
    })?;
    let status = answer.status();
    let body = answer.into_body();
    if status.is_success() || path == "/readyz" {
        return Ok(body);
    }
    let problem: Option<serde_json::Value> = serde_json::from_slice(&body).ok();
    let detail = problem.as_ref().and_then(|problem| problem["detail"].as_str());
    let detail = detail.map_or_else(|| String::from_utf8_lossy(&body).trim().to_owned(), str::to_owned);
    Err(Failure::Refused(format!("{path}: {status}: {detail}")))
}
