//! Reads CloudEvents 1.0 in the three modes of its HTTP binding, with the JSON event format.
//!
//! In every mode, the event's data becomes the transaction's body. Each attribute becomes the header
//! `ce-NAME`, except that `datacontenttype` becomes `content-type`. The idempotency key comes from the
//! event's `source` and `id`.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Deserializer as _;
use serde::de::{self, MapAccess, SeqAccess, Visitor};
use serde_json::de::StrRead;
use serde_json::value::RawValue;
use sha2::{Digest as _, Sha256};
use sorcha_peer_core::headers::Headers;
use sorcha_text::excerpt;

use super::forwarded::{FIRST_ID, restore_headers};
use super::posted::{HeaderPairs, MESSAGES_MAX, Posted, decode_value, read_header};
use crate::error::ApiError;
use crate::publish::bulk::Message;

/// Members of an event's JSON object: its attributes, `data` and `data_base64`.
const MEMBERS_MAX: usize = Headers::COUNT_MAX + 2;

/// The type and subtype of a `Content-Type`, in lower case.
pub(super) fn media_type(content_type: &str) -> String {
    content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

/// Reads the attributes from the HTTP headers (HTTP binding § 3.1).
pub(super) fn read_binary(posted: &Posted, data: Bytes) -> Result<Message, ApiError> {
    let mut attributes = posted.read_content_type()?;
    let names = posted.http_headers.keys().map(http::HeaderName::as_str);
    for name in names.filter(|name| name.starts_with("ce-")) {
        let value = unquote(read_header(&posted.http_headers, name)?.unwrap_or_default());
        let decoded = decode_value(name, &value)?;
        // The binding forbids this header, but some SDKs send it instead of `Content-Type`.
        let name = if name == "ce-datacontenttype" { "content-type" } else { name };
        attributes.insert(name.to_owned(), decoded);
    }
    build_message(posted, attributes, data)
}

/// Removes the quotes and backslashes of a quoted string (RFC 9110 § 5.6.4). Any other value stays as it is.
fn unquote(value: &str) -> String {
    let Some(quoted) = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) else {
        return value.to_owned();
    };
    let mut letters = quoted.chars();
    let next_letter =
        || letters.next().and_then(|letter| if letter == '\\' { letters.next() } else { Some(letter) });
    std::iter::from_fn(next_letter).collect()
}

/// Reads one event in the JSON event format (§ 3).
pub(super) fn read_structured(posted: &Posted, text: &str) -> Result<Message, ApiError> {
    let mut parser = start_parser(text)?;
    let members = (&mut parser).deserialize_map(MembersVisitor);
    let mut members = members.and_then(|members| parser.end().map(|()| members)).map_err(not_an_event)?;
    let data = members.remove("data");
    let encoded_data = members.remove("data_base64").filter(|value| value.get() != "null");
    let mut attributes = HeaderPairs::new();
    for (name, value) in members {
        let header = match name.to_ascii_lowercase().as_str() {
            "datacontenttype" => "content-type".to_owned(),
            other => format!("ce-{other}"),
        };
        attributes.extend(read_attribute(&name, value)?.map(|value| (header, value)));
    }
    let body = match (data, encoded_data) {
        (Some(data), Some(_)) if data.get() != "null" => {
            return Err(ApiError::invalid("body", "the event has both data and data_base64: send only one"));
        }
        (_, Some(encoded)) => STANDARD.decode(read_string(encoded)?).map_err(|error| {
            ApiError::invalid("body", format!("data_base64 is not standard base64 with padding: {error}"))
        })?,
        (Some(data), None) => {
            let content_type =
                attributes.entry("content-type".to_owned()).or_insert_with(|| "application/json".to_owned());
            let media_type = media_type(content_type);
            let is_json = media_type.ends_with("/json") || media_type.ends_with("+json");
            let is_text = !is_json && data.get().starts_with('"');
            if is_text { read_string(data)?.into_bytes() } else { data.get().as_bytes().to_vec() }
        }
        (None, None) => Vec::new(),
    };
    build_message(posted, attributes, body.into())
}

/// Reads a JSON array of events (JSON event format § 4).
pub(super) fn read_batch(posted: &Posted, text: &str) -> Result<Vec<Message>, ApiError> {
    let mut parser = start_parser(text)?;
    let events = (&mut parser).deserialize_seq(EventsVisitor);
    let events = events.and_then(|events| parser.end().map(|()| events)).map_err(not_an_event)?;
    let messages = events.into_iter().enumerate().map(|(index, event)| {
        read_structured(posted, event.get()).map_err(|error| {
            let message = format!("event {} of the batch: {error}", index + 1);
            ApiError { message, ..error }
        })
    });
    messages.collect()
}

/// Refuses a string itself, because the parser's error would quote all of it, and refusals are logged.
fn start_parser(text: &str) -> Result<serde_json::Deserializer<StrRead<'_>>, ApiError> {
    if text.trim_start().starts_with('"') {
        return Err(not_an_event("it is a string, so the sender may have encoded it twice"));
    }
    Ok(serde_json::Deserializer::from_str(text))
}

fn not_an_event(error: impl fmt::Display) -> ApiError {
    ApiError::invalid("body", format!("the body is not in the JSON format of CloudEvents: {error}"))
}

fn read_string(value: &RawValue) -> Result<String, ApiError> {
    serde_json::from_str(value.get()).map_err(not_an_event)
}

/// The canonical text of an attribute; `None` if it is unset (JSON event format § 2.2).
fn read_attribute(name: &str, value: &RawValue) -> Result<Option<String>, ApiError> {
    match value.get() {
        "null" => Ok(None),
        text if text.starts_with('"') => read_string(value).map(Some),
        text if text.starts_with(['{', '[']) => {
            let name = excerpt(name);
            let message = format!("attribute '{name}' is not a string, number or boolean: move it into data");
            Err(ApiError::invalid("body", message))
        }
        text => Ok(Some(text.to_owned())),
    }
}

/// Checks the attributes that the core specification defines.
fn build_message(posted: &Posted, mut attributes: HeaderPairs, body: Bytes) -> Result<Message, ApiError> {
    restore_headers(posted, &mut attributes)?;
    let require = |name: &str| {
        attributes.get(&format!("ce-{name}")).filter(|value| !value.is_empty()).ok_or_else(|| {
            let message = format!("the CloudEvent has no '{name}': set specversion, id, source and type");
            ApiError::invalid("header", message)
        })
    };
    let version = require("specversion")?;
    if version != "1.0" {
        let message = format!("specversion '{}' is not supported: send CloudEvents 1.0", excerpt(version));
        return Err(ApiError::invalid("header", message));
    }
    require("type")?;
    if let Some(time) = attributes.get("ce-time").filter(|time| time.parse::<jiff::Timestamp>().is_err()) {
        let message = format!("time '{}' is not valid: write it as 2026-01-31T12:00:00Z", excerpt(time));
        return Err(ApiError::invalid("header", message));
    }
    let id = attributes.get(FIRST_ID).map_or_else(|| require("id"), Ok)?;
    // A header cannot contain the separator. Each register gets the event once.
    let identity = format!("cloudevent\n{}\n{id}\n{}", require("source")?, posted.register);
    let key = hex::encode(Sha256::digest(identity));
    Ok(Message { body, headers: posted.attach_to(attributes)?, key })
}

/// Reads the members of an event, and stops at the limit, because a tiny member takes far more memory than
/// its text.
struct MembersVisitor;

impl<'de> Visitor<'de> for MembersVisitor {
    type Value = BTreeMap<String, &'de RawValue>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an event as an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
        let mut members = BTreeMap::new();
        while let Some((name, value)) = entries.next_entry::<String, &'de RawValue>()? {
            if members.len() == MEMBERS_MAX {
                return Err(de::Error::custom(format!("expected at most {} attributes", Headers::COUNT_MAX)));
            }
            members.insert(name, value);
        }
        Ok(members)
    }
}

/// Reads the events of a batch, and stops at the limit.
struct EventsVisitor;

impl<'de> Visitor<'de> for EventsVisitor {
    type Value = Vec<&'de RawValue>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an array of events")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        let mut events = Vec::new();
        while let Some(event) = items.next_element::<&'de RawValue>()? {
            if events.len() == MESSAGES_MAX {
                return Err(de::Error::custom(format!("expected at most {MESSAGES_MAX} events")));
            }
            events.push(event);
        }
        Ok(events)
    }
}
