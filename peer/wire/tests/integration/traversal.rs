//! The frames with which peers behind NATs arrange a link.

use std::net::SocketAddr;

use sorcha_peer_core::message::{Frame, Message};
use sorcha_peer_core::path::{
    LOCAL_ADDRESSES_MAX, NEIGHBOURS_MAX, NatMapping, PunchRefusal, PunchStep, TraversalMessage,
};
use sorcha_peer_core::types::PeerId;
use sorcha_peer_wire::{FrameError, decode_frame, encode_frame, frame_from_proto};
use sorcha_proto::v1;
use sorcha_proto::v1::traversal::Step;

const PEER: PeerId = PeerId::from_bytes([7; 32]);

fn at(address: &str) -> SocketAddr {
    address.parse().expect("an address")
}

fn round_trip(message: TraversalMessage) -> Result<Message, FrameError> {
    let frame = Frame { sequence: 0, ack: 0, ack_bits: 0, message: Message::Traversal(message) };
    decode_frame(encode_frame(&frame)).map(|frame| frame.message)
}

fn decode(step: Option<Step>) -> Result<Message, FrameError> {
    let body = Some(v1::frame::Body::Traversal(v1::Traversal { step }));
    frame_from_proto(v1::Frame { body, ..v1::Frame::default() }).map(|frame| frame.message)
}

fn decode_introduced(id_bytes: usize, address: &str, kind: i32) -> Result<Message, FrameError> {
    let peer_id = vec![7_u8; id_bytes].into();
    let address = address.to_owned();
    let own_address = String::new();
    decode(Some(Step::Introduced(v1::Introduction {
        peer_id,
        address,
        kind,
        mapping: 99,
        refusal: 99,
        own_address,
    })))
}

#[test]
fn every_message_survives_a_round_trip() {
    let address = at("198.51.100.4:7450");
    let mut steps = vec![PunchStep::Start, PunchStep::RequestAt(address), PunchStep::AcceptAt(address)];
    for mapping in [NatMapping::Unknown, NatMapping::Stable, NatMapping::Translated, NatMapping::Varying] {
        steps.extend([PunchStep::Request(mapping), PunchStep::Accept(mapping)]);
    }
    let refusals = [
        PunchRefusal::Busy,
        PunchRefusal::NotLinked,
        PunchRefusal::Unsupported,
        PunchRefusal::Disabled,
        PunchRefusal::PortsVary,
        PunchRefusal::OtherFamily,
    ];
    steps.extend(refusals.map(PunchStep::Refuse));
    let mut messages = vec![
        TraversalMessage::Observe { finds_neighbours: false },
        TraversalMessage::Observe { finds_neighbours: true },
        TraversalMessage::Observed { address, neighbours: vec![PEER; NEIGHBOURS_MAX] },
        TraversalMessage::LocalAddresses(Vec::new()),
        TraversalMessage::LocalAddresses(vec![at("[fd00::1]:7450"); LOCAL_ADDRESSES_MAX]),
    ];
    for step in steps {
        messages.push(TraversalMessage::Introduce { to: PEER, step });
        messages.extend([None, Some(address)].map(|address| TraversalMessage::Introduced {
            from: PEER,
            address,
            step,
        }));
    }
    for message in messages {
        assert_eq!(round_trip(message.clone()), Ok(Message::Traversal(message)));
    }
}

#[test]
fn long_lists_short_ids_and_host_names_are_refused() {
    let address = at("192.168.1.12:7450");
    for (result, field) in [
        (
            round_trip(TraversalMessage::Observed { address, neighbours: vec![PEER; NEIGHBOURS_MAX + 1] }),
            "traversal.neighbours",
        ),
        (
            round_trip(TraversalMessage::LocalAddresses(vec![address; LOCAL_ADDRESSES_MAX + 1])),
            "traversal.local_addresses",
        ),
        (decode_introduced(31, "", 1), "traversal.peer_id"),
        (decode_introduced(32, "example.org:80", 1), "traversal.address"),
    ] {
        assert!(result.expect_err(field).to_string().starts_with(field), "{field}");
    }
}

#[test]
fn values_of_later_versions_are_tolerated_and_an_address_has_one_form() {
    assert_eq!(decode(None), Ok(Message::Unknown));
    assert_eq!(decode_introduced(32, "", 99), Ok(Message::Unknown));
    for (kind, step) in
        [(1, PunchStep::Request(NatMapping::Unknown)), (4, PunchStep::Refuse(PunchRefusal::Busy))]
    {
        let expected = TraversalMessage::Introduced { from: PEER, address: Some(at("192.0.2.1:9")), step };
        assert_eq!(decode_introduced(32, "[::ffff:192.0.2.1]:9", kind), Ok(Message::Traversal(expected)));
    }
}
