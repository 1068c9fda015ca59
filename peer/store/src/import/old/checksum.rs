//! The checksums of database rows in the old store formats 3 to 6. A row in Protocol Buffers ends with its
//! checksum as one more field. The checksum is seeded with the row's *place*, such as the position of a log
//! entry, so that a row under the wrong key does not verify.

use prost::Message as _;
use twox_hash::XxHash3_64;

/// The checksum's field alone; decoding skips all others.
#[derive(Clone, PartialEq, prost::Message)]
struct ChecksumField {
    #[prost(fixed64, optional, tag = "15")]
    checksum: Option<u64>,
}

/// The field's key and its eight bytes.
const FIELD_BYTES: usize = 9;

/// What the check of a row has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RowCheck {
    Intact,
    Damaged,
    /// The row has no checksum, so the check cannot tell.
    NoChecksum,
}

/// Compares a row with its checksum for `place`.
pub(super) fn verify(row: &[u8], place: u64) -> RowCheck {
    let Ok(field) = ChecksumField::decode(row) else { return RowCheck::Damaged };
    let Some(checksum) = field.checksum else { return RowCheck::NoChecksum };
    match row.len().checked_sub(FIELD_BYTES) {
        Some(end) if compute(&row[..end], place) == checksum => RowCheck::Intact,
        _ => RowCheck::Damaged,
    }
}

/// The checksum of these bytes at `place`.
pub(super) fn compute(bytes: &[u8], place: u64) -> u64 {
    XxHash3_64::oneshot_with_seed(place, bytes)
}
