//! A UDP socket for requests to several STUN servers at once. Requests are repeated until they are answered
//! (RFC 8489 § 6.2.1). An answer counts only with the id of its request and from the expected address.

use std::collections::btree_map::{BTreeMap, Entry};
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use parking_lot::Mutex;
use tokio::net::UdpSocket;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use super::message::{self, AnswerFrom, Id, MESSAGE_BYTES_MAX, StunAnswer};
use crate::nat::interfaces::local_address_towards;

/// Until the first repetition, while the round-trip time is unknown (RFC 8489 § 6.2.1).
pub(super) const RETRY_AFTER: Duration = Duration::from_millis(500);
/// After an error of the socket, so that a lasting one takes no processor time.
const ERROR_PAUSE: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) enum RequestError {
    TimedOut,
    /// The system cannot send it.
    NotSent(io::Error),
    /// The server answered from the address that was asked, though the request wanted another one: it does
    /// not support that.
    WrongSource,
}

struct PendingRequest {
    server: SocketAddr,
    answers_from: SocketAddr,
    result: oneshot::Sender<Result<StunAnswer, RequestError>>,
}

pub(super) struct StunSocket {
    socket: UdpSocket,
    pending: Mutex<BTreeMap<Id, PendingRequest>>,
}

impl StunSocket {
    /// Binds any port of a local address.
    pub(super) async fn bind(local: IpAddr) -> io::Result<Self> {
        Ok(Self { socket: UdpSocket::bind((local, 0)).await?, pending: Mutex::default() })
    }

    /// The local address of what this socket sends to `server`.
    pub(super) fn local_address_towards(&self, server: SocketAddr) -> io::Result<SocketAddr> {
        let own = self.socket.local_addr()?;
        Ok(SocketAddr::new(local_address_towards(own.ip(), server)?, own.port()))
    }

    /// Receives answers. Runs beside the requests.
    pub(super) async fn receive(&self) -> Infallible {
        let mut buffer = [0; MESSAGE_BYTES_MAX];
        loop {
            let Ok((length, source)) = self.socket.recv_from(&mut buffer).await else {
                sleep(ERROR_PAUSE).await;
                continue;
            };
            let Some((id, answer)) = message::parse_answer(&buffer[..length]) else { continue };
            let mut pending = self.pending.lock();
            let Entry::Occupied(request) = pending.entry(id) else { continue };
            let result = if source == request.get().answers_from {
                Ok(answer)
            } else if source == request.get().server {
                Err(RequestError::WrongSource)
            } else {
                continue;
            };
            // Fails if the request was cancelled.
            let _ = request.remove().result.send(result);
        }
    }

    /// Sends a request to `server` until it is answered, with pauses that start at `retry_after` and double,
    /// up to the `deadline`. The answer has to come from `answers_from`.
    pub(super) async fn request(
        &self,
        server: SocketAddr,
        (from, answers_from): (AnswerFrom, SocketAddr),
        retry_after: Duration,
        deadline: Instant,
    ) -> Result<StunAnswer, RequestError> {
        let id = sorcha_peer_system::random::bytes();
        let message = message::request(id, from);
        let (sender, mut result) = oneshot::channel();
        self.pending.lock().insert(id, PendingRequest { server, answers_from, result: sender });
        // When the request ends or is cancelled.
        scopeguard::defer! { self.pending.lock().remove(&id); }
        let backoff =
            ExponentialBuilder::new().with_min_delay(retry_after).without_max_delay().without_max_times();
        for pause in backoff.build().take_while(|_| Instant::now() < deadline) {
            self.socket.send_to(&message, server).await.map_err(RequestError::NotSent)?;
            if let Ok(Ok(result)) = timeout_at(deadline.min(Instant::now() + pause), &mut result).await {
                return result;
            }
        }
        Err(RequestError::TimedOut)
    }
}
