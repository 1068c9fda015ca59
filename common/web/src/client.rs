//! Sends one request over HTTP/1.1, on a connection that the caller has opened: by address, by name, or
//! through a cluster's API server.

use bytes::Bytes;
use futures::future::{Either, select};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// Returns the whole response, whose body may have at most `bytes_max`. The error is a message.
pub async fn send_request<S>(
    connection: S,
    request: Request<Bytes>,
    bytes_max: usize,
) -> Result<Response<Bytes>, String>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let failed = |error: hyper::Error| format!("the connection failed: {error}");
    let (mut sender, connection) = http1::handshake(TokioIo::new(connection)).await.map_err(failed)?;
    let answer = async {
        let (head, body) = sender.send_request(request.map(Full::new)).await.map_err(failed)?.into_parts();
        match Limited::new(body, bytes_max).collect().await {
            Ok(body) => Ok(Response::from_parts(head, body.to_bytes())),
            Err(error) if error.is::<LengthLimitError>() => {
                Err(format!("the answer has more than {bytes_max} bytes"))
            }
            Err(error) => Err(format!("the connection failed: {error}")),
        }
    };
    match select(Box::pin(answer), connection).await {
        Either::Left((answer, _)) => answer,
        // The server has closed the connection; the answer is in hyper's buffers.
        Either::Right((_, answer)) => answer.await,
    }
}
