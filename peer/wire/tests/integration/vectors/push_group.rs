//! The test vector of a frame with several pushes.

use std::sync::Arc;

use prost::Message as _;
use serde_json::json;
use sorcha_peer_core::envelope::{Carried, Envelope, Header};
use sorcha_peer_core::message::{Frame, Message, Push};
use sorcha_peer_wire::{OpenGroup, encode_frame, encode_header, frame_to_proto};

use super::{BODY, bytes, header, signed, support};

/// Pushes with the signature fields of one batch.
fn pushes() -> Vec<Frame> {
    let file = support::read("signatures").expect("the vectors are there");
    let fields = file["several"]["fields"].as_array().expect("a list");
    let push = |(sequence, field)| {
        let header = Header { sequence, ..header() };
        let envelope = Envelope::new(
            header.clone(),
            encode_header(&header),
            bytes(field),
            signed("/origin/certificate"),
        );
        let envelope = Carried::Whole(Arc::new(envelope));
        let body = Some(bytes::Bytes::from(BODY).into());
        let push = Push::plain(envelope, body, 1, 1);
        Frame { sequence, ack: 12, ack_bits: 5, message: Message::Push(push) }
    };
    (1..=3).zip(fields).map(push).collect()
}

#[test]
fn this_version_writes_the_vector_of_a_group() {
    let pushes = pushes();
    let mut group = frame_to_proto(&pushes[0]);
    let mut open = OpenGroup::after(&pushes[0]).expect("a push");
    for push in &pushes[1..] {
        open.append(&mut group, push).expect("it joins");
    }
    let file = json!({
        "about": "A frame with a PushGroup, and the frames that it stands for. The signatures are those of other headers.",
        "group": hex::encode(group.encode_to_vec()),
        "frames": pushes.iter().map(|push| hex::encode(encode_frame(push))).collect::<Vec<_>>(),
    });
    support::check("group", &file);
}
