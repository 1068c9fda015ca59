//! Fuzz target for one end of a tunnel, whose calls may be lost, repeated, cut or forged.

use std::pin::Pin;
use std::task::{Context, Waker};

use prost::Message as _;
use sorcha_peer_core::event::TransportKind;
use sorcha_proto::v1::{ExchangeRequest, ExchangeResponse};
use tokio::io::{AsyncRead as _, AsyncWrite as _, ReadBuf};

use super::protocol::SEGMENT_BYTES_MAX;
use super::stream::{Segment, WINDOW_BYTES, tunnel_end};

/// Feeds the requests in `input`, each after its length (2 bytes, big-endian), into one tunnel. Checks that
/// no more bytes are read than were received, and that unread bytes stay within the window.
pub fn carried(input: &[u8]) {
    let (mut stream, buffer) = tunnel_end(TransportKind::Rest);
    let mut context = Context::from_waker(Waker::noop());
    assert!(Pin::new(&mut stream).poll_write(&mut context, b"data of this side").is_ready());
    let mut rest = input;
    let mut received = 0;
    let mut read = 0_u64;
    while let Some((length, after)) = rest.split_first_chunk::<2>() {
        let (call, after) = after.split_at(after.len().min(usize::from(u16::from_be_bytes(*length))));
        rest = after;
        // Only checks that decoding the same bytes as a response does not panic.
        let _answer = ExchangeResponse::decode(call);
        let Ok(request) = ExchangeRequest::decode(call) else { continue };
        let new = request.data.len() as u64;
        buffer.acknowledge(request.received);
        let now = buffer.receive(&Segment { offset: request.offset, data: request.data, ends: request.ends });
        assert!((received..=received + new).contains(&now), "{received} bytes were received, then {now}");
        received = now;
        let answer = buffer.segment(request.received, SEGMENT_BYTES_MAX);
        assert!(answer.data.len() <= SEGMENT_BYTES_MAX);
        let mut bytes = [0; 1024];
        let mut bytes = ReadBuf::new(&mut bytes);
        if Pin::new(&mut stream).poll_read(&mut context, &mut bytes).is_ready() {
            read += bytes.filled().len() as u64;
        }
        assert!(read <= received && received - read <= WINDOW_BYTES as u64);
    }
}
