//! The listening side of tunnels, which carry a byte stream in single calls where long-lived streams are blocked. It finds the tunnel of
//! each call by the session id that the client chose, takes the call's bytes, and answers a long poll with the bytes to send back. A new
//! tunnel goes to the listener as an incoming connection.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use sorcha_peer_core::event::TransportKind;
use sorcha_proto::v1::{ExchangeRequest, ExchangeResponse};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tonic::Status;

use super::protocol::{POLL_TIME_MAX, SEGMENT_BYTES_MAX, SESSION_ID_BYTES};
use super::stream::{Segment, SegmentBuffer, TunnelStream, tunnel_end};

/// A session without a call for this long is closed: longer than a poll and the backoff before the next.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a session is checked for its end.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A new tunnel, and the address that its first call came from.
pub(crate) type IncomingTunnel = (TunnelStream, SocketAddr);

type SessionId = [u8; SESSION_ID_BYTES];
type Sessions = Arc<Mutex<HashMap<SessionId, Arc<Session>>>>;

#[derive(Debug)]
struct Session {
    buffer: SegmentBuffer,
    /// Counts polls. A new poll ends the previous one, which the client has given up.
    polls: watch::Sender<u64>,
    last_call: Mutex<Instant>,
}

#[derive(Debug)]
pub(crate) struct TunnelServer {
    sessions: Sessions,
    incoming: mpsc::Sender<IncomingTunnel>,
    sessions_max: usize,
}

impl TunnelServer {
    /// New tunnels are sent to `incoming`.
    pub(crate) fn new(incoming: mpsc::Sender<IncomingTunnel>, sessions_max: usize) -> Self {
        Self { sessions: Sessions::default(), incoming, sessions_max }
    }

    pub(crate) fn has_session(&self, id: &[u8]) -> bool {
        id.try_into().is_ok_and(|id: SessionId| self.sessions.lock().contains_key(&id))
    }

    /// Answers one call. A poll waits up to `wait_ms` for data.
    pub(crate) async fn exchange(
        &self,
        request: ExchangeRequest,
        transport: TransportKind,
        remote: SocketAddr,
    ) -> Result<ExchangeResponse, Status> {
        let id: SessionId = request.session[..]
            .try_into()
            .map_err(|_| Status::invalid_argument(format!("a session has {SESSION_ID_BYTES} bytes")))?;
        if request.data.len() > SEGMENT_BYTES_MAX {
            return Err(Status::invalid_argument(format!(
                "{} bytes in a call, the maximum is {SEGMENT_BYTES_MAX}",
                request.data.len()
            )));
        }
        let known = self.sessions.lock().get(&id).cloned();
        let session = match known {
            Some(session) => session,
            None if request.opens => self.open(id, transport, remote)?,
            None => return Ok(ExchangeResponse { unknown_session: true, ..Default::default() }),
        };
        *session.last_call.lock() = Instant::now();
        let buffer = &session.buffer;
        buffer.acknowledge(request.received);
        buffer.receive(&Segment { offset: request.offset, data: request.data, ends: request.ends });
        let mut answer = Segment { offset: request.received, ..Segment::default() };
        if request.wait_ms > 0 {
            let poll_time = Duration::from_millis(request.wait_ms.into()).min(POLL_TIME_MAX);
            session.polls.send_modify(|count| *count += 1);
            let mut next_poll = session.polls.subscribe();
            tokio::select! {
                () = buffer.wait_for_data(request.received) => {}
                _ = next_poll.changed() => {}
                () = sleep(poll_time) => {}
            }
            answer = buffer.segment(request.received, SEGMENT_BYTES_MAX);
        }
        Ok(ExchangeResponse {
            offset: answer.offset,
            data: answer.data,
            ends: answer.ends || buffer.has_failed(),
            received: buffer.received(),
            ..ExchangeResponse::default()
        })
    }

    fn open(
        &self,
        id: SessionId,
        transport: TransportKind,
        remote: SocketAddr,
    ) -> Result<Arc<Session>, Status> {
        let mut sessions = self.sessions.lock();
        if let Some(session) = sessions.get(&id) {
            // A concurrent call has opened it.
            return Ok(Arc::clone(session));
        }
        let full =
            || Status::resource_exhausted("this peer has the maximum number of tunnels: try again later");
        if sessions.len() >= self.sessions_max {
            return Err(full());
        }
        let (stream, buffer) = tunnel_end(transport);
        self.incoming.try_send((stream, remote)).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => full(),
            mpsc::error::TrySendError::Closed(_) => Status::unavailable("the peer is shutting down"),
        })?;
        let (polls, last_call) = (watch::Sender::new(0), Mutex::new(Instant::now()));
        let session = Arc::new(Session { buffer, polls, last_call });
        sessions.insert(id, Arc::clone(&session));
        tokio::spawn(remove_when_ended(Arc::clone(&self.sessions), id, Arc::clone(&session)));
        Ok(session)
    }
}

async fn remove_when_ended(sessions: Sessions, id: SessionId, session: Arc<Session>) {
    loop {
        let last_call = *session.last_call.lock();
        if session.buffer.is_finished() || last_call.elapsed() >= IDLE_TIMEOUT {
            break;
        }
        sleep_until((Instant::now() + CHECK_INTERVAL).min(last_call + IDLE_TIMEOUT)).await;
    }
    session.buffer.fail(format!("no call came for {} s", IDLE_TIMEOUT.as_secs()));
    sessions.lock().remove(&id);
}
