//! The operator's gRPC connections to peers. Connects over TCP, TLS and HTTP/2, checks that the certificate
//! is that of the expected peer, and caches the connection for later calls.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::{CertificateError, Error as RustlsError};
use rustls_pki_types::ServerName;
use sorcha_operator_plan::step::PeerAddress;
use sorcha_proto::v1::operate_client::OperateClient;
use sorcha_text::error_chain;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

use super::Identity;
use super::error::{PeerError, printable};

/// Timeout of TCP connect and TLS handshake together, which take two round trips and 2 ms of work within a
/// cluster (guess).
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of cached connections, about 60 KiB each (guess: 16 MiB in all). The least recently used
/// one is evicted.
const CONNECTIONS_MAX: usize = 256;
/// Maximum age of a connection, so that a replaced or revoked certificate is noticed.
const AGE_MAX: Duration = Duration::from_secs(120);
/// A connection idle for this long is closed at the next cache lookup.
const IDLE_MAX: Duration = Duration::from_secs(30);

struct CachedConnection {
    channel: Channel,
    identity: Arc<Identity>,
    created: Instant,
    used: Instant,
}

type ConnectionKey = (String, SocketAddr);

/// Connections to peers, each used for several calls.
#[derive(Default)]
pub struct Connections {
    cached: Mutex<BTreeMap<ConnectionKey, CachedConnection>>,
}

impl Connections {
    /// Calls a peer on this port. If a cached connection has closed, for example because the peer restarted,
    /// retries the call on a new one.
    pub async fn call<T>(
        &self,
        peer: &PeerAddress,
        port: u16,
        identity: &Arc<Identity>,
        timeout: Duration,
        request: impl AsyncFnOnce(OperateClient<Channel>) -> Result<Response<T>, Status> + Clone,
    ) -> Result<T, PeerError> {
        let pod = || peer.pod.clone();
        let key = (peer.uri.clone(), SocketAddr::new(peer.address, port));
        loop {
            let cached = self.cached(&key, identity);
            let was_cached = cached.is_some();
            let channel = match cached {
                Some(channel) => channel,
                None => self.connect(peer, &key, identity).await?,
            };
            let call = request.clone()(OperateClient::new(channel));
            let Ok(answer) = tokio::time::timeout(timeout, call).await else {
                self.cached.lock().remove(&key);
                return Err(PeerError::TimedOut { pod: pod(), within: timeout });
            };
            let status = match answer {
                Ok(answer) => return Ok(answer.into_inner()),
                Err(status) => status,
            };
            // Only the status of a broken connection has a source.
            let cause = std::error::Error::source(&status).map(error_chain);
            let why = printable(cause.as_deref().unwrap_or(status.message()));
            if matches!(
                status.code(),
                Code::PermissionDenied | Code::FailedPrecondition | Code::InvalidArgument
            ) {
                return Err(PeerError::Refused { pod: pod(), why });
            }
            self.cached.lock().remove(&key);
            if !was_cached {
                let why = if why.is_empty() { format!("{:?}", status.code()) } else { why };
                return Err(PeerError::Broken { pod: pod(), why });
            }
        }
    }

    fn cached(&self, key: &ConnectionKey, identity: &Arc<Identity>) -> Option<Channel> {
        let mut cached = self.cached.lock();
        cached.retain(|_, cached| cached.created.elapsed() < AGE_MAX && cached.used.elapsed() < IDLE_MAX);
        let connection = cached.get_mut(key).filter(|cached| Arc::ptr_eq(&cached.identity, identity))?;
        connection.used = Instant::now();
        Some(connection.channel.clone())
    }

    async fn connect(
        &self,
        peer: &PeerAddress,
        key: &ConnectionKey,
        identity: &Arc<Identity>,
    ) -> Result<Channel, PeerError> {
        let channel = connect(peer, key.1, identity).await?;
        let now = Instant::now();
        let mut cached = self.cached.lock();
        if cached.len() >= CONNECTIONS_MAX
            && let Some(oldest) =
                cached.iter().min_by_key(|(_, cached)| cached.used).map(|(key, _)| key.clone())
        {
            cached.remove(&oldest);
        }
        let identity = Arc::clone(identity);
        let connection = CachedConnection { channel: channel.clone(), identity, created: now, used: now };
        cached.insert(key.clone(), connection);
        Ok(channel)
    }

    /// The number of cached connections.
    pub fn count(&self) -> usize {
        self.cached.lock().len()
    }
}

async fn connect(peer: &PeerAddress, address: SocketAddr, identity: &Identity) -> Result<Channel, PeerError> {
    let unreachable = |why: String| PeerError::Unreachable { pod: peer.pod.clone(), why };
    let tls = tokio::time::timeout(CONNECT_TIMEOUT, handshake(peer, address, identity)).await;
    let tls = tls.map_err(|_| {
        let within = CONNECT_TIMEOUT.as_secs();
        unreachable(format!("{address} does not answer: no connection within {within} s"))
    })??;
    let mut once = Some(tls);
    let connector = tower::service_fn(move |_| {
        // A channel does not reconnect: a new connection needs a new check of the peer's identity.
        let stream = once.take().map(TokioIo::new);
        std::future::ready(stream.ok_or(std::io::Error::from(std::io::ErrorKind::NotConnected)))
    });
    let channel = Endpoint::from_static("http://peer").connect_with_connector(connector).await;
    channel.map_err(|error| unreachable(format!("{address} speaks no HTTP/2: {}", error_chain(&error))))
}

async fn handshake(
    peer: &PeerAddress,
    address: SocketAddr,
    identity: &Identity,
) -> Result<TlsStream<TcpStream>, PeerError> {
    let pod = || peer.pod.clone();
    let failed = |error: std::io::Error| {
        let why = format!("{address} cannot be connected to: {}", plain_reason(&error));
        PeerError::Unreachable { pod: pod(), why }
    };
    let tcp = TcpStream::connect(address).await.map_err(failed)?;
    tcp.set_nodelay(true).map_err(failed)?;
    let connector = TlsConnector::from(Arc::clone(&identity.client));
    let name = ServerName::IpAddress(address.ip().into());
    let tls = connector.connect(name, tcp).await.map_err(|error| tls_failed(pod(), address, &error))?;
    let leaf = tls.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let why = match leaf.and_then(|leaf| sorcha_pki::trust::leaf_identity_of(leaf).ok()) {
        Some(found) if found.as_str() == peer.uri => return Ok(tls),
        Some(found) => format!("{address} answers as {found}, not as {}", peer.uri),
        None => format!("{address} presents no certificate of a peer"),
    };
    Err(PeerError::Untrusted { pod: pod(), why })
}

fn tls_failed(pod: String, address: SocketAddr, error: &std::io::Error) -> PeerError {
    let refused =
        |why: &dyn std::fmt::Display| format!("{address} presents a certificate that is refused: {why}");
    let why = match error.get_ref().and_then(|inner| inner.downcast_ref::<RustlsError>()) {
        Some(RustlsError::InvalidCertificate(CertificateError::Other(why))) => refused(&why.0),
        Some(RustlsError::InvalidCertificate(why)) => refused(why),
        Some(RustlsError::AlertReceived(alert)) => {
            format!("{address} refuses the operator's certificate ({alert:?})")
        }
        _ => {
            let why = format!("{address} speaks no TLS: {}", plain_reason(error));
            return PeerError::Unreachable { pod, why };
        }
    };
    PeerError::Untrusted { pod, why }
}

/// The text of a system error without its number, as part of a sentence.
fn plain_reason(error: &std::io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or_default();
    let mut letters = text.chars();
    letters.next().map_or_else(String::new, |first| first.to_lowercase().chain(letters).collect())
}
