//! Tests packed pushes and deflated chunks: round trips, which pushes share a frame, and invalid input.

use std::sync::Arc;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use prost::Message as _;
use sorcha_peer_core::envelope::{Carried, Envelope, Header, certificate_digest};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::message::{Frame, Message, Push};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::shared_key::SharedKey;
use sorcha_peer_core::site::SiteId;
use sorcha_peer_core::tree;
use sorcha_peer_core::types::bounds::{CHUNK_BYTES, FRAME_BYTES_MAX};
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_wire::{
    PACKED_BYTES_MAX, PackingBase, PushPacker, deflate_chunk, encode_header, frame_from_proto, unpack_pushes,
};
use sorcha_proto::v1;
use sorcha_proto::v1::frame::Body;

/// The ways in which a push differs from the usual one.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Quirk {
    OtherOrigin,
    OtherRegister,
    Private,
    Keyed,
    UnknownField,
    WrongRoot,
    NoBody,
    Referring,
    Again,
    Onward,
}

const QUIRKS: &[Quirk] = &[
    Quirk::OtherOrigin,
    Quirk::OtherRegister,
    Quirk::Private,
    Quirk::Keyed,
    Quirk::UnknownField,
    Quirk::WrongRoot,
    Quirk::NoBody,
    Quirk::Referring,
    Quirk::Again,
    Quirk::Onward,
];

fn push(number: u64, body: &[u8], signature: &[u8], quirks: &[Quirk]) -> Frame {
    let has = |quirk| quirks.contains(&quirk);
    let submitted = Some(WallTime::from_unix_ms(1_790_000_000_000));
    let header = Header {
        network: "shops".into(),
        origin: PeerId::from_bytes([has(Quirk::OtherOrigin).into(); 32]),
        incarnation: number / 100,
        sequence: number.max(1),
        register: if has(Quirk::OtherRegister) { "stock" } else { "orders" }.into(),
        private: has(Quirk::Private).then_some(RegisterId([3; 16])),
        register_sequence: number,
        published: WallTime::from_unix_ms(number / 2),
        body_bytes: body.len() as u64,
        body_root: tree::leaf(if has(Quirk::WrongRoot) { b"other" } else { body }),
        shared_key: has(Quirk::Keyed).then(|| SharedKey {
            hash: [number as u8; 16],
            peers: "a,b".into(),
            submitted,
        }),
        headers: Headers::decode(b"type:json\n").filter(|_| has(Quirk::Keyed)).unwrap_or_default(),
    };
    let mut signed = encode_header(&header).to_vec();
    if has(Quirk::UnknownField) {
        signed.extend([0xf8, 0x03, 7]);
    }
    let again = has(Quirk::Again).then(|| WallTime::from_unix_ms(number.max(1)));
    let certificate = Bytes::from(vec![has(Quirk::Again).into(); 60]);
    let digest = certificate_digest(&certificate);
    let envelope =
        Envelope::published_again(header, signed.into(), again, signature.to_vec().into(), certificate);
    let envelope = if has(Quirk::Referring) {
        Carried::Referring(envelope.referring(digest))
    } else {
        Carried::Whole(Arc::new(envelope))
    };
    let body = (!has(Quirk::NoBody)).then(|| Bytes::copy_from_slice(body).into());
    let push = Push {
        head: has(Quirk::Onward),
        chunks_follow: has(Quirk::NoBody),
        onward: has(Quirk::Onward).then_some(SiteId(number as u32)).into_iter().collect(),
        ..Push::plain(envelope, body, 1 << (number % 3), number as u32)
    };
    Frame { sequence: number, ack: number / 3, ack_bits: !number, message: Message::Push(push) }
}

fn pack(frames: &[Frame], may_deflate: bool) -> Vec<Bytes> {
    let mut rest = frames.iter().peekable();
    let mut packed = Vec::new();
    while rest.peek().is_some() {
        let mut packer = PushPacker::new(&PackingBase::default(), PACKED_BYTES_MAX);
        while rest.next_if(|frame| packer.add(frame)).is_some() {}
        let (frame, _) = packer.finish(may_deflate);
        assert!(frame.encoded_len() <= FRAME_BYTES_MAX);
        let Some(Body::PackedPushes(bytes)) = frame.body else { panic!("not packed") };
        packed.push(bytes);
    }
    packed
}

fn unpack(packed: &[u8]) -> Result<Vec<Frame>, String> {
    let unpacked = unpack_pushes(&Bytes::copy_from_slice(packed), &PackingBase::default());
    unpacked.map(|(frames, _)| frames).map_err(|error| error.to_string())
}

/// Noise, DER with integers of any length, and batch signatures whose proofs contradict each other.
fn signatures() -> impl Strategy<Value = Vec<u8>> {
    let integer = || {
        let digits = vec(prop_oneof![Just(0), any::<u8>()], 30..=33);
        digits.prop_map(|digits| [vec![2, digits.len() as u8], digits].concat())
    };
    let der =
        (integer(), integer()).prop_map(|(r, s)| [vec![0x30, (r.len() + s.len()) as u8], r, s].concat());
    let batch = (5..7_u8, 0..7_u8, 0..2_u8).prop_map(|(count, index, node)| {
        let nodes = tree::proof_nodes(index.into(), count.into()).len();
        [vec![1, 0, count, 0, index], vec![node; 32 * nodes], vec![0x30, 6, 2, 1, 0, 2, 1, 9]].concat()
    });
    prop_oneof![vec(any::<u8>(), 0..90), der, batch]
}

fn pushes() -> impl Strategy<Value = Vec<Frame>> {
    let numbers = prop_oneof![0..4_u64, any::<u64>(), Just(u64::MAX)];
    let one = (numbers, vec(0..4_u8, 0..80), signatures(), vec(prop::sample::select(QUIRKS), 0..3));
    vec(one.prop_map(|(number, body, signature, quirks)| push(number, &body, &signature, &quirks)), 1..24)
}

proptest! {
    #[test]
    fn any_pushes_are_restored_exactly(frames in pushes(), may_deflate: bool) {
        let packed = pack(&frames, may_deflate);
        let restored: Vec<Frame> = packed.iter().flat_map(|packed| unpack(packed).unwrap()).collect();
        prop_assert_eq!(restored, frames);
    }

    #[test]
    fn a_cut_frame_is_refused_and_a_changed_one_does_not_panic(
        frames in pushes(), may_deflate: bool, at: prop::sample::Index, byte: u8,
    ) {
        let mut packed = pack(&frames, may_deflate)[0].to_vec();
        let at = at.index(packed.len());
        prop_assert!(unpack(&packed[..at]).is_err());
        packed[at] = byte;
        let _any = unpack(&packed);
    }
}

#[test]
fn only_pushes_of_one_origin_and_register_share_a_frame() {
    for quirk in QUIRKS {
        let is_apart = matches!(quirk, Quirk::OtherOrigin | Quirk::OtherRegister | Quirk::Private);
        let frames = [push(1, b"a", b"s", &[]), push(2, b"b", b"s", &[*quirk])];
        assert_eq!(pack(&frames, true).len(), 1 + usize::from(is_apart), "{quirk:?}");
    }
}

#[test]
fn a_frame_is_bounded_in_pushes_and_in_plain_bytes() {
    let counts = |pushes, body: &[u8]| -> Vec<usize> {
        let frames: Vec<Frame> = (1..=pushes).map(|number| push(number, body, b"s", &[])).collect();
        pack(&frames, true).iter().map(|packed| unpack(packed).unwrap().len()).collect()
    };
    assert_eq!(counts(300, b""), [256, 44]);
    assert_eq!(counts(20, &[0; 4096]), [15, 5]);
}

#[test]
fn no_state_passes_between_frames() {
    let frames = [push(1, &b"one secret, another secret".repeat(9), b"s", &[])];
    assert_eq!(pack(&frames, true), pack(&frames, true));
}

/// Written from the protocol reference, so that the format cannot change unnoticed.
#[test]
fn the_format_is_the_documented_one() {
    // Body length 2, frame 1, sequence 1, flags 24, register sequence 1, one bit less in `ack_bits`, 2 rows.
    let numbers = [0xd6, 0x61, 4, 2, 2, 48, 2, 1, 2];
    // Signature, register, network, origin, certificate.
    let strings = [&[0x89, 0x07, 1, b's', 6, 5, 32][..], &[0; 32], &[60], &[0; 60]].concat();
    let packed = [&[1, 109, 0][..], &numbers, &strings, b"ordersshops{}"].concat();
    assert_eq!(pack(&[push(1, b"{}", b"s", &[])], false), std::slice::from_ref(&packed));
    assert_eq!(
        unpack(&[&packed[..], b"!"].concat()).unwrap_err(),
        "packed_pushes.unused_bytes is 1, more than 0"
    );
    let two_registers = [&[2, 112, 0][..], &numbers, &strings, &[0, 8, 5], b"ordersshops{}stock{}"].concat();
    assert_eq!(unpack(&two_registers).unwrap_err(), "packed_pushes has more than one origin or register");
}

#[test]
fn an_invalid_frame_is_refused_with_the_field_at_fault() {
    for (packed, wanted) in [
        (&[][..], "ends in the middle"),
        (&[0, 0, 0], "entries is missing"),
        (&[0x81, 2, 0, 0], "count is 257"),
        (&[1, 9, 0], "ends in the middle"),
        (&[1, 0, 0x81, 0x80, 4], "inflated_bytes is 65537"),
        (&[1, 0, 5, 3, 0], "do not make the 5"),
        (&[1, 3, 0, 0x80, 0x80, 2], "mask is 32768"),
        (&[1, 4, 0, 2, 0x82, 0x40, 0], "body_bytes is 4097"),
        (&[1, 3, 0, 0x40, 64, 0], "flags is 32"),
        (&[1, 3, 0, 0x40, 8, 0], "verbatim_header is missing"),
        (&[1, 4, 0, 0x80, 2, 2, 0], "batch_position is 1"),
        (&[1, 6, 0, 0x80, 6, 2, 4, 0, 0], "proof is missing"),
        (&[1, 3, 0, 0, 8, 1, 0xff], "register is not UTF-8"),
        (&[1, 2, 0, 0, 0], "signature has 0 bytes"),
    ] {
        let error = unpack(packed).unwrap_err();
        assert!(error.contains(wanted), "{packed:?}: {error}");
    }
}

#[test]
fn a_deflated_chunk_must_have_its_declared_length() {
    let plain = Bytes::from(vec![5; 9000]);
    let mut chunk = v1::Chunk { id: vec![1; 32].into(), data: plain.clone(), ..v1::Chunk::default() };
    deflate_chunk(&mut chunk, &plain);
    assert!(chunk.data.len() < 100);
    let read = |plain_bytes| {
        let body = Some(Body::Chunk(v1::Chunk { plain_bytes, ..chunk.clone() }));
        frame_from_proto(v1::Frame { body, ..v1::Frame::default() }).map(|frame| frame.message)
    };
    assert_eq!(read(chunk.plain_bytes).unwrap().payload().unwrap().plain(), &plain);
    for plain_bytes in [0, 8999, 9001] {
        assert!(matches!(read(plain_bytes), Ok(Message::Garbled { .. })), "{plain_bytes}");
    }
    assert!(read(CHUNK_BYTES as u32 + 1).is_err());
}
