//! One HTTP/1.1 connection to a peer. A transfer may take any time while it progresses.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::{HeaderValue, Method, Request, header};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use rustls_pki_types::ServerName;
use sorcha_text::api_address::ApiAddress;
use sorcha_text::{error_chain, parse_host_port};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::endpoint::Endpoint;
use super::error::{PeerProblem, RequestError};

/// The longest time for which a peer may be silent, or take to accept a connection.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The same within a response, where TCP may be repairing a loss on a slow line.
const BODY_SILENCE_MIN: Duration = Duration::from_secs(8);
/// Bytes of a response in JSON: above a batch of 1,000 bodies of 64 KiB in base64.
const JSON_BYTES_MAX: usize = 128 * 1024 * 1024;
/// The length of [`PeerRequest::beginning`]: enough for the name of a batch.
const BEGINNING_BYTES: usize = 64;

/// One request.
#[derive(Debug)]
pub(super) struct PeerRequest {
    pub(super) method: Method,
    /// With the query.
    pub(super) path: String,
    /// JSON, or empty.
    pub(super) body: Bytes,
    pub(super) response_bytes_max: usize,
    /// Gets the first bytes of the response's body, while the rest still arrives.
    pub(super) beginning: Option<oneshot::Sender<Bytes>>,
}

impl PeerRequest {
    /// A request whose response is JSON.
    pub(super) fn new(method: Method, path: String) -> Self {
        Self { method, path, body: Bytes::new(), response_bytes_max: JSON_BYTES_MAX, beginning: None }
    }
}

/// An open connection. Dropping it closes the connection.
#[derive(Debug)]
pub(super) struct Channel {
    sender: SendRequest<Full<Bytes>>,
    pub(super) address: String,
    /// The value of the header `Host`.
    host: String,
    /// Stands before the path of each request.
    path_prefix: String,
    /// The peer has said in its last response that it reaches no other serving peer.
    pub(super) is_alone: bool,
}

impl Channel {
    pub(super) async fn open(
        endpoint: &Endpoint,
        address: &str,
        within: Duration,
    ) -> Result<Self, RequestError> {
        let connected = timeout(within, connect(endpoint, address)).await;
        let connected = connected.map_err(|_| timed_out(address))?;
        let (sender, host) = connected.map_err(|error| {
            if error.get_ref().is_some_and(|inner| inner.downcast_ref::<rustls::Error>().is_some()) {
                let advice =
                    "check that it is the port for applications, and check SORCHA_CA or SORCHA_CA_FILE";
                return RequestError::Untrusted(format!(
                    "https://{address} is not trusted ({error}): {advice}"
                ));
            }
            unreachable_peer(address, &error)
        })?;
        let path_prefix = endpoint.path_prefixes.get(address).cloned().unwrap_or_default();
        Ok(Self { sender, address: address.to_owned(), host, path_prefix, is_alone: false })
    }

    /// `None` if the peer or a proxy has closed the connection after its last response.
    pub(super) async fn reuse(mut self) -> Option<Self> {
        let is_ready = self.sender.ready().await.is_ok();
        is_ready.then_some(self)
    }

    /// Returns the body of a successful response. `silence` limits the wait for its head.
    pub(super) async fn send(
        &mut self,
        request: PeerRequest,
        authorization: Option<HeaderValue>,
        silence: Duration,
    ) -> Result<Bytes, RequestError> {
        let address = self.address.as_str();
        let path = format!("{}{}", self.path_prefix, request.path);
        let mut head = Request::builder().method(request.method).uri(path).header(header::HOST, &self.host);
        if let Some(authorization) = authorization {
            head = head.header(header::AUTHORIZATION, authorization);
        }
        if !request.body.is_empty() {
            head = head.header(header::CONTENT_TYPE, "application/json");
        }
        let outgoing =
            head.body(Full::new(request.body)).map_err(|error| unreachable_peer(address, &error))?;
        let sender = &mut self.sender;
        let sending = async {
            sender.ready().await?;
            sender.send_request(outgoing).await
        };
        let response = timeout(silence, sending).await.map_err(|_| timed_out(address))?;
        let (head, mut parts) = response.map_err(|error| unreachable_peer(address, &error))?.into_parts();
        self.is_alone = head.headers.contains_key("sorcha-alone");
        let bytes_max = if head.status.is_success() { request.response_bytes_max } else { JSON_BYTES_MAX };
        let silence = silence.max(BODY_SILENCE_MIN);
        let mut body = BytesMut::new();
        let mut beginning = request.beginning;
        while let Some(frame) = timeout(silence, parts.frame()).await.map_err(|_| timed_out(address))? {
            let frame = frame.map_err(|error| unreachable_peer(address, &error))?;
            body.extend_from_slice(&frame.into_data().unwrap_or_default());
            if let Some(listener) = beginning.take_if(|_| body.len() >= BEGINNING_BYTES) {
                drop(listener.send(Bytes::copy_from_slice(&body[..BEGINNING_BYTES])));
            }
            if body.len() > bytes_max {
                return Err(RequestError::Unreachable(format!(
                    "{address} sends more than {bytes_max} bytes"
                )));
            }
        }
        if head.status.is_success() {
            return Ok(body.freeze());
        }
        let mut problem: PeerProblem = serde_json::from_slice(&body).unwrap_or_default();
        if problem.detail.is_empty() {
            problem.detail = format!("{address} answers {}: check that it is the API of a peer", head.status);
        }
        let seconds =
            head.headers.get(header::RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        let retry_after = Duration::from_secs(seconds.unwrap_or(0)).min(SILENCE_MAX);
        Err(RequestError::Answered { status: head.status.as_u16(), problem, retry_after })
    }
}

/// Reads a body that its batch has left out, on a connection of its own.
pub(crate) async fn read_body(
    endpoint: &Endpoint,
    address: &str,
    id: &str,
    body_bytes: usize,
) -> Result<Bytes, RequestError> {
    let request = PeerRequest::new(Method::GET, format!("/v1/transactions/{id}/body"));
    let request = PeerRequest { response_bytes_max: body_bytes, ..request };
    let mut channel = Channel::open(endpoint, address, SILENCE_MAX).await?;
    let body = channel.send(request, endpoint.authorization(), SILENCE_MAX).await?;
    if body.len() < body_bytes {
        let message = format!("{address} has sent only {} of {body_bytes} bytes", body.len());
        return Err(RequestError::Unreachable(message));
    }
    Ok(body)
}

/// Returns the connection, and the value of the header `Host`.
async fn connect(endpoint: &Endpoint, address: &str) -> io::Result<(SendRequest<Full<Bytes>>, String)> {
    if let Ok(ApiAddress::Unix(path)) = address.parse::<ApiAddress>()
        && endpoint.tls.is_none()
    {
        return Ok((start_http(UnixStream::connect(path).await?).await?, "localhost".to_owned()));
    }
    let target = parse_host_port(address, None).map_err(io::Error::other)?;
    let stream = TcpStream::connect((target.host.as_str(), target.port)).await?;
    stream.set_nodelay(true)?;
    let sender = match &endpoint.tls {
        Some(tls) => {
            let name = ServerName::try_from(target.host).map_err(io::Error::other)?;
            start_http(tls.connect(name, stream).await?).await?
        }
        None => start_http(stream).await?,
    };
    Ok((sender, address.to_owned()))
}

async fn start_http<S>(stream: S) -> io::Result<SendRequest<Full<Bytes>>>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    // The task ends when the sender is dropped, and its error reaches the request.
    tokio::spawn(connection);
    Ok(sender)
}

fn timed_out(address: &str) -> RequestError {
    RequestError::TimedOut(format!("the peer at {address} is silent"))
}

fn unreachable_peer(address: &str, error: &dyn std::error::Error) -> RequestError {
    RequestError::Unreachable(format!("no peer answers at {address}: {}", error_chain(error)))
}
