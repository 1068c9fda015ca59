//! One end of a tunnel: a byte stream whose segments travel in calls that may be lost, repeated or cut.
//!
//! The bytes of both directions are numbered. Written bytes are kept until the other end acknowledges them,
//! so a segment can be sent any number of times and is received once.
//!
//! An end has two handles: TLS reads and writes the `TunnelStream` like a socket, and the code that makes or
//! answers the calls moves segments through the `SegmentBuffer`. Relayed connections use the same types.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use parking_lot::Mutex;
use sorcha_peer_core::event::TransportKind;
use sorcha_peer_core::types::Address;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::protocol::SEGMENT_BYTES_MAX;

/// Most bytes of one direction that may be unacknowledged or unread, until the window is widened. For relayed
/// connections it is part of the protocol (link.proto).
pub(crate) const WINDOW_BYTES: usize = 256 * 1024;

/// Smaller writes do not end a segment. Guess: the headers of their call would take a notable share.
const BOUNDARY_BYTES_MIN: usize = 512;

/// Consecutive bytes of one direction.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Segment {
    /// Number of the first byte.
    pub(crate) offset: u64,
    pub(crate) data: Bytes,
    /// The direction ends after these bytes.
    pub(crate) ends: bool,
}

impl Segment {
    /// Number of the byte after the last.
    pub(super) fn end(&self) -> u64 {
        self.offset.saturating_add(self.data.len() as u64)
    }
}

/// The side of a tunnel's end that exchanges segments with the other end.
#[derive(Debug, Clone)]
pub(crate) struct SegmentBuffer(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    /// Rises whenever there may be a segment to exchange.
    changes: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct State {
    /// Written and not acknowledged; its first byte has the number `acknowledged`.
    outgoing: BytesMut,
    acknowledged: u64,
    outgoing_ended: bool,
    outgoing_window: usize,
    /// The number of the byte after each larger write in `outgoing`.
    boundaries: VecDeque<u64>,
    /// Received and not read; the byte after it has the number `received`.
    incoming: BytesMut,
    received: u64,
    incoming_ended: bool,
    incoming_window: usize,
    /// The [`TunnelStream`] is dropped.
    is_closed: bool,
    error: Option<String>,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl State {
    fn bytes_read(&self) -> u64 {
        self.received - self.incoming.len() as u64
    }

    fn error(&self) -> Option<io::Error> {
        Some(io::Error::new(io::ErrorKind::ConnectionReset, self.error.clone()?))
    }
}

/// The side of a tunnel's end that is read and written like a socket.
#[derive(Debug)]
pub(crate) struct TunnelStream {
    buffer: SegmentBuffer,
    transport: TransportKind,
    /// Of a relayed connection: names the relay.
    via: Option<Address>,
}

/// A new end. `transport` is how its segments travel.
pub(super) fn tunnel_end(transport: TransportKind) -> (TunnelStream, SegmentBuffer) {
    let state = State { outgoing_window: WINDOW_BYTES, incoming_window: WINDOW_BYTES, ..State::default() };
    let buffer = SegmentBuffer(Arc::new(Shared { state: Mutex::new(state), changes: watch::Sender::new(0) }));
    (TunnelStream { buffer: buffer.clone(), transport, via: None }, buffer)
}

/// A new end of a relayed connection. `via` names the relay.
pub(crate) fn relayed_end(via: Address) -> (TunnelStream, SegmentBuffer) {
    let (mut stream, buffer) = tunnel_end(TransportKind::Relayed);
    stream.via = Some(via);
    (stream, buffer)
}

impl SegmentBuffer {
    /// Up to `max` of the bytes from number `from` on that are written and not acknowledged.
    pub(crate) fn segment(&self, from: u64, max: usize) -> Segment {
        let state = self.0.state.lock();
        let skipped = from.saturating_sub(state.acknowledged).min(state.outgoing.len() as u64) as usize;
        let rest = &state.outgoing[skipped..];
        let data = Bytes::copy_from_slice(&rest[..rest.len().min(max)]);
        let ends = state.outgoing_ended && data.len() == rest.len();
        Segment { offset: state.acknowledged + skipped as u64, data, ends }
    }

    /// The other end has received all bytes below this number.
    pub(crate) fn acknowledge(&self, received: u64) {
        let mut state = self.0.state.lock();
        let new = received.saturating_sub(state.acknowledged).min(state.outgoing.len() as u64);
        if new > 0 {
            discard(&mut state.outgoing, new as usize);
            state.acknowledged += new;
            let passed = state.boundaries.partition_point(|end| *end <= state.acknowledged);
            state.boundaries.drain(..passed);
            let writer = state.writer.take();
            drop(state);
            writer.into_iter().for_each(Waker::wake);
            self.notify();
        }
    }

    /// Takes the new bytes of a segment as far as they fit; nothing after a gap. Returns how many bytes were
    /// received in all.
    pub(crate) fn receive(&self, segment: &Segment) -> u64 {
        let mut state = self.0.state.lock();
        let known = state.received.saturating_sub(segment.offset);
        if segment.offset <= state.received && known <= segment.data.len() as u64 {
            let new = &segment.data[known as usize..];
            let taken = if state.is_closed {
                new.len()
            } else {
                let taken = new.len().min(state.incoming_window.saturating_sub(state.incoming.len()));
                state.incoming.extend_from_slice(&new[..taken]);
                taken
            };
            state.received += taken as u64;
            state.incoming_ended |= segment.ends && taken == new.len();
        }
        let received = state.received;
        let reader = state.reader.take();
        drop(state);
        reader.into_iter().for_each(Waker::wake);
        self.notify();
        received
    }

    /// Takes a whole segment, as soon as the bytes before it have arrived and there is room. Returns early if
    /// the tunnel fails.
    pub(super) async fn receive_in_order(&self, segment: &Segment) {
        while self.receive(segment) < segment.end() && !self.has_failed() {
            self.wait_until(|state| state.received >= segment.offset || state.error.is_some()).await;
            self.wait_for_room().await;
        }
    }

    /// A segment of about `wanted` bytes that ends with a write. Each write is a TLS record, and the receiver
    /// cannot use half a record.
    pub(super) fn aligned_segment(&self, from: u64, wanted: usize) -> Segment {
        let state = self.0.state.lock();
        let first = state.boundaries.partition_point(|end| *end <= from);
        let beyond = state.boundaries.partition_point(|end| *end <= from + wanted as u64);
        let bytes = if beyond == state.boundaries.len() {
            wanted
        } else {
            (state.boundaries[beyond.saturating_sub(1).max(first)] - from) as usize
        };
        drop(state);
        self.segment(from, bytes.min(SEGMENT_BYTES_MAX))
    }

    /// Waits for the aligned segment from `from` on. `size` gives its wanted size from the count of
    /// unacknowledged bytes. A smaller one collects more bytes until `spacing` has passed since the
    /// `previous` one.
    pub(super) async fn next_segment(
        &self,
        from: u64,
        size: impl Fn(usize) -> usize,
        previous: Instant,
        spacing: Duration,
    ) -> Segment {
        self.wait_for_data(from).await;
        let unacknowledged = self.0.state.lock().outgoing.len();
        let wanted = size(unacknowledged);
        let not_before = previous + spacing;
        if Instant::now() < not_before {
            // Even a full one waits a little: HTTP/2 interleaves calls that start together, so that they also
            // end together.
            sleep_until(previous + spacing / 4).await;
            let _not_full = timeout_at(not_before, self.wait_for_data(from + wanted as u64 - 1)).await;
        }
        self.aligned_segment(from, wanted)
    }

    /// Allows this many written bytes to be unacknowledged.
    pub(crate) fn widen_outgoing(&self, bytes: usize) {
        let mut state = self.0.state.lock();
        if bytes > state.outgoing_window {
            state.outgoing_window = bytes;
            let writer = state.writer.take();
            drop(state);
            writer.into_iter().for_each(Waker::wake);
        }
    }

    /// Allows this many received bytes to be unread.
    pub(crate) fn widen_incoming(&self, bytes: usize) {
        self.0.state.lock().incoming_window = bytes;
    }

    pub(super) fn acknowledged(&self) -> u64 {
        self.0.state.lock().acknowledged
    }

    /// Waits until the other end has received all bytes below this number, or the tunnel has failed.
    pub(super) async fn wait_for_acknowledgement(&self, count: u64) {
        self.wait_until(|state| state.acknowledged >= count || state.error.is_some()).await;
    }

    pub(crate) fn received(&self) -> u64 {
        self.0.state.lock().received
    }

    /// The other end has sent everything, and all of it is received.
    pub(super) fn incoming_ended(&self) -> bool {
        self.0.state.lock().incoming_ended
    }

    /// This end is closed, and the other end has received everything.
    pub(super) fn is_finished(&self) -> bool {
        let state = self.0.state.lock();
        state.is_closed && state.outgoing.is_empty()
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.0.state.lock().error.is_some()
    }

    /// Ends both directions. The first error counts.
    pub(crate) fn fail(&self, error: String) {
        let mut state = self.0.state.lock();
        state.error.get_or_insert(error);
        state.outgoing.clear();
        let wakers = [state.reader.take(), state.writer.take()];
        drop(state);
        wakers.into_iter().flatten().for_each(Waker::wake);
        self.notify();
    }

    /// Waits until a byte of this number or a higher one is written, or the direction has ended.
    pub(crate) async fn wait_for_data(&self, from: u64) {
        self.wait_until(|state| {
            let written = state.acknowledged + state.outgoing.len() as u64;
            written > from || state.outgoing_ended || state.error.is_some()
        })
        .await;
    }

    /// Waits until there is room for incoming bytes.
    pub(super) async fn wait_for_room(&self) {
        self.wait_until(|state| {
            state.incoming.len() < state.incoming_window || state.is_closed || state.error.is_some()
        })
        .await;
    }

    /// Waits until at least `count` bytes of a relayed connection were read in all, and returns how many.
    pub(crate) async fn wait_for_read(&self, count: u64) -> u64 {
        self.wait_until(|state| state.bytes_read() >= count).await;
        self.0.state.lock().bytes_read()
    }

    async fn wait_until(&self, condition: impl Fn(&State) -> bool) {
        let mut changes = self.0.changes.subscribe();
        while !condition(&self.0.state.lock()) {
            // `self` holds the sender, so this cannot fail.
            let _ = changes.changed().await;
        }
    }

    fn notify(&self) {
        self.0.changes.send_modify(|count| *count += 1);
    }
}

/// Removes the first bytes. An empty buffer is freed, so that an idle tunnel does not keep the memory of a
/// backlog.
fn discard(buffer: &mut BytesMut, bytes: usize) {
    buffer.advance(bytes);
    if buffer.is_empty() {
        *buffer = BytesMut::new();
    }
}

impl TunnelStream {
    pub(crate) fn transport(&self) -> TransportKind {
        self.transport
    }

    pub(crate) fn via(&self) -> Option<&Address> {
        self.via.as_ref()
    }
}

impl AsyncRead for TunnelStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.buffer.0.state.lock();
        if state.incoming.is_empty() {
            if state.incoming_ended {
                return Poll::Ready(Ok(()));
            }
            if let Some(error) = state.error() {
                return Poll::Ready(Err(error));
            }
            state.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        let was_full = state.incoming.len() >= state.incoming_window;
        let read = buffer.remaining().min(state.incoming.len());
        buffer.put_slice(&state.incoming[..read]);
        discard(&mut state.incoming, read);
        drop(state);
        if was_full || self.transport == TransportKind::Relayed {
            self.buffer.notify();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TunnelStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        let mut state = self.buffer.0.state.lock();
        if let Some(error) = state.error() {
            return Poll::Ready(Err(error));
        }
        if state.outgoing_ended {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let written = data.len().min(state.outgoing_window.saturating_sub(state.outgoing.len()));
        if written == 0 && !data.is_empty() {
            state.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        state.outgoing.extend_from_slice(&data[..written]);
        if written >= BOUNDARY_BYTES_MIN {
            let end = state.acknowledged + state.outgoing.len() as u64;
            state.boundaries.push_back(end);
        }
        drop(state);
        self.buffer.notify();
        Poll::Ready(Ok(written))
    }

    /// Segments are sent as soon as possible, so there is nothing to wait for.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.buffer.0.state.lock().outgoing_ended = true;
        self.buffer.notify();
        Poll::Ready(Ok(()))
    }
}

impl Drop for TunnelStream {
    fn drop(&mut self) {
        let mut state = self.buffer.0.state.lock();
        state.outgoing_ended = true;
        state.is_closed = true;
        state.incoming = BytesMut::new();
        drop(state);
        self.buffer.notify();
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    fn end() -> (TunnelStream, SegmentBuffer) {
        tunnel_end(TransportKind::Exchange)
    }

    fn segment(offset: u64, data: &'static [u8], ends: bool) -> Segment {
        Segment { offset, data: Bytes::from_static(data), ends }
    }

    #[tokio::test]
    async fn written_bytes_are_kept_until_acknowledged_and_received_once() {
        let (mut near, near_buffer) = end();
        let (mut far, far_buffer) = end();
        near.write_all(b"hello, world").await.unwrap();
        near.shutdown().await.unwrap();
        for (from, max) in [(0, 5), (0, 5), (3, 4), (9, 2), (5, 100), (0, 100)] {
            far_buffer.receive(&near_buffer.segment(from, max));
        }
        near_buffer.acknowledge(far_buffer.received());
        assert!(near_buffer.0.state.lock().outgoing.is_empty() && far_buffer.incoming_ended());
        let mut text = String::new();
        far.read_to_string(&mut text).await.unwrap();
        assert_eq!(text, "hello, world");
    }

    #[tokio::test]
    async fn bytes_after_a_gap_are_ignored_and_so_is_an_end() {
        let (mut stream, buffer) = end();
        assert_eq!(buffer.receive(&segment(3, b"def", true)), 0);
        assert!(!buffer.incoming_ended());
        assert_eq!(buffer.receive(&segment(0, b"abc", false)), 3);
        assert_eq!(buffer.receive(&segment(3, b"def", true)), 6);
        let mut read = Vec::new();
        stream.read_to_end(&mut read).await.unwrap();
        assert_eq!(read, b"abcdef");
    }

    #[tokio::test]
    async fn a_slow_reader_has_bounded_memory() {
        let (mut stream, buffer) = end();
        let much = Segment { offset: 0, data: vec![7; WINDOW_BYTES + 5].into(), ends: true };
        assert_eq!(buffer.receive(&much), WINDOW_BYTES as u64);
        assert!(!buffer.incoming_ended());
        let mut some = [0; 10];
        stream.read_exact(&mut some).await.unwrap();
        buffer.wait_for_room().await;
        assert_eq!(buffer.receive(&much), WINDOW_BYTES as u64 + 5);
        assert!(buffer.incoming_ended());
    }

    #[tokio::test]
    async fn a_full_writer_waits_and_a_failed_tunnel_returns_its_first_error() {
        let (mut stream, buffer) = end();
        stream.write_all(&vec![1; WINDOW_BYTES]).await.unwrap();
        let writing = tokio::spawn(async move {
            stream.write_all(b"more").await.unwrap();
            stream.write_all(&vec![1; WINDOW_BYTES]).await.unwrap_err().to_string()
        });
        buffer.acknowledge(4);
        buffer.wait_for_data(WINDOW_BYTES as u64).await;
        buffer.fail("the proxy is gone".into());
        buffer.fail("another reason".into());
        assert_eq!(writing.await.unwrap(), "the proxy is gone");
    }

    #[tokio::test]
    async fn an_aligned_segment_ends_with_a_write() {
        let (mut stream, buffer) = end();
        for bytes in [3_000, 40, 3_000, 3_000, 40] {
            stream.write_all(&vec![1; bytes]).await.unwrap();
        }
        let ends = [(0, 2_000), (0, 7_000), (0, 10_000), (3_000, 2_000), (9_040, 2_000)]
            .map(|(from, wanted)| buffer.aligned_segment(from, wanted).end());
        assert_eq!(ends, [3_000, 6_040, 9_080, 6_040, 9_080]);
    }

    proptest! {
        #[test]
        fn segments_in_any_order_and_number_give_the_bytes_once(
            data in prop::collection::vec(any::<u8>(), 1..600),
            cuts in prop::collection::vec((0u64..600, 1usize..200), 0..60),
        ) {
            let (mut near, near_buffer) = end();
            let (_far, far_buffer) = end();
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            runtime.block_on(near.write_all(&data)).unwrap();
            for (from, max) in cuts {
                far_buffer.receive(&near_buffer.segment(from, max));
                near_buffer.acknowledge(far_buffer.received().saturating_sub(3));
            }
            far_buffer.receive(&near_buffer.segment(far_buffer.received(), 600));
            let state = far_buffer.0.state.lock();
            prop_assert_eq!(&state.incoming[..], &data[..]);
        }
    }
}
