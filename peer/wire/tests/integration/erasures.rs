//! Tests that erasure frames round-trip at their size limits, and are refused beyond them.

use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::erasure::{
    Confirmation, Confirmations, ERASURE_SUMS_MAX, Erasure, ErasureMessage, ErasureSummary,
    MARKS_PER_FRAME_MAX, SignedErasure,
};
use sorcha_peer_core::message::{Frame, Message};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{PeerId, bounds};
use sorcha_peer_wire::{decode_frame, encode_frame, frame_from_proto, frame_len};
use sorcha_proto::v1::erasure_exchange::Step;
use sorcha_proto::{erasure, v1};
use sorcha_registers::{ERASED_IDS_MAX, ERASURE_BYTES_MAX, ERASURE_REASON_BYTES_MAX};

const REGISTER: RegisterId = RegisterId([7; 16]);

fn zeros(bytes: usize) -> Bytes {
    vec![0; bytes].into()
}

fn signed(ids: usize) -> SignedErasure {
    let erasure = Erasure {
        network: "n".repeat(63),
        register: REGISTER,
        name: "n".repeat(128),
        signer: "s".repeat(600),
        issued_unix_ms: u64::MAX,
        reason: "r".repeat(ERASURE_REASON_BYTES_MAX),
        ids: vec![[1; 32]; ids],
    };
    let signature = zeros(128);
    let certificate = zeros(bounds::CERTIFICATE_BYTES_MAX);
    SignedErasure { signed: erasure.encode(), erasure, signature, certificate }
}

fn read(step: Option<Step>) -> Result<Message, String> {
    let body = Some(v1::frame::Body::ErasureExchange(v1::ErasureExchange { step }));
    let frame = frame_from_proto(v1::Frame { body, ..v1::Frame::default() });
    frame.map(|frame| frame.message).map_err(|error| error.to_string())
}

fn records(signed: v1::SignedErasure) -> Step {
    Step::Records(v1::ErasureRecords { erasures: vec![signed] })
}

#[test]
fn frames_about_erasures_survive_the_wire_when_empty_and_at_their_bounds() {
    let summary = |sums| ErasureSummary { register: REGISTER, sums: vec![u64::MAX; sums], confirmations: 9 };
    let confirmation = Confirmation { version: u64::MAX, count: 2, sum: 3 };
    let entries =
        vec![(PeerId::of_uri("one"), confirmation), (PeerId::of_uri("two"), Confirmation::default())];
    let marks = vec![u64::MAX; MARKS_PER_FRAME_MAX];
    for message in [
        ErasureMessage::Summaries(Vec::new()),
        ErasureMessage::Summaries(vec![summary(1), summary(ERASURE_SUMS_MAX)]),
        ErasureMessage::List { register: REGISTER, range: 0..=0, marks: Vec::new() },
        ErasureMessage::List { register: REGISTER, range: 1..=u64::MAX, marks: marks.clone() },
        ErasureMessage::Request { register: REGISTER, marks },
        ErasureMessage::Records(Vec::new()),
        ErasureMessage::Records(vec![Arc::new(signed(1)), Arc::new(signed(2))]),
        ErasureMessage::Records(vec![Arc::new(signed(ERASED_IDS_MAX))]),
        ErasureMessage::Confirmations(Confirmations { register: REGISTER, entries: Vec::new() }),
        ErasureMessage::Confirmations(Confirmations { register: REGISTER, entries }),
    ] {
        let frame = Frame {
            sequence: u64::MAX,
            ack: u64::MAX,
            ack_bits: u64::MAX,
            message: Message::Erasures(message),
        };
        let bytes = encode_frame(&frame);
        assert_eq!(bytes.len(), frame_len(&frame));
        assert_eq!(decode_frame(bytes), Ok(frame));
    }
}

#[test]
fn an_erasure_field_beyond_its_bound_is_refused_by_name() {
    let summary = |register, sums| {
        let summary = v1::ErasureSummary { register: zeros(register), sums: vec![0; sums], confirmations: 0 };
        Step::Summaries(v1::ErasureSummaries { registers: vec![summary] })
    };
    let marks = |register, marks| v1::ErasureMarks {
        register: zeros(register),
        marks: vec![0; marks],
        first: 0,
        last: 0,
    };
    let confirmations = |register, peer| {
        let entries = vec![v1::ErasureConfirmation { peer: zeros(peer), ..Default::default() }];
        Step::Confirmations(v1::ErasureConfirmations { register: zeros(register), entries })
    };
    let of_ids = |ids| erasure::to_proto(&signed(ids));
    for (step, expected) in [
        (summary(16, 0), "erasure_summary.sums is '0 sums'"),
        (summary(16, 3), "erasure_summary.sums is '3 sums'"),
        (summary(16, 512), "erasure_summary.sums is '512 sums'"),
        (summary(15, 1), "erasure_exchange.register has 15 bytes, not 16"),
        (Step::List(marks(16, 4097)), "erasure_marks.marks is 4097, more than 4096"),
        (Step::Request(marks(16, 4097)), "erasure_marks.marks is 4097, more than 4096"),
        (Step::List(marks(17, 0)), "erasure_exchange.register has 17 bytes, not 16"),
        (Step::Request(marks(0, 0)), "erasure_exchange.register has 0 bytes, not 16"),
        (confirmations(16, 31), "erasure_confirmation.peer has 31 bytes, not 32"),
        (confirmations(1, 32), "erasure_exchange.register has 1 bytes, not 16"),
        (records(of_ids(0)), "names 1 to 1000 transactions, not 0"),
        (records(of_ids(1001)), "names 1 to 1000 transactions, not 1001"),
        (records(v1::SignedErasure { erasure: vec![0xff; 9].into(), ..of_ids(1) }), "cannot be decoded"),
        (
            records(v1::SignedErasure { erasure: zeros(ERASURE_BYTES_MAX + 1), ..of_ids(1) }),
            "more than 36864",
        ),
        (records(v1::SignedErasure { signature: zeros(129), ..of_ids(1) }), "signature has 129 bytes"),
        (records(v1::SignedErasure { certificate: zeros(8193), ..of_ids(1) }), "certificate has 8193 bytes"),
    ] {
        let refusal = read(Some(step)).expect_err(expected);
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn a_step_of_a_later_version_is_ignored() {
    assert_eq!(read(None), Ok(Message::Unknown));
}

#[test]
fn fields_of_a_later_version_stay_in_an_erasure() {
    let known = erasure::to_proto(&signed(1));
    // Field 40 (varint).
    let later =
        v1::SignedErasure { erasure: [&known.erasure[..], &[0xc0, 0x02, 0x05]].concat().into(), ..known };
    let Ok(Message::Erasures(ErasureMessage::Records(read))) = read(Some(records(later.clone()))) else {
        panic!("not tolerated")
    };
    assert_eq!(erasure::to_proto(&read[0]), later);
}
