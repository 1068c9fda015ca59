//! Fixtures shared by the unit tests of this crate.

use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::envelope::{Envelope, Header};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{PeerId, WallTime};

/// An envelope of this number with a body of this length; its header bytes are unique to the number.
pub(crate) fn envelope(number: u64, body_bytes: usize) -> Arc<Envelope> {
    let body = Body::new(Bytes::from(vec![number as u8; body_bytes]));
    let header = Header {
        network: "test".into(),
        origin: PeerId::of_uri("origin"),
        incarnation: 1,
        sequence: number,
        register: String::new(),
        private: None,
        register_sequence: 0,
        shared_key: None,
        headers: Headers::default(),
        published: WallTime::from_unix_ms(1_000_000 + number),
        body_bytes: body_bytes as u64,
        body_root: body.root(),
    };
    let signed = Bytes::from(format!("header {number} {body_bytes}"));
    Arc::new(Envelope::new(header, signed, Bytes::from_static(b"s"), Bytes::from_static(b"c")))
}
