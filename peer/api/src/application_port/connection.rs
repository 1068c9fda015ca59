//! The life of one connection to the port for applications: its handshake, its deadline for a valid token,
//! and its end.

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
use sorcha_peer_node::telemetry::metrics::{Metrics, RefusalReason};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

use super::anonymous::AnonymousSlot;
use super::directory::PortCertificate;
use super::request::RequestHandler;
use super::session::{MeteredStream, Session};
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
/// Time for the last answers on a connection that no listed application owns.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves the connections of the port.
pub(super) struct ConnectionServer {
    pub(super) requests: RequestHandler,
    pub(super) certificate: watch::Receiver<Option<PortCertificate>>,
    pub(super) tables: watch::Receiver<Arc<ApplicationTable>>,
    pub(super) handshakes: Throttle,
    pub(super) authentication_timeout: Duration,
    pub(super) metrics: Metrics,
    pub(super) shutdown: CancellationToken,
}

impl ConnectionServer {
    pub(super) async fn serve(self: Arc<Self>, stream: TcpStream, slot: AnonymousSlot) {
        // Sends small answers at once. If this fails they are only delayed.
        let _ = stream.set_nodelay(true);
        let evicted = slot.evicted.clone();
        let deadline = Instant::now() + self.authentication_timeout;
        let session = Arc::new(Session::new(slot));
        let serving = async {
            let handshake = self.handshake(MeteredStream { stream, session: Arc::clone(&session) });
            match self.shutdown.run_until_cancelled(timeout_at(deadline, handshake)).await {
                Some(Ok(Ok(stream))) => self.serve_http(stream, &session, deadline).await,
                Some(Ok(Err(Some(reason)))) => self.metrics.count_port_refusal(reason),
                Some(Err(_)) => self.metrics.count_port_refusal(RefusalReason::Timeout),
                Some(Ok(Err(None))) | None => {}
            }
        };
        if evicted.run_until_cancelled(serving).await.is_none() {
            self.metrics.count_port_refusal(RefusalReason::Evicted);
        }
    }

    /// The error is `None` for a connection that ends without a byte, as that of a TCP probe does.
    async fn handshake(
        &self,
        mut stream: MeteredStream,
    ) -> Result<TlsStream<MeteredStream>, Option<RefusalReason>> {
        let mut first = [0];
        if !matches!(stream.stream.peek(&mut first).await, Ok(1)) {
            return Err(None);
        }
        if first != [TLS_HANDSHAKE_RECORD] {
            // A socket that is closed with unread bytes is reset, and the client loses the answer.
            let _read = stream.read(&mut vec![0; 4096]).await;
            let _sent = stream.write_all(PLAIN_HTTP_ANSWER).await;
            return Err(Some(RefusalReason::Handshake));
        }
        let failed = |error: std::io::Error| {
            tracing::debug!(%error, "a handshake on the port for applications failed");
            RefusalReason::Handshake
        };
        let hello = LazyConfigAcceptor::new(Acceptor::default(), stream).await.map_err(failed)?;
        let tls = self.certificate.borrow().as_ref().map(|certificate| Arc::clone(&certificate.tls));
        let tls = tls.ok_or(RefusalReason::NotConfigured)?;
        // `into_stream` does the costly part: the key exchange and the signature.
        let handshake = self.handshakes.run(|| hello.into_stream(tls)).await;
        Ok(handshake.await.map_err(failed)?)
    }

    async fn serve_http(
        self: &Arc<Self>,
        stream: TlsStream<MeteredStream>,
        session: &Arc<Session>,
        deadline: Instant,
    ) {
        let service = service_fn(|request: http::Request<Incoming>| {
            let server = Arc::clone(self);
            let session = Arc::clone(session);
            async move { Ok::<_, Infallible>(server.requests.respond(&session, request.map(Body::new)).await) }
        });
        let mut http = auto::Builder::new(TokioExecutor::new());
        http.http1().timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT);
        http.http2().timer(TokioTimer::new()).keep_alive_interval(PING_INTERVAL);
        let mut connection = pin!(http.serve_connection(TokioIo::new(stream), service));
        tokio::select! {
            biased;
            _ = connection.as_mut() => return,
            () = self.time_to_close(session, deadline) => connection.as_mut().graceful_shutdown(),
        }
        // The open requests of an application may finish.
        let abandoned = async {
            self.owner_is_not_listed(session).await;
            sleep(CLOSE_TIMEOUT).await;
            self.owner_is_not_listed(session).await;
        };
        tokio::select! {
            _ = connection => {}
            () = abandoned => {}
        }
    }

    async fn time_to_close(&self, session: &Session, deadline: Instant) {
        let without_application = async {
            tokio::select! {
                biased;
                () = session.authenticated.cancelled() => self.owner_is_not_listed(session).await,
                () = sleep_until(deadline) => self.metrics.count_port_refusal(RefusalReason::Timeout),
            }
        };
        tokio::select! {
            () = without_application => {}
            () = session.closing.cancelled() => {}
            () = self.shutdown.cancelled() => {}
        }
    }

    /// Returns once the connection's application is removed; at once if it has none.
    async fn owner_is_not_listed(&self, session: &Session) {
        if let Some(owner) = session.owner() {
            // The handler of requests keeps the channel open.
            let _removed =
                self.tables.clone().wait_for(|table| table.application(owner).is_none()).await.is_ok();
        }
    }
}
