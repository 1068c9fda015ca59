//! The dialling side of a tunnel, which carries a byte stream in single calls where long-lived streams are blocked. One task sends the
//! written bytes, one call at a time; a second task long-polls for the bytes of the other side.
//!
//! Calls are repeated with backoff until they are answered. Each call carries up to a full window of bytes, so the throughput is that of a
//! stream: one window in each round trip.

use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use bytes::Bytes;
use sorcha_peer_system::random;
use sorcha_proto::v1::{ExchangeRequest, ExchangeResponse};
use tokio::time::{Instant, sleep, timeout};

use super::calls::Calls;
use super::protocol::{POLL_TIME_MAX, SEGMENT_BYTES_MAX, SESSION_ID_BYTES};
use super::stream::{Segment, SegmentBuffer, TunnelStream, tunnel_end};

/// Timeout of a call, in addition to the time for which the server may hold it back.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The tunnel fails when no call was answered for this long.
const UNANSWERED_TIMEOUT: Duration = Duration::from_secs(20);
/// Between calls of which the remote peer has taken no bytes.
const STALL_BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(50))
    .with_max_delay(Duration::from_secs(2))
    .without_max_times();
/// Between failed calls. The jitter makes each delay up to twice as long.
const RETRY_BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(25))
    .with_max_delay(Duration::from_secs(1))
    .without_max_times()
    .with_jitter();
/// The shortest poll, where something on the path cuts longer ones.
const POLL_TIME_MIN: Duration = Duration::from_secs(2);

/// Opens a tunnel; its first call is answered when this returns.
pub(crate) async fn open_tunnel<C: Calls>(calls: C) -> Result<TunnelStream, String> {
    let session = Bytes::copy_from_slice(&random::bytes::<SESSION_ID_BYTES>());
    let request = ExchangeRequest { session: session.clone(), opens: true, ..Default::default() };
    let answer = timeout(CALL_TIMEOUT, calls.call(request)).await;
    if answer.map_err(|_| timed_out(CALL_TIMEOUT))??.unknown_session {
        return Err("the remote peer does not open tunnels".into());
    }
    let (stream, buffer) = tunnel_end(C::TRANSPORT);
    let client = Arc::new(TunnelClient { calls, session, buffer });
    tokio::spawn(Arc::clone(&client).send());
    tokio::spawn(client.poll());
    Ok(stream)
}

fn timed_out(after: Duration) -> String {
    format!("a call took longer than {} s", after.as_secs())
}

struct TunnelClient<C> {
    calls: C,
    session: Bytes,
    buffer: SegmentBuffer,
}

impl<C: Calls> TunnelClient<C> {
    async fn send(self: Arc<Self>) {
        let (mut acknowledged, mut backoff) = (0, STALL_BACKOFF.build());
        loop {
            self.buffer.wait_for_data(acknowledged).await;
            if self.buffer.has_failed() {
                return;
            }
            let segment = self.buffer.segment(acknowledged, SEGMENT_BYTES_MAX);
            let (end, ends) = (segment.offset + segment.data.len() as u64, segment.ends);
            let Some(answer) = self.call_until_answered(segment, Duration::ZERO).await else { return };
            let has_progress = answer.received > acknowledged;
            acknowledged = acknowledged.max(answer.received);
            if ends && acknowledged >= end {
                return;
            }
            if has_progress {
                backoff = STALL_BACKOFF.build();
            } else if let Some(delay) = backoff.next() {
                // The reader at the other end is slower than the writer here.
                sleep(delay).await;
            }
        }
    }

    async fn poll(self: Arc<Self>) {
        let (buffer, mut poll_time) = (&self.buffer, POLL_TIME_MAX);
        while !buffer.incoming_ended() && !buffer.has_failed() {
            buffer.wait_for_room().await;
            if buffer.is_finished() {
                return;
            }
            let start = Instant::now();
            let answer = timeout(poll_time + CALL_TIMEOUT, self.call(Segment::default(), poll_time)).await;
            if let Ok(Ok(answer)) = answer {
                self.receive(answer);
            } else if start.elapsed() > POLL_TIME_MIN {
                // Something on the path cuts silent requests sooner: shorter polls pass.
                poll_time = (start.elapsed() * 3 / 4).clamp(POLL_TIME_MIN, poll_time);
            } else {
                let answer = self.call_until_answered(Segment::default(), poll_time.min(POLL_TIME_MIN)).await;
                let Some(answer) = answer else { return };
                self.receive(answer);
            }
        }
    }

    fn receive(&self, answer: ExchangeResponse) {
        self.buffer.receive(&Segment { offset: answer.offset, data: answer.data, ends: answer.ends });
    }

    /// Repeats a call until it is answered. `None` if the tunnel has failed.
    async fn call_until_answered(&self, segment: Segment, poll_time: Duration) -> Option<ExchangeResponse> {
        let start = Instant::now();
        for delay in RETRY_BACKOFF.build() {
            let within = poll_time + CALL_TIMEOUT;
            let error = match timeout(within, self.call(segment.clone(), poll_time)).await {
                Ok(Ok(answer)) => return Some(answer),
                Ok(Err(error)) => error,
                Err(_) => timed_out(within),
            };
            if start.elapsed() >= UNANSWERED_TIMEOUT {
                let seconds = UNANSWERED_TIMEOUT.as_secs();
                self.buffer.fail(format!("no call was answered for {seconds} s: {error}"));
            }
            if self.buffer.has_failed() {
                break;
            }
            sleep(delay).await;
        }
        None
    }

    async fn call(&self, segment: Segment, poll_time: Duration) -> Result<ExchangeResponse, String> {
        let Segment { offset, data, ends } = segment;
        let request = ExchangeRequest {
            session: self.session.clone(),
            offset,
            data,
            ends,
            received: self.buffer.received(),
            wait_ms: poll_time.as_millis() as u32,
            ..ExchangeRequest::default()
        };
        let answer = self.calls.call(request).await?;
        if answer.unknown_session {
            let error = "the remote peer has closed the tunnel";
            self.buffer.fail(error.into());
            return Err(error.into());
        }
        self.buffer.acknowledge(answer.received);
        Ok(answer)
    }
}
