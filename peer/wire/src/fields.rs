//! Checks the lengths and values of single protobuf fields against their bounds while a frame is decoded.
//! Each error names the field.

use crate::error::FrameError;

/// Splits concatenated entries of `N` bytes each, at most `max` of them.
pub(crate) fn list<const N: usize>(
    field: &'static str,
    bytes: &[u8],
    max: usize,
) -> Result<Vec<[u8; N]>, FrameError> {
    let (entries, rest) = bytes.as_chunks::<N>();
    if !rest.is_empty() {
        return Err(FrameError(format!("{field} has {} bytes, no multiple of {N}", bytes.len())));
    }
    at_most(field, entries.len(), max)?;
    Ok(entries.to_vec())
}

pub(crate) fn exactly<const N: usize>(field: &'static str, bytes: &[u8]) -> Result<[u8; N], FrameError> {
    bytes.try_into().map_err(|_| FrameError(format!("{field} has {} bytes, not {N}", bytes.len())))
}

pub(crate) fn at_most(field: &'static str, actual: usize, max: usize) -> Result<(), FrameError> {
    value_at_most(field, actual as u64, max as u64)
}

pub(crate) fn value_at_most(field: &'static str, actual: u64, max: u64) -> Result<(), FrameError> {
    if actual > max { Err(FrameError(format!("{field} is {actual}, more than {max}"))) } else { Ok(()) }
}
