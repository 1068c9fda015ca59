//! The client for what [`crate::plain`] cannot do: HTTP/2, gRPC, and responses that do not end.

use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use http::{HeaderMap, Request, Version};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};

use crate::rest::runtime;

/// Only a peer that hangs takes this long.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// What has arrived of a response.
pub struct Response {
    pub status: u16,
    /// With the trailers.
    pub headers: HeaderMap,
    /// All data frames.
    pub body: Vec<u8>,
}

/// Sends one request, and reads its response to the end, or until `is_complete` is true of the body so far.
pub fn send(
    address: &str,
    request: Request<Full<Bytes>>,
    is_complete: impl Fn(&[u8]) -> bool,
) -> anyhow::Result<Response> {
    let target = request.uri().to_string();
    let exchange = async {
        let stream = tokio::net::TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let stream = TokioIo::new(stream);
        let (connection, response) = if request.version() == Version::HTTP_2 {
            let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
            (tokio::spawn(connection), sender.send_request(request).await?)
        } else {
            let (mut sender, connection) = http1::handshake(stream).await?;
            (tokio::spawn(connection), sender.send_request(request).await?)
        };
        let (head, mut frames) = response.into_parts();
        let mut response = Response { status: head.status.as_u16(), headers: head.headers, body: Vec::new() };
        while !is_complete(&response.body)
            && let Some(frame) = frames.frame().await
        {
            match frame?.into_data() {
                Ok(data) => response.body.extend(data),
                Err(frame) => response.headers.extend(frame.into_trailers().unwrap_or_default()),
            }
        }
        // The next request must not find the subscription of this one.
        connection.abort();
        let _closed = connection.await;
        anyhow::Ok(response)
    };
    let response = runtime().block_on(async { tokio::time::timeout(RESPONSE_TIMEOUT, exchange).await? });
    response.with_context(|| target)
}

/// Calls a gRPC method without TLS. Returns the status and the message of the answer.
pub fn call_grpc(address: &str, method: &str, message: &[u8]) -> anyhow::Result<(String, Bytes)> {
    // Not compressed, then the length (gRPC over HTTP/2, "Length-Prefixed-Message").
    let frame = [&[0], &(message.len() as u32).to_be_bytes()[..], message].concat();
    let request = Request::post(format!("http://{address}/{method}"))
        .version(Version::HTTP_2)
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Full::new(frame.into()))?;
    let Response { headers, body, .. } = send(address, request, |_| false)?;
    let status = headers.get("grpc-status").context("there is no status")?;
    Ok((status.to_str()?.to_owned(), Bytes::copy_from_slice(body.get(5..).unwrap_or_default())))
}
