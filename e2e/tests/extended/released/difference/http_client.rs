//! Sends one HTTP request, and reads its response up to the end or to a point that the caller recognises, as a subscription needs.

use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use http::{HeaderMap, Request, Version};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use sorcha_e2e::rest::runtime;

/// Only a peer that hangs takes this long.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Response {
    pub(super) status: u16,
    /// With the trailers.
    pub(super) headers: HeaderMap,
    pub(super) body: Vec<u8>,
}

pub(super) fn send(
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
