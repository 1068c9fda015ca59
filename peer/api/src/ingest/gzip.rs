//! Decompresses a request that has `Content-Encoding: gzip`, within the limits of an uncompressed body.

use std::io::Read as _;

use flate2::bufread::MultiGzDecoder;
use http::{HeaderMap, header};
use sorcha_text::excerpt;

use crate::body_budget::{BufferedBody, IncomingBody};
use crate::error::{ApiError, ErrorKind};

/// The first bytes of a gzip file (RFC 1952 § 2.3.1).
pub(super) const MAGIC: [u8; 2] = [0x1f, 0x8b];
/// Bytes that are decompressed before the limits are checked again.
const PART_BYTES: usize = 64 * 1024;

/// Whether the request is compressed. Fails for any other encoding, which consumers could not recognise.
pub(crate) fn is_compressed(headers: &HeaderMap) -> Result<bool, ApiError> {
    let values = headers.get_all(header::CONTENT_ENCODING).into_iter();
    let encodings: Vec<_> = values.map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
    match encodings.join(", ").to_ascii_lowercase().as_str() {
        "" | "identity" => Ok(false),
        "gzip" | "x-gzip" => Ok(true),
        other => {
            let message = format!("the encoding '{}' is not supported: use gzip, or none", excerpt(other));
            Err(ApiError::new(ErrorKind::Unsupported, message).with_field("Content-Encoding"))
        }
    }
}

/// Stops as soon as `output` refuses to grow. Blocks the thread.
pub(crate) fn decompress(compressed: &[u8], mut output: IncomingBody) -> Result<BufferedBody, ApiError> {
    let mut decoder = MultiGzDecoder::new(compressed);
    let mut part = vec![0; PART_BYTES];
    loop {
        let length = decoder
            .read(&mut part)
            .map_err(|error| ApiError::invalid("body", format!("the body is not valid gzip: {error}")))?;
        if length == 0 {
            return Ok(output.finish());
        }
        output.push(&part[..length]).map_err(|error| {
            let message = format!("after a part of its decompression, {error}");
            ApiError { message, ..error }
        })?;
    }
}
