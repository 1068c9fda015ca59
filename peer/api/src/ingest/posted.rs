//! The head of a standard sender's request, and the transaction headers that all its messages get.

use std::collections::BTreeMap;

use http::{HeaderMap, HeaderName};
use percent_encoding::percent_decode_str;
use sha2::{Digest as _, Sha256};
use sorcha_peer_core::headers::Headers;
use sorcha_text::excerpt;

use crate::error::ApiError;

/// Messages in one request: Vector's default batch of 10 MB, with events of 100 bytes.
pub(super) const MESSAGES_MAX: usize = 100_000;

/// The headers of W3C Trace Context.
const TRACE_HEADERS: [&str; 2] = ["traceparent", "tracestate"];
/// Headers that carry credentials, which every reader of the register would get.
const SECRET_HEADERS: [&str; 3] = ["authorization", "cookie", "proxy-authorization"];

/// The headers of one transaction, by names in lower case, before they are checked.
pub(crate) type HeaderPairs = BTreeMap<String, String>;

/// All of a request but its body.
#[derive(Debug)]
pub(crate) struct Posted {
    pub(crate) register: String,
    pub(crate) http_headers: HeaderMap,
    /// From [`read_kept_headers`].
    pub(crate) kept_headers: HeaderPairs,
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

    /// Adds the kept and the given headers to a message's own. A given header wins, so that a sender with a
    /// fixed `Content-Type` can be corrected in its URL.
    pub(super) fn attach_to(&self, mut pairs: HeaderPairs) -> Result<Headers, ApiError> {
        pairs.extend(self.kept_headers.clone());
        pairs.extend(self.given_headers.pairs().map(|(name, value)| (name.to_owned(), value.to_owned())));
        Ok(Headers::new(pairs)?)
    }
}

/// The trace context of a request, and those of the named headers that it has.
pub(crate) fn read_kept_headers<'a>(
    headers: &HeaderMap,
    names: impl Iterator<Item = &'a str>,
) -> Result<HeaderPairs, ApiError> {
    let mut kept = HeaderPairs::new();
    for name in names.chain(TRACE_HEADERS).map(str::to_ascii_lowercase) {
        let refuse =
            |fault: &str| Err(ApiError::invalid("keepHeader", format!("'{}' {fault}", excerpt(&name))));
        if HeaderName::from_bytes(name.as_bytes()).is_err() {
            return refuse("is not the name of a header: give one name in each parameter");
        }
        if SECRET_HEADERS.contains(&name.as_str()) {
            return refuse("holds credentials, which no erasure could remove: leave it out of the URL");
        }
        if let Some(value) = read_header(headers, &name)? {
            kept.insert(name, value.to_owned());
        }
    }
    Ok(kept)
}

/// The idempotency key from the header of this name. Each register gets the request once.
pub(crate) fn read_key_header(headers: &HeaderMap, name: &str, register: &str) -> Result<String, ApiError> {
    let value = read_header(headers, name)?.filter(|value| !value.is_empty()).ok_or_else(|| {
        let message = format!("the request has no header '{}': correct keyHeader in the URL", excerpt(name));
        ApiError::invalid("keyHeader", message)
    })?;
    Ok(hex::encode(Sha256::digest(format!("header\n{value}\n{register}"))))
}

/// Removes the percent-encoding that the HTTP binding of CloudEvents gives to a header's value (§ 3.1.3.2).
pub(super) fn decode_value(name: &str, value: &str) -> Result<String, ApiError> {
    percent_decode_str(value).decode_utf8().map(Into::into).map_err(|_| {
        let name = excerpt(name);
        let message =
            format!("header '{name}' is not percent-encoded UTF-8: send the event in structured mode");
        ApiError::invalid("header", message)
    })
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
