//! Serves gRPC (`PeerLink`) and REST on the accepted connections of the peer port.
//!
//! `PeerLink.Stream` opens a link. `PeerLink.Exchange` and `POST /v1/exchange` are the calls of a tunnel.
//! `PeerLink.DialBack` tests whether the caller can be dialled. `authorize` decides which connection may make
//! which call.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::extract::{DefaultBodyLimit, State};
use axum::middleware::from_fn_with_state;
use axum::response::IntoResponse as _;
use axum::{Extension, Json, Router, routing};
use bytes::Bytes;
use futures::stream::{BoxStream, StreamExt};
use http::header;
use prost::Message as _;
use sorcha_peer_core::event::{LinkOrigin, TransportKind};
use sorcha_peer_core::types::Address;
use sorcha_proto::v1::peer_link_server::{PeerLink, PeerLinkServer};
use sorcha_proto::v1::{DialBackRequest, DialBackResponse, ExchangeRequest, ExchangeResponse, Frame};
use sorcha_tasks::spawn_essential;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

use super::acceptor::{CONNECTIONS_SPARE, accept};
use super::authorize::{Authorizer, authorize, http_refusal, no_certificate};
use crate::transport::connection::{ConnectionInfo, PeerInfo};
use crate::transport::context::TransportContext;
use crate::transport::dial::PunchedConnection;
use crate::transport::dial_back::{DialBackClient, DialBackServer};
use crate::transport::link::outgoing_frames;
use crate::transport::settings;
use crate::transport::tunnel::{CALL_BYTES_MAX, EXCHANGE_PATH, IncomingTunnel, TunnelServer};
use crate::unread_body::discard_unread_body;

/// Connections that are accepted and not yet served.
pub(crate) const CONNECTIONS_WAITING_MAX: usize = 64;
/// Bytes of a refused request that are read, so that its sender gets the refusal. Guess: ten times the
/// largest call; more is an upload to the wrong port.
const DISCARDED_BYTES_MAX: u64 = 10 * CALL_BYTES_MAX as u64;

/// Serves links and `rest` on the connections of `listener` and on punched ones, and only links on relayed
/// ones. Returns when the transport has stopped and all connections have ended.
pub(crate) async fn serve(
    context: Arc<TransportContext>,
    listener: TcpListener,
    relayed: mpsc::Receiver<IncomingTunnel>,
    punched: mpsc::Receiver<PunchedConnection>,
    dial_back_client: Arc<DialBackClient>,
    rest: Router,
) {
    let (accepted, connections) = mpsc::channel(CONNECTIONS_WAITING_MAX);
    let (incoming, tunnels) = mpsc::channel(CONNECTIONS_WAITING_MAX);
    // `accepted` outlives the listener. Once it is dropped the server takes no more calls, and tunnels need
    // calls to close their links.
    let accepting = spawn_essential(
        "acceptor",
        accept(Arc::clone(&context), listener, tunnels, relayed, punched, accepted.clone()),
    );
    let tunnels = Arc::new(TunnelServer::new(incoming, context.config.limits.links_max + CONNECTIONS_SPARE));
    let service = PeerLinkService {
        context: Arc::clone(&context),
        tunnels: Arc::clone(&tunnels),
        dial_back_client,
        dial_back_server: DialBackServer::new(Arc::clone(&context)),
    };
    let peer_link = PeerLinkServer::new(service)
        .max_decoding_message_size(CALL_BYTES_MAX)
        .max_encoding_message_size(CALL_BYTES_MAX);
    let exchange = routing::post(exchange).with_state(tunnels);
    let rest = rest
        .route("/v1/identity", routing::get(identity).with_state(Arc::clone(&context)))
        .route(EXCHANGE_PATH, exchange.layer(DefaultBodyLimit::max(CALL_BYTES_MAX)));
    let routes = Routes::from(rest)
        .add_service(peer_link)
        .into_axum_router()
        .layer(from_fn_with_state(Arc::new(Authorizer::new(Arc::clone(&context))), authorize))
        .layer(from_fn_with_state(DISCARDED_BYTES_MAX, discard_unread_body));
    let served = tonic::transport::Server::builder()
        .accept_http1(true)
        .initial_stream_window_size(settings::WINDOW_BYTES)
        .initial_connection_window_size(settings::WINDOW_BYTES)
        .max_frame_size(settings::HTTP2_FRAME_BYTES_MAX)
        .http2_keepalive_interval(Some(settings::KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(settings::KEEPALIVE_TIMEOUT))
        .max_concurrent_streams(settings::STREAMS_MAX)
        .http2_max_header_list_size(settings::HEADER_BYTES_MAX)
        .add_routes(Routes::from(routes))
        .serve_with_incoming_shutdown(ReceiverStream::new(connections), context.connections.cancelled())
        .await;
    if let Err(error) = served {
        tracing::error!(%error, "the server of the peer port has failed");
    }
    accepting.abort();
}

/// `POST /v1/exchange`: `PeerLink.Exchange` over HTTP/1.1, with protobuf bodies.
async fn exchange(
    State(tunnels): State<Arc<TunnelServer>>,
    Extension(connection): Extension<ConnectionInfo>,
    body: Bytes,
) -> axum::response::Response {
    let Ok(request) = ExchangeRequest::decode(body) else {
        return http_refusal(&Status::invalid_argument("the body is not an ExchangeRequest"));
    };
    // A proxy may open a connection for each call: a call of an open tunnel does not count against the rate
    // limit of its source address.
    if let Some(charge) = connection.charge
        && tunnels.has_session(&request.session)
    {
        charge.refund();
    }
    match tunnels.exchange(request, TransportKind::Rest, connection.remote).await {
        Ok(answer) => {
            let headers =
                [(header::CONTENT_TYPE, "application/x-protobuf"), (header::CACHE_CONTROL, "no-store")];
            (headers, answer.encode_to_vec()).into_response()
        }
        Err(status) => http_refusal(&status),
    }
}

/// `GET /v1/identity`: the identity of the caller, as this peer sees it.
async fn identity(
    State(context): State<Arc<TransportContext>>,
    Extension(info): Extension<PeerInfo>,
) -> Json<serde_json::Value> {
    Json(serde_json::json!({
        "uri": info.peer.uri,
        "peerId": info.peer.id.to_string(),
        "address": info.connection.remote.to_string(),
        "answeredBy": context.tls.current().uri.as_str(),
    }))
}

struct PeerLinkService {
    context: Arc<TransportContext>,
    tunnels: Arc<TunnelServer>,
    dial_back_client: Arc<DialBackClient>,
    dial_back_server: DialBackServer,
}

fn peer_info<T>(request: &Request<T>) -> Result<PeerInfo, Status> {
    request.extensions().get::<PeerInfo>().cloned().ok_or_else(no_certificate)
}

#[tonic::async_trait]
impl PeerLink for PeerLinkService {
    type StreamStream = BoxStream<'static, Result<Frame, Status>>;

    async fn stream(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        let info = peer_info(&request)?;
        if info.is_operator() {
            return Err(Status::permission_denied("the operator cannot open links"));
        }
        if self.context.stopping.is_cancelled() {
            return Err(Status::unavailable("the peer is shutting down"));
        }
        if !info.is_relayed() {
            let own = self.context.tls.current();
            self.dial_back_client.report_dialled_address(&info.peer, own.uri.as_str(), request.metadata());
        }
        if info.connection.has_link.swap(true, Ordering::AcqRel) {
            return Err(Status::already_exists(
                "this connection has a link already: open another connection",
            ));
        }
        let own_certificate = self.context.tls.current().certificate_sha256;
        let address = Address::new(info.connection.remote.to_string());
        let (id, link) = self.context.links.add(info, own_certificate).ok_or_else(|| {
            Status::resource_exhausted("this peer has as many links as limits.linksMax allows")
        })?;
        let outgoing = outgoing_frames(Arc::clone(&link)).map(Ok).boxed();
        let context = Arc::clone(&self.context);
        tokio::spawn(async move {
            context.links.run(id, link, LinkOrigin::Accepted, address, request.into_inner()).await;
        });
        Ok(Response::new(outgoing))
    }

    async fn exchange(
        &self,
        request: Request<ExchangeRequest>,
    ) -> Result<Response<ExchangeResponse>, Status> {
        let remote: SocketAddr = peer_info(&request)?.connection.remote;
        self.tunnels.exchange(request.into_inner(), TransportKind::Exchange, remote).await.map(Response::new)
    }

    async fn dial_back(
        &self,
        request: Request<DialBackRequest>,
    ) -> Result<Response<DialBackResponse>, Status> {
        let info = peer_info(&request)?;
        self.dial_back_server.dial_back(&info, request.into_inner().port).await.map(Response::new)
    }
}
