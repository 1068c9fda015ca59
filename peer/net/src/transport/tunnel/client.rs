//! The dialling side of a tunnel. One task sends the written bytes; a second task long-polls for the bytes of
//! the other side.
//!
//! While much data moves, each task has several calls in progress (pipelining), so that the line is not idle
//! for a round trip after each. If one of them fails, the task returns to single calls from the first missing
//! byte, and repeats each with backoff until it is answered.

use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use sorcha_peer_system::random;
use sorcha_proto::v1::{ExchangeRequest, ExchangeResponse};
use tokio::time::{Instant, sleep};

use super::calls::Calls;
use super::pacing::CallPacing;
use super::protocol::{PIPELINE_BYTES_MAX, POLL_TIME_MAX, SEGMENT_BYTES_MAX, SESSION_ID_BYTES};
use super::stream::{Segment, SegmentBuffer, TunnelStream, tunnel_end};
use super::throughput::WINDOW_BYTES_MIN;

/// Silence after which a call fails, in addition to the time for which the server may hold it back.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The client cannot see how far an upload has come, so a call also gets the time that its bytes take at this
/// rate: 24 kbit/s.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 3_000;
/// While a long answer arrives, an empty call after this time keeps the session open. The server closes it
/// after 30 s without a call.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(24);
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
    if calls.call(request, CALL_TIMEOUT).await?.unknown_session {
        return Err("the remote peer does not open tunnels".into());
    }
    let (stream, buffer) = tunnel_end(C::TRANSPORT);
    let client = Arc::new(TunnelClient { calls, session, buffer, pacing: Mutex::default() });
    tokio::spawn(Arc::clone(&client).send());
    tokio::spawn(client.poll());
    Ok(stream)
}

struct TunnelClient<C> {
    calls: C,
    session: Bytes,
    buffer: SegmentBuffer,
    pacing: Mutex<CallPacing>,
}

impl<C: Calls> TunnelClient<C> {
    async fn send(self: Arc<Self>) {
        let mut backoff = STALL_BACKOFF.build();
        loop {
            let acknowledged = self.buffer.acknowledged();
            self.buffer.wait_for_data(acknowledged).await;
            if self.buffer.has_failed() {
                return;
            }
            let wanted = self.pacing.lock().upload.single_segment_bytes();
            let segment = self.buffer.aligned_segment(acknowledged, wanted);
            let Some(answer) = self.call_until_answered(&segment, Duration::ZERO).await else { return };
            if segment.ends && answer.received >= segment.end() {
                return;
            }
            if answer.received > acknowledged {
                backoff = STALL_BACKOFF.build();
                self.send_pipelined().await;
            } else if let Some(delay) = backoff.next() {
                // The reader at the other end is slower than the writer here.
                sleep(delay).await;
            }
        }
    }

    /// Sends with several calls at a time. Returns when one call is enough again, when a call fails, or
    /// before the last segment.
    async fn send_pipelined(&self) {
        let mut calls = FuturesUnordered::new();
        let mut sent = self.buffer.acknowledged();
        let mut previous = Instant::now();
        let mut is_ending = false;
        while !calls.is_empty() || (!is_ending && self.pacing.lock().calls() > 1) {
            self.buffer.widen_outgoing(PIPELINE_BYTES_MAX);
            let in_flight = sent.saturating_sub(self.buffer.acknowledged());
            let has_room = {
                let pacing = self.pacing.lock();
                calls.len() < pacing.calls() && in_flight < pacing.upload.window_bytes()
            };
            let spacing = self.pacing.lock().spacing();
            let segment_bytes = |unacknowledged| {
                let pacing = self.pacing.lock();
                pacing.upload.pipelined_segment_bytes(unacknowledged, pacing.calls_max())
            };
            tokio::select! {
                biased;
                Some(is_delivered) = calls.next() => {
                    let is_delivered: bool = is_delivered;
                    if !is_delivered {
                        return self.pacing.lock().record_failure();
                    }
                }
                segment = self.buffer.next_segment(sent, segment_bytes, previous, spacing), if has_room && !is_ending => {
                    is_ending = segment.ends || self.buffer.has_failed();
                    if !is_ending {
                        sent = segment.end();
                        previous = Instant::now();
                        calls.push(self.deliver_pipelined(segment));
                    }
                }
                else => return,
            }
        }
    }

    /// Returns whether the server has taken the whole segment.
    async fn deliver_pipelined(&self, segment: Segment) -> bool {
        let request = ExchangeRequest { is_pipelined: true, ..self.request(&segment, Duration::ZERO) };
        self.call(request).await.is_ok_and(|answer| answer.received >= segment.end())
    }

    async fn poll(self: Arc<Self>) {
        let mut poll_time = POLL_TIME_MAX;
        while self.is_receiving() {
            self.buffer.wait_for_room().await;
            if self.buffer.is_finished() {
                return;
            }
            let start = Instant::now();
            let answer = tokio::select! {
                answer = self.call(self.request(&Segment::default(), poll_time)) => answer,
                () = self.keep_session_open() => return,
            };
            if let Ok(answer) = answer {
                let segment = segment_of(answer);
                // Pipelined polls continue after this answer, so all of it must have fitted.
                if self.buffer.receive(&segment) == segment.end() {
                    self.poll_pipelined(poll_time).await;
                }
            } else if start.elapsed() > POLL_TIME_MIN {
                // Something on the path cuts silent requests sooner: shorter polls pass.
                poll_time = (start.elapsed() * 3 / 4).clamp(POLL_TIME_MIN, poll_time);
            } else {
                let answer =
                    self.call_until_answered(&Segment::default(), poll_time.min(POLL_TIME_MIN)).await;
                let Some(answer) = answer else { return };
                self.buffer.receive(&segment_of(answer));
            }
        }
    }

    fn is_receiving(&self) -> bool {
        !self.buffer.incoming_ended() && !self.buffer.has_failed()
    }

    /// Makes empty calls until the tunnel fails.
    async fn keep_session_open(&self) {
        while !self.buffer.has_failed() {
            sleep(KEEPALIVE_INTERVAL).await;
            let _any = self.call(self.request(&Segment::default(), Duration::ZERO)).await;
        }
    }

    /// Polls with several calls at a time. Returns when one call is enough again, when a call fails, or when
    /// nothing more can arrive.
    async fn poll_pipelined(&self, poll_time: Duration) {
        let mut polls = FuturesUnordered::new();
        // Answers that have overtaken earlier ones, or for which the reader has no room yet.
        let mut answers = FuturesUnordered::new();
        let mut reported = self.buffer.received();
        while self.is_receiving() && !self.buffer.is_finished() {
            let wanted = self.pacing.lock().calls();
            let in_progress = polls.len() + answers.len();
            if in_progress == 0 && wanted == 1 {
                return;
            }
            // The server's window opens only when a call reports what has arrived.
            let owes_report = self.buffer.received() - reported >= WINDOW_BYTES_MIN as u64 / 2;
            if in_progress < wanted || owes_report {
                let spacing_ms = self.pacing.lock().spacing().as_millis() as u32;
                let request = self.request(&Segment::default(), poll_time);
                reported = request.received;
                polls.push(self.call(ExchangeRequest { is_pipelined: true, spacing_ms, ..request }));
                continue;
            }
            // Without polls in progress, nothing can fill a gap before the answers.
            let gap_timeout = sleep(CALL_TIMEOUT);
            tokio::select! {
                biased;
                Some(()) = answers.next() => {}
                Some(answer) = polls.next() => {
                    let Ok(answer) = answer else { return self.pacing.lock().record_failure() };
                    answers.push(async move { self.buffer.receive_in_order(&segment_of(answer)).await });
                }
                () = gap_timeout, if polls.is_empty() => return,
            }
        }
    }

    /// Repeats a call until it is answered. `None` if the tunnel has failed.
    async fn call_until_answered(&self, segment: &Segment, poll_time: Duration) -> Option<ExchangeResponse> {
        let start = Instant::now();
        for delay in RETRY_BACKOFF.build() {
            let error = match self.call(self.request(segment, poll_time)).await {
                Ok(answer) => return Some(answer),
                Err(error) => error,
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

    fn request(&self, segment: &Segment, poll_time: Duration) -> ExchangeRequest {
        ExchangeRequest {
            session: self.session.clone(),
            offset: segment.offset,
            data: segment.data.clone(),
            ends: segment.ends,
            received: self.buffer.received(),
            wait_ms: poll_time.as_millis() as u32,
            ..ExchangeRequest::default()
        }
    }

    async fn call(&self, request: ExchangeRequest) -> Result<ExchangeResponse, String> {
        let in_flight =
            (request.offset + request.data.len() as u64).saturating_sub(self.buffer.acknowledged());
        let upload_time =
            Duration::from_secs(in_flight.min(SEGMENT_BYTES_MAX as u64) / UPLOAD_BYTES_PER_SECOND_MIN);
        let silence_max = CALL_TIMEOUT + upload_time + Duration::from_millis(request.wait_ms.into());
        let start = Instant::now();
        let answer = self.calls.call(request, silence_max).await?;
        if answer.unknown_session {
            let error = "the remote peer has closed the tunnel";
            self.buffer.fail(error.into());
            return Err(error.into());
        }
        self.buffer.acknowledge(answer.received);
        let mut pacing = self.pacing.lock();
        pacing.granted_calls = answer.calls_max as usize;
        pacing.record_call_time(start.elapsed());
        pacing.upload.record(self.buffer.acknowledged());
        pacing.download.record(self.buffer.received() + answer.data.len() as u64);
        Ok(answer)
    }
}

fn segment_of(answer: ExchangeResponse) -> Segment {
    Segment { offset: answer.offset, data: answer.data, ends: answer.ends }
}
