//! The port for applications (`listen.applications`): the routes of the local API behind TLS, for callers
//! with an application's token.
//!
//! | module | job |
//! |---|---|
//! | `directory`, `reload` | read the certificate and the applications, and follow their changes |
//! | `anonymous` | bounds the connections that have shown no token yet |
//! | `connection` | the life of one connection: handshake, deadlines, shutdown |
//! | `session` | what the requests of one connection share |
//! | `request` | authenticates a request, and keeps it within its application's share |

mod anonymous;
mod connection;
pub mod directory;
mod reload;
mod request;
mod session;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tonic_health::server::HealthReporter;

use self::anonymous::AnonymousConnections;
use self::connection::ConnectionServer;
use self::reload::Reloader;
use self::request::RequestHandler;
use crate::auth::grant::ApplicationSource;
use crate::auth::throttle::Throttle;
use crate::listen::{BindError, accept_with_retries};
use crate::server::SHUTDOWN_TIMEOUT;
use crate::shares::{Resource, Shares};
use crate::state::LocalApi;
use crate::{grpc, rest};

/// The bounds of the port that are not those of the whole peer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PortLimits {
    /// Connections that have shown no token yet.
    pub(crate) anonymous_connections: usize,
    /// Time for the handshake and the first request with a valid token.
    pub(crate) authentication_timeout: Duration,
    /// Connections of all applications.
    pub(crate) connections: usize,
    /// Requests in progress of all applications.
    pub(crate) requests: usize,
}

/// Guesses: hundreds of pods with several connections each, and a handshake over a line that loses packets.
const LIMITS: PortLimits = PortLimits {
    anonymous_connections: 512,
    authentication_timeout: Duration::from_secs(10),
    connections: 4_096,
    requests: 8_192,
};

/// Connections to the port at a time.
pub const CONNECTIONS_MAX: u64 = (LIMITS.connections + LIMITS.anonymous_connections) as u64;

/// The open port.
#[derive(Debug)]
pub struct ApplicationPort {
    listener: TcpListener,
    address: SocketAddr,
    directory: PathBuf,
    pub(crate) limits: PortLimits,
}

impl ApplicationPort {
    /// Opens the port. The files of `directory` need not exist yet.
    pub fn bind(address: SocketAddr, directory: PathBuf) -> Result<Self, BindError> {
        let failed = |source| BindError::new(address.to_string(), source);
        let listener = sorcha_web::listen::listen(address).map_err(failed)?;
        Ok(Self { address: listener.local_addr().map_err(failed)?, listener, directory, limits: LIMITS })
    }

    /// The address, with the real port if port 0 was requested.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Serves until the peer stops. Then returns when the connections are closed, or after
    /// `SHUTDOWN_TIMEOUT`.
    pub async fn serve(self, api: LocalApi) {
        let Self { listener, directory, limits, .. } = self;
        let mut reloader = Reloader::new(directory, api.node.clone(), api.metrics.clone());
        reloader.reload().await;

        let health = HealthReporter::default();
        grpc::report_serving(&health).await;
        let handler = RequestHandler {
            // `with_state` makes the services of the routes now, and not for each request.
            routes: grpc::router(api.clone(), &health).merge(rest::router(api.clone())).with_state(()),
            applications: ApplicationSource::Port(reloader.tables.clone()),
            connections: Shares::new(Resource::PortConnections, limits.connections),
            requests: Shares::new(Resource::PortRequests, limits.requests),
            api: api.clone(),
        };
        let server = Arc::new(ConnectionServer {
            handler,
            certificate: reloader.certificate.subscribe(),
            tables: reloader.tables.subscribe(),
            handshakes: Throttle::default(),
            authentication_timeout: limits.authentication_timeout,
        });

        let mut connections = JoinSet::new();
        tokio::select! {
            () = api.shutdown.cancelled() => {}
            () = reloader.run() => {}
            () = accept(listener, &server, limits, &mut connections) => {}
        }
        grpc::report_stop(health).await;
        let closed = async { while connections.join_next().await.is_some() {} };
        // Dropping the set ends the rest.
        let _late = tokio::time::timeout(SHUTDOWN_TIMEOUT, closed).await;
    }
}

/// Never returns. It accepts at any load, because a connection in the kernel's backlog would wait behind
/// those without a token.
async fn accept(
    listener: TcpListener,
    server: &Arc<ConnectionServer>,
    limits: PortLimits,
    connections: &mut JoinSet<()>,
) {
    let anonymous = Arc::new(AnonymousConnections::new(limits.anonymous_connections));
    loop {
        let (stream, from) = accept_with_retries("the port for applications", || listener.accept()).await;
        connections.spawn(Arc::clone(server).serve(stream, anonymous.add(from.ip())));
        while connections.try_join_next().is_some() {}
    }
}
