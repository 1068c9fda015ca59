//! What all dials share: the choice of transport for each address, the timeout, the limit on concurrent
//! dials, the proxy and the local port.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use rustls::ClientConfig;
use sorcha_config::proxy::Proxy;
use sorcha_peer_core::event::DialError;
use sorcha_peer_core::types::Address;
use tokio::net::TcpStream;
use tokio::sync::{Notify, Semaphore};
use tokio_rustls::TlsConnector;

use super::adaptive_timeout::AdaptiveTimeout;
use super::handshake::server_name;
use super::selector::TransportSelector;
use crate::transport::connection::ConnectionError;
use crate::transport::context::TransportContext;
use crate::transport::progress::Progress;
use crate::transport::tcp::{self, ReadAhead, SharedPort, SimultaneousOpener};
use crate::transport::tunnel;

/// Dials at a time; further ones wait.
const DIALS_MAX: usize = 128;
/// Silence in the TLS handshake of a connection for the calls of a tunnel.
const CALL_TLS_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Dialer {
    pub(super) context: Arc<TransportContext>,
    pub(crate) selector: TransportSelector,
    /// For one transport, before the next is tried.
    pub(super) timeout: AdaptiveTimeout,
    /// One for each dial in progress.
    pub(super) permits: Semaphore,
    shared_port: Option<SharedPort>,
    pub(super) opener: SimultaneousOpener,
    /// Notified when a dial to an advertised or configured address has opened a link.
    pub(crate) link_opened: Notify,
}

impl Dialer {
    pub(crate) fn new(context: Arc<TransportContext>) -> Self {
        let selector = TransportSelector::new(context.config.links.clone(), context.config.timeouts);
        Self {
            shared_port: context.config.shares_port.then(SharedPort::default),
            context,
            selector,
            timeout: AdaptiveTimeout::default(),
            permits: Semaphore::new(DIALS_MAX),
            opener: SimultaneousOpener::default(),
            link_opened: Notify::new(),
        }
    }

    pub(super) fn proxy_for(&self, address: &Address) -> Option<&Proxy> {
        self.context.config.proxy.as_ref().filter(|proxy| proxy.is_for(address.as_str()))
    }

    /// Connects to an address, through the proxy if it needs one. Returns the remote address as far as it is
    /// known here.
    pub(super) async fn connect(&self, address: &Address) -> Result<(TcpStream, SocketAddr), DialError> {
        tcp::connect(self.proxy_for(address), address.as_str()).await.map_err(DialError::unreachable)
    }

    /// As [`Dialer::connect`], but from the shared port if this peer has one and the address needs no proxy.
    pub(super) async fn connect_from_shared_port(
        &self,
        address: &Address,
    ) -> Result<(TcpStream, SocketAddr), DialError> {
        if self.proxy_for(address).is_some() {
            return self.connect(address).await;
        }
        tcp::connect_from(self.shared_port.as_ref(), address.as_str()).await.map_err(DialError::unreachable)
    }

    /// Opens TLS connections to this address. The first one uses an open TCP connection. The first error of a
    /// handshake is kept in `tls_error`, because a tunnel reports its errors only as text.
    pub(super) fn tls_connector(
        self: &Arc<Self>,
        address: &Address,
        first: (TcpStream, SocketAddr),
        config: Arc<ClientConfig>,
        tls_error: Arc<OnceLock<ConnectionError>>,
    ) -> tunnel::Connector {
        let first = Mutex::new(Some(first));
        let dialer = Arc::clone(self);
        let address = address.clone();
        Arc::new(move |progress: Arc<Progress>| {
            let first = first.lock().take();
            let dialer = Arc::clone(&dialer);
            let address = address.clone();
            let config = Arc::clone(&config);
            let tls_error = Arc::clone(&tls_error);
            Box::pin(async move {
                let (tcp, remote) = match first {
                    Some(first) => first,
                    None => dialer.connect(&address).await.map_err(std::io::Error::other)?,
                };
                let name = server_name(address.as_str(), remote);
                let tcp = ReadAhead::watched(tcp, &progress);
                progress
                    .watch(CALL_TLS_TIMEOUT, TlsConnector::from(config).connect(name, tcp))
                    .await
                    .ok_or_else(|| std::io::Error::other("the TLS handshake timed out"))?
                    .inspect_err(|error| drop(tls_error.set(ConnectionError::of(error))))
                    .map_err(sorcha_tls::explain_refusal)
            })
        })
    }
}
