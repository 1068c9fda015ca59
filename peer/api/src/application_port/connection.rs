//! Serves one connection to the port for applications, from the TLS handshake until it is closed.
//!
//! A new connection is anonymous. Its first request with a valid token makes that token's application the
//! connection's owner. The peer closes a connection that is still anonymous at its deadline, or whose owner
//! has been removed from the list of applications.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use rustls::server::Acceptor;
use sorcha_peer_node::telemetry::metrics::RefusalReason;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Join};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedWriteHalf;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use super::anonymous::AnonymousSlot;
use super::directory::PortCertificate;
use super::request::RequestHandler;
use super::session::{MeteredReader, Session};
use crate::auth::application_table::ApplicationTable;
use crate::auth::throttle::Throttle;

/// The first byte of a TLS connection (RFC 8446 § 5.1).
const TLS_HANDSHAKE_RECORD: u8 = 22;
/// The answer to a request without TLS.
const PLAIN_HTTP_ANSWER: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n\
    this port speaks TLS: use https://\n";
/// An HTTP/1.1 connection without a request is closed after this time. Longer than clients and load balancers
/// keep an idle one.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// HTTP/2 pings find the connections of machines that have gone, which would use up their application's
/// share. Guess.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Time for the last responses on a closing connection whose owner is not in the list of applications.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

type TlsConnection = TlsStream<Join<MeteredReader, OwnedWriteHalf>>;

/// Serves the connections of the port.
pub(super) struct ConnectionServer {
    pub(super) handler: RequestHandler,
    pub(super) certificate: watch::Receiver<Option<PortCertificate>>,
    pub(super) tables: watch::Receiver<Arc<ApplicationTable>>,
    pub(super) handshakes: Throttle,
    pub(super) authentication_timeout: Duration,
}

impl ConnectionServer {
    /// Returns when the connection has ended, or newer anonymous connections have evicted it.
    pub(super) async fn serve(self: Arc<Self>, stream: TcpStream, slot: AnonymousSlot) {
        // Sends small answers at once. If this fails they are only delayed.
        let _ = stream.set_nodelay(true);
        let evicted = slot.evicted.clone();
        let deadline = Instant::now() + self.authentication_timeout;
        let session = Arc::new(Session::new(slot));
        let serving = async {
            let connection = tokio::select! {
                biased;
                () = self.handler.api.shutdown.cancelled() => None,
                connection = self.accept_tls(stream, &session) => connection?,
                () = sleep_until(deadline) => return Err(RefusalReason::Timeout),
            };
            if let Some(connection) = connection {
                self.serve_http(connection, &session, deadline).await;
            }
            Ok(())
        };
        let outcome = evicted.run_until_cancelled(serving).await.unwrap_or(Err(RefusalReason::Evicted));
        if let Err(reason) = outcome {
            self.handler.api.metrics.count_port_refusal(reason);
        }
    }

    /// Returns `None` if the client closes the connection without sending a byte, as a TCP probe does.
    async fn accept_tls(
        &self,
        mut stream: TcpStream,
        session: &Arc<Session>,
    ) -> Result<Option<TlsConnection>, RefusalReason> {
        let mut first = [0];
        if !matches!(stream.peek(&mut first).await, Ok(1)) {
            return Ok(None);
        }
        if first != [TLS_HANDSHAKE_RECORD] {
            // A socket that is closed with unread bytes is reset, and the client loses the answer.
            let _read = stream.read(&mut vec![0; 4096]).await;
            let _sent = stream.write_all(PLAIN_HTTP_ANSWER).await;
            return Err(RefusalReason::Handshake);
        }
        let failed = |error: std::io::Error| {
            tracing::debug!(%error, "a handshake on the port for applications failed");
            RefusalReason::Handshake
        };
        let (half, writer) = stream.into_split();
        let stream = tokio::io::join(MeteredReader { half, session: Arc::clone(session) }, writer);
        let hello = LazyConfigAcceptor::new(Acceptor::default(), stream).await.map_err(failed)?;
        let tls = self.certificate.borrow().as_ref().map(|certificate| Arc::clone(&certificate.tls));
        let tls = tls.ok_or(RefusalReason::NotConfigured)?;
        // `into_stream` does the costly part: the key exchange and the signature.
        let handshake = self.handshakes.run(|| hello.into_stream(tls)).await;
        handshake.await.map(Some).map_err(failed)
    }

    /// Answers requests until the client or the peer closes the connection.
    async fn serve_http(self: &Arc<Self>, stream: TlsConnection, session: &Arc<Session>, deadline: Instant) {
        let service = service_fn(|request: http::Request<Incoming>| {
            let server = Arc::clone(self);
            let session = Arc::clone(session);
            async move { Ok::<_, Infallible>(server.handler.respond(&session, request.map(Body::new)).await) }
        });
        let mut http = auto::Builder::new(TokioExecutor::new());
        http.http1().timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT);
        http.http2().timer(TokioTimer::new()).keep_alive_interval(PING_INTERVAL);
        let mut connection = pin!(http.serve_connection(TokioIo::new(stream), service));
        tokio::select! {
            biased;
            _ = connection.as_mut() => return,
            () = self.wait_until_unauthorized(session, deadline) => {}
            () = session.closing.cancelled() => {}
            () = self.handler.api.shutdown.cancelled() => {}
        }
        connection.as_mut().graceful_shutdown();
        // A listed application may finish its open requests. Any other client has `CLOSE_TIMEOUT`.
        let timed_out = async {
            self.wait_until_unlisted(session).await;
            sleep(CLOSE_TIMEOUT).await;
            // A request that was open may have authenticated meanwhile.
            self.wait_until_unlisted(session).await;
        };
        tokio::select! {
            _ = connection => {}
            () = timed_out => {}
        }
    }

    /// Returns at the deadline if the connection is still anonymous, and otherwise once its owner is removed.
    async fn wait_until_unauthorized(&self, session: &Session, deadline: Instant) {
        match timeout_at(deadline, session.authenticated.cancelled()).await {
            Ok(()) => self.wait_until_unlisted(session).await,
            Err(_) => self.handler.api.metrics.count_port_refusal(RefusalReason::Timeout),
        }
    }

    /// Returns once the connection's owner is not in the list of applications; at once if it has no owner.
    async fn wait_until_unlisted(&self, session: &Session) {
        if let Some(owner) = session.owner() {
            // This cannot fail, because `handler` has a sender of the channel.
            let _removed =
                self.tables.clone().wait_for(|table| table.application(owner).is_none()).await.is_ok();
        }
    }
}
