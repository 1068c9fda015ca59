//! The gRPC server at which peers request their certificates (enrolment, port 7460). It serves all networks:
//! the client names one by SNI, and the server presents a certificate of that network's authority. This file
//! handles TLS, HTTP/2 and the limits on connections; `CertificateIssuer` decides each request.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::server::Acceptor;
use sorcha_pki::IssueRequest;
use sorcha_pki::enrolment::NetworkRef;
use sorcha_proto::v1::enrolment_server::{Enrolment, EnrolmentServer};
use sorcha_proto::v1::{EnrolRequest, EnrolResponse, GetRootsRequest, GetRootsResponse};
use sorcha_registers::operator_uri;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_rustls::LazyConfigAcceptor;
use tonic::{Request, Response, Status};
use tracing::{debug, warn};

use super::issuer::Caller;
use super::rate_limit::RateLimiter;
use super::{CertificateIssuer, IdentitySource, Refusal};
use crate::tls;

/// Maximum number of open connections, about 60 KiB each. Further ones wait in the listen backlog (guess: 500
/// peers that start together are served within seconds).
const CONNECTIONS_MAX: usize = 128;
/// Timeout of a handshake, which includes reading manifest and authority.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum lifetime of a connection: an enrolment takes one short call.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(60);
/// Burst and refill interval of connections per address. Higher than the issuer's request limit, so that a
/// client learns why it is refused; low enough that handshakes (1 ms each) cannot saturate a CPU.
const BURST: u32 = 60;
const INTERVAL: Duration = Duration::from_millis(500);
/// gRPC refuses longer messages unread. Larger than the issuer's own limit, whose refusal gives the reason.
const MESSAGE_BYTES_MAX: usize = 64 * 1024;
/// How long a network's endpoint is cached before the authority is read again. Shorter than any stage of a
/// root rotation.
const ENDPOINT_AGE_MAX: Duration = Duration::from_secs(20);
/// Maximum number of cached endpoints. The cache is cleared when it is full.
const ENDPOINTS_MAX: usize = 1_024;
/// Validity of an endpoint's certificate. Clients' clocks may be wrong by more than an hour.
const ENDPOINT_VALIDITY: SignedDuration = SignedDuration::from_hours(24);

/// Serves until the future is dropped. `source` has the manifests and authorities.
pub async fn serve(listener: TcpListener, source: impl IdentitySource) {
    let issuer = Arc::new(CertificateIssuer::new(source));
    let endpoints = Arc::new(EndpointCache { issuer, cached: Mutex::default() });
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut limiter = RateLimiter::new(BURST, INTERVAL);
    loop {
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else { return };
        let (stream, from) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // Too many open files, or the client has closed the connection.
                warn!("a connection was not accepted: {error}");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        if limiter.take(from.ip(), Instant::now()).is_err() {
            debug!(source = %from.ip(), "too many connections");
            continue;
        }
        let endpoints = Arc::clone(&endpoints);
        tokio::spawn(async move {
            let connection =
                tokio::time::timeout(CONNECTION_TIMEOUT, endpoints.serve_connection(stream, from)).await;
            if let Ok(Err(why)) = connection {
                debug!(source = %from.ip(), "a connection ended: {why}");
            }
            drop(permit);
        });
    }
}

#[derive(Clone)]
struct NetworkEndpoint {
    created: Instant,
    config: Arc<ServerConfig>,
    /// The roots that the network's peers trust.
    roots: Arc<GetRootsResponse>,
}

/// Caches the server's TLS configuration (endpoint) for each network. Each network needs its own server
/// certificate, because its peers trust no other root.
struct EndpointCache {
    issuer: Arc<CertificateIssuer>,
    cached: Mutex<BTreeMap<NetworkRef, NetworkEndpoint>>,
}

impl EndpointCache {
    async fn serve_connection(&self, stream: TcpStream, from: SocketAddr) -> Result<(), String> {
        let text = |error: std::io::Error| error.to_string();
        stream.set_nodelay(true).map_err(text)?;
        let handshake = async {
            let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await.map_err(text)?;
            let name = start.client_hello().server_name().map(str::to_ascii_lowercase);
            let place = name
                .as_deref()
                .and_then(NetworkRef::from_server_name)
                .ok_or("the server name (SNI) is not that of a network")?;
            let endpoint = self.endpoint(&place).await.map_err(|refusal| {
                warn!(source = %from.ip(), network = %place, reason = refusal.reason(), "no peer can be enrolled: {}", refusal.message());
                refusal.message()
            })?;
            let tls = start.into_stream(endpoint.config).await.map_err(text)?;
            Ok::<_, String>((tls, place, endpoint.roots))
        };
        let handshake = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await;
        let (tls, place, roots) = handshake.map_err(|_| "the handshake took too long".to_owned())??;
        let chain = tls.get_ref().1.peer_certificates().unwrap_or_default();
        let chain = chain.iter().map(|certificate| certificate.to_vec()).collect();
        let caller = Caller { source: from.ip(), place, chain };
        let service = EnrolmentService { issuer: Arc::clone(&self.issuer), caller, roots };
        let service = EnrolmentServer::new(service).max_decoding_message_size(MESSAGE_BYTES_MAX);
        http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .max_concurrent_streams(4)
            .max_header_list_size(8 * 1024)
            .serve_connection(TokioIo::new(tls), TowerToHyperService::new(service))
            .await
            .map_err(|error| error.to_string())
    }

    async fn endpoint(&self, place: &NetworkRef) -> Result<NetworkEndpoint, Refusal> {
        if let Some(endpoint) =
            self.cached.lock().get(place).filter(|endpoint| endpoint.created.elapsed() < ENDPOINT_AGE_MAX)
        {
            return Ok(endpoint.clone());
        }
        let network = self.issuer.network(place).await?;
        let now = Timestamp::now();
        let signer = self.issuer.source.signer(place, &network, now).await?;
        let uri = operator_uri(&network.spec.tls.trust_domain, &network.network_id).parse()?;
        let request = IssueRequest { not_after: now + ENDPOINT_VALIDITY, ..IssueRequest::new(uri, now) };
        let issued = signer.authority.issue(&request)?;
        // Includes the root, for clients that know only its digest.
        let mut chain = signer.cross_certificates.clone();
        chain.push(signer.authority.certificate().to_vec());
        let config = tls::server_config(&issued, chain)
            .map_err(|error| Refusal::Issue(sorcha_pki::AuthorityError::Failed(error.to_string())))?;
        let trust = signer.seen.trusted_with(&network.federated_roots());
        let retired = signer.seen.retired_with(&network.retired_partner_roots());
        let roots = Arc::new(GetRootsResponse { trust, retired });
        let endpoint = NetworkEndpoint { created: Instant::now(), config: Arc::new(config), roots };
        let mut cached = self.cached.lock();
        if cached.len() >= ENDPOINTS_MAX {
            cached.clear();
        }
        cached.insert(place.clone(), endpoint.clone());
        Ok(endpoint)
    }
}

struct EnrolmentService {
    issuer: Arc<CertificateIssuer>,
    caller: Caller,
    roots: Arc<GetRootsResponse>,
}

#[tonic::async_trait]
impl Enrolment for EnrolmentService {
    async fn enrol(&self, request: Request<EnrolRequest>) -> Result<Response<EnrolResponse>, Status> {
        self.issuer.answer(&self.caller, request.into_inner(), Timestamp::now()).await.map(Response::new)
    }

    async fn get_roots(
        &self,
        _request: Request<GetRootsRequest>,
    ) -> Result<Response<GetRootsResponse>, Status> {
        Ok(Response::new((*self.roots).clone()))
    }
}
