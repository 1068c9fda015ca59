//! Sends the calls of a tunnel: unary gRPC over HTTP/2, or POST over HTTP/1.1. Both reconnect when a
//! connection breaks.
//!
//! `client` decides what to send, and retries.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use prost::Message as _;
use sorcha_peer_core::event::TransportKind;
use sorcha_proto::v1::peer_link_client::PeerLinkClient;
use sorcha_proto::v1::{ExchangeRequest, ExchangeResponse};
use tokio::time::Instant;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint};

use super::protocol::{CALL_BYTES_MAX, EXCHANGE_PATH};
use crate::error_text::{call_error_text, printable};
use crate::transport::progress::Progress;
use crate::transport::tcp::ReadAhead;

/// The additional connections of pipelined calls are closed when they have been idle for this long (guess).
const SPARE_IDLE_MAX: Duration = Duration::from_secs(10);

type Connecting = Pin<Box<dyn Future<Output = std::io::Result<TlsStream<ReadAhead>>> + Send>>;
/// Opens a TLS connection to the remote peer, which records its reads in the argument.
pub(crate) type Connector = Arc<dyn Fn(Arc<Progress>) -> Connecting + Send + Sync>;

pub(crate) trait Calls: Send + Sync + 'static {
    const TRANSPORT: TransportKind;

    /// Fails if no byte arrives on the connection of the call for `silence_max`.
    fn call(
        &self,
        request: ExchangeRequest,
        silence_max: Duration,
    ) -> impl Future<Output = Result<ExchangeResponse, String>> + Send;
}

/// `PeerLink.Exchange`, over one connection at a time.
pub(crate) struct GrpcCalls {
    client: PeerLinkClient<Channel>,
    progress: Arc<Progress>,
}

impl GrpcCalls {
    pub(crate) fn new(endpoint: &Endpoint, connector: Connector, progress: Arc<Progress>) -> Self {
        let of_connections = Arc::clone(&progress);
        let connector = tower::service_fn(move |_| {
            let connecting = connector(Arc::clone(&of_connections));
            async move { connecting.await.map(TokioIo::new) }
        });
        let client = PeerLinkClient::new(endpoint.connect_with_connector_lazy(connector))
            .max_decoding_message_size(CALL_BYTES_MAX)
            .max_encoding_message_size(CALL_BYTES_MAX);
        Self { client, progress }
    }
}

impl Calls for GrpcCalls {
    const TRANSPORT: TransportKind = TransportKind::Exchange;

    async fn call(
        &self,
        request: ExchangeRequest,
        silence_max: Duration,
    ) -> Result<ExchangeResponse, String> {
        let mut client = self.client.clone();
        let answer = self
            .progress
            .watch(silence_max, client.exchange(request))
            .await
            .ok_or_else(|| timed_out(silence_max))?;
        answer.map(tonic::Response::into_inner).map_err(|status| call_error_text(&status))
    }
}

/// `POST /v1/exchange`, over a connection for each concurrent call.
pub(crate) struct HttpCalls {
    connector: Connector,
    host: String,
    progress: Arc<Progress>,
    /// For calls that send, and for polls, the latest last. They are kept apart because TCP learns the rate
    /// of each direction separately.
    idle: [Mutex<Vec<HttpConnection>>; 2],
}

struct HttpConnection {
    requests: SendRequest<Full<Bytes>>,
    progress: Arc<Progress>,
    last_used: Instant,
}

impl HttpCalls {
    /// `host`: for the Host header.
    pub(crate) fn new(host: String, connector: Connector, progress: Arc<Progress>) -> Self {
        Self { connector, host, progress, idle: Default::default() }
    }

    async fn connection(&self, pool: &Mutex<Vec<HttpConnection>>) -> Result<HttpConnection, String> {
        loop {
            let Some(mut idle) = pool.lock().pop() else { break };
            if idle.requests.ready().await.is_ok() {
                return Ok(idle);
            }
        }
        let progress = self.progress.child();
        let tls = (self.connector)(Arc::clone(&progress)).await.map_err(|error| error.to_string())?;
        let (requests, connection) =
            http1::handshake(TokioIo::new(tls)).await.map_err(|error| http_failed(&error))?;
        // Its requests report its errors.
        tokio::spawn(async move { drop(connection.await) });
        Ok(HttpConnection { requests, progress, last_used: Instant::now() })
    }
}

fn timed_out(silence: Duration) -> String {
    format!("a call got no answer for {} s", silence.as_secs())
}

fn http_failed(error: &hyper::Error) -> String {
    format!("HTTP/1.1 failed: {}", sorcha_text::error_chain(error))
}

impl Calls for HttpCalls {
    const TRANSPORT: TransportKind = TransportKind::Rest;

    async fn call(
        &self,
        request: ExchangeRequest,
        silence_max: Duration,
    ) -> Result<ExchangeResponse, String> {
        let pool = &self.idle[usize::from(request.wait_ms > 0)];
        let mut connection = self.connection(pool).await?;
        let request = http::Request::post(EXCHANGE_PATH)
            .header(header::HOST, &self.host)
            .header(header::CONTENT_TYPE, "application/x-protobuf")
            .body(Full::new(Bytes::from(request.encode_to_vec())))
            .map_err(|error| error.to_string())?;
        let exchange = async {
            let (head, body) = connection
                .requests
                .send_request(request)
                .await
                .map_err(|error| http_failed(&error))?
                .into_parts();
            let body = Limited::new(body, CALL_BYTES_MAX).collect().await;
            let body = body.map_err(|error| format!("cannot read an answer: {error}"))?.to_bytes();
            Ok::<_, String>((head, body))
        };
        let (head, body) = connection
            .progress
            .watch(silence_max, exchange)
            .await
            .ok_or_else(|| timed_out(silence_max))??;
        if head.status != http::StatusCode::OK {
            let text = printable(&String::from_utf8_lossy(&body));
            return Err(format!("a call was answered with {}: {}", head.status, text.trim()));
        }
        {
            let mut idle = pool.lock();
            idle.retain(|spare| spare.last_used.elapsed() < SPARE_IDLE_MAX);
            idle.push(HttpConnection { last_used: Instant::now(), ..connection });
        }
        ExchangeResponse::decode(body)
            .map_err(|_| "an answer is not an ExchangeResponse: does a peer listen there?".to_owned())
    }
}
