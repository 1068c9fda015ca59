//! The listening side of tunnels. It finds the tunnel of each call by the session id that the client chose,
//! takes the call's bytes, and answers a long poll with the bytes to send back. A new tunnel goes to the
//! listener as an incoming connection.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use sorcha_peer_core::event::TransportKind;
use sorcha_proto::v1::{ExchangeRequest, ExchangeResponse};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::Status;

use super::protocol::{
    CALLS_MAX, PIPELINE_BYTES_MAX, POLL_TIME_MAX, SEGMENT_BYTES_MAX, SESSION_ID_BYTES, SPACING_MAX,
};
use super::stream::{Segment, SegmentBuffer, TunnelStream, tunnel_end};
use super::throughput::Throughput;

/// A session without a call for this long is closed: longer than a poll and the backoff before the next.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a session is checked for its end.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Connections that all tunnels over HTTP/1.1 share for pipelined calls: three quarters of those that may be
/// without a certificate.
const REST_CONNECTIONS_MAX: usize = 192;

/// A new tunnel, and the address that its first call came from.
pub(crate) type IncomingTunnel = (TunnelStream, SocketAddr);

type SessionId = [u8; SESSION_ID_BYTES];
type Sessions = Arc<Mutex<HashMap<SessionId, Arc<Session>>>>;

#[derive(Debug)]
struct Session {
    buffer: SegmentBuffer,
    /// Counts polls that are not pipelined. Such a poll ends all earlier ones, which the client has given up.
    polls: watch::Sender<u64>,
    last_call: Mutex<Instant>,
    /// Number of the byte after the last response.
    sent: AtomicU64,
    /// The same for the last poll that was not pipelined. A pipelined poll that confirms less is older, and
    /// the client has given it up.
    pipeline_start: AtomicU64,
    /// When the last response left. Polls queue for this lock, and the one that holds it gets the next bytes.
    last_response: tokio::sync::Mutex<Instant>,
    download: Mutex<Throughput>,
}

impl Session {
    fn new(buffer: SegmentBuffer) -> Self {
        Self {
            buffer,
            polls: watch::Sender::new(0),
            last_call: Mutex::new(Instant::now()),
            sent: AtomicU64::new(0),
            pipeline_start: AtomicU64::new(0),
            last_response: tokio::sync::Mutex::new(Instant::now()),
            download: Mutex::default(),
        }
    }

    /// Waits up to `wait_ms` for the bytes that answer a poll.
    async fn poll(&self, request: &ExchangeRequest, calls_max: usize) -> Segment {
        if !request.is_pipelined {
            self.polls.send_modify(|count| *count += 1);
        }
        let mut next_poll = self.polls.subscribe();
        tokio::select! {
            biased;
            _ = next_poll.changed() => {}
            segment = self.take_segment(request, calls_max) => return segment,
            () = sleep(Duration::from_millis(request.wait_ms.into()).min(POLL_TIME_MAX)) => {}
        }
        // The offset shows the client whether it has missed a response.
        Segment { offset: self.sent.load(Ordering::Relaxed), ..Segment::default() }
    }

    async fn take_segment(&self, request: &ExchangeRequest, calls_max: usize) -> Segment {
        let mut last_response = self.last_response.lock().await;
        if request.is_pipelined {
            if request.received < self.pipeline_start.load(Ordering::Relaxed) {
                return Segment { offset: self.sent.load(Ordering::Relaxed), ..Segment::default() };
            }
            self.buffer.widen_outgoing(PIPELINE_BYTES_MAX);
        } else {
            self.sent.store(self.buffer.acknowledged(), Ordering::Relaxed);
        }
        let from = self.sent.load(Ordering::Relaxed);
        self.buffer.wait_for_data(from).await;
        let window = self.download.lock().window_bytes();
        self.buffer.wait_for_acknowledgement((from + 1).saturating_sub(window)).await;
        let bytes = |unacknowledged| {
            let download = self.download.lock();
            if request.is_pipelined {
                download.pipelined_segment_bytes(unacknowledged, calls_max)
            } else {
                download.single_segment_bytes()
            }
        };
        let spacing = Duration::from_millis(request.spacing_ms.into()).min(SPACING_MAX);
        let segment = self.buffer.next_segment(from, bytes, *last_response, spacing).await;
        self.sent.store(segment.end(), Ordering::Relaxed);
        if !request.is_pipelined {
            self.pipeline_start.store(segment.end(), Ordering::Relaxed);
        }
        *last_response = Instant::now();
        segment
    }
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
        session.download.lock().record(buffer.acknowledged());
        let segment = Segment { offset: request.offset, data: request.data.clone(), ends: request.ends };
        if request.is_pipelined {
            // After a timeout, `received` tells the client to send the bytes again.
            let _timed_out = timeout(POLL_TIME_MAX, buffer.receive_in_order(&segment)).await;
        } else {
            buffer.receive(&segment);
        }
        let calls_max = self.calls_max(transport);
        let answer = if request.wait_ms > 0 {
            session.poll(&request, calls_max).await
        } else {
            Segment { offset: request.received, ..Segment::default() }
        };
        Ok(ExchangeResponse {
            offset: answer.offset,
            data: answer.data,
            ends: answer.ends || buffer.has_failed(),
            received: buffer.received(),
            unknown_session: false,
            calls_max: calls_max as u32,
        })
    }

    /// The calls that a client may make at a time in each direction. Over HTTP/1.1, each takes a connection.
    fn calls_max(&self, transport: TransportKind) -> usize {
        if transport != TransportKind::Rest {
            return CALLS_MAX;
        }
        (REST_CONNECTIONS_MAX / 2 / self.sessions.lock().len().max(1)).clamp(1, CALLS_MAX)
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
        let session = Arc::new(Session::new(buffer));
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
