//! Deflate (RFC 1951) for slow links, where bytes cost more than processor time (docs/internals/encoding.md).
//!
//! Calls `miniz_oxide` directly, which forbids unsafe code. Through `flate2`, a feature of any other crate
//! could swap the decoder.

use std::cell::RefCell;

use miniz_oxide::DataFormat;
use miniz_oxide::deflate::CompressionLevel;
use miniz_oxide::deflate::core::{CompressorOxide, TDEFLFlush, TDEFLStatus, compress};
use miniz_oxide::inflate::decompress_slice_iter_to_slice;
use sorcha_proto::v1;

use crate::error::FrameError;

thread_local! {
    /// A compressor takes about 300 KB, which is too much for each link.
    static COMPRESSOR: RefCell<Box<CompressorOxide>> = RefCell::new(Box::new(
        CompressorOxide::with_format_and_level(DataFormat::Raw, CompressionLevel::DefaultLevel),
    ));
}

/// `None` unless the result is shorter than `plain`. The result does not depend on earlier calls.
pub(crate) fn deflate(plain: &[u8]) -> Option<Vec<u8>> {
    let mut deflated = vec![0; plain.len().checked_sub(1)?];
    let (status, _, length) = COMPRESSOR.with_borrow_mut(|compressor| {
        compressor.reset();
        compress(compressor, plain, &mut deflated, TDEFLFlush::Finish)
    });
    deflated.truncate(length);
    (status == TDEFLStatus::Done).then_some(deflated)
}

/// Inflates to exactly `plain_bytes`, whose bound the caller has checked.
pub(crate) fn inflate(field: &str, deflated: &[u8], plain_bytes: usize) -> Result<Vec<u8>, FrameError> {
    let mut plain = vec![0; plain_bytes];
    if decompress_slice_iter_to_slice(&mut plain, std::iter::once(deflated), false, true) == Ok(plain_bytes) {
        return Ok(plain);
    }
    let length = deflated.len();
    Err(FrameError(format!(
        "{field}: {length} deflated bytes do not make the {plain_bytes} that they stand for"
    )))
}

/// Replaces the data of a chunk with `plain` in deflated form, if that is shorter.
pub fn deflate_chunk(chunk: &mut v1::Chunk, plain: &[u8]) {
    if let Some(deflated) = deflate(plain).filter(|deflated| deflated.len() < chunk.data.len()) {
        chunk.data = deflated.into();
        chunk.coding = v1::Coding::Plain.into();
        chunk.plain_bytes = plain.len() as u32;
        chunk.is_deflated = true;
    }
}
