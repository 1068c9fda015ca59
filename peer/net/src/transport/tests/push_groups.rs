//! Pushes that wait together share a frame.

use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::Input;
use sorcha_peer_core::envelope::{Carried, Envelope, Header};
use sorcha_peer_core::event::SendPriority;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::message::{Frame, Message, Push};
use sorcha_peer_core::types::{Hash, PeerId, WallTime};
use sorcha_peer_wire::{encode_header, frame_len};
use sorcha_proto::v1;
use sorcha_proto::v1::frame::Body;

use super::relay::{MockLink, exchange_hellos};
use super::{TestAuthority, link, start_pair};

fn push(sequence: u64) -> Frame {
    let header = Header {
        network: "net".into(),
        origin: PeerId::of_uri("origin"),
        incarnation: 1,
        sequence,
        register: "orders".into(),
        private: None,
        register_sequence: 0,
        shared_key: None,
        headers: Headers::default(),
        published: WallTime::from_unix_ms(1),
        body_bytes: 200,
        body_root: Hash::from_bytes([9; 32]),
    };
    let signed = encode_header(&header);
    let envelope = Envelope::new(header, signed, vec![5; 71].into(), vec![7; 600].into());
    let envelope = Carried::Whole(Arc::new(envelope));
    let body = Some(Bytes::from(vec![1; 200]).into());
    let push = Push::plain(envelope, body, 1, 1);
    Frame { sequence, ack: 3, ack_bits: 1, message: Message::Push(push) }
}

#[tokio::test]
async fn waiting_pushes_arrive_in_order_and_both_sides_count_the_bytes_of_their_groups() {
    let (mut alice, mut bob) = start_pair().await;
    let (at_alice, at_bob) = link(&mut alice, &mut bob).await;
    exchange_hellos([(&mut alice, at_alice.link), (&mut bob, at_bob.link)]).await;
    let send = |sequence| alice.transport.send(at_alice.link, SendPriority::Push, &push(sequence)).unwrap();
    let sent = (1..=500).map(send).sum::<usize>();
    let mut received = 0;
    for sequence in 1..=500 {
        let Input::Frame { frame, bytes, .. } = bob.next().await else { panic!("no frame") };
        assert_eq!(frame, push(sequence));
        received += bytes as usize;
    }
    assert_eq!(sent, received);
    assert!(sent < 500 * frame_len(&push(1)) / 3, "{sent} bytes");
}

#[tokio::test]
async fn an_invalid_group_is_a_bad_frame() {
    let authority = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    let mock = MockLink::open(&authority, &mut alice, &[]).await;
    let body = Some(Body::PushGroup(v1::PushGroup::default()));
    mock.outgoing.send(v1::Frame { body, ..v1::Frame::default() }).await.unwrap();
    assert_eq!(alice.bad_frame().await, "push_group.pushes is missing");
}
