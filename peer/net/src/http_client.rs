//! The peer's HTTP/2 client, for a connection that the caller has opened: one request, or one gRPC channel.
//! HTTP/1.1 is in `sorcha_web::client`.

use std::io;

use bytes::Bytes;
use http::Request;
use http::response::Parts;
use http_body_util::Empty;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::{Channel, Endpoint, Uri};

/// Sends a request without a body over HTTP/2. Returns the head of the response.
pub(crate) async fn send_http2_request<S>(
    connection: S,
    request: Request<Empty<Bytes>>,
) -> hyper::Result<Parts>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(connection)).await?;
    let serving = tokio::spawn(connection);
    let response = sender.send_request(request).await;
    serving.abort();
    Ok(response?.into_parts().0)
}

/// Opens a gRPC channel with the settings of `endpoint`. The channel ends with the connection, and never
/// reconnects.
pub async fn open_channel<S>(endpoint: &Endpoint, connection: S) -> Result<Channel, String>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut unused = Some(TokioIo::new(connection));
    let connector = tower::service_fn(move |_: Uri| {
        std::future::ready(unused.take().ok_or(io::Error::from(io::ErrorKind::NotConnected)))
    });
    let channel = endpoint.connect_with_connector(connector).await;
    channel.map_err(|error| format!("HTTP/2 failed: {}", sorcha_text::error_chain(&error)))
}
