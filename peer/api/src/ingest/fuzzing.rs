//! Fuzzes the parsers of `POST /v1/ingest` without a peer, whose store the messages would fill.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use sorcha_peer_core::headers::Headers;

use super::{BodyFormat, Posted, gzip};
use crate::auth::access::Access;
use crate::auth::token::presented_token;
use crate::body_budget::BodyBudget;

/// The limit on a decompressed body. It is small, so that short inputs reach it.
const BODY_BYTES_MAX: u64 = 128 * 1024;
/// The most headers that the HTTP server accepts.
const HTTP_HEADERS_MAX: usize = 100;

/// Parses a request that is written as lines `name:value`, an empty line, and the body. Returns the number of
/// its messages, or `None` if it is refused.
pub fn count_ingested(request: &[u8]) -> Option<usize> {
    let head_bytes = request.windows(2).position(|pair| pair == b"\n\n")?;
    let http_headers = parse_head(&request[..head_bytes]);
    let _token = presented_token(&http_headers);
    let format = BodyFormat::detect(&http_headers).ok()?;
    let mut body = Bytes::copy_from_slice(&request[head_bytes + 2..]);
    if gzip::is_compressed(&http_headers).ok()? {
        let output = BodyBudget::new(BODY_BYTES_MAX, BODY_BYTES_MAX).start(&Access::Full, None).ok()?;
        body = gzip::decompress(&body, output).ok()?.bytes;
        assert!(body.len() as u64 <= BODY_BYTES_MAX, "{} bytes were decompressed", body.len());
    }
    let posted = Posted {
        register: "orders".to_owned(),
        http_headers,
        kept_headers: BTreeMap::new(),
        given_headers: Headers::default(),
        idempotency_key: "key".to_owned(),
    };
    Some(format.split(&posted, body).ok()?.count())
}

/// Leaves out the lines that are no valid headers.
fn parse_head(head: &[u8]) -> HeaderMap {
    let parse_line = |line: &[u8]| {
        let colon = line.iter().position(|byte| *byte == b':')?;
        let name = HeaderName::from_bytes(&line[..colon]).ok()?;
        Some((name, HeaderValue::from_bytes(line[colon + 1..].trim_ascii()).ok()?))
    };
    head.split(|byte| *byte == b'\n').filter_map(parse_line).take(HTTP_HEADERS_MAX).collect()
}
