//! Tests frames that combine several transactions: round trips, which transactions can be combined, the bytes
//! saved, and invalid input.

use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use prost::Message as _;
use sorcha_peer_core::envelope::{Carried, Envelope, Header, certificate_digest};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::message::{Frame, Message, Push};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{Hash, PeerId, WallTime};
use sorcha_peer_wire::{
    GROUP_BYTES_MAX, OpenGroup, encode_header, frame_from_proto, frame_len, frame_to_proto, split_group,
};
use sorcha_proto::v1;
use sorcha_proto::v1::frame::Body;

/// What distinguishes the pushes of these tests.
#[derive(Debug, Clone, Copy, Default)]
struct Traits {
    origin: u8,
    /// 0: an open register.
    private: u8,
    is_referring: bool,
    ack: u64,
    body_bytes: usize,
}

/// A push whose signature ends as those of one origin's batch do.
fn push(sequence: u64, Traits { origin, private, is_referring, ack, body_bytes }: Traits) -> Frame {
    let header = Header {
        network: "payments".into(),
        origin: PeerId::from_bytes([origin; 32]),
        incarnation: 1_700_000_000_000,
        sequence,
        register: "acme.example/orders".into(),
        private: (private > 0).then_some(RegisterId([private; 16])),
        register_sequence: 0,
        shared_key: None,
        headers: Headers::default(),
        published: WallTime::from_unix_ms(1_700_000_000_123),
        body_bytes: body_bytes as u64,
        body_root: Hash::from_bytes([sequence as u8; 32]),
    };
    let signature = [[sequence as u8; 69].as_slice(), &[origin; 263]].concat();
    let signed = encode_header(&header);
    let certificate = Bytes::from(vec![origin; 600]);
    let digest = certificate_digest(&certificate);
    let envelope = Envelope::new(header, signed, signature.into(), certificate);
    let envelope = if is_referring {
        Carried::Referring(envelope.referring(digest))
    } else {
        Carried::Whole(Arc::new(envelope))
    };
    let body = Some(Bytes::from(vec![1; body_bytes]).into());
    let push = Push { head: sequence.is_multiple_of(3), ..Push::plain(envelope, body, 4, 1) };
    Frame { sequence, ack, ack_bits: 5, message: Message::Push(push) }
}

/// Groups frames as a send queue does. Asserts that the growth that `append` reports is exact.
fn group(frames: &[Frame]) -> Vec<v1::Frame> {
    let mut sent = Vec::new();
    let mut open = None::<OpenGroup>;
    let mut bytes = 0;
    for frame in frames {
        if let Some(growth) =
            open.as_mut().zip(sent.last_mut()).and_then(|(open, last)| open.append(last, frame))
        {
            bytes += growth;
        } else {
            sent.push(frame_to_proto(frame));
            open = OpenGroup::after(frame);
            bytes += frame_len(frame);
        }
    }
    assert_eq!(bytes, sent.iter().map(v1::Frame::encoded_len).sum::<usize>());
    sent
}

/// The frames that a receiver gets out of one.
fn receive(sent: &v1::Frame) -> Vec<Frame> {
    let frame = v1::Frame::decode(&sent.encode_to_vec()[..]).expect("protobuf");
    let frames = match frame.body {
        Some(Body::PushGroup(group)) => split_group(group, frame.ack, frame.ack_bits).expect("a group"),
        _ => vec![frame],
    };
    frames.into_iter().map(|frame| frame_from_proto(frame).expect("a frame")).collect()
}

fn traits() -> impl Strategy<Value = Traits> {
    let rarely = |highest: u8| prop_oneof![6 => Just(0), 1 => 0..=highest];
    let body_bytes = prop_oneof![0..300_usize, Just(4096)];
    (rarely(2), rarely(2), rarely(1), rarely(1), body_bytes).prop_map(
        |(origin, private, refers, ack, body_bytes)| Traits {
            origin,
            private,
            is_referring: refers == 0,
            ack: ack.into(),
            body_bytes,
        },
    )
}

proptest! {
    #[test]
    fn pushes_come_back_as_they_were_and_a_private_register_shares_no_frame(all in prop::collection::vec(traits(), 1..60)) {
        let frames: Vec<Frame> = (1..).zip(all).map(|(sequence, traits)| push(sequence, traits)).collect();
        let mut received = Vec::new();
        for sent in group(&frames) {
            prop_assert!(sent.encoded_len() <= GROUP_BYTES_MAX + 32);
            let pushes = receive(&sent);
            let register = |frame: &Frame| match &frame.message {
                Message::Push(push) => push.envelope.header().private,
                other => panic!("{other:?} is no push"),
            };
            prop_assert!(pushes.iter().all(|push| register(push) == register(&pushes[0])));
            received.extend(pushes);
        }
        prop_assert_eq!(received, frames);
    }
}

#[test]
fn a_batch_of_small_transactions_takes_few_frames_and_less_than_two_thirds_of_the_bytes() {
    let traits = Traits { is_referring: true, body_bytes: 200, ..Traits::default() };
    let frames: Vec<Frame> = (1..=256).map(|sequence| push(sequence, traits)).collect();
    let sent = group(&frames);
    let alone = frames.iter().map(frame_len).sum::<usize>();
    let bytes: usize = sent.iter().map(v1::Frame::encoded_len).sum();
    assert_eq!(sent.len(), bytes.div_ceil(GROUP_BYTES_MAX));
    assert!(3 * bytes < 2 * alone, "{bytes} of {alone}");
}

#[test]
fn a_single_push_stays_a_push_and_another_frame_ends_a_group() {
    let ack = Frame { sequence: 0, ack: 0, ack_bits: 5, message: Message::Ack };
    let frames = [push(1, Traits::default()), ack, push(2, Traits::default())];
    assert_eq!(group(&frames), frames.each_ref().map(frame_to_proto));
}

fn envelope(entry: &mut v1::GroupedPush) -> &mut v1::Envelope {
    entry.push.as_mut().and_then(|push| push.envelope.as_mut()).expect("an envelope")
}

#[test]
fn a_group_beyond_a_bound_is_refused_with_the_field() {
    let refused = |spoil: fn(&mut Vec<v1::GroupedPush>)| {
        let sent = group(&[push(1, Traits::default()), push(2, Traits::default())]).remove(0);
        let Some(Body::PushGroup(mut group)) = sent.body else { panic!("no group") };
        spoil(&mut group.pushes);
        split_group(group, 0, 0).expect_err("refused").to_string()
    };
    let cases = [
        (refused(Vec::clear), "push_group.pushes is missing"),
        (refused(|pushes| pushes.resize(257, pushes[1].clone())), "push_group.pushes is 257, more than 256"),
        (refused(|pushes| pushes[1].push = None), "push_group.pushes.push is missing"),
        (refused(|pushes| pushes[0].header_shared = 1), "header_shared is 1, more than 0"),
        (refused(|pushes| pushes[1].signature_shared = 333), "signature_shared is 333, more than 332"),
        (refused(|pushes| envelope(&mut pushes[1]).header = vec![0; 2048].into()), "envelope.header is "),
        (
            refused(|pushes| envelope(&mut pushes[1]).signature = vec![0; 384].into()),
            "envelope.signature is ",
        ),
    ];
    for (message, expected) in cases {
        assert!(message.contains(expected), "'{message}' lacks '{expected}'");
    }
}
