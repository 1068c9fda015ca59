//! Reads the journal (write-ahead log) of the old store formats 3 to 6. It has numbered *groups* of
//! operations, which the peer acknowledged before its database had synced them.
//!
//! Each group is stored as one frame, with little-endian numbers:
//!
//! | bytes | content |
//! |---|---|
//! | 16 | XXH3 checksum of the rest, without the padding |
//! | 8 | number of the store |
//! | 8 | number of the group |
//! | 8 | length of the payload |
//! | | payload: a [`GroupRecord`] |
//! | | padding: zeros up to a multiple of 4 KiB |
//!
//! The peer reused blocks of the file, so the order of the frames is given by their numbers and not by their
//! offsets.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use sorcha_peer_identity::verify::{SignatureCache, check_signature};
use twox_hash::XxHash3_128;

use super::journal_record::{GroupRecord, read_operations};
use crate::operation::WriteOperation;

/// Frames begin at multiples of this.
const PAGE_BYTES: usize = 4096;
const FRAME_HEADER_BYTES: usize = 40;
const CHECKSUM_BYTES: usize = 16;
/// The offsets of the numbers in the header of a frame.
const STORE_OFFSET: usize = 16;
const GROUP_OFFSET: usize = 24;
const LENGTH_OFFSET: usize = 32;
/// The unit in which the journal was allocated. No frame is longer than this, and no intact journal is
/// shorter.
pub(super) const JOURNAL_BLOCK_BYTES: u64 = 1024 * 1024;

/// The frame of a group.
struct Frame {
    number: u64,
    payload: Bytes,
    /// Where the next frame begins.
    end: usize,
    /// Whether the frame matches its checksum. Otherwise it has a plausible length, which may be wrong.
    is_intact: bool,
}

/// The frames of all groups after the group `applied`, by number. A damaged frame is included only if no
/// intact frame has its number.
fn frames_after(bytes: &Bytes, store: u64, applied: u64) -> BTreeMap<u64, Frame> {
    let mut frames = BTreeMap::<u64, Frame>::new();
    let mut at = 0;
    while at < bytes.len() {
        let frame = frame_at(bytes, at, store);
        at = frame.as_ref().filter(|frame| frame.is_intact).map_or(at + PAGE_BYTES, |frame| frame.end);
        if let Some(frame) = frame
            && frame.number > applied
            && frames.get(&frame.number).is_none_or(|known| !known.is_intact)
        {
            frames.insert(frame.number, frame);
        }
    }
    frames
}

/// A group of the journal.
pub(crate) struct JournalGroup {
    pub(crate) number: u64,
    /// The last position that was assigned before the group, if the frame is intact and records it.
    pub(crate) head: Option<u64>,
    /// `None` in the place of an operation that is damaged, and may have been a transaction.
    pub(crate) operations: Vec<Option<WriteOperation>>,
    /// Whether the frame matches its checksum.
    pub(crate) is_intact: bool,
}

/// Reads all groups after the group `applied`, in order, even if some between them are missing. `store` is
/// the number of the store, if the database could tell it.
pub(super) fn read_groups(bytes: &Bytes, store: Option<u64>, applied: u64) -> Vec<JournalGroup> {
    let store = store.or_else(|| {
        // If the database cannot tell the store's number, take it from the intact frame with the highest
        // group number.
        let intact = (0..bytes.len()).step_by(PAGE_BYTES).filter_map(|at| {
            let store = number_at(bytes, at + STORE_OFFSET)?;
            frame_at(bytes, at, store).filter(|frame| frame.is_intact).map(|frame| (frame.number, store))
        });
        intact.max().map(|(_, store)| store)
    });
    let Some(store) = store else { return Vec::new() };
    let signatures = SignatureCache::default();
    // In a damaged frame, only transactions can be verified, by their signatures. Other operations are
    // dropped, because their callers or other peers repeat them. `Some(None)` keeps the place of what may
    // have been a transaction.
    let verify = |operation| match operation {
        Some(WriteOperation::Persist { ref envelope, ref body, .. }) => {
            let is_intact =
                body.root() == envelope.header().body_root && check_signature(&signatures, envelope).is_ok();
            Some(operation.filter(|_| is_intact))
        }
        Some(_) => None,
        None => Some(None),
    };
    let decode = |mut frame: Frame| {
        let mut record = GroupRecord::default();
        // Everything after the first unreadable field is lost.
        let is_intact = record.merge(&mut frame.payload).is_ok() && frame.is_intact;
        let mut operations = read_operations(record.operations);
        if !is_intact {
            operations = operations.into_iter().filter_map(verify).collect();
        }
        JournalGroup { number: frame.number, head: record.head.filter(|_| is_intact), operations, is_intact }
    };
    frames_after(bytes, store, applied).into_values().map(decode).collect()
}

fn number_at(bytes: &Bytes, at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.get(at..at + 8)?.try_into().ok()?))
}

/// Reads the frame that begins at the offset `at`. Returns `None` if no plausible frame of this store is
/// there.
fn frame_at(bytes: &Bytes, at: usize, store: u64) -> Option<Frame> {
    if number_at(bytes, at + STORE_OFFSET)? != store {
        return None;
    }
    // No group has the highest number, because none could follow it.
    let number = number_at(bytes, at + GROUP_OFFSET).filter(|number| *number < u64::MAX)?;
    let length = usize::try_from(number_at(bytes, at + LENGTH_OFFSET)?).ok()?;
    let begin = at + FRAME_HEADER_BYTES;
    let end = begin.checked_add(length).filter(|end| *end <= bytes.len())?;
    let (expected, content) = bytes[at..end].split_at(CHECKSUM_BYTES);
    // Release 780105f wrote the beginning of a SHA-256 digest instead.
    let is_intact = checksum(content) == expected || Sha256::digest(content)[..CHECKSUM_BYTES] == *expected;
    let is_plausible = (1..=JOURNAL_BLOCK_BYTES).contains(&(length as u64));
    let payload = bytes.slice(begin..end);
    let end = end.next_multiple_of(PAGE_BYTES);
    (is_intact || is_plausible).then_some(Frame { number, payload, end, is_intact })
}

/// Encodes the frame of a group as an older peer wrote it.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn encode_frame(store: u64, number: u64, payload: &[u8]) -> Vec<u8> {
    let content =
        [&store.to_le_bytes()[..], &number.to_le_bytes(), &(payload.len() as u64).to_le_bytes(), payload]
            .concat();
    let mut frame = [&checksum(&content)[..], &content].concat();
    frame.resize(frame.len().next_multiple_of(PAGE_BYTES), 0);
    frame
}

fn checksum(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    XxHash3_128::oneshot(bytes).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn intact(store: u64, number: u64) -> Vec<u8> {
        encode_frame(store, number, &GroupRecord { operations: Vec::new(), head: Some(5) }.encode_to_vec())
    }

    fn damage(mut frame: Vec<u8>) -> Vec<u8> {
        frame[0] ^= 1;
        frame
    }

    #[test]
    fn the_later_groups_of_one_store_are_read_in_order_and_intact_frames_are_preferred() {
        let mut with_sha256 = encode_frame(7, 15, &[]);
        let digest = Sha256::digest(&with_sha256[CHECKSUM_BYTES..FRAME_HEADER_BYTES]);
        with_sha256[..CHECKSUM_BYTES].copy_from_slice(&digest[..CHECKSUM_BYTES]);
        let frames = [
            intact(8, 11),
            intact(7, 13),
            damage(intact(7, 13)),
            damage(intact(7, 12)),
            intact(7, 12),
            intact(7, 10),
            damage(encode_frame(7, 14, &[0; 5000])),
            with_sha256,
            damage(encode_frame(7, 16, &[])),
            damage(intact(8, 17)),
            intact(7, u64::MAX),
        ];
        for store in [Some(7), None] {
            let groups = read_groups(&Bytes::from(frames.concat()), store, 10);
            let found: Vec<_> =
                groups.iter().map(|group| (group.number, group.is_intact, group.head)).collect();
            assert_eq!(
                found,
                [(12, true, Some(5)), (13, true, Some(5)), (14, false, None), (15, true, None)]
            );
        }
    }
}
