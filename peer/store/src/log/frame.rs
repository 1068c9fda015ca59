//! Frames delimit the records in a segment and protect them with checksums.
//!
//! | bytes | content, little-endian |
//! |---|---|
//! | 4 | length of the payload; the highest bit marks the first frame of a group |
//! | 4 | checksum of these four bytes and of the frame's offset |
//! | 8 | checksum of the payload and of the offset |
//! | | payload: one byte for its [`Kind`], then its content |
//!
//! The header has its own short checksum, so that a reader can cheaply try every offset after a damaged area
//! until it finds a frame. Both checksums are seeded with a number that only the store knows, so bytes inside
//! a transaction's body are never mistaken for a frame.

use twox_hash::XxHash3_64;

pub(crate) const HEADER_BYTES: usize = 16;
/// The bytes that a frame adds to its content: the header and the byte for the kind.
pub(crate) const OVERHEAD_BYTES: usize = HEADER_BYTES + 1;
/// The bit of the length word that marks the first frame of a group.
const BEGINS_GROUP: u32 = 1 << 31;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Transaction = 1,
    /// A piece of a large body or of its chunk tree.
    Piece = 2,
    Certificate = 3,
    /// The final bytes that the signatures of one batch have in common, stored apart from their transactions.
    SignatureEnd = 4,
    /// The key by which the retry of a submission is recognised.
    IdempotencyKey = 5,
    /// A change of the store's state that adds no transaction, such as the progress of a cursor.
    Change = 6,
}

impl Kind {
    pub(crate) fn from_byte(byte: u8) -> Option<Self> {
        use Kind::{Certificate, Change, IdempotencyKey, Piece, SignatureEnd, Transaction};
        let all = [Transaction, Piece, Certificate, SignatureEnd, IdempotencyKey, Change];
        all.into_iter().find(|kind| *kind as u8 == byte)
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum PlaceInGroup {
    /// The frame begins a group, so all earlier frames were synced before it was written.
    First,
    Later,
}

/// A frame header whose checksum has been verified.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FrameHeader {
    /// The length of the whole frame, including the header.
    pub(crate) bytes: usize,
    pub(crate) begins_group: bool,
}

/// Writes and verifies the frames of one file.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Framing {
    pub(crate) seed: u64,
}

impl Framing {
    /// Appends a frame to `buffer`. `offset` is where the frame will lie in the file, and `write` appends the
    /// content.
    pub(crate) fn append(
        self,
        buffer: &mut Vec<u8>,
        offset: u64,
        kind: Kind,
        place: PlaceInGroup,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        let start = buffer.len();
        buffer.extend([0; HEADER_BYTES]);
        buffer.push(kind as u8);
        write(buffer);
        let (header, payload) = buffer[start..].split_at_mut(HEADER_BYTES);
        let length = payload.len() as u32;
        let word = match place {
            PlaceInGroup::First => length | BEGINS_GROUP,
            PlaceInGroup::Later => length,
        };
        header[..4].copy_from_slice(&word.to_le_bytes());
        header[4..8].copy_from_slice(&self.word_checksum(offset, word));
        header[8..].copy_from_slice(&self.payload_checksum(offset, payload));
    }

    /// Parses the header at the beginning of `bytes`, which were read at `offset`. Returns `None` if no
    /// intact header is there.
    pub(crate) fn header(self, offset: u64, bytes: &[u8]) -> Option<FrameHeader> {
        let word = u32::from_le_bytes(*bytes.first_chunk()?);
        let length = (word & !BEGINS_GROUP) as usize;
        let is_intact = length > 0 && *bytes.get(4..8)? == self.word_checksum(offset, word);
        let begins_group = word & BEGINS_GROUP != 0;
        is_intact.then_some(FrameHeader { bytes: HEADER_BYTES + length, begins_group })
    }

    /// Returns the kind of the frame if `frame` is exactly one intact frame. Its content begins after
    /// [`OVERHEAD_BYTES`].
    pub(crate) fn verify(self, offset: u64, frame: &[u8]) -> Option<Kind> {
        self.header(offset, frame).filter(|header| header.bytes == frame.len())?;
        let (header, payload) = frame.split_at(HEADER_BYTES);
        Kind::from_byte(payload[0]).filter(|_| header[8..] == self.payload_checksum(offset, payload))
    }

    fn word_checksum(self, offset: u64, word: u32) -> [u8; 4] {
        let input = [offset.to_le_bytes(), u64::from(word).to_le_bytes()];
        (XxHash3_64::oneshot_with_seed(self.seed, input.as_flattened()) as u32).to_le_bytes()
    }

    fn payload_checksum(self, offset: u64, payload: &[u8]) -> [u8; 8] {
        // With a seed, XXH3 prepares a table for each long input. To avoid that cost, the payload is hashed
        // without the seed, and only the short result is hashed with it.
        let input = [offset.to_le_bytes(), XxHash3_64::oneshot(payload).to_le_bytes()];
        // The inverted seed makes this a different hash function from that of `word_checksum`.
        XxHash3_64::oneshot_with_seed(!self.seed, input.as_flattened()).to_le_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_verifies_only_unchanged_at_its_offset_in_its_file() {
        let framing = Framing { seed: 7 };
        let mut frame = Vec::new();
        framing
            .append(&mut frame, 100, Kind::Piece, PlaceInGroup::First, |content| content.extend(b"content"));
        assert_eq!(framing.verify(100, &frame), Some(Kind::Piece));
        assert_eq!((framing.verify(101, &frame), Framing { seed: 8 }.verify(100, &frame)), (None, None));
        for bit in 0..frame.len() * 8 {
            let mut changed = frame.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(framing.verify(100, &changed), None, "bit {bit}");
        }
        assert!((0..frame.len()).all(|length| framing.verify(100, &frame[..length]).is_none()));
    }
}
