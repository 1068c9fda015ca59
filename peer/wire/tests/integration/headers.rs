//! An application's headers within the signed header of a transaction.

use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::shared_key::SharedKey;
use sorcha_peer_core::types::bounds::{BODY_BYTES_MAX, NETWORK_BYTES_MAX, REGISTER_BYTES_MAX};
use sorcha_peer_core::types::{Hash, PeerId, WallTime};
use sorcha_peer_wire::{decode_header, encode_header};

/// The longest signed header that the released peers accept.
const RELEASED_HEADER_BYTES_MAX: usize = 2048;

fn largest_with(headers: Headers) -> Header {
    Header {
        network: "n".repeat(NETWORK_BYTES_MAX),
        origin: PeerId::from_bytes([1; 32]),
        incarnation: u64::MAX,
        sequence: u64::MAX,
        register: "r".repeat(REGISTER_BYTES_MAX),
        private: Some(RegisterId([2; 16])),
        register_sequence: u64::MAX,
        published: WallTime::from_unix_ms(u64::MAX),
        body_bytes: BODY_BYTES_MAX,
        body_root: Hash::from_bytes([3; 32]),
        shared_key: Some(SharedKey {
            hash: [4; 16],
            peers: "p".repeat(SharedKey::PEERS_BYTES_MAX).into(),
            submitted: None,
        }),
        headers,
    }
}

#[test]
fn the_largest_header_is_within_the_limit_of_released_peers() {
    let mut header = largest_with(Headers::new([("a", "x".repeat(Headers::BYTES_MAX - 3))]).expect("fits"));
    header.shared_key.as_mut().expect("a key").submitted = Some(WallTime::from_unix_ms(250_000_000_000_000));
    let signed = encode_header(&header);
    assert!(signed.len() <= RELEASED_HEADER_BYTES_MAX, "{}", signed.len());
    assert_eq!(decode_header(signed), Ok(header));
}

#[test]
fn headers_only_append_one_field() {
    let without = encode_header(&largest_with(Headers::default()));
    let with = encode_header(&largest_with(Headers::new([("b", "2"), ("A", "1")]).expect("valid")));
    assert_eq!(with, [&without[..], &b"\x72\x08a:1\nb:2\n"[..]].concat());
}

#[test]
fn malformed_headers_that_a_released_peer_relays_count_as_none() {
    let header = largest_with(Headers::default());
    // A line without a colon, invalid UTF-8, and a number instead of bytes.
    let fields: [&[u8]; 3] = [b"\x72\x02a\n", b"\x72\x04a:\xff\n", b"\x70\x01"];
    for field in fields {
        let signed = [&encode_header(&header)[..], field].concat();
        assert_eq!(decode_header(signed.into()).as_ref(), Ok(&header));
    }
}

#[test]
fn a_malformed_time_of_submission_that_a_released_peer_relays_counts_as_none() {
    let header = largest_with(Headers::default());
    // Too early, too late, and bytes instead of a number.
    let fields: [&[u8]; 3] = [b"\x78\x01", b"\x78\xff\xff\xff\xff\xff\xff\xff\x7f", b"\x7a\x01a"];
    for field in fields {
        let signed = [&encode_header(&header)[..], field].concat();
        assert_eq!(decode_header(signed.into()).as_ref(), Ok(&header));
    }
}
