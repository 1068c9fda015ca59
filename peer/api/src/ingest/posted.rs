//! The head of a standard sender's request, and the transaction headers that all its messages get.

use std::collections::BTreeMap;

use http::HeaderMap;
use sorcha_peer_core::headers::Headers;

use crate::error::ApiError;

/// Messages in one request: Vector's default batch of 10 MB, with events of 100 bytes.
pub(super) const MESSAGES_MAX: usize = 100_000;

/// The headers of W3C Trace Context.
const TRACE_HEADERS: [&str; 2] = ["traceparent", "tracestate"];

/// The headers of one transaction, by names in lower case, before they are checked.
pub(super) type HeaderPairs = BTreeMap<String, String>;

/// All of a request but its body.
#[derive(Debug)]
pub(crate) struct Posted {
    pub(crate) register: String,
    pub(crate) http_headers: HeaderMap,
    /// From the parameter `header`.
    pub(crate) given_headers: Headers,
    /// Empty if the request has none.
    pub(crate) idempotency_key: String,
}

impl Posted {
    /// The request's `Content-Type` as a transaction's header, if it has one.
    pub(super) fn read_content_type(&self) -> Result<HeaderPairs, ApiError> {
        let value = read_header(&self.http_headers, "content-type")?;
        Ok(value.map(|value| ("content-type".to_owned(), value.to_owned())).into_iter().collect())
    }

    /// Adds the trace context and the given headers to a message's own. A given header wins, so that a sender
    /// with a fixed `Content-Type` can be corrected in its URL.
    pub(super) fn attach_to(&self, mut pairs: HeaderPairs) -> Result<Headers, ApiError> {
        for name in TRACE_HEADERS {
            if let Some(value) = read_header(&self.http_headers, name)? {
                pairs.insert(name.to_owned(), value.to_owned());
            }
        }
        pairs.extend(self.given_headers.pairs().map(|(name, value)| (name.to_owned(), value.to_owned())));
        Ok(Headers::new(pairs)?)
    }
}

/// The error for an export. As a body, an exported line would lose its headers and its mark as private.
pub(super) fn refuse_export(subject: &str) -> ApiError {
    let advice =
        "publish an export with `sorcha-peer submit --import`, which keeps private transactions private";
    ApiError::invalid("body", format!("{subject} was written by `export`: {advice}"))
}

/// The first value of an HTTP header.
pub(super) fn read_header<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, ApiError> {
    let value = headers.get(name).map(|value| std::str::from_utf8(value.as_bytes()));
    value.transpose().map_err(|_| {
        ApiError::invalid("header", format!("the value of header '{name}' is not UTF-8: percent-encode it"))
    })
}
