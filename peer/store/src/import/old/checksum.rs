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

/// Whether a row matches its checksum for `place`. Returns `None` if the row has no checksum.
pub(super) fn verify(row: &[u8], place: u64) -> Option<bool> {
    match ChecksumField::decode(row) {
        Ok(ChecksumField { checksum: None }) => None,
        Ok(ChecksumField { checksum: Some(checksum) }) => {
            let rest = row.len().checked_sub(FIELD_BYTES).map(|end| &row[..end]);
            Some(rest.is_some_and(|rest| compute(rest, place) == checksum))
        }
        Err(_) => Some(false),
    }
}

/// The checksum of these bytes at `place`.
pub(super) fn compute(bytes: &[u8], place: u64) -> u64 {
    XxHash3_64::oneshot_with_seed(place, bytes)
}
