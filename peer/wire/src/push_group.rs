//! Combines consecutive pushes into one frame, and splits such a frame again.
//!
//! Transactions that one peer publishes in quick succession share a certificate, a header prefix and a batch
//! signature. The combined frame carries each of these only once. The core still sees individual pushes, each
//! with its own sequence number.

use bytes::{Buf as _, Bytes, BytesMut};
use prost::Message as _;
use prost::encoding::{encoded_len_varint, key_len};
use sorcha_peer_core::envelope::Carried;
use sorcha_peer_core::message::{Frame, Message};
use sorcha_peer_core::types::bounds::{
    CHUNK_BYTES, HEADER_BYTES_MAX, PUSHES_PER_GROUP_MAX, SIGNATURE_BYTES_MAX,
};
use sorcha_proto::v1;
use sorcha_proto::v1::frame::Body;

use crate::encode::push_to_proto;
use crate::error::FrameError;
use crate::fields::at_most;

/// The field number of `PushGroup` in `Frame`.
const PUSH_GROUP: u32 = 41;
/// The receiver can use none of a group before it has all of it. At the size of a chunk, a slow line waits no
/// longer than it does for those.
pub const GROUP_BYTES_MAX: usize = CHUNK_BYTES;
/// Header and signature of a usual transaction, to size a buffer.
const USUAL_SIGNED_BYTES: usize = 512;
/// Pushes that a new group has room for. Guess: most groups then grow at most once, and a small one wastes
/// little.
const USUAL_PUSHES: usize = 8;
/// Bytes that the processor compares in one step.
const WORD_BYTES: usize = 8;

/// The end of a frame that further pushes may join.
#[derive(Debug)]
pub struct OpenGroup {
    /// The envelope of the last push.
    last: Carried,
    /// Encoded length of the `PushGroup`; `None` while the frame is a single `Push`.
    group_bytes: Option<usize>,
}

impl OpenGroup {
    /// `None` unless the frame is a push.
    pub fn after(frame: &Frame) -> Option<Self> {
        let Message::Push(push) = &frame.message else { return None };
        Some(Self { last: push.envelope.clone(), group_bytes: None })
    }

    /// Adds `next` to `group`, the frame whose end this is, and returns by how many encoded bytes that has
    /// grown. `None`: `next` needs a frame of its own, and nothing has changed.
    pub fn append(&mut self, group: &mut v1::Frame, next: &Frame) -> Option<usize> {
        let Message::Push(push) = &next.message else { return None };
        if (group.ack, group.ack_bits) != (next.ack, next.ack_bits)
            || push.envelope.header().private != self.last.header().private
        {
            return None;
        }
        let entry = shorten(next.sequence, push_to_proto(push), &push.envelope, &self.last);
        let growth = match (&mut group.body, self.group_bytes) {
            (Some(Body::PushGroup(v1::PushGroup { pushes })), Some(before)) => {
                let after = before + field_bytes(1, entry.encoded_len());
                if after > GROUP_BYTES_MAX || pushes.len() >= PUSHES_PER_GROUP_MAX {
                    return None;
                }
                pushes.push(entry);
                self.group_bytes = Some(after);
                field_bytes(PUSH_GROUP, after) - field_bytes(PUSH_GROUP, before)
            }
            (Some(Body::Push(first)), None) => {
                let first = v1::GroupedPush {
                    sequence: group.sequence,
                    push: Some(first.clone()),
                    ..v1::GroupedPush::default()
                };
                let mut pushes = Vec::with_capacity(USUAL_PUSHES);
                pushes.extend([first, entry]);
                let pushes = v1::PushGroup { pushes };
                let group_bytes = pushes.encoded_len();
                let before = group.encoded_len();
                if group_bytes > GROUP_BYTES_MAX {
                    return None;
                }
                self.group_bytes = Some(group_bytes);
                group.sequence = 0;
                group.body = Some(Body::PushGroup(pushes));
                group.encoded_len() - before
            }
            _ => return None,
        };
        self.last = push.envelope.clone();
        Some(growth)
    }
}

/// Encoded length of a field with a message of this length.
fn field_bytes(number: u32, message_bytes: usize) -> usize {
    key_len(number) + encoded_len_varint(message_bytes as u64) + message_bytes
}

/// Leaves out of a push what its envelope has in common with the previous one.
fn shorten(sequence: u64, mut push: v1::Push, own: &Carried, previous: &Carried) -> v1::GroupedPush {
    let header_shared = common_prefix_len(own.signed(), previous.signed());
    let signature_shared = common_suffix_len(own.signature(), previous.signature());
    let has_same_certificate = match (own, previous) {
        (Carried::Whole(own), Carried::Whole(previous)) => own.certificate() == previous.certificate(),
        (Carried::Referring(own), Carried::Referring(previous)) => own.digest() == previous.digest(),
        _ => false,
    };
    if let Some(envelope) = &mut push.envelope {
        envelope.header.advance(header_shared);
        envelope.signature.truncate(envelope.signature.len() - signature_shared);
        if has_same_certificate {
            envelope.certificate = Bytes::new();
            envelope.certificate_sha256 = Bytes::new();
        }
    }
    v1::GroupedPush {
        sequence,
        push: Some(push),
        header_shared: header_shared as u32,
        signature_shared: signature_shared as u32,
    }
}

fn common_prefix_len(one: &[u8], other: &[u8]) -> usize {
    let words = one.as_chunks::<WORD_BYTES>().0;
    let other_words = other.as_chunks::<WORD_BYTES>().0;
    let equal = WORD_BYTES * count_equal(words.iter(), other_words.iter());
    equal + count_equal(one[equal..].iter(), other[equal..].iter())
}

fn common_suffix_len(one: &[u8], other: &[u8]) -> usize {
    let words = one.as_rchunks::<WORD_BYTES>().1;
    let other_words = other.as_rchunks::<WORD_BYTES>().1;
    let equal = WORD_BYTES * count_equal(words.iter().rev(), other_words.iter().rev());
    equal + count_equal(one.iter().rev().skip(equal), other.iter().rev().skip(equal))
}

fn count_equal<T: PartialEq>(one: impl Iterator<Item = T>, other: impl Iterator<Item = T>) -> usize {
    one.zip(other).take_while(|(one, other)| one == other).count()
}

/// The frames that a group stands for, in order. `ack` and `ack_bits` are those of the group's frame.
pub fn split_group(group: v1::PushGroup, ack: u64, ack_bits: u64) -> Result<Vec<v1::Frame>, FrameError> {
    if group.pushes.is_empty() {
        return Err(FrameError::missing("push_group.pushes"));
    }
    at_most("push_group.pushes", group.pushes.len(), PUSHES_PER_GROUP_MAX)?;
    let mut buffer = BytesMut::with_capacity(group.pushes.len() * USUAL_SIGNED_BYTES);
    let mut frames: Vec<v1::Frame> = Vec::with_capacity(group.pushes.len());
    let nothing = v1::Envelope::default();
    for entry in group.pushes {
        let previous = match frames.last().and_then(|frame| frame.body.as_ref()) {
            Some(Body::Push(v1::Push { envelope: Some(previous), .. })) => previous,
            _ => &nothing,
        };
        let sequence = entry.sequence;
        let body = Some(Body::Push(restore(entry, previous, &mut buffer)?));
        frames.push(v1::Frame { sequence, ack, ack_bits, body });
    }
    Ok(frames)
}

/// Puts back what [`shorten`] has left out. The new header and signature are taken from `buffer`.
fn restore(
    entry: v1::GroupedPush,
    previous: &v1::Envelope,
    buffer: &mut BytesMut,
) -> Result<v1::Push, FrameError> {
    let header_shared = entry.header_shared as usize;
    let signature_shared = entry.signature_shared as usize;
    let mut push = entry.push.ok_or_else(|| FrameError::missing("push_group.pushes.push"))?;
    let envelope = push.envelope.as_mut().ok_or_else(|| FrameError::missing("push.envelope"))?;
    at_most("push_group.pushes.header_shared", header_shared, previous.header.len())?;
    at_most("push_group.pushes.signature_shared", signature_shared, previous.signature.len())?;
    // Checked here too, or each push of a group could make the next one longer.
    at_most("envelope.header", header_shared + envelope.header.len(), HEADER_BYTES_MAX)?;
    at_most("envelope.signature", envelope.signature.len() + signature_shared, SIGNATURE_BYTES_MAX)?;
    let mut join = |first: &[u8], second: &[u8]| {
        buffer.extend_from_slice(first);
        buffer.extend_from_slice(second);
        buffer.split().freeze()
    };
    envelope.header = join(&previous.header[..header_shared], &envelope.header);
    envelope.signature =
        join(&envelope.signature, &previous.signature[previous.signature.len() - signature_shared..]);
    if envelope.certificate.is_empty() && envelope.certificate_sha256.is_empty() {
        envelope.certificate = previous.certificate.clone();
        envelope.certificate_sha256 = previous.certificate_sha256.clone();
    }
    Ok(push)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_ends_are_counted_to_the_byte() {
        let one: Vec<u8> = (0..27).collect();
        for at in 0..one.len() {
            let mut other = one.clone();
            other[at] = 0xff;
            assert_eq!((common_prefix_len(&one, &other), common_suffix_len(&one, &other)), (at, 26 - at));
            assert_eq!(
                (common_prefix_len(&one, &one[..at]), common_suffix_len(&one, &one[at..])),
                (at, 27 - at)
            );
        }
    }
}
