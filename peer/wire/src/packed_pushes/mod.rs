//! Packs pushes of one origin and one register into as few bytes as possible, and restores them exactly
//! (frame 47).
//!
//! Each push becomes an [`entry`], which lacks what the receiver can compute. An entry is written as its
//! difference from the previous one. Bodies and other text go into one section, which is deflated. Numbers,
//! hashes and signatures go into another, which is not. docs/reference/protocol.md specifies the format.

mod entry;
mod fields;
mod sections;
mod signature;

use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::envelope::{Header, SignedRecord, signed_digest};
use sorcha_peer_core::message::{Frame, Hello, Message};
use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::types::bounds::{FRAME_BYTES_MAX, PUSHES_PER_GROUP_MAX};
use sorcha_proto::v1;
use sorcha_proto::v1::frame::Body;

use self::entry::Entry;
use self::sections::{SectionReader, SectionWriter};
use self::signature::{BatchPlace, KnownNodes};
use crate::decode::frame_from_proto;
use crate::error::FrameError;
use crate::fields::at_most;

/// The sections of a packed frame before compression. The rest of a frame is room for their lengths.
pub const PACKED_BYTES_MAX: usize = FRAME_BYTES_MAX - 32;

/// The values from a sender's Hello that its packed frames leave out.
#[derive(Debug, Clone, Default)]
pub struct PackingBase {
    network: String,
    incarnation: u64,
    record: Option<Arc<SignedRecord>>,
}

impl PackingBase {
    /// The base of the packed frames that follow this Hello in its direction.
    pub fn new(hello: &Hello) -> Self {
        Self { network: hello.network.clone(), incarnation: hello.incarnation, record: hello.record.clone() }
    }

    fn initial_entry(&self) -> Entry {
        Entry::initial(&self.network, self.incarnation, self.record.as_deref())
    }
}

/// The size of the bodies in a frame.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BodyBytes {
    pub plain: usize,
    /// On the wire. Bodies that are deflated together with other text count with their share.
    pub carried: usize,
}

impl BodyBytes {
    /// Of a message that travels as it is.
    pub fn of_message(message: &Message) -> Self {
        message
            .payload()
            .map_or_else(Self::default, |body| Self { plain: body.len(), carried: body.carried_len() })
    }

    fn within_text(plain: usize, text_plain: usize, text_carried: usize) -> Self {
        Self { plain, carried: (plain as u64 * text_carried as u64 / text_plain.max(1) as u64) as usize }
    }
}

/// Builds one packed frame.
#[derive(Debug)]
pub struct PushPacker {
    bytes_max: usize,
    sections: SectionWriter,
    previous: Entry,
    first_header: Option<Header>,
    count: usize,
    body_bytes: usize,
    nodes: KnownNodes,
    /// The inclusion proofs of batch signatures, which are written after all entries.
    proofs: Vec<(BatchPlace, Bytes)>,
    /// What they take if the receiver can compute none of their nodes.
    proof_bytes_max: usize,
}

impl PushPacker {
    /// `bytes_max` bounds the frame before compression, but the first push always fits.
    pub fn new(base: &PackingBase, bytes_max: usize) -> Self {
        Self {
            bytes_max: bytes_max.min(PACKED_BYTES_MAX),
            sections: SectionWriter::default(),
            previous: base.initial_entry(),
            first_header: None,
            count: 0,
            body_bytes: 0,
            nodes: KnownNodes::default(),
            proofs: Vec::new(),
            proof_bytes_max: 0,
        }
    }

    /// Adds a push. Returns `false` and changes nothing if the frame is no push, has another origin or
    /// register, or does not fit.
    pub fn add(&mut self, frame: &Frame) -> bool {
        let Message::Push(push) = &frame.message else { return false };
        let header = push.envelope.header();
        let first = self.first_header.get_or_insert_with(|| header.clone());
        if self.count == PUSHES_PER_GROUP_MAX || !may_share_frame(first, header) {
            return false;
        }
        let (entry, proof) = self.previous.followed_by(frame, push);
        let place = entry.batch_place();
        let proof_bytes_max = self.proof_bytes_max + usize::from(place.is_some()) + proof.len();
        let mut written = SectionWriter::default();
        entry.write(&self.previous, &mut written);
        if self.count > 0 && self.sections.len() + written.len() + proof_bytes_max > self.bytes_max {
            return false;
        }
        self.sections.append(&written);
        if let Some(place) = place {
            self.nodes.add_leaf(&place, &signed_digest(push.envelope.signed(), push.envelope.again()));
            self.proofs.push((place, proof));
        }
        self.proof_bytes_max = proof_bytes_max;
        self.body_bytes += BodyBytes::of_message(&frame.message).plain;
        self.previous = entry;
        self.count += 1;
        true
    }

    /// The frame with the added pushes, of which there must be at least one. Deflating is too slow for the
    /// main loop.
    pub fn finish(mut self, may_deflate: bool) -> (v1::Frame, BodyBytes) {
        for (place, proof) in &self.proofs {
            self.nodes.write_proof(place, proof, &mut self.sections);
        }
        let (packed, text_carried) = self.sections.encode(self.count, may_deflate);
        let frame = v1::Frame { body: Some(Body::PackedPushes(packed)), ..v1::Frame::default() };
        (frame, BodyBytes::within_text(self.body_bytes, self.sections.text.len(), text_carried))
    }
}

/// The compressed size reveals what two bodies have in common, so only those of one origin and register share
/// a frame.
fn may_share_frame(one: &Header, other: &Header) -> bool {
    one.origin == other.origin && one.private == other.private && one.register == other.register
}

/// The frames that a packed frame stands for, in order. `base` is from the Hello of its sender.
pub fn unpack_pushes(packed: &Bytes, base: &PackingBase) -> Result<(Vec<Frame>, BodyBytes), FrameError> {
    let (count, mut sections) = SectionReader::decode(packed)?;
    at_most("packed_pushes.count", count, PUSHES_PER_GROUP_MAX)?;
    if count == 0 {
        return Err(FrameError::missing("packed_pushes.entries"));
    }
    let text_plain = sections.text.len();
    let mut entry = base.initial_entry();
    let mut nodes = KnownNodes::default();
    let mut entries = Vec::with_capacity(count);
    for _ in 0..count {
        entry = entry.read_next(&mut sections)?;
        let header = entry.restore_header()?;
        if let Some(place) = entry.batch_place() {
            let again = Some(entry.again_unix_ms()).filter(|time| *time > 0).map(WallTime::from_unix_ms);
            nodes.add_leaf(&place, &signed_digest(&header, again));
        }
        entries.push((entry.clone(), header));
    }
    let mut frames: Vec<Frame> = Vec::with_capacity(count);
    for (entry, header) in entries {
        let prefix = entry.batch_place().map(|place| nodes.read_prefix(&place, &mut sections)).transpose()?;
        let frame = frame_from_proto(entry.into_frame(header, prefix.unwrap_or_default())?)?;
        if let (Some(Message::Push(first)), Message::Push(push)) =
            (frames.first().map(|first| &first.message), &frame.message)
            && !may_share_frame(first.envelope.header(), push.envelope.header())
        {
            return Err(FrameError("packed_pushes has more than one origin or register".into()));
        }
        frames.push(frame);
    }
    at_most("packed_pushes.unused_bytes", sections.binary.len() + sections.text.len(), 0)?;
    let plain = frames.iter().map(|frame| BodyBytes::of_message(&frame.message).plain).sum();
    Ok((frames, BodyBytes::within_text(plain, text_plain, sections.text_carried)))
}
