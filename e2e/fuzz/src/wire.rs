//! Fuzzes the wire format: frames, their signed parts, the batches of backups, compressed bodies and chunk
//! trees.

use bytes::Bytes;
use prost::Message as _;
use sorcha_peer_core::erasure::Erasure;
use sorcha_peer_core::message::{Frame, Message};
use sorcha_peer_core::payload::Coding;
use sorcha_peer_core::tree;
use sorcha_peer_core::types::Hash;
use sorcha_peer_core::types::bounds::{CHUNK_BYTES, FRAME_BYTES_MAX};
use sorcha_peer_wire as wire;
use sorcha_proto::v1;

use crate::script::Script;

/// An encoded frame. A decoded frame must round-trip, and so must each push of a group and an exchange of
/// cursors.
pub(crate) fn frames(input: &[u8]) {
    let Ok(frame) = wire::decode_frame(Bytes::copy_from_slice(input)) else { return };
    again(&frame);
    match v1::Frame::decode(input).ok().and_then(|frame| frame.body) {
        Some(v1::frame::Body::PushGroup(group)) => {
            let pushes = wire::split_group(group, frame.ack, frame.ack_bits).unwrap_or_default();
            let pushes = pushes.into_iter().filter_map(|push| wire::frame_from_proto(push).ok());
            pushes.for_each(|push| again(&push));
        }
        Some(v1::frame::Body::CursorExchange(message)) => {
            let Ok(message) = wire::exchange_from_proto(message) else { return };
            assert_eq!(wire::exchange_from_proto(wire::exchange_to_proto(&message)), Ok(message));
        }
        _ => {}
    }
}

fn again(frame: &Frame) {
    if matches!(frame.message, Message::Unknown | Message::Garbled { .. }) {
        return;
    }
    let written = wire::encode_frame(frame);
    assert_eq!(written.len(), wire::frame_len(frame));
    assert!(written.len() <= FRAME_BYTES_MAX, "a frame grew to {} bytes", written.len());
    assert_eq!(wire::decode_frame(written).as_ref(), Ok(frame));
}

/// A header, a record, an envelope or an erasure. Signed bytes must be preserved, and the decoded content
/// must round-trip.
pub(crate) fn signed(input: &[u8]) {
    let mut script = Script::new(input);
    let kind = script.byte() % 4;
    let bytes = Bytes::copy_from_slice(script.rest());
    match kind {
        0 => {
            let Ok(header) = wire::decode_header(bytes) else { return };
            assert_eq!(wire::decode_header(wire::encode_header(&header)), Ok(header));
        }
        1 => {
            let Ok(record) = wire::decode_record_bytes(bytes) else { return };
            let kept = wire::encode_record_bytes(&record);
            assert_eq!(wire::decode_record_bytes(kept).as_ref(), Ok(&record));
            let again =
                v1::SignedRecord { record: wire::encode_record(&record.record), ..Default::default() };
            let again = wire::decode_record(again).expect("what was read can be read again");
            assert_eq!(again.record, record.record);
        }
        3 => {
            let Ok(erasure) = Erasure::decode(&bytes) else { return };
            assert_eq!(Erasure::decode(&erasure.encode()), Ok(erasure));
        }
        _ => {
            let Ok(envelope) = v1::Envelope::decode(bytes) else { return };
            let push = v1::Push { envelope: Some(envelope), ..Default::default() };
            let frame = v1::Frame { body: Some(v1::frame::Body::Push(push)), ..Default::default() };
            let Ok(frame) = wire::frame_from_proto(frame) else { return };
            again(&frame);
        }
    }
}

/// A batch of a backup. Its envelopes must round-trip.
pub(crate) fn batches(input: &[u8]) {
    let Ok(Ok(envelopes)) = v1::TransactionBatch::decode(input).map(|batch| wire::batch_envelopes(&batch))
    else {
        return;
    };
    let mut again = v1::TransactionBatch::default();
    for envelope in &envelopes {
        wire::add_to_batch(&mut again, 1, envelope, None);
    }
    assert_eq!(wire::batch_envelopes(&again), Ok(envelopes));
}

/// A chunk that claims to be compressed must decompress to exactly its declared length, or be rejected. Data
/// compressed here must round-trip.
pub(crate) fn packed(input: &[u8]) {
    let mut script = Script::new(input);
    let plain_bytes = u32::from(script.short()) * 2;
    let data = Bytes::copy_from_slice(script.rest());
    let chunk = |data, plain_bytes| v1::Frame {
        body: Some(v1::frame::Body::Chunk(v1::Chunk {
            id: vec![1; 32].into(),
            data,
            coding: v1::Coding::Lz4Block.into(),
            plain_bytes,
            ..Default::default()
        })),
        ..Default::default()
    };
    if let Ok(Frame { message: Message::Chunk { data, .. }, .. }) =
        wire::frame_from_proto(chunk(data.clone(), plain_bytes))
    {
        assert_eq!(data.len(), plain_bytes as usize);
    }
    let payload = wire::pack(data.slice(..data.len().min(CHUNK_BYTES)));
    if let Some((Coding::Lz4Block, packed)) = payload.coded() {
        let read =
            wire::frame_from_proto(chunk(packed.clone(), payload.len() as u32)).map(|frame| frame.message);
        let Ok(Message::Chunk { data, .. }) = read else {
            panic!("what was packed here does not unpack: {read:?}")
        };
        assert_eq!(data.plain(), payload.plain());
    }
}

/// The body of a packed frame. The pushes that it stands for must round-trip.
pub(crate) fn pushes(input: &[u8]) {
    let base = wire::PackingBase::default();
    let Ok((frames, _)) = wire::unpack_pushes(&Bytes::copy_from_slice(input), &base) else { return };
    let (count, packed) = pack_pushes(&frames, input.len().is_multiple_of(2));
    let (restored, _) = wire::unpack_pushes(&packed, &base).expect("what was packed here unpacks");
    assert_eq!(restored, frames[..count]);
}

/// Packs as many of the first frames as fit. Returns their number and the body of the packed frame.
pub(crate) fn pack_pushes(frames: &[Frame], may_deflate: bool) -> (usize, Bytes) {
    let mut packer = wire::PushPacker::new(&wire::PackingBase::default(), wire::PACKED_BYTES_MAX);
    let count = frames.iter().take_while(|frame| packer.add(frame)).count();
    let Some(v1::frame::Body::PackedPushes(packed)) = packer.finish(may_deflate).0.body else {
        panic!("no packed frame")
    };
    (count, packed)
}

/// An inclusion proof. Only the genuine proof may verify against the root.
pub(crate) fn trees(input: &[u8]) {
    let mut script = Script::new(input);
    let index = script.long();
    let count = script.long();
    let proof: Vec<Hash> = script.rest().as_chunks().0.iter().copied().map(Hash::from_bytes).collect();
    let leaf = tree::leaf(b"a chunk");
    if tree::root_by_proof(leaf, index, count, &proof).is_some() {
        assert_eq!(tree::proof_nodes(index, count).len(), proof.len(), "{index} of {count}");
    }

    let few = count % 70 + 1;
    let leaves: Vec<Hash> = (0..few).map(|number| tree::leaf(&number.to_be_bytes())).collect();
    let at = index % few;
    let root = tree::root(&leaves);
    let honest = tree::proof(&leaves, at as usize).expect("there is such a leaf");
    assert!(tree::verify(leaves[at as usize], at, few, &honest, &root), "{at} of {few}");
    assert!(!tree::verify(leaf, at, few, &honest, &root), "another chunk");
    if proof != honest {
        assert!(!tree::verify(leaves[at as usize], at, few, &proof, &root), "{at} of {few}");
    }
}
