//! Turns the request of a standard sender into messages, each of which becomes a transaction.
//!
//! The whole request is checked before its first message is submitted, so a malformed request stores nothing.

mod cloud_event;
mod forwarded;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
pub(crate) mod gzip;
mod json_lines;
mod posted;

use bytes::Bytes;
use http::HeaderMap;
use sorcha_content::export_line::detect_export;

pub(crate) use self::forwarded::read_first_id;
pub(crate) use self::posted::{Posted, read_kept_headers, read_key_header};
use self::posted::{read_header, refuse_export};
use crate::error::{ApiError, ErrorKind};
use crate::publish::bulk::Message;

/// JSON Lines has no registered media type. Vector sends the first of these.
const JSON_LINES_TYPES: [&str; 5] = [
    "application/x-ndjson",
    "application/ndjson",
    "application/jsonl",
    "application/jsonlines",
    "application/x-jsonlines",
];

/// How the body of a request holds its messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BodyFormat {
    /// The body is a CloudEvent's data, and its attributes are HTTP headers.
    BinaryEvent,
    /// A CloudEvent as a JSON object.
    StructuredEvent,
    /// A JSON array of CloudEvents.
    EventBatch,
    JsonLines,
    /// Any other body is one message, such as that of a webhook.
    Opaque,
}

impl BodyFormat {
    /// Follows section 3 of the HTTP binding of CloudEvents 1.0.
    pub(crate) fn detect(headers: &HeaderMap) -> Result<Self, ApiError> {
        let media_type = cloud_event::media_type(read_header(headers, "content-type")?.unwrap_or_default());
        match media_type.as_str() {
            "application/cloudevents+json" => Ok(Self::StructuredEvent),
            "application/cloudevents-batch+json" => Ok(Self::EventBatch),
            other if other.starts_with("application/cloudevents") => {
                let message = format!(
                    "the event format '{}' is not supported: send application/cloudevents+json, or use binary mode",
                    sorcha_text::excerpt(other)
                );
                Err(ApiError::new(ErrorKind::Unsupported, message).with_field("Content-Type"))
            }
            _ if headers.contains_key("ce-specversion") || headers.contains_key("ce-id") => {
                Ok(Self::BinaryEvent)
            }
            other if JSON_LINES_TYPES.contains(&other) => Ok(Self::JsonLines),
            _ => Ok(Self::Opaque),
        }
    }

    pub(crate) fn is_single_event(self) -> bool {
        matches!(self, Self::BinaryEvent | Self::StructuredEvent)
    }

    /// Checks a decompressed body, and returns its messages. Takes time in proportion to the body.
    pub(crate) fn split(
        self,
        posted: &Posted,
        body: Bytes,
    ) -> Result<Box<dyn Iterator<Item = Message> + Send>, ApiError> {
        let messages = match self {
            Self::JsonLines => return json_lines::split(posted, decode_json_text(&body)?),
            Self::BinaryEvent => vec![cloud_event::read_binary(posted, body)?],
            Self::StructuredEvent => vec![cloud_event::read_structured(posted, &decode_json_text(&body)?)?],
            Self::EventBatch => cloud_event::read_batch(posted, &decode_json_text(&body)?)?,
            Self::Opaque if detect_export(&body).is_some() => return Err(refuse_export("the body")),
            Self::Opaque => {
                let headers = posted.attach_to(posted.read_content_type()?)?;
                vec![Message { body, headers, key: posted.idempotency_key.clone() }]
            }
        };
        Ok(Box::new(messages.into_iter()))
    }
}

/// Accepts a file as Windows saves it, and names compression that the sender has not declared.
fn decode_json_text(body: &[u8]) -> Result<String, ApiError> {
    if body.starts_with(&gzip::MAGIC) {
        let message = "the body is compressed: send it with the header `Content-Encoding: gzip`";
        return Err(ApiError::invalid("body", message));
    }
    sorcha_text::decode_text(body)
        .map_err(|error| ApiError::invalid("body", format!("the body is not JSON text: {error}")))
}
